//! Why the needed load fell short, or had records over its limit.

use super::evidence::{Evidence, QuotaKind};
use super::outcome::{Decision, Doubt, Reason};
use super::queues::{Lag, Remainder};
use super::wait::Wait;
use crate::analysis::results::stalls::Cause;
use crate::survey::need::Outcome;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::survey) enum Bottleneck {
    /// The replicas need all that their drive writes, or more.
    Bandwidth,
    /// The drive completes no more requests, although they are small.
    Requests,
    ProduceQuota(QuotaKind),
    FetchQuota,
    Consumers,
    /// The producers' windows were full although the load hardly slowed the brokers down.
    Producers,
    /// The load fell behind while its requests were mostly on their way to the brokers.
    Network,
    /// An existing cluster fell behind in a run in which partitions changed their leader.
    Failover,
    /// Records were refused, lost or not stored.
    Loss(Remainder),
    /// The records were acknowledged in time, and reached the consumers late.
    LateReads,
    /// The cluster fell behind although the drive has bandwidth left.
    Backlog(Option<Wait>),
    /// Most records over the limit were in stalls of this cause.
    Stalls(Cause),
    /// Most of them were in no stall.
    UsualLatency(Option<Wait>),
}

impl Bottleneck {
    /// `None` if the run neither fell behind nor had a record over its limit.
    pub(in crate::survey) fn of(evidence: &Evidence, decision: &Decision) -> Option<Bottleneck> {
        let Evidence { view, wait, .. } = evidence;
        // A sync's time includes that of its thread on a run queue, so only a control can accuse the drive.
        let is_queued = *wait == Some(Wait::Disk)
            && evidence.usage.are_cpus_crowded()
            && !evidence.is_slow_when_idle()
            && !evidence.is_drive_at_fault();
        let usual_wait = if is_queued { Some(Wait::Cpu) } else { *wait };
        let of_latency = |stalls: Option<Cause>| {
            stalls.map_or(Bottleneck::UsualLatency(usual_wait), Bottleneck::Stalls)
        };
        if decision.outcome != Outcome::Fails && decision.doubt.is_none() {
            let is_late = evidence.lateness.as_ref()?.late.share() > 0.0;
            return is_late.then(|| of_latency(evidence.shares.main_cause()));
        }
        let stalls = decision.reason.stalls(evidence);
        let is_out_of_requests = evidence.sustained.is_some_and(|limit| limit.is_of_requests())
            && matches!(stalls, None | Some(Cause::Device | Cause::Unknown))
            && !matches!(wait, Some(Wait::Distance | Wait::Linger));
        // A cluster that the survey started loses a leader only to the load, which is then the cause.
        let has_failed_over =
            !evidence.system.profile().shows_machine && !view.leader_changes.is_empty();
        Some(match decision.reason {
            Reason::Lag(Lag::Consumers(_)) if view.throttled_fetches > 0 => Bottleneck::FetchQuota,
            Reason::LateShare if evidence.read_wait().is_some() => {
                if view.throttled_fetches > 0 {
                    Bottleneck::FetchQuota
                } else {
                    Bottleneck::LateReads
                }
            }
            _ if view.throttled_responses > 0 => Bottleneck::ProduceQuota(evidence.quota),
            Reason::Lag(_) if has_failed_over => Bottleneck::Failover,
            Reason::Lag(Lag::Remainder(remainder)) if remainder != Remainder::Unanswered => {
                Bottleneck::Loss(remainder)
            }
            Reason::Lag(_) if evidence.has_drive_hung() => Bottleneck::Stalls(Cause::Device),
            _ if decision.doubt == Some(Doubt::Network) => Bottleneck::Network,
            _ if decision.reason.few_producers(evidence).is_some() => Bottleneck::Producers,
            // Consumers read from memory, so a full drive slows them only through the followers' syncs.
            Reason::Lag(Lag::Consumers(_))
                if !(evidence.fills_drive
                    && evidence.may_followers_lag()
                    && evidence.sync_ms > 0.0) =>
            {
                Bottleneck::Consumers
            }
            _ if evidence.fills_drive => Bottleneck::Bandwidth,
            _ if is_out_of_requests => Bottleneck::Requests,
            _ if evidence.drive.has_grown() => Bottleneck::Bandwidth,
            // Behind a full window every send is late, whatever holds the brokers up.
            Reason::Lag(_) if stalls.is_none() => {
                Bottleneck::Backlog(wait.filter(|wait| *wait != Wait::LateSends))
            }
            _ => of_latency(stalls),
        })
    }

    /// Whether the preset `fast` acts on it. It saves syncs, fetch cycles, allocation and bursts
    /// of write-back, but writes no less and cannot help a drive or machine that stops.
    pub(in crate::survey) fn is_eased_by_fast(self) -> bool {
        use Cause::{Discard, FileSystem, RollFlush, SegmentWait, WriteBack};
        match self {
            Bottleneck::Backlog(wait) | Bottleneck::UsualLatency(wait) => {
                wait != Some(Wait::Linger)
            }
            Bottleneck::Stalls(RollFlush | SegmentWait | Discard | WriteBack | FileSystem) => true,
            _ => false,
        }
    }

    /// Whether a lighter load would meet it just the same.
    pub(super) fn ignores_load(self) -> bool {
        use Cause::{BrokerStopped, FileSystemFrozen, MachinePaused};
        matches!(
            self,
            Bottleneck::Failover
                | Bottleneck::Loss(_)
                | Bottleneck::UsualLatency(Some(Wait::Distance | Wait::Linger))
                | Bottleneck::Stalls(BrokerStopped | FileSystemFrozen | MachinePaused)
        )
    }
}
