//! Tests the history of `isr-cost`: its adaptation to slow syncs, and the values of a long outage.

use std::collections::BTreeMap;

use super::gate::judged;
use super::mismatch::{described, set};
use super::series_of;
use crate::analysis::compare::gate::Decision::{self, NotJudged, Pass, Regression};
use crate::analysis::history::entry::{Entry, EntryCell, Figure};
use crate::analysis::history::export::Format;
use crate::analysis::history::gate::Outcome;
use crate::analysis::results::single_values::{SingleValue, SingleValues, Unit};

const WAIT: &str = "controller wait when one follower stops";

/// Returns a run of an outage workload whose metrics are all proportional to `p50_us`.
fn outages(index: usize, p50_us: f64, user_settings: &[(&str, &str)]) -> Entry {
    let mut run = described(index, p50_us);
    run.workload = "isr-cost".to_owned();
    let cell = &mut run.cells[0];
    cell.name = "isr-cost-outages-fsync: acks=all fsync".to_owned();
    cell.figures.push(Figure { name: WAIT.to_owned(), ..cell.figures[0].clone() });
    set(&mut run, "load.warmup", "30ms");
    let chosen = user_settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
    run.add_user_settings(&chosen.collect());
    run
}

fn lengthened(mut run: Entry) -> Entry {
    set(&mut run, "load.warmup", "60ms");
    run
}

fn history() -> Vec<Entry> {
    (0..10).map(|index| outages(index, 100.0, &[])).collect()
}

fn decision(history: &[Entry], run: &Entry, metric: &str) -> Option<Decision> {
    let rows = judged(history, run).figures;
    rows.iter().find(|row| row.judged.figure == metric).map(|row| row.judged.decision)
}

#[test]
fn an_adapted_workload_is_judged_in_the_metrics_that_it_does_not_affect() {
    let mut released = history();
    released.iter_mut().for_each(|run| drop(run.workload_settings.remove("--set")));
    for history in [history(), released] {
        for (p50_us, expected) in [(100.0, Pass), (1_000.0, Regression)] {
            let mut run = lengthened(outages(10, p50_us, &[]));
            assert_eq!(decision(&history, &run, WAIT), Some(expected));
            assert_eq!(decision(&history, &run, "acknowledged p50"), Some(NotJudged));

            let mut healthy = history.clone();
            for run in healthy.iter_mut().chain([&mut run]) {
                run.cells[0].name = "isr-cost-healthy-fsync: acks=all fsync".to_owned();
            }
            assert_eq!(decision(&healthy, &run, "acknowledged p50"), Some(expected));
        }
    }
}

#[test]
fn a_setting_that_the_user_changed_is_no_adaptation() {
    let own_lag = lengthened(outages(10, 100.0, &[("replica_lag_time_max", "200ms")]));
    let mut lingering = lengthened(outages(10, 100.0, &[]));
    set(&mut lingering, "load.linger", "5ms");
    for run in [own_lag, lingering] {
        assert!(judged(&history(), &run).has_lost_baseline());
    }
}

/// Returns `run` as a release recorded it that listed neither the user's keys nor the matrix.
fn as_released(mut run: Entry) -> Entry {
    run.workload_settings.retain(|key, _| key != "--set" && !key.starts_with("matrix."));
    run
}

fn with_commit_delay(index: usize) -> Entry {
    let mut run = outages(index, 1_000.0, &[("commit_delay", "20ms")]);
    set(&mut run, "matrix.commit_delay", "20ms");
    run
}

#[test]
fn a_setting_that_a_released_line_does_not_list_is_no_adaptation() {
    let mut runs: Vec<Entry> = history().into_iter().map(as_released).collect();
    assert_eq!(judged(&runs, &with_commit_delay(10)).decision, Outcome::NotCompared);

    runs.extend((10..16).map(with_commit_delay).map(as_released));
    let trends = series_of(&runs);
    assert_eq!(trends.iter().filter(|trend| trend.figure == WAIT).count(), 2);
    assert_eq!(judged(&runs[10..], &outages(16, 100.0, &[])).decision, Outcome::NotCompared);
}

#[test]
fn an_unchanged_cell_shows_that_only_the_outages_of_a_released_line_were_shorter() {
    let with_healthy_cell = |mut run: Entry| {
        let name = "isr-cost-healthy-fsync: acks=all fsync".to_owned();
        let cell = EntryCell { name, ..outages(0, 100.0, &[]).cells.remove(0) };
        run.cells.push(cell);
        run
    };
    let runs: Vec<Entry> = history().into_iter().map(as_released).map(with_healthy_cell).collect();
    let mut slow = with_healthy_cell(outages(10, 1_000.0, &[]));
    slow.cells[0].settings.push_str("longer");
    assert_eq!(decision(&runs, &slow, WAIT), Some(Regression));
}

#[test]
fn only_the_unaffected_series_continue_across_an_adaptation() {
    let mut runs = history();
    runs.extend((10..16).map(|index| lengthened(outages(index, 1_000.0, &[]))));
    let trends = series_of(&runs);
    let steps = |metric: &str| {
        let own = trends.iter().filter(|trend| trend.figure == metric);
        own.map(|trend| trend.steps.len()).collect::<Vec<_>>()
    };
    assert_eq!((steps(WAIT), steps("acknowledged p50")), (vec![1], vec![0, 0]));
}

/// Adds a long outage to an ordinary run. The times are in milliseconds.
fn with_long_outage(index: usize, load: &str, [rate, wait, writes]: [f64; 3]) -> Entry {
    let value = |name: &str, unit, value, is_judged| SingleValue {
        name: name.to_owned(),
        unit,
        value,
        is_judged,
    };
    let mut run = outages(index, 100.0, &[]);
    run.add_single_values(&SingleValues {
        name: "long outage".to_owned(),
        settings: BTreeMap::from([("rate".to_owned(), load.to_owned())]),
        values: vec![
            value("copying rate", Unit::RecordsPerSecond, rate, true),
            value("controller wait when followers rejoin", Unit::Nanoseconds, 1e6 * wait, true),
            value("writes to other partitions", Unit::Nanoseconds, 1e6 * writes, false),
        ],
    });
    run
}

#[test]
fn a_long_outage_fails_only_by_its_judged_values_and_may_be_left_out() {
    let usual = [1e5, 1.0, 50.0];
    let long: Vec<Entry> = (0..10).map(|index| with_long_outage(index, "50", usual)).collect();
    for (history, run, expected) in [
        (&long, with_long_outage(10, "50", [1e5, 5.0, 5_000.0]), Pass),
        (&long, with_long_outage(10, "50", [2e4, 1.0, 50.0]), Regression),
        (&long, with_long_outage(10, "50", [1e5, 60.0, 50.0]), Regression),
        (&long, outages(10, 100.0, &[]), Pass),
        (&history(), with_long_outage(10, "50", usual), Pass),
    ] {
        assert_eq!(judged(history, &run).decision, Outcome::Judged(expected), "{:?}", run);
    }
    let at_other_rate = judged(&long, &with_long_outage(10, "20", usual));
    assert!(at_other_rate.decision == Outcome::NotCompared && at_other_rate.has_lost_baseline());
}

#[test]
fn every_value_of_a_long_outage_is_tracked_and_exported_in_its_own_unit() {
    let runs = [with_long_outage(0, "50", [1e5, 1.0, 50.0])];
    let trends = series_of(&runs);
    assert_eq!(trends.iter().filter(|trend| trend.cell == "long outage").count(), 3);
    let text = Format::Prometheus.write(&[runs[0].clone()]);
    for sample in [
        r#"cell="long outage",figure="copying rate"} 100000"#,
        r#"cost="writes to other partitions",event="long outage"} 0.05"#,
    ] {
        assert!(text.contains(sample), "{text}");
    }
}
