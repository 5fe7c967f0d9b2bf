//! The result types that say whether a cell measured a steady state or only a burst.

use std::collections::BTreeMap;
use std::ops::Range;

use std::fmt;

use serde::{Deserialize, Serialize};

use super::client_view::ClientView;
use super::outages::{LATE_NS, Outage};
use super::schema::{Cell, Interval};
use super::stalls::{Pauses, Stall};
use crate::runtime::measure::stalls::spans::Spans;
use crate::runtime::measure::write_back::LogWriteBack;

/// A phrase in the warning that Kafka's warm-up ended before its latency had settled. The
/// loader recognises the warning by this phrase, so it must not change.
pub(crate) const NOT_LEVEL: &str = "its p50 was still not level";
/// The phrase that replaces [`NOT_LEVEL`] when only the JVMs' JIT compilers had not finished.
pub(crate) const STILL_COMPILING: &str = "its JIT compiler was still busy";

const SHORTER_THAN: &str = "shorter than ";

/// Why a repeat counts as a burst. It is stored as its text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
#[non_exhaustive]
pub enum BurstReason {
    /// The repeat was not checked, because it was shorter than this, such as `5 rounds of 1m`.
    ShorterThan(String),
    /// Any other reason.
    Other(String),
}

impl BurstReason {
    pub(crate) fn join(reasons: &[BurstReason]) -> String {
        reasons.iter().map(BurstReason::to_string).collect::<Vec<_>>().join("; ")
    }
}

impl fmt::Display for BurstReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BurstReason::ShorterThan(needed) => write!(f, "{SHORTER_THAN}{needed}"),
            BurstReason::Other(text) => f.write_str(text),
        }
    }
}

impl From<String> for BurstReason {
    fn from(stored: String) -> BurstReason {
        match stored.strip_prefix(SHORTER_THAN) {
            Some(needed) => BurstReason::ShorterThan(needed.to_owned()),
            None => BurstReason::Other(stored),
        }
    }
}

impl From<BurstReason> for String {
    fn from(reason: BurstReason) -> String {
        reason.to_string()
    }
}

/// Whether the repeats of a cell measured a steady state or only a burst.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct SteadyState {
    /// `steady` if every repeat began after the buffers were full and its performance stayed
    /// constant, and otherwise `burst`.
    pub state: String,
    /// The thresholds that every repeat had passed by its end, out of `segment-roll`, `write-back`,
    /// `retention`, `device-cache` and `device-capacity`.
    pub crossed: Vec<String>,
    /// The reasons why the first repeat that was not steady counts as a burst.
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub reasons: Vec<BurstReason>,
    /// The details of each repeat's measured period.
    pub windows: Vec<SteadyWindow>,
}

/// The details of one repeat's measured period.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct SteadyWindow {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The seconds of load before the measured period, including earlier measurement windows that
    /// were discarded.
    pub warmup_s: f64,
    /// The throughput and latency in each fifth of the measured period. The list is empty if that
    /// period was too short to be judged.
    pub rounds: Vec<SteadyRound>,
    /// What the clients observed of the brokers. It is present only in a verdict on Apache Kafka or
    /// on an existing cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) client_view: Option<ClientView>,
    /// The count and end-to-end latency of the records that consumers read in each second, present
    /// only under a limit on end-to-end latency. Where several threads read, each percentile is the
    /// highest among the threads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) consumed_intervals: Vec<Interval>,
    /// The write-back state of the logs after the repeat. It is present only in a survey's
    /// uninterrupted runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) write_back: Option<LogWriteBack>,
    /// The latency above which a record counted as stalled at the end of the repeat, in
    /// nanoseconds. It is absent under `acks=0` and in results of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_threshold_ns: Option<u64>,
    /// The number of stalls in the repeat. It is absent whenever `stall_threshold_ns` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_count: Option<u64>,
    /// The repeat's worst stalls, at most 300, in order of time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalls: Vec<Stall>,
    /// The number of late records in the stalls that `stalls` does not list, by cause.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unlisted_late_records: BTreeMap<String, u64>,
    /// The pauses of the load generator's machine. They are absent for a load at maximum
    /// throughput, under `acks=0` and in results of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pauses: Option<Pauses>,
    /// The longest time in nanoseconds for which the machine or the load generator's process did
    /// not run, from the warm-up to the last response. It is absent unless that was 10 ms or more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) longest_pause_ns: Option<u64>,
    /// The time span of each pause of 10 ms or more. They are not stored, but are used to mark the
    /// outages that they overlap.
    #[serde(skip)]
    pub(crate) long_pauses: Spans,
    /// The cost of each absence of a follower, in order of time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outages: Vec<Outage>,
}

/// The throughput and latency in one fifth of a measured period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct SteadyRound {
    /// The records acknowledged per second or, under `acks=0`, sent per second.
    pub records_per_s: f64,
    /// The median latency in nanoseconds; null if the sample is too small.
    pub p50_ns: Option<u64>,
    /// The 99th percentile of the latency in nanoseconds; null if the sample is too small.
    pub p99_ns: Option<u64>,
}

impl SteadyWindow {
    /// Keeps those of `pauses` that are long enough to be mistaken for a delay caused by the
    /// cluster.
    pub(crate) fn note_long_pauses(&mut self, pauses: &Spans) {
        let length = |pause: &Range<u64>| pause.end - pause.start;
        self.long_pauses = pauses.iter().filter(|pause| length(pause) >= LATE_NS).collect();
        self.longest_pause_ns = self.long_pauses.iter().map(|pause| length(&pause)).max();
    }
}

impl SteadyState {
    pub(crate) fn new(
        window: SteadyWindow,
        crossed: &[&str],
        reasons: Vec<BurstReason>,
    ) -> SteadyState {
        SteadyState {
            state: if reasons.is_empty() { "steady" } else { "burst" }.to_owned(),
            crossed: crossed.iter().map(|name| (*name).to_owned()).collect(),
            reasons,
            windows: vec![window],
        }
    }

    /// Merges whether this repeat measured a steady state or only a burst into `verdict`, which
    /// accumulates that over all repeats of a cell (combination of settings).
    pub(crate) fn add_to(self, verdict: &mut Option<SteadyState>) {
        let Some(all) = verdict else {
            *verdict = Some(self);
            return;
        };
        all.crossed.retain(|name| self.crossed.contains(name));
        all.windows.extend(self.windows);
        if all.reasons.is_empty() {
            (all.state, all.reasons) = (self.state, self.reasons);
        }
    }

    /// Describes in one line whether a steady state or only a burst was measured, and which
    /// thresholds, such as the start of write-back or of retention, were crossed.
    pub(crate) fn summary(&self) -> String {
        let detail = match self.reasons.is_empty() {
            true => {
                let longest = self.windows.iter().map(|window| window.warmup_s).fold(0.0, f64::max);
                format!("after {longest:.0} s")
            }
            false => format!("({})", BurstReason::join(&self.reasons)),
        };
        let crossed = match self.crossed.is_empty() {
            true => "no write-back or retention seen".to_owned(),
            false => format!("crossed {}", self.crossed.join(", ")),
        };
        format!("{} {detail}; {crossed}", self.state)
    }
}

impl Cell {
    /// Returns the write-back state of the logs after the first repeat.
    pub(crate) fn write_back(&self) -> Option<&LogWriteBack> {
        self.steady_state.as_ref()?.windows.first()?.write_back.as_ref()
    }

    /// Returns the mean actual warm-up of the cell's repeats in seconds, if it was recorded.
    pub(crate) fn warmup_s(&self) -> Option<f64> {
        let windows = &self.steady_state.as_ref()?.windows;
        let sum = windows.iter().map(|window| window.warmup_s).reduce(|a, b| a + b)?;
        Some(sum / windows.len() as f64)
    }
}
