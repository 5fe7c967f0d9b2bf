//! Lays out the terminal summary of `isr-cost`: the headline, one table, and the notes that a reader
//! needs to apply them to another cluster. The incidents lead if any was measured.

use super::long_outage::summary as long;
use super::stored::Record;
use super::{headline, short_summary};
use crate::analysis::report::document::{self, Block};
use crate::studies::shared::questions::counted;

const WIDTH: usize = 80;
/// The most lines of the summary. With the line for the HTML report's path, they are 30.
const LINES_MAX: usize = 29;
/// What is done to the summary until it fits, beginning with what matters least. `ackmark report`
/// and the HTML report drop nothing.
const CUTS: [Cut; 7] = [
    Cut::BlankLines,
    Cut::Drop("Benefit"),
    Cut::Drop("Commit"),
    Cut::Drop("Advice"),
    Cut::Disks,
    Cut::Drop("Scaling"),
    Cut::Table,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cut {
    BlankLines,
    /// Drops the line with this label.
    Drop(&'static str),
    /// Counts several disks instead of describing them.
    Disks,
    Table,
}

/// Returns the summary as text of at most 29 lines of 80 columns. If all cuts leave it longer, the
/// least important warnings are counted instead of shown.
pub(crate) fn render(record: &Record) -> String {
    let shortened = |count: usize| text(&with_first_warnings(record, count), &CUTS);
    let whole = (0..=CUTS.len()).map(|count| text(record, &CUTS[..count]));
    let mut texts = whole.chain((1..record.warnings.len()).rev().map(&shortened));
    texts.find(|text| text.lines().count() <= LINES_MAX).unwrap_or_else(|| shortened(1))
}

/// Returns `record` with at most `count` of its warnings, and a line that counts the others.
fn with_first_warnings(record: &Record, count: usize) -> Record {
    let mut record = record.clone();
    let others = record.warnings.len().saturating_sub(count);
    if others > 0 {
        record.warnings.truncate(count);
        record.warnings.push(format!("the report lists {}", counted(others, "more warning")));
    }
    record
}

fn text(record: &Record, cuts: &[Cut]) -> String {
    let blocks = blocks_after(record, cuts);
    match cuts.contains(&Cut::BlankLines) {
        true => document::text(&[Block::group(blocks)], WIDTH),
        false => document::text(&blocks, WIDTH),
    }
}

/// Returns the whole summary, followed by every value of the incidents and of the short measurement.
pub(crate) fn with_every_value(record: &Record) -> String {
    let every_value = short_summary::every_value(record).titled("Every value").into();
    let parts = [
        text(record, &[]),
        document::text(&[incidents_section(record)], document::WIDTH),
        document::text(&[short_section(record)], WIDTH),
        document::text(&[short_summary::curves(record).into(), every_value], document::WIDTH),
    ];
    parts.into_iter().filter(|part| !part.trim().is_empty()).collect::<Vec<_>>().join("\n")
}

/// Returns the headline, the table and the labelled sentences.
pub(super) fn blocks(record: &Record) -> Vec<Block> {
    blocks_after(record, &[])
}

/// Returns a table of all clients for each incident. The section is empty if there was none.
pub(super) fn incidents_section(record: &Record) -> Block {
    let timed = record.incidents.iter().filter(|one| !one.overloaded);
    let tables: Vec<Block> = timed.map(|one| one.table().into()).collect();
    match tables.is_empty() {
        true => Block::group(tables),
        false => Block::section("Each client in each incident", tables),
    }
}

/// Returns the findings of the short measurement, if the incidents have taken their place in the
/// summary. Otherwise the section is empty.
pub(super) fn short_section(record: &Record) -> Block {
    if record.incidents.is_empty() || record.modes.is_empty() {
        return Block::group(Vec::new());
    }
    let blocks = vec![
        Block::paragraph(headline::gate_in_short_outages(record)),
        short_summary::table(record).into(),
        labelled(short_summary::lines(record)),
    ];
    Block::section("The short outages", blocks)
}

fn blocks_after(record: &Record, cuts: &[Cut]) -> Vec<Block> {
    let Record { incidents, plan, .. } = record;
    // The labelled sentences are about the first incident in which the gate closed, if it did.
    let timed = incidents.iter().filter(|one| !one.overloaded);
    let leading = timed.clone().find(|one| one.below_min_isr).or(timed.clone().next());
    let (table, mut lines) = match leading.or(incidents.first()) {
        Some(leading) => {
            let tested = [long::tested(record, leading), short_summary::conditions(record)];
            let lines = vec![
                ("Stall", long::stall(incidents)),
                ("Backlog", long::backlog(record, leading)),
                ("Scaling", long::scaling(record, leading)),
                ("Healthy", joined([headline::in_sync(record), leading.healthy()])),
                ("Advice", leading.advice()),
                ("Tested", joined(tested.into_iter().chain([settings(record)]))),
            ];
            (long::overview(incidents), lines)
        }
        None => (short_summary::table(record), short_summary::lines(record)),
    };
    lines.retain(|line| !cuts.contains(&Cut::Drop(line.0)));
    if cuts.contains(&Cut::Disks) && record.disks.len() > 1 {
        let disks = counted(record.disks.len(), "disk");
        lines.push(("Disk", Some(format!("The nodes used {disks}, which the report describes."))));
    } else {
        lines.extend(record.disks.iter().map(|disk| ("Disk", Some(format!("{disk}.")))));
    }
    lines.extend(record.warnings.iter().map(|warning| ("Warning", Some(warning.clone()))));
    let impossible = plan.impossible().into_iter().filter(|_| incidents.is_empty());
    let notes = impossible.map(str::to_owned).chain(record.notes.iter().cloned());
    lines.push(("Limits", joined(notes.map(Some))));
    let null_test = if plan.null_test { "NULL TEST: both sides kept both rules. " } else { "" };
    let mut blocks = vec![Block::Headline(format!("{null_test}{}", headline::of(record)))];
    blocks.extend((!cuts.contains(&Cut::Table)).then(|| table.into()));
    blocks.push(labelled(lines));
    blocks
}

/// Names each key that the flags set.
pub(super) fn settings(record: &Record) -> Option<String> {
    let pairs = record.plan.settings.iter().map(|(key, value)| format!("{key}={value}"));
    let pairs = pairs.reduce(|first, second| format!("{first}, {second}"))?;
    Some(format!("The flags set {pairs}."))
}

/// A label, and its sentences if there are any.
pub(super) type Line = (&'static str, Option<String>);

fn labelled(lines: Vec<Line>) -> Block {
    let lines = lines.into_iter().filter_map(|(label, text)| Some((label.to_owned(), text?)));
    Block::Labelled(lines.collect())
}

pub(super) fn joined(sentences: impl IntoIterator<Item = Option<String>>) -> Option<String> {
    sentences.into_iter().flatten().reduce(|first, second| format!("{first} {second}"))
}
