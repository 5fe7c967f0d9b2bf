//! The rows of one cell: each figure of both sides, with how far their ratio can be trusted.

use serde::Serialize;

use crate::analysis::report::{claims, numbers};
use crate::runtime::measure::histogram::{PERCENTILES, Percentile};

use super::blocks::{Blocks, Endpoint};
use super::interval::{self, BLOCKS_MIN, Estimate};
use super::outages::OutageFigure;
use super::report::{Endpoints, Options};
use super::verdict::Verdict;

/// The [`Row::reason`] of a rate whose interval lacks the error of the saturation search.
pub(super) const ONE_SEARCH: &str =
    "the rate is a share of the saturation, which a run searches once";

/// Percentiles from this one on count as tails. It is a plain choice.
const TAIL_FROM: f64 = 0.95;

/// The metric that a row compares.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Metric {
    /// A percentile of a latency, in nanoseconds.
    Latency(Endpoint, &'static Percentile),
    /// Records per second; not where the workload fixes it.
    Rate,
}

impl Metric {
    /// `acknowledged p99`, `rate`.
    pub fn name(self) -> String {
        match self {
            Metric::Latency(endpoint, percentile) => {
                format!("{} {}", endpoint.name(), percentile.name)
            }
            Metric::Rate => "rate".to_owned(),
        }
    }

    pub(crate) fn is_tail(self) -> bool {
        matches!(self, Metric::Latency(_, percentile) if percentile.quantile >= TAIL_FROM)
    }
}

/// One figure of a cell on both sides.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The metric. A figure of outages has the p50 of the latency that it is part of.
    #[serde(skip)]
    pub metric: Metric,
    /// The figure's display name.
    pub name: String,
    /// `ns` or `records/s`.
    pub unit: &'static str,
    /// Whether more is better.
    pub bigger_is_better: bool,
    /// Repeats, or rounds, on each side.
    pub blocks: (usize, usize),
    /// The baseline's value; absent if the sample is too small.
    pub base: Option<f64>,
    /// The new value; absent if the sample is too small.
    pub new: Option<f64>,
    /// `new / base`.
    pub ratio: Option<f64>,
    /// Lower end of the confidence interval of `ratio`.
    pub ratio_low: Option<f64>,
    /// The upper end of the ratio's confidence interval.
    pub ratio_high: Option<f64>,
    /// The p-value of the change, corrected for the number of rows.
    pub probability: Option<f64>,
    /// The verdict on the change.
    pub verdict: Verdict,
    /// Why there is no firmer verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The logarithm of how much worse `new` is.
    #[serde(skip)]
    pub estimate: Option<Estimate>,
}

/// One cell of one side, block by block.
pub(super) struct CellBlocks {
    pub(super) latencies: [Blocks; 4],
    pub(super) rates: Vec<f64>,
    pub(super) outages: Vec<OutageFigure>,
}

/// What determines a cell's rate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RateSource {
    Workload,
    Saturation,
    Measurement,
}

/// A cell of both sides.
pub(super) struct Pair {
    pub(super) name: String,
    pub(super) rate: RateSource,
    pub(super) base: CellBlocks,
    pub(super) new: CellBlocks,
}

/// All figures of a cell, without verdicts yet.
pub(super) fn rows(pair: &Pair, paired: bool, options: &Options) -> Vec<Row> {
    let mut rows = Vec::new();
    let is_main_only = options.endpoints == Endpoints::Main;
    for (at, endpoint) in Endpoint::ALL.into_iter().enumerate() {
        let (base, new) = (&pair.base.latencies[at], &pair.new.latencies[at]);
        // A gate names the figures that only the baseline has.
        let is_empty = base.event_count() == 0 || (new.event_count() == 0 && !is_main_only);
        if is_empty || is_main_only && endpoint == Endpoint::Committed {
            continue;
        }
        for percentile in &options.percentiles {
            let latency = LatencyFigure { endpoint, percentile, base, new };
            rows.push(latency_row(pair, &latency, paired, options));
        }
    }
    if pair.rate != RateSource::Workload {
        rows.push(rate_row(pair, paired, options));
    }
    rows.extend(pair.base.outages.iter().map(|base| outage_row(pair, base, paired, options)));
    rows
}

/// A percentile of one end point, and the samples of both sides that it is taken from.
struct LatencyFigure<'a> {
    endpoint: Endpoint,
    percentile: &'static Percentile,
    base: &'a Blocks,
    new: &'a Blocks,
}

fn latency_row(pair: &Pair, latency: &LatencyFigure<'_>, paired: bool, options: &Options) -> Row {
    let LatencyFigure { endpoint, percentile, base, new } = *latency;
    let of = |blocks: &Blocks, picks: &[usize]| {
        blocks.quantile(percentile.quantile, picks).map(|value_ns| value_ns as f64)
    };
    let events = base.event_count().min(new.event_count());
    let mut row = Row::new(Metric::Latency(endpoint, percentile), (base.len(), new.len()));
    if events < percentile.samples_min {
        row.reason = Some(format!("needs {} independent events", percentile.samples_min));
        return row;
    }
    let figures: [interval::Figure<'_>; 2] = [&|picks| of(base, picks), &|picks| of(new, picks)];
    row.fill(figures, paired, options.seed ^ stream(&pair.name, &row.name));
    if events < percentile.samples_min_to_gate() {
        let needed = percentile.samples_min_to_gate();
        row.reason = Some(format!(
            "{events} independent events, but a verdict needs {needed}; raise load.repeats"
        ));
        row.estimate = None;
    }
    row
}

fn outage_row(pair: &Pair, base: &OutageFigure, paired: bool, options: &Options) -> Row {
    let new = pair.new.outages.iter().find(|new| new.name == base.name);
    let blocks = (base.blocks_ns.len(), new.map_or(0, |new| new.blocks_ns.len()));
    let mut row = Row::new(Metric::Latency(base.endpoint, &PERCENTILES[0]), blocks);
    row.name.clone_from(&base.name);
    let Some(new) = new else {
        row.reason = Some("too few outages of the new result had this cost".to_owned());
        return row;
    };
    let figures: [interval::Figure<'_>; 2] =
        [&|picks| base.median_ns(picks), &|picks| new.median_ns(picks)];
    row.fill(figures, paired, options.seed ^ stream(&pair.name, &row.name));
    row
}

fn rate_row(pair: &Pair, paired: bool, options: &Options) -> Row {
    let mean = |rates: &[f64], picks: &[usize]| {
        let sum: f64 = picks.iter().map(|block| rates[*block]).sum();
        (!picks.is_empty()).then(|| sum / picks.len() as f64)
    };
    let (base, new) = (&pair.base.rates, &pair.new.rates);
    let mut row = Row::new(Metric::Rate, (base.len(), new.len()));
    let figures: [interval::Figure<'_>; 2] =
        [&|picks| mean(base, picks), &|picks| mean(new, picks)];
    row.fill(figures, paired, options.seed ^ stream(&pair.name, &row.name));
    if pair.rate == RateSource::Saturation && !paired {
        row.reason.get_or_insert_with(|| ONE_SEARCH.to_owned());
    }
    row
}

impl Row {
    /// What the host did that may explain a worse figure.
    pub(super) fn doubt(&self) -> Option<&str> {
        let is_worse = self.verdict == Verdict::Worse && !self.is_too_wide();
        self.reason.as_deref().filter(|reason| is_worse && *reason != ONE_SEARCH)
    }

    pub(super) fn new(metric: Metric, blocks: (usize, usize)) -> Row {
        let is_rate = metric == Metric::Rate;
        Row {
            metric,
            name: metric.name(),
            unit: if is_rate { "records/s" } else { "ns" },
            bigger_is_better: is_rate,
            blocks,
            base: None,
            new: None,
            ratio: None,
            ratio_low: None,
            ratio_high: None,
            probability: None,
            verdict: Verdict::TooNoisy,
            reason: None,
            estimate: None,
        }
    }

    /// Whether its interval says less than the single values in its `reason`.
    pub(super) fn is_too_wide(&self) -> bool {
        self.ratio_low.zip(self.ratio_high).is_some_and(|ends| !claims::is_informative(ends))
    }

    fn fill(&mut self, [base, new]: [interval::Figure<'_>; 2], paired: bool, seed: u64) {
        let all = |count| (0..count).collect::<Vec<_>>();
        let (base_blocks, new_blocks) = self.blocks;
        self.base = base(&all(base_blocks));
        self.new = new(&all(new_blocks));
        self.ratio = self.base.zip(self.new).map(|(base, new)| new / base);
        let ratio = match paired {
            true => interval::paired_ratio(base_blocks, base, new, seed),
            false => interval::ratio((base_blocks, base), (new_blocks, new), seed),
        };
        let Some(ratio) = ratio else {
            if base_blocks.min(new_blocks) < BLOCKS_MIN {
                let what = if paired { "round" } else { "repeat" };
                self.reason =
                    Some(format!("noise cannot be estimated from one {what}; use five or more"));
            }
            return;
        };
        let (low, high) = ratio.interval();
        (self.ratio_low, self.ratio_high) = (Some(low.exp()), Some(high.exp()));
        if self.is_too_wide() {
            let [base, new] = [(base_blocks, base), (new_blocks, new)].map(|(blocks, figure)| {
                let shown = |value| numbers::rate_or_latency(value, self.bigger_is_better);
                Vec::from_iter(interval::singles(blocks, figure).into_iter().map(shown)).join(", ")
            });
            let what = if paired { "rounds" } else { "repeats" };
            self.reason = Some(format!("too few {what} for an interval: base {base}; new {new}"));
        }
        let worse = if self.bigger_is_better { -ratio.log } else { ratio.log };
        self.estimate = Some(Estimate { log: worse, ..ratio });
    }
}

/// Hashes the names with FNV-1a. Each figure has its own random stream, so adding a cell changes no
/// other result.
fn stream(cell: &str, figure: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    cell.bytes().chain([0]).chain(figure.bytes()).fold(0xcbf2_9ce4_8422_2325, step)
}
