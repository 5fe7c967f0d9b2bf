//! What a load shows to the threads that watch its cluster, and the flag by which they end it.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use uuid::Uuid;

use super::given_topic::Author;
use super::retention_room::RetentionRoom;
use crate::kafka::types::striping::Stripe;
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
    /// The partitions that the consumers read. Other shares of the load read the rest.
    pub(crate) read_partitions: Stripe,
    /// Whether the load ends once its consumers find that others use the topic.
    pub(crate) is_exclusive: bool,
    /// Set if the topic has a `retention.bytes`, and the load may go on beside other records.
    pub(crate) room: Option<Arc<RetentionRoom>>,
    /// The partition in which the first record arrived that is not ackmark's.
    foreign_partition: OnceLock<i32>,
    /// Whether a batch arrived that another run had marked as written among other records.
    has_met_mark: AtomicBool,
    /// The id that the topic had when the load first looked it up.
    topic_id: OnceLock<Uuid>,
    is_topic_replaced: AtomicBool,
    is_topic_missing: AtomicBool,
    is_asked_to_stop: AtomicBool,
    has_stopped: AtomicBool,
}

#[derive(Debug, Default)]
struct PartitionGauges {
    leader: AtomicI32,
    acknowledged_start: AtomicI64,
    acknowledged_end: AtomicI64,
    consumed_end: AtomicI64,
    /// These two include the warm-up, and the second includes the records of other shares.
    acknowledged_records: AtomicU64,
    consumed_records: AtomicU64,
}

/// What one partition of a fetch response held.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Intake {
    /// The records of all of ackmark's loads, the reader's own among them.
    pub(crate) load_records: u64,
    /// The records and the bytes of the batches that the reader's cell did not write.
    pub(crate) skipped_records: u64,
    pub(crate) skipped_bytes: u64,
    /// The part of those bytes that applications wrote.
    pub(crate) foreign_bytes: u64,
    /// Whether one of those batches was marked as written among other records.
    pub(crate) has_mark: bool,
}

impl Intake {
    /// Counts a batch that the reader's cell did not write.
    pub(crate) fn skip(&mut self, author: Author, records: u64, bytes: u64) {
        self.skipped_records += records;
        self.skipped_bytes += bytes;
        match author {
            Author::Ackmark => {}
            Author::AckmarkAmongOthers => self.has_mark = true,
            Author::Application => self.foreign_bytes += bytes,
        }
    }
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
    pub(crate) fn new(
        partitions: u32,
        read_partitions: Stripe,
        is_exclusive: bool,
        room: Option<Arc<RetentionRoom>>,
    ) -> LoadGauges {
        let unwritten = |_| PartitionGauges {
            acknowledged_start: AtomicI64::new(i64::MAX),
            ..PartitionGauges::default()
        };
        let partitions = (0..partitions).map(unwritten).collect();
        LoadGauges { partitions, read_partitions, is_exclusive, room, ..LoadGauges::default() }
    }

    pub(crate) fn acknowledged(
        &self,
        partition: usize,
        leader: BrokerId,
        records: u32,
        end: Offset,
    ) {
        if let Some(gauges) = self.partitions.get(partition) {
            gauges.leader.store(leader.0, Relaxed);
            gauges.acknowledged_start.fetch_min(end.0.saturating_sub(records.into()), Relaxed);
            gauges.acknowledged_end.fetch_max(end.0, Relaxed);
            gauges.acknowledged_records.fetch_add(records.into(), Relaxed);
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

    /// The number of records that were acknowledged in `partition`, and the offsets that span them.
    pub(crate) fn acknowledged_in(&self, partition: usize) -> (u64, Range<i64>) {
        let gauges = &self.partitions[partition];
        let end = gauges.acknowledged_end.load(Relaxed);
        let start = gauges.acknowledged_start.load(Relaxed).min(end);
        (gauges.acknowledged_records.load(Relaxed), start..end)
    }

    /// The number of ackmark's records that were read from `partition`, and the offset behind them.
    pub(crate) fn consumed_in(&self, partition: usize) -> (u64, i64) {
        let gauges = &self.partitions[partition];
        (gauges.consumed_records.load(Relaxed), gauges.consumed_end.load(Relaxed))
    }

    /// The fraction of the partitions that the consumers read.
    pub(crate) fn read_fraction(&self) -> f64 {
        self.read_partitions.part_of(self.partitions.len()) as f64 / self.partitions.len() as f64
    }

    /// How far the consumers are behind the acknowledgements in the partitions that they read.
    pub(crate) fn unread_records(&self) -> i64 {
        let unread = |it: &PartitionGauges| {
            (it.acknowledged_end.load(Relaxed) - it.consumed_end.load(Relaxed)).max(0)
        };
        let Stripe { index, count } = self.read_partitions;
        self.partitions.iter().skip(index).step_by(count).map(unread).sum()
    }

    /// Takes what the consumers have read from `partition`.
    pub(crate) fn fetched(&self, partition: usize, intake: Intake) {
        if let Some(gauges) = self.partitions.get(partition) {
            gauges.consumed_records.fetch_add(intake.load_records, Relaxed);
        }
        if intake.skipped_records == 0 {
            return;
        }
        self.skipped_records.fetch_add(intake.skipped_records, Relaxed);
        if let Some(room) = &self.room {
            // The other shares of a load have their own parts of the room.
            let is_share = self.read_partitions.count > 1;
            room.count(
                partition,
                if is_share { intake.foreign_bytes } else { intake.skipped_bytes },
            );
        }
        if intake.foreign_bytes > 0 {
            self.foreign_partition.get_or_init(|| partition as i32);
        } else if intake.has_mark {
            self.has_met_mark.store(true, Relaxed);
        } else {
            return;
        }
        if self.is_exclusive {
            self.ask_to_stop();
        } else if let Some(room) = &self.room {
            room.enforce();
        }
    }

    pub(crate) fn foreign_partition(&self) -> Option<i32> {
        self.foreign_partition.get().copied()
    }

    pub(crate) fn has_met_mark(&self) -> bool {
        self.has_met_mark.load(Relaxed)
    }

    /// Counts a batch that is about to be sent. If its partition has no room for it, ends the load and
    /// returns false.
    #[inline]
    pub(crate) fn admit(&self, partition: usize, bytes: u64, uncompressed_bytes: u64) -> bool {
        let room = self.room.as_ref();
        let fits = room.is_none_or(|room| room.admit(partition, bytes, uncompressed_bytes));
        if !fits {
            self.ask_to_stop();
        }
        fits
    }

    #[inline]
    pub(crate) fn is_out_of_room(&self) -> bool {
        self.room.as_ref().is_some_and(|room| room.full_partition().is_some())
    }

    /// Takes the topic's id from a Metadata response, and ends the load if another topic has the name by
    /// now. A cluster without topic ids gives the nil id.
    pub(crate) fn found_topic(&self, id: Uuid) {
        if !id.is_nil() && *self.topic_id.get_or_init(|| id) != id {
            self.is_topic_replaced.store(true, Relaxed);
            self.ask_to_stop();
        }
    }

    pub(crate) fn is_topic_replaced(&self) -> bool {
        self.is_topic_replaced.load(Relaxed)
    }

    /// Notes that one broker did not know the topic.
    pub(crate) fn missed_topic(&self) {
        self.is_topic_missing.store(true, Relaxed);
    }

    /// Returns whether that has happened since the last call.
    pub(crate) fn take_topic_missing(&self) -> bool {
        self.is_topic_missing.swap(false, Relaxed)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn with_room(shares: usize) -> LoadGauges {
        let room = RetentionRoom::new(1_000, [100, 100].into_iter(), false);
        LoadGauges::new(2, Stripe { index: 0, count: shares }, false, Some(Arc::new(room)))
    }

    fn fetch(gauges: &LoadGauges, author: Author, bytes: u64) {
        let mut intake = Intake::default();
        intake.skip(author, 1, bytes);
        gauges.fetched(0, intake);
    }

    #[test]
    fn what_others_write_takes_room_unless_they_are_shares_of_the_same_load() {
        for (shares, left_bytes) in [(1, 50), (2, 70)] {
            let gauges = with_room(shares);
            fetch(&gauges, Author::Ackmark, 20);
            assert!(gauges.admit(1, 500, 500), "no other records are known yet");
            fetch(&gauges, Author::Application, 30);
            assert!(gauges.admit(0, left_bytes, left_bytes) && !gauges.take_stop());
            assert!(!gauges.admit(0, 1, 1) && gauges.take_stop());
        }
    }

    #[test]
    fn an_exclusive_load_ends_for_an_application_or_a_mark_but_not_for_another_run() {
        for (author, stops) in [
            (Author::Ackmark, false),
            (Author::AckmarkAmongOthers, true),
            (Author::Application, true),
        ] {
            let gauges = LoadGauges::new(1, Stripe::default(), true, None);
            fetch(&gauges, author, 70);
            assert_eq!(gauges.take_stop(), stops, "{author:?}");
        }
    }

    #[test]
    fn a_share_is_behind_only_in_the_partitions_that_it_reads() {
        let gauges = LoadGauges::new(3, Stripe { index: 1, count: 2 }, false, None);
        (0..3).for_each(|partition| gauges.acknowledged(partition, BrokerId(1), 10, Offset(10)));
        gauges.consumed([0, 6, 0].map(Offset).into_iter());
        assert_eq!(gauges.unread_records(), 4);
    }

    #[test]
    fn only_a_second_topic_id_shows_that_the_topic_was_replaced() {
        let gauges = LoadGauges::default();
        [0, 7, 0, 7].into_iter().for_each(|id| gauges.found_topic(Uuid::from_u128(id)));
        assert!(!gauges.is_topic_replaced() && !gauges.take_stop());
        gauges.found_topic(Uuid::from_u128(8));
        assert!(gauges.is_topic_replaced() && gauges.take_stop());
    }
}
