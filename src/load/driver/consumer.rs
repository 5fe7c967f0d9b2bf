//! Turns the measuring consumer's fetch responses into latency samples.
//!
//! `fetcher` owns the connections, `tracker` matches batches to what was sent, and `recorder`
//! records the times.
//!
//! Hot path: no allocation per record; at most each batch's first record is looked at.

use crate::kafka::record::{self, BatchHeader};
use crate::kafka::types::{MonotonicTime, PartitionId};
use crate::kafka::wire::FetchPartitionResponse;
use crate::load::driver::mark;
use crate::load::driver::recorder::Recorder;
use crate::load::driver::tracker::{Received, Tracker};
use crate::runtime::engine::ConnectionId;

/// What a fetch response held beside the cell's own records.
#[derive(Clone, Copy, Debug, Default)]
pub struct Skipped {
    pub records: u64,
    /// Whether any of them was not written by ackmark.
    pub has_foreign: bool,
}

/// Handles one partition of a fetch response: first the high watermark trace, then the batches.
pub fn take_in(
    recorder: &mut Recorder,
    tracker: &mut Tracker,
    partition: &FetchPartitionResponse,
    seed: u64,
    source: ConnectionId,
    received: MonotonicTime,
) -> Skipped {
    if let Some(told) = partition.high_watermark {
        recorder.high_watermark(partition.partition, source.0, told);
    }
    if let Some(trace) = &partition.trace {
        tracker.trace(trace.clock, &trace.steps, recorder.clocks());
    }
    let mut skipped = Skipped::default();
    for chunk in &partition.records {
        for batch in record::batches(chunk) {
            // Stop at an incomplete or invalid batch; the next fetch requests it again.
            let Ok((header, range)) = batch else { return skipped };
            if header.end_offset() <= tracker.next_offset() {
                continue;
            }
            let batch = &chunk[range];
            let first_sequence = match tracker.labels.is_used() {
                true => tracker.labels.take(&header, batch, seed).map(|it| it.first_sequence),
                false => mark::of(batch).filter(|it| it.seed == seed).map(|it| it.sequence),
            };
            if let Some(first_sequence) = first_sequence {
                on_batch(recorder, tracker, partition.partition, &header, first_sequence, received);
                continue;
            }
            // A duplicate has the cell's mark, but no label is left for it.
            let other = mark::of(batch);
            if other.is_none_or(|mark| mark.seed != seed) {
                skipped.records += u64::from(header.record_count.unsigned_abs());
                skipped.has_foreign |= other.is_none();
            }
            tracker.skip_to(header.end_offset());
        }
    }
    skipped
}

fn on_batch(
    recorder: &mut Recorder,
    tracker: &mut Tracker,
    partition: PartitionId,
    header: &BatchHeader,
    first_sequence: u64,
    received_at: MonotonicTime,
) {
    let records = header.record_count.unsigned_abs();
    let received = tracker.received(first_sequence, header.end_offset());
    if received.is_some() {
        recorder.seen(partition, first_sequence, records, header.base_offset);
    }
    let Some(Received { sent: Some(sent), committed }) = received else { return };
    recorder.consumed(&sent.dues, sent.at, received_at);
    if let Some(committed) = committed {
        recorder.committed(&sent.dues, sent.at, committed);
    } else if !tracker.is_traced() {
        recorder.committed_by(&sent.dues, sent.at, received_at);
    }
}
