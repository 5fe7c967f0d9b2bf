//! Puts the judge's decision and advice into words. No code parses these texts.

use serde::{Deserialize, Serialize};

use super::preset;
use crate::studies::drive::harm::Sign;
use crate::studies::shared::judge::account::Account;
use crate::studies::shared::judge::advice::{Change, Effect};
use crate::studies::shared::judge::decision::Decision;
use crate::studies::shared::judge::evidence::{Evidence, Flaw};
use crate::studies::shared::judge::limits;
use crate::studies::shared::judge::outcome::Reason;
use crate::studies::shared::judge::queues::{Lag, Remainder};
use crate::studies::shared::judge::usage::Usage;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::stored::Record;
use crate::studies::shared::summary::{number, percent};
use crate::studies::shared::{budget, segments};

/// The summary's explanation of one run. A capacity search keeps one for each load, because it
/// stores the full results of only two runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct Explanation {
    /// What the run achieved, in words.
    pub(crate) result: String,
    /// The bottleneck's name, for programs. `limit_words` is the summary's sentence on it. Both are
    /// null if no bottleneck was named, as when the load was sustained.
    pub(crate) limit: Option<String>,
    /// The summary's sentence on the bottleneck; null if none was named.
    pub(crate) limit_words: Option<String>,
    /// The name of a second bottleneck that the evidence supports as well.
    pub(crate) second_limit: Option<String>,
    /// The advice that addresses the bottleneck.
    pub(crate) remedy: Option<String>,
    /// How busy the CPUs and the disk were.
    pub(crate) usage: Usage,
}

impl Explanation {
    pub(crate) fn of(
        evidence: &Evidence,
        decision: &Decision,
        remedy: Option<String>,
    ) -> Explanation {
        let mut names = decision.limits.iter().map(|row| row.name.to_owned());
        Explanation {
            result: result(evidence, decision),
            limit: names.next(),
            second_limit: names.next(),
            limit_words: decision.sentence.clone(),
            remedy,
            usage: evidence.usage.clone(),
        }
    }

    /// Names the one or two bottlenecks in a few words. Returns `None` if the run has none.
    pub(crate) fn limited_by(&self) -> Option<String> {
        let names = self.limit.iter().chain(&self.second_limit);
        names.map(|name| limits::in_words(name)).reduce(|first, second| first + " and " + &second)
    }

    /// Names the bottlenecks as [`Explanation::limited_by`] does, but returns `None` if the
    /// bottleneck could not be identified.
    pub(crate) fn named_limit(&self) -> Option<String> {
        self.limited_by().filter(|_| self.limit.as_deref() != Some(limits::UNKNOWN_NAME))
    }
}

/// Describes what the run showed, such as `only 88 % of the load was acknowledged`, without saying
/// whose fault that is. The wording is sometimes fuller than the `reason` of a durability mode's
/// verdict.
fn result(evidence: &Evidence, decision: &Decision) -> String {
    let late = late(evidence);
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
                "the replicas wrote {needed} MB/s to the page cache; the drive sustained \
                 {most} MB/s"
            )
        }
        Reason::Flaw(Flaw::Brief(run_s)) => format!("a run of {run_s} s is too short to tell"),
        Reason::FewBatches => format!("too few batches were timed to measure {}", p99(evidence)),
        Reason::FewStalls => {
            format!("{late}, but the run was too short to tell whether that stays under 1 %")
        }
        Reason::SmallSegments => {
            format!("{late}, perhaps only because the segments were shrunk to fit the free space")
        }
        Reason::UnmetRolls => format!(
            "{late}, but the run ended before enough segments had filled, and flushing those may exceed the limit"
        ),
        _ => seen(evidence, decision),
    }
}

pub(crate) fn reason(evidence: &Evidence, decision: &Decision) -> String {
    decision.excuse.clone().unwrap_or_else(|| seen(evidence, decision))
}

/// Names the p99 whose limit decides the run.
fn p99(evidence: &Evidence) -> &'static str {
    let is_end_to_end = evidence.lateness.as_ref().is_some_and(|lateness| lateness.is_end_to_end);
    if is_end_to_end { "an end-to-end p99" } else { "a p99" }
}

fn late(evidence: &Evidence) -> String {
    let lateness = evidence.lateness.as_ref();
    let until = if lateness.is_some_and(|lateness| lateness.is_end_to_end) {
        " to reach a consumer"
    } else {
        ""
    };
    lateness.map_or(String::new(), |lateness| match lateness.late.share() {
        0.0 => format!("no record took over {} ms{until}", lateness.limit_ms),
        share => {
            format!("{} of the records took over {} ms{until}", percent(share), lateness.limit_ms)
        }
    })
}

fn seen(evidence: &Evidence, decision: &Decision) -> String {
    let late = late(evidence);
    match &decision.reason {
        Reason::Flaw(Flaw::Stopped(sign @ Sign::TopicDeleted)) => sign.to_string(),
        Reason::Flaw(Flaw::Stopped(sign)) => {
            format!("the load was stopped to protect other clients: {sign}")
        }
        Reason::Flaw(Flaw::Unread) => {
            "no record could be read, so the end-to-end latency is unknown".to_owned()
        }
        Reason::Flaw(Flaw::Untimed) => "no share wrote to a partition that it reads itself, so \
                                        the end-to-end latency was not timed"
            .to_owned(),
        Reason::KeptUp => "it keeps up".to_owned(),
        Reason::Flaw(Flaw::EndedEarly(why)) => format!("its run ended early ({why})"),
        Reason::Flaw(Flaw::Brief(run_s)) => format!("it ran for only {run_s} s"),
        Reason::Flaw(Flaw::Differs(open)) => open.causes(),
        Reason::Flaw(Flaw::NotInMode(mode)) => format!("its topic did not run with {mode}"),
        Reason::Lag(Lag::Acknowledged(share)) if decision.is_limited_by_producers() => {
            format!("they sent {} of the load", percent(*share))
        }
        Reason::Lag(found) => lag(evidence, *found, decision.outcome == Outcome::Fails),
        Reason::LateShare => late,
        Reason::FewBatches => format!("it had too few batches for {}", p99(evidence)),
        Reason::FewStalls => format!("{late}, in too few stalls to be sure"),
        Reason::SmallSegments => format!("{late}, perhaps only with small segments"),
        Reason::UnmetRolls => {
            let more =
                percent(evidence.lateness.as_ref().map_or(0.0, |lateness| lateness.unseen_share));
            format!("{late}, but segment rolls may make another {more} late")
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
            format!("it writes {needed} MB/s to a drive that sustained {most} MB/s")
        }
        Lag::WriteBack(took_s) => {
            format!("its write-back ended {} s after the load", number(took_s))
        }
        Lag::SharedDrive(sustained, others) => {
            let [most, others] = [sustained.bytes_per_s, others].map(|rate| number(rate / 1e6));
            format!(
                "other processes wrote {others} MB/s to a drive that sustained {most} MB/s, \
                 which leaves too little for this load"
            )
        }
        Lag::Interrupted => {
            "the write-back was interrupted, so the drive was not seen to keep up".to_owned()
        }
        Lag::Remainder(found) => remainder(&evidence.account, found),
        Lag::Unwritten => "the drive wrote less than the brokers appended, probably because retention deleted records first".to_owned(),
        Lag::Slowdown => "the drive slowed down, perhaps too much for this load".to_owned(),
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
    format!(
        "of {} records, {}",
        account.due_records,
        each.into_iter().collect::<Vec<_>>().join(" and ")
    )
}

pub(crate) fn change(record: &Record, need: &Need, change: &Change) -> String {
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
            let logs = REPLICAS * record.partitions();
            let gigabytes = (segments::free_bytes_needed(record, logs) / 1e9).ceil();
            format!("a volume with {gigabytes} GB free, for segments of full size")
        }
    }
}

pub(crate) fn effect(effect: Effect) -> String {
    match effect {
        Effect::Enough => "enough, by this run's measurements".to_owned(),
        Effect::Tried(Outcome::Holds, run_s) => format!("enough; it held for {run_s:.0} s"),
        Effect::Tried(Outcome::Fails, _) => "not enough; it failed too".to_owned(),
        Effect::Tried(_, run_s) => format!("may not be enough; undecided after {run_s:.0} s"),
        Effect::Leaves(share) => format!("not enough; {} stay over the limit", percent(share)),
        Effect::LeavesP99(ms) => format!("not enough; the p99 stays {} ms", number(ms)),
        Effect::Untested => "may not be enough".to_owned(),
    }
}
