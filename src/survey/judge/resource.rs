//! Names what limited a load: a resource, a broker, a quota or a setting, and never a symptom.

use super::cause::Bottleneck;
use super::evidence::{Evidence, QuotaKind};
use super::lateness::ReadWait;
use super::outcome::{Decision, Doubt, Reason};
use super::queues::{Lag, Remainder};
use super::wait::Wait;
use crate::analysis::results::culprit::culprit;
use crate::analysis::results::stalls::Cause;
use crate::survey::limit::{DISK_BOUND, SATURATED};
use crate::survey::need::Outcome;

/// A quota that holds the processes back for this share of the time limits them. The value is a convention.
const THROTTLED_SHARE: f64 = 0.1;
/// A drive without counters yields only to CPUs that have next to no idle time. The value is a convention.
const UNSEEN_DRIVE_SHARE: f64 = 0.97;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::survey) enum Resource {
    DriveBandwidth,
    DriveRequests,
    DriveSyncs,
    DriveErrors,
    /// The file system returns from a sync without writing.
    IgnoredSyncs,
    Cpus,
    BrokerThread,
    /// The same writes without them were fast, and the CPUs had room.
    OwnBrokers,
    LoadGenerator,
    OtherProcesses,
    Distance,
    Network,
    Replication,
    /// The followers keep up, but hold the high watermark back for too long.
    HighWatermark,
    /// The consumers keep up, but their fetches take too long.
    Fetches,
    ProduceQuota(QuotaKind),
    FetchQuota,
    Connections,
    /// One broker of a running cluster stands out.
    Broker,
    Elections,
    /// The brokers refused batches with an error.
    Refusal,
    /// Acknowledged records were not there to be read.
    LostRecords,
    Producers,
    Consumers,
    Linger,
    SendBuffer,
    /// What the stalls were seen to wait for.
    Stalls(Cause),
    Unknown,
}

impl Resource {
    /// `None` unless the load fell short.
    pub(in crate::survey) fn of(
        evidence: &Evidence,
        decision: &Decision,
        cause: Option<Bottleneck>,
    ) -> Option<Resource> {
        if let Some(doubt) = decision.doubt {
            return Some(match doubt {
                Doubt::Driver | Doubt::DriversMachine(_) => Resource::LoadGenerator,
                Doubt::Network => Resource::Network,
                Doubt::OtherProcesses => Resource::OtherProcesses,
                Doubt::FewProducers(_) => Resource::Producers,
                Doubt::FewConsumers(_) => Resource::Consumers,
                Doubt::Connections(_) => Resource::Connections,
            });
        }
        if decision.outcome != Outcome::Fails {
            return None;
        }
        let has_busy_cpus = evidence.usage.are_cpus_saturated();
        let drive_share = evidence.usage.drive_share();
        let are_cpus_fuller = has_busy_cpus
            && !evidence.drive.has_grown()
            && Some(drive_share.unwrap_or(UNSEEN_DRIVE_SHARE)) < evidence.usage.busy;
        let limit = match cause? {
            Bottleneck::Loss(Remainder::WriteError) => Resource::DriveErrors,
            Bottleneck::Loss(Remainder::Unsynced) => Resource::IgnoredSyncs,
            Bottleneck::ProduceQuota(kind) => Resource::ProduceQuota(kind),
            Bottleneck::LateReads => of_late_reads(evidence),
            Bottleneck::FetchQuota => Resource::FetchQuota,
            cause if !evidence.system.profile().shows_machine => {
                seen_by_client(evidence, decision, cause)
            }
            Bottleneck::Loss(Remainder::Refused) => Resource::Refusal,
            Bottleneck::Loss(Remainder::Unread) => Resource::LostRecords,
            Bottleneck::Loss(_) => Resource::Elections,
            Bottleneck::Bandwidth | Bottleneck::Requests if are_cpus_fuller => Resource::Cpus,
            Bottleneck::Requests if drive_share >= Some(SATURATED) => Resource::DriveBandwidth,
            Bottleneck::Bandwidth => Resource::DriveBandwidth,
            Bottleneck::Requests if !evidence.waits_for_fetches => Resource::DriveRequests,
            Bottleneck::Producers if !has_busy_cpus => Resource::Producers,
            // Kafka's followers are not seen, but consumers get only what those have fetched.
            Bottleneck::Consumers
                if evidence.may_followers_lag() && evidence.are_fetches_full && !has_busy_cpus =>
            {
                sync_or_distance(evidence)
            }
            Bottleneck::Consumers if evidence.may_followers_lag() && !has_busy_cpus => {
                Resource::Unknown
            }
            Bottleneck::Consumers if !has_busy_cpus => Resource::Consumers,
            Bottleneck::Stalls(cause) => of_stalls(evidence, cause),
            Bottleneck::UsualLatency(_) => of_latency(evidence),
            _ => of_backlog(evidence, decision),
        };
        let is_of_requests = limit == Resource::DriveBandwidth && evidence.is_capped_by_requests;
        Some(if is_of_requests { Resource::DriveRequests } else { limit })
    }

    /// Its name in `survey.json`.
    pub(in crate::survey) fn name(self) -> &'static str {
        match self {
            Resource::DriveBandwidth => "drive_bandwidth",
            Resource::DriveRequests => "drive_iops",
            Resource::DriveSyncs => "drive_syncs",
            Resource::DriveErrors => "drive_errors",
            Resource::IgnoredSyncs => "ignored_syncs",
            Resource::Cpus => "cpus",
            Resource::BrokerThread => "broker_thread",
            Resource::OwnBrokers => "own_brokers",
            Resource::LoadGenerator => "load_generator",
            Resource::OtherProcesses => "other_processes",
            Resource::Distance => "distance",
            Resource::Network => "network",
            Resource::Replication => "replication",
            Resource::HighWatermark => "high_watermark",
            Resource::Fetches => "fetches",
            Resource::ProduceQuota(_) | Resource::FetchQuota => "quota",
            Resource::Connections => "connections",
            Resource::Broker => "broker",
            Resource::Elections => "elections",
            Resource::Refusal => "refusal",
            Resource::LostRecords => "lost_records",
            Resource::Producers => "producers",
            Resource::Consumers => "consumers",
            Resource::Linger => "linger",
            Resource::SendBuffer => "send_buffer",
            Resource::Stalls(cause) => cause.name(),
            Resource::Unknown => "unknown",
        }
    }
}

fn of_late_reads(evidence: &Evidence) -> Resource {
    if let Some(resource) = exhausted(evidence).filter(|_| evidence.system.profile().shows_machine)
    {
        resource
    } else if evidence.read_wait() == Some(ReadWait::Fetches) {
        Resource::Fetches
    } else {
        Resource::HighWatermark
    }
}

fn is_of_followers(decision: &Decision) -> bool {
    matches!(decision.reason, Reason::Lag(Lag::Followers | Lag::LeftIsr))
}

fn seen_by_client(evidence: &Evidence, decision: &Decision, cause: Bottleneck) -> Resource {
    match (cause, evidence.wait) {
        _ if culprit(&evidence.view).is_some() => Resource::Broker,
        (Bottleneck::Failover, _) => Resource::Elections,
        _ if !evidence.view.refusals.is_empty() => Resource::Refusal,
        (Bottleneck::Loss(Remainder::Refused), _) => Resource::Refusal,
        (Bottleneck::Loss(Remainder::Unread), _) => Resource::LostRecords,
        _ if decision.reason.is_of_send_buffers(evidence) => Resource::SendBuffer,
        (Bottleneck::Producers, _) => Resource::Producers,
        (Bottleneck::Consumers, _) => Resource::Consumers,
        _ if is_of_followers(decision) => Resource::Replication,
        (_, Some(Wait::Distance)) => Resource::Distance,
        (_, Some(Wait::Linger)) => Resource::Linger,
        _ => Resource::Unknown,
    }
}

/// The resource that was used up, if any was.
fn exhausted(evidence: &Evidence) -> Option<Resource> {
    let usage = &evidence.usage;
    if usage.throttled >= THROTTLED_SHARE {
        Some(Resource::Stalls(Cause::CpuQuota))
    } else if usage.are_cpus_saturated() {
        Some(Resource::Cpus)
    } else if usage.broker_thread >= Some(SATURATED) {
        Some(Resource::BrokerThread)
    } else {
        None
    }
}

/// The longer of the two waits that each replicated write has.
fn sync_or_distance(evidence: &Evidence) -> Resource {
    if evidence.sync_ms > evidence.round_trip_ms {
        Resource::DriveSyncs
    } else {
        Resource::Distance
    }
}

fn of_backlog(evidence: &Evidence, decision: &Decision) -> Resource {
    let usage = &evidence.usage;
    let is_drive_full = evidence.sustained.is_some() && usage.drive_share() >= Some(SATURATED);
    if let Some(resource) = exhausted(evidence) {
        resource
    } else if is_drive_full && !evidence.waits_for_fetches {
        Resource::DriveBandwidth
    } else if evidence.are_fetches_full {
        sync_or_distance(evidence)
    } else if usage.are_cpus_crowded() {
        Resource::Cpus
    } else if evidence.wait == Some(Wait::Transfer) {
        Resource::Network
    } else if is_of_followers(decision) || evidence.waits_for_fetches {
        Resource::Replication
    } else if usage.drive_share() >= Some(DISK_BOUND) {
        Resource::DriveBandwidth
    } else if !evidence.view.refusals.is_empty() {
        Resource::Refusal
    } else {
        Resource::Unknown
    }
}

fn of_stalls(evidence: &Evidence, cause: Cause) -> Resource {
    // If most records are over the limit, the system is slow and does not merely pause.
    let is_usual = evidence.lateness.as_ref().is_some_and(|it| it.p50_ms > Some(it.limit_ms));
    match cause {
        Cause::Device if evidence.has_drive_hung() => Resource::Stalls(cause),
        Cause::CpuContention => Resource::Cpus,
        Cause::RollFlush if is_usual && evidence.usage.are_cpus_saturated() => Resource::Cpus,
        Cause::BrokerBusy => exhausted(evidence).unwrap_or(Resource::BrokerThread),
        Cause::Device if is_usual || evidence.is_drive_cleared() => of_latency(evidence),
        Cause::Unknown | Cause::Driver => of_latency(evidence),
        _ => Resource::Stalls(cause),
    }
}

fn of_latency(evidence: &Evidence) -> Resource {
    let Evidence { usage, wait, .. } = evidence;
    let of_drive = if usage.drive_share() >= Some(DISK_BOUND) {
        Resource::DriveBandwidth
    } else {
        Resource::DriveSyncs
    };
    if *wait == Some(Wait::Linger) {
        Resource::Linger
    } else if *wait == Some(Wait::Distance) {
        Resource::Distance
    } else if evidence.is_slow_when_idle() {
        sync_or_distance(evidence)
    } else if evidence.is_drive_at_fault() {
        of_drive
    } else if let Some(resource) = exhausted(evidence) {
        resource
    } else if usage.are_cpus_crowded() {
        Resource::Cpus
    } else if evidence.is_drive_cleared() {
        Resource::OwnBrokers
    } else if *wait == Some(Wait::Disk)
        || (evidence.sync_ms > 0.0 && of_drive == Resource::DriveBandwidth)
    {
        of_drive
    } else if *wait == Some(Wait::Transfer) {
        Resource::Network
    } else {
        Resource::Unknown
    }
}
