//! Tests which batches share a request under each `linger_scope`.

use super::*;
use crate::config::workload::{LingerScope, Partitioner};
use crate::runtime::measure::stage::Stage;

fn keyed() -> CellSpec {
    CellSpec {
        partitions: 120,
        load: open_loop(4_000.0),
        linger: Duration::from_millis(10),
        batch_bytes: 16_384,
        warmup: Duration::ZERO,
        consume: false,
        ..spec()
    }
}

fn run_keyed(fake: &mut Fake, spec: &CellSpec, linger_scope: LingerScope) -> CellOutcome {
    let partitioner = Partitioner::KeyRandom;
    let spec = &CellSpec { linger_scope, partitioner, key_count: 10_000, ..spec.clone() };
    let outcome = run(fake, spec).unwrap();
    assert_eq!(outcome.counts.records_acknowledged, outcome.counts.records_due);
    assert!(read_back(fake, spec, &outcome).is_sound());
    outcome
}

#[test]
fn a_ready_batch_takes_the_lingering_batches_of_its_broker_along() {
    for idempotent in [false, true] {
        let mut fake = Fake::new(3);
        let outcome =
            run_keyed(&mut fake, &CellSpec { idempotent, ..keyed() }, LingerScope::Broker);
        // Each of the three brokers gets one request every 10.75 ms, which is the linger time plus
        // the gap between its records.
        assert!((270..=290).contains(&fake.produce_requests), "{}", fake.produce_requests);
        let latency = &outcome.acknowledged_latency.response;
        assert!((5 * MS..6 * MS).contains(&latency.value_at_quantile(0.5).unwrap()));
        assert!(latency.max_ns() < Some(11 * MS));
        assert!(outcome.schedule_lag.max_ns() < Some(MS / 10));
    }
}

#[test]
fn per_partition_every_batch_waits_for_its_own_linger() {
    let mut fake = Fake::new(3);
    let outcome = run_keyed(&mut fake, &keyed(), LingerScope::Partition);
    assert!(fake.produce_requests > 2_700, "{}", fake.produce_requests);
    assert!(outcome.acknowledged_latency.response.value_at_quantile(0.5) > Some(10 * MS));
}

#[test]
fn behind_a_full_window_one_request_drains_every_partition_and_the_wait_is_no_linger() {
    let mut fake = Fake::new(1);
    fake.answer_ns = 100 * MS;
    let outcome =
        run_keyed(&mut fake, &CellSpec { in_flight_max: 1, ..keyed() }, LingerScope::Broker);
    assert!(fake.produce_requests <= 11, "{}", fake.produce_requests);
    assert!(outcome.stages.get(Stage::Linger).max_ns() < Some(11 * MS));
    assert!(outcome.schedule_lag.max_ns() > Some(80 * MS));
}

#[test]
fn a_request_stays_within_max_request_size() {
    let mut fake = Fake::new(1);
    let spec = CellSpec {
        partitions: 8,
        load: LoadMode::MaxThroughput,
        record_bytes: 100_000,
        batch_bytes: 410_000,
        duration: Duration::from_micros(50),
        ..keyed()
    };
    run(&mut fake, &spec).unwrap();
    assert!((800_000..=1 << 20).contains(&fake.request_bytes_max), "{}", fake.request_bytes_max);
}

#[test]
fn lingering_batches_stay_behind_retries() {
    let (mut fake, spec) = outage(Retry::UntilAcknowledged);
    let linger = Duration::from_millis(10);
    let spec = CellSpec { partitions: 12, linger, batch_bytes: 500, ..spec };
    assert_eq!(run_keyed(&mut fake, &spec, LingerScope::Broker).counts.records_due, 3_000);
}
