//! What a reader must know before believing the figures: the disturbances, why a figure is too
//! noisy, and every warning of a cell.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::durability::{Series, Writer};
use super::{counted, is_flat_out, mode_label};
use crate::survey::estimate::ROUNDS_ENOUGH;
use crate::survey::slices::{CAUSES, Cause, disturbance, kept};
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Section, TOO_NOISY};
use crate::survey::workloads::{MODES, Part};

/// Beginnings of the run warnings that belong on the screen.
const URGENT: [&str; 4] = ["oversubscribed", "virtual machine", "debug build", "a control group"];

/// Those for the screen, and the runs' other warnings.
pub(super) fn of(survey: &Survey, sections: &[Section]) -> (Vec<String>, Vec<String>) {
    let warnings: BTreeSet<&String> = survey.results.iter().flat_map(|it| &it.warnings).collect();
    let (urgent, others): (Vec<String>, _) = warnings
        .into_iter()
        .cloned()
        .partition(|warning| URGENT.iter().any(|start| warning.starts_with(start)));
    let mut cautions = survey.record.notes.clone();
    let disturbed = disturbances(survey);
    let noise = noise(survey, sections, disturbed.is_some());
    cautions.extend(disturbed.into_iter().chain(noise));
    let mut cells = survey.results.iter().flat_map(|result| &result.cells);
    if let Some(doubt) = cells.find_map(|cell| cell.power_loss_doubt.as_ref()) {
        cautions.push(format!("syncs are not shown to survive power loss: {doubt}"));
    }
    for result in &survey.results {
        let name = &result.workload.name;
        cautions.extend(result.status_reason.iter().map(|why| format!("{name} is partial: {why}")));
    }
    cautions.extend(of_cells(survey));
    if on_screen(sections).any(|(_, entry)| entry.is_marked()) {
        cautions.push("*: that cell has one of the warnings above".to_owned());
    }
    cautions.extend(urgent);
    (cautions, others)
}

/// Each entry with its column.
pub(super) fn on_screen(sections: &[Section]) -> impl Iterator<Item = (&str, &Entry)> {
    let tables = sections.iter().flat_map(|it| &it.tables).filter(|it| it.on_screen);
    tables.flat_map(|table| {
        table.rows.iter().flat_map(|row| table.columns.iter().copied().zip(&row.entries))
    })
}

/// How many slices were set aside, and why.
fn disturbances(survey: &Survey) -> Option<String> {
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let mut series: Vec<(Vec<&Value>, bool)> = cells
        .map(|cell| (cell.repeats.iter().map(|it| &it.contamination).collect(), is_flat_out(cell)))
        .collect();
    for (slices, mode) in survey.record.bare.values().flat_map(|it| MODES.map(|mode| (it, mode))) {
        let own = slices.iter().filter(|it| it.durability == mode);
        series.push((own.map(|it| &it.contamination).collect(), false));
    }
    let (mut all, mut set_aside, mut disturbed) = (Vec::new(), 0, 0);
    for (slices, is_flat_out) in &series {
        let kept = kept(slices.iter().copied(), *is_flat_out);
        set_aside += kept.iter().filter(|is_kept| !**is_kept).count();
        disturbed += slices.iter().filter(|it| disturbance(it, *is_flat_out) > 1.0).count();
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
    let hit = Vec::from_iter(slices.iter().filter(|it| cause.level(it) > 1.0));
    let mut culprits: BTreeMap<&str, usize> = BTreeMap::new();
    for name in hit.iter().filter_map(|it| it[cause.culprit?].as_str()) {
        *culprits.entry(name).or_default() += 1;
    }
    let culprit = culprits.into_iter().max_by_key(|(_, count)| *count);
    let culprit = culprit.map(|(name, _)| format!(" (mostly `{name}`)")).unwrap_or_default();
    (!hit.is_empty()).then(|| format!("{} in {}{culprit}", cause.words, hit.len()))
}

/// Why the figures on the screen that are too noisy are so.
fn noise(survey: &Survey, sections: &[Section], is_disturbed: bool) -> Option<String> {
    let bare_has_stalls = [Part::Light, Part::Half].into_iter().any(|part| {
        let p99 = |mode: &&str| Series::of(survey, part, mode, Writer::Bare).p99();
        MODES.iter().filter_map(p99).any(|it| it.is_too_noisy())
    });
    let cause = |(column, entry): (&str, &Entry)| {
        let estimate = entry.estimate().filter(|it| it.is_too_noisy())?;
        Some(match (estimate.rounds < ROUNDS_ENOUGH, column.contains("p99"), bare_has_stalls) {
            (true, ..) => "it has few slices",
            (_, true, true) => {
                "a few stalls of the disk or host, which the bare writer has too, set a p99"
            }
            (_, true, false) => "a few stalls set a p99",
            (_, false, _) if is_disturbed => "the host was disturbed",
            (_, false, _) => "the slices differ that much on a calm host",
        })
    };
    let causes = Vec::from_iter(on_screen(sections).filter_map(cause).collect::<BTreeSet<_>>());
    (!causes.is_empty()).then(|| {
        let causes = causes.join(", or ");
        format!("{TOO_NOISY}: the range is wider than 3x, because {causes}. Raise --budget.")
    })
}

/// Warnings that differ only in their numbers are said once, with the cells that have them.
fn of_cells(survey: &Survey) -> Vec<String> {
    let mut kinds: BTreeMap<String, (&str, BTreeMap<&str, Vec<String>>)> = BTreeMap::new();
    for result in &survey.results {
        let part = result.workload.name.trim_start_matches("survey-");
        for cell in &result.cells {
            let name =
                format!("{} acks={}", mode_label(&cell.factors.durability), cell.factors.acks);
            for warning in &cell.warnings {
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
