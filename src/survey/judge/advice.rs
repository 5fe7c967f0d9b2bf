//! What to try next, and whether that is known to be enough.

use super::cause::Bottleneck;
use super::evidence::{Evidence, Flaw, QuotaKind};
use super::outcome::{Decision, Doubt, Reason};
use super::queues::{Lag, Remainder};
use super::resource::Resource;
use super::wait::Wait;
use super::{LATE_SHARE_MAX, MARGIN};
use crate::analysis::results::culprit::culprit;
use crate::analysis::results::stalls::Cause;
use crate::harness::runner::session::WRITE_CAP_REACHED;
use crate::load::client::errors::advice_by_name;
use crate::survey::budget::max_write;
use crate::survey::need::{Outcome, RECORDS_PER_S_MIN};
use crate::survey::plan::two_digits;
use crate::survey::rolls::Rolls;
use crate::survey::stored::Record;

/// The margin of advice on a rate alone. Derived: verdicts are decided from 25 % below the limit on.
const RATE_MARGIN: f64 = 1.0 / 0.75;
/// Derived: below this share of a drive's speed, half the load shortens its stalls by under 3 %.
const IDLE_SHARE: f64 = 0.05;
/// The highest limit that `--p99` takes.
pub(in crate::survey) const LIMIT_MS_MAX: f64 = 4_000.0;
const FOR_IGNORED_SYNCS: &str =
    "use a directory whose syncs reach the drive; in a container, mount a volume";
/// The multiples of a run's length that are tried in the search for one that would decide.
const LONGER: [f64; 7] = [1.5, 2.0, 3.0, 5.0, 10.0, 20.0, 40.0];

#[derive(Clone, Debug, PartialEq)]
pub(in crate::survey) enum Change {
    /// Something that no flag describes.
    Remedy(String),
    Fast,
    /// A lower need, in bytes per second.
    Need(f64),
    /// A higher limit, in ms.
    Limit(f64),
    EndToEndLimit(f64),
    /// A deciding run of so many seconds.
    Run(f64),
    /// Space for segments of full size.
    Space,
}

/// Whether a change makes a failed load hold.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::survey) enum Effect {
    /// It follows from the failed run's own figures.
    Enough,
    /// A run with the change had this outcome and length in seconds.
    Tried(Outcome, f64),
    /// This share of the records would still be over the limit.
    Leaves(f64),
    /// Without the machine's pauses, the p99 is still so many ms.
    LeavesP99(f64),
    Untested,
}

/// The runs that tried a failed verdict's advice.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::survey) struct Trials {
    pub(in crate::survey) fast: Option<Effect>,
    /// It begins with the need that was tried.
    pub(in crate::survey) lowered: Option<(f64, Effect)>,
}

impl Effect {
    pub(in crate::survey) fn falls_short(self) -> bool {
        matches!(self, Effect::Tried(Outcome::Fails, _) | Effect::Leaves(_) | Effect::LeavesP99(_))
    }

    pub(in crate::survey) fn is_enough(self) -> bool {
        matches!(self, Effect::Enough | Effect::Tried(Outcome::Holds, _))
    }
}

/// What would decide a run that was inconclusive.
pub(in crate::survey) fn to_decide(evidence: &Evidence, decision: &Decision) -> Option<Change> {
    let remedy = |words: &str| Some(Change::Remedy(words.to_owned()));
    if let Some(doubt) = decision.doubt {
        return remedy(match doubt {
            Doubt::FewProducers(enough) => {
                return remedy(&format!("--producers {enough}, or your own number"));
            }
            Doubt::FewConsumers(partitions) => {
                return remedy(&format!(
                    "--partitions {partitions}, or a client closer to the brokers"
                ));
            }
            Doubt::Connections(limit) => return remedy(&limit.advice()),
            Doubt::Driver if evidence.usage.are_cpus_saturated() => {
                "give the load generator more CPUs, or a machine of its own"
            }
            Doubt::Driver => evidence.system.profile().for_late_driver,
            Doubt::DriversMachine(_) => "repeat from an idle machine with dedicated CPUs",
            Doubt::Network => "use a client closer to the brokers, or on a faster link",
            Doubt::OtherProcesses => "stop the other processes on this machine, and repeat",
        });
    }
    let rolls = evidence.rolls.as_ref();
    let for_rolls = rolls.map_or(0.0, Rolls::sufficient_run_s) / evidence.planned_s;
    let scale = match &decision.reason {
        Reason::Flaw(Flaw::Stopped(sign)) => return remedy(&sign.advice()),
        Reason::Flaw(Flaw::EndedEarly(why)) if why == WRITE_CAP_REACHED => {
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
        Reason::Flaw(Flaw::NotInMode(_)) => {
            return remedy("let the topic policy accept flush.messages, or leave out --durability");
        }
        Reason::Flaw(Flaw::Unread) => {
            return remedy("let this login read the topic, or leave out --end-to-end-p99");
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
                late.at_most(*scale) <= LATE_SHARE_MAX || late.at_least(*scale) > LATE_SHARE_MAX
            };
            let scale = LONGER.into_iter().find(decides).unwrap_or(f64::INFINITY);
            let needs_rolls = late.share() + unseen > LATE_SHARE_MAX && unseen > late.share();
            if needs_rolls { scale.max(for_rolls) } else { scale }
        }
    };
    Some(Change::Run(scale * evidence.planned_s))
}

/// What may make a load hold that failed for `cause`.
pub(in crate::survey) fn to_hold(
    record: &Record,
    evidence: &Evidence,
    cause: Bottleneck,
    limit: Resource,
    trials: Trials,
) -> Vec<(Change, Effect)> {
    let remedy = remedy(record, evidence, limit);
    // More CPUs or a faster drive shorten every wait, and not only the stalls that `cause` names.
    let effect = match without(evidence, cause) {
        effect if effect.falls_short() && !matches!(limit, Resource::Stalls(_)) => Effect::Untested,
        effect => effect,
    };
    let mut advice = Vec::from_iter(remedy.map(|words| (Change::Remedy(words), effect)));
    if evidence.system.profile().has_own_brokers && !record.is_fast() && cause.is_eased_by_fast() {
        advice.push((Change::Fast, trials.fast.unwrap_or(Effect::Untested)));
    }
    let queues = evidence.queues();
    let keeps_up = queues.iter().all(|queue| queue.lag().is_none());
    let stalls_while_idle = cause == Bottleneck::Stalls(Cause::Device)
        && keeps_up
        && record
            .lasting_disk_speed()
            .is_some_and(|speed| evidence.carried_bytes_per_s < IDLE_SHARE * speed);
    let was_broker_absent =
        limit == Resource::Broker && culprit(&evidence.view).is_some_and(|it| it.was_absent());

    if !cause.ignores_load()
        && !evidence.has_drive_hung()
        && !stalls_while_idle
        && !was_broker_absent
    {
        // Only a run can tell the latency of a lighter load.
        let is_known = evidence.lateness.is_none()
            && matches!(cause, Bottleneck::Bandwidth | Bottleneck::Backlog(_))
            && (evidence.producers.has_grown() || evidence.sustained.is_some());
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
        let is_end_to_end = evidence.lateness.as_ref().is_some_and(|it| it.is_end_to_end);
        let limit = if is_end_to_end { Change::EndToEndLimit } else { Change::Limit };
        advice.push((limit(MARGIN * p99_ms), Effect::Untested));
    }
    advice
}

/// A need of at most `bytes_per_s`, if `--need` takes one so low.
pub(in crate::survey) fn lower_need(record: &Record, bytes_per_s: f64) -> Change {
    let record_bytes = f64::from(record.record_bytes());
    if bytes_per_s < RECORDS_PER_S_MIN * record_bytes {
        Change::Remedy(
            "take a look at the brokers' logs, since almost nothing got through".to_owned(),
        )
    } else {
        let unit = if bytes_per_s < 1e5 { record_bytes } else { 1e3 };
        Change::Need(unit * f64::from(two_digits(bytes_per_s / unit)))
    }
}

pub(in crate::survey) fn more_bandwidth(record: &Record) -> &'static str {
    if record.copies() > 1 {
        "use a faster drive, or a drive for each broker"
    } else {
        "use a faster drive"
    }
}

fn remedy(record: &Record, evidence: &Evidence, limit: Resource) -> Option<String> {
    let profile = evidence.system.profile();
    let words = match limit {
        Resource::Broker => return Some(culprit(&evidence.view)?.advice()),
        Resource::Producers => {
            let enough = evidence.few_producers?.enough;
            return Some(format!("--producers {enough}, or a larger --batch-size and --linger"));
        }
        Resource::Refusal => {
            let refusal = evidence.view.main_refusal();
            refusal
                .and_then(|it| advice_by_name(&it.error))
                .unwrap_or("look the errors up in `ackmark report` and the brokers' logs")
        }
        Resource::LostRecords => "look in the brokers' logs for truncations and stuck followers",
        Resource::SendBuffer => {
            "raise the producers' send.buffer.bytes and the brokers' socket.receive.buffer.bytes"
        }
        Resource::DriveErrors => "read the kernel's log (dmesg), and check or replace the drive",
        Resource::IgnoredSyncs => FOR_IGNORED_SYNCS,
        Resource::Unknown if evidence.may_followers_lag() => {
            "repeat with --acks all, which tells slow followers from slow consumers"
        }
        Resource::DriveRequests if evidence.is_capped_by_requests => {
            "get more IOPS, or a drive for each broker"
        }
        Resource::DriveBandwidth => more_bandwidth(record),
        Resource::DriveRequests => {
            "get more IOPS, or use fewer --partitions: each has its own syncs"
        }
        Resource::DriveSyncs if !evidence.is_slow_when_idle() && !evidence.are_fetches_full => {
            more_bandwidth(record)
        }
        Resource::DriveSyncs => {
            "use a drive with faster syncs, such as NVMe with power-loss protection"
        }
        Resource::Cpus => "give the brokers more CPUs",
        Resource::BrokerThread if profile.has_own_brokers => {
            "use more --shards (threads per broker) and --partitions"
        }
        Resource::BrokerThread => {
            "use more --partitions, num.network.threads and num.replica.fetchers"
        }
        Resource::OwnBrokers => {
            "--system kafka --durability fsync, to see how Kafka does on this drive"
        }
        Resource::Distance if evidence.are_fetches_full => {
            "use more --partitions, or put less distance between the nodes"
        }
        Resource::HighWatermark | Resource::Fetches if evidence.is_distant() => {
            "put less distance between the nodes"
        }
        Resource::HighWatermark => {
            "look for pauses of the followers, and check the network between the brokers"
        }
        Resource::Distance => "put less distance between the nodes",
        Resource::Network => "use a faster network",
        Resource::Replication => {
            "check the network between the brokers, or use more --partitions and replica fetchers"
        }
        Resource::ProduceQuota(QuotaKind::Bytes) => {
            "set a higher quota for this client: producer_byte_rate"
        }
        Resource::ProduceQuota(QuotaKind::RequestTime) => {
            "set a higher quota for this client: request_percentage"
        }
        Resource::ProduceQuota(QuotaKind::Either) => "set a higher quota for this client",
        Resource::FetchQuota => "set a higher quota for this client: consumer_byte_rate",
        Resource::Consumers | Resource::Fetches => "use more --partitions and --driver-threads",
        Resource::Linger => "use a shorter linger: --linger",
        Resource::Elections => {
            "read the former leader's log, and repeat once the cluster is stable"
        }
        Resource::Stalls(Cause::FileSystem) if !profile.has_own_brokers => {
            "try another file system"
        }
        Resource::Stalls(Cause::CpuStolen) => Cause::MachinePaused.advice(),
        Resource::Stalls(Cause::RollFlush) => {
            "lower segment_bytes (Kafka's log.segment.bytes) with --set"
        }
        Resource::Stalls(cause) => cause.advice(),
        Resource::Unknown if evidence.wait == Some(Wait::Window) => {
            "repeat while you watch the brokers' metrics; a larger --batch-size saves them requests"
        }
        Resource::Unknown if !profile.shows_machine => {
            "repeat while you watch the brokers' CPUs, disks and network"
        }
        // The first three leave a verdict open, and `to_decide` has their advice.
        Resource::LoadGenerator
        | Resource::OtherProcesses
        | Resource::Connections
        | Resource::Unknown => return None,
    };
    Some(words.to_owned())
}

/// What removing `cause` would leave of the records over the limit.
fn without(evidence: &Evidence, cause: Bottleneck) -> Effect {
    let (Bottleneck::Stalls(stalls), Some(lateness)) = (cause, &evidence.lateness) else {
        return Effect::Untested;
    };
    let unpaused_ms = evidence.pauses.and_then(|cost| cost.p99_ns).map(|[_, ns]| ns as f64 / 1e6);
    let own = evidence.shares.0.iter().find(|(other, _)| *other == stalls);
    let left = lateness.late.share() * (1.0 - own.map_or(0.0, |(_, share)| *share));
    match unpaused_ms {
        Some(ms) if stalls == Cause::MachinePaused && ms > lateness.limit_ms => {
            Effect::LeavesP99(ms)
        }
        _ if left > LATE_SHARE_MAX => Effect::Leaves(left),
        // The remedy for any other cause only lessens it.
        _ if cause.ignores_load() && MARGIN * left <= LATE_SHARE_MAX => Effect::Enough,
        _ => Effect::Untested,
    }
}
