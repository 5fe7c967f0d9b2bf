//! Tests the model on synthetic, noisy runs whose true prices are known.

use std::path::Path;

use expect_test::expect_file;
use serde_json::json;

use super::costs::{Costs, Refusal};
use super::load::{KEYS, Load, setting};
use super::observed::{Group, groups};
use super::trial::{Prediction, bars, predictions};
use super::{terms::TERMS, text};
use crate::analysis::results::schema::Fact;
use crate::analysis::results::schema::{Cell, Node, RunResult};

const STORED: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/results/v2/paced.json"));
const CPUS: f64 = 2.0;
/// The brokers' true price for each term. The load generator's prices are half as large.
const TRUTH: [f64; 8] = [0.02, 8e-5, 2e-4, 1e-3, 4e-6, 1e-6, 0.0, 0.0];
/// The service time of a request, in nanoseconds.
const WAY_NS: u64 = 250_000;
/// The largest relative error of a synthetic measurement.
const NOISE: f64 = 0.03;

/// Returns the true numbers of CPUs that the brokers and the load generator keep busy under `load`.
fn truth(load: &Load) -> (f64, f64) {
    let demand = load.demand();
    let asleep = (-demand.batches * WAY_NS as f64 / 1e9).exp();
    let costs = TERMS.iter().zip(TRUTH).map(|(term, price)| price * (term.count)(&demand, asleep));
    let brokers: f64 = costs.sum();
    (brokers, 0.5 * brokers)
}

/// Builds a cell under `load` whose CPU usage is `factor` times the true one.
fn cell(known: &Cell, load: &Load, index: usize, factor: f64) -> Cell {
    let (brokers, driver) = truth(load);
    // Multiples of the golden ratio spread the noise evenly without a random generator.
    let noise = 1.0 + NOISE * (2.0 * (index as f64 * 0.618).fract() - 1.0);
    let node = |name: &str, cpus: f64| Node {
        name: name.to_owned(),
        process: json!({ "measured_cpus": cpus * noise * factor }),
    };
    let mut cell = known.clone();
    cell.index = index;
    cell.factors.rate_per_s = Some(load.rate as u64);
    cell.factors.partitions = load.partitions as u32;
    cell.factors.record_bytes = load.record_bytes as usize;
    cell.factors.connections = Some(load.connections as usize);
    cell.rate.achieved_per_s = load.rate;
    cell.latency.acknowledged_service.percentiles_ns.insert("p50".to_owned(), WAY_NS);
    cell.counts.sent_records = 1_000_000;
    cell.counts.sent_batches = (1e6 / load.batch_records()) as u64;
    cell.repeats.truncate(1);
    cell.repeats[0].nodes = vec![
        node("broker-1", 0.6 * brokers),
        node("broker-2", 0.4 * brokers),
        node("driver", driver),
    ];
    cell
}

/// Builds a run with a cell for each combination of `rates` and `partitions`. `factor` multiplies
/// each cell's true cost.
fn run(rates: &[f64], partitions: &[f64], factor: fn(&Load) -> f64) -> RunResult {
    let mut result: RunResult = serde_json::from_str(STORED).expect("a result");
    result.workload.load.insert("linger".to_owned(), "10ms".into());
    let known = result.cells[0].clone();
    let mut loads = Vec::new();
    for &partitions in partitions {
        for record_bytes in [256.0, 4096.0] {
            loads.extend(rates.iter().map(|&rate| Load {
                rate,
                record_bytes,
                partitions,
                idle_partitions: 0.0,
                connections: 1.0,
                batch_bytes: 16384.0,
                linger_s: 0.01,
            }));
        }
    }
    let cells = loads.iter().enumerate();
    result.cells = cells.map(|(index, load)| cell(&known, load, index, factor(load))).collect();
    result
}

const RATES: [f64; 4] = [1_000.0, 3_000.0, 9_000.0, 27_000.0];
const PARTITIONS: [f64; 4] = [1.0, 10.0, 40.0, 120.0];

fn only_group(result: RunResult) -> Group {
    let [group] = groups(&[result]).expect("it can be used").try_into().expect("one group");
    group
}

fn tried(result: RunResult) -> (Group, Costs, Vec<Prediction>) {
    let group = only_group(result);
    let costs = Costs::of(&group.seen).expect("its cells differ");
    let predictions = predictions(&group, &costs);
    (group, costs, predictions)
}

#[test]
fn prices_are_found_through_noise_and_hold_beyond_what_was_seen() {
    let (group, costs, predictions) = tried(run(&RATES, &PARTITIONS, |_| 1.0));
    assert_eq!((group.seen.len(), group.held_out.len()), (18, 14));
    assert_eq!(group.held_out_by, ["rate", "partitions"]);
    for (term, price) in costs.prices() {
        let index = TERMS.iter().position(|known| known.name == term.name).expect("a term");
        let is = TRUTH[index];
        assert!(price.low <= is && is <= price.high, "{}: {is} is not {price:?}", term.name);
    }
    for one in &predictions {
        assert!(one.error().is_some_and(|error| error.abs() < 0.1), "{one:?}");
    }
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/golden/model.txt");
    let load = Load { rate: 1e6, partitions: 1e5, ..group.seen[0].load };
    let shown = text::group(&group, &costs, &predictions) + &text::answer(&group, &costs, &load);
    assert!(shown.lines().all(|line| line.chars().count() <= 120), "{shown}");
    expect_file![golden].assert_eq(&shown);
}

#[test]
fn a_wrong_prediction_is_said_to_be_wrong() {
    // Adds a cost that no cell at a lower rate reveals.
    let factor = |load: &Load| if load.rate > 9_000.0 { 1.6 } else { 1.0 };
    let (group, costs, predictions) = tried(run(&RATES, &PARTITIONS, factor));
    let wrong = predictions.iter().filter(|one| !one.is_right()).count();
    assert!(wrong > 0 && wrong < predictions.len(), "{predictions:?}");
    let shown = text::group(&group, &costs, &predictions);
    assert!(!shown.contains("did not reach the offered rate"), "{shown}");
    assert_eq!(shown.matches("WRONG").count(), wrong, "{shown}");
    assert!(shown.contains("\nSHORT: "), "{shown}");
}

#[test]
fn a_run_that_holds_out_enough_has_a_bar() {
    assert_eq!(crate::analysis::report::targets::TARGETS.model.limit(), super::trial::ERROR_MAX);
    let met =
        |result: &RunResult| -> Vec<bool> { bars(result).iter().map(|bar| bar.is_met).collect() };
    assert_eq!(met(&run(&RATES, &PARTITIONS, |_| 1.0)), [true]);
    let factor = |load: &Load| if load.rate > 9_000.0 { 1.6 } else { 1.0 };
    assert_eq!(met(&run(&RATES, &PARTITIONS, factor)), [false]);
    assert!(met(&run(&RATES, &[1.0, 10.0], |_| 1.0)).is_empty());
    assert!(met(&serde_json::from_str(STORED).expect("a result")).is_empty());
}

#[test]
fn a_machine_that_others_had_is_told() {
    let mut result = run(&RATES, &PARTITIONS, |_| 1.0);
    result.cells[0].rate.achieved_per_s *= 0.8;
    let (group, costs, predictions) = tried(result);
    let shown = text::group(&group, &costs, &predictions);
    assert!(shown.contains("\n! some cells did not reach the offered rate"), "{shown}");
}

#[test]
fn a_saturation_that_was_searched_is_predicted() {
    let mut result = run(&RATES, &[1.0, 10.0], |_| 1.0);
    let load = Load { rate: 1.0, ..only_group(result.clone()).seen[0].load };
    let is_too_much = |rate: &f64| truth(&Load { rate: *rate, ..load }).0 * 1.5 >= 0.999 * CPUS;
    let saturation = (1..).map(|step| 1_000.0 * f64::from(step)).find(is_too_much).expect("one");
    let half = Load { rate: saturation / 2.0, ..load };
    let mut searched = cell(&result.cells[0], &half, result.cells.len(), 1.0);
    searched.factors.rate_percent = Some(50);
    result.cells.push(searched);
    let (group, _, predictions) = tried(result);
    assert_eq!(group.searched.len(), 1);
    let last = predictions.last().expect("what was searched");
    assert_eq!(last.measured, saturation);
    assert!(last.is_right(), "{last:?}");
}

#[test]
fn what_no_cell_tells_is_not_predicted() {
    let group = only_group(run(&[2_000.0], &[10.0], |_| 1.0));
    let refusal = Costs::of(&group.seen).expect_err("one rate");
    assert_eq!(refusal, Refusal::OneRate { seen: 2 });
    assert!(refusal.to_string().contains("vary matrix.rate"), "{refusal}");

    let rates = [1_000.0, 2_000.0, 4_000.0, 8_000.0, 16_000.0];
    let (group, costs, _) = tried(run(&rates, &[10.0], |_| 1.0));
    let seen = group.seen[0].load;
    let ask = |load: Load| costs.needed(&load.demand(), 0.7).map_err(|refusal| refusal.to_string());
    assert!(ask(Load { rate: 5_000.0, ..seen }).is_ok());
    let refusal = ask(Load { partitions: 100.0, ..seen }).expect_err("always ten partitions");
    assert!(refusal.ends_with("vary matrix.partitions"), "{refusal}");
    let refusal = ask(Load { connections: 8.0, ..seen }).expect_err("always one connection");
    assert!(refusal.ends_with("vary matrix.connections"), "{refusal}");

    let few = only_group(run(&[1_000.0, 9_000.0], &[10.0], |_| 1.0));
    assert!(matches!(Costs::of(&few.seen), Err(Refusal::TooFew { seen: 4, .. })));

    let mut group = group;
    group.held_out[0].load.partitions = 100.0;
    let predictions = predictions(&group, &costs);
    let shown = text::group(&group, &costs, &predictions);
    assert_eq!(shown.matches("n/a").count(), 2, "once beside the cell, once why: {shown}");
    assert!(shown.contains("\nn/a: cannot separate the cost per"), "{shown}");
}

#[test]
fn results_that_cannot_be_used_are_refused_in_words() {
    let good = run(&RATES, &PARTITIONS, |_| 1.0);
    let refusal = |results: &[RunResult]| groups(results).expect_err("unfit").to_string();

    let stored: RunResult = serde_json::from_str(STORED).expect("a result");
    assert!(refusal(&[stored]).starts_with("paced: no cell has CPU usage at a known rate"));

    let mut other = good.clone();
    other.environment.cpu.model = "another".into();
    let words = refusal(&[good.clone(), other]);
    assert!(words.contains("cpu.model is") && words.ends_with("and another"), "{words}");

    let mut unknown = good;
    unknown.environment.effective_cpus = Fact::from_json("unknown".into());
    assert!(refusal(&[unknown]).contains("environment.effective_cpus is \"unknown\""));
}

#[test]
fn a_load_is_asked_for_by_the_keys_of_a_workload() {
    let value = |text: &str| setting(text).map(|(key, value)| (KEYS[key].name, value));
    assert_eq!(value("rate=1M/s"), Ok(("rate", 1e6)));
    assert_eq!(value("partitions=100000"), Ok(("partitions", 1e5)));
    assert_eq!(value("linger=5ms"), Ok(("linger", 0.005)));
    assert_eq!(value("record_bytes=4KiB"), Ok(("record_bytes", 4096.0)));
    for (wrong, words) in [
        ("rate", "must be KEY=VALUE with a key of rate, partitions"),
        ("speed=1", "speed: must be one of rate, partitions"),
        ("rate=5/m", "rate: must be records per second"),
        ("partitions=0", "partitions: must be 1 to"),
        ("record_bytes=0", "record_bytes: must be 1B to"),
    ] {
        assert!(value(wrong).is_err_and(|said| said.starts_with(words)), "{wrong}");
    }
}
