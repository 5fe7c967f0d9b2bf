//! Lays out the terminal summary of `isr-cost`: the headline, one table, and the notes that a reader
//! needs to apply them to another cluster. The incidents lead if any was measured.

use super::long_outage::{self, stored::LongOutage};
use super::stored::Record;
use super::{headline, short_summary};
use crate::analysis::report::document::{self, Block};
use crate::studies::shared::questions::counted;

const WIDTH: usize = 80;
/// The most lines of the summary. With the line for the HTML report's path, they are 30.
const LINES_MAX: usize = 29;

/// How much is dropped from the summary so that it fits. Each variant also drops what the earlier
/// ones do. `ackmark report` and the HTML report drop nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cut {
    Nothing,
    /// The blank line below the table is dropped.
    SecondBlankLine,
    BothBlankLines,
    /// The least important row of the short outages' table is dropped.
    OneRow,
    /// The advice on what to do next is dropped.
    Advice,
    /// Several disks are counted instead of described.
    Disks,
    /// The general explanations are dropped.
    Explanations,
    /// The whole table is dropped, which only many warnings make necessary.
    Table,
}

/// Returns the summary as text of at most 29 lines of 80 columns. If every [`Cut`] leaves it longer,
/// the least important warnings are counted instead of shown.
pub(crate) fn render(record: &Record) -> String {
    let cuts = [
        Cut::Nothing,
        Cut::SecondBlankLine,
        Cut::BothBlankLines,
        Cut::OneRow,
        Cut::Advice,
        Cut::Disks,
        Cut::Explanations,
        Cut::Table,
    ];
    let shortened = |count: usize| text(&with_first_warnings(record, count), Cut::Table);
    let whole = cuts.into_iter().map(|cut| text(record, cut));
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

fn text(record: &Record, cut: Cut) -> String {
    let mut blocks = blocks_after(record, cut);
    let joined = match cut {
        Cut::Nothing => Vec::new(),
        Cut::SecondBlankLine => blocks.split_off(1),
        _ => blocks.split_off(0),
    };
    blocks.push(Block::group(joined));
    document::text(&blocks, WIDTH)
}

/// Returns the whole summary, followed by every value of the incidents and of the short measurement.
pub(crate) fn with_every_value(record: &Record) -> String {
    let every_value = short_summary::every_value(record).titled("Every value").into();
    let parts = [
        text(record, Cut::Nothing),
        document::text(&[incidents_section(record)], document::WIDTH),
        document::text(&[short_section(record)], WIDTH),
        document::text(&[every_value], document::WIDTH),
    ];
    parts.into_iter().filter(|part| !part.trim().is_empty()).collect::<Vec<_>>().join("\n")
}

/// Returns the headline, the table and the labelled sentences.
pub(super) fn blocks(record: &Record) -> Vec<Block> {
    blocks_after(record, Cut::Nothing)
}

/// Returns a table of all clients for each incident. The section is empty if there was none.
pub(super) fn incidents_section(record: &Record) -> Block {
    let timed = record.incidents.iter().filter(|long| !long.overloaded);
    let tables: Vec<Block> = timed.map(|long| long.table().into()).collect();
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
        Block::paragraph(headline::of(record)),
        short_summary::table(record, Cut::Nothing).into(),
        labelled(short_summary::details(record)),
    ];
    Block::section("The short outages", blocks)
}

fn blocks_after(record: &Record, cut: Cut) -> Vec<Block> {
    let (headline, table, mut lines) = match leading_incident(record) {
        Some(long) => (
            long_headline(record),
            long_outage::summary::overview(&record.incidents),
            long_lines(record, long, cut),
        ),
        None => (
            headline::of(record),
            short_summary::table(record, cut),
            short_summary::lines(record, cut),
        ),
    };
    if cut >= Cut::Disks && record.disks.len() > 1 {
        let disks = counted(record.disks.len(), "disk");
        lines.push(("Disk", Some(format!("The nodes used {disks}, which the report describes."))));
    } else {
        lines.extend(record.disks.iter().map(|disk| ("Disk", Some(format!("{disk}.")))));
    }
    lines.extend(record.warnings.iter().map(|warning| ("Warning", Some(warning.clone()))));
    lines.push(("Limits", limits(record, cut)));
    let null_test =
        if record.plan.null_test { "NULL TEST: both sides kept both rules. " } else { "" };
    let mut blocks = vec![Block::Headline(format!("{null_test}{headline}"))];
    blocks.extend((cut < Cut::Table).then(|| table.into()));
    blocks.push(labelled(lines));
    blocks
}

/// A label, and its sentences if there are any.
pub(super) type Line = (&'static str, Option<String>);

fn labelled(lines: Vec<Line>) -> Block {
    let lines = lines.into_iter().filter_map(|(label, text)| Some((label.to_owned(), text?)));
    Block::Labelled(lines.collect())
}

fn joined(sentences: impl IntoIterator<Item = Option<String>>) -> Option<String> {
    sentences.into_iter().flatten().reduce(|first, second| format!("{first} {second}"))
}

/// Returns the incident that the labelled sentences are about: the first in which the gate closed,
/// or else the first.
fn leading_incident(record: &Record) -> Option<&LongOutage> {
    record.incidents.iter().find(|long| long.below_min_isr).or(record.incidents.first())
}

fn long_headline(record: &Record) -> String {
    let Record { incidents, plan, .. } = record;
    let gate = long_outage::headline::of(incidents, plan);
    let light_ms = headline::controller_wait_ms(record);
    let wait = long_outage::headline::on_controller(incidents, light_ms, plan);
    joined([Some(gate), wait, headline::in_sync(record)]).unwrap_or_default()
}

fn long_lines(record: &Record, long: &LongOutage, cut: Cut) -> Vec<Line> {
    let plan = &record.plan;
    let tested = [
        Some(long.tested(plan.replication_factor, plan.min_isr)),
        short_summary::conditions(record),
    ];
    vec![
        ("Scaling", long.scaling().filter(|_| cut < Cut::Explanations)),
        ("Healthy", short_summary::healthy(record, long.mode()).or_else(|| long.healthy())),
        ("Advice", long.advice().filter(|_| cut < Cut::Advice)),
        ("Tested", joined(tested)),
    ]
}

fn limits(record: &Record, cut: Cut) -> Option<String> {
    let shows_short = record.incidents.is_empty();
    let impossible = record.plan.impossible().into_iter().filter(|_| shows_short);
    let advice = short_summary::advice(record).filter(|_| shows_short && cut < Cut::Advice);
    let notes = impossible.map(str::to_owned).chain(record.notes.iter().cloned());
    joined(notes.map(Some).chain([advice]))
}
