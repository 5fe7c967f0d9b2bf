//! What a reader must know before believing the figures: the disturbances and the cells' warnings.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{counted, mode_label};
use crate::analysis::results::schema::Cell;
use crate::survey::figure::Figure;
use crate::survey::findings::is_flat_out;
use crate::survey::slices::{CAUSES, Cause, STOLEN, THROTTLED, disturbance, kept};
use crate::survey::stored::{Method, Survey};
use crate::survey::summary::{Entry, Section};
use crate::survey::warning::Warning;
use crate::survey::workloads::{MODES, Part};

/// The share of disturbed slices from which the screen says so. The value is a convention.
const DISTURBED_SHARE_NOTED: f64 = 0.1;

/// The cautions for the screen: those that may change a decision, and that its other lines do not show.
pub(in crate::survey) fn decisive(survey: &Survey) -> Vec<String> {
    let mut cautions;
    if survey.record.need.is_some() {
        cautions = doubts(survey, survey.cells(Part::Need).iter());
        // The result itself says why its run ended early.
        let partial = format!("{} is partial", Part::Need.name_in(&survey.record));
        cautions.retain(|caution| {
            Warning::of(caution) != Warning::LeftOut && !caution.starts_with(&partial)
        });
    } else {
        cautions = doubts(survey, survey.results.iter().flat_map(|result| &result.cells));
        cautions.extend(of_cpu_time(survey).map(|(_, words)| format!("in some runs, {words}")));
    }
    cautions.retain(|caution| Warning::of(caution) != Warning::FewerRounds);
    cautions.extend(briefs(survey, |kind| kind == Warning::SlowCpus));
    cautions
}

/// What ended the survey or disturbed its `cells`, in few words, the most important first.
fn doubts<'a>(survey: &Survey, cells: impl Iterator<Item = &'a Cell> + Clone) -> Vec<String> {
    let mut cautions = grave(survey);
    if let Some(index) = cautions.iter().position(|it| Warning::of(it) == Warning::EndedEarly) {
        let ending = cautions.remove(index);
        cautions.insert(0, Warning::EndedEarly.brief(&ending).to_owned());
    }
    let cells = || cells.clone();
    let all =
        Vec::from_iter(cells().flat_map(|cell| &cell.repeats).map(|repeat| &repeat.contamination));
    let unbroken = || cells().filter(|cell| cell.is_unbroken_run()).flat_map(|cell| &cell.repeats);
    for cause in &CAUSES {
        let is_hit = |seen: &Value| cause.level(seen) > 1.0;
        let is_common = all.iter().filter(|seen| is_hit(seen)).count() as f64
            > DISTURBED_SHARE_NOTED * all.len() as f64;
        // The other causes show in the stalls, or as a lack of CPU time.
        if let Some(brief) = cause.foreign
            && (is_common || unbroken().any(|repeat| is_hit(&repeat.contamination)))
        {
            let place = match &survey.record.cluster {
                None => "",
                Some(cluster) if cluster.shares.is_empty() => "on this machine, ",
                Some(_) => "on a share's machine, ",
            };
            cautions.push(format!("{place}{brief}{}", culprit(cause, &all)));
        }
    }
    let mut of_cells = cells().flat_map(|cell| &cell.warnings);
    cautions.extend(of_cells.find(|it| Warning::of(it) == Warning::Overheated).cloned());
    cautions
}

pub(in crate::survey) fn of_virtual_disk(survey: &Survey) -> Option<String> {
    briefs(survey, |kind| kind == Warning::VirtualMachine)
}

/// The runs' warnings of the wanted kinds, in one line.
fn briefs(survey: &Survey, is_wanted: impl Fn(Warning) -> bool) -> Option<String> {
    let all = survey.results.iter().flat_map(|result| &result.warnings);
    let wanted = all.map(|text| (Warning::of(text), text)).filter(|(kind, _)| is_wanted(*kind));
    let briefs = BTreeSet::from_iter(wanted.map(|(kind, text)| (kind, kind.brief(text))));
    briefs.into_iter().map(|(_, brief)| brief.to_owned()).reduce(|line, next| line + "; " + &next)
}

/// What puts all figures in doubt.
fn grave(survey: &Survey) -> Vec<String> {
    let record = &survey.record;
    let mut cautions = Vec::from_iter(briefs(survey, |kind| kind == Warning::Epoll));
    cautions.extend(briefs(survey, |kind| kind == Warning::HungDisk));
    cautions.extend_from_slice(&record.notes);
    cautions.extend(super::system::cautions(survey));
    if record.method == Method::Slices {
        cautions.push(
            "measured in short slices by an earlier release: its tails miss most stalls".to_owned(),
        );
    }
    let mut cells = survey.results.iter().flat_map(|result| &result.cells);
    if record.drive.is_memory {
        cautions.push("the data directory is in memory: no disk was measured".to_owned());
    } else if let Some(doubt) = cells.find_map(|cell| cell.power_loss_doubt.as_ref()) {
        cautions.push(format!("syncs are not shown to survive power loss: {doubt}"));
    }
    for result in &survey.results {
        let name = &result.workload.name;
        cautions.extend(result.status_reason.iter().map(|why| format!("{name} is partial: {why}")));
    }
    cautions
}

/// Whether it is about the errors that the survey's own faults are meant to cause.
fn is_provoked(cell: &Cell, warning: &str) -> bool {
    !cell.is_steady() && Warning::of(warning) == Warning::Refusal
}

/// All cautions, and the runs' other warnings.
pub(super) fn of(survey: &Survey, sections: &[Section]) -> (Vec<String>, Vec<String>) {
    let warnings: BTreeSet<&String> =
        survey.results.iter().flat_map(|result| &result.warnings).collect();
    let (urgent, others): (Vec<String>, _) =
        warnings.into_iter().cloned().partition(|it| Warning::of(it).is_of_machine());
    let mut cautions = grave(survey);
    cautions.extend(disturbances(survey));
    cautions.extend(of_unbroken_runs(survey));
    cautions.extend(of_cpu_time(survey).map(|(loads, words)| format!("at {loads} load, {words}")));
    cautions.extend(of_cells(survey));
    if main_figures(sections).any(|figure| figure.marked) {
        cautions.push("*: that cell has one of the warnings above".to_owned());
    }
    cautions.extend(urgent);
    (cautions, others)
}

pub(super) fn main_figures(sections: &[Section]) -> impl Iterator<Item = Figure> {
    let tables = sections.iter().flat_map(|section| &section.tables).filter(|table| table.is_main);
    tables.flat_map(|table| &table.rows).flat_map(|row| &row.entries).filter_map(Entry::figure)
}

/// The loads whose throughput, tails or verdict were measured with too little CPU time. Stalls do
/// not show that: a run that is flat out has none, and time that is stolen evenly causes few.
fn of_cpu_time(survey: &Survey) -> impl Iterator<Item = (String, &'static str)> {
    const LOADS: [(&str, &[Part]); 4] = [
        ("your", &[Part::Need, Part::OtherModes, Part::Rebuild]),
        ("light", &[Part::LightTails]),
        ("half", &[Part::HalfTails]),
        ("full", &[Part::PeakCached, Part::PeakSynced, Part::Steady]),
    ];
    [STOLEN, THROTTLED].into_iter().filter_map(move |cause| {
        let is_hit = |parts: &[Part]| {
            let mut runs =
                parts.iter().flat_map(|part| survey.cells(*part)).flat_map(|cell| &cell.repeats);
            runs.any(|repeat| cause.level(&repeat.contamination) > 1.0)
        };
        let hit = LOADS.into_iter().filter_map(|(load, parts)| is_hit(parts).then_some(load));
        let hit = Vec::from_iter(hit);
        let is_every = hit == ["light", "half", "full"];
        let loads = if is_every { "every".to_owned() } else { hit.join(" and ") };
        (!hit.is_empty()).then_some((loads, cause.words))
    })
}

/// What disturbed the unbroken runs, which are never set aside.
fn of_unbroken_runs(survey: &Survey) -> Option<String> {
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let runs = cells.filter(|cell| cell.is_unbroken_run()).flat_map(|cell| &cell.repeats);
    let all = Vec::from_iter(runs.map(|repeat| &repeat.contamination));
    let causes = Vec::from_iter(CAUSES.iter().filter_map(|cause| describe(cause, &all)));
    let runs = counted(all.len(), "unbroken run");
    (!causes.is_empty()).then(|| format!("of {runs}, {}", causes.join("; ")))
}

/// How many slices were set aside, and why.
fn disturbances(survey: &Survey) -> Option<String> {
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let mut series: Vec<(Vec<&Value>, bool)> = cells
        .filter(|cell| !cell.is_unbroken_run())
        .map(|cell| {
            (cell.repeats.iter().map(|repeat| &repeat.contamination).collect(), is_flat_out(cell))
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
    for (slices, is_flat_out) in &series {
        let kept = kept(slices.iter().copied(), *is_flat_out);
        set_aside += kept.iter().filter(|is_kept| !**is_kept).count();
        disturbed += slices.iter().filter(|seen| disturbance(seen, *is_flat_out) > 1.0).count();
        all.extend(slices);
    }
    let causes = Vec::from_iter(CAUSES.iter().filter_map(|cause| describe(cause, &all)));
    let still = match disturbed - set_aside {
        0 => String::new(),
        count => format!("; {count} more are disturbed but count, for lack of calm ones"),
    };
    let slices = counted(all.len(), "slice");
    let lead = match (set_aside, disturbed) {
        (0, 0) => format!("all {slices} count, although"),
        _ => format!("{set_aside} of {slices} were set aside{still}:"),
    };
    (!causes.is_empty()).then(|| format!("{lead} {}", causes.join("; ")))
}

/// `other processes used … in 12 (mostly make)`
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

/// Warnings that differ only in their numbers are said once, with the cells that have them.
fn of_cells(survey: &Survey) -> Vec<String> {
    let mut kinds: BTreeMap<String, (&str, BTreeMap<&str, Vec<String>>)> = BTreeMap::new();
    for result in &survey.results {
        let part = result.workload.name.trim_start_matches("survey-");
        for cell in &result.cells {
            let name =
                format!("{} acks={}", mode_label(&cell.factors.durability), cell.factors.acks);
            for warning in cell.warnings.iter().filter(|warning| !is_provoked(cell, warning)) {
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
    let mut by_cells: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (example, parts) in kinds.into_values() {
        let cells = Vec::from_iter(parts.into_iter().map(whose)).join(", ");
        by_cells.entry(cells).or_default().push(example);
    }
    by_cells
        .into_iter()
        .map(|(cells, examples)| format!("{cells}: {}", examples.join("; ")))
        .collect()
}
