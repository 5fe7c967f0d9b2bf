//! Tests that a load at maximum throughput stays within the retention of its slowest consumer,
//! and within its limit of records.

use super::*;
use crate::kafka::types::MonotonicTime;
use crate::load::driver::backpressure::Backpressure;

const RETENTION_BYTES: usize = 50_000;

fn unpaced(retention_bytes: &str) -> CellSpec {
    CellSpec {
        load: LoadMode::MaxThroughput,
        topic_configs: vec![("retention.bytes".to_owned(), retention_bytes.to_owned())],
        batch_bytes: 2_000,
        warmup: Duration::ZERO,
        duration: Duration::from_millis(100),
        drain_timeout: Duration::from_millis(100),
        keep_history: false,
        ..spec()
    }
}

fn largest_log_bytes(fake: &Fake) -> usize {
    let bytes = fake.logs.iter().map(|log| log.batches.iter().map(|batch| batch.len()).sum());
    bytes.max().unwrap()
}

#[test]
fn producers_wait_for_a_consumer_or_subscriber_that_reads_nothing() {
    for (acks, producers, subscribers) in
        [(Acks::All, 0, 0), (Acks::None, 0, 0), (Acks::All, 3, 0), (Acks::Leader, 0, 1)]
    {
        let mut spec = CellSpec { acks, ..unpaced(&RETENTION_BYTES.to_string()) };
        spec.producers.count = producers;
        let (mut fake, controls) = (Fake::new(3), Controls::default());
        controls.tap.expect_subscribers(subscribers);
        if subscribers == 0 {
            fake.fetch_error = ErrorCode::from_code(29);
        }
        let part = run_with(&mut fake, &spec, &controls).unwrap();
        let bytes = largest_log_bytes(&fake);
        assert!((RETENTION_BYTES / 2..=RETENTION_BYTES).contains(&bytes), "{acks:?}: {bytes}");
        assert_eq!(part.evidence.producer.was_held_back, Some(true));
    }
}

#[test]
fn the_clusters_default_retention_holds_producers_back_unless_the_topic_has_its_own() {
    let held_back = |topic_configs| {
        let default_retention_bytes = Some(RETENTION_BYTES as u64);
        let spec = CellSpec { topic_configs, default_retention_bytes, ..unpaced("-1") };
        let mut fake = Fake::new(3);
        fake.fetch_error = ErrorCode::from_code(29);
        run_part(&mut fake, &spec).unwrap().evidence.producer.was_held_back
    };
    assert_eq!([Vec::new(), unpaced("-1").topic_configs].map(held_back), [Some(true), None]);
}

#[test]
fn a_load_ends_in_order_once_it_has_sent_its_records() {
    let unlimited = run(&mut Fake::new(3), &unpaced("-1")).unwrap();
    let all = unlimited.counts.records_sent;
    for (producers, warmup_ms) in [(0, 0), (0, 100), (3, 0)] {
        let mut spec = CellSpec {
            measured_records_max: Some(all / 4),
            warmup: Duration::from_millis(warmup_ms),
            ..unpaced("-1")
        };
        spec.producers.count = producers;
        let outcome = run(&mut Fake::new(3), &spec).unwrap();
        let counts = &outcome.counts;
        assert!((all / 4..all / 3).contains(&counts.records_sent), "{all}: {counts:?}");
        assert_eq!(
            [counts.records_acknowledged, counts.records_consumed],
            [counts.records_sent; 2]
        );
        assert!(!outcome.interrupted && outcome.wall < spec.duration / 2, "{:?}", outcome.wall);
        let ratio = outcome.achieved_records_per_s / unlimited.achieved_records_per_s;
        assert!(producers > 0 || (0.9..1.1).contains(&ratio), "{ratio}");
    }
    let spec = CellSpec { measured_records_max: Some(2 * all), ..unpaced("-1") };
    assert_eq!(run(&mut Fake::new(3), &spec).unwrap().counts.records_sent, all);
}

#[test]
fn a_consumer_that_keeps_up_costs_no_throughput() {
    let [(free, unlimited), (rate, limited)] = ["-1", "1000000"].map(|retention_bytes| {
        let part = run_part(&mut Fake::new(3), &unpaced(retention_bytes)).unwrap();
        (part.outcome.achieved_records_per_s as u64, part.evidence.producer.was_held_back)
    });
    assert_eq!((rate, unlimited, limited), (free, None, Some(false)));
}

#[test]
fn a_retention_below_one_batch_lets_one_batch_pass_at_a_time() {
    let counts = run(&mut Fake::new(3), &unpaced("0")).unwrap().counts;
    assert!(counts.batches_sent > 100, "{counts:?}");
    assert_eq!(counts.records_consumed, counts.records_sent);
}

#[test]
fn records_that_a_truncation_lost_are_not_awaited_forever() {
    let backpressure = Backpressure::new(&unpaced("0"), &Controls::default()).unwrap();
    let send = |at_ns, end| {
        let is_admitted = backpressure.admits(0, MonotonicTime(at_ns));
        if is_admitted {
            backpressure.sent(0, 10, true);
            backpressure.answered(0, 10, Some(Offset(end)));
        }
        is_admitted
    };
    assert_eq!([send(S, 500), send(S + 1, 510), send(2 * S, 10)], [true, false, true]);
    backpressure.read(0, 0, Offset(10));
    assert!(send(2 * S + 1, 20));
}
