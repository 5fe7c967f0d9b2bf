//! Defines a slice, which is one repeat at a fixed rate, and the ways in which the host can disturb
//! one.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::analysis::results::schema::{Cell, Counts, Latency, Repeat, Status};

/// One kind of disturbance on the host, with the limit above which a slice counts as disturbed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cause {
    /// The key of this disturbance's measurement in a repeat's `contamination`.
    pub(crate) key: &'static str,
    pub(crate) limit: f64,
    /// The key in `contamination` that names the responsible process, if there is one.
    pub(crate) culprit: Option<&'static str>,
    pub(crate) words: &'static str,
    /// The description that is printed beside the measured amount, if other processes cause this
    /// disturbance. `None` for those that a load which uses all CPUs can cause by itself.
    pub(crate) foreign: Option<&'static str>,
}

pub(crate) const STOLEN: Cause = Cause {
    key: "steal_percent",
    limit: 10.0,
    culprit: None,
    words: "over 10 % of CPU time was stolen by the hypervisor",
    foreign: None,
};
pub(crate) const THROTTLED: Cause = Cause {
    key: "cgroup_throttled_us",
    limit: 1_000.0,
    culprit: None,
    words: "the control group's CPU quota throttled the processes",
    foreign: None,
};
pub(crate) const OTHER_CPU: Cause = Cause {
    key: "other_cpu_percent",
    limit: 10.0,
    culprit: Some("other_cpu_process"),
    words: "other processes used over 10 % of the CPUs",
    foreign: Some("other processes used the CPUs"),
};
pub(crate) const OTHER_WRITES: Cause = Cause {
    key: "other_write_bytes_per_s",
    limit: 10e6,
    culprit: Some("other_write_process"),
    words: "other processes wrote over 10 MB/s to the disk",
    foreign: Some("other processes wrote to the disk"),
};
pub(crate) const LATE_TIMER: Cause = Cause {
    key: "timer_late_us",
    limit: 20_000.0,
    culprit: None,
    words: "a timer was over 20 ms late",
    foreign: None,
};
pub(crate) const CAUSES: [Cause; 5] = [OTHER_CPU, OTHER_WRITES, STOLEN, THROTTLED, LATE_TIMER];

/// One short measurement: a repeat of a cell, a run of the bare writer (which writes to the disk
/// without brokers), or a trial of the capacity search.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Slice {
    /// The durability mode.
    pub(crate) durability: String,
    /// The rate that was asked for, in records per second.
    pub(crate) rate_per_s: f64,
    /// The rate that was achieved, in records per second.
    pub(crate) achieved_per_s: f64,
    /// The number of records that were scheduled but never acknowledged.
    pub(crate) missing_records: u64,
    /// The distribution of the latencies.
    pub(crate) latency: Latency,
    /// The stage in which the records near the slice's p99 spent the most time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) slowest_stage: Option<String>,
    /// The measures of interference, such as CPU steal, in the same form as in a result's repeat.
    pub(crate) contamination: Value,
}

impl Slice {
    /// Returns one slice (short repeat) for each repeat of the fixed-rate measurement `cell`, with
    /// `None` for a repeat that did not complete.
    pub(crate) fn all(cell: Option<&Cell>) -> Vec<Option<Slice>> {
        let Some(cell) = cell else { return Vec::new() };
        let slice = |repeat: &Repeat| {
            (repeat.status == Status::Complete).then(|| Slice::of_repeat(cell, repeat))
        };
        cell.repeats.iter().map(slice).collect()
    }

    pub(crate) fn of_repeat(cell: &Cell, repeat: &Repeat) -> Slice {
        let tail = cell.stage_bands.iter().find(|band| band.percentile == "p99");
        let slowest = tail.and_then(|band| band.mean_ns.iter().max_by_key(|(_, ns)| **ns));
        Slice {
            durability: cell.factors.durability.clone(),
            rate_per_s: cell.rate.asked_per_s.unwrap_or(0.0),
            achieved_per_s: repeat.achieved_per_s,
            missing_records: match repeat.status {
                Status::Complete => missing(&repeat.counts),
                // An interrupted run does not wait for its records in flight, so only those that
                // failed count as missing.
                _ => repeat.counts.failed_records,
            },
            latency: repeat.acknowledged.clone(),
            slowest_stage: slowest.map(|(name, _)| name.clone()),
            contamination: repeat.contamination.clone(),
        }
    }

    pub(crate) fn p50_ms(&self) -> Option<f64> {
        self.latency.percentiles_ns.get("p50").map(|ns| *ns as f64 / 1e6)
    }
}

fn missing(counts: &Counts) -> u64 {
    counts.failed_records + counts.unanswered_records + counts.unsent_records
}

impl Cause {
    /// Returns the measured amount of this disturbance, in the unit of its key.
    pub(crate) fn amount(&self, contamination: &Value) -> f64 {
        contamination[self.key].as_f64().unwrap_or(0.0)
    }

    /// Returns the measured amount of this disturbance as a multiple of its limit.
    pub(crate) fn level(&self, contamination: &Value) -> f64 {
        self.amount(contamination) / self.limit
    }

    pub(crate) fn applies(&self, is_max_throughput: bool) -> bool {
        self.foreign.is_some() || !is_max_throughput
    }
}

/// Returns the worst disturbance as a multiple of its limit. A slice is disturbed if this exceeds
/// 1.
pub(crate) fn disturbance(contamination: &Value, is_max_throughput: bool) -> f64 {
    let causes = CAUSES.iter().filter(|cause| cause.applies(is_max_throughput));
    causes.map(|cause| cause.level(contamination)).fold(0.0, f64::max)
}
