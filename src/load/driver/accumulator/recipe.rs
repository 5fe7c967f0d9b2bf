//! Holds the settings, keys and values that a load's independent producers (`load.producers`, each
//! like a separate Kafka client) have in common.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Record;
use crate::config::workload::{Client, Codec, Partitioner, Samples};
use crate::kafka::record::{Compression, varint};
use crate::load::driver::controls::Controls;
use crate::load::driver::load::LoadMode;
use crate::load::driver::partitioner::{KEY_BYTES, Key, partition_of, random_key};
use crate::load::driver::payload::Payload;
use crate::load::driver::schedule::{Arrivals, Rate};
use crate::load::driver::spec::{CellSpec, RECORD_FIXED_BYTES};

/// The most batches that an imitated librdkafka producer may queue. librdkafka limits its queue to
/// 100,000 records and reserves no memory per batch, so with one record in each batch it holds this
/// many.
const LIBRDKAFKA_QUEUE_MAX: usize = 100_000;
/// The batches that a producer at maximum throughput queues beyond two for each partition. That keeps
/// a full batch ready for every request, with far less memory than a full `buffer.memory`.
const SPARE_BATCHES: usize = 4;
/// The distance in bytes between the reads that preload a sample, since a CPU loads 64-byte cache
/// lines in pairs. `PRELOAD_STEPS_MAX` reads suffice, because the CPU prefetches the remainder of a
/// long sample by itself.
const PRELOAD_STEP_BYTES: usize = 128;
const PRELOAD_STEPS_MAX: usize = 8;

#[derive(Debug)]
pub(in crate::load::driver) struct Recipe {
    pub(in crate::load::driver) producers: usize,
    pub(in crate::load::driver) client: Client,
    /// The size of each socket's send buffer in bytes, or 0 to let the kernel choose.
    pub(in crate::load::driver) send_buffer_bytes: usize,
    pub(in crate::load::driver) request_bytes_max: usize,
    pub(super) batch_records_max: usize,
    /// The time for which librdkafka keeps records without a key on one partition, in nanoseconds.
    pub(super) sticky_ns: u64,
    /// The number of partitions that each producer writes to. The topic has `partition_groups` times
    /// as many.
    pub(super) partitions: usize,
    pub(super) partition_groups: usize,
    /// Whether this process runs the load's first producer. With `--share` on one topic, only the
    /// first load generator does.
    pub(super) has_first_producer: bool,
    /// The rate of all producers together and its arrivals, or `None` at maximum throughput.
    pub(super) pace: Option<(Rate, Arrivals)>,
    pub(super) seed: u64,
    pub(super) batch_bytes: usize,
    pub(super) linger: Duration,
    /// The most batches that a producer's buffer holds. Each batch takes its full size, however few
    /// records it has.
    pub(super) batches_max: usize,
    /// The number of unsent batches at which a producer stops taking further records.
    pub(super) queued_max: usize,
    pub(super) partitioner: Partitioner,
    /// The keys, each with the partition that it hashes to. The list is empty if records have no
    /// keys.
    pub(super) keys: Vec<(usize, Key)>,
    pub(super) payload: Payload,
    pub(super) samples: Option<Arc<Samples>>,
    pub(super) compression: Compression,
    pub(super) has_random_values: bool,
    /// The sequence number for the next record that any of the producers sends. Consumers identify
    /// a batch by the number of its first record.
    pub(super) sequence: AtomicU64,
    pub(in crate::load::driver) reuses_bodies: bool,
    pub(super) preparation_max: Duration,
    /// The number that will identify the next batch body (a batch's compressed records), if the
    /// load sends the same bodies repeatedly.
    pub(super) next_body: AtomicU64,
}

impl Recipe {
    /// Collects the settings, keys and values that the producers of `load.producers` share. Returns
    /// `None` if the load has no such producers.
    pub(in crate::load::driver) fn new(spec: &CellSpec, controls: &Controls) -> Option<Recipe> {
        let producers @ 1.. = spec.independent_producers() else { return None };
        let pace = match spec.load {
            LoadMode::OpenLoop { rate, arrivals } => Some((rate, arrivals)),
            LoadMode::ClosedLoop { .. } | LoadMode::MaxThroughput => None,
        };
        let groups = spec.producers.partition_groups;
        assert!(spec.partitions.is_multiple_of(groups), "the groups of partitions are equal");
        let partitions = spec.partitions / groups;
        let CellSpec { producers: settings, partitioner, .. } = spec;
        let key_count = match partitioner {
            Partitioner::KeyRoundRobin | Partitioner::KeyRandom => spec.key_count,
            Partitioner::RoundRobin | Partitioner::Sticky => 0,
        };
        let mut random = ChaCha8Rng::seed_from_u64(spec.key_seed.unwrap_or(spec.seed));
        random.set_stream(u64::MAX);
        let keys = std::iter::repeat_with(|| random_key(&mut random))
            .map(|key| (partition_of(&key, partitions) as usize, key))
            .take(key_count);
        let (batches_max, batch_records_max) = match settings.client {
            Client::Java => (
                (settings.buffer_bytes as usize / spec.batch_bytes.max(spec.record_bytes)).max(1),
                usize::MAX,
            ),
            Client::Librdkafka => (LIBRDKAFKA_QUEUE_MAX, settings.batch_records_max as usize),
        };
        Some(Recipe {
            client: settings.client,
            send_buffer_bytes: settings.send_buffer_bytes as usize,
            request_bytes_max: settings.request_bytes_max as usize,
            batch_records_max,
            sticky_ns: 1_000_000 * u64::from(settings.sticky_ms),
            producers,
            partitions: partitions as usize,
            partition_groups: groups as usize,
            has_first_producer: controls.topic.read_partitions.index == 0,
            pace,
            seed: spec.seed,
            batch_bytes: spec.batch_bytes,
            // At maximum throughput there is always another record, so no batch lingers in vain.
            linger: pace.map_or(Duration::MAX, |_| spec.linger),
            batches_max,
            queued_max: pace.map_or(2 * partitions as usize + SPARE_BATCHES, |_| usize::MAX),
            partitioner: *partitioner,
            keys: keys.collect(),
            payload: Payload::new(spec.seed, spec.record_bytes, spec.compressible),
            samples: settings.samples.clone(),
            compression: match settings.compression {
                Codec::None => Compression::None,
                Codec::Gzip => Compression::Gzip,
                Codec::Snappy => Compression::Snappy,
                Codec::Lz4 => Compression::Lz4,
                Codec::Zstd => Compression::Zstd,
            },
            has_random_values: settings.samples.is_none() && spec.compressible == 0.0,
            sequence: AtomicU64::new(0),
            // Reuse compressed batch bodies only for the user's sample values, since generated
            // values must never repeat, and only if the checker need not tell all records apart.
            // The bodies are prepared for a known rate, and for producers on all partitions.
            reuses_bodies: spec.may_reuse_bodies
                && settings.compression != Codec::None
                && settings.samples.is_some()
                && !spec.keep_history
                && pace.is_some()
                && groups == 1,
            preparation_max: spec.preparation_max,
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

    /// Returns the user's sample that is the value of `record`, or `None` if values are generated.
    #[inline]
    pub(super) fn sample(&self, record: Record) -> Option<&[u8]> {
        self.samples.as_ref().map(|samples| samples.value(record.sample as usize))
    }

    #[inline]
    pub(super) fn value_bytes(&self, record: Record) -> usize {
        self.sample(record).map_or(self.payload.value_bytes(), <[u8]>::len)
    }

    /// Brings the samples of `records` into the CPU's cache. These reads overlap, whereas copying
    /// one sample after another would wait for memory once for every record.
    pub(super) fn preload(&self, records: &[Record]) {
        let samples = records.iter().filter_map(|record| self.sample(*record));
        let lines = samples
            .flat_map(|sample| sample.iter().step_by(PRELOAD_STEP_BYTES).take(PRELOAD_STEPS_MAX));
        std::hint::black_box(lines.fold(0, |sum, byte| sum ^ byte));
    }

    /// Returns the bytes that `record` takes at index `place` in its batch, before compression.
    #[inline]
    pub(super) fn encoded_bytes(&self, record: Record, place: usize) -> usize {
        let varint = |number: usize| varint::size_of_i64(number as i64);
        let value = self.value_bytes(record);
        let key = if self.keys.is_empty() { 0 } else { KEY_BYTES };
        let body = RECORD_FIXED_BYTES + varint(place) + key + varint(value) + value;
        varint(body) + body
    }
}
