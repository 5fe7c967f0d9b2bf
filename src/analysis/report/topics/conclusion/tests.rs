use expect_test::expect;
use serde_json::json;

use super::*;
use crate::analysis::report::document::{UNLIMITED, text};
use crate::analysis::results::observed::{Observation, Verdict};
use crate::analysis::results::outages::Outage;
use crate::analysis::results::schema::Check;
use crate::analysis::results::steady::{SteadyState, SteadyWindow};

/// A result whose cells have two repeats and an ack p50 of 100 us, 200 us and so on.
fn result_of(count: usize, vary: impl Fn(usize, &mut Cell)) -> RunResult {
    let stored = include_str!("../../../../../fixtures/results/v2/paced.json");
    let mut result: RunResult = serde_json::from_str(stored).unwrap();
    let mut plain = result.cells[0].clone();
    plain.repeats = vec![plain.repeats[0].clone(); 2];
    plain.repeats[1].repeat = plain.repeats[0].repeat + 1;
    plain.latency.consumed.percentiles_ns.clear();
    plain.observed.clear();
    result.cells = vec![plain; count];
    for (index, cell) in result.cells.iter_mut().enumerate() {
        cell.name = format!("cell {index}");
        set_p50(cell, [100 * (index as u64 + 1); 2]);
        vary(index, cell);
    }
    result
}

fn set_p50(cell: &mut Cell, repeats_us: [u64; 2]) {
    let percentiles = |p50_us: u64| [("p50".to_owned(), 1_000 * p50_us)].into();
    cell.latency.acknowledged.percentiles_ns = percentiles(repeats_us.iter().sum::<u64>() / 2);
    for (repeat, p50_us) in cell.repeats.iter_mut().zip(repeats_us) {
        repeat.acknowledged.percentiles_ns = percentiles(p50_us);
    }
}

fn vary_gate(index: usize, cell: &mut Cell) {
    cell.factors.hwm_gate = ["kip966", "legacy"][index % 2].to_owned();
}

/// Returns the conclusion with single spaces between its words.
fn concluded(result: &RunResult) -> String {
    let conclusion = text(&[Block::group(of(result))], UNLIMITED);
    conclusion.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Names `cell` as the runner does, by its `acks` and the `settings` that vary.
fn name(cell: &mut Cell, settings: &str) {
    cell.name = format!("acks={} {settings}", cell.factors.acks);
}

#[test]
fn several_cells_get_a_table_of_the_ack_latency_and_one_factor_gets_its_ratio() {
    let result = result_of(4, |index, cell| {
        vary_gate(index, cell);
        cell.factors.acks = ["1", "all"][index / 2].to_owned();
        name(cell, ["gated", "ungated"][index % 2]);
        let percentiles = &mut cell.latency.acknowledged.percentiles_ns;
        percentiles.extend((index > 0).then(|| ("p99".to_owned(), 1_000_000 * index as u64)));
    });
    expect![[r#"
        The time until a write is acknowledged (ack) for records of 1KiB at 2000 records/s:
                                   acks=1         acks=all
        settings     p50              p99     p50      p99
        gated     100 us  too few samples  300 us  2.00 ms
        ungated   200 us          1.00 ms  400 us  3.00 ms
        Compared with hwm.gate=kip966, the p50 of acks=1 is 2.00 times as high with hwm.gate=legacy.
        Compared with hwm.gate=kip966, the p50 of acks=all is 1.33 times as high with hwm.gate=legacy.
    "#]]
    .assert_eq(&text(&[Block::group(of(&result))], UNLIMITED));
}

#[test]
fn a_ratio_names_the_factor_s_values() {
    let acks = result_of(2, |index, cell| cell.factors.acks = ["1", "all"][index].to_owned());
    let expected = "Compared with acks=1, the p50 is 2.00 times as high with acks=all.";
    assert!(concluded(&acks).ends_with(expected), "{}", concluded(&acks));
    let presets = result_of(2, |index, cell| {
        if index == 1 {
            cell.factors.preset = Some("fast".to_owned());
            cell.factors.fetch_pipeline = "pipelined".to_owned();
        }
    });
    assert!(concluded(&presets).contains("2.00 times as high with preset=fast"));
}

#[test]
fn a_ratio_refers_to_the_first_cell_that_has_a_p50() {
    let result = result_of(3, |index, cell| {
        cell.factors.acks = ["0", "1", "all"][index].to_owned();
        if index == 0 {
            cell.latency.acknowledged.count = 0;
            cell.latency.acknowledged.percentiles_ns.clear();
        }
    });
    let expected = "Compared with acks=1, the p50 is 1.50 times as high with acks=all.";
    assert!(concluded(&result).ends_with(expected), "{}", concluded(&result));
}

#[test]
fn one_cell_gets_a_sentence() {
    assert_eq!(
        concluded(&result_of(1, vary_gate)),
        "The ack p50 is 100 us and the ack p99 is unknown (too few samples), for records of 1KiB \
         at 2000 records/s, with cell 0."
    );
}

#[test]
fn rows_name_their_load_if_it_varies_and_an_overloaded_cell_says_so() {
    let conclusion = concluded(&result_of(2, |index, cell| {
        cell.factors.rate_per_s = Some([500, 2_000][index]);
        name(cell, ["fsync", "fsync 2000/s"][index]);
        let overloaded =
            "overloaded, less was achieved than offered: latencies grow with the run's length";
        cell.warnings.extend((index == 1).then(|| overloaded.to_owned().into()));
    }));
    for words in [
        "(ack) for records of 1KiB: ",
        "fsync at 500 records/s 100 us too few",
        "fsync at 2000 records/s 200 us [overloaded] too few",
    ] {
        assert!(conclusion.contains(words), "{words}: {conclusion}");
    }
}

#[test]
fn too_many_rows_for_a_table_give_a_range() {
    let conclusion = |count: usize| concluded(&result_of(count, vary_gate));
    assert!(conclusion(latency::ROWS_MAX).contains("cell 7 800 us"));
    assert_eq!(
        conclusion(latency::ROWS_MAX + 1),
        "The ack p50 ranges from 100 us (cell 0) to 900 us (cell 8)."
    );
}

#[test]
fn a_long_sweep_names_its_first_lowest_and_highest_value() {
    let result = result_of(latency::ROWS_MAX + 1, |index, cell| {
        cell.factors.rate_per_s = Some(1_000 * (index as u64 + 1));
        if index == 2 {
            set_p50(cell, [5; 2]);
        }
    });
    assert_eq!(
        concluded(&result),
        "The ack p50 is 100 us with 1000 records/s, 5.00 us with 3000 records/s (1/20 as high as \
         with 1000 records/s) and 900 us with 9000 records/s (9.00 times as high as with 1000 \
         records/s)."
    );
}

#[test]
fn the_end_to_end_p99_is_left_out_where_it_would_repeat_an_outage() {
    let conclusion = |outages: usize| {
        let mut result = result_of(2, |index, cell| {
            cell.factors.hwm_gate = ["kip966", "soft"][index].to_owned();
            cell.latency.consumed.percentiles_ns.insert("p99".to_owned(), 100_000_000);
            let outages = vec![Outage::default(); outages];
            let window = SteadyWindow { outages, ..SteadyWindow::default() };
            cell.steady_state = Some(SteadyState::new(window, &[], Vec::new()));
        });
        result.workload.fault.push([("kind".to_owned(), json!("pause"))].into());
        concluded(&result)
    };
    for (outages, has_end_to_end) in [(0, true), (1, false)] {
        let conclusion = conclusion(outages);
        assert!(conclusion.starts_with("The time until a write is ack"), "{conclusion}");
        assert!(conclusion.contains("the periods of the injected faults"), "{conclusion}");
        assert_eq!(conclusion.contains("end-to-end p99"), has_end_to_end, "{conclusion}");
    }
}

#[test]
fn a_difference_is_doubted_only_if_the_repeats_overlap() {
    let is_doubted = |repeats_us: [[u64; 2]; 2]| {
        let result = result_of(2, |index, cell| {
            vary_gate(index, cell);
            set_p50(cell, repeats_us[index]);
        });
        concluded(&result).contains("the repeats overlap")
    };
    assert!(is_doubted([[100, 120], [119, 140]]) && is_doubted([[119, 140], [100, 120]]));
    assert!(!is_doubted([[100, 120], [121, 140]]) && !is_doubted([[121, 140], [100, 120]]));
}

#[test]
fn a_value_that_the_machine_s_pauses_distort_says_so_and_has_no_ratio() {
    let result = result_of(2, vary_gate);
    let sides = factor::comparisons(&result.cells).remove(0).sides;
    let [mut p50, _] = metrics::acknowledgement();
    p50.unpaused = |cell| (cell.factors.hwm_gate == "legacy").then_some(90_000.0);
    assert_eq!(
        compared(&p50, &sides).unwrap(),
        "is 100 us with hwm.gate=kip966 and 200 us [90.0 us without the machine's pauses] with \
         hwm.gate=legacy"
    );
}

#[test]
fn another_system_has_no_ratio_and_a_mislabelled_cell_has_a_marked_one() {
    let systems = result_of(2, |index, cell| {
        cell.factors.system = ["ackmark", "kafka"][index].to_owned();
    });
    assert!(concluded(&systems).ends_with("cell 1 200 us too few samples"));

    let mut mislabelled = result_of(2, vary_gate);
    let confirmed = Observation::confirmed("engine", "uring", "");
    mislabelled.cells[1].observed.push(Observation { verdict: Verdict::Differs, ..confirmed });
    let conclusion = concluded(&mislabelled);
    assert!(conclusion.contains("cell 1 200 us [?]"), "{conclusion}");
    assert!(conclusion.contains("2.00 times [?] as high with hwm.gate=legacy"), "{conclusion}");
}

#[test]
fn partial_cells_are_left_out_and_mislabelled_ones_are_marked() {
    let mut result = result_of(2, vary_gate);
    let confirmed = Observation::confirmed("engine", "uring", "");
    result.cells[0].observed.push(Observation { verdict: Verdict::Differs, ..confirmed });
    result.cells[1].status = Status::Partial;
    let conclusion = concluded(&result);
    assert!(conclusion.starts_with("The ack p50 is 100 us [?] and "), "{conclusion}");
    let limits = "with cell 0. This leaves out the partial cells (1 of 2). [?] marks values for which \
                  the workload's setting `engine` did not take effect; the warnings say why.";
    assert!(conclusion.ends_with(limits), "{conclusion}");
    result.cells[0].status = Status::Partial;
    assert_eq!(concluded(&result), "No cell ran to completion.");
}

#[test]
fn a_consumer_that_falls_behind_under_faults_is_named() {
    let conclusion = |received_early: u64| {
        let mut result = result_of(2, |index, cell| {
            vary_gate(index, cell);
            let early = if index == 0 { received_early } else { 10_000 };
            // The consumer catches up in the last period.
            for (length_s, written, received) in [(10, 10_000, early), (1, 1_000, 11_000 - early)] {
                let latency = |count: u64| json!({ "count": count, "ns": {} });
                let period = json!({
                    "repeat": cell.repeats[0].repeat, "length_s": length_s, "failed_records": 0,
                    "consumed_records": received, "acknowledged": latency(written),
                    "schedule_lag": latency(written), "consumed": latency(received),
                });
                cell.periods.push(serde_json::from_value(period).unwrap());
            }
        });
        result.workload.fault.push([("kind".to_owned(), json!("delay"))].into());
        concluded(&result)
    };
    let expected = "The consumer's throughput in the first 10 s is 200 records/s with \
                    hwm.gate=kip966 and 1000 records/s with hwm.gate=legacy (5.00 times as high as \
                    with hwm.gate=kip966).";
    assert!(conclusion(2_000).ends_with(expected), "{}", conclusion(2_000));
    assert!(conclusion(8_999).contains("The consumer's"));
    assert!(!conclusion(9_001).contains("The consumer's"));
}

#[test]
fn lost_records_and_broken_guarantees_precede_the_latencies() {
    let mut result = result_of(2, |index, cell| {
        vary_gate(index, cell);
        cell.repeats[0].check = Some(Check { lost: 7 * index as u64, ..Check::default() });
    });
    result.workload.fault.push([("kind".to_owned(), json!("kill"))].into());
    let lost = "The number of acknowledged records that were lost is 0 with hwm.gate=kip966 and 7 \
                with hwm.gate=legacy.";
    assert!(concluded(&result).starts_with(lost), "{}", concluded(&result));
    result.cells[1].repeats[0].check.as_mut().unwrap().violations.push("7 are gone".to_owned());
    assert!(concluded(&result).starts_with("A guarantee was broken in cell 1, repeat"));
}
