//! The one rule by which a load holds: every record is accounted for, no queue that can be seen grew,
//! and the p99 is within its limit.

use super::LATE_SHARE_MAX;
use super::evidence::{Evidence, FewConsumers, Flaw};
use super::lateness::Lateness;
use super::queues::{Lag, Queue, Remainder};
use super::wait::Wait;
use super::windows::FewProducers;
use crate::analysis::results::stalls::Cause;
use crate::survey::existing::connections::ConnectionLimit;
use crate::survey::existing::harm::Sign;
use crate::survey::need::Outcome::{self, Fails, Holds, Inconclusive};

#[derive(Clone, Debug, PartialEq)]
pub(in crate::survey) struct Decision {
    pub(in crate::survey) outcome: Outcome,
    pub(in crate::survey) reason: Reason,
    /// Set if the load fell short, but perhaps not by the cluster's fault.
    pub(in crate::survey) doubt: Option<Doubt>,
}

#[derive(Clone, Debug, PartialEq)]
pub(in crate::survey) enum Reason {
    KeptUp,
    Flaw(Flaw),
    Lag(Lag),
    /// The share of the records over the limit decides.
    LateShare,
    FewBatches,
    FewStalls,
    UnmetRolls,
    SmallSegments,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::survey) enum Doubt {
    Driver,
    DriversMachine(Cause),
    Network,
    OtherProcesses,
    /// The number of producers was not the user's, and so many should be enough.
    FewProducers(u32),
    /// The consumers need this number of partitions for their distance.
    FewConsumers(u32),
    /// The load had fewer clients than planned, to keep within this limit.
    Connections(ConnectionLimit),
}

impl Decision {
    pub(in crate::survey) fn of(evidence: &Evidence) -> Decision {
        // Nothing excuses records that were acknowledged and then lost.
        if let Queue::Grew(lag @ Lag::Remainder(Remainder::WriteError | Remainder::Unsynced)) =
            evidence.balance
        {
            return Decision { outcome: Fails, reason: Reason::Lag(lag), doubt: None };
        }
        let flaw = evidence.flaw.clone().map(|flaw| (Inconclusive, Reason::Flaw(flaw)));
        if let Some((outcome, reason @ Reason::Flaw(Flaw::EndedEarly(_)))) = flaw {
            return Decision { outcome, reason, doubt: None };
        }
        // A quota allows a burst at first, so a longer run would only fall further behind.
        let of_queue = |queue, throttled: u64| match queue {
            Queue::Level | Queue::Unseen => None,
            Queue::Unclear(lag) if throttled == 0 => Some((Inconclusive, Reason::Lag(lag))),
            Queue::Unclear(lag) | Queue::Grew(lag) => Some((Fails, Reason::Lag(lag))),
        };
        let balance = of_queue(evidence.balance, 0);
        // Records that were refused, lost or without a connection look like a backlog.
        let explains_backlog = matches!(
            evidence.balance,
            Queue::Grew(Lag::Remainder(Remainder::Refused | Remainder::Unread))
                | Queue::Unclear(Lag::Remainder(Remainder::Unsent))
        ) && evidence.account.refused_records
            >= evidence.account.unanswered_records;
        // Among equal outcomes the last counts, since it explains those before it.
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
            return Decision {
                outcome: Inconclusive,
                reason: Reason::Flaw(stop.clone()),
                doubt: None,
            };
        }
        // Records that ackmark could not send are neither late nor a backlog of the brokers.
        if let Queue::Unclear(lag @ Lag::Remainder(Remainder::Unsent)) = evidence.balance
            && reason.is_of_producers()
            && evidence.view.throttled_responses == 0
            && doubt(evidence, &reason).is_none()
        {
            return Decision { outcome: Inconclusive, reason: Reason::Lag(lag), doubt: None };
        }
        let doubt = if outcome == Fails { doubt(evidence, &reason) } else { None };
        Decision { outcome: if doubt.is_some() { Inconclusive } else { outcome }, reason, doubt }
    }
}

impl Reason {
    fn is_of_producers(&self) -> bool {
        matches!(
            self,
            Reason::LateShare
                | Reason::Lag(Lag::Acknowledged(_) | Lag::Remainder(Remainder::Unanswered))
        )
    }

    pub(super) fn is_of_send_buffers(&self, evidence: &Evidence) -> bool {
        self.is_of_producers() && evidence.full_send_buffer_bytes.is_some()
    }

    /// Set if the producers' own connections explain it.
    pub(super) fn few_producers(&self, evidence: &Evidence) -> Option<FewProducers> {
        let is_drive_full = evidence.fills_drive || evidence.drive.has_grown();
        if self.is_of_producers() && !is_drive_full && !evidence.outside.is_driver_the_limit {
            evidence.few_producers
        } else {
            None
        }
    }

    /// The cause of the stalls behind it. One long pause also drops a follower, with no growing backlog.
    pub(super) fn stalls(&self, evidence: &Evidence) -> Option<Cause> {
        match self {
            Reason::Lag(Lag::LeftIsr) if evidence.long_stalls.is_some() => evidence.long_stalls,
            Reason::Lag(_) => {
                evidence.standstill.filter(|it| it.is_the_drives).map(|_| Cause::Device)
            }
            _ if evidence.read_wait().is_some() => None,
            _ => evidence.shares.main_cause(),
        }
    }
}

/// Whether a run that fell short for `reason` would have failed without being stopped for `sign`.
fn had_failed(evidence: &Evidence, reason: &Reason, sign: &Sign) -> bool {
    match reason {
        // The load's own connections may have been among those that were shut out.
        _ if matches!(sign, Sign::ShutOut { .. }) => false,
        Reason::Lag(Lag::LeftIsr) => true,
        Reason::Lag(_) => !evidence.is_only_disturbed,
        _ => evidence.lateness.as_ref().is_some_and(|it| {
            it.late.at_least(1.0) * evidence.measured_s > LATE_SHARE_MAX * evidence.planned_s
        }),
    }
}

fn of_lateness(evidence: &Evidence, lateness: &Lateness) -> (Outcome, Reason) {
    let late = &lateness.late;
    if late.at_least(1.0) > LATE_SHARE_MAX {
        let scale = evidence.rolls.as_ref().map_or(1.0, |rolls| rolls.scale);
        let comes_with_rolls = matches!(
            evidence.shares.main_cause(),
            Some(Cause::RollFlush | Cause::SegmentWait | Cause::Discard)
        );
        match comes_with_rolls && scale * late.share() <= LATE_SHARE_MAX {
            true => (Inconclusive, Reason::SmallSegments),
            false => (Fails, Reason::LateShare),
        }
    } else if lateness.p99_ms.is_none() {
        (Inconclusive, Reason::FewBatches)
    } else if late.at_most(1.0) > LATE_SHARE_MAX {
        (Inconclusive, Reason::FewStalls)
    } else if late.at_most(1.0) + lateness.unseen_share > LATE_SHARE_MAX {
        (Inconclusive, Reason::UnmetRolls)
    } else {
        (Holds, Reason::LateShare)
    }
}

/// Why a load that fell short for `reason` may not have been the cluster's failure.
fn doubt(evidence: &Evidence, reason: &Reason) -> Option<Doubt> {
    let Evidence { outside, view, wait, .. } = evidence;
    let stalls = reason.stalls(evidence);
    let is_behind = matches!(reason, Reason::Lag(_));
    let is_of_consumers = matches!(reason, Reason::Lag(Lag::Consumers(_)));
    if view.throttled_responses > 0 || (is_of_consumers && view.throttled_fetches > 0) {
        return None;
    }
    let has_hung = is_behind && evidence.standstill.is_some_and(|it| it.is_the_drives);
    if has_hung
        || matches!(reason, Reason::Lag(Lag::Remainder(Remainder::Refused | Remainder::Unread)))
    {
        return None;
    }
    if (is_of_consumers || (!is_behind && evidence.read_wait().is_some()))
        && let Some(few) = outside.few_consumers
    {
        return Some(match few {
            FewConsumers::Partitions(count) => Doubt::FewConsumers(count),
            FewConsumers::Limit(limit) => Doubt::Connections(limit),
        });
    }
    if reason.is_of_producers()
        && let Some(limit) = outside.producers_cut_by
    {
        return Some(Doubt::Connections(limit));
    }
    if reason.is_of_send_buffers(evidence) {
        return None;
    }
    if let Some(few) = reason.few_producers(evidence) {
        return (!few.are_the_users).then_some(Doubt::FewProducers(few.enough));
    }
    if is_behind && outside.is_in_transit && view.leader_changes.is_empty() {
        return Some(Doubt::Network);
    }
    if outside.is_always_late {
        return None;
    }
    if evidence.fills_drive {
        return outside.others_wrote.then_some(Doubt::OtherProcesses);
    }
    // Behind a full window the driver is late because the brokers are.
    let was_free = *wait != Some(Wait::Window);
    let has_stalled = evidence.shares.main_cause() == Some(Cause::Driver);
    if outside.is_driver_the_limit || (was_free && has_stalled) {
        return Some(Doubt::Driver);
    }
    // Only the driver's machine is watched then, so a stall with a known cause began there.
    if !evidence.system.profile().shows_machine {
        return stalls
            .filter(|cause| was_free && *cause != Cause::Unknown)
            .map(Doubt::DriversMachine);
    }
    if !is_behind && evidence.read_wait().is_some() {
        return (outside.others_used_cpu && evidence.usage.are_cpus_crowded())
            .then_some(Doubt::OtherProcesses);
    }
    // Other processes excuse only the waits that they can have caused.
    let is_excused = match stalls {
        Some(cause @ (Cause::MachinePaused | Cause::Memory)) => {
            return outside.is_on_hosts.then_some(Doubt::DriversMachine(cause));
        }
        Some(Cause::OtherWriter) => true,
        Some(Cause::BrokerStopped | Cause::FileSystemFrozen) => false,
        Some(Cause::CpuContention | Cause::CpuQuota | Cause::BrokerBusy) => outside.others_used_cpu,
        None if is_behind => {
            let had_cpus = evidence.standstill.is_some_and(|it| it.had_cpus);
            outside.others_wrote || (outside.others_used_cpu && !had_cpus)
        }
        None if matches!(wait, Some(Wait::Distance | Wait::Linger)) => false,
        None | Some(Cause::Unknown) => {
            outside.others_wrote || (outside.others_used_cpu && !outside.is_disk_bound)
        }
        Some(_) => outside.others_wrote,
    };
    is_excused.then_some(Doubt::OtherProcesses)
}
