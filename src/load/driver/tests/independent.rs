//! Tests independent producers, which batch and choose partitions as Kafka's Java client does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::*;
use crate::config::workload::{Client, Codec, Partitioner, Samples};
use crate::load::driver::run::run_cell;

pub(super) fn java(rate: f64, linger_ms: u64) -> CellSpec {
    CellSpec {
        load: open_loop(rate),
        record_bytes: 1_024,
        batch_bytes: 16_384,
        linger: Duration::from_millis(linger_ms),
        idempotent: true,
        retry: Retry::UntilAcknowledged,
        keep_history: false,
        ..spec()
    }
}

/// Returns `spec` with `count` independent producers that use the sticky partitioner.
pub(super) fn sticky(count: u32, spec: CellSpec) -> CellSpec {
    let producers = ProducerSettings { count, ..ProducerSettings::default() };
    CellSpec { producers, partitioner: Partitioner::Sticky, key_count: 999, ..spec }
}

/// Runs the load of `spec` against `fake`, and asserts that every record is acknowledged and
/// consumed.
pub(super) fn sustain(fake: &mut Fake, spec: &CellSpec) -> CellOutcome {
    let outcome = run(fake, spec).unwrap();
    let due = outcome.asked_records_per_s.unwrap() * spec.duration.as_secs_f64();
    let counts = &outcome.counts;
    assert_eq!(
        [counts.records_due, counts.records_acknowledged, counts.records_consumed],
        [due as u64; 3]
    );
    outcome
}

pub(super) fn headers(log: &fake::Log) -> impl Iterator<Item = record::BatchHeader> {
    log.batches.iter().map(|batch| record::parse_batch(batch).unwrap())
}

#[test]
fn each_has_its_own_connections_id_and_sequence_in_every_partition() {
    for partitioner in [Partitioner::Sticky, Partitioner::KeyRandom, Partitioner::RoundRobin] {
        let mut fake = Fake::new(3);
        let mut spec = CellSpec { partitioner, ..sticky(4, java(2_000.0, 5)) };
        spec.producers.client_id = "orders".to_owned();
        let outcome = sustain(&mut fake, &spec);
        assert!(outcome.acknowledged_latency.response.max_ns() < Some(6 * MS));
        assert_eq!(fake.producing.values().collect::<Vec<_>>(), ["orders"; 12]);
        for log in &fake.logs {
            let mut sequences = BTreeMap::new();
            for header in headers(log) {
                let next = header.base_sequence + header.record_count;
                assert_eq!(
                    sequences.insert(header.producer_id, next).unwrap_or(0),
                    header.base_sequence
                );
            }
            assert_eq!(sequences.len(), 4);
        }
    }
}

/// The producer asserts at the end of the cell that it keeps only the records of outstanding
/// batches.
#[test]
fn records_are_released_under_acks_0_although_no_response_arrives() {
    let spec = CellSpec { acks: Acks::None, idempotent: false, ..java(2_000.0, 5) };
    let counts = run(&mut Fake::new(3), &sticky(2, spec)).unwrap().counts;
    assert_eq!([counts.records_sent, counts.records_consumed], [2_000; 2]);
}

#[test]
fn at_maximum_throughput_each_sends_full_compressed_batches_until_the_load_ends() {
    for (partitioner, acks) in
        [(Partitioner::Sticky, Acks::All), (Partitioner::KeyRandom, Acks::Leader)]
    {
        let (warmup, duration) = (Duration::ZERO, Duration::from_millis(20));
        let load = LoadMode::MaxThroughput;
        let spec =
            CellSpec { load, warmup, duration, partitioner, acks, ..sticky(4, java(1.0, 0)) };
        let mut spec = CellSpec { compressible: 0.5, ..spec };
        spec.producers.compression = Codec::Lz4;
        let mut fake = Fake::new(3);
        fake.answer_ns = 2 * MS;
        let outcome = run(&mut fake, &spec).unwrap();
        let counts = &outcome.counts;
        assert_eq!([counts.records_due, counts.records_consumed], [counts.records_sent; 2]);
        assert_eq!(fake.producing.len(), 12);
        assert!(counts.batches_sent > 4 * 5 * 10, "{counts:?}");
        assert!(counts.records_sent > 24 * counts.batches_sent, "{counts:?}");
        assert!(outcome.wall < 2 * duration, "the load ends without waiting for a timeout");
    }
}

#[test]
fn each_writes_only_to_its_group_of_partitions() {
    for partitioner in [Partitioner::Sticky, Partitioner::KeyRandom, Partitioner::RoundRobin] {
        let mut spec = CellSpec { partitioner, partitions: 6, ..sticky(6, java(3_000.0, 5)) };
        spec.producers.partition_groups = 3;
        let mut fake = Fake::new(3);
        sustain(&mut fake, &spec);
        let writers = |log| headers(log).map(|header| header.producer_id).collect::<BTreeSet<_>>();
        let writers: Vec<_> = fake.logs.iter().map(writers).collect();
        assert!(writers.chunks(2).all(|group| group[0] == group[1] && group[0].len() == 2));
        assert_eq!(writers.iter().flatten().collect::<BTreeSet<_>>().len(), 6);
        assert_eq!(fake.producing.len(), 12, "each connects only to the leaders of its group");
    }
}

#[test]
fn eight_windows_carry_what_one_cannot() {
    for (producers, expected) in [(1, 740.0..760.0), (8, 1_400.0..1_480.0)] {
        let mut fake = Fake::new(1);
        fake.answer_ns = 100 * MS;
        let spec = CellSpec { partitions: 1, ..java(1_440.0, 5) };
        let rate = sustain(&mut fake, &sticky(producers, spec)).achieved_records_per_s;
        assert!(expected.contains(&rate), "{producers}: {rate}");
    }
}

#[test]
fn a_partition_is_left_between_two_batches_so_that_no_record_waits_out_a_long_linger() {
    let spec = CellSpec { partitions: 12, ..java(1_000.0, 60_000) };
    let outcome = sustain(&mut Fake::new(3), &sticky(1, spec));
    assert!((15 * MS..16 * MS).contains(&outcome.acknowledged_latency.response.max_ns().unwrap()));
}

#[test]
fn only_keyless_records_avoid_a_slow_broker() {
    for (partitioner, expected) in [(Partitioner::Sticky, 5..20), (Partitioner::KeyRandom, 28..38)]
    {
        let mut fake = Fake::new(3);
        fake.slow = Some((2, 200 * MS));
        sustain(&mut fake, &CellSpec { partitioner, ..sticky(1, java(4_000.0, 5)) });
        let percent = fake.logs[2].end / 60;
        assert!(expected.contains(&percent), "{partitioner:?}: {percent}");
    }
}

#[test]
fn a_full_buffer_ends_the_linger_and_what_never_left_it_is_counted() {
    let mut spec =
        CellSpec { partitioner: Partitioner::RoundRobin, ..sticky(2, java(1_000.0, 500)) };
    spec.producers.buffer_bytes = 2 * 16_384;
    let outcome = sustain(&mut Fake::new(3), &spec);
    assert!(outcome.acknowledged_latency.response.max_ns() < Some(5 * MS));
    let mut silent = Fake::new(3);
    silent.answers = false;
    spec.linger = Duration::from_millis(5);
    let counts = run(&mut silent, &spec).unwrap().counts;
    assert_eq!((counts.records_due, counts.records_unsent), (1_000, 1_000));
}

#[test]
fn all_follow_a_new_leader() {
    let mut fake = Fake::new(3);
    fake.kill_at(1, 2 * S);
    let outcome = sustain(&mut fake, &sticky(9, java(1_000.0, 5)));
    assert!(
        (190 * MS..300 * MS).contains(&outcome.acknowledged_latency.response.max_ns().unwrap())
    );
}

#[test]
fn the_batch_size_counts_compressed_bytes() {
    let line = |id: usize| format!("{id}{}\n", ",a field that repeats".repeat(id % 20));
    let samples =
        Arc::new(Samples::of_lines((0..999).map(line).collect::<String>().as_bytes()).unwrap());
    for (bits, (_, codec)) in (0..).zip(Codec::ALL) {
        let mut fake = Fake::new(3);
        let mut spec = CellSpec {
            record_bytes: samples.mean_bytes(),
            batch_bytes: 2_048,
            ..sticky(1, java(1_000.0, 999))
        };
        (spec.producers.compression, spec.producers.samples) = (codec, Some(Arc::clone(&samples)));
        sustain(&mut fake, &spec);
        let all: Vec<_> = fake.logs.iter().flat_map(headers).collect();
        assert!(
            all.iter().all(|header| header.attributes == bits && header.size_bytes < 2_200),
            "{codec:?}"
        );
        assert_eq!(
            all.iter().any(|header| header.record_count > 40),
            codec != Codec::None,
            "{codec:?}"
        );
    }
}

#[test]
fn threads_divide_the_producers_and_their_consumers_count_every_record_once() {
    for (partitions, separate_consumers) in [(1, false), (5, false), (2, true)] {
        let server = tcp::listen(false);
        let bootstrap = server.lock().unwrap().fake.address(0);
        let (duration, long) = (Duration::from_millis(300), Duration::from_secs(60));
        let spec = CellSpec {
            partitions,
            warmup: Duration::ZERO,
            duration,
            request_timeout: long,
            drain_timeout: long,
            threads: 3,
            separate_consumers,
            ..sticky(20, java(1_000.0, 5))
        };
        let (outcome, evidence) =
            run_cell(bootstrap, &spec, &Controls::default(), &AtomicBool::new(false), &mut |_| {})
                .unwrap();
        assert_eq!((evidence.threads.producers, evidence.producer.sockets), (3, 20));
        assert_eq!(
            [outcome.counts.records_acknowledged, outcome.counts.records_consumed],
            [300; 2]
        );
    }
}

#[test]
fn java_splits_a_batch_that_is_too_large_and_librdkafka_gives_it_up() {
    for (client, idempotent, acknowledged) in
        [(Client::Java, true, 1_000), (Client::Java, false, 1_000), (Client::Librdkafka, false, 0)]
    {
        let mut fake = Fake::new(1);
        fake.message_bytes_max = Some(1_200);
        let mut spec = CellSpec {
            idempotent,
            partitions: 1,
            partitioner: Partitioner::RoundRobin,
            ..sticky(1, java(1_000.0, 50))
        };
        spec.producers.client = client;
        let counts = run(&mut fake, &spec).unwrap().counts;
        assert_eq!(
            [counts.records_acknowledged, counts.records_consumed, 1_000 - counts.records_failed],
            [acknowledged; 3],
            "{client:?}"
        );
    }
}

#[test]
fn a_batch_that_is_given_up_takes_none_of_those_behind_it_along() {
    let mut fake = Fake::new(1);
    fake.message_bytes_max = Some(usize::MAX);
    fake.answer_ns = 40 * MS;
    fake.refuse = [ErrorCode::None; 50].into_iter().chain([ErrorCode::InvalidRecord]).collect();
    let spec = CellSpec { partitions: 1, ..java(1_000.0, 50) };
    let part = run_part(&mut fake, &sticky(1, spec)).unwrap();
    assert_eq!(
        (part.outcome.counts.records_failed, part.outcome.counts.records_consumed),
        (15, 985)
    );
    let producer = part.evidence.producer;
    assert_eq!(producer.first_loss.unwrap().1, ErrorCode::InvalidRecord.code());
    assert!((1..5).contains(&producer.refusals[&ErrorCode::OutOfOrderSequenceNumber.code()].0));
}

#[test]
fn only_the_client_and_its_limit_decide_how_many_batches_a_request_takes() {
    let per_request = |client, in_flight_max, request_bytes_max| {
        let mut spec = CellSpec {
            partitions: 10,
            in_flight_max,
            idempotent: false,
            partitioner: Partitioner::RoundRobin,
            ..sticky(1, java(1_000.0, 100))
        };
        (spec.producers.client, spec.producers.request_bytes_max) = (client, request_bytes_max);
        let part = run_part(&mut Fake::new(1), &spec).unwrap();
        part.outcome.counts.batches_sent as f64 / part.evidence.producer.requests as f64
    };
    assert!(per_request(Client::Java, 60_000, 1 << 20) > 9.0);
    assert!(per_request(Client::Java, 5, 30_000) < 5.0);
    assert!(per_request(Client::Librdkafka, 60_000, 1 << 20) < 1.2);
}

#[test]
fn idempotent_librdkafka_waits_while_five_records_of_a_partition_are_unanswered() {
    // A linger of 45 ms gathers one record at 20 a second, and five at 100.
    for (client, idempotent, rate, answer_ms, waits) in [
        (Client::Librdkafka, true, 100.0, 120, true),
        (Client::Librdkafka, true, 100.0, 10, false),
        (Client::Librdkafka, true, 20.0, 120, false),
        (Client::Librdkafka, false, 100.0, 120, false),
        (Client::Java, true, 100.0, 120, false),
    ] {
        let mut fake = Fake::new(1);
        fake.answer_ns = answer_ms * MS;
        let mut spec = CellSpec { idempotent, partitions: 1, ..sticky(1, java(rate, 45)) };
        spec.producers.client = client;
        let part = run_part(&mut fake, &spec).unwrap();
        let slowest_ns = part.outcome.acknowledged_latency.response.max_ns().unwrap();
        assert_eq!(part.outcome.counts.records_acknowledged, rate as u64);
        assert_eq!(
            [slowest_ns > (answer_ms + 50) * MS, part.evidence.producer.window_full > 0],
            [waits; 2],
            "{client:?}, {idempotent}, {rate}/s, {answer_ms} ms"
        );
    }
}

#[test]
fn a_record_beyond_the_batch_size_travels_alone() {
    for (_, client) in Client::ALL {
        let mut spec = CellSpec { record_bytes: 1_040_000, ..sticky(1, java(4.0, 5)) };
        spec.producers.client = client;
        assert_eq!(sustain(&mut Fake::new(1), &spec).counts.batches_sent, 4);
    }
}
