//! Encodes the batches of a thread's independent producers, and estimates how well they compress.
//!
//! A header in each of the user's sample records would spoil their compression. So only the first
//! record of a batch gets one, in place of its first bytes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::{Recipe, Record};
use crate::config::workload::Client;
use crate::kafka::record::{BatchBuilder, Compression, Compressor, HEADER_BYTES};
use crate::kafka::types::{MonotonicTime, PartitionId, ProducerEpoch, ProducerId};
use crate::load::driver::payload;
use crate::load::driver::producer::Sequence;
use crate::load::driver::recorder::BatchFacts;
use crate::runtime::measure::clock;
use crate::runtime::measure::dues::Dues;

/// Java's estimate of the compressed share falls by at most the first step with each batch, rises by
/// at least the second, and is used with this margin.
const FALL_STEP: f64 = 0.005;
const RISE_STEP: f64 = 0.05;
const MARGIN: f64 = 1.05;
/// This bounds a batch's size before compression.
const SHARE_MIN: f64 = 0.02;

pub(in crate::load::driver) struct Encoder {
    recipe: Arc<Recipe>,
    builder: BatchBuilder,
    compressor: Compressor,
    /// The share of their size that records are expected to keep.
    share: f64,
    times: Vec<MonotonicTime>,
    began: MonotonicTime,
    began_wall_ms: i64,
}

impl Encoder {
    /// The estimate begins at that of a trial batch, as in a producer that has run for long.
    pub(in crate::load::driver) fn new(recipe: &Arc<Recipe>, began: MonotonicTime) -> Encoder {
        let mut encoder = Encoder {
            recipe: Arc::clone(recipe),
            builder: BatchBuilder::with_capacity(recipe.batch_bytes),
            compressor: Compressor::new(recipe.compression, recipe.has_random_values),
            share: 0.0,
            times: Vec::new(),
            began,
            began_wall_ms: clock::wall_ms(),
        };
        if recipe.compression != Compression::None {
            let mut random = ChaCha8Rng::seed_from_u64(recipe.seed);
            let turns = 0..recipe.batch_bytes.div_ceil(recipe.payload.value_bytes());
            let trial: Vec<Record> = turns.map(|turn| recipe.draw(0, turn, &mut random)).collect();
            encoder.encode(PartitionId(0), &trial, None, began);
        }
        encoder
    }

    /// What a byte of records counts towards `batch.size`.
    pub(super) fn size_factor(&self) -> f64 {
        if self.recipe.compression == Compression::None || self.recipe.client == Client::Librdkafka
        {
            1.0
        } else {
            MARGIN * self.share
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
        self.encode_as(partition, records, first_sequence, producer, now)
    }

    /// As Java does after a batch was too large.
    pub(in crate::load::driver) fn forget_estimate(&mut self) {
        self.share = self.share.max(1.0);
    }

    /// Encodes records that already have their numbers, in the cell and in their producer's sequence.
    pub(in crate::load::driver) fn encode_as(
        &mut self,
        partition: PartitionId,
        records: &[Record],
        first_sequence: u64,
        producer: Option<(ProducerId, ProducerEpoch, i32)>,
        now: MonotonicTime,
    ) -> Option<(BatchFacts, Bytes)> {
        let (recipe, builder) = (&*self.recipe, &mut self.builder);
        let value_bytes = recipe.payload.value_bytes();
        builder.start(self.began_wall_ms + now.since(self.began).as_millis() as i64);
        self.times.clear();
        for (record, number) in records.iter().copied().zip(first_sequence..) {
            let due = MonotonicTime(self.began.0 + record.due_ns);
            self.times.push(due);
            let key = recipe.keys.get(record.key as usize).map(|(_, key)| &key[..]);
            match recipe.sample(record) {
                None => builder.push_in_place(key, value_bytes, |value| {
                    recipe.payload.write(number, due, value)
                }),
                Some(sample) if number > first_sequence => builder.push(0, key, sample),
                Some(sample) => {
                    builder.push_in_place(key, sample.len().max(payload::HEADER_BYTES), |value| {
                        value[..sample.len()].copy_from_slice(sample);
                        recipe.payload.write_header(number, due, value);
                    })
                }
            }
        }
        let facts = BatchFacts {
            partition,
            first_sequence,
            value_bytes_each: value_bytes as u64,
            dues: Dues::of(&self.times)?,
            first_sent: now,
            sent: now,
            attempts: 0,
        };
        let plain_bytes = builder.size_bytes() - HEADER_BYTES;
        let batch = builder.finish_compressed(&mut self.compressor, producer);
        let observed = (batch.len() - HEADER_BYTES) as f64 / plain_bytes as f64;
        let step = if observed > self.share { RISE_STEP } else { -FALL_STEP };
        self.share = (self.share + step).max(observed).max(SHARE_MIN);
        Some((facts, batch))
    }
}
