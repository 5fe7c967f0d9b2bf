//! The regression gate against a history, which judges a run against each metric's accepted
//! baseline (spec/measurement.md M23).

mod not_compared;
mod output;

use serde::{Deserialize, Serialize};

use crate::analysis::compare::blocks::Endpoint;
use crate::analysis::compare::comparable::Kind;
use crate::analysis::compare::floors::{Compared, FloorChange, FloorPair};
use crate::analysis::compare::gate::{Decision, Judged, Limits, cost_rise, regression};
use crate::analysis::compare::reason::Reason;
use crate::analysis::compare::row::Metric;
use crate::analysis::compare::steal::Rise;
use crate::analysis::compare::{adapted, outages};
use crate::analysis::statistics::bootstrap::Estimate;
use crate::runtime::measure::histogram::Percentile;

use super::baseline::{Rules, Sample, WINDOW};
use super::entry::{Entry, EntryCell, Figure};
use super::level::{Assessment, MetricGate};
use super::matching::Matcher;
use super::mismatch::{Mismatch, loses_baseline};
use super::model::MetricKind;
use super::{environment, text};

/// The number of repeats that is assumed for history lines that do not record theirs.
const ASSUMED_REPEATS: usize = 5;

pub(crate) struct Options<'a> {
    pub(crate) limits: Limits,
    pub(crate) percentiles: &'a [&'static Percentile],
    /// The kinds of difference that do not exclude an earlier run from the baseline.
    pub(crate) allow: &'a [Kind],
    /// The number of regression gates in the CI job, which share its significance level equally.
    pub(crate) gates: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    /// The history has no run of this machine, cluster, revision and settings, or the user replaced
    /// some of its cells.
    NotCompared,
    /// The user accepted the run, and the metrics that changed start a new baseline.
    Accepted,
    #[serde(untagged)]
    Judged(Decision),
}

/// The regression gate's result, as `gate --history --json` prints it.
#[derive(Debug, Serialize)]
pub(crate) struct Judgement {
    pub(crate) decision: Outcome,
    limits: Limits,
    workload: String,
    /// The number of comparable runs in the history.
    runs: usize,
    pub(super) figures: Vec<Row>,
    /// What the floors say about the cause of a regression.
    #[serde(skip_serializing_if = "Option::is_none")]
    floors: Option<FloorChange>,
    notes: Vec<String>,
    /// What differs, if the history has runs but they are not comparable.
    #[serde(skip_serializing_if = "Option::is_none")]
    mismatch: Option<Mismatch>,
    /// A commit in the history that descends from this run's, which keeps the run out of baselines.
    #[serde(skip_serializing_if = "Option::is_none")]
    ancestor_of: Option<String>,
    /// What else used the machine during the run.
    #[serde(skip)]
    disturbances: Vec<String>,
    /// See [`Entry::needs_acceptance`].
    #[serde(skip)]
    needs_acceptance: bool,
}

impl Judgement {
    /// Describes what differs, if the history has runs but they are not comparable.
    pub(crate) fn warning(&self) -> Option<String> {
        self.mismatch.as_ref().map(Mismatch::description)
    }

    /// Returns whether a changed workload or cluster left no run to compare with. A first run, a
    /// new machine and an upgrade of ackmark are not such changes.
    pub(crate) fn has_lost_baseline(&self) -> bool {
        self.mismatch.as_ref().is_some_and(|mismatch| !mismatch.expected)
    }

    /// Returns `run`, the run that was judged, as the history is to record it.
    pub(crate) fn noted_in(&self, run: Entry) -> Entry {
        let metric = |row: &Row| {
            let index = run.cells.iter().position(|cell| cell.name == row.judged.cell)?;
            Some((index, row.judged.figure.clone()))
        };
        let failed_metrics = self.failed().filter_map(metric).collect();
        let (outcome, needs_acceptance) = (Some(self.decision), self.needs_acceptance);
        Entry { needs_acceptance, outcome, failed_metrics, ..run }
    }

    fn failed(&self) -> impl Iterator<Item = &Row> {
        self.figures.iter().filter(|row| row.judged.decision == Decision::Regression)
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Row {
    #[serde(flatten)]
    pub(super) judged: Judged,
    #[serde(flatten)]
    change: Option<Change>,
}

impl Row {
    fn not_judged(cell: &EntryCell, metric: &GatedMetric, reason: String) -> Row {
        let judged = Judged {
            cell: cell.name.clone(),
            figure: metric.name.clone(),
            limit: metric.limit,
            decision: Decision::NotJudged,
            reason: Some(Reason::Note(reason)),
        };
        Row { judged, change: None }
    }

    fn has_steal(&self) -> bool {
        self.change.as_ref().is_some_and(|change| change.steal.is_some())
    }

    fn compared(&self) -> Option<Compared<'_>> {
        let Change { is_rate, base, new, floors, .. } = *self.change.as_ref()?;
        let worsening = if is_rate { base / new } else { new / base };
        let failed_by = (self.judged.decision == Decision::Regression).then_some(worsening);
        Some(Compared { cell: &self.judged.cell, floors, failed_by })
    }
}

#[derive(Debug, Serialize)]
struct Change {
    unit: String,
    #[serde(skip)]
    is_rate: bool,
    /// The accepted baseline's value, in `unit`.
    base: f64,
    new: f64,
    /// The number of runs in the baseline.
    runs: usize,
    /// The standard deviation between runs, as a fraction of the value.
    noise: Option<f64>,
    /// The smallest regression that would fail a single run, as a fraction of the baseline.
    detectable: f64,
    /// Whether the run was accepted as this metric's new baseline.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    accepted: bool,
    /// The CPU steal of the baseline and of this run, if the rise may explain why the run is slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    steal: Option<Rise>,
    #[serde(skip)]
    floors: Option<FloorPair>,
}

/// A metric that the regression gate judges, with its thresholds.
struct GatedMetric {
    name: String,
    limit: f64,
    is_rate: bool,
    kind: MetricKind,
    /// Whether this is a consumer latency that was measured together with acknowledgement
    /// latencies. Both kinds mostly vary together, so this metric adds few false alarms and is not
    /// counted when the significance level is divided among the metrics.
    shares_noise: bool,
    /// Whether this is a time that a run measures only once. One slow sync can multiply such a
    /// time, so it gets the same allowance as a metric that includes the retry backoff.
    is_single_time: bool,
}

/// The earlier runs of one cell (combination of a workload's settings), oldest first, each with
/// that cell's metrics.
type Earlier<'a> = [(&'a Entry, &'a EntryCell)];

/// Judges `run` against `history`, which must be sorted by time and must not contain `run`.
pub(crate) fn judge(history: &[Entry], run: &Entry, options: &Options<'_>) -> Judgement {
    let matcher = Matcher::new(history, run, options.allow);
    let comparable = matcher.comparable();
    let (mut planned, mut notes) = (Vec::new(), Vec::new());
    notes.extend(run.rerun_note());
    for cell in &run.cells {
        let earlier = matcher.baseline_runs(&comparable, cell);
        let Some(&(latest_run, latest)) = earlier.last() else {
            if !comparable.is_empty() {
                notes.push(format!("{}: not compared, since no earlier run has it", cell.name));
            }
            continue;
        };
        planned.push((cell, gated(latest_run, latest, options), earlier));
    }
    let count = planned
        .iter()
        .flat_map(|(_, gated, _)| gated)
        .filter(|metric| !metric.shares_noise)
        .count();
    let count = count * options.gates;
    let mut figures: Vec<Row> = Vec::new();
    for (cell, gated, earlier) in &planned {
        for metric in gated {
            let mut earlier = earlier.clone();
            earlier.retain(|&before| matcher.compares(&metric.name, cell, before));
            figures.push(match earlier.is_empty() {
                true => Row::not_judged(cell, metric, adapted::REASON.to_owned()),
                false => row((run, cell), metric, &earlier, count),
            });
        }
    }
    if let Some(latest) = comparable.iter().rfind(|earlier| !earlier.awaits_acceptance()) {
        let missing = latest.cells.iter().filter(|cell| matcher.misses(latest, cell));
        let judged = missing.map(|cell| Judged::missing(&cell.name, &options.limits));
        figures.extend(judged.map(|judged| Row { judged, change: None }));
        // Normally only a change of environment since the previous run is noted. A regression may
        // stem from an older change, so then the last `WINDOW` runs are searched.
        let has_failed = figures.iter().any(|row| row.judged.decision == Decision::Regression);
        let from = comparable.len().saturating_sub(if has_failed { WINDOW } else { 1 });
        let recent: Vec<_> = comparable[from..].iter().copied().chain([run]).collect();
        notes.extend(environment::changes(&recent).into_iter().map(|(at, what)| {
            format!("change of environment: {what}, on {}", text::date(&recent[at].started_at))
        }));
    }
    let metrics = |cell: &EntryCell| {
        gated(run, cell, options).into_iter().map(|metric| metric.name).collect()
    };
    let mismatch = Mismatch::of(&matcher, metrics);
    notes.extend(mismatch.as_ref().map(Mismatch::description));
    let decision = match Decision::overall(figures.iter().map(|row| row.judged.decision)) {
        _ if run.accepted => Outcome::Accepted,
        // A regression in the cells that still have a baseline matters most.
        Decision::Regression => Outcome::Judged(Decision::Regression),
        _ if comparable.is_empty() || mismatch.is_some() => Outcome::NotCompared,
        overall => Outcome::Judged(overall),
    };
    let needs_acceptance = match decision {
        Outcome::NotCompared => mismatch.as_ref().is_some_and(|mismatch| !mismatch.expected),
        // Without `--allow`, the next run would be compared with this failed one alone.
        Outcome::Judged(Decision::Regression) => loses_baseline(history, run, &[]),
        Outcome::Judged(_) | Outcome::Accepted => false,
    };
    let floors = floor_change(run, &figures).filter(|_| !run.accepted);
    Judgement {
        decision,
        limits: options.limits,
        workload: run.workload.clone(),
        runs: comparable.len(),
        figures,
        floors,
        notes,
        mismatch,
        ancestor_of: run.ancestor_of.clone().filter(|_| run.is_rerun()),
        disturbances: run.disturbances.clone(),
        needs_acceptance,
    }
}

fn floor_change(run: &Entry, figures: &[Row]) -> Option<FloorChange> {
    let is_stolen = |row: &Row| row.judged.decision == Decision::Regression && row.has_steal();
    let was_disturbed = !run.disturbances.is_empty() || figures.iter().any(is_stolen);
    let metrics: Vec<_> = figures.iter().filter_map(Row::compared).collect();
    FloorChange::of(&metrics, was_disturbed)
}

/// Returns the metrics of `cell` that are judged: the latencies that clients observe, the rate and
/// the costs of outages. For a cell of single values, `run` names them.
fn gated(run: &Entry, cell: &EntryCell, options: &Options<'_>) -> Vec<GatedMetric> {
    if let Some(names) = run.single_values.get(&cell.name) {
        let single = |figure: &Figure| GatedMetric {
            name: figure.name.clone(),
            limit: options.limits.max_regression,
            is_rate: figure.bigger_is_better,
            kind: MetricKind::FewEvents,
            shares_noise: false,
            is_single_time: !figure.bigger_is_better,
        };
        return names.iter().filter_map(|name| cell.figure(name)).map(single).collect();
    }
    let has = |endpoint: &Endpoint| cell.figure(&format!("{} p50", endpoint.name())).is_some();
    let endpoints = [Endpoint::Acknowledged, Endpoint::Consumed, Endpoint::Paused];
    let latencies = endpoints.into_iter().filter(has).flat_map(|endpoint| {
        options.percentiles.iter().map(move |percentile| Metric::Latency(endpoint, percentile))
    });
    let kind = |metric: Metric| {
        if run.is_burst(cell) || run.median_repeat_ratio(cell, &metric.name()).is_some() {
            MetricKind::Volatile
        } else if metric.is_tail() {
            MetricKind::FewEvents
        } else {
            MetricKind::Median
        }
    };
    let of_load = latencies.chain([Metric::Rate]).map(|metric| GatedMetric {
        name: metric.name(),
        limit: options.limits.of(metric),
        is_rate: metric == Metric::Rate,
        kind: kind(metric),
        shares_noise: matches!(metric, Metric::Latency(Endpoint::Consumed, _))
            && has(&Endpoint::Acknowledged),
        is_single_time: false,
    });
    let of_outages =
        cell.figures.iter().filter(|figure| outages::split_name(&figure.name).is_some());
    let of_outages = of_outages.map(|figure| GatedMetric {
        name: figure.name.clone(),
        limit: options.limits.max_regression,
        is_rate: false,
        kind: if figure.interval.is_some() { MetricKind::Outage } else { MetricKind::FewEvents },
        shares_noise: false,
        is_single_time: false,
    });
    of_load.chain(of_outages).collect()
}

fn row(
    (run, cell): (&Entry, &EntryCell),
    gated: &GatedMetric,
    earlier: &Earlier<'_>,
    metrics: usize,
) -> Row {
    let (name, limit) = (gated.name.clone(), gated.limit);
    let mut level = MetricGate::new(Rules {
        kind: gated.kind,
        limit: cost_rise(limit, gated.is_rate),
        includes_backoff: gated.is_single_time || outages::includes_backoff(&name),
        metrics,
    });
    for &(run, twin) in earlier {
        if let Some(figure) = twin.figure(&name) {
            // A cell with other settings had other writes and round trips.
            let floor = twin.floor.filter(|_| twin.settings == cell.settings);
            level.add(Sample { floor, ..sample(run, twin, figure) }, run.accepted);
        }
    }
    let figure = cell.figure(&name);
    let assessed = figure.and_then(|figure| {
        let sample = sample(run, cell, figure);
        Some((figure, sample, level.assess(&sample)?))
    });
    let Some((figure, sample, assessment)) = assessed else {
        let side = if figure.is_some() { "earlier runs have" } else { "this run has" };
        let reason = format!("{side} too few samples; raise load.duration or load.repeats");
        return Row::not_judged(cell, gated, reason);
    };
    let base = value(figure, assessment.level);
    let limit = match gated.is_single_time {
        true => outages::limit_with_backoff(limit, base),
        false => outages::limit(&name, Some(base), limit),
    };
    let is_beyond = sample.cost - assessment.level > cost_rise(limit, gated.is_rate).ln_1p();
    let (decision, reason) =
        (assessment.decision, reason(&assessment, is_beyond).map(Reason::Note));
    let change = Some(Change {
        unit: figure.unit.clone(),
        is_rate: figure.bigger_is_better,
        base,
        new: judged_value(run, cell, figure),
        runs: assessment.runs,
        noise: assessment.noise,
        steal: assessment.steal,
        floors: level.floor(&assessment).zip(sample.floor),
        detectable: regression(level.detectable(&sample).exp_m1(), gated.is_rate),
        accepted: run.accepted && level.is_change(&sample),
    });
    Row {
        judged: Judged { cell: cell.name.clone(), figure: name, limit, decision, reason },
        change,
    }
}

/// Converts a cost (a signed logarithm) back to a value in the unit of `figure`.
fn value(figure: &Figure, cost: f64) -> f64 {
    (sign(figure) * cost).exp()
}

fn sign(figure: &Figure) -> f64 {
    if figure.bigger_is_better { -1.0 } else { 1.0 }
}

/// Returns the value of `figure` that is judged, which may be that of the median repeat.
fn judged_value(run: &Entry, cell: &EntryCell, figure: &Figure) -> f64 {
    figure.value * run.median_repeat_ratio(cell, &figure.name).unwrap_or(1.0)
}

fn sample<'a>(run: &'a Entry, cell: &EntryCell, figure: &Figure) -> Sample<'a> {
    let freedom = (run.repeats.unwrap_or(ASSUMED_REPEATS).max(2) - 1) as f64;
    let error = figure.interval.map(|(_, high)| {
        let (_, quantile) = Estimate { log: 0.0, standard_error: 1.0, freedom }.interval();
        (high / figure.value).ln() / quantile
    });
    Sample {
        // Values are stored with three decimals, so 0.001 is the smallest positive one.
        cost: sign(figure) * judged_value(run, cell, figure).max(1e-3).ln(),
        error: error.filter(|error| error.is_finite()),
        steal_percent: run.steal_percent(&cell.name),
        floor: cell.floor,
        commit: &run.commit,
    }
}

fn reason(assessment: &Assessment<'_>, is_beyond_limit: bool) -> Option<String> {
    let steal = assessment.steal.map(|steal| format!("{steal}; run again"));
    match (assessment.decision, reason_by_baseline(assessment, is_beyond_limit), steal) {
        (Decision::Regression, Some(since), Some(steal)) => Some(format!("{since}, but {steal}")),
        (_, reason, steal) => steal.or(reason),
    }
}

fn reason_by_baseline(assessment: &Assessment<'_>, is_beyond_limit: bool) -> Option<String> {
    Some(match assessment.decision {
        Decision::Regression if assessment.has_crept => {
            format!("worsened gradually since the baseline at {}", text::commit(assessment.since?))
        }
        Decision::Regression => format!("slow since {}", text::commit(assessment.since?)),
        Decision::Inconclusive if is_beyond_limit => {
            "beyond the limit, but noise or a short history may explain it; run again".to_owned()
        }
        Decision::Inconclusive => {
            "too noisy to exclude a regression; try more repeats or a quieter machine".to_owned()
        }
        Decision::Pass | Decision::NotJudged => return None,
    })
}
