//! Judges one unbroken run of the needed load.
//!
//! Each check gives a finding, and the worst one is the verdict. A failure that the survey may have
//! caused itself counts as inconclusive.

use std::time::Duration;

use super::budget::{self, VERDICT_S_MIN};
use super::need::{Finding, Need, Outcome};
use super::plan::SEGMENT_MIB_MAX;
use super::slices::disturbance;
use super::stored::Record;
use super::summary::number;
use super::tail::{Tail, records_by_second};
use super::workloads::MODES;
use crate::results::observed::keeps_up;
use crate::results::schema::{Cell, Repeat, Status};
use crate::results::stalls::Cause;

/// A p99 is within its limit if at most this share of the records exceeds it.
const LATE_SHARE_MAX: f64 = 0.01;
/// A smaller backlog, in seconds of load, may be a passing stall.
const BACKLOG_S_MIN: f64 = 0.5;
/// Write-back has fallen behind if so much more of the run's length is needed to finish it.
const WRITE_BACK_SHARE_MAX: f64 = 0.05;
/// With fewer device bytes per byte appended, retention deleted records before they were written.
pub(super) const ON_DISK_SHARE_MIN: f64 = 0.9;
/// The multiples of a run's length that are tried in the search for one that would decide.
const LONGER: [f64; 7] = [1.5, 2.0, 3.0, 5.0, 10.0, 20.0, 40.0];
const LESS_LOAD: &str = "a lower rate, more --partitions, or faster drives";

pub(super) struct Run<'a> {
    pub(super) need: &'a Need,
    pub(super) record: &'a Record,
    pub(super) cell: &'a Cell,
    pub(super) repeat: &'a Repeat,
    pub(super) tail: Tail<'a>,
    pub(super) planned_s: f64,
    pub(super) segment_bytes: u64,
}

impl Run<'_> {
    pub(super) fn judge(&self) -> Finding {
        if self.repeat.status != Status::Complete {
            let why = self.repeat.status_reason.as_deref().unwrap_or("no reason given");
            return Finding::inconclusive(format!("its run ended early ({why})"));
        }
        // Among equal outcomes the last counts: falling behind explains a high latency.
        let checks = [
            self.drive(),
            self.latency(),
            self.length(),
            self.write_back(),
            self.replicas(),
            self.rate(),
        ];
        match checks.into_iter().flatten().max_by_key(|it| it.outcome) {
            Some(finding) if finding.outcome == Outcome::Fails => self.excuse().unwrap_or(finding),
            finding => finding.unwrap_or_else(|| Finding::holds("it keeps up")),
        }
    }

    /// What made most of the late records late; `None` if they were in no stall.
    pub(super) fn cause(&self) -> Option<Cause> {
        self.cell.cause_of_late(Duration::try_from_secs_f64(self.need.p99_ms? / 1e3).ok()?)
    }

    /// The segments' size as a share of the default, if the survey made them smaller.
    pub(super) fn segment_scale(&self) -> Option<f64> {
        let scale = self.segment_bytes as f64 / (u64::from(SEGMENT_MIB_MAX) << 20) as f64;
        (scale < 1.0 && !self.record.settings.contains_key("segment_bytes")).then_some(scale)
    }

    fn length(&self) -> Option<Finding> {
        let decides = self.need.is_decided_by(&self.cell.factors.durability);
        (!decides || self.planned_s < VERDICT_S_MIN).then(|| {
            Finding::inconclusive(format!("it had only a brief look of {} s", self.planned_s))
        })
    }

    fn rate(&self) -> Option<Finding> {
        let (repeat, rate) = (self.repeat, self.need.records_per_s() as f64);
        let share = repeat.achieved_per_s / rate;
        let reason = format!("it acknowledged {} % of the load", number(100.0 * share));
        // How many seconds of load were waiting at the end of each second.
        let backlog = Vec::from_iter(records_by_second(repeat).scan(0.0, |waiting_s, records| {
            *waiting_s += 1.0 - records / rate;
            Some(*waiting_s)
        }));
        let least = |seconds: &[f64]| seconds.iter().copied().fold(f64::INFINITY, f64::min);
        let has_grown = least(&backlog[backlog.len() * 3 / 4..]) > least(&backlog) + BACKLOG_S_MIN;
        let tolerated_s = self.need.p99_ms.map_or(0.0, |ms| ms / 1e3).max(BACKLOG_S_MIN);
        if repeat.measured_s < self.planned_s || (has_grown && !keeps_up(share)) {
            return Some(Finding::fails(reason).advising(LESS_LOAD));
        }
        let waiting_s = (1.0 - share) * repeat.measured_s;
        (has_grown || (!keeps_up(share) && waiting_s > tolerated_s)).then(|| {
            let reason = format!("it ended {} s behind the load", number(waiting_s));
            Finding::inconclusive(reason).advising(self.longer(2.0))
        })
    }

    /// Under `acks=1` producers do not feel followers that fall behind, and under `acks=all` not
    /// once the leader has dropped them.
    fn replicas(&self) -> Option<Finding> {
        let Run { cell, repeat, .. } = self;
        if cell.isr.iter().flat_map(|it| &it.partitions).any(|it| it.shrinks > 0) {
            return Some(Finding::fails("a follower fell out of the ISR").advising(LESS_LOAD));
        }
        if cell.differs_in("replication_factor") {
            return Some(Finding::inconclusive("not all replicas were in sync at the end"));
        }
        let seconds = |ns: Option<&u64>| ns.map(|ns| *ns as f64 / 1e9);
        let last_s = seconds(cell.periods.last().and_then(|it| it.consumed.ns.get("p50")));
        let is_behind = repeat.counts.consumed_records < repeat.counts.acknowledged_records
            || last_s.is_some_and(|it| it > BACKLOG_S_MIN);
        if self.need.acks != "1" || !is_behind {
            return None;
        }
        let commit_s = seconds(repeat.committed.percentiles_ns.get("p50")).unwrap_or(0.0);
        Some(match cell.differs_in("followers") || commit_s > 2.0 * BACKLOG_S_MIN {
            true => Finding::fails("the followers fell behind, and consumers with them")
                .advising(LESS_LOAD),
            false => Finding::inconclusive("the followers were not seen to keep up")
                .advising(self.longer(2.0)),
        })
    }

    /// The page cache takes more than the disk for as long as memory lasts.
    fn write_back(&self) -> Option<Finding> {
        let left_s =
            self.record.need_write_back_s.filter(|_| self.cell.factors.durability == MODES[0])?;
        // The active segments are dirty in any case. A disk that just keeps up takes as long to
        // write them as they took to fill.
        let active_bytes = self.segment_bytes as f64 * f64::from(self.cell.factors.partitions);
        let usual_s = (active_bytes / self.need.bytes_per_s).min(self.planned_s) + BACKLOG_S_MIN;
        let is_beyond = self.need.bytes_per_s > self.record.drive.fastest_bytes_per_s();
        if left_s > usual_s + WRITE_BACK_SHARE_MAX * self.planned_s {
            let reason = format!("its write-back ended {} s after the load", number(left_s));
            return Some(Finding::fails(reason).advising(LESS_LOAD));
        }
        let on_disk = self.cell.storage.as_ref().and_then(|it| it.device_bytes_per_replicated_byte);
        let reason = "the page cache took more than the disk was seen to write";
        match (is_beyond, on_disk.is_some_and(|it| it < ON_DISK_SHARE_MIN)) {
            (true, true) => Some(Finding::fails(reason).advising(LESS_LOAD)),
            (false, false) => None,
            _ => Some(Finding::inconclusive(reason).advising("--set retention_bytes=-1")),
        }
    }

    fn drive(&self) -> Option<Finding> {
        self.record.drive.slowdown().filter(|it| it.to_bytes_per_s < self.need.bytes_per_s)?;
        Some(
            Finding::inconclusive("the drive later became too slow for it")
                .advising(self.longer(3.0)),
        )
    }

    fn latency(&self) -> Option<Finding> {
        let limit_ms = self.need.p99_ms?;
        let late = self.tail.late(limit_ms);
        let decides = |scale: f64| {
            late.at_most(scale) <= LATE_SHARE_MAX || late.at_least(scale) > LATE_SHARE_MAX
        };
        let reason = match late.share() {
            0.0 => format!("no record took over {limit_ms} ms"),
            share => format!("{} % of the records took over {limit_ms} ms", number(100.0 * share)),
        };
        if late.at_least(1.0) > LATE_SHARE_MAX {
            let cause = self.cause();
            let has_more_rolls =
                self.segment_scale().is_some_and(|it| it * late.share() <= LATE_SHARE_MAX);
            if has_more_rolls
                && matches!(cause, Some(Cause::RollFlush | Cause::SegmentWait | Cause::Discard))
            {
                let reason = format!("{reason}, perhaps only with small segments");
                return Some(
                    Finding::inconclusive(reason)
                        .advising("--set segment_bytes=64MiB and a larger --budget"),
                );
            }
            let advice =
                cause.map_or("a lower rate, a higher --p99 or another mode", Cause::advice);
            return Some(Finding::fails(reason).advising(advice));
        }
        if !self.tail.records.supports(1.0 - LATE_SHARE_MAX) {
            return Some(
                Finding::inconclusive("it had too few batches for a p99")
                    .advising(self.longer(2.0)),
            );
        }
        if decides(1.0) {
            return Some(Finding::holds(reason));
        }
        let scale = LONGER.into_iter().find(|scale| decides(*scale)).unwrap_or(f64::INFINITY);
        Some(
            Finding::inconclusive(format!("{reason}, in too few stalls to be sure"))
                .advising(self.longer(scale)),
        )
    }

    /// Why a failure may not be the cluster's.
    fn excuse(&self) -> Option<Finding> {
        // Neither a late driver nor a busy host explains that even the fastest record was late.
        if self.repeat.acknowledged.min_ns.is_some_and(|ns| !self.need.allows(ns as f64 / 1e6)) {
            return None;
        }
        if self.cell.differs_in("driver") || self.cause() == Some(Cause::Driver) {
            let finding = Finding::inconclusive("the load generator itself was late");
            return Some(finding.advising("more --driver-threads, or brokers on other --hosts"));
        }
        (disturbance(&self.repeat.contamination, true) > 1.0).then(|| {
            Finding::inconclusive("it fell short while other processes used the machine")
                .advising("stop them and repeat")
        })
    }

    fn longer(&self, scale: f64) -> String {
        match budget::for_verdict(self.need, scale * self.planned_s) {
            Some(budget) => format!("--budget {budget}"),
            None => "a wider margin: no budget decides a load so close to its limit".to_owned(),
        }
    }
}
