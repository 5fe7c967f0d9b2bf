//! Encodes the batches of a thread's independent producers, and estimates how well they compress.
//!
//! A payload header in each of the user's sample records would spoil their compression, so only the
//! first record of a batch gets one, in place of its first bytes. If [`Bodies`] are reused, that
//! header holds the number of the body, and each batch is identified by a [`Label`] instead.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::bodies::Shape;
use super::{Bodies, Recipe, Record};
use crate::config::workload::Client;
use crate::kafka::record::{BatchBuilder, Compression, Compressor, HEADER_BYTES};
use crate::kafka::types::{MonotonicTime, PartitionId, ProducerEpoch, ProducerId};
use crate::load::driver::labels::{BodyId, Label};
use crate::load::driver::payload;
use crate::load::driver::producer::Sequence;
use crate::load::driver::recorder::BatchFacts;
use crate::runtime::measure::clock;
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::evidence::Reuse;

/// The most by which the estimated compression ratio falls after one batch. The estimate rises by
/// at least `RISE_STEP`, and is multiplied by `MARGIN` when it is used. All three values are those
/// of the Java client.
const FALL_STEP: f64 = 0.005;
const RISE_STEP: f64 = 0.05;
const MARGIN: f64 = 1.05;
/// The lowest estimate of the compression ratio, which bounds a batch's size before compression.
const COMPRESSION_RATIO_MIN: f64 = 0.02;

/// An idempotent producer's id, epoch and base sequence.
type Numbering = Option<(ProducerId, ProducerEpoch, i32)>;

struct Encoded {
    batch: Bytes,
    plain_bytes: usize,
    /// The identity of the batch's compressed records (its body), if the load sends the same bodies
    /// repeatedly.
    body: Option<BodyId>,
}

pub(in crate::load::driver) struct Encoder {
    recipe: Arc<Recipe>,
    builder: BatchBuilder,
    compressor: Compressor,
    /// The estimated compression ratio, which is the compressed size of records divided by their
    /// uncompressed size.
    compression_ratio: f64,
    times: Vec<MonotonicTime>,
    began: MonotonicTime,
    began_wall_ms: i64,
    bodies: Option<Bodies>,
    reuse: Reuse,
    /// The descriptions by which consumers recognise batches with a reused body. They must be
    /// announced to the consumers before those batches are sent.
    pub(in crate::load::driver) labels: Vec<(PartitionId, Label)>,
}

impl Encoder {
    /// Creates an encoder. Its estimate of the compression ratio starts at that of a trial batch,
    /// as in a producer that has been running for a long time.
    pub(in crate::load::driver) fn new(
        recipe: &Arc<Recipe>,
        began: MonotonicTime,
        bodies: Option<Bodies>,
    ) -> Encoder {
        let mut encoder = Encoder {
            recipe: Arc::clone(recipe),
            builder: BatchBuilder::with_capacity(recipe.batch_bytes),
            compressor: Compressor::new(recipe.compression, recipe.has_random_values),
            compression_ratio: 0.0,
            times: Vec::new(),
            began,
            // If the load has a scheduled start, `began` may still lie in the future.
            began_wall_ms: clock::wall_ms() + began.since(clock::now()).as_millis() as i64,
            bodies,
            reuse: Reuse::default(),
            labels: Vec::new(),
        };
        if recipe.compression != Compression::None {
            let mut random = ChaCha8Rng::seed_from_u64(recipe.seed);
            let turns = 0..recipe.batch_bytes.div_ceil(recipe.payload.value_bytes());
            let trial: Vec<Record> = turns.map(|turn| recipe.draw(0, turn, &mut random)).collect();
            let trial = encoder.compress(&trial, 0, None, began);
            encoder.estimate(&trial);
        }
        encoder
    }

    /// Returns the factor by which a record's uncompressed size is multiplied when it is counted
    /// towards `batch.size`.
    pub(super) fn size_factor(&self) -> f64 {
        if self.recipe.compression == Compression::None || self.recipe.client == Client::Librdkafka
        {
            1.0
        } else {
            MARGIN * self.compression_ratio
        }
    }

    pub(in crate::load::driver) fn encode(
        &mut self,
        partition: PartitionId,
        records: &[Record],
        sequence: Option<&mut Sequence>,
        now: MonotonicTime,
    ) -> Option<(BatchFacts, Bytes)> {
        let first_sequence =
            self.recipe.sequence.fetch_add(records.len() as u64, Ordering::Relaxed);
        let producer = sequence.map(|sequence| sequence.take(records.len() as i32));
        let Some(mut bodies) = self.bodies.take() else {
            return self.encode_as(partition, records, first_sequence, producer, now);
        };
        let shape = Shape::of(&self.recipe, partition, records);
        let encoded = match bodies.take_next(shape) {
            Some(body) => {
                self.reuse.reused_batches += 1;
                self.builder.start(self.timestamp_ms(now));
                let count = records.len() as i32;
                let batch =
                    self.builder.finish_with_body(&body.packed, count, &self.compressor, producer);
                Encoded { batch, plain_bytes: body.plain_bytes, body: Some(body.id) }
            }
            None => self.compress(records, first_sequence, producer, now).kept(shape, &mut bodies),
        };
        self.reuse.batches += 1;
        self.bodies = Some(bodies);
        self.describe(encoded, partition, records, first_sequence, producer, now)
    }

    /// Compresses `records` ahead of the load, stores the result in `bodies` to be sent repeatedly,
    /// and returns the size in bytes of a batch that holds it.
    pub(super) fn prepare(
        &mut self,
        partition: PartitionId,
        records: &[Record],
        bodies: &mut Bodies,
    ) -> usize {
        let shape = Shape::of(&self.recipe, partition, records);
        let encoded = self.compress(records, 0, None, self.began).kept(shape, bodies);
        self.estimate(&encoded);
        encoded.batch.len()
    }

    pub(in crate::load::driver) fn reuse(&self) -> Reuse {
        self.reuse
    }

    /// Resets the estimate to assume no compression, as the Java client does after a batch was
    /// rejected as too large.
    pub(in crate::load::driver) fn forget_estimate(&mut self) {
        self.compression_ratio = self.compression_ratio.max(1.0);
    }

    /// Encodes `records` as a batch whose numbers are already assigned. `first_sequence` is the
    /// first record's number among all records of the load, and `producer` has an idempotent
    /// producer's id, epoch and base sequence.
    pub(in crate::load::driver) fn encode_as(
        &mut self,
        partition: PartitionId,
        records: &[Record],
        first_sequence: u64,
        producer: Numbering,
        now: MonotonicTime,
    ) -> Option<(BatchFacts, Bytes)> {
        let encoded = self.compress(records, first_sequence, producer, now);
        self.describe(encoded, partition, records, first_sequence, producer, now)
    }

    fn timestamp_ms(&self, now: MonotonicTime) -> i64 {
        self.began_wall_ms + now.since(self.began).as_millis() as i64
    }

    fn compress(
        &mut self,
        records: &[Record],
        first_sequence: u64,
        producer: Numbering,
        now: MonotonicTime,
    ) -> Encoded {
        self.builder.start(self.timestamp_ms(now));
        let (recipe, builder) = (&*self.recipe, &mut self.builder);
        let value_bytes = recipe.payload.value_bytes();
        let body = recipe.reuses_bodies.then(|| recipe.next_body.fetch_add(1, Ordering::Relaxed));
        recipe.preload(records);
        for (record, number) in records.iter().copied().zip(first_sequence..) {
            let due = MonotonicTime(self.began.0 + record.due_ns);
            let key = recipe.keys.get(record.key as usize).map(|(_, key)| &key[..]);
            match recipe.sample(record) {
                None => builder.push_in_place(key, value_bytes, |value| {
                    recipe.payload.write(number, due, value)
                }),
                Some(sample) if number > first_sequence => builder.push(0, key, sample),
                Some(sample) => {
                    builder.push_in_place(key, sample.len().max(payload::HEADER_BYTES), |value| {
                        value[..sample.len()].copy_from_slice(sample);
                        recipe.payload.write_header(body.unwrap_or(number), due, value);
                    })
                }
            }
        }
        let plain_bytes = builder.size_bytes() - HEADER_BYTES;
        let batch = builder.finish_compressed(&mut self.compressor, producer);
        let body = body.map(|number| BodyId::new(number, &batch[HEADER_BYTES..]));
        Encoded { batch, plain_bytes, body }
    }

    fn estimate(&mut self, encoded: &Encoded) {
        let observed = (encoded.batch.len() - HEADER_BYTES) as f64 / encoded.plain_bytes as f64;
        let step = if observed > self.compression_ratio { RISE_STEP } else { -FALL_STEP };
        self.compression_ratio =
            (self.compression_ratio + step).max(observed).max(COMPRESSION_RATIO_MIN);
    }

    /// Returns the encoded batch with its `BatchFacts`. If compressed bodies are reused, also
    /// queues the `Label` by which consumers recognise the batch. The facts describe `records`,
    /// even if a stored body was substituted for them.
    fn describe(
        &mut self,
        encoded: Encoded,
        partition: PartitionId,
        records: &[Record],
        first_sequence: u64,
        producer: Numbering,
        now: MonotonicTime,
    ) -> Option<(BatchFacts, Bytes)> {
        self.estimate(&encoded);
        self.times.clear();
        self.times.extend(records.iter().map(|record| MonotonicTime(self.began.0 + record.due_ns)));
        debug_assert!(
            self.times.is_sorted(),
            "a batch holds its records in the order they were due"
        );
        let dues = Dues::of(&self.times)?;
        if let Some(body) = encoded.body {
            let label = Label {
                first_sequence,
                dues: dues.clone(),
                body,
                timestamp_ms: self.timestamp_ms(now),
                producer: producer.map(|(id, _, base_sequence)| (id.0, base_sequence)),
            };
            self.labels.push((partition, label));
        }
        let facts = BatchFacts {
            partition,
            first_sequence,
            value_bytes_each: self.recipe.payload.value_bytes() as u64,
            dues,
            first_sent: now,
            sent: now,
            attempts: 0,
        };
        Some((facts, encoded.batch))
    }
}

impl Encoded {
    fn kept(self, shape: Shape, bodies: &mut Bodies) -> Encoded {
        if let Some(id) = self.body {
            bodies.add(shape, id, &self.batch[HEADER_BYTES..], self.plain_bytes);
        }
        self
    }
}
