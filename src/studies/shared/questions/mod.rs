//! Answers a survey's questions in sentences and tables, from its findings.

pub(crate) mod capacity;
pub(crate) mod cautions;
pub(crate) mod command;
mod distance;
pub(crate) mod drive;
pub(crate) mod durability;
pub(crate) mod isr;
pub(crate) mod maxima;
pub(crate) mod preset;
pub(crate) mod reasons;
pub(crate) mod rolls;
mod scale;
pub(crate) mod system;
pub(crate) mod throughput;
pub(crate) mod verdict;

use super::figure::Figure;
use super::findings::{self, Findings};
use super::stored::Survey;
use super::summary::{Section, Summary, number};
use super::workloads::Part;
use crate::analysis::report::origin;
pub(crate) use crate::analysis::report::words::counted;
use crate::analysis::results::schema::Cell;
use crate::config::units::duration_from_str;
use crate::config::units::show_size;

pub(crate) fn answer(survey: &Survey) -> Summary {
    let findings = Findings::of(survey);
    let verdict =
        survey.record.need.as_ref().map(|need| findings::verdict::of(survey, &findings, need));
    let throughput = throughput::section(&survey.record, &findings);
    let sections = match &verdict {
        // Keep empty tables, so that scripts find the same ones in every verdict, with nulls where
        // nothing was measured.
        Some(verdict) => vec![verdict::section(survey, verdict), throughput],
        None => [
            durability::section(survey, &findings),
            throughput,
            isr::section(survey, &findings.outages),
            scale::section(survey, &findings),
        ]
        .map(without_empty_tables)
        .into(),
    };
    let (cautions, warnings) = cautions::of(survey, &sections);
    let place = if survey.is_on_hosts() { "--hosts FILE" } else { "DIR" };
    let no_need =
        format!("For a verdict on your own load: ackmark survey {place} --need 50MB/s --p99 10ms");
    Summary {
        host: match survey.results.first() {
            Some(result) if survey.record.cluster.is_none() => origin::host(result),
            _ => drive::heading(survey),
        },
        setup: setup(survey),
        uncertainty: uncertainty(&sections),
        sections,
        cautions,
        warnings,
        conclusion: match &survey.record.capacity {
            Some(found) => capacity::conclusion(
                found,
                &verdict.as_ref().map(findings::verdict::Verdict::waived).unwrap_or_default(),
            ),
            None => verdict.as_ref().map_or(no_need, verdict::conclusion),
        },
        verdict,
        slowdown: survey.record.drive.slowdown(),
        findings,
    }
}

fn without_empty_tables(mut section: Section) -> Section {
    section.tables.retain(|table| !table.is_empty());
    if section.tables.is_empty() && section.answers.is_empty() {
        let answers = vec!["Not measured: the budget was too small, or --only left it out.".into()];
        return Section { question: section.question, answers, ..Section::default() };
    }
    section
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
    let plan = &survey.record.plan;
    let settings = record.settings.iter().map(|(key, value)| format!(", {key} = {value}"));
    if !record.profile().has_own_brokers {
        let records = format!(
            "{} records{}",
            show_size(record.record_bytes().into()),
            settings.collect::<String>()
        );
        let clauses = [
            Some(system::name(record)),
            crate::studies::drive::cluster::topic(survey),
            system::producers(survey),
            Some(records),
        ];
        return clauses.into_iter().flatten().collect::<Vec<_>>().join("; ");
    }
    format!(
        "3 brokers of {}{}{}, {}, 3 replicas, min ISR 2, {}, {} records{}{}",
        counted(plan.shards.into(), "shard"),
        if plan.pin { " (pinned)" } else { "" },
        distance(survey).unwrap_or_default(),
        counted(record.partitions() as usize, "partition"),
        counted(plan.driver_threads.into(), "load generator thread"),
        show_size(record.record_bytes().into()),
        settings.collect::<String>(),
        system::producers(survey).map(|words| format!("; {words}")).unwrap_or_default(),
    )
}

fn uncertainty(sections: &[Section]) -> String {
    let figures: Vec<_> = cautions::main_figures(sections).collect();
    let has =
        |is_ranged: bool| figures.iter().any(|figure| figure.estimate.range.is_some() == is_ranged);
    let ranges = [
        has(true).then_some(
            "In brackets: the range in which to expect the same value in another survey",
        ),
        has(false).then_some("(?): the budget was too small to tell the uncertainty"),
    ];
    let sentences = ranges.into_iter().flatten().chain(Figure::legend(&figures));
    sentences.map(|sentence| format!("{sentence}.")).collect::<Vec<_>>().join(" ")
}

/// Returns every long continuous run at a fixed rate, with a label.
pub(crate) fn labelled_runs(survey: &Survey) -> Vec<(String, &Cell)> {
    let runs = findings::stalls::runs(survey).map(|(part, cell)| {
        let load = if part == Part::LightTails { ", light" } else { "" };
        (
            format!(
                "{}, acks={}{load}",
                system::label(&survey.record, part, &cell.factors.durability),
                cell.factors.acks
            ),
            cell,
        )
    });
    runs.collect()
}

/// Formats the rate that the workload `part` was asked to send, in MB/s.
pub(crate) fn rate_text(survey: &Survey, part: Part) -> String {
    let rate = survey.cells(part).first().and_then(|cell| cell.rate.asked_per_s);
    rate.map_or("not run".to_owned(), |rate| {
        format!("{} MB/s", number(survey.record.megabytes(rate)))
    })
}

pub(crate) fn mode_label(mode: &str) -> &str {
    match mode {
        "page-cache" => "page cache",
        "direct-dsync" => "O_DIRECT",
        other => other,
    }
}

/// Formats the linger of the loads at half and three quarters of the maximum throughput, as in `6
/// ms`. Returns `None` if those loads were not measured or had no linger.
pub(crate) fn loaded_linger(survey: &Survey) -> Option<String> {
    let result = survey.result(Part::Half).or(survey.result(Part::Heavy))?;
    let linger = duration_from_str(result.workload.load.get("linger")?.as_str()?).ok()?;
    (!linger.is_zero()).then(|| format!("{} ms", linger.as_micros() as f64 / 1e3))
}
