//! Encodes a partition's due records into batches.
//!
//! Hot path: nothing is allocated per record. Each batch needs a list of its records' intended send
//! times and one buffer, which is reused once the previous batch has been dropped.

use bytes::Bytes;

use crate::kafka::record::BatchBuilder;
use crate::kafka::types::{MonotonicTime, PartitionId};
use crate::load::driver::load::PartitionLoad;
use crate::load::driver::payload::Payload;
use crate::load::driver::producer::Sequence;
use crate::load::driver::recorder::BatchFacts;
use crate::runtime::measure::clock;
use crate::runtime::measure::dues::Dues;

/// Makes batches for all partitions of a cell.
#[derive(Debug)]
pub struct Batcher {
    payload: Payload,
    builder: BatchBuilder,
    times: Vec<MonotonicTime>,
    /// The start of the load, to which all schedules are relative.
    began: MonotonicTime,
    /// The wall-clock time at `began`, in Unix milliseconds. Record timestamps are not used for
    /// measuring, so one reading is enough.
    began_wall_ms: i64,
}

impl Batcher {
    /// Creates a batcher for a load that begins at `began`.
    pub fn new(payload: Payload, batch_bytes: usize, began: MonotonicTime) -> Batcher {
        Batcher {
            payload,
            builder: BatchBuilder::with_capacity(batch_bytes),
            times: Vec::new(),
            began,
            began_wall_ms: clock::wall_ms() + began.since(clock::now()).as_millis() as i64,
        }
    }

    /// Encodes the next batch of `partition` if the batch is full or has finished lingering by
    /// `now`. An idempotent producer passes its `sequence`.
    #[cfg(any(test, feature = "internals"))]
    pub fn next(
        &mut self,
        partition: PartitionId,
        load: &mut PartitionLoad,
        sequence: Option<&mut Sequence>,
        now: MonotonicTime,
    ) -> Option<(BatchFacts, Bytes)> {
        let now_ns = now.0.checked_sub(self.began.0)?;
        if load.closes_ns(now_ns)? > now_ns {
            return None;
        }
        self.drain(partition, load, sequence, now)
    }

    /// Encodes the next batch of `partition`, even if that batch is still lingering.
    pub(super) fn drain(
        &mut self,
        partition: PartitionId,
        load: &mut PartitionLoad,
        sequence: Option<&mut Sequence>,
        now: MonotonicTime,
    ) -> Option<(BatchFacts, Bytes)> {
        let now_ns = now.0.checked_sub(self.began.0).filter(|&now_ns| load.has_due(now_ns))?;
        let value_bytes = self.payload.value_bytes();
        self.builder.start(self.began_wall_ms + (now_ns / 1_000_000) as i64);
        let mut first_sequence = None;
        self.times.clear();
        load.take_keyed_batch(now_ns, |due, key| {
            let intended = MonotonicTime(self.began.0 + due.intended_ns);
            first_sequence.get_or_insert(due.sequence);
            self.times.push(intended);
            let write = |value: &mut [u8]| self.payload.write(due.sequence, intended, value);
            self.builder.push_in_place(key, value_bytes, write);
        });
        debug_assert!(
            self.times.is_sorted(),
            "a batch holds its records in the order they were due"
        );
        let facts = BatchFacts {
            partition,
            first_sequence: first_sequence?,
            value_bytes_each: value_bytes as u64,
            dues: Dues::of(&self.times)?,
            first_sent: now,
            sent: now,
            attempts: 0,
        };
        let batch = match sequence {
            None => self.builder.finish(),
            Some(sequence) => {
                let (id, epoch, base) = sequence.take(self.builder.record_count());
                self.builder.finish_sequenced(id, epoch, base)
            }
        };
        Some((facts, batch))
    }
}
