//! Collects what a reader must know before trusting the measurements: the disturbances on the host,
//! and the warnings of the runs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde_json::Value;

use super::{counted, is_long_run, mode_label};
use crate::analysis::results::schema::{Cell, CellWarning, Repeat, RunResult};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::slices::{CAUSES, Cause, STOLEN, THROTTLED};
use crate::studies::shared::stored::{Method, Survey};
use crate::studies::shared::summary::{Entry, Section};
use crate::studies::shared::warning;
use crate::studies::shared::workloads::{Part, mode_named};

/// The errors that an earlier release's injected faults were meant to cause.
const PROVOKED_ERRORS: [&str; 3] = ["NOT_ENOUGH_REPLICAS", "NOT_LEADER", "DISCONNECTED"];
/// The fraction of short repeats that must have been disturbed before a report mentions it. A
/// single disturbed long run is mentioned too. The value is a convention.
const DISTURBED_FRACTION_NOTED: f64 = 0.1;

/// Returns the measurements that the summary describes, one for each cell (a combination of a
/// workload's matrix values). With `--need` these are the runs that decide the verdict, and
/// otherwise all runs.
pub(crate) fn summarised_cells(survey: &Survey) -> Vec<&Cell> {
    match survey.record.need {
        Some(_) => survey.cells(Part::Need).iter().chain(survey.cells(Part::Again)).collect(),
        None => survey.results.iter().flat_map(|result| &result.cells).collect(),
    }
}

/// Returns whether the summary covers a durability mode that syncs to disk, or flush settings that
/// sync periodically.
pub(crate) fn has_synced_mode(survey: &Survey) -> bool {
    let is_synced =
        |cell: &&Cell| mode_named(&cell.factors.durability).is_some_and(|mode| mode.is_synced());
    summarised_cells(survey).iter().any(is_synced)
        || survey.record.need.as_ref().is_some_and(|need| need.setup.flushing.is_some())
}

/// Returns the warnings that a durability mode in the summary did not do what its name promises.
pub(crate) fn of_modes(survey: &Survey) -> Vec<Warning> {
    let has_syncs = has_synced_mode(survey);
    let mut warnings = raised(survey);
    warnings.retain(|warning| match warning.severity {
        Severity::LessDurable => has_syncs,
        severity => severity == Severity::OtherMode,
    });
    warnings
}

/// Returns the warnings that the summary shows because they may change the user's decision, the
/// most important first. Warnings that a durability mode broke its promise are left to `of_modes`.
pub(crate) fn decisive(survey: &Survey) -> Vec<String> {
    let is_plain = survey.record.need.is_none();
    let warnings = raised(survey);
    let briefs = |severity: Severity| {
        let mut seen = BTreeSet::new();
        let wanted = warnings.iter().filter(move |warning| warning.severity == severity);
        wanted
            .map(|warning| warning.brief().to_owned())
            .filter(move |brief| seen.insert(brief.clone()))
    };
    let mut cautions: Vec<String> =
        briefs(Severity::Failure).chain(briefs(Severity::Distortion)).collect();
    cautions.extend(briefs(Severity::Omission).filter(|_| is_plain));
    let place = match &survey.record.cluster {
        None => "",
        Some(cluster) if cluster.shares.is_empty() => "on this machine, ",
        Some(_) => "on a share's machine, ",
    };
    cautions.extend(disturbed(summarised_cells(survey).into_iter(), place));
    if is_plain {
        cautions.extend(of_cpu_time(survey).map(|words| format!("in some runs, {words}")));
    }
    cautions.extend(briefs(Severity::SlowCpus).reduce(|line, next| line + "; " + &next));
    cautions
}

/// Returns whether `cause` disturbed more than a few of the repeats of `cells`, or any long
/// continuous run at a fixed rate among them.
pub(crate) fn is_common<'a>(cause: &Cause, cells: impl Iterator<Item = &'a Cell> + Clone) -> bool {
    let is_hit = |repeat: &&Repeat| cause.level(&repeat.contamination) > 1.0;
    // The runs at maximum throughput are few, so they are counted apart from the others.
    let is_frequent = |is_maximum: bool| {
        let own = cells.clone().filter(|cell| (cell.factors.load_mode == "max") == is_maximum);
        let all = own.flat_map(|cell| &cell.repeats);
        all.clone().filter(is_hit).count() as f64 > DISTURBED_FRACTION_NOTED * all.count() as f64
    };
    let mut unbroken =
        cells.clone().filter(|cell| is_long_run(cell)).flat_map(|cell| &cell.repeats);
    is_frequent(false) || is_frequent(true) || unbroken.any(|repeat| is_hit(&repeat))
}

/// Says in a few words what on the host disturbed the measurements in `cells`. Each text about
/// other processes begins with `place`.
pub(crate) fn disturbed<'a>(
    cells: impl Iterator<Item = &'a Cell> + Clone,
    place: &str,
) -> Vec<String> {
    let mut cautions = Vec::new();
    let cells = || cells.clone();
    let all: Vec<_> =
        cells().flat_map(|cell| &cell.repeats).map(|repeat| &repeat.contamination).collect();
    for cause in &CAUSES {
        // Only disturbances by other processes are listed here. The other kinds show in the stalls,
        // or as a lack of CPU time.
        if let Some(brief) = cause.foreign
            && is_common(cause, cells())
        {
            cautions.push(format!("{place}{brief}{}", culprit(cause, &all)));
        }
    }
    let mut devices = cells().flat_map(|cell| &cell.devices);
    let hot = devices.find(|device| device.throttled == Some(true));
    cautions.extend(hot.map(|device| format!("{} throttled or overheated", device.name)));
    cautions
}

/// Warns if the data directory `is_memory`, or if a cell of `results` saw too few flushes for its
/// syncs to be durable.
pub(crate) fn power_loss_doubt(results: &[RunResult], is_memory: bool) -> Option<Warning> {
    if is_memory {
        let text = "the data directory is in memory: no disk was measured";
        return Some(Warning::new(Severity::OtherMode, text));
    }
    let mut cells = results.iter().flat_map(|result| &result.cells);
    let doubt = cells.find_map(|cell| cell.power_loss_doubt.as_ref())?;
    let text = format!("syncs are not shown to survive power loss: {doubt}");
    Some(Warning::new(Severity::LessDurable, text))
}

/// Returns each warning of the survey and of its runs once.
fn raised(survey: &Survey) -> Vec<Warning> {
    let record = &survey.record;
    let mut of_runs: BTreeSet<Warning> =
        survey.results.iter().flat_map(warning::of_result).collect();
    // A running cluster does not write to the load generator's disk, so warnings about that disk do
    // not apply.
    of_runs.retain(|warning| {
        record.profile().shows_machine
            || !matches!(warning.severity, Severity::LessDurable | Severity::OtherMode)
    });
    let mut warnings: Vec<Warning> = of_runs.into_iter().chain(record.notes.clone()).collect();
    warnings.extend(super::system::other_mode(survey));
    if record.method == Method::Slices {
        let text = "an earlier release measured this in short slices, so its tail latencies miss most \
             stalls";
        warnings.push(Warning::new(Severity::Distortion, text));
    }
    warnings.extend(power_loss_doubt(&survey.results, record.drive.is_memory));
    for result in &survey.results {
        let name = &result.workload.name;
        // A verdict already says why its own run ended early, so that is only a minor warning.
        let is_deciding = [Part::Need, Part::Again].iter().any(|part| name == part.name_in(record));
        let severity = if is_deciding { Severity::Caveat } else { Severity::Distortion };
        let reasons = result.status_reason.iter();
        warnings
            .extend(reasons.map(|why| Warning::new(severity, format!("{name} is partial: {why}"))));
    }
    warnings
}

/// Returns whether `warning` is about errors that the faults injected during the measurement `cell`
/// are meant to cause.
fn is_provoked(cell: &Cell, warning: &CellWarning) -> bool {
    let CellWarning::Failed { error, .. } = warning else { return false };
    !cell.is_steady() && PROVOKED_ERRORS.iter().any(|family| error.contains(family))
}

/// Returns the warnings that change how the measurements should be read, and separately those that
/// only describe the setup.
pub(super) fn of(survey: &Survey, sections: &[Section]) -> (Vec<String>, Vec<String>) {
    let warnings = raised(survey);
    let texts = |severities: RangeInclusive<Severity>| {
        let wanted = warnings.iter().filter(move |warning| severities.contains(&warning.severity));
        wanted.map(|warning| warning.text.clone())
    };
    let mut cautions: Vec<String> = texts(Severity::Failure..=Severity::Omission).collect();
    cautions.extend(disturbances(survey));
    let mut minor: Vec<String> = texts(Severity::Setup..=Severity::Background).collect();
    if survey.record.need.is_some() {
        cautions.extend(of_cpu_time(survey).map(|words| format!("at your load, {words}")));
        cautions.extend(of_cells(survey, |cell, warning| !is_provoked(cell, warning)));
    } else {
        let weighs =
            |wanted: Weight| move |cell: &Cell, own: &CellWarning| weight(cell, own) == wanted;
        cautions.extend(of_cells(survey, weighs(Weight::Caution)));
        minor.extend(of_cells(survey, weighs(Weight::Minor)));
    }
    if main_figures(sections).any(|figure| figure.marked) {
        cautions.push("*: that value's run has one of the warnings above".to_owned());
    }
    cautions.extend(texts(Severity::SlowCpus..=Severity::Caveat));
    (cautions, minor)
}

/// How much the warning of a staircase's cell matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Weight {
    Expected,
    Minor,
    Caution,
}

fn weight(cell: &Cell, warning: &CellWarning) -> Weight {
    let text = warning.to_string();
    let seen = cell.observed.iter().find(|seen| seen.warning() == text);
    match (warning, seen.map(|seen| seen.factor.as_str())) {
        // The producers' in-flight window is often full, as that of the Java client is.
        (_, Some("mode")) => Weight::Expected,
        (CellWarning::Failed { .. }, _) => Weight::Caution,
        (_, Some(factor)) if cell.differs_in(factor) => Weight::Caution,
        _ => Weight::Minor,
    }
}

pub(super) fn main_figures(sections: &[Section]) -> impl Iterator<Item = Figure> {
    let tables = sections.iter().flat_map(|section| &section.tables).filter(|table| table.is_main);
    tables.flat_map(|table| &table.rows).flat_map(|row| &row.entries).filter_map(Entry::figure)
}

/// Yields the ways in which the runs in the summary lost CPU time: by theft, or by throttling.
///
/// Stalls do not reveal this: a run at maximum throughput records none, and evenly stolen time
/// causes few.
fn of_cpu_time(survey: &Survey) -> impl Iterator<Item = &'static str> {
    let cells = summarised_cells(survey);
    let causes = [STOLEN, THROTTLED].into_iter();
    causes.filter(move |cause| is_common(cause, cells.iter().copied())).map(|cause| cause.words)
}

/// Describes what on the host disturbed the runs, and how many of them.
fn disturbances(survey: &Survey) -> Option<String> {
    let is_unbroken = survey.record.method == Method::UnbrokenRuns;
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let cells = cells.filter(|cell| !is_unbroken || cell.is_unbroken_run());
    let repeats = cells.clone().flat_map(|cell| &cell.repeats);
    let all: Vec<_> = repeats.map(|repeat| &repeat.contamination).collect();
    let common = CAUSES.iter().filter(|cause| {
        let exposed = cells.clone().filter(|cell| cause.applies(cell.factors.load_mode == "max"));
        is_common(cause, exposed) || of_cpu_time(survey).any(|words| words == cause.words)
    });
    let causes: Vec<_> = common.filter_map(|cause| describe(cause, &all)).collect();
    let runs = counted(all.len(), if is_unbroken { "unbroken run" } else { "run" });
    (!causes.is_empty()).then(|| format!("of {runs}, {}", causes.join("; ")))
}

/// Describes how many of `slices` had this disturbance, as in `other processes used … in 12 (mostly
/// make)`.
fn describe(cause: &Cause, slices: &[&Value]) -> Option<String> {
    let hit = slices.iter().filter(|seen| cause.level(seen) > 1.0).count();
    (hit > 0).then(|| format!("{} in {hit}{}", cause.words, culprit(cause, slices)))
}

fn culprit(cause: &Cause, slices: &[&Value]) -> String {
    let hit = slices.iter().filter(|seen| cause.level(seen) > 1.0);
    let mut culprits: BTreeMap<&str, usize> = BTreeMap::new();
    for name in hit.filter_map(|seen| seen[cause.culprit?].as_str()) {
        *culprits.entry(name).or_default() += 1;
    }
    let culprit = culprits.into_iter().max_by_key(|(_, count)| *count);
    culprit.map(|(name, _)| format!(" (mostly `{name}`)")).unwrap_or_default()
}

/// Lists the warnings of the individual cells (combinations of a workload's matrix values), each
/// with the cells that raised it. Warnings that differ only in their numbers are listed once.
fn of_cells(survey: &Survey, is_wanted: impl Fn(&Cell, &CellWarning) -> bool) -> Vec<String> {
    let mut kinds: BTreeMap<String, (String, BTreeMap<&str, Vec<String>>)> = BTreeMap::new();
    for result in &survey.results {
        let part = result.workload.name.trim_start_matches("survey-");
        for cell in &result.cells {
            let name =
                format!("{} acks={}", mode_label(&cell.factors.durability), cell.factors.acks);
            for warning in cell.warnings.iter().filter(|warning| is_wanted(cell, warning)) {
                let warning = warning.to_string();
                let kind = warning.replace(|c: char| c.is_ascii_digit(), "");
                let (_, parts) = kinds.entry(kind).or_insert((warning, BTreeMap::new()));
                parts.entry(part).or_default().push(name.clone());
            }
        }
    }
    let whose = |(part, cells): (&str, Vec<String>)| match &cells[..] {
        [cell] => format!("{part} ({cell})"),
        _ => format!("{part} ({} cells)", cells.len()),
    };
    let mut by_cells: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (example, parts) in kinds.into_values() {
        let cells = parts.into_iter().map(whose).collect::<Vec<_>>().join(", ");
        by_cells.entry(cells).or_default().push(example);
    }
    by_cells
        .into_iter()
        .map(|(cells, examples)| format!("{cells}: {}", examples.join("; ")))
        .collect()
}
