//! Tests how the regression gate judges the parts of a workload: tails by their median repeat, and
//! bursts by their rate.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rand_distr::{Distribution, StandardNormal};

use super::gate::{job, judged, run, steady};
use crate::analysis::compare::gate::Decision::{self, Pass, Regression};
use crate::analysis::history::baseline::{Rules, Sample};
use crate::analysis::history::entry::{Entry, EntryCell};
use crate::analysis::history::gate::Outcome;
use crate::analysis::history::level::MetricGate;
use crate::analysis::history::model::MetricKind::Volatile;
use crate::analysis::results::folder;
use crate::analysis::results::measured::latency;
use crate::analysis::results::schema::{Repeat, RunResult};
use crate::runtime::measure::histogram::LatencyHistogram;

const MS: u64 = 1_000_000;

/// Returns a result whose only cell is in a part. Each repeat has a p50 of 1 ms and the given p99.
fn result(p99s_ms: [u64; 5]) -> RunResult {
    let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
    result.cells.truncate(1);
    result.parts.insert("healthy".to_owned(), result.workload.clone());
    let cell = &mut result.cells[0];
    cell.factors.part = Some("healthy".to_owned());
    let repeat = |p99_ms: u64| {
        let mut histogram = LatencyHistogram::new();
        histogram.record_n_ns(MS, 1_800);
        histogram.record_n_ns(p99_ms * MS, 200);
        let latency = latency(&histogram);
        Repeat { acknowledged: latency.clone(), consumed: latency, ..cell.repeats[0].clone() }
    };
    cell.repeats = p99s_ms.map(repeat).into();
    result
}

/// Records `results` in order, and returns the decisions on all but the first.
fn decisions(results: impl IntoIterator<Item = RunResult>) -> Vec<Decision> {
    let mut entries = results.into_iter().map(|result| Entry::new(&result, "").unwrap());
    let mut history = vec![entries.next().unwrap()];
    entries.map(|entry| job(&mut history, entry)).collect()
}

fn failures(results: impl IntoIterator<Item = RunResult>) -> Vec<bool> {
    decisions(results).into_iter().map(|decision| decision == Regression).collect()
}

#[test]
fn a_stalled_repeat_neither_fails_a_tail_nor_hides_that_it_tripled() {
    let (usual, stalled) = ([2; 5], [2, 2, 200, 2, 2]);
    let (tripled, tripled_and_stalled) = ([6; 5], [6, 200, 6, 6, 6]);
    assert_eq!(failures([usual, usual, stalled, stalled, stalled].map(result)), [false; 4]);
    assert_eq!(failures([usual, usual, tripled, usual].map(result)), [false; 3]);
    for nights in [
        [usual, usual, tripled, tripled],
        [usual, stalled, tripled_and_stalled, tripled_and_stalled],
    ] {
        assert_eq!(failures(nights.map(result)), [false, false, true]);
    }
    let recorded = Entry::new(&result(stalled), "").unwrap();
    assert!(recorded.cells[0].figure("acknowledged p99").unwrap().value > 199e6);
}

#[test]
fn a_burst_is_judged_by_its_rate_in_two_runs() {
    let burst = |rate: f64| {
        let mut result = result([2; 5]);
        let part = result.parts.get_mut("healthy").unwrap();
        part.load.insert("write_bytes_max".to_owned(), 1_000.into());
        result.cells[0].repeats.iter_mut().for_each(|repeat| repeat.achieved_per_s = rate);
        result
    };
    assert_eq!(Entry::new(&burst(1.0), "").unwrap().cells[0].figures.len(), 1);
    assert_eq!(failures([100.0, 100.0, 70.0, 70.0].map(burst)), [false; 3]);
    assert_eq!(failures([100.0, 100.0, 50.0, 50.0].map(burst)), [false, false, true]);
}

#[test]
fn a_part_s_settings_are_in_the_digests_of_its_own_cells_only() {
    let digests = |duration: &str| {
        let mut result = result([2; 5]);
        result.parts.get_mut("healthy").unwrap().load.insert("duration".into(), duration.into());
        result.cells.push(result.cells[0].clone());
        result.cells[1].factors.part = None;
        let cells = Entry::new(&result, "").unwrap().cells;
        [0, 1].map(|index| cells[index].settings.clone())
    };
    let ([of_part, of_main], [of_longer_part, of_same_main]) = (digests("4s"), digests("5s"));
    assert!(of_part != of_longer_part && of_main == of_same_main);
}

#[test]
fn the_ended_cells_of_an_earlier_release_are_not_missed() {
    for (workload, suffix, is_missed) in [
        ("ci-replication", " 2000/s", false),
        ("ci-replication", " healthy", true),
        ("own", " 2000/s", true),
    ] {
        let (mut history, mut tonight) = (steady(5), run(5, 100.0));
        workload.clone_into(&mut tonight.workload);
        for entry in &mut history {
            workload.clone_into(&mut entry.workload);
            let name = format!("{}{suffix}", entry.cells[0].name);
            entry.cells.push(EntryCell { name, ..entry.cells[0].clone() });
        }
        let decision = judged(&history, &tonight).decision;
        assert_eq!(decision != Outcome::Judged(Pass), is_missed, "{workload}{suffix}");
    }
}

/// The logarithm of the metric varies by 0.18 between runs, and one run in twenty is twice as slow.
#[test]
fn a_tripled_volatile_metric_fails_by_its_second_run_and_an_unchanged_one_rarely() {
    const HISTORIES: usize = 400;
    let rules = Rules { kind: Volatile, limit: 0.25, includes_backoff: false, metrics: 70 };
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut draw = |factor: f64| {
        let noise: f64 = StandardNormal.sample(&mut random);
        let spike = if random.random_bool(0.05) { 2.0 } else { 1.0 };
        let cost = f64::ln(factor * spike) + 0.18 * noise;
        Sample { cost, error: Some(0.1), steal_percent: None, floor: None, commit: "" }
    };
    let mut false_alarms = 0;
    for runs in [2, 5, 12, 40] {
        let mut caught = 0;
        for _ in 0..HISTORIES {
            let mut gate = MetricGate::new(rules);
            let mut fails = |sample| {
                let decision = gate.assess(&sample).map(|assessment| assessment.decision);
                gate.add(sample, false);
                decision == Some(Regression)
            };
            false_alarms += (0..runs).filter(|_| fails(draw(1.0))).count();
            caught += usize::from([(); 2].map(|()| fails(draw(3.0))).contains(&true));
        }
        assert!(10 * caught >= 9 * HISTORIES, "after {runs} runs: {caught} of {HISTORIES}");
    }
    // A job has six independent metrics of this kind, and 3 % of the jobs may fail.
    assert!(6 * 100 * false_alarms <= 3 * 55 * HISTORIES, "{false_alarms}");
}
