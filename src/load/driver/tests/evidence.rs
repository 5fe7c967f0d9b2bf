//! Tests the `LoadEvidence` that the load generator collects about how its producers and consumers
//! behaved.

use super::*;
use crate::runtime::measure::evidence::LoadEvidence;
use crate::runtime::measure::stage::Stage;

fn observe(fake: &mut Fake, spec: &CellSpec) -> (CellOutcome, LoadEvidence) {
    let part = run_part(fake, spec).unwrap();
    (part.outcome, part.evidence)
}

#[test]
fn every_connection_is_opened_and_used_whatever_the_partition_count() {
    let short = Duration::from_millis(1);
    let brief = CellSpec { warmup: short, duration: 200 * short, keep_history: false, ..spec() };
    for partitions in [3, 10, 90] {
        let open = CellSpec { partitions, connections: 20, ..brief.clone() };
        let unpaced =
            |load| CellSpec { load, warmup: Duration::ZERO, duration: short, ..open.clone() };
        for spec in [
            open.clone(),
            CellSpec { acks: Acks::None, ..open.clone() },
            CellSpec { idempotent: true, ..open.clone() },
            CellSpec { consume: false, ..unpaced(LoadMode::MaxThroughput) },
            CellSpec { consume: false, ..unpaced(LoadMode::ClosedLoop { in_flight: 20 }) },
        ] {
            let (outcome, evidence) = observe(&mut Fake::new(3), &spec);
            assert_eq!(evidence.producer.sockets, 60, "{spec:?}");
            assert_eq!(evidence.producer.used_per_leader, [20; 3], "{spec:?}");
            assert_eq!(outcome.counts.records_unsent + outcome.counts.records_unanswered, 0);
        }
    }
}

#[test]
fn an_ordered_partition_keeps_its_connection_while_batches_are_in_flight() {
    let used = |idempotent| {
        let mut fake = Fake::new(1);
        fake.answer_ns = 3 * MS;
        let spec =
            CellSpec { partitions: 1, connections: 8, keep_history: false, idempotent, ..spec() };
        observe(&mut fake, &spec).1.producer.used_per_leader
    };
    assert_eq!((used(true), used(false)), (vec![1], vec![8]));
}

#[test]
fn many_connections_survive_the_loss_of_a_leader() {
    for keep_history in [true, false] {
        let (mut fake, spec) = outage(Retry::UntilAcknowledged);
        let spec = CellSpec { connections: 7, keep_history, ..spec };
        let counts = observe(&mut fake, &spec).0.counts;
        assert_eq!(counts.records_acknowledged, counts.records_due);
    }
}

#[test]
fn the_rate_under_acks_0_is_what_was_delivered() {
    let mut fake = Fake::new(1);
    fake.refuse.extend([ErrorCode::None; 700]);
    fake.refuse.extend([ErrorCode::KafkaStorageError; 800]);
    let (outcome, evidence) = observe(&mut fake, &CellSpec { acks: Acks::None, ..spec() });
    assert_eq!((outcome.counts.records_sent, outcome.counts.records_consumed), (1_000, 200));
    assert_eq!(outcome.achieved_records_per_s, 200.0);
    assert_eq!(evidence.consumer.committed_records, 700);
}

#[test]
fn records_read_back_show_their_size_and_producer_id() {
    for idempotent in [false, true] {
        let consumer = observe(&mut Fake::new(3), &CellSpec { idempotent, ..spec() }).1.consumer;
        assert_eq!((consumer.value_bytes, consumer.has_producer_id), (Some(100), Some(idempotent)));
        assert_eq!((consumer.committed_per_s, consumer.problems.len()), (Some(1_000.0), 0));
    }
}

#[test]
fn throttled_responses_are_counted_in_old_and_flexible_versions() {
    for version_max in [8, i16::MAX] {
        let mut fake = Fake::new(3);
        (fake.version_max, fake.throttle_ms) = (version_max, 250);
        let evidence = observe(&mut fake, &spec()).1;
        assert_eq!(evidence.producer.throttle.responses, 1_500);
        assert_eq!(evidence.producer.throttle.longest_ms, 250);
        assert_eq!(evidence.consumer.throttle.longest_ms, 250);
    }
}

#[test]
fn a_refused_fetch_is_named() {
    let mut fake = Fake::new(1);
    fake.fetch_error = ErrorCode::from_code(29);
    let (outcome, evidence) = observe(&mut fake, &spec());
    assert_eq!(outcome.counts.records_consumed, 0);
    let problems: Vec<_> = evidence.consumer.problems.into_iter().collect();
    assert_eq!(problems, ["fetches failed with TOPIC_AUTHORIZATION_FAILED"]);
}

#[test]
fn linger_is_a_stage_of_its_own_and_ends_when_the_batch_is_full() {
    use crate::config::workload::LingerScope::{Broker, Partition};
    for (linger_scope, batch_bytes, linger_ms) in
        [(Broker, 1 << 16, 10), (Broker, 400, 3), (Partition, 1 << 16, 10), (Partition, 400, 2)]
    {
        let linger = Duration::from_millis(10);
        let spec = CellSpec { partitions: 1, linger, batch_bytes, linger_scope, ..spec() };
        let stages = run(&mut Fake::new(1), &spec).unwrap().stages;
        assert_eq!(stages.get(Stage::Linger).max_ns(), Some(linger_ms * MS));
        assert!(stages.get(Stage::ScheduleLag).max_ns() < Some(MS / 10));
    }
}
