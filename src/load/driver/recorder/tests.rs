use proptest::prelude::*;

use super::*;
use crate::kafka::types::ErrorCode;

const S: u64 = 1_000_000_000;

fn recorder() -> Recorder {
    let facts = CellFacts {
        idempotent: false,
        duration: Duration::from_secs(2),
        acks: Acks::All,
        clock: ClockId(1),
        consume: true,
    };
    let mut recorder = Recorder::new(facts, Clocks::default());
    recorder.keep_history(1);
    recorder.begin(MonotonicTime(10 * S));
    recorder
}

fn batch(intended_ns: u64) -> BatchFacts {
    let intended = MonotonicTime(intended_ns);
    let sent = intended.plus(Duration::from_millis(1));
    BatchFacts {
        partition: PartitionId(0),
        first_sequence: 0,
        value_bytes_each: 100,
        dues: Dues::together(intended, 3),
        first_sent: sent,
        sent,
        attempts: 1,
    }
}

fn run(recorder: &mut Recorder, intended_ns: u64, latency_ns: u64) {
    let batch = batch(intended_ns);
    recorder.sent(&batch, 400);
    let acked = MonotonicTime(intended_ns + latency_ns);
    recorder.acknowledged(&batch, Offset(0), None, acked);
    recorder.consumed(&batch.dues, batch.sent, acked);
    recorder.committed(&batch.dues, batch.sent, acked);
}

#[test]
fn warm_up_batches_that_straddle_the_boundary_are_no_samples() {
    let mut recorder = recorder();
    for intended_ns in [8 * S, 9 * S, 10 * S - 1] {
        run(&mut recorder, intended_ns, 2 * S);
    }
    let outcome = recorder.finish(MonotonicTime(12 * S), None, false);
    assert!(outcome.acknowledged_latency.response.is_empty());
    assert!(outcome.acknowledged_latency.service.is_empty());
    assert!(outcome.committed_latency.response.is_empty());
    assert!(outcome.consumed_latency.response.is_empty());
    assert!(outcome.schedule_lag.is_empty());
    assert!(outcome.intervals.is_empty());
    assert_eq!(outcome.counts, Counts::default());
    let history = outcome.history.expect("kept");
    let told = history.partitions[0].acknowledged.records();
    assert_eq!(told, 9, "the checker's books cover the warm-up too");
}

#[test]
fn a_measured_batch_counts_however_late_it_ends() {
    let mut recorder = recorder();
    run(&mut recorder, 10 * S, S / 2);
    run(&mut recorder, 12 * S - 1, 5 * S);
    run(&mut recorder, 12 * S, 1);
    let outcome = recorder.finish(MonotonicTime(17 * S), Some(5.0), false);
    assert_eq!(outcome.acknowledged_latency.response.count(), 6);
    assert_eq!(outcome.acknowledged_latency.response.event_count(), 2);
    assert_eq!(outcome.acknowledged_latency.response.max_ns(), Some(5 * S));
    assert_eq!(outcome.acknowledged_latency.service.max_ns(), Some(5 * S - 1_000_000));
    assert_eq!(outcome.counts.records_acknowledged, 6);
    assert_eq!(outcome.counts.records_due, 6);
    assert_eq!(outcome.achieved_records_per_s, 1.5, "by the time of the acknowledgement");
    assert_eq!(outcome.wall, Duration::from_secs(7));
    let seconds: Vec<u64> = outcome.intervals.iter().map(|interval| interval.second).collect();
    assert_eq!(seconds, [0, 6]);
    assert_eq!(outcome.intervals[0].p50_ns, None, "one batch supports no percentile");
    assert_eq!(outcome.intervals[0].max_ns, Some(S / 2));
}

#[test]
fn failures_are_counted_by_reason_and_kept_out_of_the_latencies() {
    let mut recorder = recorder();
    let broker = Failure::Broker(ErrorCode::NotLeaderOrFollower);
    recorder.failed(&batch(9 * S), broker, MonotonicTime(11 * S), true);
    recorder.failed(&batch(10 * S), broker, MonotonicTime(11 * S), false);
    recorder.failed(&batch(10 * S), broker, MonotonicTime(12 * S), true);
    recorder.failed(&batch(10 * S), Failure::TimedOut, MonotonicTime(9 * S), true);
    let outcome = recorder.finish(MonotonicTime(12 * S), None, true);
    assert_eq!(
        outcome.failures,
        [
            FailureCount { failure: broker, batches: 2, records: 6 },
            FailureCount { failure: Failure::TimedOut, batches: 1, records: 3 },
        ]
    );
    assert_eq!(outcome.counts.records_failed, 6);
    assert_eq!(outcome.warmup_failures, 1);
    assert_eq!(outcome.failed_latency.max_ns(), Some(2 * S));
    assert_eq!(outcome.failed_latency.clock_anomaly_count(), 3);
    assert!(outcome.acknowledged_latency.response.is_empty());
    assert!(outcome.interrupted);
}

/// Generates batches of up to 300 records, each as the gaps between its records and the latency of
/// its response, in nanoseconds. Some latencies are stalls of up to three seconds.
fn batches() -> impl Strategy<Value = Vec<(Vec<u64>, u64)>> {
    let latency_ns = prop_oneof![
        8 => 1_000..2_000_000_u64,
        1 => 100_000_000..3_000_000_000_u64,
    ];
    let batch = (proptest::collection::vec(0..4_000_000_u64, 1..300), latency_ns);
    proptest::collection::vec(batch, 1..40)
}

proptest! {
    #[test]
    fn percentiles_are_those_of_the_single_records(batches in batches()) {
        let mut recorder = recorder();
        let (mut due_ns, mut expected, mut events) = (9 * S, Vec::new(), 0);
        for (gaps_ns, latency_ns) in batches {
            let due = |gap_ns: &u64| {
                due_ns += gap_ns;
                MonotonicTime(due_ns)
            };
            let times: Vec<MonotonicTime> = gaps_ns.iter().map(due).collect();
            let acked = MonotonicTime(due_ns + latency_ns);
            let facts = BatchFacts {
                dues: Dues::of(&times).unwrap(),
                ..batch(due_ns)
            };
            recorder.sent(&facts, 1);
            recorder.acknowledged(&facts, Offset(0), None, acked);
            recorder.consumed(&facts.dues, facts.sent, acked);
            recorder.committed(&facts.dues, facts.sent, acked);
            let measured = times.iter().filter(|at| (10 * S..12 * S).contains(&at.0));
            let before = expected.len();
            expected.extend(measured.map(|at| acked.0 - at.0));
            events += u64::from(expected.len() > before);
        }
        expected.sort_unstable();
        let outcome = recorder.finish(MonotonicTime(12 * S), None, false);
        for latency in [
            &outcome.acknowledged_latency.response,
            &outcome.committed_latency.response,
            &outcome.consumed_latency.response,
        ] {
            prop_assert_eq!(latency.count(), expected.len() as u64);
            prop_assert_eq!(latency.event_count(), events);
            for quantile in [0.01, 0.1, 0.5, 0.9, 0.95, 0.99, 0.999, 1.0] {
                let rank = ((quantile * expected.len() as f64).ceil() as usize).max(1);
                let Some(exact_ns) = expected.get(rank - 1) else { continue };
                let value_ns = latency.value_at_quantile(quantile).unwrap();
                // The histogram keeps three significant digits.
                let error = value_ns.abs_diff(*exact_ns) as f64 / *exact_ns as f64;
                prop_assert!(error <= 2e-3, "{}: {} for {}", quantile, value_ns, exact_ns);
            }
        }
        prop_assert_eq!(outcome.counts.records_acknowledged, expected.len() as u64);
    }
}
