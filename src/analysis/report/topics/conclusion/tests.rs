use expect_test::expect;
use serde_json::json;

use super::*;
use crate::analysis::report::document::{UNLIMITED, text};
use crate::analysis::report::faults;
use crate::analysis::results::folder;
use crate::analysis::results::injected::tests::fault;
use crate::analysis::results::observed::{Observation, Verdict};
use crate::analysis::results::schema::Check;
use crate::analysis::results::stalls::{Cause, Stall};
use crate::analysis::results::steady::{SteadyState, SteadyWindow};
use crate::analysis::results::waits::LongestWait;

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

/// Stops a broker in each repeat of `cell` from 1 s to 4 s. In the last repeat, the producers and
/// the consumers wait for `waits_ms` from `at_ms`.
fn restart(cell: &mut Cell, at_ms: u64, waits_ms: [u64; 2]) {
    for repeat in &mut cell.repeats {
        repeat.events = vec![fault("stop", 1_000..4_000)];
        (repeat.acknowledged.max_ns, repeat.consumed.max_ns) = (None, None);
    }
    let last = &mut cell.repeats[1];
    [last.longest_write, last.longest_read] = waits_ms.map(|ms| {
        let (at_us, length_ns, calm_ns) = (at_ms * 1_000, ms * 1_000_000, Some(20_000_000));
        Some(LongestWait { at_us, length_ns, unfinished: false, calm_ns })
    });
    let window = SteadyWindow { repeat: last.repeat, ..SteadyWindow::default() };
    cell.steady_state = Some(SteadyState::new(window, &[], Vec::new()));
}

#[test]
fn a_run_with_faults_begins_with_the_longest_wait_of_the_cells_that_had_them() {
    let result = result_of(3, |index, cell| match index {
        0 => restart(cell, 1_000, [12, 15]),
        1 => restart(cell, 1_020, [12, 3_300]),
        _ => cell.repeats[0].consumed.max_ns = Some(9_000_000_000),
    });
    let expected = "The longest wait was 3.30 s, for the consumers with cell 1; for the producers \
                    it was 12.0 ms. It was caused by the fault injected from 1.00 s to 4.00 s of \
                    repeat 1: broker-2 got stop.";
    let conclusion = concluded(&result);
    let others = "In the other cell with faults, the longest wait is 15.0 ms (cell 0). The time";
    assert!(conclusion.starts_with(&format!("{expected} {others}")), "{conclusion}");
    assert!(conclusion.contains("of the cells with injected faults include"), "{conclusion}");
    let of_set = text(&of_set(&[result_of(1, vary_gate), result]), UNLIMITED);
    assert!(of_set.starts_with("The longest wait was 3.30 s, for the consumers with cell 1 in "));
}

#[test]
fn a_wait_is_blamed_on_a_fault_only_with_evidence() {
    let conclusion = |at_ms: u64, wait_ms: u64, stall_cause: Cause| {
        concluded(&result_of(1, |_, cell| {
            restart(cell, at_ms, [wait_ms; 2]);
            let (at_us, worst_ns) = (at_ms * 1_000, wait_ms * 1_000_000);
            let cause = stall_cause.name().to_owned();
            let stall = Stall { at_us, worst_ns, duration_ns: worst_ns, cause, ..Stall::default() };
            cell.steady_state.as_mut().unwrap().windows[0].stalls.push(stall);
        }))
    };
    for (at_ms, wait_ms, cause, words) in [
        (
            1_000,
            900,
            Cause::Unknown,
            "the producers and the consumers with cell 0. It was caused by the fault",
        ),
        (1_000, 900, Cause::MachinePaused, "It was caused by a pause of the whole machine"),
        (1_000, 4, Cause::Unknown, "No injected fault delayed a record by 10 ms or more."),
        (2_500, 30, Cause::Unknown, "got stop. Outside the faults, the longest wait was 20.0 ms."),
        (6_000, 900, Cause::Unknown, "It began while no injected fault was in effect."),
    ] {
        let conclusion = conclusion(at_ms, wait_ms, cause);
        assert!(conclusion.contains(words), "{conclusion}");
    }
}

#[test]
fn records_that_were_never_sent_count_as_waiting_and_other_faults_are_named() {
    let conclusion = concluded(&result_of(1, |_, cell| {
        restart(cell, 1_000, [2, 2]);
        cell.counts.failed_records = 7;
        let repeat = &mut cell.repeats[1];
        repeat.events.push(fault("kill", 2_000..10_000));
        (repeat.measured_s, repeat.counts.unsent_records) = (10.0, 16_000);
    }));
    let expected = "The longest wait was at least 8.00 s, for the producers with cell 0. It was \
                    caused by the fault injected from 2.00 s to 10.00 s of repeat 1: broker-2 got \
                    kill. The wait also overlapped another fault, from 1.00 s to 4.00 s: broker-2 \
                    got stop. The producers gave up on 7 of the records";
    assert!(conclusion.starts_with(expected), "{conclusion}");
}

#[test]
fn a_stored_failover_has_its_fault_one_median_and_the_end_to_end_p99() {
    let path = "fixtures/releases/be93aa37/results/failover-elr/result.json.gz";
    let mut result = folder::load(path.as_ref()).unwrap();
    let conclusion = concluded(&result);
    assert!(conclusion.contains("one of the injected faults (`cut` and `kill`)."), "{conclusion}");
    assert!(conclusion.contains("The end-to-end p99 is 2.27 s"), "{conclusion}");

    let cell = &mut result.cells[0];
    cell.repeats.truncate(1);
    let repeat = &mut cell.repeats[0];
    repeat.consumed.max_ns = None;
    repeat.failovers.truncate(2);
    for (failover, took_ns) in repeat.failovers.iter_mut().zip([1_070_000_000, 730_000_000]) {
        failover.took_ns.insert("acknowledged".to_owned(), took_ns);
    }
    let conclusion = concluded(&result);
    assert!(conclusion.contains("from 1.50 s to 3.50 s: broker-1 (leader) killed"), "{conclusion}");
    assert!(conclusion.contains("to the next ack is 900 ms"), "{conclusion}");
    assert!(faults::failover(&result.cells[0]).unwrap().contains("first ack 900 ms"));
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
        result.cells[0].repeats[0].events.push(fault("delay", 0..11_000));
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
    restart(&mut result.cells[1], 1_000, [900, 900]);
    let lost = "The number of acknowledged records that were lost is 0 with hwm.gate=kip966 and 7 \
                with hwm.gate=legacy.";
    assert!(concluded(&result).starts_with(lost), "{}", concluded(&result));
    result.cells[1].repeats[0].check.as_mut().unwrap().violations.push("7 are gone".to_owned());
    assert!(concluded(&result).starts_with("A guarantee was broken in cell 1, repeat"));
}
