//! Builds the rows that compare one cell: each metric's value on both sides, their ratio and its
//! confidence interval.

use serde::Serialize;

use crate::analysis::report::{claims, numbers};
use crate::runtime::measure::histogram::{PERCENTILES, Percentile};

use super::blocks::{Blocks, Endpoint};
use super::outages::OutageFigure;
use super::reason::Reason;
use super::report::{Endpoints, Options};
use super::verdict::Verdict;
use crate::analysis::statistics::bootstrap::{self, BLOCKS_MIN, Estimate};

/// The lowest quantile that counts as tail latency, to which the regression gate applies its tail
/// limit.
const TAIL_FROM: f64 = 0.95;

/// The metric that a row compares.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Metric {
    /// A percentile of a latency, in nanoseconds.
    Latency(Endpoint, &'static Percentile),
    /// The throughput in records per second, which is compared only if the workload does not fix
    /// it.
    Rate,
}

impl Metric {
    /// Returns the metric's name, such as `acknowledged p99` or `rate`.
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

/// The comparison of one metric of a cell between the two sides.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The metric. A row for an outage cost uses the p50 of the latency that the cost contributes
    /// to.
    #[serde(skip)]
    pub metric: Metric,
    /// The metric's display name.
    pub name: String,
    /// The unit of `base` and `new`: `ns` or `records/s`.
    pub unit: &'static str,
    /// Whether a higher value is better.
    pub bigger_is_better: bool,
    /// The number of blocks (repeats or rounds) of the baseline and of the new side.
    pub blocks: (usize, usize),
    /// The baseline's value; absent if the sample is too small.
    pub base: Option<f64>,
    /// The new value; absent if the sample is too small.
    pub new: Option<f64>,
    /// The new value divided by the baseline's value.
    pub ratio: Option<f64>,
    /// The lower end of the ratio's confidence interval.
    pub ratio_low: Option<f64>,
    /// The upper end of the ratio's confidence interval.
    pub ratio_high: Option<f64>,
    /// The p-value of the change, corrected for the number of rows.
    pub probability: Option<f64>,
    /// The verdict on the change.
    pub verdict: Verdict,
    /// The reason why the verdict is missing or should be doubted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// The estimated logarithm of the factor by which `new` is worse than `base`.
    #[serde(skip)]
    pub estimate: Option<Estimate>,
}

/// The measurements of one cell on one side, grouped into blocks.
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
    /// A measurement that ends after a number of bytes. Its latencies only show how long the
    /// producers' queues are, so the regression gate does not judge them.
    Burst,
}

/// The measurements of the same cell on both sides.
pub(super) struct Pair {
    pub(super) name: String,
    pub(super) rate: RateSource,
    pub(super) base: CellBlocks,
    pub(super) new: CellBlocks,
}

/// Returns a row for each metric of a cell. The caller assigns the verdicts.
pub(super) fn rows(pair: &Pair, paired: bool, options: &Options) -> Vec<Row> {
    let mut rows = Vec::new();
    let is_main_only = options.endpoints == Endpoints::Main;
    for (at, endpoint) in Endpoint::ALL.into_iter().enumerate() {
        let (base, new) = (&pair.base.latencies[at], &pair.new.latencies[at]);
        // The regression gate (`Endpoints::Main`) must report metrics that only the baseline has,
        // so their rows are kept for it.
        let is_empty = base.event_count() == 0 || (new.event_count() == 0 && !is_main_only);
        let is_judged = endpoint != Endpoint::Committed && pair.rate != RateSource::Burst;
        if is_empty || is_main_only && !is_judged {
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

/// A percentile of one endpoint, and the samples of both sides from which it is computed.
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
        row.reason =
            Some(Reason::Note(format!("needs {} independent events", percentile.samples_min)));
        return row;
    }
    let figures: [bootstrap::Figure<'_>; 2] = [&|picks| of(base, picks), &|picks| of(new, picks)];
    row.fill(figures, paired, options.seed ^ stream(&pair.name, &row.name));
    if events < percentile.samples_min_to_gate() {
        let needed = percentile.samples_min_to_gate();
        row.reason = Some(Reason::Note(format!(
            "{events} independent events, but a verdict needs {needed}; raise load.repeats"
        )));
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
        row.reason = Some(Reason::note("too few outages of the new result had this cost"));
        return row;
    };
    let figures: [bootstrap::Figure<'_>; 2] =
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
    let figures: [bootstrap::Figure<'_>; 2] =
        [&|picks| mean(base, picks), &|picks| mean(new, picks)];
    row.fill(figures, paired, options.seed ^ stream(&pair.name, &row.name));
    if pair.rate == RateSource::Saturation && !paired {
        row.reason.get_or_insert(Reason::OneSearch);
    }
    row
}

impl Row {
    /// Returns the caveat of a row that got worse, such as a rise in CPU steal that may explain it.
    pub(super) fn doubt(&self) -> Option<&Reason> {
        let is_worse = self.verdict == Verdict::Worse && !self.is_too_wide();
        self.reason.as_ref().filter(|reason| is_worse && **reason != Reason::OneSearch)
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

    /// Returns whether the confidence interval is too wide to be informative. `reason` then lists
    /// the value of each block instead.
    pub(super) fn is_too_wide(&self) -> bool {
        self.ratio_low.zip(self.ratio_high).is_some_and(|ends| !claims::is_informative(ends))
    }

    fn fill(&mut self, [base, new]: [bootstrap::Figure<'_>; 2], paired: bool, seed: u64) {
        let all = |count| (0..count).collect::<Vec<_>>();
        let (base_blocks, new_blocks) = self.blocks;
        self.base = base(&all(base_blocks));
        self.new = new(&all(new_blocks));
        self.ratio = self.base.zip(self.new).map(|(base, new)| new / base);
        let ratio = match paired {
            true => bootstrap::paired_ratio(base_blocks, base, new, seed),
            false => bootstrap::ratio((base_blocks, base), (new_blocks, new), seed),
        };
        let Some(ratio) = ratio else {
            if base_blocks.min(new_blocks) < BLOCKS_MIN {
                let what = if paired { "round" } else { "repeat" };
                let text = format!("noise cannot be estimated from one {what}; use five or more");
                self.reason = Some(Reason::Note(text));
            }
            return;
        };
        let (low, high) = ratio.interval();
        (self.ratio_low, self.ratio_high) = (Some(low.exp()), Some(high.exp()));
        if self.is_too_wide() {
            let [base, new] = [(base_blocks, base), (new_blocks, new)].map(|(blocks, figure)| {
                let shown = |value| numbers::rate_or_latency(value, self.bigger_is_better);
                bootstrap::singles(blocks, figure)
                    .into_iter()
                    .map(shown)
                    .collect::<Vec<_>>()
                    .join(", ")
            });
            let what = if paired { "rounds" } else { "repeats" };
            let text = format!("too few {what} for an interval: base {base}; new {new}");
            self.reason = Some(Reason::Note(text));
        }
        let worse = if self.bigger_is_better { -ratio.log } else { ratio.log };
        self.estimate = Some(Estimate { log: worse, ..ratio });
    }
}

/// Hashes the names with FNV-1a to select a random stream. Each metric has its own stream, so
/// adding a cell changes no other result.
fn stream(cell: &str, figure: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    cell.bytes().chain([0]).chain(figure.bytes()).fold(0xcbf2_9ce4_8422_2325, step)
}
