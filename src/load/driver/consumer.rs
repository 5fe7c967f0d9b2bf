//! Turns the measuring consumer's fetch responses into latency samples.
//!
//! `fetcher` owns the connections, `tracker` matches batches to what was sent, and `recorder`
//! records the times.
//!
//! Hot path: no allocation per record; only each batch's first record is looked at.

use crate::kafka::record::{self, BatchHeader};
use crate::kafka::types::{MonotonicTime, PartitionId};
use crate::kafka::wire::FetchPartitionResponse;
use crate::load::driver::payload;
use crate::load::driver::recorder::Recorder;
use crate::load::driver::tracker::{Received, Tracker};
use crate::runtime::engine::ConnectionId;

/// Handles one partition of a fetch response: first the high watermark trace, then the batches.
pub fn take_in(
    recorder: &mut Recorder,
    tracker: &mut Tracker,
    partition: &FetchPartitionResponse,
    seed: u64,
    source: ConnectionId,
    received: MonotonicTime,
) {
    if let Some(told) = partition.high_watermark {
        recorder.high_watermark(partition.partition, source.0, told);
    }
    if let Some(trace) = &partition.trace {
        tracker.trace(trace.clock, &trace.steps, recorder.clocks());
    }
    for chunk in &partition.records {
        for batch in record::batches(chunk) {
            // Stop at an incomplete or invalid batch; the next fetch requests it again.
            let Ok((header, range)) = batch else { return };
            let batch = &chunk[range];
            on_batch(recorder, tracker, partition.partition, &header, batch, seed, received);
        }
    }
}

fn on_batch(
    recorder: &mut Recorder,
    tracker: &mut Tracker,
    partition: PartitionId,
    header: &BatchHeader,
    batch: &[u8],
    seed: u64,
    received_at: MonotonicTime,
) {
    let first = record::first_value(batch).ok().flatten();
    let oldest = first.and_then(|value| payload::parse_header(&value).ok());
    let Some(oldest) = oldest.filter(|oldest| oldest.seed == seed) else {
        tracker.skip_to(header.end_offset());
        return;
    };
    let records = header.record_count.unsigned_abs();
    let received = tracker.received(oldest.sequence, header.end_offset());
    if received.is_some() {
        recorder.seen(partition, oldest.sequence, records, header.base_offset);
    }
    let Some(Received { sent: Some(sent), committed }) = received else { return };
    recorder.consumed(&sent.dues, sent.at, received_at);
    if let Some(committed) = committed {
        recorder.committed(&sent.dues, sent.at, committed);
    } else if !tracker.is_traced() {
        recorder.committed_by(&sent.dues, sent.at, received_at);
    }
}
