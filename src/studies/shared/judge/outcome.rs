//! Decides whether a load holds. It does if the run was as requested, every record is accounted
//! for, no observable backlog grew, and the p99 is confidently within its limit.

use super::LATE_FRACTION_MAX;
use super::evidence::{Evidence, Flaw};
use super::lateness::Lateness;
use super::queues::{Lag, Queue, Remainder};
use crate::analysis::results::stalls::Cause;
use crate::studies::drive::harm::Sign;
use crate::studies::shared::need::Outcome::{self, Fails, Holds, Inconclusive};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Reason {
    #[default]
    KeptUp,
    Flaw(Flaw),
    Lag(Lag),
    /// The outcome follows from the fraction of records that exceeded the latency limit.
    LateShare,
    FewBatches,
    FewStalls,
    UnmetRolls,
    SmallSegments,
}

/// Returns the outcome of the run and its reason, without regard to whose fault a failure is.
pub(super) fn of(evidence: &Evidence) -> (Outcome, Reason) {
    // Acknowledged records that were not stored are a failure, whatever else happened.
    if let Queue::Grew(lag @ Lag::Remainder(Remainder::WriteError | Remainder::Unsynced)) =
        evidence.balance
    {
        return (Fails, Reason::Lag(lag));
    }
    let flaw = evidence.flaw.clone().map(|flaw| (Inconclusive, Reason::Flaw(flaw)));
    if let Some(ended @ (_, Reason::Flaw(Flaw::EndedEarly(_)))) = flaw {
        return ended;
    }
    // A quota allows a burst at first, so a throttled client would only fall further behind in a
    // longer run. A backlog that would otherwise be inconclusive therefore fails.
    let of_queue = |queue, throttled: u64| match queue {
        Queue::Level | Queue::Unseen => None,
        Queue::Unclear(lag) if throttled == 0 => Some((Inconclusive, Reason::Lag(lag))),
        Queue::Unclear(lag) | Queue::Grew(lag) => Some((Fails, Reason::Lag(lag))),
    };
    let balance = of_queue(evidence.balance, 0);
    // Records that were refused, lost or never sent also look like a backlog, and are then the
    // better explanation.
    let is_undelivered = matches!(
        evidence.balance,
        Queue::Grew(Lag::Remainder(Remainder::Refused | Remainder::Unread))
            | Queue::Unclear(Lag::Remainder(Remainder::Unsent))
    );
    let account = &evidence.account;
    let explains_backlog = is_undelivered && account.refused_records >= account.unanswered_records;
    // Among checks with the same outcome, the last in this list is reported. The list goes from
    // symptoms to causes: a backlog at the producers, for example, explains late records.
    let checks = [
        evidence.lateness.as_ref().map(|lateness| of_lateness(evidence, lateness)),
        flaw,
        balance.clone(),
        of_queue(evidence.consumers, evidence.view.throttled_fetches),
        of_queue(evidence.drive, 0),
        of_queue(evidence.followers, 0),
        of_queue(evidence.producers, evidence.view.throttled_responses),
        balance.filter(|_| explains_backlog),
    ];
    let worst = checks.into_iter().flatten().max_by_key(|(outcome, _)| *outcome);
    let (outcome, reason) = worst.unwrap_or((Holds, Reason::KeptUp));
    if let Some(stop @ Flaw::Stopped(sign)) = &evidence.flaw
        && !(outcome == Fails && had_failed(evidence, &reason, sign))
    {
        return (Inconclusive, Reason::Flaw(stop.clone()));
    }
    (outcome, reason)
}

/// Returns whether a run that failed for `reason` would also have failed if it had not been stopped
/// for `sign`.
fn had_failed(evidence: &Evidence, reason: &Reason, sign: &Sign) -> bool {
    match reason {
        // The load's own connections may have been among those that were not accepted or reached
        // the wrong broker.
        _ if matches!(sign, Sign::ShutOut { .. } | Sign::Misrouted { .. }) => false,
        // The brokers refuse records and stop replicating once the topic is gone.
        _ if *sign == Sign::TopicDeleted => false,
        Reason::Lag(Lag::LeftIsr) => true,
        Reason::Lag(_) => !evidence.is_only_disturbed,
        _ => evidence.lateness.as_ref().is_some_and(|lateness| {
            lateness.late.at_least(1.0) * evidence.measured_s
                > LATE_FRACTION_MAX * evidence.planned_s
        }),
    }
}

fn of_lateness(evidence: &Evidence, lateness: &Lateness) -> (Outcome, Reason) {
    let late = &lateness.late;
    if late.at_least(1.0) > LATE_FRACTION_MAX {
        let scale = evidence.rolls.as_ref().map_or(1.0, |rolls| rolls.scale);
        let comes_with_rolls = matches!(
            evidence.shares.main_cause(),
            Some(Cause::RollFlush | Cause::SegmentWait | Cause::Discard)
        );
        match comes_with_rolls && scale * late.share() <= LATE_FRACTION_MAX {
            true => (Inconclusive, Reason::SmallSegments),
            false => (Fails, Reason::LateShare),
        }
    } else if lateness.p99_ms.is_none() {
        (Inconclusive, Reason::FewBatches)
    } else if late.at_most(1.0) > LATE_FRACTION_MAX {
        (Inconclusive, Reason::FewStalls)
    } else if late.at_most(1.0) + lateness.unseen_share > LATE_FRACTION_MAX {
        (Inconclusive, Reason::UnmetRolls)
    } else {
        (Holds, Reason::LateShare)
    }
}
