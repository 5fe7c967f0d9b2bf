//! Formats a survey's summary for the terminal, and the details that `ackmark report` prints below
//! it.
//!
//! The summary gives the result, what was tested, what limited it and what to do next. Anything
//! else is included only if it would change the user's decision.

mod busy;
mod capacity;
mod decision;
mod delay;
mod doubts;
mod lines;
mod modes;
pub(crate) mod particulars;
mod plain;
mod shares;
mod verdict;

use self::plain::Cut;
use super::questions::{cautions, drive, durability, isr, labelled_runs};
use super::stored::Survey;
use super::summary::{Section, Summary, Table};
use crate::analysis::report::document::{self, Block};
use crate::analysis::report::stalls;
use crate::runtime::measure::environment::OtherWork;

const WIDTH: usize = 80;
pub(crate) const DETAILS_WIDTH: usize = 100;
const STALL_ROWS: usize = 10;
const CAUTIONS_MAX: usize = 3;
/// The most lines of a summary without a verdict. Three more say where the details are.
const PLAIN_LINES_MAX: usize = 27;

/// Returns the summary, with which the HTML report begins too.
pub(crate) fn answer(survey: &Survey, summary: &Summary) -> Vec<Block> {
    answer_without(survey, summary, &cuts(survey, summary))
}

/// Returns what a summary without a verdict leaves to the report, in order to fit its lines. From
/// the part that matters most, each is kept if there is still room for it.
fn cuts(survey: &Survey, summary: &Summary) -> Vec<Cut> {
    let fits = |cuts: &[Cut]| {
        let text = document::text(&answer_without(survey, summary, cuts), WIDTH);
        text.lines().count() <= PLAIN_LINES_MAX
    };
    if summary.verdict.is_some() || fits(&[]) {
        return Vec::new();
    }
    let mut cuts = Cut::IN_ORDER.to_vec();
    for index in (0..cuts.len()).rev() {
        let cut = cuts.remove(index);
        if !fits(&cuts) {
            cuts.insert(index, cut);
        }
    }
    cuts
}

fn answer_without(survey: &Survey, summary: &Summary, cuts: &[Cut]) -> Vec<Block> {
    let (mut blocks, mut lines) = match (&summary.verdict, &survey.record.capacity) {
        (Some(verdict), Some(found)) => capacity::answer(survey, verdict, found),
        (Some(verdict), None) => verdict::answer(survey, verdict),
        (None, _) => plain::answer(survey, &summary.findings, cuts),
    };
    // The disks, their other work and the warnings about syncs qualify what was tested, so they
    // follow the line *Tested*.
    let of_modes = cautions::of_modes(survey).into_iter().map(|warning| warning.brief().to_owned());
    let other_work = survey.record.drive.other_work.iter().map(OtherWork::describe);
    let qualifications = [
        ("Disk", lines::disks(survey).filter(|_| !cuts.contains(&Cut::Disk))),
        ("Busy", plain::folded(lines::stacked(other_work), cuts)),
        ("Syncs", plain::folded(lines::stacked(of_modes), cuts)),
    ];
    let below_tested = (lines.len() - 1).min(1);
    lines.splice(below_tested..below_tested, qualifications);
    let mut cautions = cautions::decisive(survey);
    if cautions.len() > CAUTIONS_MAX {
        let more = cautions.split_off(CAUTIONS_MAX - 1).len();
        cautions.push(format!("{more} more warnings are in the details"));
    }
    // Insert the warnings before the *Next* line, which stays last.
    lines.insert(lines.len() - 1, ("Warning", plain::folded(lines::stacked(cautions), cuts)));
    blocks.push(labelled(lines));
    blocks
}

pub(crate) fn render(survey: &Survey, summary: &Summary) -> String {
    document::text(&answer(survey, summary), WIDTH)
}

/// Yields a report section for each question, with its answers, tables and method.
pub(crate) fn sections(summary: &Summary) -> impl Iterator<Item = Block> {
    let has_content = |section: &&Section| {
        !section.answers.is_empty() || section.tables.iter().any(|table| !table.is_empty())
    };
    summary.sections.iter().filter(has_content).map(|section| {
        let tables = |is_main| section.tables.iter().filter(move |table| table.is_main == is_main);
        let mut body: Vec<_> = section.answers.iter().map(Block::paragraph).collect();
        let tables = tables(true).chain(tables(false));
        body.extend(
            tables
                .filter(|table| !table.is_empty() && !isr::is_superseded(section, table))
                .filter(|table| !durability::is_repetition(table))
                .map(Table::block),
        );
        body.push(Block::note(&section.method));
        Block::section(section.question, body)
    })
}

pub(crate) fn worst_stalls(survey: &Survey) -> Vec<Block> {
    let runs = labelled_runs(survey);
    let runs: Vec<_> = runs.iter().map(|(label, cell)| (label.as_str(), *cell)).collect();
    stalls::blocks(&runs, STALL_ROWS, !survey.record.drive.other_work.is_empty())
}

/// Formats the details that [`render`] leaves out.
pub(crate) fn details(survey: &Survey, summary: &Summary) -> String {
    let mut heading = vec![drive::heading(survey)];
    heading.extend([&summary.host, &summary.setup, &summary.uncertainty].map(String::clone));
    heading.dedup();
    let mut blocks = vec![
        particulars::section(survey, summary),
        Block::group(heading.into_iter().map(Block::note).collect()),
    ];
    blocks.extend(sections(summary));
    blocks.push(Block::section("Stalls", worst_stalls(survey)));
    blocks.push(Block::Warnings(summary.cautions.clone()));
    document::text(&blocks, DETAILS_WIDTH)
}

/// Builds the labelled lines of a summary, skipping the labels that have no text.
fn labelled(items: Vec<(&str, Option<String>)>) -> Block {
    let item =
        |(label, text): (&str, Option<String>)| Some((label.to_owned(), lines::ended(text?)));
    Block::Labelled(items.into_iter().filter_map(item).collect())
}
