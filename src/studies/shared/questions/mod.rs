//! Answers a survey's questions in sentences and tables, from its findings.

pub(crate) mod capacity;
pub(crate) mod cautions;
pub(crate) mod command;
pub(crate) mod drive;
pub(crate) mod earlier;
pub(crate) mod preset;
pub(crate) mod reasons;
pub(crate) mod rolls;
pub(crate) mod system;
pub(crate) mod verdict;

use super::figure::Figure;
use super::findings;
use super::need::Need;
use super::stored::Survey;
use super::summary::{Section, Summary, number};
use super::workloads::Part;
use crate::analysis::report::origin;
pub(crate) use crate::analysis::report::words::counted;
use crate::analysis::results::schema::Cell;
use crate::config::units::show_size;
use crate::studies::survey::findings::Findings;
use crate::studies::survey::{summary, tables};

pub(crate) fn answer(survey: &Survey) -> Summary {
    let record = &survey.record;
    let slowdown = record.drive.slowdown();
    let own = match (&record.need, Findings::of(survey)) {
        (Some(need), _) => of_verdict(survey, need),
        (None, Some(findings)) => Summary {
            setup: format!("{}: {}", brokers(survey), summary::load(survey, &findings)),
            sections: tables::sections(survey, &findings),
            conclusion: summary::decision(&findings),
            findings: Some(findings),
            ..Summary::default()
        },
        (None, None) => return Summary { slowdown, ..record.summary.restored() },
    };
    let (cautions, warnings) = cautions::of(survey, &own.sections);
    let host = match survey.results.first() {
        Some(result) if record.cluster.is_none() => origin::host(result),
        _ => drive::heading(survey),
    };
    Summary { host, uncertainty: uncertainty(&own), cautions, warnings, slowdown, ..own }
}

fn of_verdict(survey: &Survey, need: &Need) -> Summary {
    let record = &survey.record;
    let verdict = findings::verdict::of(survey, need);
    let mut section = verdict::section(survey, &verdict);
    // A survey that was joined from shares has the stored answers of only one of them.
    let is_joined = !record.shares().is_empty();
    let stored = if is_joined { None } else { record.summary.complete(&mut section) };
    let speeds = drive::speeds(record).map(|speeds| format!("The disk alone {speeds}."));
    let of_disk = stored.unwrap_or_else(|| Section {
        question: "How fast is the disk without brokers?".into(),
        answers: speeds.into_iter().collect(),
        ..Section::default()
    });
    Summary {
        setup: setup(survey),
        sections: vec![section, of_disk],
        conclusion: match &record.capacity {
            Some(found) => capacity::conclusion(found, &verdict.waived()),
            None => verdict::conclusion(&verdict),
        },
        verdict: Some(verdict),
        ..Summary::default()
    }
}

/// Returns a clause on the longest round trip between two brokers' hosts.
fn distance(survey: &Survey) -> Option<String> {
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let links = crate::analysis::results::clocks::merged(cells.flat_map(|cell| &cell.links));
    let between = links.iter().filter(|link| link.from_broker.is_some() && survey.is_on_hosts());
    let ns = between.map(|link| link.round_trip_ns).max()?;
    Some(format!(", round trips of up to {} ms between them", number(ns as f64 / 1e6)))
}

fn setup(survey: &Survey) -> String {
    let record = &survey.record;
    let records = format!("{} records", show_size(record.record_bytes().into()));
    if !record.profile().has_own_brokers {
        let clauses = [
            Some(system::name(record)),
            crate::studies::drive::cluster::topic(survey),
            system::producers(survey),
            Some(records + &settings(survey)),
        ];
        return clauses.into_iter().flatten().collect::<Vec<_>>().join("; ");
    }
    let partitions = counted(record.partitions() as usize, "partition");
    let producers = system::producers(survey).map(|words| format!("; {words}"));
    format!("{}, {partitions}, {records}{}", brokers(survey), producers.unwrap_or_default())
}

/// Describes ackmark's own brokers and load generator, with the user's settings.
fn brokers(survey: &Survey) -> String {
    let plan = &survey.record.plan;
    format!(
        "3 brokers of {}{}{}, 3 replicas, min ISR 2, {}{}",
        counted(plan.shards.into(), "shard"),
        if plan.pin { " (pinned)" } else { "" },
        distance(survey).unwrap_or_default(),
        counted(plan.driver_threads.into(), "load generator thread"),
        settings(survey),
    )
}

fn settings(survey: &Survey) -> String {
    survey.record.settings.iter().map(|(key, value)| format!(", {key} = {value}")).collect()
}

fn uncertainty(summary: &Summary) -> String {
    let figures: Vec<_> = cautions::main_figures(&summary.sections).collect();
    let has =
        |is_ranged: bool| figures.iter().any(|figure| figure.estimate.range.is_some() == is_ranged);
    let ranges = [
        has(true).then_some(match summary.findings {
            Some(_) => "In brackets: 95 % intervals",
            None => "In brackets: the range in which to expect the same value in another survey",
        }),
        has(false).then_some("(?): the budget was too small to tell the uncertainty"),
    ];
    let sentences = ranges.into_iter().flatten().chain(Figure::legend(&figures));
    sentences.map(|sentence| format!("{sentence}.")).collect::<Vec<_>>().join(" ")
}

/// Returns whether `cell` is a long continuous run at a fixed rate.
pub(crate) fn is_long_run(cell: &Cell) -> bool {
    cell.is_unbroken_run() && cell.factors.load_mode != "max"
}

/// Returns every long continuous run at a fixed rate, with a label.
pub(crate) fn labelled_runs(survey: &Survey) -> Vec<(String, &Cell)> {
    let record = &survey.record;
    let parts = [Part::Need, Part::Again, Part::Control, Part::Fast, Part::Lowered];
    let mut runs = Vec::new();
    for result in &survey.results {
        let name = result.workload.name.as_str();
        let rank = parts.iter().position(|part| part.name_in(record) == name);
        for cell in result.cells.iter().filter(|cell| is_long_run(cell)) {
            let mode = &cell.factors.durability;
            let label = match rank {
                Some(rank) => system::label(record, parts[rank], mode),
                // Only an earlier release ran other workloads.
                None => format!("{} ({})", mode_label(mode), name.trim_start_matches("survey-")),
            };
            let label = format!("{label}, acks={}", cell.factors.acks);
            runs.push((rank.unwrap_or(parts.len()), (label, cell)));
        }
    }
    runs.sort_by_key(|(rank, _)| *rank);
    runs.into_iter().map(|(_, run)| run).collect()
}

pub(crate) fn mode_label(mode: &str) -> &str {
    match mode {
        "page-cache" => "page cache",
        "direct-dsync" => "O_DIRECT",
        other => other,
    }
}
