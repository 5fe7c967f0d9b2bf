//! A survey on one screen, and the details that `ackmark report` prints below it.

mod capacity;
mod plain;
mod verdict;

use super::questions::{cautions, drive, isr, labelled_runs};
use super::rolls::Rolls;
use super::stored::Survey;
use super::summary::{Section, Summary, Table, number};
use super::warning::Warning;
use crate::analysis::report::document::{self, Block};
use crate::analysis::report::stalls;
use crate::config::units::show_size;

const WIDTH: usize = 80;
/// The command adds a line that names the page.
const LINES_MAX: usize = 24;
pub(super) const DETAILS_WIDTH: usize = 100;
const STALL_ROWS: usize = 10;

/// The findings, with which the page begins too, less the `dropped` lines that matter least.
pub(super) fn findings(survey: &Survey, summary: &Summary, dropped: usize) -> Vec<Block> {
    match (&summary.verdict, &survey.record.capacity) {
        (Some(verdict), Some(found)) => {
            capacity::findings(survey, summary, (verdict, found), dropped)
        }
        (Some(verdict), None) => verdict::findings(survey, summary, verdict, dropped),
        (None, _) => plain::findings(survey, &summary.findings, dropped),
    }
}

/// The findings, and as many cautions as fit below them.
pub(crate) fn render(survey: &Survey, summary: &Summary) -> String {
    let cautions = cautions::urgent(survey);
    let heading = document::hanging("", &drive::heading(survey), WIDTH);
    let top =
        |dropped| heading.clone() + &document::text(&findings(survey, summary, dropped), WIDTH);
    // One line is kept for the first caution, and one for the count of the others.
    let fits = |top: &String| top.lines().count() + cautions.len().min(2) <= LINES_MAX;
    let most = verdict::Rank::Essential as usize;
    let top = (0..most).map(top).find(fits).unwrap_or_else(|| top(most));
    let with_cautions = |count: usize| {
        let mut shown = cautions[..count].to_vec();
        let more = cautions.len() - count;
        shown.extend((more > 0).then(|| format!("{more} more on the page")));
        top.clone() + &document::text(&[Block::Warnings(shown)], WIDTH)
    };
    let mut screens = (1..=cautions.len()).rev().map(with_cautions);
    let least = cautions.first().is_some_and(|first| Warning::of(first) == Warning::EndedEarly);
    screens
        .find(|screen| screen.lines().count() <= LINES_MAX)
        .unwrap_or_else(|| with_cautions(least.into()))
}

/// Every answer with its tables and method.
pub(super) fn sections(summary: &Summary) -> impl Iterator<Item = Block> {
    let has_content = |section: &&Section| {
        !section.answers.is_empty() || section.tables.iter().any(|table| !table.is_empty())
    };
    summary.sections.iter().filter(has_content).map(|section| {
        let tables = |is_main| section.tables.iter().filter(move |table| table.is_main == is_main);
        let mut body = Vec::from_iter(section.answers.iter().map(Block::paragraph));
        let tables = tables(true).chain(tables(false));
        body.extend(
            tables
                .filter(|table| !table.is_empty() && !isr::is_superseded(section, table))
                .map(Table::block),
        );
        body.push(Block::note(&section.method));
        Block::section(section.question, body)
    })
}

pub(super) fn worst_stalls(survey: &Survey) -> Vec<Block> {
    let runs = labelled_runs(survey);
    let runs = Vec::from_iter(runs.iter().map(|(label, cell)| (label.as_str(), *cell)));
    stalls::blocks(&runs, STALL_ROWS)
}

/// What [`render`] leaves out.
pub(crate) fn details(survey: &Survey, summary: &Summary) -> String {
    let heading = [&summary.host, &summary.setup, &summary.uncertainty];
    let mut blocks = vec![Block::group(heading.map(Block::note).into())];
    blocks.extend(sections(summary));
    blocks.push(Block::section("Stalls", worst_stalls(survey)));
    blocks.push(Block::Warnings(summary.cautions.clone()));
    document::text(&blocks, DETAILS_WIDTH)
}

/// The sentences that there are, each beside its label.
fn labelled(items: Vec<(&str, Option<String>)>) -> Block {
    let item = |(label, text): (&str, Option<String>)| Some((label.to_owned(), text? + "."));
    Block::Labelled(items.into_iter().filter_map(item).collect())
}

/// What a drive that kept its speed may still do.
fn untested(survey: &Survey) -> Option<String> {
    let record = &survey.record;
    let written = drive::gigabytes(record, record.drive.probes.last()?.written_bytes);
    let is_open = !record.drive.is_memory && record.drive.slowdown().is_none();
    is_open.then(|| format!("a write cache or burst credits beyond {written} GB"))
}

/// What is known of rolls that were not measured at their true size.
fn unmeasured_rolls(rolls: &Rolls) -> Option<String> {
    let why = match rolls.is_shrunken() {
        true => format!("segments scaled down to {}", show_size(rolls.segment_bytes)),
        false if rolls.has_begun() => "partly met".to_owned(),
        false => "not met".to_owned(),
    };
    let [hold_ms, period_s] = [1e3 * rolls.unmeasured_hold_s()?, rolls.period_s].map(number);
    Some(format!("{why}; may hold writes up to {hold_ms} ms every {period_s} s"))
}
