//! Bounds the latency cost of the min-ISR gate while every ISR is full, by comparing the `kip966`
//! and `legacy` cells of one run.
//!
//! "Not significant" says nothing about a small sample, but a bound does. The repeats are
//! interleaved, so each is a pair of blocks, and the ratio's confidence interval is the bound.

use crate::analysis::report::claims::is_informative;
use crate::analysis::report::document::{self, Table, UNLIMITED};
use crate::analysis::results::schema::{Cell, Factors, RunResult};
use crate::runtime::measure::histogram::{PERCENTILES, Percentile};

use super::blocks::{Blocks, Endpoint, per_repeat};
use crate::analysis::statistics::bootstrap::{self, Estimate};

const ENDPOINTS: [(Endpoint, &str); 2] =
    [(Endpoint::Acknowledged, "ack"), (Endpoint::Committed, "commit")];
/// The percentiles for which a bound is computed.
const BOUNDED: [&str; 2] = ["p50", "p99"];

/// The ratio of one metric between a cell and the cell that it is compared with, its *twin*.
#[derive(Clone, Debug, PartialEq)]
pub struct Bound {
    /// The name of the cell (combination of settings) whose value is the ratio's numerator.
    pub cell: String,
    /// The metric's name, such as `ack p50`.
    pub figure: String,
    /// The metric's value in `cell`, divided by its value in the cell that it is compared with.
    pub ratio: f64,
    /// The ratio's 95 % confidence interval.
    pub interval: (f64, f64),
    /// The number of pairs of repeats.
    pub blocks: usize,
    /// The ratios of the individual pairs of repeats.
    pub ratios: Vec<f64>,
}

impl Bound {
    /// Returns the largest difference from a ratio of 1 that the confidence interval allows, as a
    /// fraction.
    pub fn within(&self) -> f64 {
        (self.interval.1 - 1.0).max(1.0 - self.interval.0).max(0.0)
    }
}

/// Returns the bounds for every fault-free `kip966` cell that has a matching `legacy` cell. Cells
/// with a single repeat, and percentiles with too few samples, are left out.
pub(super) fn gate(result: &RunResult, seed: u64) -> Vec<Bound> {
    let gated = result.cells.iter().filter(|cell| cell.factors.hwm_gate == "kip966");
    let mut bounds = Vec::new();
    for cell in gated.filter(|cell| cell.is_steady()) {
        let legacy = Factors { hwm_gate: "legacy".to_owned(), ..cell.factors.clone() };
        let twin = result.cells.iter().find(|other| other.factors == legacy);
        if let Some(twin) = twin.filter(|twin| twin.is_steady()) {
            bounds.extend(apart(twin, cell, seed));
        }
    }
    bounds
}

/// Returns the ratio of `cell` to `twin` for the p50 and p99 of the acknowledgement and commit
/// latencies, where both cells have enough samples.
pub(super) fn apart(twin: &Cell, cell: &Cell, seed: u64) -> Vec<Bound> {
    let mut bounds = Vec::new();
    for (endpoint, name) in ENDPOINTS {
        let sides = (per_repeat(twin, endpoint).ok(), per_repeat(cell, endpoint).ok());
        let (Some(base), Some(new)) = sides else { continue };
        let (base, new) = (Blocks::new(&base), Blocks::new(&new));
        for percentile in PERCENTILES.iter().filter(|one| BOUNDED.contains(&one.name)) {
            let Some(estimate) = estimate(&base, &new, percentile, seed) else { continue };
            let (low, high) = estimate.interval();
            let ratios = bootstrap::singles(new.len(), &|picks| {
                let of = |blocks: &Blocks| blocks.quantile(percentile.quantile, picks);
                Some(of(&new)? as f64 / of(&base)? as f64)
            });
            bounds.push(Bound {
                cell: cell.name.clone(),
                figure: format!("{name} {}", percentile.name),
                ratio: estimate.log.exp(),
                interval: (low.exp(), high.exp()),
                blocks: new.len(),
                ratios,
            });
        }
    }
    bounds
}

fn estimate(base: &Blocks, new: &Blocks, percentile: &Percentile, seed: u64) -> Option<Estimate> {
    let enough = base.event_count().min(new.event_count()) >= percentile.samples_min;
    if !enough || base.len() != new.len() {
        return None;
    }
    let of = |blocks: &Blocks, picks: &[usize]| {
        blocks.quantile(percentile.quantile, picks).map(|value_ns| value_ns as f64)
    };
    let (base_of, new_of) = (|picks: &[usize]| of(base, picks), |picks: &[usize]| of(new, picks));
    bootstrap::paired_ratio(base.len(), &base_of, &new_of, seed)
}

/// Formats a ratio as a change, such as `+1.2 %`.
pub fn percent(ratio: f64) -> String {
    format!("{:+.1} %", 100.0 * (ratio - 1.0))
}

/// Formats the ratio with its confidence interval. If the interval is too wide to be informative,
/// lists the individual ratios instead.
pub(super) fn range(bound: &Bound) -> String {
    let [ratio, low, high] = [bound.ratio, bound.interval.0, bound.interval.1].map(percent);
    if is_informative(bound.interval) {
        return format!("{ratio}, between {low} and {high}");
    }
    let singles: Vec<String> = bound.ratios.iter().copied().map(percent).collect();
    format!("{ratio}, too few repeats for an interval: {}", singles.join(", "))
}

/// Renders the bounds on the min-ISR gate's latency cost as a table. The text is empty if no
/// `kip966` cell can be compared with a matching `legacy` cell.
pub fn text(result: &RunResult, seed: u64) -> String {
    let title =
        "cost of the min-ISR gate while every ISR is full: gate against no gate, 95 % confidence";
    let mut table = Table::new(&["", ""]).words(&[""]).titled(title);
    for bound in gate(result, seed) {
        let (within, range, pairs) = (100.0 * bound.within(), range(&bound), bound.blocks);
        let cost = match is_informative(bound.interval) {
            true => format!("within {within:>4.1} %  ({range}, {pairs} pairs)"),
            false => range,
        };
        table.push([bound.cell, bound.figure, cost]);
    }
    document::text(&[table.into()], UNLIMITED)
}
