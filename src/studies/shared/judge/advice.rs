//! Derives what the user should try after a verdict, and whether that is known to be enough.

use super::decision::Decision;
use super::evidence::{Evidence, Flaw};
use super::limits::FOR_IGNORED_SYNCS;
use super::outcome::Reason;
use super::queues::{Lag, Queue, Remainder};
use super::shortfall::Shortfall;
use super::{LATE_FRACTION_MAX, MARGIN};
use crate::analysis::results::schema::StatusReason;
use crate::analysis::results::stalls::Cause;
use crate::studies::shared::budget::max_write;
use crate::studies::shared::need::{Outcome, RECORDS_PER_S_MIN};
use crate::studies::shared::plan::two_digits;
use crate::studies::shared::rolls::Rolls;
use crate::studies::shared::stored::Record;

/// The safety factor in advice on a rate, when there is no latency limit. Verdicts are reliably
/// decided for loads at least 25 % below the system's limit.
const RATE_MARGIN: f64 = 1.0 / 0.75;
/// The highest limit, in milliseconds, that `--p99` accepts.
pub(crate) const LIMIT_MS_MAX: f64 = 4_000.0;
/// The multiples of an inconclusive run's length that are considered, to find the shortest that
/// would decide the verdict.
const LONGER: [f64; 7] = [1.5, 2.0, 3.0, 5.0, 10.0, 20.0, 40.0];

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    /// A remedy that has no variant of its own, as the text that the user sees.
    Remedy(String),
    Fast,
    /// A lower `--need`, in bytes per second.
    Need(f64),
    /// A higher `--p99` limit, in milliseconds.
    Limit(f64),
    EndToEndLimit(f64),
    /// A longer run, of this many seconds.
    Run(f64),
    /// More free disk space, so that the segments can have their full size.
    Space,
}

/// Whether a change makes a failed load hold.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Effect {
    /// The failed run's own measurements show that the change is enough.
    Enough,
    /// A run with the change had this outcome and length in seconds.
    Tried(Outcome, f64),
    /// Even with the change, this fraction of the records would still exceed the latency limit.
    Leaves(f64),
    /// Even without the machine's pauses, the p99 would be this many milliseconds.
    LeavesP99(f64),
    Untested,
}

/// The outcomes of the runs that tested a failed verdict's advice.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Trials {
    pub(crate) fast: Option<Effect>,
    /// The lighter load that was tried, in bytes per second, and its outcome.
    pub(crate) lowered: Option<(f64, Effect)>,
}

impl Effect {
    pub(crate) fn falls_short(self) -> bool {
        matches!(self, Effect::Tried(Outcome::Fails, _) | Effect::Leaves(_) | Effect::LeavesP99(_))
    }

    pub(crate) fn is_enough(self) -> bool {
        matches!(self, Effect::Enough | Effect::Tried(Outcome::Holds, _))
    }
}

/// Returns the change that would decide an inconclusive run, if one is known.
pub(crate) fn to_decide(evidence: &Evidence, decision: &Decision) -> Option<Change> {
    let remedy = |words: &str| Some(Change::Remedy(words.to_owned()));
    if decision.excuse.is_some() {
        return remedy(decision.remedy.as_deref()?);
    }
    let rolls = evidence.rolls.as_ref();
    let for_rolls = rolls.map_or(0.0, Rolls::sufficient_run_s) / evidence.planned_s;
    let scale = match &decision.reason {
        Reason::Flaw(Flaw::Stopped(sign)) => return remedy(&sign.advice()),
        Reason::Flaw(Flaw::EndedEarly(StatusReason::WriteCap)) => {
            let factor = RATE_MARGIN * evidence.planned_s / evidence.measured_s.max(1.0);
            return remedy(&max_write(factor * evidence.write_bytes_max?));
        }
        Reason::Lag(Lag::SharedDrive(..)) => {
            return remedy("stop the other writers, or give the brokers a drive of their own");
        }
        Reason::Lag(Lag::Interrupted) => return remedy("repeat, and let the write-back finish"),
        Reason::Lag(Lag::Remainder(Remainder::Unsynced)) => return remedy(FOR_IGNORED_SYNCS),
        Reason::Lag(Lag::Remainder(Remainder::Unsent)) => {
            return remedy("check the brokers' connection limits, or use fewer --producers");
        }
        Reason::Flaw(Flaw::EndedEarly(_)) => {
            return remedy("remove what ended the run, and repeat");
        }
        Reason::Flaw(Flaw::Differs(open)) => return remedy(&open.advice()),
        Reason::Flaw(Flaw::NotInMode(_)) => {
            return remedy("let the topic policy accept flush.messages, or leave out --durability");
        }
        Reason::Flaw(Flaw::Unread) => {
            return remedy("let this login read the topic, or leave out --end-to-end-p99");
        }
        Reason::Flaw(Flaw::Untimed) => {
            return remedy(
                "repeat with a larger --budget or more --producers, so that each share writes to more partitions",
            );
        }
        Reason::Lag(Lag::Followers) if evidence.consumers == Queue::Unseen => {
            return remedy("repeat with a subscription, whose reads show what the followers have");
        }
        Reason::Lag(Lag::OutOfSync) => return remedy("repeat once all replicas are in sync"),
        Reason::KeptUp | Reason::LateShare | Reason::Flaw(Flaw::Brief(_)) => {
            return None;
        }
        Reason::Lag(Lag::Unwritten) => return remedy("--set retention_bytes=-1"),
        Reason::SmallSegments => return Some(Change::Space),
        Reason::UnmetRolls if rolls.is_some_and(Rolls::is_shrunken) => return Some(Change::Space),
        Reason::UnmetRolls => for_rolls.max(2.0),
        Reason::Lag(Lag::Slowdown) => 3.0,
        Reason::Lag(_) => 2.0,
        Reason::FewBatches => (evidence.run_s_min / evidence.planned_s).max(2.0),
        Reason::FewStalls => {
            let lateness = evidence.lateness.as_ref()?;
            let late = &lateness.late;
            let unseen = lateness.unseen_share;
            let decides = |scale: &f64| {
                late.at_most(*scale) <= LATE_FRACTION_MAX
                    || late.at_least(*scale) > LATE_FRACTION_MAX
            };
            let scale = LONGER.into_iter().find(decides).unwrap_or(f64::INFINITY);
            let needs_rolls = late.share() + unseen > LATE_FRACTION_MAX && unseen > late.share();
            if needs_rolls { scale.max(for_rolls) } else { scale }
        }
    };
    Some(Change::Run(scale * evidence.planned_s))
}

/// Returns the changes that may make a failed load hold, each with what is known of its effect.
pub(crate) fn to_hold(
    record: &Record,
    evidence: &Evidence,
    decision: &Decision,
    trials: Trials,
) -> Vec<(Change, Effect)> {
    let run = &Shortfall { record, seen: evidence, reason: &decision.reason };
    let limits = &decision.limits;
    let ignores_load = limits.iter().any(|row| (row.ignores_load)(run));
    // The effect can be predicted only if the bottleneck is a single cause of stalls. More CPUs or
    // a faster disk would shorten every wait.
    let effect = match (run.stalls(), &limits[..]) {
        (Some(cause), [row]) if row.name == cause.name() => without(evidence, cause),
        _ => Effect::Untested,
    };
    let mut advice: Vec<_> =
        decision.remedy.clone().map(|words| (Change::Remedy(words), effect)).into_iter().collect();
    let may_be_faster = evidence.system.profile().has_own_brokers && !record.is_fast();
    if may_be_faster && !run.is_of_reads() && limits.iter().any(|row| row.is_eased_by_fast) {
        advice.push((Change::Fast, trials.fast.unwrap_or(Effect::Untested)));
    }
    let queues = evidence.queues();
    let keeps_up = queues.iter().all(|queue| queue.lag().is_none());
    if !ignores_load {
        // A lower rate is known to be enough only if throughput was the problem. The latency of a
        // lighter load cannot be predicted.
        let is_of_rate =
            evidence.lateness.is_none() && !run.is_of_reads() && run.stalls().is_none();
        let is_measured = match evidence.sustained {
            Some(limit) => evidence.fills_drive || !limit.is_of_requests(),
            None => evidence.producers.has_grown() && evidence.view.throttled_responses == 0,
        };
        let is_known = is_of_rate && is_measured && !decision.is_limited_by_producers();
        let (margin, effect) =
            if is_known { (RATE_MARGIN, Effect::Enough) } else { (MARGIN, Effect::Untested) };
        advice.push(
            match (trials.lowered, lower_need(record, evidence.carried_bytes_per_s / margin)) {
                (Some((tried, effect)), _) => (Change::Need(tried), effect),
                (None, change @ Change::Need(_)) => (change, effect),
                (None, change) => (change, Effect::Untested),
            },
        );
    }
    if let Some(p99_ms) = evidence.lateness.as_ref().and_then(|lateness| lateness.p99_ms)
        && MARGIN * p99_ms <= LIMIT_MS_MAX
        && !evidence.fills_drive
        && keeps_up
        && !advice.iter().any(|(_, effect)| effect.is_enough())
    {
        let is_end_to_end =
            evidence.lateness.as_ref().is_some_and(|lateness| lateness.is_end_to_end);
        let limit = if is_end_to_end { Change::EndToEndLimit } else { Change::Limit };
        advice.push((limit(MARGIN * p99_ms), Effect::Untested));
    }
    advice
}

/// Advises a load of at most `bytes_per_s`. If that is less than `--need` accepts, advises reading
/// the brokers' logs instead.
pub(crate) fn lower_need(record: &Record, bytes_per_s: f64) -> Change {
    let record_bytes = f64::from(record.record_bytes());
    if bytes_per_s < RECORDS_PER_S_MIN * record_bytes {
        Change::Remedy(
            "read the brokers' logs, since almost nothing got through by the end of the run"
                .to_owned(),
        )
    } else {
        let unit = if bytes_per_s < 1e5 { record_bytes } else { 1e3 };
        Change::Need(unit * f64::from(two_digits(bytes_per_s / unit)))
    }
}

/// Predicts how many records would still exceed the limit if the cause of these `stalls` were
/// removed.
fn without(evidence: &Evidence, stalls: Cause) -> Effect {
    let Some(lateness) = &evidence.lateness else {
        return Effect::Untested;
    };
    let unpaused_ms = evidence.pauses.and_then(|cost| cost.p99_ns).map(|[_, ns]| ns as f64 / 1e6);
    let own = evidence.shares.0.iter().find(|(other, _)| *other == stalls);
    let left = lateness.late.share() * (1.0 - own.map_or(0.0, |(_, share)| *share));
    let is_removable =
        matches!(stalls, Cause::BrokerStopped | Cause::FileSystemFrozen | Cause::MachinePaused);
    match unpaused_ms {
        Some(ms) if stalls == Cause::MachinePaused && ms > lateness.limit_ms => {
            Effect::LeavesP99(ms)
        }
        _ if left > LATE_FRACTION_MAX => Effect::Leaves(left),
        // Only a stopped broker, a frozen file system or a paused machine can be cured completely.
        // The remedy for any other cause merely reduces the stalls.
        _ if is_removable && MARGIN * left <= LATE_FRACTION_MAX => Effect::Enough,
        _ => Effect::Untested,
    }
}
