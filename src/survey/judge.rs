//! Judges one unbroken run of the needed load.
//!
//! Each check gives a finding, and the worst one is the verdict. A failure that the survey may have
//! caused itself counts as inconclusive.

use std::time::Duration;

use super::bottleneck::{Bottleneck, Wait};
use super::budget::{self, VERDICT_S_MIN, warm_up_s};
use super::findings::brokers::{LateBrokers, culprit};
use super::need::{Finding, Need, Outcome};
use super::plan::REPLICAS;
use super::rolls::{Rolls, has_journal, is_zero_filled};
use super::segments;
use super::stored::Record;
use super::summary::number;
use super::system::System;
use super::tail::{Tail, records_by_second};
use crate::results::observed::keeps_up;
use crate::results::schema::{Cell, Repeat, Status};
use crate::results::stalls::{Cause, Shares};
use crate::types::DurabilityMode;

/// Derived: a p99 is within its limit if at most this share of the records exceeds it.
pub(super) const LATE_SHARE_MAX: f64 = 0.01;
/// A smaller backlog, in seconds of load, may be a passing stall. Fitted on a virtual disk.
pub(super) const BACKLOG_S_MIN: f64 = 0.5;
/// Write-back has fallen behind if so much more of the run's length is needed to finish it. The
/// value is a convention.
const WRITE_BACK_SHARE_MAX: f64 = 0.05;
/// With fewer device bytes per byte appended, retention deleted records before they were written.
/// The value is a convention.
pub(super) const ON_DISK_SHARE_MIN: f64 = 0.9;
/// The multiples of a run's length that are tried in the search for one that would decide.
const LONGER: [f64; 7] = [1.5, 2.0, 3.0, 5.0, 10.0, 20.0, 40.0];
/// A drive is full from this share of its probed speed on. Derived: that speed is known within
/// 10 %.
const FULL_SHARE: f64 = 0.9;

pub(super) struct Run<'a> {
    pub(super) need: &'a Need,
    pub(super) record: &'a Record,
    pub(super) cell: &'a Cell,
    pub(super) repeat: &'a Repeat,
    pub(super) tail: Tail<'a>,
    pub(super) planned_s: f64,
    pub(super) is_on_hosts: bool,
    /// `None` on an existing cluster, whose drives and segments are not known.
    pub(super) rolls: Option<Rolls>,
    /// What the records around the p99 mostly waited for.
    pub(super) wait: Option<Wait>,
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
            self.durability(),
            self.write_back(),
            self.replicas(),
            self.rate(),
        ];
        match checks.into_iter().flatten().max_by_key(|finding| finding.outcome) {
            // A quota allows a burst at first, so a longer run would only fall further behind.
            Some(finding)
                if finding.outcome != Outcome::Holds
                    && self.bottleneck() == Some(Bottleneck::Quota)
                    && (finding.outcome == Outcome::Fails || self.rate().is_some()) =>
            {
                Finding::fails(finding.reason).advising(self.advice())
            }
            Some(finding) if finding.outcome == Outcome::Fails => {
                self.excuse().unwrap_or_else(|| finding.advising(self.advice()))
            }
            finding => finding.unwrap_or_else(|| Finding::holds("it keeps up")),
        }
    }

    /// What made most of the late records late; `None` if they were in no stall.
    pub(super) fn cause(&self) -> Option<Cause> {
        self.shares()?.main_cause()
    }

    pub(super) fn shares(&self) -> Option<Shares> {
        self.cell.shares_of_late(Duration::try_from_secs_f64(self.need.p99_ms? / 1e3).ok()?)
    }

    /// Why the run fell behind or had late records; `None` if it did neither.
    pub(super) fn bottleneck(&self) -> Option<Bottleneck> {
        let fails = |check: Option<Finding>| {
            self.repeat.status == Status::Complete
                && check.is_some_and(|finding| finding.outcome == Outcome::Fails)
        };
        let is_behind = fails(self.rate()) || fails(self.replicas());
        let is_late = self.need.p99_ms.is_some_and(|ms| self.tail.records.share_above(ms) > 0.0);
        // One long pause also drops a follower, although no backlog grows.
        let pause = self
            .cell
            .cause_of_late(Duration::from_secs_f64(BACKLOG_S_MIN))
            .filter(|_| self.has_shrunk());
        let is_throttled = self.cell.client_view().is_some_and(|view| view.throttled_responses > 0);
        if is_throttled && (is_late || self.rate().is_some()) {
            Some(Bottleneck::Quota)
        } else if is_behind && self.has_failed_over() {
            Some(Bottleneck::Failover)
        } else if is_behind && self.is_mostly_in_transit() {
            Some(Bottleneck::Network)
        } else if fails(self.write_back()) || ((is_behind || is_late) && self.fills_drive()) {
            Some(Bottleneck::Bandwidth)
        } else if let Some(cause) = pause.filter(|_| !fails(self.rate())) {
            Some(Bottleneck::Stalls(cause))
        } else if is_behind {
            // Behind a full window every send is late, whatever holds the brokers up.
            Some(Bottleneck::Backlog(self.wait.filter(|wait| *wait != Wait::LateSends)))
        } else {
            is_late.then(|| {
                self.cause().map_or(Bottleneck::UsualLatency(self.wait), Bottleneck::Stalls)
            })
        }
    }

    /// A cluster that the survey started loses a leader only to the load, which is then the cause.
    fn has_failed_over(&self) -> bool {
        self.need.system == System::Existing
            && self.cell.client_view().is_some_and(|view| !view.leader_changes.is_empty())
    }

    /// By Little's law, the bytes in transit over their rate are the time that a request takes to
    /// reach its broker.
    fn is_mostly_in_transit(&self) -> bool {
        let bytes = self.cell.client_view().and_then(|view| view.transit_bytes);
        let bytes_per_s = self.repeat.achieved_per_s * f64::from(self.need.record_bytes);
        let both = bytes.zip(self.cell.latency.acknowledged_service.mean_ns);
        self.need.system == System::Existing
            && self.cell.differs_in("mode")
            && both.is_some_and(|(bytes, request_ns)| bytes / bytes_per_s >= request_ns / 1e9 / 2.0)
    }

    pub(super) fn late_brokers(&self) -> Option<LateBrokers> {
        LateBrokers::of(&self.cell.client_view()?.leaders)
    }

    /// What the drive writes for each replica, after any lasting slowdown.
    fn drive_bytes_per_s(&self) -> f64 {
        let slowdown = self.record.drive.slowdown().filter(|slowdown| !slowdown.has_recovered);
        slowdown
            .map(|slowdown| slowdown.to_bytes_per_s)
            .or(self.record.disk_speed())
            .unwrap_or(f64::INFINITY)
    }

    /// A journal and zero-filling write every byte twice. Padding does not count, because it shrinks as
    /// commit groups grow.
    fn writes_per_byte(&self) -> f64 {
        1.0 + f64::from(u8::from(has_journal(self.cell)) + u8::from(is_zero_filled(self.cell)))
    }

    fn fills_drive(&self) -> bool {
        self.writes_per_byte() * self.need.bytes_per_s >= FULL_SHARE * self.drive_bytes_per_s()
    }

    fn advice(&self) -> String {
        let acknowledged = self.repeat.achieved_per_s * f64::from(self.need.record_bytes);
        let carried = acknowledged.min(self.drive_bytes_per_s() / self.writes_per_byte());
        let mut bottleneck = self.bottleneck().unwrap_or(Bottleneck::Bandwidth);
        // The advice for these causes names settings that only ackmark's brokers have.
        if self.cell.client_view().is_some()
            && matches!(bottleneck, Bottleneck::Stalls(Cause::BrokerBusy | Cause::FileSystem))
        {
            bottleneck = Bottleneck::Stalls(Cause::Unknown);
        }
        if self.need.system == System::Existing
            && let Some(culprit) = self.cell.client_view().and_then(culprit)
        {
            return culprit.advice();
        }
        bottleneck.advice(self.record, carried, self.tail.records.quantile_ms(1.0 - LATE_SHARE_MAX))
    }

    fn length(&self) -> Option<Finding> {
        let decides = self.need.is_decided_by(&self.cell.factors.durability);
        (!decides || self.planned_s < VERDICT_S_MIN).then(|| {
            Finding::inconclusive(format!("it had only a brief look of {} s", self.planned_s))
        })
    }

    /// A cluster may refuse the topic settings that make it sync.
    fn durability(&self) -> Option<Finding> {
        let asked = &self.cell.factors.durability;
        (asked != DurabilityMode::PageCache.name() && self.cell.differs_in("durability"))
            .then(|| Finding::inconclusive(format!("its topic did not run with {asked}")))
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
            return Some(Finding::fails(reason));
        }
        let waiting_s = (1.0 - share) * repeat.measured_s;
        (has_grown || (!keeps_up(share) && waiting_s > tolerated_s)).then(|| {
            let reason = format!("it ended {} s behind the load", number(waiting_s));
            Finding::inconclusive(reason).advising(self.longer(2.0))
        })
    }

    fn has_shrunk(&self) -> bool {
        self.cell.isr.iter().flat_map(|isr| &isr.partitions).any(|partition| partition.shrinks > 0)
            || self.cell.client_view().is_some_and(|view| !view.isr_shrinks.is_empty())
    }

    /// Under `acks=1` producers do not feel followers that fall behind, and under `acks=all` not
    /// once the leader has dropped them.
    fn replicas(&self) -> Option<Finding> {
        let Run { cell, repeat, .. } = self;
        if self.has_shrunk() {
            return Some(Finding::fails("a follower fell out of the ISR"));
        }
        if cell.differs_in("replication_factor") {
            return Some(Finding::inconclusive("not all replicas were in sync at the end"));
        }
        let seconds = |ns: Option<&u64>| ns.map(|ns| *ns as f64 / 1e9);
        let last_s = seconds(cell.periods.last().and_then(|period| period.consumed.ns.get("p50")));
        let is_behind = repeat.counts.consumed_records < repeat.counts.acknowledged_records
            || last_s.is_some_and(|seconds| seconds > BACKLOG_S_MIN);
        if self.need.acks != "1" || !is_behind {
            return None;
        }
        // Other brokers do not report when they commit, and a consumer can be late by itself.
        let commit_s = seconds(repeat.committed.percentiles_ns.get("p50"))
            .filter(|_| cell.client_view().is_none())
            .unwrap_or(0.0);
        Some(match cell.differs_in("followers") || commit_s > 2.0 * BACKLOG_S_MIN {
            true => Finding::fails("the followers fell behind, and consumers with them"),
            false => Finding::inconclusive("the followers were not seen to keep up")
                .advising(self.longer(2.0)),
        })
    }

    /// The page cache takes more than the disk for as long as memory lasts.
    fn write_back(&self) -> Option<Finding> {
        let left_s = self
            .record
            .write_back_of(self.cell)
            .filter(|_| self.cell.factors.durability == DurabilityMode::PageCache.name())?;
        // The active segments are dirty in any case. A disk that just keeps up takes as long to
        // write them as they took to fill.
        let active_bytes =
            self.rolls.as_ref()?.segment_bytes as f64 * f64::from(self.cell.factors.partitions);
        let load_s = self.planned_s + warm_up_s(self.planned_s);
        let usual_s = (active_bytes / self.need.bytes_per_s).min(load_s) + BACKLOG_S_MIN;
        let is_beyond = self.need.bytes_per_s > self.record.drive.fastest_bytes_per_s();
        if left_s > usual_s + WRITE_BACK_SHARE_MAX * self.planned_s {
            let reason = format!("its write-back ended {} s after the load", number(left_s));
            return Some(Finding::fails(reason));
        }
        let on_disk =
            self.cell.storage.as_ref().and_then(|storage| storage.device_bytes_per_replicated_byte);
        let reason = "the page cache took more than the disk was seen to write";
        match (is_beyond, on_disk.is_some_and(|share| share < ON_DISK_SHARE_MIN)) {
            (true, true) => Some(Finding::fails(reason)),
            (false, false) => None,
            (true, false) => Some(Finding::inconclusive(reason).advising(self.longer(2.0))),
            (false, true) => {
                Some(Finding::inconclusive(reason).advising("--set retention_bytes=-1"))
            }
        }
    }

    fn drive(&self) -> Option<Finding> {
        self.record
            .drive
            .slowdown()
            .filter(|slowdown| slowdown.to_bytes_per_s < self.need.bytes_per_s)?;
        Some(
            Finding::inconclusive("the drive later became too slow for it")
                .advising(self.longer(3.0)),
        )
    }

    fn latency(&self) -> Option<Finding> {
        let limit_ms = self.need.p99_ms?;
        let (late, rolls) = (self.tail.late(limit_ms), self.rolls.as_ref());
        let decides = |scale: f64| {
            late.at_most(scale) <= LATE_SHARE_MAX || late.at_least(scale) > LATE_SHARE_MAX
        };
        let reason = match late.share() {
            0.0 => format!("no record took over {limit_ms} ms"),
            share => format!("{} % of the records took over {limit_ms} ms", number(100.0 * share)),
        };
        if late.at_least(1.0) > LATE_SHARE_MAX {
            let has_more_rolls = rolls.map_or(1.0, |rolls| rolls.scale) * late.share()
                <= LATE_SHARE_MAX
                && matches!(
                    self.cause(),
                    Some(Cause::RollFlush | Cause::SegmentWait | Cause::Discard)
                );
            return Some(match has_more_rolls {
                true => {
                    Finding::inconclusive(format!("{reason}, perhaps only with small segments"))
                        .advising(self.more_space())
                }
                false => Finding::fails(reason),
            });
        }
        if !self.tail.records.supports(1.0 - LATE_SHARE_MAX) {
            return Some(
                Finding::inconclusive("it had too few batches for a p99")
                    .advising(self.longer(2.0)),
            );
        }
        let unseen = rolls.map_or(0.0, |rolls| rolls.unseen_late_share(limit_ms));
        if late.at_most(1.0) + unseen <= LATE_SHARE_MAX {
            return Some(Finding::holds(reason));
        }
        let for_rolls = rolls.map_or(0.0, Rolls::sufficient_run_s) / self.planned_s;
        if decides(1.0) {
            let reason = format!(
                "{reason}, but segment rolls may make {} % more late",
                number(100.0 * unseen)
            );
            return Some(Finding::inconclusive(reason).advising(
                match rolls.is_some_and(Rolls::is_shrunken) {
                    true => self.more_space(),
                    false => self.longer(for_rolls.max(2.0)),
                },
            ));
        }
        let scale = LONGER.into_iter().find(|scale| decides(*scale)).unwrap_or(f64::INFINITY);
        let scale = if late.share() + unseen > LATE_SHARE_MAX && unseen > late.share() {
            scale.max(for_rolls)
        } else {
            scale
        };
        Some(
            Finding::inconclusive(format!("{reason}, in too few stalls to be sure"))
                .advising(self.longer(scale)),
        )
    }

    fn more_space(&self) -> String {
        let logs = REPLICAS * self.cell.factors.partitions * self.need.runs() as u32;
        let bytes = segments::free_bytes_needed(self.record, logs);
        format!("a volume with {} GB free, for segments of full size", (bytes / 1e9).ceil())
    }

    fn longer(&self, scale: f64) -> String {
        budget::flags_for_run(self.record, self.need, scale * self.planned_s).unwrap_or_else(|| {
            "a wider margin: no budget decides a load so close to its limit".to_owned()
        })
    }
}
