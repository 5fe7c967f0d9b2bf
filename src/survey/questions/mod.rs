//! Answers the four questions from stored results alone.

mod durability;
mod isr;
mod scale;
mod throughput;

use std::collections::BTreeSet;

use super::estimate::{Estimate, ROUNDS_MIN};
use super::plan::RECORD_BYTES;
use super::stored::Survey;
use super::summary::{Section, Summary, number};
use super::workloads::Part;
use crate::report::origin;
use crate::results::schema::{Cell, Factors, Latency, Repeat, Status};

/// A figure in each round.
type Rounds = Vec<Option<f64>>;

/// A paced cell that achieves less of its rate is overloaded.
const ACHIEVED_MIN: f64 = 0.9;
/// Beginnings of the run warnings that belong on the screen.
const CAUTIONS: [&str; 3] = ["oversubscribed", "virtual machine", "debug build"];

pub(crate) fn answer(survey: &Survey) -> Summary {
    let plan = &survey.record.plan;
    let mut sections = vec![
        durability::section(survey),
        throughput::section(survey),
        isr::section(survey),
        scale::section(survey),
    ];
    for section in &mut sections {
        section.tables.retain(|table| {
            table.rows.iter().flat_map(|row| &row.entries).any(|it| it.estimate().is_some())
        });
        if section.tables.is_empty() && section.answers.is_empty() {
            let answers =
                vec!["Not measured: the budget was too small, or --only left it out.".into()];
            *section = Section { question: section.question, answers, ..Section::default() };
        }
    }
    let warnings: BTreeSet<&String> = survey.results.iter().flat_map(|it| &it.warnings).collect();
    let (urgent, warnings): (Vec<String>, _) = warnings
        .into_iter()
        .cloned()
        .partition(|warning| CAUTIONS.iter().any(|start| warning.starts_with(start)));
    Summary {
        host: survey.results.first().map(origin::host).unwrap_or_default(),
        setup: format!(
            "3 brokers of {}{}, {} partitions, 3 replicas, min ISR 2, {}, 1 KiB records",
            counted(plan.shards.into(), "shard"),
            if plan.pin { " (pinned)" } else { "" },
            plan.partitions(),
            counted(plan.driver_threads.into(), "driver thread"),
        ),
        uncertainty: uncertainty(survey),
        sections,
        cautions: [survey.record.notes.clone(), doubts(survey), urgent].concat(),
        warnings,
    }
}

fn uncertainty(survey: &Survey) -> String {
    let repeated = survey.results.iter().filter(|it| it.workload.name != Part::Steady.name());
    let counts: BTreeSet<usize> =
        repeated.flat_map(|it| &it.cells).map(|cell| cell.repeats.len()).collect();
    let Some((&fewest, &most)) = counts.first().zip(counts.last()) else { return String::new() };
    let from = if fewest < most { format!("{fewest} to ") } else { String::new() };
    let mut text = format!("Medians of {from}{}.", counted(most, "round"));
    if most >= ROUNDS_MIN {
        text += " In brackets: the range in which to expect another survey's figure.";
    }
    if fewest < ROUNDS_MIN {
        text += " (?): the budget was too small to tell the uncertainty.";
    }
    text
}

/// Cells whose figures do not mean what their labels say.
fn doubts(survey: &Survey) -> Vec<String> {
    let mut doubts = Vec::new();
    let mut cells = survey.results.iter().flat_map(|result| &result.cells);
    if let Some(doubt) = cells.find_map(|cell| cell.power_loss_doubt.as_ref()) {
        doubts.push(format!("syncs are not shown to survive power loss: {doubt}"));
    }
    for result in &survey.results {
        let name = &result.workload.name;
        doubts.extend(result.status_reason.iter().map(|why| format!("{name} is partial: {why}")));
    }
    for part in [Part::Light, Part::Half, Part::Gate, Part::NoWait, Part::Partitions] {
        let is_overloaded = |cell: &&Cell| {
            let share = rounds(Some(cell), |it| Some(it.achieved_per_s / cell.rate.asked_per_s?));
            Estimate::of(&share).is_some_and(|share| share.median < ACHIEVED_MIN)
        };
        let names: Vec<&str> =
            survey.cells(part).iter().filter(is_overloaded).map(|it| it.name.as_str()).collect();
        if !names.is_empty() {
            let (part, names) = (part.name(), names.join(", "));
            doubts.push(format!("overloaded, so latency grows with time, in {part}: {names}"));
        }
    }
    doubts
}

fn find(survey: &Survey, part: Part, is_it: impl Fn(&Factors) -> bool) -> Option<&Cell> {
    survey.cells(part).iter().find(|cell| is_it(&cell.factors))
}

fn rounds(cell: Option<&Cell>, figure: impl Fn(&Repeat) -> Option<f64>) -> Rounds {
    let repeats = cell.into_iter().flat_map(|cell| &cell.repeats);
    repeats.map(|it| figure(it).filter(|_| it.status == Status::Complete)).collect()
}

fn percentile_ms(latency: &Latency, name: &str) -> Option<f64> {
    latency.percentiles_ns.get(name).map(|ns| *ns as f64 / 1e6)
}

fn megabytes(records: f64) -> f64 {
    records * RECORD_BYTES / 1e6
}

fn rate_text(records_per_s: u32) -> String {
    format!("{} MB/s", number(megabytes(records_per_s.into())))
}

fn mode_label(mode: &str) -> &str {
    match mode {
        "page-cache" => "page cache",
        "direct-dsync" => "O_DIRECT",
        other => other,
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
