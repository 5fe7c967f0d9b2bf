//! Formats a survey's summary for the terminal, and the details that `ackmark report` prints below
//! it.
//!
//! The summary gives the result, what was tested, what limited it and what to do next. Anything
//! else is included only if it would change the user's decision.

pub(crate) mod busy;
mod capacity;
mod delay;
pub(crate) mod lines;
pub(crate) mod particulars;
mod shares;
mod verdict;

use self::lines::Line;
use super::questions::{cautions, drive, labelled_runs};
use super::stored::Survey;
use super::summary::{Section, Summary, Table};
use crate::analysis::report::document::{self, Block};
use crate::analysis::report::stalls;
use crate::runtime::measure::environment::OtherWork;
use crate::studies::survey::summary as staircase;

const WIDTH: usize = 80;
pub(crate) const DETAILS_WIDTH: usize = 100;
const STALL_ROWS: usize = 10;
const CAUTIONS_MAX: usize = 3;
/// The most lines of a summary without a verdict. Three more say where the details are.
const PLAIN_LINES_MAX: usize = 27;
/// What is done to such a summary until it fits, beginning with what matters least.
const CUTS: [Cut; 16] = [
    Cut::Drop("CPUs"),
    Cut::Drop("Untested"),
    Cut::Drop("Network"),
    Cut::Drop("Disk"),
    Cut::Drop("Drive"),
    Cut::Drop("Unusual"),
    Cut::Fold("Slow"),
    Cut::Fold("Busy"),
    Cut::Fold("Warning"),
    Cut::Fold("Syncs"),
    Cut::Evidence,
    Cut::Table,
    Cut::Drop("Next"),
    Cut::Drop("Burst"),
    Cut::Drop("Slow"),
    Cut::Drop("Limit"),
];
const EARLIER: &str = "An earlier release measured this survey. Its answers and tables follow as \
                       they were stored.";

/// A way to shorten the summary's line with a given label.
#[derive(Clone, Copy, Debug)]
enum Cut {
    Drop(&'static str),
    /// Keeps only the first of the line's warnings.
    Fold(&'static str),
    /// Keeps only the name of the limit.
    Evidence,
    /// Leaves out the table above the lines, whose values are in the details.
    Table,
}

impl Cut {
    fn apply(self, (label, text): &mut Line) {
        let Some(whole) = text.as_deref() else { return };
        *text = match (self, whole.split_once('\n')) {
            (Cut::Drop(own), _) if own == *label => None,
            (Cut::Fold(own), Some((first, _))) if own == *label => {
                Some(format!("{first} More are in the details"))
            }
            (Cut::Evidence, _) if *label == "Limit" => Some(lines::split_limit(whole).0.to_owned()),
            _ => return,
        };
    }
}

/// Returns the whole summary, with which the HTML report begins.
pub(crate) fn answer(survey: &Survey, summary: &Summary) -> Vec<Block> {
    let (mut blocks, lines) = parts(survey, summary);
    blocks.push(labelled(lines));
    blocks
}

/// Returns the summary for the terminal, and the whole lines that were cut to make it fit.
fn fitted(survey: &Survey, summary: &Summary) -> (String, Vec<Line>) {
    let (mut blocks, whole) = parts(survey, summary);
    let mut shown = whole.clone();
    let mut cuts = CUTS.into_iter().filter(|_| summary.verdict.is_none());
    loop {
        blocks.push(labelled(shown.clone()));
        let text = document::text(&blocks, WIDTH);
        let Some(cut) = cuts.next().filter(|_| text.lines().count() > PLAIN_LINES_MAX) else {
            return (text, whole.into_iter().filter(|line| !shown.contains(line)).collect());
        };
        shown.iter_mut().for_each(|line| cut.apply(line));
        blocks.pop();
        blocks.retain(|block| !matches!((cut, block), (Cut::Table, Block::Table(_))));
    }
}

/// Returns the opening of the summary, and the labelled lines below it.
fn parts(survey: &Survey, summary: &Summary) -> (Vec<Block>, Vec<Line>) {
    let (blocks, mut lines) = match (&summary.verdict, &survey.record.capacity, &summary.findings) {
        (Some(verdict), Some(found), _) => capacity::answer(survey, verdict, found),
        (Some(verdict), None, _) => verdict::answer(survey, verdict),
        (None, _, Some(findings)) => staircase::answer(survey, findings),
        (None, _, None) => of_earlier_survey(survey),
    };
    // The disks, their other work and the warnings about syncs qualify what was tested, so they
    // follow the line *Tested*.
    let of_modes = cautions::of_modes(survey).into_iter().map(|warning| warning.brief().to_owned());
    let other_work = survey.record.drive.other_work.iter().map(OtherWork::describe);
    let qualifications = [
        ("Disk", lines::disks(survey)),
        ("Busy", lines::stacked(other_work)),
        ("Syncs", lines::stacked(of_modes)),
    ];
    let below_tested = (lines.len() - 1).min(1);
    lines.splice(below_tested..below_tested, qualifications);
    let mut cautions = cautions::decisive(survey);
    if cautions.len() > CAUTIONS_MAX {
        let more = cautions.split_off(CAUTIONS_MAX - 1).len();
        cautions.push(format!("{more} more warnings are in the details"));
    }
    // Insert the warnings before the *Next* line, which stays last.
    lines.insert(lines.len() - 1, ("Warning", lines::stacked(cautions)));
    (blocks, lines)
}

fn of_earlier_survey(survey: &Survey) -> (Vec<Block>, Vec<Line>) {
    let all = vec![
        ("Tested", Some(lines::brokers(survey))),
        ("Slow", drive::slow_drives(&survey.record)),
        lines::burst(survey, None),
        lines::unusual(survey),
        ("Untested", lines::untested_flushes(survey)),
        ("Next", Some("for latency against throughput, run the survey again".to_owned())),
    ];
    (vec![Block::Headline(EARLIER.to_owned())], all)
}

pub(crate) fn render(survey: &Survey, summary: &Summary) -> String {
    fitted(survey, summary).0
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
        body.extend(tables.filter(|table| !table.is_empty()).map(Table::block));
        body.push(Block::note(&section.method));
        Block::section(&section.question, body)
    })
}

pub(crate) fn worst_stalls(survey: &Survey) -> Vec<Block> {
    let runs = labelled_runs(survey);
    if runs.is_empty() {
        return Vec::new();
    }
    let runs: Vec<_> = runs.iter().map(|(label, cell)| (label.as_str(), *cell)).collect();
    stalls::blocks(&runs, STALL_ROWS, !survey.record.drive.other_work.is_empty())
}

/// Formats the details that [`render`] leaves out.
pub(crate) fn details(survey: &Survey, summary: &Summary) -> String {
    let mut heading = vec![drive::heading(survey)];
    heading.extend([&summary.host, &summary.setup, &summary.uncertainty].map(String::clone));
    heading.dedup();
    let mut blocks = vec![
        labelled(fitted(survey, summary).1),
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
