//! Judges a run against the accepted level of its history (spec/measurement.md M23).

use serde::Serialize;

use crate::analysis::compare::blocks::Endpoint;
use crate::analysis::compare::comparable::Kind;
use crate::analysis::compare::gate::{Decision, Judged, Limits};
use crate::analysis::compare::interval::Estimate;
use crate::analysis::compare::row::Metric;
use crate::analysis::compare::steal::Rise;
use crate::analysis::compare::upgrade::LOAD_CHANGED;
use crate::analysis::compare::{method, outages, text as gate_text};
use crate::analysis::report::document::{self, Block, Table, UNLIMITED};
use crate::analysis::report::numbers;
use crate::runtime::measure::histogram::Percentile;

use super::baseline::{Rules, Sample, WINDOW};
use super::entry::{EntryCell, Figure};
use super::level::{Assessment, Level};
use super::run::Run;
use super::{environment, mismatch, text};

/// The significance level of a single run, shared among its figures. A plain choice: the
/// conventional 1 %.
const SIGNIFICANCE: f64 = 0.01;
/// Run-to-run noise assumed of a short history: of a median or a rate, and of a tail or an outage.
/// Fitted, on data that was not recorded; `make history-calibration` checks it.
const ASSUMED_NOISE: (f64, f64) = (0.05, 0.15);
/// The repeats assumed for lines that do not record theirs. It is a plain choice.
const ASSUMED_REPEATS: usize = 5;
/// A larger detectable regression is printed as a bound, since its digits help nobody. A plain choice.
const DETECTABLE_SHOWN_MAX: f64 = 10.0;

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
    /// The figures that changed begin a new level.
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
    /// What differs, if the history has runs of the workload but none that is comparable.
    #[serde(skip)]
    pub(crate) warning: Option<String>,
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
    /// The smallest regression that would fail a single run, a share like the limit.
    detectable: f64,
    /// Whether the run was accepted as this figure's new level.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    accepted: bool,
    /// The stolen CPU time of the level and of this run, if it may explain that the run is slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    steal: Option<Rise>,
}

/// A figure to judge.
struct Guarded {
    name: String,
    limit: f64,
    assumed_noise: f64,
    /// Consumers' latency mostly varies with the acknowledgements', so it adds few false alarms and
    /// takes no share of [`SIGNIFICANCE`].
    shares_noise: bool,
}

/// One cell's earlier runs, oldest first.
type Earlier<'a> = [(&'a Run, &'a EntryCell)];

/// `history` is in order of time and does not contain `run`.
pub(crate) fn judge(history: &[Run], run: &Run, options: &Options<'_>) -> Judgement {
    let allows = |kind| options.allow.contains(&kind);
    let are_twins = |earlier: &Run, one: &EntryCell, other: &EntryCell| {
        one.name == other.name
            && (one.settings == other.settings || allows(Kind::Workload) || run.continues(earlier))
    };
    let is_measured = |earlier: &Run, cell: &EntryCell| {
        run.entry.cells.iter().any(|it| are_twins(earlier, it, cell))
    };
    let hosts = environment::hosts(&Vec::from_iter(history.iter().chain([run])));
    let host = |run: &Run| hosts.get(run.entry.machine.as_str()).copied();
    let is_here = |earlier: &Run| {
        earlier.entry.machine == run.entry.machine
            || host(run).is_some() && host(earlier) == host(run)
            || allows(Kind::Environment)
    };
    let comparable = Vec::from_iter(history.iter().filter(|earlier| {
        is_here(earlier) && earlier.entry.cells.iter().any(|cell| is_measured(earlier, cell))
    }));
    let (mut planned, mut notes) = (Vec::new(), Vec::new());
    for cell in &run.entry.cells {
        let earlier = Vec::from_iter(comparable.iter().filter_map(|run| {
            Some((*run, run.entry.cells.iter().find(|it| are_twins(run, it, cell))?))
        }));
        let Some(last @ (_, latest)) = earlier.last() else {
            notes.push(format!("{}: no earlier run on {}", cell.name, run.place()));
            continue;
        };
        let [before, after] = [*latest, cell]
            .map(|cell| cell.method.as_deref().unwrap_or(method::original(&cell.name)));
        if before != after {
            notes.push(format!("change of method in {}: {before} -> {after}", cell.name));
        }
        if cell.figures.iter().any(|figure| run.is_moved_by_upgrade(cell, figure, *last)) {
            notes.push(format!(
                "{}: {LOAD_CHANGED}, so the figures that this can move begin a new level",
                cell.name
            ));
        }
        planned.push((cell, guarded(latest, options), earlier));
    }
    let count =
        planned.iter().flat_map(|(_, guarded, _)| guarded).filter(|it| !it.shares_noise).count();
    let significance = SIGNIFICANCE / count.max(1) as f64;
    let mut figures = Vec::new();
    for (cell, guarded, earlier) in &planned {
        let row = |figure: &Guarded| row((run, cell), figure, earlier, significance, options);
        figures.extend(guarded.iter().map(row));
    }
    if let Some(latest) = comparable.last() {
        let missing = latest.entry.cells.iter().filter(|cell| !is_measured(latest, cell));
        let judged = missing.map(|cell| Judged::missing(&cell.name, &options.limits));
        figures.extend(judged.map(|judged| Row { judged, change: None }));
        // A failure may go back to an earlier change.
        let has_failed = figures.iter().any(|row| row.judged.decision == Decision::Regression);
        let from = comparable.len().saturating_sub(if has_failed { WINDOW } else { 1 });
        let recent = Vec::from_iter(comparable[from..].iter().copied().chain([run]));
        notes.extend(environment::changes(&recent).into_iter().map(|(at, what)| {
            format!(
                "change of environment: {what}, on {}",
                text::date(&recent[at].entry.started_at)
            )
        }));
    }
    let warning = match history.iter().rfind(|earlier| is_here(earlier)) {
        _ if !comparable.is_empty() => None,
        Some(latest) => Some(format!(
            "this run shares no cell with the history: {}",
            mismatch::between(latest, run)
        )),
        None => history.last().map(|latest| {
            format!("the history is of other machines or clusters, last of {}", latest.place())
        }),
    };
    notes.extend(warning.clone());
    let decision = match (run.accepted, comparable.is_empty()) {
        (true, _) => Outcome::Accepted,
        (false, true) => Outcome::NotCompared,
        (false, false) => {
            Outcome::Judged(Decision::overall(figures.iter().map(|row| row.judged.decision)))
        }
    };
    let (limits, workload) = (options.limits, run.entry.workload.clone());
    Judgement { decision, limits, workload, runs: comparable.len(), figures, notes, warning }
}

/// The latencies that clients feel, the rate and the costs of outages, as far as `cell` has them.
fn guarded(cell: &EntryCell, options: &Options<'_>) -> Vec<Guarded> {
    let has = |it: &Endpoint| find(cell, &format!("{} p50", it.name())).is_some();
    let endpoints = [Endpoint::Acknowledged, Endpoint::Consumed, Endpoint::Paused];
    let latencies = endpoints.into_iter().filter(has).flat_map(|endpoint| {
        options.percentiles.iter().map(move |it| Metric::Latency(endpoint, it))
    });
    let of_load = latencies.chain([Metric::Rate]).map(|metric| Guarded {
        name: metric.name(),
        limit: options.limits.of(metric),
        assumed_noise: if metric.is_tail() { ASSUMED_NOISE.1 } else { ASSUMED_NOISE.0 },
        shares_noise: matches!(metric, Metric::Latency(Endpoint::Consumed, _))
            && has(&Endpoint::Acknowledged),
    });
    let of_outages = cell.figures.iter().filter(|it| outages::split_name(&it.name).is_some());
    let of_outages = of_outages.map(|figure| Guarded {
        name: figure.name.clone(),
        limit: options.limits.max_regression,
        assumed_noise: ASSUMED_NOISE.1,
        shares_noise: false,
    });
    of_load.chain(of_outages).collect()
}

fn row(
    (run, cell): (&Run, &EntryCell),
    guarded: &Guarded,
    earlier: &Earlier<'_>,
    significance: f64,
    options: &Options<'_>,
) -> Row {
    let (name, limit) = (guarded.name.clone(), guarded.limit);
    let mut level = Level::new(Rules {
        allowed: limit.max(options.same_within).ln_1p(),
        assumed_noise: guarded.assumed_noise,
        significance,
    });
    let mut previous = None;
    for &(run, cell) in earlier {
        let Some(figure) = find(cell, &name) else { continue };
        if previous
            .replace((run, cell))
            .is_some_and(|before| run.is_moved_by_upgrade(cell, figure, before))
        {
            level.accept(sample(run, cell, figure));
        } else {
            level.add(sample(run, cell, figure), run.accepted);
        }
    }
    let figure = find(cell, &name);
    let is_upgraded = figure
        .zip(previous)
        .is_some_and(|(figure, before)| run.is_moved_by_upgrade(cell, figure, before));
    let assessed =
        figure.and_then(|figure| Some((figure, level.assess(&sample(run, cell, figure))?)));
    let (decision, reason) = match &assessed {
        Some(_) if is_upgraded => (Decision::Pass, Some("new level after an upgrade".to_owned())),
        Some((figure, assessment)) => {
            let is_beyond = sample(run, cell, figure).cost - assessment.level > limit.ln_1p();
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
        steal: assessment.steal,
        detectable: level.detectable(&sample(run, cell, figure)).exp_m1(),
        accepted: is_upgraded || (run.accepted && level.is_change(&sample(run, cell, figure))),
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

fn sample<'a>(run: &'a Run, cell: &EntryCell, figure: &Figure) -> Sample<'a> {
    let freedom = (run.repeats.unwrap_or(ASSUMED_REPEATS).max(2) - 1) as f64;
    let error = figure.interval.map(|(_, high)| {
        let (_, quantile) = Estimate { log: 0.0, standard_error: 1.0, freedom }.interval();
        (high / figure.value).ln() / quantile
    });
    Sample {
        // Figures have three decimals.
        cost: sign(figure) * figure.value.max(1e-3).ln(),
        error: error.filter(|error| error.is_finite()),
        steal_percent: run.steal_percent(&cell.name),
        commit: &run.entry.commit,
    }
}

fn reason(assessment: &Assessment<'_>, is_beyond_limit: bool) -> Option<String> {
    let steal = assessment.steal.map(|steal| format!("{steal}; run again"));
    match (assessment.decision, reason_by_level(assessment, is_beyond_limit), steal) {
        (Decision::Regression, Some(since), Some(steal)) => Some(format!("{since}, but {steal}")),
        (_, reason, steal) => steal.or(reason),
    }
}

fn reason_by_level(assessment: &Assessment<'_>, is_beyond_limit: bool) -> Option<String> {
    Some(match assessment.decision {
        Decision::Regression if assessment.has_crept => {
            format!("worsened gradually since the level at {}", text::commit(assessment.since?))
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

impl Judgement {
    /// Renders one line per figure, and then the outcome.
    pub(crate) fn text(&self) -> String {
        let mut text =
            format!("comparable runs in the history of {}: {}\n", self.workload, self.runs);
        text.extend(self.notes.iter().map(|note| format!("  ! {note}\n")));
        let lines = |decision: Decision| {
            let rows = self.figures.iter().filter(move |row| row.judged.decision == decision);
            rows.map(|row| gate_text::figure(&row.judged, row.change.as_ref().map(Change::text)))
        };
        text.extend(lines(Decision::Pass));
        text.extend(self.noisy_figures());
        text.extend(self.disturbed_figures());
        text.extend(lines(Decision::NotJudged).chain(lines(Decision::Regression)));
        if self.decision == Outcome::Accepted && self.runs > 0 {
            text.push_str(&self.accepted_figures());
        }
        let judged = gate_text::outcome(self.figures.iter().map(|row| row.judged.decision));
        text.push_str(match self.decision {
            Outcome::NotCompared => "gate: NOT COMPARED, the history has no comparable run\n",
            Outcome::Accepted => "gate: ACCEPTED as the new level\n",
            Outcome::Judged(Decision::Regression) => {
                "If the change is intended, accept it with --accept.\ngate: REGRESSION\n"
            }
            Outcome::Judged(_) => &judged,
        });
        text
    }

    fn accepted_figures(&self) -> String {
        let moved =
            self.figures.iter().filter(|row| row.change.as_ref().is_some_and(|it| it.accepted));
        let lines =
            moved.map(|row| format!("new level    {}: {}\n", row.judged.cell, row.judged.figure));
        String::from_iter(lines) + "Figures that stayed within their own noise keep their levels.\n"
    }

    fn inconclusive(&self) -> impl Iterator<Item = (&Judged, &Change)> + Clone {
        let rows = self.figures.iter().filter(|row| row.judged.decision == Decision::Inconclusive);
        rows.filter_map(|row| Some((&row.judged, row.change.as_ref()?)))
    }

    /// A table of the figures that stolen CPU time left inconclusive, if there are any.
    fn disturbed_figures(&self) -> Option<String> {
        let rows = self.inconclusive().filter_map(|(judged, it)| Some((judged, it, it.steal?)));
        rows.clone().next()?;
        let mut table = Table::new(&["slow while CPU time was stolen", "this run"])
            .numbers(&["stolen", "usually"]);
        for (Judged { cell, figure, .. }, change, steal) in rows {
            let [stolen, usually] =
                [steal.to_percent, steal.from_percent].map(|it| format!("{it:.0} %"));
            table.push([format!("{cell}: {figure}"), change.text(), stolen, usually]);
        }
        let legend =
            "The hypervisor may have slowed these figures. Run again, or use dedicated CPUs.";
        Some(document::text(&[table.into(), Block::Paragraph(legend.to_owned())], UNLIMITED))
    }

    /// A table of the other inconclusive figures, if there are any.
    fn noisy_figures(&self) -> Option<String> {
        let noisy = self.inconclusive().filter(|(_, change)| change.steal.is_none());
        noisy.clone().next()?;
        let mut table = Table::new(&["too noisy to guard at the limit", "this run"])
            .numbers(&["limit", "detects"]);
        let percent = |share: f64| format!("{:.0} %", 100.0 * share);
        for (Judged { cell, figure, limit, .. }, change) in noisy {
            let detects = match change.detectable > DETECTABLE_SHOWN_MAX {
                true => format!("over {}", percent(DETECTABLE_SHOWN_MAX)),
                false => percent(change.detectable),
            };
            table.push([format!("{cell}: {figure}"), change.text(), percent(*limit), detects]);
        }
        let legend = "detects: the smallest regression that fails at once. A smaller one may fail if it lasts.";
        Some(document::text(&[table.into(), Block::Paragraph(legend.to_owned())], UNLIMITED))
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
