//! What a load shows to the threads that watch its cluster, and the flag by which they end it.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64};
use std::time::Duration;

use crate::kafka::types::{BrokerId, MonotonicTime, Offset};

/// A client counts as throttled for this long after a delay, in which its next response arrives.
const THROTTLE_GRACE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct LoadGauges {
    pub(crate) topic: OnceLock<String>,
    pub(crate) produce_throttle: ThrottleGauge,
    pub(crate) fetch_throttle: ThrottleGauge,
    /// The measured records that are due and not acknowledged.
    pub(crate) waiting_records: AtomicU64,
    /// The records of other producers that the consumers have met.
    pub(crate) skipped_records: AtomicU64,
    partitions: Vec<PartitionGauges>,
    /// Whether a record that is not ackmark's ends the load.
    pub(crate) is_exclusive: bool,
    /// The partition in which the first such record arrived.
    foreign_partition: OnceLock<i32>,
    is_asked_to_stop: AtomicBool,
    has_stopped: AtomicBool,
}

#[derive(Debug, Default)]
struct PartitionGauges {
    leader: AtomicI32,
    acknowledged_end: AtomicI64,
    consumed_end: AtomicI64,
}

#[derive(Debug, Default)]
pub(crate) struct ThrottleGauge {
    until_ns: AtomicU64,
}

impl ThrottleGauge {
    pub(crate) fn record(&self, now: MonotonicTime, throttle_time_ms: i32) {
        if throttle_time_ms > 0 {
            let delay = Duration::from_millis(throttle_time_ms as u64);
            self.until_ns.fetch_max(now.plus(delay + THROTTLE_GRACE).0, Relaxed);
        }
    }

    pub(crate) fn is_in_force(&self, now: MonotonicTime) -> bool {
        now.0 < self.until_ns.load(Relaxed)
    }
}

impl LoadGauges {
    pub(crate) fn new(partitions: u32, is_exclusive: bool) -> LoadGauges {
        let partitions = (0..partitions).map(|_| PartitionGauges::default()).collect();
        LoadGauges { partitions, is_exclusive, ..LoadGauges::default() }
    }

    pub(crate) fn acknowledged(&self, partition: usize, leader: BrokerId, end: Offset) {
        if let Some(gauges) = self.partitions.get(partition) {
            gauges.leader.store(leader.0, Relaxed);
            gauges.acknowledged_end.fetch_max(end.0, Relaxed);
        }
    }

    pub(crate) fn consumed(&self, ends: impl Iterator<Item = Offset>) {
        for (gauges, end) in self.partitions.iter().zip(ends) {
            gauges.consumed_end.fetch_max(end.0, Relaxed);
        }
    }

    /// The partitions whose latest acknowledgement came from `leader`, each with its end offset.
    pub(crate) fn acknowledged_by(&self, leader: i32) -> Vec<(i32, i64)> {
        let led = (0..).zip(&self.partitions).filter(|(_, it)| it.leader.load(Relaxed) == leader);
        let ends = led.map(|(index, it)| (index, it.acknowledged_end.load(Relaxed)));
        ends.filter(|(_, end)| *end > 0).collect()
    }

    pub(crate) fn acknowledged_ends(&self) -> Vec<i64> {
        self.partitions.iter().map(|it| it.acknowledged_end.load(Relaxed)).collect()
    }

    pub(crate) fn consumed_ends(&self) -> Vec<i64> {
        self.partitions.iter().map(|it| it.consumed_end.load(Relaxed)).collect()
    }

    pub(crate) fn unread_records(&self) -> i64 {
        let unread = |it: &PartitionGauges| {
            (it.acknowledged_end.load(Relaxed) - it.consumed_end.load(Relaxed)).max(0)
        };
        self.partitions.iter().map(unread).sum()
    }

    pub(crate) fn skipped(&self, partition: i32, records: u64, has_foreign: bool) {
        self.skipped_records.fetch_add(records, Relaxed);
        if has_foreign && self.is_exclusive {
            self.foreign_partition.get_or_init(|| partition);
            self.ask_to_stop();
        }
    }

    pub(crate) fn foreign_partition(&self) -> Option<i32> {
        self.foreign_partition.get().copied()
    }

    pub(crate) fn ask_to_stop(&self) {
        self.is_asked_to_stop.store(true, Relaxed);
    }

    /// The running load calls this, and ends if it returns true.
    pub(crate) fn take_stop(&self) -> bool {
        self.has_stopped.fetch_or(self.is_asked_to_stop.load(Relaxed), Relaxed);
        self.has_stopped()
    }

    /// False if the load had ended by itself when it was asked to.
    pub(crate) fn has_stopped(&self) -> bool {
        self.has_stopped.load(Relaxed)
    }
}
