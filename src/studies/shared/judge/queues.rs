//! Detects whether a queue grew during a run, at the producers, the followers, the disk or the
//! consumers.

use super::backlog::Backlog;
use super::drive_use::Sustained;
use super::write_back::WriteBack;
use super::{BACKLOG_S_MIN, DRIVE_TOLERANCE, LATE_FRACTION_MAX, ON_DISK_FRACTION_MIN};
use crate::analysis::results::observed::{Verdict, keeps_up};
use crate::analysis::results::periods::Period;
use crate::analysis::results::schema::{Cell, Repeat, RunResult};
use crate::kafka::types::DurabilityMode::PageCache;
use crate::runtime::measure::storage_facts::dirty_s_max;
use crate::studies::drive::harm::Sign;
use crate::studies::shared::cost;
use crate::studies::shared::disk_probes::PROBE_ERROR;
use crate::studies::shared::need::{Need, asked_mode};
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::rolls::{has_ring_journal, is_zero_filled, stored_record_bytes};
use crate::studies::shared::segments;
use crate::studies::shared::stored::Record;
use crate::studies::shared::tail::Tail;

/// The number of final ten-second periods over which the consumers' lag must rise to count as
/// growing. One stall can raise it in two.
const RISING_PERIODS: usize = 3;
/// From a write-back of `LONG_WRITE_BACK_S` seconds on, its rate is trusted to within the fraction
/// `LONG_TOLERANCE`, because its end is then timed to within 2 %.
const LONG_WRITE_BACK_S: f64 = 5.0;
const LONG_TOLERANCE: f64 = 0.03;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Queue {
    /// The queue was observed, and did not grow.
    Level,
    /// The queue could not be observed.
    #[default]
    Unseen,
    Unclear(Lag),
    Grew(Lag),
}

/// The observation that makes one of a run's backlogs (at the producers, followers, disk or
/// consumers) look as if it grew.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Lag {
    /// Only this fraction of the load was acknowledged.
    Acknowledged(f64),
    /// This many seconds of load were still unacknowledged at the end.
    Producers(f64),
    Consumers(f64),
    LeftIsr,
    OutOfSync,
    Followers,
    /// The disk's sustained rates, and the bytes per second that the load writes to it.
    Drive(Sustained, f64),
    /// The disk sustains the load only by displacing other processes, which write this many bytes
    /// per second.
    SharedDrive(Sustained, f64),
    /// The final write-back to a disk without counters took this many seconds.
    WriteBack(f64),
    /// Retention deleted records before they were on disk.
    Unwritten,
    /// The probes after the run found that the disk had slowed down, perhaps below what the load
    /// needs.
    Slowdown,
    /// The write-back after the load was interrupted.
    Interrupted,
    Remainder(Remainder),
}

/// The way in which some records of a run were not delivered or not stored, which keeps the load
/// from getting the outcome HOLDS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remainder {
    WriteError,
    Unsynced,
    Refused,
    Unanswered,
    Unsent,
    Unread,
}

impl Queue {
    pub(super) fn of(lag: Lag, is_lasting: bool) -> Queue {
        if is_lasting { Queue::Grew(lag) } else { Queue::Unclear(lag) }
    }

    pub(super) fn lag(self) -> Option<Lag> {
        if let Queue::Unclear(lag) | Queue::Grew(lag) = self { Some(lag) } else { None }
    }

    pub(crate) fn has_grown(self) -> bool {
        matches!(self, Queue::Grew(_))
    }
}

/// One long continuous run, as it is stored.
#[derive(Clone, Copy)]
pub(crate) struct Run<'a> {
    pub(crate) need: &'a Need,
    pub(crate) record: &'a Record,
    pub(crate) result: &'a RunResult,
    pub(crate) cell: &'a Cell,
    pub(crate) repeat: &'a Repeat,
    pub(crate) planned_s: f64,
}

impl Run<'_> {
    fn rate(&self) -> f64 {
        self.need.records_per_s() as f64
    }

    /// Returns the fraction of the acknowledged records that the run's own consumers had to read.
    /// The fraction is below 1 for several processes (`--share`) on one topic.
    pub(super) fn read_fraction(&self) -> f64 {
        let counts = &self.repeat.counts;
        match counts.acknowledged_records {
            0 => 1.0,
            all => self.cell.awaited_records(counts) as f64 / all as f64,
        }
    }

    /// Returns whether this is one of several processes (`--share`) that timed too few reads to
    /// judge an end-to-end limit. Their merged results judge it instead.
    pub(super) fn leaves_reads_to_whole(&self) -> bool {
        let supports_p99 = |reads: Tail<'_>| reads.records.supports(1.0 - LATE_FRACTION_MAX);
        self.need.end_to_end_p99_ms.is_some()
            && self.record.share().is_some()
            && self.read_fraction() < 1.0
            && !Tail::of_reads(self.cell).is_some_and(supports_p99)
    }

    pub(super) fn producers(&self) -> Queue {
        let backlog = Backlog::of(self.repeat, self.rate());
        let grew = Queue::Grew(Lag::Acknowledged(backlog.acknowledged_share));
        let unclear = Queue::Unclear(Lag::Producers(backlog.final_s));
        if self.was_abandoned_for(&backlog) {
            return grew;
        }
        if backlog.stayed() {
            return if keeps_up(backlog.acknowledged_share) { unclear } else { grew };
        }
        if backlog.is_left_at_end(self.need.limit_ms()) && !self.ended_in_a_roll() {
            return unclear;
        }
        Queue::Level
    }

    /// Returns whether the load was stopped for a reason that may be temporary, and had no lasting
    /// backlog before that.
    pub(super) fn is_only_disturbed(&self) -> bool {
        let disturbed_s = self.record.stop().and_then(Sign::disturbed_s);
        disturbed_s.is_some_and(|seconds| {
            !Backlog::of(self.repeat, self.rate()).began_before_last(seconds)
        })
    }

    fn was_abandoned_for(&self, backlog: &Backlog) -> bool {
        let ended_early = self.repeat.measured_s < self.planned_s && self.record.stop().is_none();
        // A capacity search also ends a run early for high latency alone, which is no evidence of a
        // backlog.
        let was_only_late = self.need.limit_ms().is_some() && backlog.final_s <= BACKLOG_S_MIN;
        ended_early && !was_only_late
    }

    /// Returns whether the backlog at the end of the run may be only the stall of a segment roll,
    /// since it drained afterwards and the disk kept up.
    fn ended_in_a_roll(&self) -> bool {
        let counts = &self.repeat.counts;
        let is_cached = self.cell.factors.durability == PageCache.name();
        let rolls_may_stall = is_cached && !self.need.roll_stall_max().is_zero();
        let has_drained = counts.acknowledged_records >= counts.due_records;
        let drive_has_room = self.write_back().is_some() && self.drive() == Queue::Level;
        rolls_may_stall && has_drained && drive_has_room
    }

    /// Returns whether the followers' backlog grew. The producers' latency does not show that
    /// backlog under `acks=1`, nor under `acks=all` once the leader has dropped the followers from
    /// the ISR.
    pub(super) fn followers(&self) -> Queue {
        let cell = self.cell;
        let mut partitions = cell.isr.iter().flat_map(|isr| &isr.partitions);
        let brokers_saw_shrink = partitions.any(|partition| partition.shrinks > 0);
        let client_saw_shrink = cell.client_view().is_some_and(|view| !view.isr_shrinks.is_empty());
        if brokers_saw_shrink || client_saw_shrink {
            return Queue::Grew(Lag::LeftIsr);
        }
        if let Some(Sign::FollowersBehind { .. }) = self.record.stop() {
            return Queue::Grew(Lag::Followers);
        }
        if cell.differs_in("replication_factor") {
            return Queue::Unclear(Lag::OutOfSync);
        }
        // Consumers get only replicated records, so if the consumers kept up, so did the followers.
        if self.need.acks != "1" || self.consumers() == Queue::Level {
            return Queue::Level;
        }
        let lacks_read = self.record.cluster.as_ref().is_some_and(|cluster| cluster.lacks_read);
        if lacks_read || self.read_fraction() == 0.0 {
            return Queue::Unseen;
        }
        // Only ackmark's brokers report when they commit a record.
        let commit_ns = self.repeat.committed.percentiles_ns.get("p50");
        let commits_late = cell.client_view().is_none()
            && commit_ns.is_some_and(|ns| *ns as f64 / 1e9 > 2.0 * BACKLOG_S_MIN);
        Queue::of(Lag::Followers, cell.differs_in("followers") || commits_late)
    }

    pub(super) fn consumers(&self) -> Queue {
        let Repeat { counts, acknowledged, consumed, measured_s, .. } = self.repeat;
        let is_absent = self.cell.observation("consumer").is_some_and(|consumer| {
            consumer.verdict == Verdict::Unobserved || consumer.detail.contains("AUTHORIZATION")
        });
        if is_absent || self.read_fraction() == 0.0 {
            return Queue::Unseen;
        }
        // Subtract the fastest record's delay, which is network distance and not backlog.
        let least_ns =
            consumed.min_ns.unwrap_or(0).saturating_sub(acknowledged.min_ns.unwrap_or(0));
        let lag_s = |period: &Period| {
            let [read, written] = [&period.consumed, &period.acknowledged]
                .map(|latency| latency.ns.get("p50").map_or(0.0, |ns| *ns as f64));
            (read - written - least_ns as f64) / 1e9
        };
        let lags_s: Vec<_> =
            self.cell.periods.iter().rev().take(RISING_PERIODS).map(lag_s).collect();
        let unread = self.cell.unread_records(counts);
        let unread_s = unread as f64 / (self.read_fraction() * self.rate());
        let behind_s = lags_s.first().map_or(unread_s, |last_s| last_s.max(unread_s));
        // A load that was stopped is not drained, so some unread records are expected.
        let is_read = unread == 0 || self.record.stop().is_some();
        if is_read && behind_s <= BACKLOG_S_MIN {
            return Queue::Level;
        }
        // One stall raises the lag of one ten-second period only, and the consumers catch up
        // afterwards. A lasting lag rises over several periods.
        let rises = lags_s.get(1).is_some_and(|before_s| *before_s > BACKLOG_S_MIN)
            && lags_s.is_sorted_by(|later, earlier| later > earlier);
        let is_lasting = rises || unread_s > BACKLOG_S_MIN;
        Queue::of(Lag::Consumers(behind_s), is_lasting && !keeps_up(1.0 - behind_s / measured_s))
    }

    /// Returns the bytes per second that the load writes to each replica's segments.
    pub(super) fn stored_bytes_per_s(&self) -> f64 {
        self.rate() * stored_record_bytes(self.cell)
    }

    /// Returns how many times each byte is written. Padding is not counted, because it shrinks
    /// under load as more batches are committed together.
    pub(super) fn writes_per_byte(&self) -> f64 {
        cost::writes_per_byte(has_ring_journal(self.result, self.cell), is_zero_filled(self.cell))
    }

    /// Returns the bytes per second that each replica needs its disk to write.
    fn written_bytes_per_s(&self) -> f64 {
        self.writes_per_byte() * self.stored_bytes_per_s()
    }

    /// Returns the slowest final write-back among the disks that had a backlog to write.
    pub(super) fn write_back(&self) -> Option<WriteBack> {
        let least_bytes = BACKLOG_S_MIN * self.stored_bytes_per_s();
        let all = WriteBack::all(self.cell, self.written_bytes_per_s())?.into_iter();
        all.filter(|drive| drive.replica_bytes > least_bytes)
            .min_by(|a, b| a.sustained.per_replica().total_cmp(&b.sustained.per_replica()))
    }

    /// Returns whether the data waiting for the disk grew, or may have grown. Only `page-cache`
    /// mode can build up such a backlog unnoticed; in a synced mode it shows at the producers or
    /// the followers.
    pub(super) fn drive(&self) -> Queue {
        if !self.need.system.profile().shows_machine {
            return Queue::Unseen;
        }
        let is_cached = asked_mode(&self.cell.factors.durability) == PageCache.name();
        let queue = if is_cached { self.page_cache() } else { Queue::Level };
        let mut syncs = self.cell.write_back().into_iter().flat_map(|logs| &logs.drives);
        if syncs.any(|sync| !sync.has_ended) {
            return Queue::Unclear(Lag::Interrupted);
        }
        let has_slowed = self.record.drive.slowdown().is_some_and(|fall| {
            // If the run ended before the slowdown, only the probes measured the disk's lasting
            // speed, so allow for their error.
            let is_later = fall.between_bytes.0
                > f64::from(REPLICAS) * self.repeat.counts.acknowledged_value_bytes as f64;
            let margin = if is_later { PROBE_ERROR } else { 1.0 };
            let needed = self.need.bytes_per_s / self.cell.compression_ratio();
            fall.to_bytes_per_s < needed * margin
        });
        if has_slowed && !queue.has_grown() { Queue::Unclear(Lag::Slowdown) } else { queue }
    }

    fn page_cache(&self) -> Queue {
        // An overload of more than `DRIVE_TOLERANCE` leaves at least this many seconds of backlog.
        let lasting_s = DRIVE_TOLERANCE * self.repeat.measured_s + BACKLOG_S_MIN;
        let needed = self.written_bytes_per_s();
        if let Some(WriteBack {
            took_s,
            replica_bytes,
            sustained,
            least_per_replica,
            other_bytes_per_s,
        }) = self.write_back()
        {
            let tolerance =
                if took_s >= LONG_WRITE_BACK_S { LONG_TOLERANCE } else { DRIVE_TOLERANCE };
            let headroom = sustained.per_replica() / needed - 1.0;
            let is_lasting = took_s.min(replica_bytes / needed) > lasting_s;
            let lag = Lag::Drive(sustained, needed * sustained.copies);
            return match least_per_replica / needed - 1.0 > tolerance {
                true if other_bytes_per_s + needed * sustained.copies > sustained.bytes_per_s => {
                    Queue::Unclear(Lag::SharedDrive(sustained, other_bytes_per_s))
                }
                true => Queue::Level,
                false => Queue::of(lag, is_lasting && headroom < -tolerance),
            };
        }
        let storage = self.cell.storage.as_ref();
        let on_disk = storage.and_then(|storage| storage.device_bytes_per_replicated_byte);
        if on_disk.is_some_and(|share| share < ON_DISK_FRACTION_MIN) {
            return Queue::Unclear(Lag::Unwritten);
        }
        if WriteBack::all(self.cell, needed).is_some() {
            return Queue::Level;
        }
        // Without disk counters, only the duration of the write-back is known. A disk that just
        // keeps up needs as long for the dirty pages as the load took to write them.
        let segment_bytes = segments::bytes_of(self.result).unwrap_or(0) as f64;
        let fill_s = segment_bytes * f64::from(self.cell.factors.partitions) / needed;
        let dirty_s =
            fill_s.min(dirty_s_max(&self.result.environment)).min(self.planned_s + lasting_s);
        match self.record.write_back_of(self.result) {
            Some(took_s) if took_s <= lasting_s => Queue::Level,
            Some(took_s) => Queue::of(Lag::WriteBack(took_s), took_s > dirty_s + lasting_s),
            None => Queue::Unseen,
        }
    }
}
