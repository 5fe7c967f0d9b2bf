//! Whether a cell measured a steady state or a burst.

use std::collections::BTreeMap;
use std::ops::Range;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::client_view::ClientView;
use super::outages::{LATE_NS, Outage};
use super::schema::{Cell, Interval};
use super::stalls::{Pauses, Stall};
use crate::runtime::measure::stalls::spans::Spans;
use crate::runtime::measure::write_back::LogWriteBack;

/// Part of the warning that Kafka's warm-up ended early. Stored results are searched for it.
pub(crate) const NOT_LEVEL: &str = "its p50 was still not level";
/// As [`NOT_LEVEL`], when only the JVMs' compilers had not finished.
pub(crate) const STILL_COMPILING: &str = "its JIT compiler was still busy";

/// The verdict on all repeats of a cell.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SteadyState {
    /// `steady` if every repeat was level and began after the buffers were full, else `burst`.
    pub state: String,
    /// What every repeat had crossed by its end, of `segment-roll`, `write-back`, `retention`,
    /// `device-cache` and `device-capacity`.
    pub crossed: Vec<String>,
    /// Why the first repeat that was not steady counts as a burst.
    pub reasons: Vec<String>,
    /// One per repeat.
    pub windows: Vec<SteadyWindow>,
}

/// The measured part of one repeat.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SteadyWindow {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The load before it, including windows that were discarded.
    pub warmup_s: f64,
    /// Its five rounds; none if it was too short to be judged.
    pub rounds: Vec<SteadyRound>,
    /// Present in a verdict on Apache Kafka or on an existing cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) client_view: Option<ClientView>,
    /// Under a limit on end-to-end latency, the records that consumers read in each second. Where several
    /// threads read, each percentile is the highest of theirs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) consumed_intervals: Vec<Interval>,
    /// Present in a survey's unbroken runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) write_back: Option<LogWriteBack>,
    /// The latency above which a record counted as stalled, at the end of the repeat. Absent under
    /// `acks=0` and in results of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_threshold_ns: Option<u64>,
    /// The count of all its stalls; absent whenever `stall_threshold_ns` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_count: Option<u64>,
    /// The worst 300 of them, in order of time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalls: Vec<Stall>,
    /// The late records of the remaining stalls, by cause.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unlisted_late_records: BTreeMap<String, u64>,
    /// Absent at full speed, under `acks=0` and in results of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pauses: Option<Pauses>,
    /// The longest time for which the machine or the load generator's process did not run, from the
    /// warm-up to the last response. It is absent unless that was 10 ms or more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) longest_pause_ns: Option<u64>,
    /// When each such pause happened. Building the result moves them into its outages.
    #[serde(skip)]
    pub(crate) long_pauses: Spans,
    /// What each absence of a follower cost, in order of time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outages: Vec<Outage>,
}

/// A fifth of a measured part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SteadyRound {
    /// Acknowledged (`acks=0`: sent).
    pub records_per_s: f64,
    /// Null where the sample is too small.
    pub p50_ns: Option<u64>,
    /// Null where the sample is too small.
    pub p99_ns: Option<u64>,
}

impl SteadyWindow {
    /// Keeps those of `pauses` that are long enough to pass for a hold-up of the clients.
    pub(crate) fn note_long_pauses(&mut self, pauses: &Spans) {
        let length = |pause: &Range<u64>| pause.end - pause.start;
        self.long_pauses = pauses.iter().filter(|pause| length(pause) >= LATE_NS).collect();
        self.longest_pause_ns = self.long_pauses.iter().map(|pause| length(&pause)).max();
    }
}

impl SteadyState {
    pub(crate) fn new(window: SteadyWindow, crossed: &[&str], reasons: Vec<String>) -> SteadyState {
        SteadyState {
            state: if reasons.is_empty() { "steady" } else { "burst" }.to_owned(),
            crossed: crossed.iter().map(|name| (*name).to_owned()).collect(),
            reasons,
            windows: vec![window],
        }
    }

    /// Adds this repeat to the verdict on its cell.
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

    /// Describes the verdict in one line.
    pub(crate) fn summary(&self) -> String {
        let detail = match self.reasons.is_empty() {
            true => {
                let longest = self.windows.iter().map(|it| it.warmup_s).fold(0.0, f64::max);
                format!("after {longest:.0} s")
            }
            false => format!("({})", self.reasons.join("; ")),
        };
        let crossed = match self.crossed.is_empty() {
            true => "no write-back or retention seen".to_owned(),
            false => format!("crossed {}", self.crossed.join(", ")),
        };
        format!("{} {detail}; {crossed}", self.state)
    }
}

impl Cell {
    /// The state of the logs after the first repeat.
    pub(crate) fn write_back(&self) -> Option<&LogWriteBack> {
        self.steady_state.as_ref()?.windows.first()?.write_back.as_ref()
    }

    /// The mean warm-up of its repeats as it turned out, if recorded.
    pub(crate) fn warmup_s(&self) -> Option<f64> {
        let windows = &self.steady_state.as_ref()?.windows;
        let sum = windows.iter().map(|window| window.warmup_s).reduce(|a, b| a + b)?;
        Some(sum / windows.len() as f64)
    }
}
