//! Puts the judge's decision, cause and advice into words. Nothing reads them back.

use super::preset;
use crate::analysis::results::stalls::Cause;
use crate::survey::judge::account::Account;
use crate::survey::judge::advice::{Change, Effect};
use crate::survey::judge::cause::Bottleneck;
use crate::survey::judge::evidence::{Evidence, Flaw, QuotaKind};
use crate::survey::judge::outcome::{Decision, Doubt, Reason};
use crate::survey::judge::queues::{Lag, Remainder};
use crate::survey::judge::wait::Wait;
use crate::survey::need::{Need, Outcome};
use crate::survey::plan::REPLICAS;
use crate::survey::stored::Record;
use crate::survey::summary::number;
use crate::survey::{budget, segments};

pub(in crate::survey) fn reason(evidence: &Evidence, decision: &Decision) -> String {
    let lateness = evidence.lateness.as_ref();
    let until =
        if lateness.is_some_and(|it| it.is_end_to_end) { " to reach a consumer" } else { "" };
    let late = lateness.map_or(String::new(), |it| match it.late.share() {
        0.0 => format!("no record took over {} ms{until}", it.limit_ms),
        share => format!("{} of the records took over {} ms{until}", percent(share), it.limit_ms),
    });
    match (decision.doubt, &decision.reason) {
        (Some(Doubt::Driver), _) => "the load generator itself was late".to_owned(),
        (Some(Doubt::DriversMachine(cause)), _) => {
            format!("the load generator's own machine held it up ({})", cause.label())
        }
        (Some(Doubt::FewProducers(_)), _) => "too few were chosen for these brokers".to_owned(),
        (Some(Doubt::Network), _) => "the network did not deliver the load to the brokers".into(),
        (Some(Doubt::OtherProcesses), _) => {
            "it fell short while other processes used the machine".to_owned()
        }
        (Some(Doubt::FewConsumers(_)), _) => {
            "ackmark's consumers had too few connections for this distance".to_owned()
        }
        (Some(Doubt::Connections(limit)), _) => {
            format!("it fell short with fewer clients than planned, as {limit}")
        }
        (_, Reason::Flaw(Flaw::Stopped(sign))) => {
            format!("the load was stopped to protect other clients: {sign}")
        }
        (_, Reason::Flaw(Flaw::Unread)) => {
            "no record could be read, so the end-to-end latency is unknown".to_owned()
        }
        (_, Reason::KeptUp) => "it keeps up".to_owned(),
        (_, Reason::Flaw(Flaw::EndedEarly(why))) => format!("its run ended early ({why})"),
        (_, Reason::Flaw(Flaw::Brief(run_s))) => format!("it had only a brief look of {run_s} s"),
        (_, Reason::Flaw(Flaw::NotInMode(mode))) => format!("its topic did not run with {mode}"),
        (_, Reason::Lag(Lag::Acknowledged(share)))
            if Bottleneck::of(evidence, decision) == Some(Bottleneck::Producers) =>
        {
            format!("they sent {} of the load", percent(*share))
        }
        (_, Reason::Lag(found)) => lag(evidence, *found, decision.outcome == Outcome::Fails),
        (_, Reason::LateShare) => late,
        (_, Reason::FewBatches) => "it had too few batches for a p99".to_owned(),
        (_, Reason::FewStalls) => format!("{late}, in too few stalls to be sure"),
        (_, Reason::SmallSegments) => format!("{late}, perhaps only with small segments"),
        (_, Reason::UnmetRolls) => {
            let more = percent(lateness.map_or(0.0, |it| it.unseen_share));
            format!("{late}, but segment rolls may make {more} more late")
        }
    }
}

fn lag(evidence: &Evidence, lag: Lag, is_lasting: bool) -> String {
    match lag {
        Lag::Acknowledged(share) => format!("it acknowledged {} of the load", percent(share)),
        Lag::Producers(seconds) => format!("it ended {} s behind the load", number(seconds)),
        Lag::Consumers(seconds) => format!("the consumers ended {} s behind", number(seconds)),
        Lag::LeftIsr => "a follower fell out of the ISR".to_owned(),
        Lag::OutOfSync => "not all replicas were in sync at the end".to_owned(),
        Lag::Followers if is_lasting => "the followers fell behind, and consumers with them".into(),
        Lag::Followers => "the followers were not seen to keep up".to_owned(),
        Lag::Drive(sustained, needed) => {
            let [most, needed] =
                [sustained.own_bytes_per_s(), needed].map(|rate| number(rate / 1e6));
            format!("it writes {needed} MB/s to a drive that sustained {most}")
        }
        Lag::WriteBack(took_s) => {
            format!("its write-back ended {} s after the load", number(took_s))
        }
        Lag::SharedDrive(sustained, others) => {
            let [most, others] = [sustained.bytes_per_s, others].map(|rate| number(rate / 1e6));
            format!(
                "others wrote {others} MB/s to a drive that sustained {most}, which leaves too little for this load"
            )
        }
        Lag::Interrupted => {
            "the write-back was interrupted, so the drive was not seen to keep up".to_owned()
        }
        Lag::Remainder(found) => remainder(&evidence.account, found),
        Lag::Unwritten => "retention deleted records before the drive had them".to_owned(),
        Lag::Slowdown => "the drive slowed down, perhaps too much for it".to_owned(),
    }
}

fn remainder(account: &Account, remainder: Remainder) -> String {
    if let Some(error) = &account.write_error {
        return format!("the drive failed to store records that had been acknowledged: {error}");
    }
    if remainder == Remainder::Unsynced {
        return "syncs returned before the records had reached the drive".to_owned();
    }
    let fates = [
        (account.refused_records, "failed with an error"),
        (account.unanswered_records, "got no response"),
        (account.unsent_records, "could not be sent"),
        (account.unread_records, "reached no consumer"),
    ];
    let each = fates
        .into_iter()
        .filter(|(records, _)| *records > 0)
        .map(|(records, fate)| format!("{records} {fate}"));
    format!("of {} records, {}", account.due_records, Vec::from_iter(each).join(" and "))
}

pub(in crate::survey) fn cause(cause: Bottleneck) -> String {
    let mostly = |wait: Option<Wait>| {
        wait.map(|wait| format!(": mostly {}", wait.words())).unwrap_or_default()
    };
    match cause {
        Bottleneck::Bandwidth => "the drive's bandwidth".to_owned(),
        Bottleneck::Requests => "the drive's limit on requests a second (IOPS)".to_owned(),
        Bottleneck::Producers => {
            "too few producers: their windows were full, though the load hardly slowed the brokers"
                .to_owned()
        }
        Bottleneck::ProduceQuota(QuotaKind::Bytes) => "a produce quota".to_owned(),
        Bottleneck::ProduceQuota(QuotaKind::RequestTime) => "a request-time quota".to_owned(),
        Bottleneck::ProduceQuota(QuotaKind::Either) => {
            "a produce quota or a request-time quota".to_owned()
        }
        Bottleneck::FetchQuota => "a fetch quota".to_owned(),
        Bottleneck::Consumers => "fetches that deliver less than the producers write".to_owned(),
        Bottleneck::Network => "the network between this machine and the brokers".to_owned(),
        Bottleneck::Loss(Remainder::WriteError) => "write errors".to_owned(),
        Bottleneck::Loss(Remainder::Unsynced) => "syncs that do nothing".to_owned(),
        Bottleneck::Loss(_) => "records that did not get through".to_owned(),
        Bottleneck::LateReads => "the time between the acknowledgement and the read".to_owned(),
        Bottleneck::Failover => "partitions changed their leader".to_owned(),
        Bottleneck::Backlog(wait) => format!("a growing backlog{}", mostly(wait)),
        Bottleneck::Stalls(Cause::Unknown) => "stalls of unknown cause".to_owned(),
        Bottleneck::Stalls(cause) => format!("stalls: mostly {}", cause.label()),
        Bottleneck::UsualLatency(wait) => {
            format!("usual latency rather than stalls{}", mostly(wait))
        }
    }
}

pub(in crate::survey) fn change(record: &Record, need: &Need, change: &Change) -> String {
    match change {
        Change::Remedy(words) => words.clone(),
        Change::Fast => preset::FLAG.to_owned(),
        Change::Need(bytes_per_s @ ..1e5) => {
            format!("--need {:.0}/s", bytes_per_s / f64::from(need.record_bytes))
        }
        Change::Need(bytes_per_s) => format!("--need {}MB/s", number(bytes_per_s / 1e6)),
        Change::Limit(ms) => format!("--p99 {}ms", number(*ms)),
        Change::EndToEndLimit(ms) => format!("--end-to-end-p99 {}ms", number(*ms)),
        Change::Run(run_s) => budget::flags_for_run(record, need, *run_s).unwrap_or(
            "lower the load: this one is too close to its limit for any budget to decide".into(),
        ),
        Change::Space => {
            let logs = REPLICAS * record.partitions() * need.runs() as u32;
            let gigabytes = (segments::free_bytes_needed(record, logs) / 1e9).ceil();
            format!("a volume with {gigabytes} GB free, for segments of full size")
        }
    }
}

pub(in crate::survey) fn effect(effect: Effect) -> String {
    match effect {
        Effect::Enough => "enough, by this run's figures".to_owned(),
        Effect::Tried(Outcome::Holds, run_s) => format!("enough; it held for {run_s:.0} s"),
        Effect::Tried(Outcome::Fails, _) => "not enough; it failed too".to_owned(),
        Effect::Tried(_, run_s) => format!("may not be enough; undecided after {run_s:.0} s"),
        Effect::Leaves(share) => format!("not enough; {} stay over the limit", percent(share)),
        Effect::LeavesP99(ms) => format!("not enough; the p99 stays {} ms", number(ms)),
        Effect::Untested => "may not be enough".to_owned(),
    }
}

pub(super) fn percent(share: f64) -> String {
    format!("{} %", number(100.0 * share))
}
