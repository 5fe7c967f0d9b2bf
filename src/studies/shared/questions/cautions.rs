//! Collects what a reader must know before trusting the measurements: the disturbances on the host,
//! and the warnings of the runs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde_json::Value;

use super::{counted, mode_label};
use crate::analysis::results::schema::{Cell, CellWarning, Repeat, RunResult};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::is_max_throughput;
use crate::studies::shared::slices::{CAUSES, Cause, STOLEN, THROTTLED, disturbance, kept};
use crate::studies::shared::stored::{Method, Survey};
use crate::studies::shared::summary::{Entry, Section};
use crate::studies::shared::warning;
use crate::studies::shared::workloads::{MODES, Part, mode_named};

/// The errors that the survey's own injected faults are meant to cause.
const PROVOKED_ERRORS: [&str; 3] = ["NOT_ENOUGH_REPLICAS", "NOT_LEADER", "DISCONNECTED"];
/// The fraction of short repeats (slices) that other processes must have disturbed before the
/// summary mentions it. A single disturbed long run is mentioned too. The value is a convention.
const DISTURBED_FRACTION_NOTED: f64 = 0.1;

/// Returns the measurements that the summary describes, one for each cell (a combination of a
/// workload's matrix values). With `--need` these are the runs that decide the verdict, and
/// otherwise all runs.
pub(crate) fn summarised_cells(survey: &Survey) -> Vec<&Cell> {
    match survey.record.need {
        Some(_) => survey.cells(Part::Need).iter().collect(),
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
        cautions.extend(of_cpu_time(survey).map(|(_, words)| format!("in some runs, {words}")));
    }
    cautions.extend(briefs(Severity::SlowCpus).reduce(|line, next| line + "; " + &next));
    cautions
}

/// Returns whether `cause` disturbed more than a few of the repeats of `cells`, or any long
/// continuous run among them.
pub(crate) fn is_common<'a>(cause: &Cause, cells: impl Iterator<Item = &'a Cell> + Clone) -> bool {
    let is_hit = |repeat: &&Repeat| cause.level(&repeat.contamination) > 1.0;
    let all = cells.clone().flat_map(|cell| &cell.repeats);
    let mut unbroken = cells.filter(|cell| cell.is_unbroken_run()).flat_map(|cell| &cell.repeats);
    all.clone().filter(is_hit).count() as f64 > DISTURBED_FRACTION_NOTED * all.count() as f64
        || unbroken.any(|repeat| is_hit(&repeat))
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
        let is_deciding = record.need.is_some() && name == Part::Need.name_in(record);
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
    cautions.extend(of_unbroken_runs(survey));
    cautions.extend(of_cpu_time(survey).map(|(loads, words)| format!("at {loads} load, {words}")));
    cautions.extend(of_cells(survey));
    if main_figures(sections).any(|figure| figure.marked) {
        cautions.push("*: that value's run has one of the warnings above".to_owned());
    }
    cautions.extend(texts(Severity::SlowCpus..=Severity::Caveat));
    (cautions, texts(Severity::Setup..=Severity::Background).collect())
}

pub(super) fn main_figures(sections: &[Section]) -> impl Iterator<Item = Figure> {
    let tables = sections.iter().flat_map(|section| &section.tables).filter(|table| table.is_main);
    tables.flat_map(|table| &table.rows).flat_map(|row| &row.entries).filter_map(Entry::figure)
}

/// Yields the loads whose throughput, tail latency or verdict was measured with stolen or throttled
/// CPU time, with the cause.
///
/// Stalls do not reveal this: a run at maximum throughput records none, and evenly stolen time
/// causes few.
fn of_cpu_time(survey: &Survey) -> impl Iterator<Item = (String, &'static str)> {
    const LOADS: [(&str, &[Part]); 4] = [
        ("your", &[Part::Need, Part::OtherModes, Part::Rebuild]),
        ("light", &[Part::LightTails]),
        ("half", &[Part::HalfTails]),
        (
            "full",
            &[
                Part::PeakCached,
                Part::PeakSynced,
                Part::PeakFast,
                Part::KeyedCached,
                Part::KeyedSynced,
                Part::KeyedFast,
                Part::Steady,
            ],
        ),
    ];
    [STOLEN, THROTTLED].into_iter().filter_map(move |cause| {
        let is_hit = |parts: &[Part]| {
            let mut runs =
                parts.iter().flat_map(|part| survey.cells(*part)).flat_map(|cell| &cell.repeats);
            runs.any(|repeat| cause.level(&repeat.contamination) > 1.0)
        };
        let hit = LOADS.into_iter().filter_map(|(load, parts)| is_hit(parts).then_some(load));
        let hit: Vec<_> = hit.into_iter().collect();
        let is_every = hit == ["light", "half", "full"];
        let loads = if is_every { "every".to_owned() } else { hit.join(" and ") };
        (!hit.is_empty()).then_some((loads, cause.words))
    })
}

/// Describes what disturbed the long continuous runs. Unlike short repeats, they are never
/// excluded.
fn of_unbroken_runs(survey: &Survey) -> Option<String> {
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let runs = cells.filter(|cell| cell.is_unbroken_run()).flat_map(|cell| &cell.repeats);
    let all: Vec<_> = runs.map(|repeat| &repeat.contamination).collect();
    let causes: Vec<_> = CAUSES.iter().filter_map(|cause| describe(cause, &all)).collect();
    let runs = counted(all.len(), "unbroken run");
    (!causes.is_empty()).then(|| format!("of {runs}, {}", causes.join("; ")))
}

/// Describes how many short repeats (slices) were excluded for a disturbance on the host, and why.
fn disturbances(survey: &Survey) -> Option<String> {
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let mut series: Vec<(Vec<&Value>, bool)> = cells
        .filter(|cell| !cell.is_unbroken_run())
        .map(|cell| {
            (
                cell.repeats.iter().map(|repeat| &repeat.contamination).collect(),
                is_max_throughput(cell),
            )
        })
        .collect();
    for (slices, mode) in
        survey.record.bare.values().flat_map(|slices| MODES.map(|mode| (slices, mode)))
    {
        let own = slices.iter().filter(|slice| slice.durability == mode.name());
        series.push((own.map(|slice| &slice.contamination).collect(), false));
    }
    let mut all = Vec::new();
    let mut set_aside = 0;
    let mut disturbed = 0;
    for (slices, is_max_throughput) in &series {
        let kept = kept(slices.iter().copied(), *is_max_throughput);
        set_aside += kept.iter().filter(|is_kept| !**is_kept).count();
        disturbed +=
            slices.iter().filter(|seen| disturbance(seen, *is_max_throughput) > 1.0).count();
        all.extend(slices);
    }
    let causes: Vec<_> = CAUSES.iter().filter_map(|cause| describe(cause, &all)).collect();
    let still = match disturbed - set_aside {
        0 => String::new(),
        count => format!("; {count} more were disturbed but count, since too few were undisturbed"),
    };
    let slices = counted(all.len(), "slice");
    let lead = match (set_aside, disturbed) {
        (0, 0) => format!("all {slices} count, although"),
        _ => format!("{set_aside} of {slices} were excluded{still}:"),
    };
    (!causes.is_empty()).then(|| format!("{lead} {}", causes.join("; ")))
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
fn of_cells(survey: &Survey) -> Vec<String> {
    let mut kinds: BTreeMap<String, (String, BTreeMap<&str, Vec<String>>)> = BTreeMap::new();
    for result in &survey.results {
        let part = result.workload.name.trim_start_matches("survey-");
        for cell in &result.cells {
            let name =
                format!("{} acks={}", mode_label(&cell.factors.durability), cell.factors.acks);
            for warning in cell.warnings.iter().filter(|warning| !is_provoked(cell, warning)) {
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
