//! Tells whether the machine or the commit is the likelier cause of a regression, from the cells'
//! floors: the times of the same writes and round trips without brokers. The answer changes no
//! decision of the regression gate.
//!
//! The thresholds rest on five unchanged runs of `ci-replication` on a virtual machine. The floor
//! of one cell differed by up to 2.3 times between them, so the floors are added up over the cells.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::analysis::results::schema::Cell;
use crate::analysis::statistics::median::median;

/// The factor from which higher floors show a slower machine. In the unchanged runs, the sum of the
/// floors was at most 1.16 times its median in three other runs.
const SLOWER_RATIO_MIN: f64 = 1.3;
/// Replaces [`SLOWER_RATIO_MIN`] if the baseline has fewer than [`MEDIAN_RUNS_MIN`] runs with
/// floors. The sums of two unchanged runs differed by up to 1.53 times.
const SLOWER_RATIO_MIN_OF_FEW_RUNS: f64 = 1.6;
/// The fewest runs whose median ignores one outlier.
const MEDIAN_RUNS_MIN: usize = 3;
/// The factor from which higher floors no longer show a steady machine.
const STEADY_RATIO_MAX: f64 = 1.2;
/// The fixed cost of a write or a round trip, as the bytes that take as long: 16 us at 1 GB/s. The
/// value is a low assumption, so the effect of larger batches is rather overestimated.
const FIXED_COST_BYTES: f64 = 16_384.0;

/// The floor of one cell in one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Floor {
    pub(crate) ns: u64,
    /// The size of the cell's batches, at which the floor was measured.
    pub(crate) batch_bytes: u64,
    /// Whether the floor has no sync. Such floors vary most between runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_cached: bool,
}

impl Floor {
    pub(crate) fn of(cell: &Cell) -> Option<Floor> {
        let acknowledged = &cell.latency.acknowledged;
        let records = acknowledged.count.checked_div(acknowledged.events())?;
        let batch_bytes = records.saturating_mul(cell.factors.record_bytes as u64);
        let is_cached = cell.factors.durability.starts_with("page-cache");
        Some(Floor { ns: cell.floor.as_ref()?.floor_ns, batch_bytes, is_cached })
    }
}

/// The median floor of one cell in the runs of a baseline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BaselineFloor {
    ns: f64,
    batch_bytes: f64,
    runs: usize,
}

impl BaselineFloor {
    /// Returns `None` if `floors` is empty.
    pub(crate) fn of(floors: impl IntoIterator<Item = Floor>) -> Option<BaselineFloor> {
        let floors: Vec<Floor> = floors.into_iter().collect();
        Some(BaselineFloor {
            ns: median(floors.iter().map(|floor| floor.ns as f64)).filter(|ns| *ns > 0.0)?,
            batch_bytes: median(floors.iter().map(|floor| floor.batch_bytes as f64))?,
            runs: floors.len(),
        })
    }
}

/// The floors of one cell in the baseline and in the new run.
pub(crate) type FloorPair = (BaselineFloor, Floor);

/// A metric that the regression gate compared.
pub(crate) struct Compared<'a> {
    pub(crate) cell: &'a str,
    pub(crate) floors: Option<FloorPair>,
    /// The factor by which the metric got worse, if it failed.
    pub(crate) failed_by: Option<f64>,
}

/// Where to look for the cause of a regression.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Suspect {
    Machine,
    Commit,
    Unknown,
}

/// What the floors say about a regression.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct FloorChange {
    /// The sum of the failed cells' floors, divided by that in their baselines. If no failed cell
    /// has a floor, the other cells stand in.
    ratio: f64,
    pub(crate) suspect: Suspect,
}

impl FloorChange {
    /// Returns `None` if no metric failed, or if no cell has a floor on both sides.
    ///
    /// Floors are measured before and after the load, so steady ones do not clear the machine if it
    /// `was_disturbed` during the load.
    pub(crate) fn of(metrics: &[Compared<'_>], was_disturbed: bool) -> Option<FloorChange> {
        let worsening = median(metrics.iter().filter_map(|metric| metric.failed_by))?;
        let failed = || metrics.iter().filter(|metric| metric.failed_by.is_some());
        let of_run = Sums::of(failed().chain(metrics))?;
        let of_failed = Sums::of(failed()).unwrap_or(of_run);
        let ratio = of_failed.new_ns / of_failed.base_ns;
        let explains_half = ratio.powi(2) >= worsening;
        // Without a synced cell, nothing steadies the sum, so it must rise further.
        let is_cached = metrics.iter().filter_map(|own| own.floors).all(|(_, new)| new.is_cached);
        let suspect = if of_failed.is_slower(1) && of_run.is_slower(if is_cached { 2 } else { 1 }) {
            Suspect::Machine
        } else if ratio < STEADY_RATIO_MAX && !explains_half && !was_disturbed {
            Suspect::Commit
        } else {
            Suspect::Unknown
        };
        Some(FloorChange { ratio, suspect })
    }
}

impl fmt::Display for FloorChange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Adding zero removes the sign of a negative zero.
        let change = format!("{:+} %", (100.0 * (self.ratio - 1.0)).round() + 0.0);
        let finding = match self.suspect {
            Suspect::Machine => format!("became slower too ({change}). Look at the machine first"),
            Suspect::Commit => {
                format!("did not become clearly slower ({change}). Look at the commit first")
            }
            Suspect::Unknown => {
                format!("changed by {change}, which leaves the cause open. Run again")
            }
        };
        write!(formatter, "The same writes and round trips without brokers {finding}.")
    }
}

/// The floors of several cells, added up.
#[derive(Clone, Copy)]
struct Sums {
    base_ns: f64,
    new_ns: f64,
    /// The most that an unchanged machine needs for the new run's batches. Slower brokers make the
    /// batches larger, which raises the floors too.
    expected_ns: f64,
    /// The fewest runs with a floor in any cell's baseline.
    runs: usize,
}

impl Sums {
    /// Counts each cell once, with the floors of its first metric that has any.
    fn of<'a, 'b: 'a>(metrics: impl Iterator<Item = &'a Compared<'b>>) -> Option<Sums> {
        let mut cells: BTreeMap<&str, FloorPair> = BTreeMap::new();
        for (cell, pair) in metrics.filter_map(|metric| Some((metric.cell, metric.floors?))) {
            cells.entry(cell).or_insert(pair);
        }
        let expected_ns = |(base, new): &FloorPair| {
            let growth =
                (FIXED_COST_BYTES + new.batch_bytes as f64) / (FIXED_COST_BYTES + base.batch_bytes);
            base.ns * growth.max(1.0)
        };
        Some(Sums {
            runs: cells.values().map(|(base, _)| base.runs).min()?,
            base_ns: cells.values().map(|(base, _)| base.ns).sum(),
            new_ns: cells.values().map(|(_, new)| new.ns as f64).sum(),
            expected_ns: cells.values().map(expected_ns).sum(),
        })
    }

    /// Returns whether the floors rose by the least clear ratio, raised to `power`.
    fn is_slower(&self, power: i32) -> bool {
        let ratio_min = match self.runs < MEDIAN_RUNS_MIN {
            true => SLOWER_RATIO_MIN_OF_FEW_RUNS,
            false => SLOWER_RATIO_MIN,
        };
        self.new_ns >= ratio_min.powi(power) * self.expected_ns
    }
}
