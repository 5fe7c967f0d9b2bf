//! Finds the tail percentiles of a cell's *median repeat*, by which the regression gate judges the
//! parts of a workload that have no faults.
//!
//! One stall of the disk can multiply the p99 of a whole run, and its standard error with it. Such
//! a run could neither show a regression nor serve as a baseline. The stall lies in one repeat,
//! whereas a regression raises the p99 of most repeats. Trends and exports keep the value of the
//! pooled repeats.

use serde::{Deserialize, Serialize};

use crate::analysis::compare::blocks::{BlockError, Blocks, Endpoint, per_repeat};
use crate::analysis::compare::row::Metric;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::statistics::median::median;
use crate::runtime::measure::histogram::supported_percentiles;

use super::entry::{Entry, EntryCell};

/// The fewest repeats whose median leaves out a stalled one.
const REPEATS_MIN: usize = 3;

/// One metric's value in the median repeat.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct MedianRepeat {
    /// The index of the cell in its entry.
    pub(super) cell: usize,
    pub(super) figure: String,
    /// The median of the repeats' values, divided by the value of the pooled repeats.
    pub(super) ratio: f64,
}

/// Returns the median repeats of `cell`, which has the position `index` in its entry. A cell of the
/// main part has none, because its series may begin with runs that recorded none.
pub(super) fn of(
    result: &RunResult,
    cell: &Cell,
    index: usize,
) -> Result<Vec<MedianRepeat>, BlockError> {
    let mut found = Vec::new();
    let has_faults = !result.workload_of(cell).fault.is_empty();
    if cell.factors.part.is_none() || has_faults || result.is_burst(cell) {
        return Ok(found);
    }
    for endpoint in [Endpoint::Acknowledged, Endpoint::Consumed] {
        let blocks = Blocks::new(&per_repeat(cell, endpoint)?);
        let all: Vec<usize> = (0..blocks.len()).collect();
        if all.len() < REPEATS_MIN {
            continue;
        }
        for percentile in supported_percentiles(blocks.event_count()) {
            let metric = Metric::Latency(endpoint, percentile);
            if !metric.is_tail() {
                continue;
            }
            let value = |picks: &[usize]| Some(blocks.quantile(percentile.quantile, picks)? as f64);
            let typical = median(all.iter().filter_map(|repeat| value(&[*repeat])));
            if let Some((typical, pooled)) = typical.zip(value(&all))
                && pooled > 0.0
            {
                let ratio = typical / pooled;
                found.push(MedianRepeat { cell: index, figure: metric.name(), ratio });
            }
        }
    }
    Ok(found)
}

impl Entry {
    /// Returns the factor that turns the value of `figure` into that of the median repeat of
    /// `cell`, or `None` if the metric is judged by its pooled value.
    pub(super) fn median_repeat_ratio(&self, cell: &EntryCell, figure: &str) -> Option<f64> {
        let is_it = |one: &&MedianRepeat| {
            one.figure == figure
                && self.cells.get(one.cell).is_some_and(|own| own.name == cell.name)
        };
        self.median_repeats.iter().find(is_it).map(|one| one.ratio)
    }
}
