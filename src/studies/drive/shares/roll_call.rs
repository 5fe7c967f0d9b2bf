//! Checks that the stored results of several processes (`--share`) are exactly the parts of one
//! load, and that they ran at the same time. These rules do no I/O.

use serde_json::{Value, json};

use super::topic_clock::{self, EndReading, Skew};
use super::whole::StoredShare;
use crate::analysis::results::schema::Status;
use crate::studies::shared::need::Finding;
use crate::studies::shared::summary::number;

/// The largest allowed difference, in milliseconds, between the start times of the processes
/// (shares) that run one load. This is half of the shortest warm-up, so that every share measures
/// under the whole load.
const SKEW_MS_MAX: i64 = 500;
const FOR_ONE_RUN: &str = "name the folders of one run, whose shares all had the same flags";
const FOR_CLOCKS: &str = "synchronise the machines' clocks, and repeat all shares";
const FOR_REPEAT: &str = "repeat all shares";

/// Returns the reason why `shares` cannot be judged as one load, if there is one. `shares` must not
/// be empty.
pub(super) fn objection(shares: &[StoredShare]) -> Option<Finding> {
    other_start(shares)
        .or_else(|| difference(shares, asked))
        .or_else(|| attendance(shares))
        .or_else(|| shares.iter().find_map(unfinished))
        .or_else(|| difference(shares, measured))
        .or_else(|| skew(shares))
        .or_else(|| skew_in_topic(shares))
}

fn other_start(shares: &[StoredShare]) -> Option<Finding> {
    let first = shares.iter().map(|stored| stored.share).min_by_key(|share| share.start_at_ms)?;
    let last = shares.iter().map(|stored| stored.share).max_by_key(|share| share.start_at_ms)?;
    let apart_ms = last.start_at_ms - first.start_at_ms;
    let reason = format!(
        "the shares are out of step: the --start-at of share {} is {} s after that of share {}",
        last.index,
        number(apart_ms as f64 / 1e3),
        first.index
    );
    (apart_ms > 0).then(|| Finding::inconclusive(reason).advising(FOR_ONE_RUN))
}

/// Returns the settings that the user asked for, without those that may differ between the
/// machines.
fn asked(stored: &StoredShare) -> Value {
    let mut need = stored.whole_need.clone();
    need.setup.producers.count = need.setup.producers.named_count();
    need.setup.producers.is_one_per_thread = false;
    need.setup.producers.payload_file = None;
    need.setup.producers.client_id = None;
    need.setup.unapplied.clear();
    let waived = std::mem::take(&mut need.setup.differences).qualifier();
    need.setup.uses_defaults = false;
    json!({
        "their number": stored.share.count,
        "need": need,
        "--waive": waived,
        "settings": stored.survey.record.settings,
        "--topic": stored.cluster.given_topic,
        "whether their release writes to all partitions": stored.cluster.shares_all_partitions,
    })
}

/// Returns the facts on which all processes of a shared load must agree, but which are known only
/// after a run: the cluster's id, the run's length, and the topic's replication and settings.
fn measured(stored: &StoredShare) -> Value {
    let result = stored.survey.results.first();
    json!({
        "the cluster's id": result.and_then(|result| result.environment.measured_cluster().id),
        "their length": result.map(|result| result.workload.load.get("duration")),
        "--replication-factor": stored.cluster.replication_factor,
        "--min-isr": stored.cluster.min_isr,
        "topic_settings": stored.cluster.topic_settings,
    })
}

fn difference(shares: &[StoredShare], facts: fn(&StoredShare) -> Value) -> Option<Finding> {
    let (first, others) = shares.split_first()?;
    let expected = facts(first);
    others.iter().find_map(|other| {
        let words = first_difference("", &expected, &facts(other))?;
        let reason =
            format!("shares {} and {} differ in {words}", first.share.index, other.share.index);
        Some(Finding::inconclusive(reason).advising(FOR_ONE_RUN))
    })
}

/// Formats the first field in which two JSON values differ, as in `need.p99_ms: 20.0 and 50.0`.
fn first_difference(path: &str, one: &Value, other: &Value) -> Option<String> {
    let (Value::Object(own), Value::Object(others)) = (one, other) else {
        return (one != other).then(|| format!("{path}: {one} and {other}"));
    };
    own.keys().chain(others.keys()).find_map(|key| {
        let inner = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        first_difference(&inner, &one[key], &other[key])
    })
}

fn attendance(shares: &[StoredShare]) -> Option<Finding> {
    let count = shares.first()?.share.count;
    let with = |is_wrong: fn(usize) -> bool, state: &str| {
        let copies =
            |index: u32| shares.iter().filter(|stored| stored.share.index == index).count();
        let wrong = (0..count).filter(|index| is_wrong(copies(*index)));
        match &wrong.map(|index| index.to_string()).collect::<Vec<_>>()[..] {
            [] => None,
            [only] => Some(format!("share {only} of {count} is {state}")),
            several => Some(format!("shares {} of {count} are {state}", several.join(", "))),
        }
    };
    let clauses = [with(|copies| copies == 0, "missing"), with(|copies| copies > 1, "doubled")];
    let reason =
        clauses.into_iter().flatten().reduce(|one, other| format!("{one}, and {other}"))?;
    let advice =
        "name each share's folder once; if a share was killed or ran twice, repeat all shares";
    Some(Finding::inconclusive(reason).advising(advice))
}

/// Returns an INCONCLUSIVE verdict for a share that measured nothing or ended early. A share that
/// was stopped to protect the cluster counts as finished, because the judge handles that case.
fn unfinished(stored: &StoredShare) -> Option<Finding> {
    let StoredShare { share, verdict, .. } = stored;
    let Some((run, repeat)) = verdict.run.as_ref().zip(stored.repeat()) else {
        let finding =
            Finding::inconclusive(format!("{share} measured nothing: {}", verdict.reason));
        return Some(finding.advising(verdict.advice.as_deref().unwrap_or(FOR_REPEAT)));
    };
    let was_stopped = stored.cluster.stop.is_some() || run.evidence.producers.has_grown();
    let is_explained = was_stopped && repeat.status == Status::Complete;
    if is_explained || stored.planned_s().is_some_and(|planned_s| repeat.measured_s >= planned_s) {
        return None;
    }
    let why = repeat.status_reason.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
    let reason =
        format!("{share} is out of step: it ended after {} s{why}", number(run.measured_s));
    Some(Finding::inconclusive(reason).advising(FOR_REPEAT))
}

/// Returns an INCONCLUSIVE verdict if the controller's clock shows that the shares started too far
/// apart. Only the difference that the readings prove counts.
fn skew(shares: &[StoredShare]) -> Option<Finding> {
    let offsets = || {
        shares
            .iter()
            .filter_map(|stored| Some((stored.cluster.start_offset_ms?, stored.share.index)))
    };
    let (early_ms, early) = offsets().map(|([_, most], index)| (most, index)).min()?;
    let (late_ms, late) = offsets().map(|([least, _], index)| (least, index)).max()?;
    let skew_ms = late_ms.saturating_sub(early_ms);
    let reason = format!(
        "the shares are out of step: by the controller's clock, share {late} began {} s after share {early}",
        number(skew_ms as f64 / 1e3)
    );
    (skew_ms > SKEW_MS_MAX).then(|| Finding::inconclusive(reason).advising(FOR_CLOCKS))
}

/// Checks the start times as [`skew`] does, but from the topic's end offsets, for shares that
/// cannot read the controller's clock.
fn skew_in_topic(shares: &[StoredShare]) -> Option<Finding> {
    let Skew { ms, early, late } = topic_clock::least_skew(&end_readings(shares))?;
    let reason = format!(
        "the shares are out of step: by the order of their records, share {late} began at least {} s after share {early}",
        number(ms as f64 / 1e3)
    );
    (ms > SKEW_MS_MAX).then(|| Finding::inconclusive(reason).advising(FOR_CLOCKS))
}

/// Returns whether the readings of their topic's end offsets prove that all processes of a shared
/// load began within a second (the shortest warm-up) of each other.
pub(super) fn began_together(shares: &[StoredShare]) -> bool {
    topic_clock::skew_ms_max(&end_readings(shares)).is_some_and(|ms| ms <= 2 * SKEW_MS_MAX)
}

fn end_readings(shares: &[StoredShare]) -> Vec<(u32, &[EndReading])> {
    shares.iter().map(|stored| (stored.share.index, &stored.cluster.end_readings[..])).collect()
}
