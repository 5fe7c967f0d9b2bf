//! Groups cells that differ only in rate into curves, each with its saturation rate and its knee,
//! the load beyond which latency grows faster than throughput.

use serde::{Deserialize, Serialize};

use crate::config::cells::Cell as Planned;
use crate::config::workload::{Pacing, Workload};

use super::described::mode_name;
use super::knee::{Point, knee};
use super::schema::Cell;

/// A load sweep: the cells that differ only in their rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Sweep {
    /// The cells' common name, without the rate.
    pub name: String,
    /// The indexes of the sweep's cells, by ascending rate.
    pub cells: Vec<usize>,
    /// The saturation search, if the cells' rates are percentages of the saturation rate. It is
    /// absent if the rates are absolute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saturation: Option<Saturation>,
    /// The load beyond which latency grows faster than throughput.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub knee: Option<Knee>,
    /// Why the curve has no knee (no load beyond which latency grows faster than throughput), if it
    /// has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub knee_absent_reason: Option<String>,
}

/// The search for the saturation rate, which is the highest rate that was sustained.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Saturation {
    /// The saturation rate in records per second; absent if no rate was sustained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_per_s: Option<u64>,
    /// Every rate that was tried, in order.
    pub probes: Vec<Probe>,
}

/// One trial of a saturation search.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Probe {
    /// The open-loop target rate in records per second. It is absent for the first probe, which
    /// runs at maximum throughput.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_per_s: Option<u64>,
    /// The number of records acknowledged per second.
    pub achieved_per_s: f64,
    /// Whether the rate was sustained: no record failed or was left over, and the cluster,
    /// including its followers, ended at most 50 ms and 5 % of the probe's duration behind
    /// schedule.
    pub sustained: bool,
}

/// The knee of a sweep: the load with the highest ratio of throughput to mean latency.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Knee {
    /// The index of the cell at the knee.
    pub cell: usize,
    /// The target rate at the knee, in records per second.
    pub rate_per_s: u64,
    /// The records acknowledged per second at the knee.
    pub achieved_per_s: f64,
    /// The mean acknowledgement latency at the knee, in nanoseconds.
    pub mean_ns: f64,
}

/// Returns the key that the cells of one sweep share: `cell` without its index and rate.
pub fn mode(cell: &Planned) -> Planned {
    Planned { index: 0, pacing: Pacing::Max, ..*cell }
}

/// Groups a result's `cells` into sweeps, whose cells differ only in their rate. Given the settings
/// that a sweep's cells share, `saturation` returns their search for the highest sustained rate, if
/// there was one.
pub fn sweeps(
    workload: &Workload,
    planned: &[Planned],
    cells: &[Cell],
    saturation: impl Fn(&Planned) -> Option<Saturation>,
) -> Vec<Sweep> {
    let mut modes: Vec<(Planned, Vec<(u64, usize)>)> = Vec::new();
    for cell in planned {
        let Some(rate_per_s) = cell.pacing.rate_per_s() else { continue };
        let key = mode(cell);
        match modes.iter_mut().find(|(known, _)| *known == key) {
            Some((_, rates)) => rates.push((rate_per_s, cell.index)),
            None => modes.push((key, vec![(rate_per_s, cell.index)])),
        }
    }
    let is_share = |key: &Planned| saturation(key).is_some();
    modes.retain(|(key, rates)| rates.len() > 1 || is_share(key));
    let sweep = |(key, mut rates): (Planned, Vec<(u64, usize)>)| {
        rates.sort_unstable();
        let point = |&(_, index): &(u64, usize)| Point {
            achieved_per_s: cells[index].rate.achieved_per_s,
            mean_ns: cells[index].latency.acknowledged.mean_ns,
        };
        let points: Vec<Point> = rates.iter().map(point).collect();
        let (knee, knee_absent_reason) = match knee(&points) {
            Ok(bend) => {
                let (rate_per_s, cell) = rates[bend];
                let Point { achieved_per_s, mean_ns } = points[bend];
                let mean_ns = mean_ns.unwrap_or_default();
                (Some(Knee { cell, rate_per_s, achieved_per_s, mean_ns }), None)
            }
            Err(reason) => (None, Some(reason)),
        };
        Sweep {
            name: mode_name(workload, &key),
            cells: rates.iter().map(|&(_, index)| index).collect(),
            saturation: saturation(&key),
            knee,
            knee_absent_reason,
        }
    };
    modes.into_iter().map(sweep).collect()
}
