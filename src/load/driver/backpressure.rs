//! Holds back a load at maximum throughput, so that retention deletes no record before every
//! consumer has read it. A consumer that lost records would leave the brokers less to do, and so
//! flatter the throughput.
//!
//! A log always keeps its last `retention.bytes`. A partition therefore takes a new batch only if
//! that batch ends within `retention.bytes` of the slowest consumer.
//!
//! Hot path: a few atomic operations per batch. The consumers' positions are read only when a
//! partition has used up the room that they last gave it.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;

use crate::kafka::protocol::metadata::log_policy::RETENTION_BYTES;
use crate::kafka::record::HEADER_BYTES;
use crate::kafka::types::{MonotonicTime, Offset};
use crate::load::driver::controls::Controls;
use crate::load::driver::load::LoadMode;
use crate::load::driver::partitioner::KEY_BYTES;
use crate::load::driver::spec::CellSpec;

/// The time after which a producer looks again at a partition that is held back. No event tells it
/// that a consumer on another thread has advanced.
pub(super) const POLL: Duration = Duration::from_micros(500);
/// The interval at which a partition that is held back sends one batch all the same. The response
/// reveals a log that was truncated, whose lost records no consumer will ever read.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of the consumer that measures the latency. The additional subscribers follow it.
pub(super) const MEASURING_CONSUMER: usize = 0;
/// The position of a consumer that does not read a partition, and so holds nothing back.
pub(super) const ABSENT: Offset = Offset(i64::MAX);

#[derive(Debug)]
pub(super) struct Backpressure {
    /// The number of unread records from which a partition takes no further batch; at least 1.
    unread_max: i64,
    partitions: Vec<Partition>,
}

#[derive(Debug)]
struct Partition {
    /// The offset at which the log ends, apart from the `unanswered` records.
    end: AtomicI64,
    unanswered: AtomicI64,
    /// The offset below which a batch may begin, as of the last look at `positions`.
    room_until: AtomicI64,
    admitted_ns: AtomicU64,
    /// The offset from which each consumer reads next.
    positions: Vec<AtomicI64>,
}

impl Backpressure {
    /// Returns `None` unless `spec` runs at maximum throughput, with a consumer, and its topic has
    /// a `retention.bytes` of its own or from the cluster.
    pub(super) fn new(spec: &CellSpec, controls: &Controls) -> Option<Backpressure> {
        let own = spec.topic_configs.iter().rfind(|(key, _)| key == RETENTION_BYTES);
        // A negative value means that nothing is deleted.
        let retention_bytes =
            own.map_or(spec.default_retention_bytes, |(_, limit)| limit.parse().ok())?;
        if spec.load != LoadMode::MaxThroughput || !spec.consume {
            return None;
        }
        let batch_records = spec.batching().records_max;
        let record_bytes = spec.encoded_record_bytes(KEY_BYTES) as u64
            + (HEADER_BYTES as u64).div_ceil(batch_records);
        let unread_max = (retention_bytes / record_bytes).saturating_sub(batch_records).max(1);
        let consumers = 1 + controls.tap.inboxes().len();
        let partition = |index| {
            let start = controls.topic.end_offset(index);
            let position =
                if controls.topic.read_partitions.contains(index) { start } else { ABSENT };
            Partition {
                end: start.0.into(),
                unanswered: 0.into(),
                room_until: 0.into(),
                admitted_ns: 0.into(),
                positions: (0..consumers).map(|_| position.0.into()).collect(),
            }
        };
        Some(Backpressure {
            unread_max: i64::try_from(unread_max).unwrap_or(i64::MAX),
            partitions: (0..spec.partitions as usize).map(partition).collect(),
        })
    }

    /// Returns whether `partition` may send a new batch at `now`.
    pub(super) fn admits(&self, partition: usize, now: MonotonicTime) -> bool {
        let state = &self.partitions[partition];
        let unanswered = state.unanswered.load(Acquire);
        let next = state.end.load(Relaxed) + unanswered;
        if next >= state.room_until.load(Relaxed) {
            let room_until = state.slowest().saturating_add(self.unread_max);
            state.room_until.store(room_until, Relaxed);
            let probe_at = MonotonicTime(state.admitted_ns.load(Relaxed)).plus(PROBE_INTERVAL);
            if next >= room_until && (unanswered > 0 || now < probe_at) {
                return false;
            }
        }
        state.admitted_ns.store(now.0, Relaxed);
        true
    }

    /// Counts `records` as sent. Those that expect a response must later be [`answered`].
    ///
    /// [`answered`]: Backpressure::answered
    pub(super) fn sent(&self, partition: usize, records: u32, expects_response: bool) {
        let state = &self.partitions[partition];
        let count = if expects_response { &state.unanswered } else { &state.end };
        count.fetch_add(records.into(), Relaxed);
    }

    /// Counts `records` as acknowledged with the log's new `end`, or as failed if there is none.
    pub(super) fn answered(&self, partition: usize, records: u32, end: Option<Offset>) {
        let state = &self.partitions[partition];
        match end {
            // Responses on different connections can overtake each other, so only the last one
            // outstanding may lower the end.
            Some(end) if state.unanswered.load(Relaxed) == i64::from(records) => {
                state.end.store(end.0, Relaxed);
            }
            Some(end) => drop(state.end.fetch_max(end.0, Relaxed)),
            None => {}
        }
        let before = state.unanswered.fetch_sub(records.into(), Release);
        debug_assert!(before >= i64::from(records), "only sent records are answered");
    }

    /// Stops waiting for the unread records of `partition`, after a connection that carried them
    /// under `acks=0` has closed. Nothing tells which of them were lost.
    pub(super) fn forget_unread(&self, partition: usize) {
        let state = &self.partitions[partition];
        state.end.fetch_min(state.positions[MEASURING_CONSUMER].load(Relaxed), Relaxed);
    }

    /// Records that `consumer` next reads `partition` from `position`.
    pub(super) fn read(&self, consumer: usize, partition: usize, position: Offset) {
        self.partitions[partition].positions[consumer].store(position.0, Relaxed);
    }
}

impl Partition {
    fn slowest(&self) -> i64 {
        self.positions.iter().map(|position| position.load(Relaxed)).fold(ABSENT.0, i64::min)
    }
}
