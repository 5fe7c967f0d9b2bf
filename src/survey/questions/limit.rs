//! Says in an operator's words what became of a load, and what limited it.

use serde::{Deserialize, Serialize};

use super::reasons::{self, percent};
use crate::analysis::results::culprit::culprit;
use crate::analysis::results::stalls::Cause;
use crate::load::client::quotas::{FETCH_BYTES, PRODUCE_BYTES, REQUEST_TIME};
use crate::survey::judge::evidence::{Evidence, Flaw, QuotaKind};
use crate::survey::judge::lateness::ReadWait;
use crate::survey::judge::outcome::{Decision, Doubt, Reason};
use crate::survey::judge::queues::Lag;
use crate::survey::judge::resource::Resource;
use crate::survey::judge::usage::Usage;
use crate::survey::limit::DISK_BOUND;
use crate::survey::stored::Record;
use crate::survey::summary::number;

/// A search keeps one for each load, since it stores only two of its runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::survey) struct Explanation {
    pub(in crate::survey) result: String,
    /// The limit's name for programs, and its description. Both are null unless the load fell short.
    pub(in crate::survey) limit: Option<String>,
    pub(in crate::survey) limit_words: Option<String>,
    /// A change that acts on the limit.
    pub(in crate::survey) remedy: Option<String>,
    pub(in crate::survey) usage: Usage,
}

impl Explanation {
    pub(in crate::survey) fn of(
        record: &Record,
        evidence: &Evidence,
        decision: &Decision,
        limit: Option<Resource>,
        remedy: Option<String>,
    ) -> Explanation {
        Explanation {
            result: result(evidence, decision),
            limit: limit.map(|limit| limit.name().to_owned()),
            limit_words: limit.map(|limit| {
                words(record, evidence, decision, limit)
                    + &control(evidence, limit).unwrap_or_default()
            }),
            remedy,
            usage: evidence.usage.clone(),
        }
    }
}

/// What was seen, whoever was at fault.
fn result(evidence: &Evidence, decision: &Decision) -> String {
    let said = |reason: &Reason| {
        reasons::reason(evidence, &Decision { reason: reason.clone(), doubt: None, ..*decision })
    };
    let late = said(&Reason::LateShare);
    match &decision.reason {
        Reason::KeptUp => "the brokers kept up with the load".to_owned(),
        Reason::Lag(Lag::Acknowledged(share)) => {
            format!("only {} of the load was acknowledged", percent(*share))
        }
        Reason::Lag(Lag::Producers(seconds)) => {
            format!("the acknowledgements ended {} s behind the load", number(*seconds))
        }
        Reason::Lag(Lag::Drive(sustained, needed)) => {
            let [most, needed] =
                [sustained.own_bytes_per_s(), *needed].map(|rate| number(rate / 1e6));
            format!(
                "the page cache took {needed} MB/s for all copies, and the drive sustained {most}"
            )
        }
        Reason::Flaw(Flaw::Brief(run_s)) => format!("a run of {run_s} s is too short to tell"),
        Reason::FewBatches => "too few batches were sent to measure a p99".to_owned(),
        Reason::FewStalls => {
            format!("{late}, but the run was too short to tell whether that stays under 1 %")
        }
        Reason::SmallSegments => {
            format!("{late}, perhaps only because the segments were shrunk to fit the free space")
        }
        Reason::UnmetRolls => format!(
            "{late}, but the run ended before enough segments had filled, and flushing those may exceed the limit"
        ),
        reason => said(reason),
    }
}

fn words(record: &Record, evidence: &Evidence, decision: &Decision, limit: Resource) -> String {
    let quota = |key: &str| {
        let value = record.cluster.as_ref().and_then(|cluster| cluster.quotas.as_ref()?.get(key));
        value.map(|value| format!(" ({key}={value} on each broker)")).unwrap_or_default()
    };
    let throttled = format!(
        "After a first burst, the brokers throttled the producers by up to {} ms",
        evidence.view.longest_throttle_ms
    );
    match limit {
        Resource::DriveBandwidth => bandwidth(record, evidence),
        Resource::LostRecords => {
            "the brokers: the consumers kept up, but were never given these records".to_owned()
        }
        Resource::HighWatermark => high_watermark(evidence),
        Resource::Fetches => {
            "the consumers' fetches: the records were committed in time, and read late".to_owned()
        }
        Resource::SendBuffer => format!(
            "the producers' send buffer of {} B, which is too small for a round trip of {} ms",
            evidence.full_send_buffer_bytes.unwrap_or(0),
            number(evidence.round_trip_ms)
        ),
        Resource::DriveErrors => "the drive, which reported write errors".to_owned(),
        Resource::IgnoredSyncs => {
            "the file system, which ignores fsync (as a `volatile` overlay does)".to_owned()
        }
        Resource::Refusal if evidence.view.refusals.is_empty() => {
            "requests that failed and were not retried".to_owned()
        }
        Resource::Unknown if evidence.may_followers_lag() => {
            "the followers or the consumers. Under acks=1, a client cannot tell which were slow"
                .to_owned()
        }
        Resource::DriveRequests => {
            match evidence.sustained.filter(|_| !evidence.is_capped_by_requests) {
                Some(limit) => format!(
                    "the drive's IOPS: it levelled off at {} writes a second",
                    number(limit.writes_per_s)
                ),
                None => "the drive's IOPS: with writes of 128 KiB it reaches only half its MB/s"
                    .to_owned(),
            }
        }
        Resource::DriveSyncs => format!(
            "the drive's sync latency: {} ms when idle, and more under this load",
            number(evidence.sync_ms)
        ),
        Resource::Cpus => cpus(evidence),
        Resource::BrokerThread => {
            let busy = evidence
                .usage
                .broker_thread
                .map(|share| format!(", which was busy {} of the time", percent(share)));
            format!("a single thread of a broker{}", busy.unwrap_or_default())
        }
        Resource::OwnBrokers => "ackmark's own brokers".to_owned(),
        Resource::LoadGenerator => match decision.doubt {
            Some(Doubt::DriversMachine(cause)) => format!(
                "the load generator's own machine ({}), so this says nothing about the brokers",
                cause.label()
            ),
            _ => "ackmark's load generator (its producers and consumers). It could not \
             keep up, so the brokers may carry more"
                .to_owned(),
        },
        Resource::OtherProcesses => {
            "perhaps other processes, which used this machine during the run".to_owned()
        }
        Resource::Distance if record.cluster.is_some() => format!(
            "the distance: a round trip to the brokers takes {} ms",
            number(evidence.round_trip_ms)
        ),
        Resource::Distance => format!(
            "the distance: a round trip between the nodes takes {} ms, and a write \
             needs up to three",
            number(evidence.round_trip_ms)
        ),
        Resource::Network => "the network: requests spent most of their time in transit".to_owned(),
        Resource::Replication => {
            "the replication between the brokers: the followers fetch too slowly".to_owned()
        }
        Resource::ProduceQuota(QuotaKind::Bytes) => {
            format!("a produce quota{}. {throttled}", quota(PRODUCE_BYTES))
        }
        Resource::ProduceQuota(QuotaKind::RequestTime) => {
            format!("a request-time quota{}. {throttled}", quota(REQUEST_TIME))
        }
        Resource::ProduceQuota(QuotaKind::Either) => {
            format!("a quota on bytes or on request time. {throttled}")
        }
        Resource::FetchQuota => {
            format!("a fetch quota{}. The brokers throttled the consumers", quota(FETCH_BYTES))
        }
        Resource::Connections => {
            "a broker's connection limit, which left ackmark too few clients".to_owned()
        }
        Resource::Broker => {
            culprit(&evidence.view).map_or_else(String::new, |broker| match broker.words() {
                seen if seen.starts_with(&broker.names()) => seen,
                seen => format!("{} is slow. In {seen}", broker.names()),
            })
        }
        Resource::Elections => "leader elections during the run".to_owned(),
        Resource::Refusal => "the brokers refused batches with the error below".to_owned(),
        Resource::Producers => "too few producers. Each was at its limit of requests in flight, \
             while the brokers responded about as fast as when idle"
            .to_owned(),
        Resource::Consumers if decision.doubt.is_some() => {
            "ackmark's consumers, which need more partitions to read this fast \
             from this distance"
                .to_owned()
        }
        Resource::Consumers => {
            "the consumers' fetches, which deliver less than the producers write".to_owned()
        }
        Resource::Linger => "the producers' linger.ms: records spend most of the allowed time \
             waiting for their batch"
            .to_owned(),
        Resource::Stalls(cause) => {
            let worst = evidence
                .lateness
                .as_ref()
                .map(|it| format!("; records waited up to {} ms", number(it.worst_ms)));
            let still = evidence
                .standstill
                .map(|it| format!("; nothing was acknowledged for at least {} s", it.seconds));
            format!("{}{}", stalls(cause), worst.or(still).unwrap_or_default())
        }
        Resource::Unknown => unknown(record, &evidence.usage),
    }
}

fn cpus(evidence: &Evidence) -> String {
    let shared = match evidence.usage.is_beside_load_generator {
        true => ", which three brokers and the load generator share",
        false => "",
    };
    match evidence.usage.are_cpus_saturated() {
        true => format!("the CPUs{shared}"),
        false => format!("the CPUs{shared}: threads had to queue for one, despite some idle time"),
    }
}

fn bandwidth(record: &Record, evidence: &Evidence) -> String {
    let own_share = evidence.sustained.map_or(1.0, |it| it.own_bytes_per_s() / it.bytes_per_s);
    let copies = record.copies();
    let needed = copies as f64 * evidence.stored_bytes_per_s;
    match record.drive.amplification() {
        written @ 2.0.. => {
            format!("the drive's bandwidth; it wrote {written} bytes for each byte of a file")
        }
        _ if own_share < DISK_BOUND => {
            format!("the drive's bandwidth, of which the logs got only {}", percent(own_share))
        }
        _ if copies > 1
            && evidence
                .usage
                .drive_bytes_per_s_max
                .is_some_and(|most| needed > DISK_BOUND * most) =>
        {
            format!(
                "the drive's bandwidth; {copies} copies of the load need {} MB/s",
                number(needed / 1e6)
            )
        }
        _ => "the drive's bandwidth".to_owned(),
    }
}

fn high_watermark(evidence: &Evidence) -> String {
    let lead = if evidence.read_wait() == Some(ReadWait::Either) {
        "probably the followers"
    } else {
        "the followers"
    };
    let why = match &evidence.lateness {
        _ if evidence.is_distant() => {
            format!("a round trip takes {} ms", number(evidence.round_trip_ms))
        }
        Some(it) if it.p50_ms < Some(it.limit_ms) => {
            format!("at times that took up to {} ms", number(it.worst_ms))
        }
        _ => "that was slow all along".to_owned(),
    };
    format!(
        "{lead}. Even under acks=1, consumers get a record only once the ISR has it (the high watermark), and {why}"
    )
}

fn stalls(cause: Cause) -> &'static str {
    match cause {
        Cause::Device => "the drive, which pauses from time to time",
        Cause::BrokerStopped => "something stopped a broker's process from time to time",
        Cause::FileSystemFrozen => "something froze the file system from time to time",
        Cause::CpuQuota => "the cgroup's CPU quota",
        Cause::DiskLimit => "the cgroup's I/O limit",
        Cause::Memory => "a lack of memory",
        Cause::MachinePaused | Cause::CpuStolen => {
            "the hypervisor, which takes this machine's CPUs away from time to time"
        }
        Cause::Discard => "the drive, which pauses to discard (TRIM) deleted segments",
        Cause::OtherWriter => "another process that writes to the drive",
        Cause::SegmentWait => "the drive, which is slow to provide new segment files",
        Cause::Checkpoint => "the drive, while the journal is copied into the segments",
        Cause::RollFlush => "the segment size: appends wait while a full segment is flushed",
        Cause::WriteBack => "the kernel's write-back of dirty pages, which blocks appends",
        Cause::FileSystem => "the file system, which blocks appends from time to time",
        other => other.label(),
    }
}

fn unknown(record: &Record, usage: &Usage) -> String {
    if record.cluster.is_some() {
        return "not visible to a client. No quota throttled the load, and no single broker stood out".to_owned();
    }
    let has_bandwidth = usage.drive_share().is_some_and(|share| share < DISK_BOUND);
    let ruled_out = match (usage.busy.is_some(), has_bandwidth) {
        (true, true) => ". Neither the CPUs nor the drive's bandwidth was used up",
        (true, false) => ". The CPUs were not used up",
        (false, true) => ". The drive's bandwidth was not used up",
        (false, false) => "",
    };
    format!("not found{ruled_out}")
}

/// What the same writes showed without brokers. A control that may have missed rare stalls is left out.
fn control(evidence: &Evidence, limit: Resource) -> Option<String> {
    let limit_ms = evidence.lateness.as_ref()?.limit_ms;
    let Some(control) = evidence.control else {
        return (limit == Resource::Cpus).then(|| ". The drive alone was not tested".to_owned());
    };
    let writes = format!("the same writes and syncs (for {} s)", control.seconds);
    if control.p99_ms > limit_ms {
        let lead = if evidence.is_drive_at_fault() { "Even without" } else { "Without" };
        let share = percent(control.late_share);
        return Some(format!(". {lead} brokers, {share} of {writes} took over {limit_ms} ms"));
    }
    let lead = match limit {
        Resource::Cpus | Resource::BrokerThread | Resource::OwnBrokers => {
            "The drive alone is fast enough:"
        }
        Resource::DriveSyncs => "A replicated write waits for several syncs;",
        _ => return None,
    };
    Some(format!(". {lead} without brokers, {writes} had a p99 of {} ms", number(control.p99_ms)))
}
