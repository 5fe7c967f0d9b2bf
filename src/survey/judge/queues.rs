//! Whether a queue grew during a run: at the producers, the followers, the drive or the consumers.

use super::drive_use::{Sustained, WriteBack};
use super::{BACKLOG_S_MIN, ON_DISK_SHARE_MIN};
use crate::analysis::results::observed::{Verdict, keeps_up};
use crate::analysis::results::periods::Period;
use crate::analysis::results::schema::{Cell, Repeat, RunResult};
use crate::kafka::types::DurabilityMode::PageCache;
use crate::survey::drive::PROBE_ERROR;
use crate::survey::need::{Need, asked_mode};
use crate::survey::plan::REPLICAS;
use crate::survey::rolls::{DIRTY_S_MAX, stored_record_bytes};
use crate::survey::segments;
use crate::survey::stored::Record;
use crate::survey::tail::records_by_second;

/// A load within this share of what its drive sustains is too close to tell. Derived: it is half of
/// the 10 % beyond which a verdict must be right.
const DRIVE_TOLERANCE: f64 = 0.05;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(in crate::survey) enum Queue {
    /// It was seen not to grow.
    Level,
    /// Nothing shows it.
    #[default]
    Unseen,
    Unclear(Lag),
    Grew(Lag),
}

/// What showed that a queue was not level.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::survey) enum Lag {
    /// Only this share of the load was acknowledged.
    Acknowledged(f64),
    /// So many seconds of load were waiting at the end.
    Producers(f64),
    Consumers(f64),
    LeftIsr,
    OutOfSync,
    Followers,
    /// What the drive sustains, and the bytes per second that the load writes to it.
    Drive(Sustained, f64),
    /// The write-back to a drive without counters took so many seconds.
    WriteBack(f64),
    /// Retention deleted records before they were on disk.
    Unwritten,
    /// The probes after the run found the drive too slow.
    Slowdown,
}

impl Queue {
    fn of(lag: Lag, is_lasting: bool) -> Queue {
        if is_lasting { Queue::Grew(lag) } else { Queue::Unclear(lag) }
    }

    pub(super) fn lag(self) -> Option<Lag> {
        if let Queue::Unclear(lag) | Queue::Grew(lag) = self { Some(lag) } else { None }
    }

    pub(super) fn has_grown(self) -> bool {
        matches!(self, Queue::Grew(_))
    }
}

/// One unbroken run, as it is stored.
#[derive(Clone, Copy)]
pub(in crate::survey) struct Run<'a> {
    pub(in crate::survey) need: &'a Need,
    pub(in crate::survey) record: &'a Record,
    pub(in crate::survey) result: &'a RunResult,
    pub(in crate::survey) cell: &'a Cell,
    pub(in crate::survey) repeat: &'a Repeat,
    pub(in crate::survey) planned_s: f64,
}

impl Run<'_> {
    fn rate(&self) -> f64 {
        self.need.records_per_s() as f64
    }

    pub(super) fn producers(&self) -> Queue {
        let repeat = self.repeat;
        let share = repeat.achieved_per_s / self.rate();
        // How many seconds of load were waiting at the end of each second.
        let backlog = Vec::from_iter(records_by_second(repeat).scan(0.0, |waiting_s, records| {
            *waiting_s += 1.0 - records / self.rate();
            Some(*waiting_s)
        }));
        let least = |seconds: &[f64]| seconds.iter().copied().fold(f64::INFINITY, f64::min);
        let has_grown = least(&backlog[backlog.len() * 3 / 4..]) > least(&backlog) + BACKLOG_S_MIN;
        let tolerated_s = self.need.p99_ms.map_or(0.0, |ms| ms / 1e3).max(BACKLOG_S_MIN);
        let waiting_s = (1.0 - share) * repeat.measured_s;
        // A drive whose burst ends late in the run leaves a small backlog that never shrinks.
        let is_growing = backlog.last_chunk().is_some_and(|last: &[f64; 4]| {
            last.windows(2).all(|pair| pair[1] - pair[0] > DRIVE_TOLERANCE)
        }) && waiting_s > BACKLOG_S_MIN;
        // A search also ends a run for its latency alone.
        let was_abandoned = repeat.measured_s < self.planned_s
            && (waiting_s > BACKLOG_S_MIN || self.need.p99_ms.is_none());
        // The run may end during a roll. That backlog is no worse than one which the run worked off, or
        // it drained afterwards, and the write-back shows that the drive has room for it.
        let caught_up = backlog.iter().rposition(|it| *it <= BACKLOG_S_MIN).unwrap_or(0);
        let is_passing = self.cell.factors.durability == PageCache.name()
            && !self.need.roll_stall_max().is_zero()
            && (backlog[..caught_up].iter().any(|earlier_s| *earlier_s >= waiting_s)
                || repeat.counts.acknowledged_records >= repeat.counts.due_records)
            && self.write_back().is_some()
            && self.drive() == Queue::Level;
        let ends_behind = is_growing || (!keeps_up(share) && waiting_s > tolerated_s);
        if was_abandoned || (has_grown && !keeps_up(share)) {
            Queue::Grew(Lag::Acknowledged(share))
        } else if has_grown || (ends_behind && !is_passing) {
            Queue::Unclear(Lag::Producers(waiting_s))
        } else {
            Queue::Level
        }
    }

    /// Under `acks=1` producers do not feel followers that fall behind, and under `acks=all` not
    /// once the leader has dropped them.
    pub(super) fn followers(&self) -> Queue {
        let cell = self.cell;
        let mut partitions = cell.isr.iter().flat_map(|isr| &isr.partitions);
        if partitions.any(|partition| partition.shrinks > 0)
            || cell.client_view().is_some_and(|view| !view.isr_shrinks.is_empty())
        {
            return Queue::Grew(Lag::LeftIsr);
        }
        if cell.differs_in("replication_factor") {
            return Queue::Unclear(Lag::OutOfSync);
        }
        // Consumers get only what the followers have.
        if self.need.acks != "1" || self.consumers() == Queue::Level {
            return Queue::Level;
        }
        // Other brokers do not report when they commit.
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
        if is_absent {
            return Queue::Unseen;
        }
        // The fastest record gives the part of the delay that is distance, and no backlog.
        let least_ns =
            consumed.min_ns.unwrap_or(0).saturating_sub(acknowledged.min_ns.unwrap_or(0));
        let lag_s = |period: &Period| {
            let [read, written] = [&period.consumed, &period.acknowledged]
                .map(|latency| latency.ns.get("p50").map_or(0.0, |ns| *ns as f64));
            (read - written - least_ns as f64) / 1e9
        };
        let lags_s = Vec::from_iter(self.cell.periods.iter().rev().take(3).map(lag_s));
        let unread = counts.acknowledged_records.saturating_sub(counts.consumed_records);
        let unread_s = unread as f64 / self.rate();
        let behind_s = lags_s.first().map_or(unread_s, |last_s| last_s.max(unread_s));
        if unread == 0 && behind_s <= BACKLOG_S_MIN {
            return Queue::Level;
        }
        // One stall lengthens one period, and the drain after the load makes up for it.
        let rises = lags_s.get(1).is_some_and(|before_s| *before_s > BACKLOG_S_MIN)
            && lags_s.is_sorted_by(|later, earlier| later > earlier);
        let is_lasting = rises || unread_s > BACKLOG_S_MIN;
        Queue::of(Lag::Consumers(behind_s), is_lasting && !keeps_up(1.0 - behind_s / measured_s))
    }

    /// What the load writes to each replica's segments in a second.
    pub(super) fn stored_bytes_per_s(&self) -> f64 {
        self.rate() * stored_record_bytes(self.cell)
    }

    /// The slowest write-back among those that had a backlog to write.
    pub(super) fn write_back(&self) -> Option<WriteBack> {
        let least_bytes = BACKLOG_S_MIN * self.stored_bytes_per_s();
        let all = WriteBack::all(self.cell)?.into_iter();
        all.filter(|drive| drive.replica_bytes > least_bytes)
            .min_by(|a, b| a.sustained.per_replica().total_cmp(&b.sustained.per_replica()))
    }

    /// Only the page cache hides the drive's queue from the producers or the followers.
    pub(super) fn drive(&self) -> Queue {
        if !self.need.system.profile().shows_machine {
            return Queue::Unseen;
        }
        let is_cached = asked_mode(&self.cell.factors.durability) == PageCache.name();
        let queue = if is_cached { self.page_cache() } else { Queue::Level };
        let has_slowed = self.record.drive.slowdown().is_some_and(|fall| {
            // If the run ended before the fall, only the probes have seen the drive's lasting speed.
            let is_later = fall.between_bytes.0
                > f64::from(REPLICAS) * self.repeat.counts.acknowledged_value_bytes as f64;
            fall.to_bytes_per_s
                < self.need.bytes_per_s / self.cell.compression_ratio()
                    * if is_later { PROBE_ERROR } else { 1.0 }
        });
        if has_slowed && !queue.has_grown() { Queue::Unclear(Lag::Slowdown) } else { queue }
    }

    fn page_cache(&self) -> Queue {
        // An overload beyond the tolerance leaves at least this backlog.
        let lasting_s = DRIVE_TOLERANCE * self.repeat.measured_s + BACKLOG_S_MIN;
        let needed = self.stored_bytes_per_s();
        if let Some(WriteBack { took_s, replica_bytes, sustained }) = self.write_back() {
            let headroom = sustained.per_replica() / needed - 1.0;
            let is_lasting = took_s.min(replica_bytes / needed) > lasting_s;
            let lag = Lag::Drive(sustained, needed * sustained.copies);
            return match headroom > DRIVE_TOLERANCE {
                true => Queue::Level,
                false => Queue::of(lag, is_lasting && headroom < -DRIVE_TOLERANCE),
            };
        }
        let storage = self.cell.storage.as_ref();
        let on_disk = storage.and_then(|storage| storage.device_bytes_per_replicated_byte);
        if on_disk.is_some_and(|share| share < ON_DISK_SHARE_MIN) {
            return Queue::Unclear(Lag::Unwritten);
        }
        if WriteBack::all(self.cell).is_some() {
            return Queue::Level;
        }
        // Without counters only the time is known. A drive that just keeps up needs as long for the
        // dirty pages as the load took to write them.
        let segment_bytes = segments::bytes_of(self.result).unwrap_or(0) as f64;
        let fill_s = segment_bytes * f64::from(self.cell.factors.partitions) / needed;
        let dirty_s = fill_s.min(DIRTY_S_MAX).min(self.planned_s + lasting_s);
        match self.record.write_back_of(self.result) {
            Some(took_s) if took_s <= lasting_s => Queue::Level,
            Some(took_s) => Queue::of(Lag::WriteBack(took_s), took_s > dirty_s + lasting_s),
            None => Queue::Unseen,
        }
    }
}
