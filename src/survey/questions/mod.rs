//! Answers a survey's questions from stored results alone.

pub(super) mod cautions;
mod distance;
pub(super) mod drift;
pub(super) mod drive;
pub(super) mod durability;
pub(super) mod isr;
pub(super) mod preset;
pub(super) mod scale;
pub(super) mod tails;
pub(super) mod throughput;
pub(super) mod verdict;

use super::plan::REPLICAS;
use super::slices::kept;
use super::stored::Survey;
use super::summary::{Section, Summary, number};
use super::workloads::Part;
use crate::config::units::show_size;
use crate::report::origin;
use crate::results::schema::{Cell, Factors, Repeat, Status};

/// A figure in each round.
type Rounds = Vec<Option<f64>>;

pub(crate) fn answer(survey: &Survey) -> Summary {
    let verdict = survey.record.need.as_ref().map(|need| verdict::of(survey, need));
    let mut sections = match &verdict {
        Some(verdict) => vec![verdict::section(survey, verdict), throughput::section(survey)],
        None => vec![
            durability::section(survey),
            throughput::section(survey),
            isr::section(survey),
            scale::section(survey),
        ],
    };
    for section in &mut sections[usize::from(verdict.is_some())..] {
        section.tables.retain(|table| {
            table.rows.iter().flat_map(|row| &row.entries).any(|it| !it.is_missing())
        });
        if section.tables.is_empty() && section.answers.is_empty() {
            let answers =
                vec!["Not measured: the budget was too small, or --only left it out.".into()];
            *section = Section { question: section.question, answers, ..Section::default() };
        }
    }
    let (cautions, warnings) = cautions::of(survey, &sections);
    let place = if is_on_hosts(survey) { "--hosts FILE" } else { "DIR" };
    let no_need =
        format!("For a verdict on your own load: ackmark survey {place} --need 50MB/s --p99 10ms");
    Summary {
        host: survey.results.first().map(origin::host).unwrap_or_else(|| drive::heading(survey)),
        setup: setup(survey),
        uncertainty: uncertainty(&sections),
        sections,
        cautions,
        warnings,
        conclusion: verdict.as_ref().map_or(no_need, verdict::conclusion),
        verdict,
        slowdown: survey.record.drive.slowdown(),
    }
}

/// Whether the brokers ran on other machines than the driver.
fn is_on_hosts(survey: &Survey) -> bool {
    survey.results.first().is_some_and(|result| result.environment["hosts"].is_array())
}

/// The longest round trip between two brokers' hosts, as a clause.
fn distance(survey: &Survey) -> Option<String> {
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let links = crate::results::clocks::merged(cells.flat_map(|cell| &cell.links));
    let between = links.iter().filter(|link| link.from_broker.is_some() && is_on_hosts(survey));
    let ns = between.map(|link| link.round_trip_ns).max()?;
    Some(format!(", round trips of up to {} ms between them", number(ns as f64 / 1e6)))
}

fn setup(survey: &Survey) -> String {
    let (record, plan) = (&survey.record, &survey.record.plan);
    let settings = record.settings.iter().map(|(key, value)| format!(", {key} = {value}"));
    format!(
        "3 brokers of {}{}{}, {}, 3 replicas, min ISR 2, {}, {} records{}",
        counted(plan.shards.into(), "shard"),
        if plan.pin { " (pinned)" } else { "" },
        distance(survey).unwrap_or_default(),
        counted(record.partitions() as usize, "partition"),
        counted(plan.driver_threads.into(), "driver thread"),
        show_size(record.record_bytes().into()),
        settings.collect::<String>(),
    )
}

fn uncertainty(sections: &[Section]) -> String {
    let has = |is_ranged: bool| {
        let mut figures = cautions::main_entries(sections).filter_map(|it| it.estimate());
        figures.any(|it| it.range.is_some() == is_ranged)
    };
    let sentences = [
        (
            true,
            "In brackets: the range in which to expect another survey's figure. A range wider than 3x stands alone.",
        ),
        (false, "(?): the budget was too small to tell the uncertainty."),
    ];
    Vec::from_iter(sentences.into_iter().filter(|it| has(it.0)).map(|it| it.1)).join(" ")
}

fn find(survey: &Survey, part: Part, is_it: impl Fn(&Factors) -> bool) -> Option<&Cell> {
    survey.cells(part).iter().find(|cell| is_it(&cell.factors))
}

fn is_flat_out(cell: &Cell) -> bool {
    cell.factors.load_mode == "max"
}

/// The undisturbed repeats, with their positions.
fn counted_repeats(cell: &Cell) -> impl Iterator<Item = (usize, &Repeat)> {
    let kept = kept(cell.repeats.iter().map(|it| &it.contamination), is_flat_out(cell));
    cell.repeats.iter().enumerate().filter(move |(index, _)| kept[*index])
}

/// A figure of each undisturbed repeat; none where it did not run to its end.
fn rounds(cell: Option<&Cell>, figure: impl Fn(usize, &Repeat) -> Option<f64>) -> Rounds {
    let repeats = cell.into_iter().flat_map(counted_repeats);
    repeats.map(|(at, it)| figure(at, it).filter(|_| it.status == Status::Complete)).collect()
}

fn is_marked(cell: Option<&Cell>) -> bool {
    cell.is_some_and(|cell| !cell.marks().is_empty())
}

/// The rate that was asked of the cells of `part`.
pub(super) fn rate_text(survey: &Survey, part: Part) -> String {
    let rate = survey.cells(part).first().and_then(|cell| cell.rate.asked_per_s);
    rate.map_or("not run".to_owned(), |it| format!("{} MB/s", number(survey.record.megabytes(it))))
}

pub(super) fn mode_label(mode: &str) -> &str {
    match mode {
        "page-cache" => "page cache",
        "direct-dsync" => "O_DIRECT",
        other => other,
    }
}

/// How often the brokers counted `event`, for each log and repeat.
fn per_log(cell: &Cell, event: &str) -> f64 {
    let count = cell.storage.as_ref().and_then(|it| it.counts.get(event)).copied().unwrap_or(0);
    count as f64 / f64::from(REPLICAS * cell.factors.partitions) / cell.repeats.len().max(1) as f64
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
