//! What the independent producers of a cell have in common: their settings, keys and values.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Record;
use crate::config::workload::{Client, Codec, Partitioner, Samples};
use crate::kafka::record::{Compression, varint};
use crate::load::driver::load::LoadMode;
use crate::load::driver::options::Options;
use crate::load::driver::partitioner::{KEY_BYTES, Key, partition_of, random_key};
use crate::load::driver::payload::Payload;
use crate::load::driver::schedule::{Arrivals, Rate};
use crate::load::driver::spec::{CellSpec, RECORD_FIXED_BYTES};

/// librdkafka reserves nothing for a batch. This is its limit on records, and so on batches of one.
const LIBRDKAFKA_QUEUE_MAX: usize = 100_000;
/// A CPU loads cache lines in pairs, and reads ahead by itself in a long sample.
const PRELOAD_STEP_BYTES: usize = 128;
const PRELOAD_STEPS_MAX: usize = 8;

#[derive(Debug)]
pub(in crate::load::driver) struct Recipe {
    pub(in crate::load::driver) producers: usize,
    pub(in crate::load::driver) client: Client,
    /// With 0, the kernel sizes it.
    pub(in crate::load::driver) send_buffer_bytes: usize,
    pub(in crate::load::driver) request_bytes_max: usize,
    pub(super) batch_records_max: usize,
    /// How long librdkafka keeps keyless records on one partition.
    pub(super) sticky_ns: u64,
    pub(super) partitions: usize,
    /// False if another share of the load runs its first producer on the same topic.
    pub(super) has_first_producer: bool,
    pub(super) rate: Rate,
    pub(super) arrivals: Arrivals,
    pub(super) seed: u64,
    pub(super) batch_bytes: usize,
    pub(super) linger: Duration,
    /// How many batches a producer's buffer holds. Each takes its full size, however few records it has.
    pub(super) batches_max: usize,
    pub(super) partitioner: Partitioner,
    /// Each key after its partition; empty if records have none.
    pub(super) keys: Vec<(usize, Key)>,
    pub(super) payload: Payload,
    pub(super) samples: Option<Arc<Samples>>,
    pub(super) compression: Compression,
    pub(super) has_random_values: bool,
    /// The number of the next record that any producer sends. Consumers know a batch by its first.
    pub(super) sequence: AtomicU64,
    pub(in crate::load::driver) reuses_bodies: bool,
    pub(super) preparation_max: Duration,
    /// The number of the next body that is compressed, if they are reused.
    pub(super) next_body: AtomicU64,
}

impl Recipe {
    /// `None` if the cell has no independent producers.
    pub(in crate::load::driver) fn new(spec: &CellSpec, options: &Options) -> Option<Recipe> {
        let (LoadMode::OpenLoop { rate, arrivals }, producers @ 1..) =
            (spec.load, options.producers(spec))
        else {
            return None;
        };
        let Options { later, partitioner, .. } = options;
        let key_count = match partitioner {
            Partitioner::KeyRoundRobin | Partitioner::KeyRandom => options.key_count,
            Partitioner::RoundRobin | Partitioner::Sticky => 0,
        };
        let mut random = ChaCha8Rng::seed_from_u64(options.key_seed.unwrap_or(spec.seed));
        random.set_stream(u64::MAX);
        let keys = std::iter::repeat_with(|| random_key(&mut random))
            .map(|key| (partition_of(&key, spec.partitions) as usize, key))
            .take(key_count);
        let (batches_max, batch_records_max) = match later.client {
            Client::Java => (
                (later.buffer_bytes as usize / spec.batch_bytes.max(spec.record_bytes)).max(1),
                usize::MAX,
            ),
            Client::Librdkafka => (LIBRDKAFKA_QUEUE_MAX, later.batch_records_max as usize),
        };
        Some(Recipe {
            client: later.client,
            send_buffer_bytes: later.send_buffer_bytes as usize,
            request_bytes_max: later.request_bytes_max as usize,
            batch_records_max,
            sticky_ns: 1_000_000 * u64::from(later.sticky_ms),
            producers,
            partitions: spec.partitions as usize,
            has_first_producer: options.topic.read_partitions.index == 0,
            rate,
            arrivals,
            seed: spec.seed,
            batch_bytes: spec.batch_bytes,
            linger: spec.linger,
            batches_max,
            partitioner: *partitioner,
            keys: keys.collect(),
            payload: Payload::new(spec.seed, spec.record_bytes, spec.compressible),
            samples: later.samples.clone(),
            compression: match later.compression {
                Codec::None => Compression::None,
                Codec::Gzip => Compression::Gzip,
                Codec::Snappy => Compression::Snappy,
                Codec::Lz4 => Compression::Lz4,
                Codec::Zstd => Compression::Zstd,
            },
            has_random_values: later.samples.is_none() && spec.compressible == 0.0,
            sequence: AtomicU64::new(0),
            // An audit tells the records apart, and generated values never repeat.
            reuses_bodies: options.may_reuse_bodies
                && later.compression != Codec::None
                && later.samples.is_some()
                && !spec.keep_history,
            preparation_max: options.preparation_max,
            next_body: AtomicU64::new(0),
        })
    }

    /// Chooses the key and the value of a producer's record number `turn`.
    #[inline]
    pub(super) fn draw(&self, due_ns: u64, turn: usize, random: &mut ChaCha8Rng) -> Record {
        let key = match self.partitioner {
            Partitioner::KeyRoundRobin => turn % self.keys.len(),
            Partitioner::KeyRandom => random.random_range(0..self.keys.len()),
            Partitioner::RoundRobin | Partitioner::Sticky => 0,
        };
        let sample = self.samples.as_ref().map_or(0, |all| random.random_range(0..all.count()));
        Record { due_ns, key: key as u32, sample: sample as u32 }
    }

    /// `None` if values are generated.
    #[inline]
    pub(super) fn sample(&self, record: Record) -> Option<&[u8]> {
        self.samples.as_ref().map(|samples| samples.value(record.sample as usize))
    }

    #[inline]
    pub(super) fn value_bytes(&self, record: Record) -> usize {
        self.sample(record).map_or(self.payload.value_bytes(), <[u8]>::len)
    }

    /// Brings the samples of `records` into the cache. These loads overlap, whereas a copy of each in
    /// turn would wait for memory once for every record.
    pub(super) fn preload(&self, records: &[Record]) {
        let samples = records.iter().filter_map(|record| self.sample(*record));
        let lines = samples
            .flat_map(|sample| sample.iter().step_by(PRELOAD_STEP_BYTES).take(PRELOAD_STEPS_MAX));
        std::hint::black_box(lines.fold(0, |sum, byte| sum ^ byte));
    }

    /// What `record` takes at `place` in its batch, before compression.
    #[inline]
    pub(super) fn encoded_bytes(&self, record: Record, place: usize) -> usize {
        let varint = |number: usize| varint::size_of_i64(number as i64);
        let value = self.value_bytes(record);
        let key = if self.keys.is_empty() { 0 } else { KEY_BYTES };
        let body = RECORD_FIXED_BYTES + varint(place) + key + varint(value) + value;
        varint(body) + body
    }
}
