//! Computes a survey's findings from its stored results. Each is computed once, as a typed value.

pub(crate) mod brokers;
pub(crate) mod drift;
pub(crate) mod fsync_cost;
pub(crate) mod latency;
pub(crate) mod load_curve;
pub(crate) mod maxima;
pub(crate) mod outages;
pub(crate) mod scale;
pub(crate) mod stalls;
pub(crate) mod throughput;
pub(crate) mod trade_offs;
pub(crate) mod verdict;

use self::latency::{Latency, Load, Presets, Writer};
use self::maxima::{Maximum, Scenario};
use self::outages::Outages;
use self::scale::{Partitions, Steady};
use self::throughput::Peak;
use super::figure::Figure;
use super::plan::REPLICAS;
use super::slices::kept;
use super::stored::Survey;
use super::workloads::{ALL_MODES, Part};
use crate::analysis::results::schema::{Cell, Factors, Repeat, Status};
use crate::analysis::results::storage::Counter;
use crate::kafka::types::{Acks, DurabilityMode};

/// The value of one metric in each round, with `None` where a round has none.
type Rounds = Vec<Option<f64>>;

/// All findings of a survey. Anything that was not measured is `None` or left out.
#[derive(Debug)]
pub(crate) struct Findings {
    /// The uncertainty that drift in the host's speed adds to each range. See [`drift::of`].
    pub(crate) drift: f64,
    pub(crate) latencies: Vec<Latency>,
    pub(crate) presets: Presets,
    /// The number of stalls in all long continuous runs at a fixed rate.
    pub(crate) stall_count: u64,
    pub(crate) maxima: Vec<Maximum>,
    pub(crate) peaks: Vec<Peak>,
    pub(crate) outages: Outages,
    /// The latency with the usual number of partitions, and with many partitions.
    pub(crate) partitions: [Partitions; 2],
    pub(crate) steady: Option<Steady>,
}

impl Findings {
    pub(crate) fn of(survey: &Survey) -> Findings {
        let drift = drift::of(survey);
        let steady = Steady::of(survey);
        Findings {
            drift,
            latencies: Latency::all(survey, drift),
            presets: Presets::of(survey),
            stall_count: stalls::count(survey),
            maxima: Maximum::all(survey, steady.as_ref(), drift),
            peaks: ALL_MODES.into_iter().filter_map(|mode| Peak::of(survey, mode, drift)).collect(),
            outages: Outages::of(survey, drift),
            partitions: Partitions::both(survey, drift),
            steady,
        }
    }

    pub(crate) fn latency(
        &self,
        load: Load,
        mode: DurabilityMode,
        writer: impl Into<Writer>,
    ) -> Option<&Latency> {
        let key = (load, mode, writer.into());
        self.latencies.iter().find(|latency| (latency.load, latency.mode, latency.writer) == key)
    }

    pub(crate) fn maximum(&self, scenario: Scenario, mode: DurabilityMode) -> Option<&Maximum> {
        self.maxima.iter().find(|maximum| (maximum.scenario, maximum.mode) == (scenario, mode))
    }

    /// Returns the maximum throughput of `mode` in MB/s, with the survey's own partitions and
    /// settings.
    pub(crate) fn usual_maximum(&self, mode: DurabilityMode) -> Option<Figure> {
        Some(self.maximum(Scenario::Usual, mode)?.megabytes_per_s)
    }

    pub(crate) fn peak(&self, mode: DurabilityMode) -> Option<&Peak> {
        self.peaks.iter().find(|peak| peak.mode == mode)
    }
}

fn has(factors: &Factors, mode: DurabilityMode, acks: Acks) -> bool {
    factors.durability == mode.name() && factors.acks == acks.to_string()
}

fn find(survey: &Survey, part: Part, matches: impl Fn(&Factors) -> bool) -> Option<&Cell> {
    survey.cells(part).iter().find(|cell| matches(&cell.factors))
}

pub(crate) fn is_max_throughput(cell: &Cell) -> bool {
    cell.factors.load_mode == "max"
}

/// Yields the repeats of `cell` that were not excluded for a disturbance on the host, such as CPU
/// steal, each with its index.
fn counted_repeats(cell: &Cell) -> impl Iterator<Item = (usize, &Repeat)> {
    let kept =
        kept(cell.repeats.iter().map(|repeat| &repeat.contamination), is_max_throughput(cell));
    cell.repeats.iter().enumerate().filter(move |(index, _)| kept[*index])
}

/// Applies `figure` to each undisturbed repeat of `cell`. A repeat that did not complete gives
/// `None`.
fn rounds(cell: Option<&Cell>, figure: impl Fn(usize, &Repeat) -> Option<f64>) -> Rounds {
    let repeats = cell.into_iter().flat_map(counted_repeats);
    repeats
        .map(
            |(at, repeat)| {
                if repeat.status == Status::Complete { figure(at, repeat) } else { None }
            },
        )
        .collect()
}

pub(crate) fn is_marked(cell: Option<&Cell>) -> bool {
    cell.is_some_and(|cell| !cell.marks().is_empty())
}

/// Returns the mean number of times that the brokers counted `event`, per log and repeat.
fn per_log(cell: &Cell, event: Counter) -> f64 {
    let count = cell.storage.as_ref().and_then(|storage| storage.count(event)).unwrap_or(0);
    count as f64 / f64::from(REPLICAS * cell.factors.partitions) / cell.repeats.len().max(1) as f64
}
