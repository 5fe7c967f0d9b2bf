//! Combines a run's outcome with the limits (bottlenecks) that explain it. The decision is made
//! once, and the summary, the reports and the capacity search all read it.

use super::evidence::Evidence;
use super::limits::{self, Limit, Recurs};
use super::outcome::{self, Reason};
use super::queues::{Lag, Queue, Remainder};
use super::shortfall::Shortfall;
use crate::analysis::results::stalls::Cause;
use crate::studies::shared::need::Outcome;
use crate::studies::shared::stored::Record;

#[derive(Clone, Debug, Default)]
pub(crate) struct Decision {
    pub(crate) outcome: Outcome,
    pub(crate) reason: Reason,
    /// The one or two bottlenecks that explain why the load was not sustained. Empty unless the run
    /// failed, or would have failed but for `excuse`.
    pub(crate) limits: Vec<&'static Limit>,
    pub(crate) sentence: Option<String>,
    pub(crate) remedy: Option<String>,
    /// The coarse class of the first bottleneck, under which the rounds at maximum throughput are
    /// counted.
    pub(crate) label: &'static str,
    /// The reason why a failure may not be the cluster's fault, if there is one. The outcome is
    /// then INCONCLUSIVE.
    pub(crate) excuse: Option<String>,
    /// What the records were observed to wait for. `None` if the run neither failed nor had a
    /// record over its latency limit.
    pub(crate) symptom: Option<String>,
    /// Whether another run is certain to hit the same bottleneck, however short this one was.
    is_certain: bool,
}

impl Decision {
    pub(crate) fn of(record: &Record, seen: &Evidence) -> Decision {
        let (outcome, reason) = outcome::of(seen);
        let without_limit = |outcome, reason| {
            let is_late =
                seen.lateness.as_ref().is_some_and(|lateness| lateness.late.share() > 0.0);
            let run = Shortfall { record, seen, reason: &Reason::LateShare };
            Decision {
                outcome,
                reason,
                symptom: is_late.then(|| run.symptom()),
                ..Decision::default()
            }
        };
        if outcome != Outcome::Fails {
            return without_limit(outcome, reason);
        }
        let run = &Shortfall { record, seen, reason: &reason };
        let limits = limits::of(run);
        let excuse = limits.iter().find_map(|row| (row.excuse)(run));
        // Records that ackmark could not send say nothing about the brokers' latency or backlog, so
        // name no bottleneck.
        if let Queue::Unclear(lag @ Lag::Remainder(Remainder::Unsent)) = seen.balance
            && run.is_of_producers()
            && seen.view.throttled_responses == 0
            && excuse.is_none()
        {
            return without_limit(Outcome::Inconclusive, Reason::Lag(lag));
        }
        // A single pause also makes a disk look slow, and the CPUs look busy as they catch up.
        // After one, such a bottleneck is not certain to recur.
        let has_paused = seen.standstill.is_some() || seen.write_back_pause_s >= 1.0;
        let sentences = limits.iter().map(|row| (row.sentence)(run));
        Decision {
            outcome: if excuse.is_some() { Outcome::Inconclusive } else { outcome },
            sentence: sentences.reduce(|first, second| format!("{first}. Second limit: {second}")),
            remedy: limits
                .iter()
                .map(|row| row.advice(run))
                .filter(|remedy| !remedy.is_empty())
                .reduce(joined),
            label: (limits[0].label)(run),
            symptom: Some((limits[0].symptom)(run)),
            is_certain: limits.iter().any(|row| match row.recurs {
                Recurs::Always => true,
                Recurs::Perhaps => false,
                Recurs::If(test) => !has_paused && test(run),
            }),
            excuse,
            limits,
            reason,
        }
    }

    /// Returns whether another run would hit the same bottleneck. `is_whole` says whether this was
    /// a full-length run.
    pub(crate) fn would_recur(&self, seen: &Evidence, is_whole: bool) -> bool {
        let may_last = self.limits.iter().any(|row| matches!(row.recurs, Recurs::If(_)));
        let has_lasted =
            may_last && seen.lateness.as_ref().is_some_and(|lateness| lateness.is_lasting);
        let comes_with_rolls = seen.shares.main_cause() == Some(Cause::RollFlush);
        self.is_certain || (is_whole && (has_lasted || comes_with_rolls))
    }

    /// Returns whether the load generator or its network may have held the load back.
    pub(crate) fn is_driver_bound(&self) -> bool {
        self.excuse.is_some() && self.limits.iter().any(|row| row.bounds_generator())
    }

    pub(crate) fn is_limited_by_producers(&self) -> bool {
        self.limits.iter().any(|row| row.is_of_producers())
    }

    /// Returns whether a control run without brokers would be informative: the load kept up but
    /// missed its p99, and the disk has bandwidth to spare.
    pub(crate) fn asks_for_control(&self, seen: &Evidence) -> bool {
        let is_only_late = self.outcome == Outcome::Fails && self.reason == Reason::LateShare;
        is_only_late && !seen.fills_drive && seen.read_wait().is_none()
    }
}

/// Joins two remedies into one step. If both begin with the same alternative, that is stated only
/// once.
fn joined(first: String, second: String) -> String {
    match second.split_once(", or ") {
        _ if first == second => first,
        Some((shared, rest)) if first.starts_with(shared) => format!("{first}, or {rest}"),
        _ => format!("{first}; {second}"),
    }
}
