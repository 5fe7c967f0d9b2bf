//! The counters that a running load shares with the threads that monitor the cluster, and the flag
//! with which those threads stop the load.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use uuid::Uuid;

use super::batch_scan::Scan;
use super::checked_offsets::{CheckedOffsets, CleanSpan};
use super::existing_topic::Author;
use super::retention_room::RetentionRoom;
use crate::kafka::types::striping::Stripe;
use crate::kafka::types::{BrokerId, MonotonicTime, Offset};

/// The time for which a client still counts as throttled after a quota's delay has ended, so that
/// its next response can arrive.
const THROTTLE_GRACE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct LoadGauges {
    pub(crate) topic: OnceLock<String>,
    pub(crate) produce_throttle: ThrottleGauge,
    pub(crate) fetch_throttle: ThrottleGauge,
    /// The number of measured records whose send time has passed and that are not yet acknowledged.
    pub(crate) waiting_records: AtomicU64,
    /// The milliseconds for which the load has been sent, including its warm-up.
    pub(crate) sent_ms: AtomicU64,
    /// The milliseconds since the load's end, while some of its batches await a response.
    pub(crate) overdue_ms: AtomicU64,
    /// The number of other producers' records that the consumers have read and skipped.
    pub(crate) skipped_records: AtomicU64,
    partitions: Vec<PartitionGauges>,
    /// The partitions that this process's consumers read. The other load generators of the same
    /// load (`--share`) read the remaining partitions.
    pub(crate) read_partitions: Stripe,
    /// Whether the load must stop as soon as its consumers find that others use the topic.
    pub(crate) is_exclusive: bool,
    /// The bytes that each partition can still take under `retention.bytes`. This is present if the
    /// topic has that limit and the load may continue beside other producers' records.
    pub(crate) room: Option<Arc<RetentionRoom>>,
    /// How far each partition is known to hold only ackmark's records. This is present if several
    /// load generators (`--share`) write to a topic that may have a `retention.bytes`, and that held
    /// no other producers' records before the load.
    pub(crate) checked: Option<CheckedOffsets>,
    /// The partition in which the consumers first found a record that ackmark did not write.
    foreign_partition: OnceLock<i32>,
    /// Whether the consumers have read a batch whose payload says that the ackmark run that wrote
    /// it had found other producers' records in the topic.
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
    /// The number of records acknowledged in the partition. Both this count and `consumed_records`
    /// include the warm-up, and `consumed_records` also includes the records of other ackmark load
    /// generators.
    acknowledged_records: AtomicU64,
    consumed_records: AtomicU64,
}

/// The counts of what a fetch response held for one partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Intake {
    /// The number of records that any ackmark load wrote, including the load that this consumer
    /// belongs to.
    pub(crate) load_records: u64,
    /// The number of records in the batches that this consumer's own load did not write.
    /// `skipped_bytes` is the size of those batches.
    pub(crate) skipped_records: u64,
    pub(crate) skipped_bytes: u64,
    /// The part of `skipped_bytes` that applications other than ackmark wrote.
    pub(crate) foreign_bytes: u64,
    /// Whether the payload of a skipped batch says that the ackmark run that wrote it had found
    /// other producers' records in the topic.
    pub(crate) has_mark: bool,
    /// The spans that other load generators (`--share`) have reported as checked.
    pub(crate) reported: Vec<CleanSpan>,
}

impl Intake {
    /// Counts a batch that this consumer's own load did not write.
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

    pub(crate) fn with_checked(self, checked: Option<CheckedOffsets>) -> LoadGauges {
        LoadGauges { checked, ..self }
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

    /// Records the offsets up to which a consumer has read. That consumer must have passed all that
    /// it read to [`LoadGauges::fetched`].
    pub(crate) fn consumed(&self, ends: impl Iterator<Item = Offset>) {
        for (partition, (gauges, end)) in self.partitions.iter().zip(ends).enumerate() {
            gauges.consumed_end.fetch_max(end.0, Relaxed);
            if self.read_partitions.contains(partition) {
                self.read_up_to(partition as i32, end.0);
            }
        }
    }

    /// Takes the result of reading a partition from its checked offset.
    pub(crate) fn scanned(&self, scan: Scan) {
        match scan {
            Scan::Clean { partition, end, .. } => self.read_up_to(partition, end),
            Scan::Shared { partition, author } => self.found_others(partition, author),
        }
    }

    /// Records that this process has read all of the load's offsets in `partition` below `end`.
    fn read_up_to(&self, partition: i32, end: i64) {
        self.extend_checked(CleanSpan { partition, start: 0, end });
    }

    fn extend_checked(&self, span: CleanSpan) {
        if let Some(checked) = &self.checked
            && let Some(gauges) = self.partitions.get(span.partition as usize)
            && !self.has_found_others()
        {
            checked.extend(span, gauges.acknowledged_end.load(Relaxed));
        }
    }

    /// Returns the partitions whose latest acknowledgement came from `leader`, each with the offset
    /// after its last acknowledged record.
    pub(crate) fn acknowledged_by(&self, leader: i32) -> Vec<(i32, i64)> {
        let led =
            (0..).zip(&self.partitions).filter(|(_, gauges)| gauges.leader.load(Relaxed) == leader);
        let ends = led.map(|(index, gauges)| (index, gauges.acknowledged_end.load(Relaxed)));
        ends.filter(|(_, end)| *end > 0).collect()
    }

    /// Returns the mean number of records that were acknowledged per second of the load.
    pub(crate) fn acknowledged_per_s(&self) -> f64 {
        let each = self.partitions.iter().map(|gauges| gauges.acknowledged_records.load(Relaxed));
        1e3 * each.sum::<u64>() as f64 / self.sent_ms.load(Relaxed).max(1) as f64
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    pub(crate) fn acknowledged_ends(&self) -> Vec<i64> {
        self.partitions.iter().map(|partition| partition.acknowledged_end.load(Relaxed)).collect()
    }

    pub(crate) fn consumed_ends(&self) -> Vec<i64> {
        self.partitions.iter().map(|partition| partition.consumed_end.load(Relaxed)).collect()
    }

    /// Returns the number of records that were acknowledged in `partition`, and the range of
    /// offsets that contains them.
    pub(crate) fn acknowledged_in(&self, partition: usize) -> (u64, Range<i64>) {
        let gauges = &self.partitions[partition];
        let end = gauges.acknowledged_end.load(Relaxed);
        let start = gauges.acknowledged_start.load(Relaxed).min(end);
        (gauges.acknowledged_records.load(Relaxed), start..end)
    }

    /// Returns the number of ackmark's records that were read from `partition`, and the offset up
    /// to which the partition was read.
    pub(crate) fn consumed_in(&self, partition: usize) -> (u64, i64) {
        let gauges = &self.partitions[partition];
        (gauges.consumed_records.load(Relaxed), gauges.consumed_end.load(Relaxed))
    }

    /// Returns the fraction of the partitions that this process's consumers read.
    pub(crate) fn read_fraction(&self) -> f64 {
        self.read_partitions.part_of(self.partitions.len()) as f64 / self.partitions.len() as f64
    }

    /// Returns the consumers' lag behind the acknowledged offsets, in records, summed over the
    /// partitions that they read.
    pub(crate) fn unread_records(&self) -> i64 {
        let unread = |partition: &PartitionGauges| {
            (partition.acknowledged_end.load(Relaxed) - partition.consumed_end.load(Relaxed)).max(0)
        };
        let Stripe { index, count } = self.read_partitions;
        self.partitions.iter().skip(index).step_by(count).map(unread).sum()
    }

    /// Counts what a consumer has fetched from `partition`.
    pub(crate) fn fetched(&self, partition: usize, intake: Intake) {
        if let Some(gauges) = self.partitions.get(partition) {
            gauges.consumed_records.fetch_add(intake.load_records, Relaxed);
        }
        if intake.skipped_records == 0 {
            return;
        }
        self.skipped_records.fetch_add(intake.skipped_records, Relaxed);
        if let Some(room) = &self.room {
            // With `--share`, each load generator has its own part of the space under
            // `retention.bytes`, so only the bytes of applications other than ackmark are counted
            // against this part.
            let is_share = self.read_partitions.count > 1;
            room.count(
                partition,
                if is_share { intake.foreign_bytes } else { intake.skipped_bytes },
            );
        }
        if intake.foreign_bytes > 0 {
            self.found_others(partition as i32, Author::Application);
        } else if intake.has_mark {
            self.found_others(partition as i32, Author::AckmarkAmongOthers);
        }
        intake.reported.into_iter().for_each(|span| self.extend_checked(span));
    }

    /// Records that a batch of `author` shows that other producers use the topic. The load is
    /// stopped if `is_exclusive` is set. Otherwise the byte limits in `room`, which keep
    /// `retention.bytes` from deleting those producers' records, are enforced from now on.
    fn found_others(&self, partition: i32, author: Author) {
        if author == Author::Application {
            self.foreign_partition.get_or_init(|| partition);
        } else {
            self.has_met_mark.store(true, Relaxed);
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

    pub(crate) fn has_found_others(&self) -> bool {
        self.foreign_partition().is_some() || self.has_met_mark()
    }

    /// Counts a batch that is about to be sent against the bytes that its partition can still take
    /// under `retention.bytes`. Returns whether the batch may be sent, and stops the load if not.
    /// Every batch may be sent until that limit is enforced.
    #[inline]
    pub(crate) fn admit(&self, partition: usize, bytes: u64, uncompressed_bytes: u64) -> bool {
        let room = self.room.as_ref();
        let fits = room.is_none_or(|room| room.admit(partition, bytes, uncompressed_bytes));
        if !fits {
            self.ask_to_stop();
        }
        fits
    }

    /// Counts a batch that is about to be sent for the first time against the bytes that its
    /// partition may take beyond its checked offset. Returns whether the batch may be sent, and
    /// stops the load if not.
    ///
    /// Retries are not counted, because a leader change causes many that store nothing.
    #[inline]
    pub(crate) fn admit_new(&self, partition: usize, bytes: u64, uncompressed_bytes: u64) -> bool {
        let checked = self.checked.as_ref();
        let fits =
            checked.is_none_or(|checked| checked.admit(partition, bytes, uncompressed_bytes));
        if !fits {
            self.ask_to_stop();
        }
        fits
    }

    #[inline]
    pub(crate) fn is_out_of_room(&self) -> bool {
        self.room.as_ref().is_some_and(|room| room.full_partition().is_some())
            || self.checked.as_ref().is_some_and(|checked| checked.exhausted_partition().is_some())
    }

    /// Checks the topic id from a Metadata response, and stops the load if the topic has been
    /// replaced by another of the same name. The nil id, which a cluster without topic ids returns,
    /// is ignored.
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

    /// Returns whether a broker has reported the topic as unknown since the last call.
    pub(crate) fn take_topic_missing(&self) -> bool {
        self.is_topic_missing.swap(false, Relaxed)
    }

    pub(crate) fn ask_to_stop(&self) {
        self.is_asked_to_stop.store(true, Relaxed);
    }

    /// Returns whether the load has been asked to stop, and records that it saw the request. The
    /// running load polls this.
    pub(crate) fn take_stop(&self) -> bool {
        self.has_stopped.fetch_or(self.is_asked_to_stop.load(Relaxed), Relaxed);
        self.has_stopped()
    }

    /// Returns whether the load stopped on request. This is false if the load had already finished
    /// when it was asked to stop.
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
