//! A slice of a paced load, and the rule by which disturbed ones are set aside.
//!
//! The rule looks only at what was seen of the host meanwhile, never at the slice's latency.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::analysis::results::schema::{Cell, Counts, Latency, Repeat, Status};

/// One slice in so many is kept even if all were disturbed, and at least so many slices.
const KEPT_MIN: usize = 3;

/// What a slice can be disturbed by.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cause {
    /// Its key in a repeat's `contamination`.
    pub(super) key: &'static str,
    pub(super) limit: f64,
    /// The key that names the process.
    pub(super) culprit: Option<&'static str>,
    pub(super) words: &'static str,
    /// Its words beside the amount, if other processes cause it. A load that uses all CPUs can bring
    /// the rest about itself.
    pub(super) foreign: Option<&'static str>,
}

pub(super) const STOLEN: Cause = Cause {
    key: "steal_percent",
    limit: 10.0,
    culprit: None,
    words: "over 10 % of CPU time was stolen by the hypervisor",
    foreign: None,
};
pub(super) const THROTTLED: Cause = Cause {
    key: "cgroup_throttled_us",
    limit: 1_000.0,
    culprit: None,
    words: "the control group's CPU quota throttled the processes",
    foreign: None,
};
pub(super) const OTHER_CPU: Cause = Cause {
    key: "other_cpu_percent",
    limit: 10.0,
    culprit: Some("other_cpu_process"),
    words: "other processes used over 10 % of the CPUs",
    foreign: Some("other processes used the CPUs"),
};
pub(super) const OTHER_WRITES: Cause = Cause {
    key: "other_write_bytes_per_s",
    limit: 10e6,
    culprit: Some("other_write_process"),
    words: "other processes wrote over 10 MB/s to the disk",
    foreign: Some("other processes wrote to the disk"),
};
pub(super) const LATE_TIMER: Cause = Cause {
    key: "timer_late_us",
    limit: 20_000.0,
    culprit: None,
    words: "a timer was over 20 ms late",
    foreign: None,
};
pub(super) const CAUSES: [Cause; 5] = [OTHER_CPU, OTHER_WRITES, STOLEN, THROTTLED, LATE_TIMER];

/// A repeat of a cell, a run of the bare writer, or a trial of the search.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct Slice {
    pub(super) durability: String,
    pub(super) rate_per_s: f64,
    pub(super) achieved_per_s: f64,
    /// Due and never acknowledged.
    pub(super) missing_records: u64,
    pub(super) latency: Latency,
    /// The stage in which the records around its p99 spent most time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) slowest_stage: Option<String>,
    pub(super) contamination: Value,
}

impl Slice {
    /// The repeats of a paced cell; `None` for one that did not run to its end.
    pub(super) fn all(cell: Option<&Cell>) -> Vec<Option<Slice>> {
        let Some(cell) = cell else { return Vec::new() };
        let slice = |repeat: &Repeat| {
            (repeat.status == Status::Complete).then(|| Slice::of_repeat(cell, repeat))
        };
        cell.repeats.iter().map(slice).collect()
    }

    pub(super) fn of_repeat(cell: &Cell, repeat: &Repeat) -> Slice {
        let tail = cell.stage_bands.iter().find(|band| band.percentile == "p99");
        let slowest = tail.and_then(|band| band.mean_ns.iter().max_by_key(|(_, ns)| **ns));
        Slice {
            durability: cell.factors.durability.clone(),
            rate_per_s: cell.rate.asked_per_s.unwrap_or(0.0),
            achieved_per_s: repeat.achieved_per_s,
            missing_records: match repeat.status {
                Status::Complete => missing(&repeat.counts),
                // Nobody waited for the records that were in flight at an interrupt.
                _ => repeat.counts.failed_records,
            },
            latency: repeat.acknowledged.clone(),
            slowest_stage: slowest.map(|(name, _)| name.clone()),
            contamination: repeat.contamination.clone(),
        }
    }

    pub(super) fn p50_ms(&self) -> Option<f64> {
        self.latency.percentiles_ns.get("p50").map(|ns| *ns as f64 / 1e6)
    }
}

fn missing(counts: &Counts) -> u64 {
    counts.failed_records + counts.unanswered_records + counts.unsent_records
}

impl Cause {
    /// What was seen of it, in the unit of its key.
    pub(super) fn amount(&self, contamination: &Value) -> f64 {
        contamination[self.key].as_f64().unwrap_or(0.0)
    }

    /// The amount as a multiple of its limit.
    pub(super) fn level(&self, contamination: &Value) -> f64 {
        self.amount(contamination) / self.limit
    }

    pub(super) fn applies(&self, is_flat_out: bool) -> bool {
        self.foreign.is_some() || !is_flat_out
    }
}

/// Above 1, a slice is disturbed.
pub(super) fn disturbance(contamination: &Value, is_flat_out: bool) -> f64 {
    let causes = CAUSES.iter().filter(|cause| cause.applies(is_flat_out));
    causes.map(|cause| cause.level(contamination)).fold(0.0, f64::max)
}

/// Which of a cell's slices count: the undisturbed ones or, if those are too few, the least
/// disturbed.
pub(super) fn kept<'a>(all: impl Iterator<Item = &'a Value>, is_flat_out: bool) -> Vec<bool> {
    let levels = Vec::from_iter(all.map(|seen| disturbance(seen, is_flat_out)));
    let mut sorted = levels.clone();
    sorted.sort_by(f64::total_cmp);
    let fewest = (levels.len() / KEPT_MIN).max(KEPT_MIN);
    let limit = sorted.get(fewest - 1).map_or(f64::INFINITY, |level| level.max(1.0));
    levels.iter().map(|level| *level <= limit).collect()
}

/// The slices that count, in their places, so that those of one round can be paired.
pub(super) fn undisturbed(slices: &[Option<Slice>]) -> Vec<Option<&Slice>> {
    let mut kept =
        kept(slices.iter().flatten().map(|slice| &slice.contamination), false).into_iter();
    slices.iter().map(|slice| slice.as_ref().filter(|_| kept.next() == Some(true))).collect()
}
