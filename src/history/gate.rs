//! Judges a run against the accepted level of its history (spec/measurement.md M23).

use serde::Serialize;

use crate::compare::blocks::Endpoint;
use crate::compare::comparable::Kind;
use crate::compare::gate::{Decision, Judged, Limits};
use crate::compare::interval::Estimate;
use crate::compare::row::Metric;
use crate::compare::{method, text as gate_text};
use crate::measure::histogram::Percentile;
use crate::report::numbers;

use super::entry::{EntryCell, Figure};
use super::level::{Assessment, Level, Rules, Sample};
use super::run::Run;
use super::{environment, text};

/// Probability that an unchanged run fails, shared among its figures.
const SIGNIFICANCE: f64 = 0.01;
/// Run-to-run noise assumed of a short history: of a median or a rate, and of a tail.
const ASSUMED_NOISE: (f64, f64) = (0.05, 0.15);
/// For lines that do not record their repeats.
const ASSUMED_REPEATS: usize = 5;

pub(crate) struct Options<'a> {
    pub(crate) limits: Limits,
    pub(crate) same_within: f64,
    pub(crate) percentiles: &'a [&'static Percentile],
    /// Differences that do not keep an earlier run out of the level.
    pub(crate) allow: &'a [Kind],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    /// The history has no run of this machine, cluster and settings.
    NotCompared,
    /// The run's figures are the new level.
    Accepted,
    #[serde(untagged)]
    Judged(Decision),
}

/// What `gate --history --json` prints.
#[derive(Debug, Serialize)]
pub(crate) struct Judgement {
    pub(crate) decision: Outcome,
    limits: Limits,
    workload: String,
    /// Comparable runs in the history.
    runs: usize,
    pub(super) figures: Vec<Row>,
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Row {
    #[serde(flatten)]
    pub(super) judged: Judged,
    #[serde(flatten)]
    change: Option<Change>,
}

#[derive(Debug, Serialize)]
struct Change {
    unit: String,
    #[serde(skip)]
    is_rate: bool,
    /// The accepted level.
    base: f64,
    new: f64,
    /// Runs at that level.
    runs: usize,
    /// Standard deviation between runs, a share.
    noise: Option<f64>,
}

/// One cell's earlier runs, oldest first.
type Earlier<'a> = [(&'a Run, &'a EntryCell)];

/// `history` is in order of time and does not contain `run`.
pub(crate) fn judge(history: &[Run], run: &Run, options: &Options<'_>) -> Judgement {
    let allows = |kind| options.allow.contains(&kind);
    let are_twins = |one: &EntryCell, other: &EntryCell| {
        one.name == other.name && (one.settings == other.settings || allows(Kind::Workload))
    };
    let is_measured = |cell: &EntryCell| run.entry.cells.iter().any(|it| are_twins(it, cell));
    let comparable = Vec::from_iter(history.iter().filter(|earlier| {
        (earlier.entry.machine == run.entry.machine || allows(Kind::Environment))
            && earlier.entry.cells.iter().any(is_measured)
    }));
    let (mut planned, mut notes) = (Vec::new(), Vec::new());
    for cell in &run.entry.cells {
        let earlier = Vec::from_iter(comparable.iter().filter_map(|run| {
            Some((*run, run.entry.cells.iter().find(|it| are_twins(it, cell))?))
        }));
        let Some((_, latest)) = earlier.last() else {
            notes.push(format!("{}: no earlier run on {}", cell.name, run.place()));
            continue;
        };
        let [before, after] = [*latest, cell]
            .map(|cell| cell.method.as_deref().unwrap_or(method::original(&cell.name)));
        if before != after {
            notes.push(format!("change of method in {}: {before} -> {after}", cell.name));
        }
        planned.push((cell, metrics(latest, options.percentiles), earlier));
    }
    let count: usize = planned.iter().map(|(_, metrics, _)| metrics.len()).sum();
    let significance = SIGNIFICANCE / count.max(1) as f64;
    let mut figures = Vec::new();
    for (cell, metrics, earlier) in &planned {
        let row = |metric: &Metric| row((run, cell), *metric, earlier, significance, options);
        figures.extend(metrics.iter().map(row));
    }
    if let Some(latest) = comparable.last() {
        let missing = latest.entry.cells.iter().filter(|cell| !is_measured(cell));
        let judged = missing.map(|cell| Judged::missing(&cell.name, &options.limits));
        figures.extend(judged.map(|judged| Row { judged, change: None }));
        let changes = environment::changes(&[*latest, run]).into_iter();
        notes.extend(changes.map(|(_, what)| format!("change of environment: {what}")));
    }
    let decision = match (run.accepted, comparable.is_empty()) {
        (true, _) => Outcome::Accepted,
        (false, true) => Outcome::NotCompared,
        (false, false) => {
            Outcome::Judged(Decision::overall(figures.iter().map(|row| row.judged.decision)))
        }
    };
    let (limits, workload) = (options.limits, run.entry.workload.clone());
    Judgement { decision, limits, workload, runs: comparable.len(), figures, notes }
}

/// The acknowledgement's latency, or the consumer's without one; a group's pauses; the rate.
fn metrics(cell: &EntryCell, percentiles: &[&'static Percentile]) -> Vec<Metric> {
    let has = |it: &Endpoint| cell.figures.iter().any(|figure| figure.name.starts_with(it.name()));
    let main = [Endpoint::Acknowledged, Endpoint::Consumed].into_iter().find(has);
    let endpoints = main.into_iter().chain(Some(Endpoint::Paused).filter(has));
    let latencies = endpoints
        .flat_map(|endpoint| percentiles.iter().map(move |it| Metric::Latency(endpoint, it)));
    latencies.chain([Metric::Rate]).collect()
}

fn row(
    (run, cell): (&Run, &EntryCell),
    metric: Metric,
    earlier: &Earlier<'_>,
    significance: f64,
    options: &Options<'_>,
) -> Row {
    let (name, limit) = (metric.name(), options.limits.of(metric));
    let mut level = Level::new(Rules {
        allowed: limit.max(options.same_within).ln_1p(),
        assumed_noise: if metric.is_tail() { ASSUMED_NOISE.1 } else { ASSUMED_NOISE.0 },
        significance,
    });
    for (run, cell) in earlier {
        if let Some(figure) = find(cell, &name) {
            level.add(sample(run, figure), run.accepted);
        }
    }
    let figure = find(cell, &name);
    let assessed = figure.and_then(|figure| Some((figure, level.assess(&sample(run, figure))?)));
    let (decision, reason) = match &assessed {
        Some((figure, assessment)) => {
            let is_beyond = sample(run, figure).cost - assessment.level > limit.ln_1p();
            (assessment.decision, reason(assessment, is_beyond))
        }
        None => {
            let side = if figure.is_some() { "earlier runs have" } else { "this run has" };
            let reason = format!("{side} too few samples; raise load.duration or load.repeats");
            (Decision::NotJudged, Some(reason))
        }
    };
    let change = assessed.map(|(figure, assessment)| Change {
        unit: figure.unit.clone(),
        is_rate: figure.bigger_is_better,
        base: (sign(figure) * assessment.level).exp(),
        new: figure.value,
        runs: assessment.runs,
        noise: assessment.noise,
    });
    Row {
        judged: Judged { cell: cell.name.clone(), figure: name, limit, decision, reason },
        change,
    }
}

fn find<'a>(cell: &'a EntryCell, name: &str) -> Option<&'a Figure> {
    cell.figures.iter().find(|figure| figure.name == name)
}

fn sign(figure: &Figure) -> f64 {
    if figure.bigger_is_better { -1.0 } else { 1.0 }
}

fn sample<'a>(run: &'a Run, figure: &Figure) -> Sample<'a> {
    let freedom = (run.repeats.unwrap_or(ASSUMED_REPEATS).max(2) - 1) as f64;
    let error = figure.interval.map(|(_, high)| {
        let (_, quantile) = Estimate { log: 0.0, standard_error: 1.0, freedom }.interval();
        (high / figure.value).ln() / quantile
    });
    Sample {
        // Figures have three decimals.
        cost: sign(figure) * figure.value.max(1e-3).ln(),
        error: error.filter(|error| error.is_finite()),
        commit: &run.entry.commit,
    }
}

fn reason(assessment: &Assessment<'_>, is_beyond_limit: bool) -> Option<String> {
    Some(match assessment.decision {
        Decision::Regression => format!("slow since {}", text::commit(assessment.slow_since?)),
        Decision::Inconclusive if is_beyond_limit => {
            "beyond the limit, but noise or a short history may explain it; run again".to_owned()
        }
        Decision::Inconclusive => {
            "too noisy to exclude a regression; try more repeats or a quieter machine".to_owned()
        }
        Decision::Pass | Decision::NotJudged => return None,
    })
}

impl Judgement {
    /// One line a figure, the outcome last.
    pub(crate) fn text(&self) -> String {
        let mut text =
            format!("comparable runs in the history of {}: {}\n", self.workload, self.runs);
        text.extend(self.notes.iter().map(|note| format!("  ! {note}\n")));
        for Row { judged, change } in &self.figures {
            text.push_str(&gate_text::figure(judged, change.as_ref().map(Change::text)));
        }
        text.push_str(match self.decision {
            Outcome::NotCompared => "gate: NOT COMPARED, the history has no comparable run\n",
            Outcome::Accepted => "gate: ACCEPTED as the new level\n",
            Outcome::Judged(Decision::Regression) => {
                "If the change is intended, accept it with --accept.\ngate: REGRESSION\n"
            }
            Outcome::Judged(decision) => gate_text::outcome(decision),
        });
        text
    }
}

impl Change {
    /// `66.4 us -> 76.1 us, +15 % (noise 3.0 %, level of 12 runs)`
    fn text(&self) -> String {
        let [base, new] =
            [self.base, self.new].map(|it| numbers::rate_or_latency(it, self.is_rate));
        let noise = self.noise.map_or("unknown".to_owned(), |it| format!("{:.1} %", 100.0 * it));
        let (percent, runs) = (100.0 * (self.new / self.base - 1.0), self.runs);
        let plural = if runs == 1 { "" } else { "s" };
        format!("{base} -> {new}, {percent:+.0} % (noise {noise}, level of {runs} run{plural})")
    }
}
