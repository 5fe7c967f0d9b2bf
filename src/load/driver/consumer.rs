//! Turns the measuring consumer's fetch responses into latency samples.
//!
//! `fetcher` owns the connections, `tracker` matches batches to what was sent, and `recorder`
//! records the times.
//!
//! Hot path: no allocation per record; at most each batch's first record is looked at.

use std::cell::LazyCell;

use crate::kafka::record::{self, BatchHeader};
use crate::kafka::types::{MonotonicTime, PartitionId};
use crate::kafka::wire::FetchPartitionResponse;
use crate::load::client::gauges::Intake;
use crate::load::driver::known_marks::KnownMarks;
use crate::load::driver::mark;
use crate::load::driver::recorder::Recorder;
use crate::load::driver::tap::LightRead;
use crate::load::driver::tracker::{Received, Tracker};
use crate::runtime::engine::ConnectionId;

/// Handles one partition of a fetch response: first the broker's record of when the high watermark
/// advanced (the trace), then the batches. Returns the counts of ackmark's records and of skipped
/// records.
pub(super) fn take_in(
    recorder: &mut Recorder,
    tracker: &mut Tracker,
    known_marks: &mut KnownMarks,
    partition: &FetchPartitionResponse,
    seed: u64,
    source: ConnectionId,
    received: MonotonicTime,
) -> Intake {
    if let Some(told) = partition.high_watermark {
        recorder.high_watermark(partition.partition, source.0, told);
    }
    if let Some(trace) = &partition.trace {
        tracker.trace(trace.clock, &trace.steps, recorder.clocks());
    }
    let mut intake = Intake::default();
    for chunk in &partition.records {
        for batch in record::batches(chunk) {
            // Stop at an incomplete or invalid batch; the next fetch requests it again.
            let Ok((header, range)) = batch else { return intake };
            if header.end_offset() <= tracker.next_offset() {
                continue;
            }
            let batch = &chunk[range];
            let records = u64::from(header.record_count.unsigned_abs());
            // Reading the mark (the payload header of the first record) may need decompression, so
            // it is done lazily and at most once.
            let reuses_bodies = tracker.labels.is_used();
            let found = LazyCell::new(|| match reuses_bodies {
                true => known_marks.mark_of(batch),
                false => mark::of(batch),
            });
            let own_sequence = || found.filter(|mark| mark.seed == seed).map(|mark| mark.sequence);
            let first_sequence = match reuses_bodies {
                true => tracker
                    .labels
                    .take_by(&header, batch, own_sequence)
                    .map(|label| label.first_sequence),
                false => own_sequence(),
            };
            if let Some(first_sequence) = first_sequence {
                intake.load_records += records;
                on_batch(recorder, tracker, partition.partition, &header, first_sequence, received);
                continue;
            }
            if found.is_some_and(mark::is_of_load) {
                intake.load_records += records;
            } else if let Some(oldest) = found.and_then(mark::timed_light_due) {
                let partition = partition.partition;
                recorder.tap.read_light(LightRead { partition, oldest, records, at: received });
            } else if found.is_some() {
                intake.reported.extend(mark::reported_spans(batch));
            }
            // A duplicate of one of this load's batches has no entry left in `tracker.labels`,
            // because its first copy took it. Its payload still carries this load's seed, so it is
            // not counted as another producer's batch.
            if own_sequence().is_none() {
                intake.skip(mark::author(*found), records, batch.len() as u64);
            }
            tracker.skip_to(header.end_offset());
        }
    }
    intake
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
