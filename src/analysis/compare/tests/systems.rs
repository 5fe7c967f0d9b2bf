//! Ratios between the systems are withheld where they would mislead.

use serde_json::json;

use super::reports::{STEADY, result, set_levels};
use crate::analysis::compare::systems;
use crate::analysis::results::schema::{Cell, RunResult};

/// Builds a result with an ackmark cell and a Kafka cell that is seven times slower.
fn both(repeats: usize) -> RunResult {
    let mut both = result(&STEADY[..repeats]);
    both.cells.truncate(1);
    "latency".clone_into(&mut both.workload.name);
    let own = &mut both.cells[0];
    "acks=all page-cache ackmark".clone_into(&mut own.name);
    own.rate.asked_per_s = Some(own.rate.achieved_per_s);
    let mut kafka = own.clone();
    "kafka".clone_into(&mut kafka.factors.system);
    set_levels(&mut kafka, &STEADY.map(|level| 7.0 * level)[..repeats], 2_000);
    both.cells.push(kafka);
    both
}

fn mark(cell: &mut Cell, factor: &str) {
    let observation = json!({ "factor": factor, "asked": "", "verdict": "differs", "detail": "" });
    cell.observed.push(serde_json::from_value(observation).unwrap());
}

fn row(result: &RunResult, figure: &str) -> String {
    let text = systems::text(result, 1);
    text.lines().find(|line| line.contains(figure)).unwrap_or_else(|| panic!("{text}")).to_owned()
}

#[test]
fn no_ratio_is_printed_for_a_saturated_unsettled_or_single_run() {
    assert!(row(&both(5), "ack p50").contains(" to "));
    assert!(systems::bars(&both(5), 1)[0].is_met);
    let check = |reason: &str, change: fn(&mut RunResult)| {
        let mut result = both(5);
        change(&mut result);
        let (line, bar) = (row(&result, "ack p50"), systems::bars(&result, 1).remove(0));
        let expected = format!("no ratio: {reason}");
        let words = line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.ends_with(&format!("us - {expected}")), "{line}");
        assert_eq!((bar.is_met, bar.measured), (false, format!("ack p99: {expected}")));
    };
    check("one repeat", |result| *result = both(1));
    check("Kafka saturated", |result| mark(&mut result.cells[1], "mode"));
    check("Kafka saturated", |result| result.cells[1].rate.achieved_per_s /= 2.0);
    check("ackmark saturated", |result| mark(&mut result.cells[0], "rate"));
    check("both saturated", |result| {
        result.cells.iter_mut().for_each(|cell| mark(cell, "followers"))
    });
    check("load generator saturated", |result| mark(&mut result.cells[0], "driver"));
    check("Kafka unsettled", |result| {
        set_levels(&mut result.cells[1], &[7.0, 2.0, 2.0, 2.0, 2.0], 2_000)
    });
    check("Kafka not warmed up", |result| {
        result.workload.load.insert("level_window".to_owned(), json!("0s"));
    });
    check("Kafka not warmed up", |result| {
        *result = result
            .with_stored_warning("kafka: after 16 windows of load its p50 was still not level");
    });
    check("Kafka not warmed up", |result| {
        *result =
            result.with_stored_warning("kafka: its JIT compiler was still busy, 97 % of the time");
    });
    check("Kafka restarted cold", |result| {
        let kill = json!({ "at_us": 1, "kind": "kill", "what": "" });
        result.cells[1].repeats[0].events.push(serde_json::from_value(kill).unwrap());
    });
}

#[test]
fn full_windows_compare_throughput_but_not_latency() {
    let mut result = both(5);
    result.cells.iter_mut().for_each(|cell| "max".clone_into(&mut cell.factors.load_mode));
    assert!(row(&result, "ack p50").ends_with("no ratio: both saturated"));
    assert!(row(&result, "records/s").contains(" 1.00 "));
}
