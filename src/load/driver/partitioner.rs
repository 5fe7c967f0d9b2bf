//! Assigns each record of a cell to a partition, and gives it its key.
//!
//! The choices are drawn from the seed before the load begins, as a cycle that repeats. Each
//! partition keeps its own positions in that cycle, so it finds its next record without looking at
//! those of other partitions. Threads therefore share nothing, and a backlog takes no memory.

use std::sync::Arc;

use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::config::workload::{LingerScope, Partitioner};
use crate::kafka::record;
use crate::load::driver::load::{Batching, LoadMode, PartitionLoad};
use crate::load::driver::schedule::Share;
use crate::load::driver::spec::CellSpec;

/// The length of a key in bytes, as in the OpenMessaging Benchmark.
pub(super) const KEY_BYTES: usize = 10;
const KEY_ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The minimum number of random choices in a cycle before it repeats.
const RANDOM_CYCLE_MIN: usize = 1 << 16;

pub(super) type Key = [u8; KEY_BYTES];

/// The positions in the cycle of partition choices that belong to one partition. There is at least
/// one.
#[derive(Debug)]
pub(super) struct Slots {
    /// Ascending positions in the cycle, each with its key.
    own: Vec<(u32, Option<Key>)>,
    cycle_length: u64,
    /// The number of consecutive records that go to the partition for each of its positions in the
    /// cycle of partition choices. It exceeds 1 only for the sticky partitioner.
    run: u64,
}

impl Slots {
    /// Returns the index, among the records of all partitions in the order in which they are due,
    /// of this partition's record `number`.
    #[inline]
    pub(super) fn index(&self, number: u64) -> u64 {
        let (choice, own) = (number / self.run, self.own.len() as u64);
        let position = u64::from(self.own[(choice % own) as usize].0);
        (choice / own * self.cycle_length + position) * self.run + number % self.run
    }

    /// Returns how many records follow this partition's record `number` before the partitioner
    /// makes its next choice.
    #[inline]
    pub(super) fn rest_of_run(&self, number: u64) -> u64 {
        self.run - 1 - number % self.run
    }

    /// Returns the key of this partition's record `number`, if records have keys.
    #[inline]
    pub(super) fn key(&self, number: u64) -> Option<&[u8]> {
        // Either all records have a key or none has, so checking the first saves a division.
        self.own[0].1?;
        debug_assert_eq!(self.run, 1, "each record with a key has a position of its own");
        self.own[(number % self.own.len() as u64) as usize].1.as_ref().map(Key::as_slice)
    }
}

/// The assignment of a cell's records to its partitions.
#[derive(Debug)]
pub(super) struct Partitioning {
    pub(super) batching: Batching,
    pub(super) linger_scope: LingerScope,
    /// Each partition's positions in the cycle of partition choices, or `None` for a partition to
    /// which no key hashes. The list is empty for round-robin.
    slots: Vec<Option<Arc<Slots>>>,
}

impl Partitioning {
    /// Draws the assignment from the cell's seed. `spec` must have passed [`CellSpec::check`].
    pub(super) fn new(spec: &CellSpec) -> Partitioning {
        let linger_scope = spec.linger_scope;
        let mut random = ChaCha8Rng::seed_from_u64(spec.seed);
        // Use the random generator's last stream, since its low stream numbers are used for the
        // partitions' arrival times.
        random.set_stream(u64::MAX);
        let keyed = |_| {
            let key = random_key(&mut random);
            (partition_of(&key, spec.partitions), Some(key))
        };
        let (mut cycle, run, key_bytes): (Vec<(u32, Option<Key>)>, _, _) = match spec.partitioner {
            Partitioner::RoundRobin => {
                return Partitioning { batching: spec.batching(), linger_scope, slots: Vec::new() };
            }
            Partitioner::Sticky => {
                let run = sticky_records(spec, linger_scope);
                ((0..spec.partitions).map(|index| (index, None)).collect(), run, 0)
            }
            Partitioner::KeyRoundRobin | Partitioner::KeyRandom => {
                ((0..spec.key_count).map(keyed).collect(), 1, KEY_BYTES)
            }
        };
        if spec.partitioner != Partitioner::KeyRoundRobin {
            // Shuffle copies of the list instead of drawing independently, which would favour the
            // same partitions in every cycle.
            cycle = cycle.repeat(RANDOM_CYCLE_MIN.div_ceil(cycle.len()));
            cycle.shuffle(&mut random);
        }
        let cycle_length = cycle.len() as u64;
        let mut by_partition = vec![Vec::new(); spec.partitions as usize];
        for (position, (partition, key)) in (0_u32..).zip(cycle) {
            by_partition[partition as usize].push((position, key));
        }
        let slots =
            |own: Vec<_>| (!own.is_empty()).then(|| Arc::new(Slots { own, cycle_length, run }));
        Partitioning {
            batching: spec.batching_with_key(key_bytes),
            linger_scope,
            slots: by_partition.into_iter().map(slots).collect(),
        }
    }

    /// Returns the load of `partition`, which consists of its records that are due before `end_ns`.
    pub(super) fn load(&self, spec: &CellSpec, partition: u32, end_ns: u64) -> PartitionLoad {
        let share = Share { partition, of: spec.partitions };
        let (slots, end_ns) = match self.slots.get(partition as usize) {
            None => (None, end_ns),
            Some(None) => (None, 0),
            Some(slots) => (slots.clone(), end_ns),
        };
        let load =
            PartitionLoad::with_slots(spec.load, self.batching, share, spec.seed, end_ns, slots);
        match self.linger_scope {
            LingerScope::Broker => load.closing_on_overflow(),
            LingerScope::Partition => load,
        }
    }
}

/// Returns the number of records after which the sticky partitioner switches to another partition
/// (KIP-794). It switches once `batch.size` bytes are written and no batch is open, and at the
/// latest after twice as many bytes.
fn sticky_records(spec: &CellSpec, scope: LingerScope) -> u64 {
    let full = spec.batching().records_max;
    let (record_bytes, batch_bytes) =
        (spec.encoded_record_bytes(0) as u64, spec.batch_bytes as u64);
    let after_batch_bytes =
        |per_batch| batch_bytes.div_ceil(record_bytes).next_multiple_of(per_batch);
    let LoadMode::OpenLoop { rate, .. } = spec.load else { return after_batch_bytes(full) };
    let per_linger = (rate.records_per_s() * spec.linger.as_secs_f64() + 1.0) as u64;
    let per_batch = full.min(per_linger);
    if scope == LingerScope::Partition || spec.linger.is_zero() {
        return after_batch_bytes(per_batch);
    }
    // If batches fill before their linger time ends, the record that overflows one opens the next,
    // so there is always an open batch.
    let overflows = per_linger > full;
    let mut records = 1_u64;
    loop {
        let bytes =
            records * record_bytes + records.div_ceil(per_batch) * record::HEADER_BYTES as u64;
        let has_open_batch = overflows || !records.is_multiple_of(per_batch);
        if bytes >= batch_bytes * if has_open_batch { 2 } else { 1 } {
            return records;
        }
        records += 1;
    }
}

pub(super) fn random_key(random: &mut ChaCha8Rng) -> Key {
    std::array::from_fn(|_| KEY_ALPHABET[random.random_range(0..64_usize)])
}

/// Returns the partition to which Kafka's producer sends a record with `key`.
pub(super) fn partition_of(key: &[u8], partitions: u32) -> u32 {
    (murmur2(key) & 0x7fff_ffff) % partitions
}

/// Computes MurmurHash2 with Kafka's seed.
fn murmur2(bytes: &[u8]) -> u32 {
    let mix = |value: u32| value.wrapping_mul(0x5bd1_e995);
    let (words, tail) = bytes.as_chunks::<4>();
    let mut hash = 0x9747_b28c ^ bytes.len() as u32;
    for word in words {
        let word = mix(u32::from_le_bytes(*word));
        hash = mix(hash) ^ mix(word ^ (word >> 24));
    }
    if !tail.is_empty() {
        hash = mix(hash ^ tail.iter().rev().fold(0, |word, byte| (word << 8) | u32::from(*byte)));
    }
    hash = mix(hash ^ (hash >> 13));
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn murmur2_agrees_with_kafka() {
        // The expected hashes are those of `Utils.murmur2` in Kafka's Java client.
        for (key, hash) in [
            ("", 275646681),
            ("k", -1567496736),
            ("Zq3-x_09Ab", -1212920020),
            ("seven77", 1871030863),
            ("eight888", 80305653),
            ("größe", 588164084),
        ] {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
    }
}
