//! Tests of comparisons between whole results.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use crate::analysis::compare::blocks::{Block, Blocks, Endpoint};
use crate::analysis::compare::comparable::{Kind, SLOWDOWN_KEY, obstacles};
use crate::analysis::compare::gate::{self, Decision, Limits};
use crate::analysis::compare::reason::Reason;
use crate::analysis::compare::report::{Endpoints, Options, Report, compare, compare_rounds};
use crate::analysis::compare::row::Row;
use crate::analysis::compare::summary::Detail;
use crate::analysis::compare::text;
use crate::analysis::compare::verdict::{Correction, Verdict};
use crate::analysis::compare::{systems, within};
use crate::analysis::results::folder;
use crate::analysis::results::measured::latency;
use crate::analysis::results::schema::{self, Cell, ErrorCount, RunResult, Samples, Status};
use crate::runtime::measure::environment::Fact;
use crate::runtime::measure::histogram::{LatencyHistogram, PERCENTILES};

pub(super) const LIMITS: Limits = Limits { max_regression: 0.1, max_tail_regression: 0.25 };

/// Loads a stored result and gives its cells one repeat for each of `levels`, with 2000 samples
/// spread around that value.
pub(super) fn result(levels: &[f64]) -> RunResult {
    let mut result = folder::load(Path::new("fixtures/results/v1/paced.json")).unwrap();
    result.cells.truncate(2);
    result.cells.iter_mut().for_each(|cell| set_levels(cell, levels, 2_000));
    result
}

pub(super) fn set_levels(cell: &mut Cell, levels: &[f64], samples: u64) {
    cell.samples = Samples::Records;
    let template = cell.repeats[0].clone();
    cell.repeats.clear();
    for (index, level) in levels.iter().enumerate() {
        let mut histogram = LatencyHistogram::new();
        for sample in 0..samples {
            histogram
                .record_ns((level * (90_000.0 + 20_000.0 * sample as f64 / samples as f64)) as u64);
        }
        let mut repeat = template.clone();
        repeat.repeat = index;
        repeat.acknowledged = latency(&histogram);
        repeat.committed = latency(&histogram);
        repeat.consumed = latency(&histogram);
        cell.repeats.push(repeat);
    }
}

fn options() -> Options {
    Options::everything(0.03, 1)
}

pub(super) fn gate_options() -> Options {
    Options {
        correction: Correction::Holm,
        endpoints: Endpoints::Main,
        percentiles: vec![&PERCENTILES[0], &PERCENTILES[3]],
        ..options()
    }
}

fn rows(report: &Report) -> impl Iterator<Item = &Row> {
    report.cells.iter().flat_map(|cell| &cell.rows)
}

fn row<'a>(report: &'a Report, name: &str) -> &'a Row {
    rows(report).find(|row| row.name == name).unwrap()
}

pub(super) const STEADY: [f64; 5] = [1.0, 1.005, 0.995, 1.002, 0.998];

pub(super) fn scaled(levels: &[f64], by: f64) -> Vec<f64> {
    levels.iter().map(|level| level * by).collect()
}

#[test]
fn identical_results_are_the_same() {
    let result = result(&STEADY);
    let report = compare(&result, &result, &options()).unwrap();
    let supported: Vec<_> = rows(&report).filter(|row| row.estimate.is_some()).collect();
    assert!(supported.len() >= 2 * 3 * 2, "two cells, three end points, p50 and more");
    for row in supported {
        assert_eq!((row.ratio, row.verdict), (Some(1.0), Verdict::Same), "{}", row.name);
    }
}

#[test]
fn a_known_change_is_called_by_its_direction() {
    let base = result(&STEADY);
    for (factor, verdict) in [(1.15, Verdict::Worse), (0.85, Verdict::Better)] {
        let report = compare(&base, &result(&scaled(&STEADY, factor)), &options()).unwrap();
        let p50 = row(&report, "acknowledged p50");
        assert_eq!(p50.verdict, verdict);
        assert!((p50.ratio.unwrap() - factor).abs() < 0.01, "{p50:?}");
        let (low, high) = (p50.ratio_low.unwrap(), p50.ratio_high.unwrap());
        assert!(low < factor && factor < high, "{p50:?}");
    }
}

#[test]
fn runs_that_differ_among_themselves_are_too_noisy() {
    let noisy = [1.0, 1.4, 0.8, 1.2, 0.7];
    let report = compare(&result(&noisy), &result(&scaled(&noisy, 1.1)), &options()).unwrap();
    assert_eq!(row(&report, "acknowledged p50").verdict, Verdict::TooNoisy);
}

#[test]
fn rounds_take_out_what_both_sides_bear() {
    let noisy = [1.0, 1.4, 0.8, 1.2, 0.7];
    let round = |level: &f64| (result(&[*level]), result(&[level * 1.15]));
    let rounds: Vec<_> = noisy.iter().map(round).collect();
    let report = compare_rounds(&rounds, &options()).unwrap();
    let p50 = row(&report, "acknowledged p50");
    assert_eq!((p50.verdict, p50.blocks), (Verdict::Worse, (5, 5)));
    assert_eq!(report.new.run_ids.len(), 5);
}

#[test]
fn one_repeat_says_nothing_of_noise_and_says_so() {
    let report = compare(&result(&[1.0]), &result(&[2.0]), &options()).unwrap();
    let p50 = row(&report, "acknowledged p50");
    assert_eq!((p50.verdict, p50.ratio_low), (Verdict::TooNoisy, None));
    assert_eq!(
        p50.reason.as_ref().map(Reason::text),
        Some("noise cannot be estimated from one repeat; use five or more")
    );
}

#[test]
fn percentiles_beyond_the_sample_have_no_value_or_no_verdict() {
    let report = compare(&result(&STEADY), &result(&scaled(&STEADY, 2.0)), &options()).unwrap();
    let p999 = row(&report, "acknowledged p99.9");
    assert_eq!((p999.base, p999.verdict), (Some(p999.base.unwrap()), Verdict::TooNoisy));
    assert!(
        p999.reason.as_ref().map(Reason::text).unwrap().contains("a verdict needs 100000"),
        "{p999:?}"
    );
    let deeper = row(&report, "acknowledged p99.99");
    assert_eq!(
        (deeper.base, deeper.reason.as_ref().map(Reason::text)),
        (None, Some("needs 100000 independent events"))
    );
}

#[test]
fn a_rate_is_compared_where_it_is_not_asked_for_and_more_is_better() {
    let mut base = result(&STEADY);
    for cell in &mut base.cells {
        cell.factors.load_mode = "closed".to_owned();
    }
    let mut new = base.clone();
    for (at, repeat) in new.cells[0].repeats.iter_mut().enumerate() {
        repeat.achieved_per_s = 0.8 * base.cells[0].repeats[at].achieved_per_s;
    }
    let report = compare(&base, &new, &options()).unwrap();
    let rate = row(&report, "rate");
    assert_eq!((rate.verdict, rate.bigger_is_better), (Verdict::Worse, true));
    let open = compare(&result(&STEADY), &result(&STEADY), &options()).unwrap();
    assert!(rows(&open).all(|row| row.name != "rate"));
}

#[test]
fn cells_of_one_side_are_named_not_compared() {
    let base = result(&STEADY);
    let mut new = base.clone();
    new.cells[1].factors.record_bytes += 1;
    let report = compare(&base, &new, &options()).unwrap();
    assert_eq!(report.cells.len(), 1);
    assert_eq!(report.only_in_base, [base.cells[1].name.clone()]);
    assert_eq!(report.only_in_new, [base.cells[1].name.clone()]);
}

#[test]
fn repeats_that_were_cut_short_are_no_blocks() {
    let mut new = result(&STEADY);
    new.cells[0].repeats[0].status = Status::Partial;
    let report = compare(&result(&STEADY), &new, &options()).unwrap();
    assert_eq!(report.cells[0].rows[0].blocks, (5, 4));
}

fn kinds(base: &RunResult, new: &RunResult) -> Vec<Kind> {
    let mut kinds: Vec<Kind> = obstacles(base, new).iter().map(|found| found.kind).collect();
    kinds.dedup();
    kinds
}

#[test]
fn what_differs_stands_against_a_comparison_by_its_kind() {
    let base = result(&STEADY);
    assert!(kinds(&base, &base).is_empty());
    let changed = |change: fn(&mut RunResult)| {
        let mut new = base.clone();
        change(&mut new);
        kinds(&base, &new)
    };
    assert_eq!(changed(|new| new.environment.device.name = "nvme9".into()), [Kind::Environment]);
    assert_eq!(changed(|new| new.environment.device = json!("unknown").into()), []);
    let upgraded = |new: &mut RunResult| {
        let mut stored = new.environment.to_json();
        stored["version"] = json!("99.0.0");
        new.environment = stored.into();
    };
    assert_eq!(changed(upgraded), []);
    assert_eq!(changed(|new| new.cells[0].samples = Samples::Batches), [Kind::Schema]);
    let mut old = base.clone();
    old.cells[0].samples = Samples::Batches;
    assert_eq!(kinds(&old, &base), [Kind::Schema]);
    assert!(kinds(&old, &old).is_empty(), "figures of one kind");
    let set = |new: &mut RunResult, key: &str, value: Value| {
        drop(new.workload.load.insert(key.to_owned(), value));
    };
    let mut linger = base.clone();
    set(&mut linger, "linger", json!("5ms"));
    assert_eq!(kinds(&base, &linger), [Kind::Workload]);
    let mut repeats = base.clone();
    set(&mut repeats, "repeats", json!(9));
    set(&mut repeats, "from_the_future", json!(1));
    assert!(kinds(&base, &repeats).is_empty(), "more repeats measure the same");
    assert_eq!(
        changed(|new| new.cells.iter_mut().for_each(|cell| cell.factors.partitions += 1)),
        [Kind::Workload]
    );
    assert_eq!(changed(|new| new.tool.build = "debug".to_owned()), [Kind::DebugBuild]);
    let mut slowed = base.clone();
    set(&mut slowed, SLOWDOWN_KEY, json!(0.15));
    assert_eq!(kinds(&base, &slowed), [Kind::Slowdown]);
    let message = obstacles(&base, &linger)[0].to_string();
    assert_eq!(message, "workload: load.linger is 0s in BASE and 5ms in NEW");
}

#[test]
fn a_result_without_a_newer_key_ran_with_its_default() {
    let mut base = result(&STEADY);
    base.workload.load.remove("subscriptions");
    for (subscriptions, expected) in [(1, vec![]), (8, vec![Kind::Workload])] {
        let mut new = base.clone();
        new.workload.load.insert("subscriptions".to_owned(), json!(subscriptions));
        assert_eq!(kinds(&base, &new), expected);
    }
}

#[test]
fn every_data_directory_belongs_to_the_environment() {
    let [one, other] = ["fast", "slow"].map(|model| {
        let mut result = result(&STEADY);
        result.environment.data_directories =
            Fact::from_json(json!([{}, { "device": { "model": model } }]));
        result
    });
    assert_eq!(kinds(&one, &one), []);
    assert_eq!(kinds(&one, &other), [Kind::Environment]);
}

fn decided(base: &[f64], new: &[f64]) -> Decision {
    let report = compare(&result(base), &result(new), &gate_options()).unwrap();
    gate::judge(report, LIMITS).decision
}

/// Each repeat has 2000 samples, so five repeats support a verdict on p99.
#[test]
fn a_gate_passes_fails_or_says_it_cannot_tell() {
    assert_eq!(decided(&STEADY, &STEADY), Decision::Pass);
    assert_eq!(decided(&STEADY, &scaled(&STEADY, 0.7)), Decision::Pass, "better is no regression");
    assert_eq!(decided(&STEADY, &scaled(&STEADY, 1.06)), Decision::Pass, "worse, within the limit");
    assert_eq!(decided(&STEADY, &scaled(&STEADY, 1.15)), Decision::Regression);
    let noisy = [1.0, 1.4, 0.8, 1.2, 0.7];
    assert_eq!(decided(&noisy, &noisy), Decision::Inconclusive);
    assert_eq!(decided(&[1.0], &[3.0]), Decision::NotJudged);
}

#[test]
fn a_gate_on_ten_samples_judges_nothing() {
    let few = || {
        let mut result = result(&STEADY);
        result.cells.iter_mut().for_each(|cell| set_levels(cell, &STEADY, 2));
        result
    };
    let report = compare(&few(), &few(), &gate_options()).unwrap();
    let judgement = gate::judge(report, LIMITS);
    assert_eq!(judgement.decision, Decision::NotJudged);
    assert!(
        text::judgement(&judgement, Detail::EveryMetric).contains("gate: NOTHING could be judged")
    );
}

#[test]
fn tails_have_a_limit_of_their_own() {
    let report = compare(&result(&STEADY), &result(&scaled(&STEADY, 1.15)), &gate_options());
    let judgement = gate::judge(report.unwrap(), LIMITS);
    let of = |figure: &str| {
        judgement.figures.iter().find(|judged| judged.figure == figure).unwrap().decision
    };
    assert_eq!(of("acknowledged p50"), Decision::Regression);
    assert_eq!(of("acknowledged p99"), Decision::Pass);
}

#[test]
fn results_with_failures_are_not_sound() {
    let sound = result(&STEADY);
    assert_eq!(gate::unsound(&sound), None);
    let mut failed = sound.clone();
    failed.cells[1].errors = BTreeMap::from([("TIMED_OUT".to_owned(), ErrorCount::default())]);
    assert!(gate::unsound(&failed).unwrap().contains("failed with TIMED_OUT"));
    let mut partial = sound.clone();
    partial.status = Status::Partial;
    assert!(gate::unsound(&partial).unwrap().contains("partial"));
    let mut differing = sound.clone();
    let stored = r#"{"found": [{"name": "a", "cause": "a is 1", "remedy": ""}]}"#;
    differing.differences = serde_json::from_str(stored).unwrap();
    assert_eq!(gate::unsound(&differing).unwrap(), "it is inconclusive (a is 1)");
    differing.differences.waive(&["a".to_owned()]);
    assert_eq!(gate::unsound(&differing), None);
    let mut empty = sound;
    empty.cells[0].latency.acknowledged.count = 0;
    assert!(gate::unsound(&empty).unwrap().contains("no samples"));
}

#[test]
fn a_damaged_histogram_is_named() {
    let base = result(&STEADY);
    let mut new = base.clone();
    new.cells[0].repeats[3].acknowledged.histogram_v2_deflate_base64 = Some("AAAA".to_owned());
    let error = compare(&base, &new, &options()).unwrap_err().to_string();
    assert!(error.ends_with("repeat 3: acknowledged.histogram_v2_deflate_base64"), "{error}");
}

#[test]
fn the_text_is_readable_at_120_columns() {
    let report = compare(&result(&STEADY), &result(&scaled(&STEADY, 1.15)), &options()).unwrap();
    let text = text::report(&report);
    assert!(text.lines().all(|line| line.chars().count() <= 120), "{text}");
    assert!(
        text.contains("worse: acks=1 page-cache: acknowledged p50 100 us -> 115 us, +15 %"),
        "{text}"
    );
}

#[test]
fn pooled_percentiles_are_those_of_all_samples() {
    let grid =
        Blocks::new(&[vec![(10, 90)].into(), vec![(20, 9), (30, 1)].into(), Block::default()]);
    assert_eq!((grid.len(), grid.event_count()), (3, 100));
    let all = [0, 1, 2];
    assert_eq!(grid.quantile(0.9, &all), Some(10));
    assert_eq!(grid.quantile(0.91, &all), Some(20));
    assert_eq!(grid.quantile(1.0, &all), Some(30));
    assert_eq!(grid.quantile(0.0, &all), Some(10));
    assert_eq!(grid.quantile(0.5, &[1, 1, 0]), Some(10), "20 of 110 lie above");
    assert_eq!(grid.quantile(0.5, &[2]), None);
    assert_eq!(Blocks::new(&[]).quantile(0.5, &all), None);
    assert_eq!(
        Endpoint::ALL.map(Endpoint::name),
        ["acknowledged", "committed", "consumed", "paused"]
    );
}

/// Builds a result with a `kip966` cell and a `legacy` cell, whose repeats have their latencies
/// around `gated` and `legacy`.
fn twins(gated: &[f64], legacy: &[f64]) -> RunResult {
    let mut result = result(gated);
    result.cells.truncate(1);
    let mut twin = result.cells[0].clone();
    result.cells[0].factors.hwm_gate = "kip966".to_owned();
    twin.factors.hwm_gate = "legacy".to_owned();
    set_levels(&mut twin, legacy, 2_000);
    result.cells.push(twin);
    result
}

#[test]
fn a_null_result_is_a_bound_that_holds_the_true_difference() {
    for (factor, at_least, at_most) in [(1.0, 0.0, 0.02), (1.1, 0.1, 0.13), (0.9, 0.1, 0.13)] {
        let bounds = within::gate(&twins(&scaled(&STEADY, factor), &STEADY), 1);
        let figures: Vec<&str> = bounds.iter().map(|bound| bound.figure.as_str()).collect();
        assert_eq!(figures, ["ack p50", "ack p99", "commit p50", "commit p99"]);
        for bound in bounds {
            let within = bound.within();
            assert!((at_least..=at_most).contains(&within), "{factor}: {bound:?}");
            assert!(bound.interval.0 <= bound.ratio && bound.ratio <= bound.interval.1);
            assert_eq!(bound.blocks, STEADY.len());
        }
    }
    let noisy = [1.0, 2.0, 0.5, 1.5, 0.8];
    assert!(within::gate(&twins(&noisy, &STEADY), 1)[0].within() > 0.3, "noise widens the bound");
}

#[test]
fn no_bound_is_given_under_faults_without_a_twin_or_from_one_repeat() {
    let mut faulty = twins(&STEADY, &STEADY);
    let fault = crate::analysis::results::schema::Event {
        at_us: 1,
        kind: "cut".to_owned(),
        what: "cut".to_owned(),
        until_us: None,
        back_us: None,
    };
    faulty.cells[1].repeats[0].events.push(fault);
    assert_eq!(within::gate(&faulty, 1), []);
    assert_eq!(within::gate(&result(&STEADY), 1), []);
    assert_eq!(within::gate(&twins(&[1.0], &[1.0]), 1), []);
    assert_eq!(within::text(&faulty, 1), "");
    let text = within::text(&twins(&STEADY, &STEADY), 1);
    assert!(text.contains("ack p50") && text.contains("within"), "{text}");
}

#[test]
fn systems_stand_side_by_side_with_the_ratio_of_their_figures() {
    let mut both = twins(&STEADY, &STEADY);
    let [own, kafka] = &mut both.cells[..] else { panic!("two cells") };
    (own.factors.hwm_gate, own.factors.load_mode) = ("kip966".to_owned(), "closed".to_owned());
    kafka.factors = own.factors.clone();
    kafka.factors.system = "kafka".to_owned();
    set_levels(kafka, &scaled(&STEADY, 5.0), 2_000);
    for (cell, cpu_seconds) in [(own, 1.5), (kafka, 3.0)] {
        for repeat in &mut cell.repeats {
            repeat.counts.acknowledged_records = 3_000;
            let node = |name: &str, used: f64| schema::Node {
                name: name.to_owned(),
                process: json!({ "repeat_cpu_seconds": used }),
            };
            // The load generator's CPU time must not be counted.
            repeat.nodes = vec![node("broker-1", cpu_seconds), node("driver", 100.0)];
        }
    }
    let rows = systems::rows(&both, 1);
    let find = |figure: &str, percentile: &str| {
        let found = rows.iter().find(|row| (row.figure, row.percentile) == (figure, percentile));
        found.unwrap_or_else(|| panic!("no {figure} {percentile}: {rows:?}"))
    };
    let p50 = find("ack", "p50");
    let (low, high) = p50.interval.expect("five repeats");
    assert!((4.9..5.0).contains(&low) && (5.0..5.1).contains(&high), "{low} to {high}");
    let per_cpu = find("records/CPU s", "");
    assert_eq!((per_cpu.own, per_cpu.kafka), (2_000.0, 1_000.0));
    assert_eq!(systems::bars(&both, 1), []);
    both.workload.name = "throughput".to_owned();
    let [bar] = &systems::bars(&both, 1)[..] else { panic!("one target") };
    assert!(bar.measured.starts_with("records/CPU s 0.50x"), "{bar:?}");
    assert!(systems::text(&both, 1).contains("kafka / ackmark"));
    assert_eq!(systems::text(&result(&STEADY), 1), "", "one system stands beside nothing");
}

#[test]
fn single_values_replace_an_interval_that_says_nothing() {
    let (base, new) = (result(&[1.0, 1.0]), result(&[1.0, 9.0]));
    let compared = text::report(&compare(&base, &new, &options()).unwrap());
    assert!(compared.contains("(too few)") && !compared.contains(">100"), "{compared}");
    assert!(compared.contains("base 100 us, 100 us; new 100 us, 900 us"), "{compared}");
    let mut both = RunResult { cells: vec![base.cells[0].clone(), new.cells[0].clone()], ..base };
    both.cells[0].factors.hwm_gate = "legacy".to_owned();
    let gate = within::text(&both, 1);
    assert!(
        gate.contains("too few repeats for an interval: +0.0 %, +") && !gate.contains("within"),
        "{gate}"
    );
    both.cells[1].factors.hwm_gate = "legacy".to_owned();
    both.cells[1].factors.system = "kafka".to_owned();
    set_levels(&mut both.cells[1], &[1.0, 2.5], 2_000);
    let table = systems::text(&both, 1);
    assert!(table.contains("too few repeats: 1.00, 2.50") && !table.contains(" to "), "{table}");
}

fn failed_figures(report: Report) -> Vec<String> {
    let figures = gate::judge(report, LIMITS).figures.into_iter();
    figures
        .filter(|judged| judged.decision == Decision::Regression)
        .map(|judged| judged.figure)
        .collect()
}

#[test]
fn a_gate_fails_on_what_only_consumers_feel() {
    let (base, slow) = (result(&STEADY), result(&scaled(&STEADY, 2.0)));
    let mut new = base.clone();
    for (repeat, slow) in new.cells[0].repeats.iter_mut().zip(&slow.cells[0].repeats) {
        repeat.consumed = slow.consumed.clone();
    }
    let failed = failed_figures(compare(&base, &new, &gate_options()).unwrap());
    assert_eq!(failed, ["consumed p50", "consumed p99"]);
}

#[test]
fn the_regression_gate_judges_a_burst_by_its_rate_alone() {
    let options = gate_options();
    for (write_bytes_max, has_latencies) in [(0, true), (1 << 20, false)] {
        let mut result = result(&[1.0; 5]);
        result.workload.load.insert("write_bytes_max".to_owned(), json!(write_bytes_max));
        result.cells[0].factors.load_mode = "max".to_owned();
        let rows = &compare(&result, &result, &options).unwrap().cells[0].rows;
        assert!(rows.iter().any(|row| row.name == "rate"));
        assert_eq!(rows.iter().any(|row| row.name.ends_with("p50")), has_latencies);
    }
}

#[test]
fn a_limit_below_the_change_that_counts_as_none_is_applied() {
    let limits = Limits { max_regression: 0.005, ..LIMITS };
    let options = Options { same_within: limits.cap(0.03), ..gate_options() };
    let text = |factor: f64| {
        let report = compare(&result(&[1.0; 5]), &result(&[factor; 5]), &options).unwrap();
        text::judgement(&gate::judge(report, limits), Detail::EveryMetric)
    };
    let slower = text(1.025);
    assert!(slower.contains("limit 0.5 %") && slower.ends_with("gate: REGRESSION\n"), "{slower}");
    assert!(text(1.0).ends_with("gate: PASS\n"), "{}", text(1.0));
}
