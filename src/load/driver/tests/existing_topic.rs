//! Tests cells on an existing topic: a load that is split among several load generators
//! (`--share`), and the limit that `retention.bytes` puts on a load.

use std::sync::Arc;

use super::independent::{java, sticky};
use super::*;
use crate::config::workload::{Client, Partitioner};
use crate::kafka::types::striping::Stripe;
use crate::load::client::checked_offsets::{Allowance, CheckedOffsets};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::retention_room::RetentionRoom;
use crate::load::driver::standing_topic::StandingTopic;

const PRODUCERS: u32 = 8;
const RECORDS_PER_S: f64 = 2_400.0;

fn cluster_for(spec: &CellSpec) -> Fake {
    let mut fake = Fake::new(3);
    fake.create_topic(&spec.topic, spec.partitions as usize);
    fake
}

fn on_existing_topic(spec: &CellSpec, read_partitions: Stripe) -> Controls {
    let topic = StandingTopic::ending_at(&vec![0; spec.partitions as usize], read_partitions);
    Controls { topic: Arc::new(topic), ..Controls::default() }
}

/// Returns the numbers of batches and of records that each partition gets from a load that is split
/// into `shares` shares.
fn sent_by(shares: usize, partitions: u32, partitioner: Partitioner, keys: usize) -> Vec<[f64; 2]> {
    let mut sums = vec![[0.0; 2]; partitions as usize];
    for index in 0..shares {
        let spec = CellSpec {
            partitions,
            record_bytes: 100,
            batch_bytes: 2_048,
            seed: 42 + index as u64,
            partitioner,
            key_count: keys,
            key_seed: Some(7),
            ..sticky(PRODUCERS / shares as u32, java(RECORDS_PER_S / shares as f64, 50))
        };
        let read_partitions = Stripe { index, count: shares };
        let mut fake = cluster_for(&spec);
        let controls = on_existing_topic(&spec, read_partitions);
        let Part { outcome, evidence } = run_with(&mut fake, &spec, &controls).unwrap();
        let for_others = evidence.consumer.records_for_other_readers;
        assert_eq!(outcome.counts.records_acknowledged, outcome.counts.records_due);
        assert_eq!(outcome.counts.records_consumed + for_others, outcome.counts.records_due);
        let logs = fake.logs.iter().enumerate();
        let readable = logs.filter(|(partition, _)| read_partitions.contains(*partition));
        let readable: i64 = readable.map(|(_, log)| log.end).sum();
        assert_eq!(evidence.consumer.fetched_records, readable as u64);
        for (sum, log) in sums.iter_mut().zip(&fake.logs) {
            *sum = [sum[0] + log.batches.len() as f64, sum[1] + log.end as f64];
        }
    }
    sums
}

#[test]
fn four_shares_send_the_batches_of_one_process_with_and_without_keys() {
    for partitioner in [Partitioner::Sticky, Partitioner::KeyRandom, Partitioner::RoundRobin] {
        let [alone, shared] = [1, 4].map(|shares| {
            let sums = sent_by(shares, 24, partitioner, 999);
            let total = |column: usize| sums.iter().map(|sum| sum[column]).sum::<f64>();
            1_000.0 * total(0) / total(1)
        });
        assert!((0.85..1.15).contains(&(shared / alone)), "{partitioner:?}: {shared} and {alone}");
    }
}

#[test]
fn shares_spread_their_records_as_one_process_does_however_few_the_keys_or_partitions() {
    for (partitions, partitioner, keys) in [
        (3, Partitioner::RoundRobin, 1),
        (12, Partitioner::KeyRoundRobin, 3),
        (4, Partitioner::KeyRandom, 1),
    ] {
        let [alone, shared] = [1, 2].map(|shares| sent_by(shares, partitions, partitioner, keys));
        for ([_, own], [_, of_shares]) in alone.into_iter().zip(shared) {
            assert!(
                (own - of_shares).abs() <= 0.02 * own,
                "{partitioner:?}: {own} and {of_shares}"
            );
        }
    }
}

/// Runs producers with the sticky partitioner and a limit of `room_bytes` per partition, and
/// returns whether the limit stopped them.
fn run_within(fake: &mut Fake, spec: &CellSpec, client: Client, room_bytes: u64) -> bool {
    let rooms = (0..spec.partitions).map(|_| room_bytes);
    let room = Arc::new(RetentionRoom::new(u64::MAX, rooms, false));
    room.enforce();
    let gauges =
        LoadGauges::new(spec.partitions, Stripe::default(), false, Some(Arc::clone(&room)));
    let mut spec = sticky(2, spec.clone());
    spec.producers.client = client;
    let controls =
        Controls { gauges: Some(Arc::new(gauges)), ..on_existing_topic(&spec, Stripe::default()) };
    let outcome = run_with(fake, &spec, &controls).unwrap().outcome;
    assert_eq!(outcome.interrupted, room.full_partition().is_some());
    outcome.interrupted
}

fn fullest_bytes(fake: &Fake) -> u64 {
    let bytes = |log: &fake::Log| log.batches.iter().map(|batch| batch.len() as u64).sum::<u64>();
    fake.logs.iter().map(bytes).max().unwrap()
}

#[test]
fn a_load_ends_only_when_a_batch_would_exceed_the_room_of_its_partition() {
    let spec = CellSpec { partitions: 6, ..java(300.0, 100) };
    for client in [Client::Java, Client::Librdkafka] {
        let mut unlimited = cluster_for(&spec);
        assert!(!run_within(&mut unlimited, &spec, client, u64::MAX));
        let needed = fullest_bytes(&unlimited);
        for (room_bytes, is_stopped) in
            [(needed, false), (needed - 1, true), (needed / 3, true), (0, true)]
        {
            let mut fake = cluster_for(&spec);
            assert_eq!(run_within(&mut fake, &spec, client, room_bytes), is_stopped, "{client:?}");
            assert!(fullest_bytes(&fake) <= room_bytes, "{client:?}");
        }
    }
}

#[test]
fn retries_take_room_since_a_failed_attempt_may_have_been_stored() {
    let spec = CellSpec { partitions: 1, ..java(100.0, 5) };
    let mut unlimited = cluster_for(&spec);
    run_within(&mut unlimited, &spec, Client::Java, u64::MAX);
    let mut refusing = cluster_for(&spec);
    refusing.refuse.extend([ErrorCode::NotEnoughReplicasAfterAppend; 20]);
    assert!(run_within(&mut refusing, &spec, Client::Java, fullest_bytes(&unlimited)));
}

#[test]
fn a_share_sends_no_more_than_its_allowance_to_a_partition_that_nobody_checks() {
    let spec = CellSpec { partitions: 2, ..java(300.0, 5) };
    let mut unlimited = cluster_for(&spec);
    run_within(&mut unlimited, &spec, Client::Java, u64::MAX);
    let bytes = fullest_bytes(&unlimited) / 2;
    for (shares, exhausted) in [(1, None), (2, Some(1))] {
        let allowance = Allowance { bytes, retention_bytes: 0, counts_uncompressed: false };
        let checked = CheckedOffsets::new([0; 2].into_iter(), Some(allowance));
        let read_partitions = Stripe { index: 0, count: shares };
        let gauges = LoadGauges::new(2, read_partitions, true, None).with_checked(Some(checked));
        let gauges = Arc::new(gauges);
        let controls = Controls {
            gauges: Some(Arc::clone(&gauges)),
            ..on_existing_topic(&spec, read_partitions)
        };
        let mut fake = cluster_for(&spec);
        let outcome = run_with(&mut fake, &sticky(2, spec.clone()), &controls).unwrap().outcome;
        assert_eq!(gauges.checked.as_ref().unwrap().exhausted_partition(), exhausted);
        assert_eq!(outcome.interrupted, exhausted.is_some());
        let stored: usize = fake.logs[1].batches.iter().map(|batch| batch.len()).sum();
        assert_eq!(stored as u64 <= bytes, exhausted.is_some());
    }
}
