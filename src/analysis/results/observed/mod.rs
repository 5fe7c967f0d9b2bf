//! Checks that each cell really ran with the settings that its workload asked for, and records what
//! was observed.
//!
//! `table` has one rule per factor. A rule turns the `evidence` of one repeat into a finding; the
//! worst finding over the repeats becomes the cell's [`Observation`]. The rules are in `cluster`,
//! `distance` and `load`.

mod cluster;
mod distance;
pub(crate) mod evidence;
mod load;
mod table;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::evidence::Evidence;
use super::measured::Measured;
use super::schema::{Cell, RunResult, Status, StatusReason};
use super::warnings::{ACHIEVED_FRACTION_MIN, CellWarning};
use crate::analysis::statistics::biweight::ROUNDS_MIN;
use crate::config::workload::Workload;

pub(crate) const NOTHING_DELIVERED: &str = "invalid: no record was delivered";

/// The observation of a cell whose producers limit the unacknowledged records of each partition.
pub(crate) const RECORD_WINDOW: &str = "record_window";
/// The observation of a cell whose producers reused compressed batch bodies.
const REUSED_BODIES: &str = "compressed_bodies";
/// The observation of a cell whose producers waited for a consumer.
const HELD_BACK: &str = "held_back";

/// The settings whose check a brief stall can upset in a short repeat. Each has the fraction of the
/// repeats that must miss the requested value before reports flag the measurement as not run as
/// labelled.
///
/// This applies only to workloads of many short repeats. Up to half of those repeats miss their
/// rate by chance, whereas under overload nearly all do.
const TRANSIENT: [(&str, f64); 5] =
    [("rate", 0.75), ("zone_rtt", 0.5), ("followers", 0.75), ("mode", 0.3), ("driver", 0.3)];
const SLICE_MAX: Duration = Duration::from_secs(1);

/// One factor or setting of a cell, as asked for and as observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Observation {
    /// The factor's key in a workload, or one of the conditions `consumer`, `driver` (the load
    /// generator), `followers` and `quota`.
    pub factor: String,
    /// The value that the workload asked for.
    pub asked: String,
    /// The value that was observed; absent if it could not be observed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed: Option<String>,
    /// The observed value in nanoseconds, if it is a measured duration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_ns: Option<u64>,
    /// How the observed value compares with the requested one, in the worst repeat.
    pub verdict: Verdict,
    /// The source of the observation, the cause of a difference, or why nothing was observed.
    pub detail: String,
}

/// How an observation compares with what was asked for, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Verdict {
    /// The cell ran as requested.
    Confirmed,
    /// The factor cannot be observed in this setup, or does not apply.
    Unobserved,
    /// The workload varies the factor, but nothing happened on which it has an effect. Reports mark
    /// the cell with `?`.
    NotExercised,
    /// The cell ran with another value than was requested. Reports mark the cell with `?`.
    Differs,
    /// The cell measured something else altogether. It is partial, and the exit status is 3.
    Invalid,
}

impl Observation {
    /// Returns a confirmed observation of a value that ackmark chose itself, and so need not
    /// measure.
    pub(crate) fn confirmed(factor: &str, value: &str, detail: &str) -> Observation {
        Observation {
            factor: factor.to_owned(),
            asked: value.to_owned(),
            observed: Some(value.to_owned()),
            observed_ns: None,
            verdict: Verdict::Confirmed,
            detail: detail.to_owned(),
        }
    }

    /// Returns whether reports mark the cell as not having run as labelled because of this
    /// observation.
    pub fn is_marked(&self) -> bool {
        self.verdict >= Verdict::NotExercised
    }

    pub(crate) fn warning(&self) -> String {
        let Observation { factor, asked, detail, .. } = self;
        match &self.observed {
            Some(_) if self.verdict >= Verdict::Differs && factor == "pin" && asked == "true" => {
                format!(
                    "pin = true asks for a core for each process, but some shared one: {detail}"
                )
            }
            Some(observed) if self.verdict >= Verdict::Differs => {
                format!("{factor}: asked for {asked}, observed {observed}: {detail}")
            }
            _ => format!("{factor}: {detail}"),
        }
    }
}

impl Cell {
    /// Returns the observation of `factor`. Results of older releases have none.
    pub fn observation(&self, factor: &str) -> Option<&Observation> {
        self.observed.iter().find(|observation| observation.factor == factor)
    }

    /// Returns whether `factor` was observed to differ from what was requested.
    pub(crate) fn differs_in(&self, factor: &str) -> bool {
        self.observation(factor).is_some_and(|seen| seen.verdict >= Verdict::Differs)
    }

    /// Returns the bytes of the sent record values divided by the bytes of their batches, or `None`
    /// if nothing was sent.
    pub(crate) fn value_bytes_per_batch_byte(&self) -> Option<f64> {
        let counts = &self.counts;
        let value_bytes = counts.sent_records as f64 * self.factors.record_bytes as f64;
        (counts.sent_batch_bytes > 0).then(|| value_bytes / counts.sent_batch_bytes as f64)
    }

    /// Returns [`Cell::value_bytes_per_batch_byte`] if the producers compressed, and otherwise 1.
    pub(crate) fn compression_ratio(&self) -> f64 {
        self.observation("compression").and(self.value_bytes_per_batch_byte()).unwrap_or(1.0)
    }

    /// Returns the settings for which the cluster reported another value than was requested, each
    /// with its actual value.
    pub(crate) fn other_settings(&self) -> Vec<(&str, &str)> {
        let other = self
            .observed
            .iter()
            .filter(|seen| seen.verdict >= Verdict::Differs && table::is_setting(&seen.factor));
        other.filter_map(|seen| Some((seen.factor.as_str(), seen.observed.as_deref()?))).collect()
    }

    /// Returns the factors because of which reports mark the cell as not having run as labelled.
    pub(crate) fn marks(&self) -> Vec<&str> {
        self.observed
            .iter()
            .filter(|seen| seen.is_marked())
            .map(|seen| seen.factor.as_str())
            .collect()
    }

    /// Returns whether all requested connections were used. Older releases recorded no observation
    /// of this, and opened at most one connection per partition.
    pub(crate) fn used_all_connections(&self, result: &RunResult) -> bool {
        if self.observation("connections").is_some() {
            return !self.differs_in("connections");
        }
        let brokers = result.workload.cluster.get("brokers").and_then(|count| count.as_u64());
        let led = u64::from(self.factors.partitions).div_ceil(brokers.unwrap_or(1).max(1));
        self.factors.connections.is_none_or(|count| count as u64 <= led)
    }
}

/// The input of a rule that checks whether a factor ran as requested: the factor, and what is known
/// about one repeat.
#[derive(Clone, Copy)]
struct Context<'a> {
    key: &'static str,
    asked: &'a str,
    workload: &'a Workload,
    cell: &'a Cell,
    measured: &'a Measured,
    evidence: &'a Evidence,
}

impl Context<'_> {
    fn found(
        &self,
        verdict: Verdict,
        observed: impl ToString,
        detail: impl ToString,
    ) -> Observation {
        Observation { observed: Some(observed.to_string()), verdict, ..self.unobserved(detail) }
    }

    /// Returns an observation that is confirmed if `observed` equals the requested value, and
    /// differs otherwise.
    fn compared(&self, observed: impl ToString, detail: impl ToString) -> Observation {
        self.judged(observed.to_string() == self.asked, observed, detail)
    }

    fn judged(&self, holds: bool, observed: impl ToString, detail: impl ToString) -> Observation {
        self.found(if holds { Verdict::Confirmed } else { Verdict::Differs }, observed, detail)
    }

    fn unobserved(&self, reason: impl ToString) -> Observation {
        Observation {
            factor: self.key.to_owned(),
            asked: self.asked.to_owned(),
            observed: None,
            observed_ns: None,
            verdict: Verdict::Unobserved,
            detail: reason.to_string(),
        }
    }

    fn has_faults(&self) -> bool {
        !self.workload.faults.is_empty()
    }
}

/// Adds the observations to `cell`, and updates its warnings, system name, guarantee and status
/// accordingly. `evidence` has one entry for each of `repeats`.
pub(crate) fn apply(
    workload: &Workload,
    cell: &mut Cell,
    repeats: &[Measured],
    evidence: &[Evidence],
) {
    if let Some(first) = evidence.first() {
        // The system that really ran (ackmark or Kafka) replaces the planned one in `factors`,
        // because histories and comparisons match results by those values.
        first.system.name().clone_into(&mut cell.factors.system);
    }
    cell.observed = observations(workload, cell, repeats, evidence);
    let is_explained = ["quota", "driver"].iter().any(|cause| cell.differs_in(cause));
    if is_explained
        || cell.observation("rate").is_some_and(|seen| seen.verdict == Verdict::Confirmed)
    {
        cell.warnings.retain(|warning| *warning != CellWarning::Overloaded);
    }
    let is_overloaded = cell.is_overloaded();
    let marked = cell.observed.iter().filter(|seen| seen.is_marked());
    let unsaid = marked.filter(|seen| !(is_overloaded && seen.factor == "rate"));
    cell.warnings.extend(unsaid.map(Observation::warning).map(CellWarning::Other));
    if cell.differs_in("durability") {
        "NOT SHOWN: the brokers ran in another durability mode".clone_into(&mut cell.guarantee);
    }
    if let Some(invalid) = cell.observed.iter().find(|seen| seen.verdict == Verdict::Invalid) {
        let reason = match invalid.factor.as_str() {
            "acks" => NOTHING_DELIVERED.to_owned(),
            factor => format!("invalid: {factor} was not {}", invalid.asked),
        };
        let reason = StatusReason::Other(reason);
        for repeat in &mut cell.repeats {
            repeat.status = Status::Partial;
            repeat.status_reason.get_or_insert_with(|| reason.clone());
        }
        cell.status = Status::Partial;
        cell.status_reason.get_or_insert(reason);
    }
}

/// Returns whether achieving the fraction `achieved_share` of the offered rate counts as keeping
/// up.
pub(crate) fn keeps_up(achieved_share: f64) -> bool {
    achieved_share >= ACHIEVED_FRACTION_MIN
}

/// Returns whether the workload has many repeats that are each so short that one stall of the host
/// spoils a whole repeat.
fn is_sliced(workload: &Workload) -> bool {
    workload.load.duration <= SLICE_MAX && workload.load.repeats >= ROUNDS_MIN
}

fn observations(
    workload: &Workload,
    cell: &Cell,
    repeats: &[Measured],
    evidence: &[Evidence],
) -> Vec<Observation> {
    let worst = |(key, asked): (&'static str, String)| {
        let rule = table::rule(key)?;
        let complete =
            repeats.iter().zip(evidence).filter(|(repeat, _)| repeat.cut_short.is_none());
        let found = complete.map(|(measured, evidence)| {
            rule.apply(&Context { key, asked: &asked, workload, cell, measured, evidence })
        });
        let mut found: Vec<_> = found.into_iter().collect();
        found.sort_by_key(|observation| observation.verdict);
        if let Some((_, share)) =
            TRANSIENT.iter().find(|entry| is_sliced(workload) && entry.0 == key)
        {
            let marked = found.iter().filter(|seen| seen.verdict == Verdict::Differs).count();
            if (marked as f64) < share * found.len() as f64 {
                found.retain(|seen| seen.verdict != Verdict::Differs);
            }
        }
        found.pop()
    };
    let reuses = evidence.iter().any(|facts| facts.load.producer.reuse.batches > 0);
    let reuse = reuses.then(|| (REUSED_BODIES, "reused".to_owned()));
    let was_held_back =
        evidence.iter().any(|facts| facts.load.producer.was_held_back == Some(true));
    let held_back = was_held_back.then(|| (HELD_BACK, "producers".to_owned()));
    let conditions = reuse.into_iter().chain(held_back);
    table::asked(workload, &cell.factors).into_iter().chain(conditions).filter_map(worst).collect()
}
