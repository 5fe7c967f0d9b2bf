//! Lays out blocks for a terminal.

use super::Block;
use super::table::{Column, Entry, Kind, Table};

/// The width of most terminal reports, in characters.
pub(crate) const WIDTH: usize = 120;

/// A width that disables wrapping, for output that scripts read line by line.
pub(crate) const UNLIMITED: usize = usize::MAX;

/// The number of spaces between columns.
const GAP: usize = 2;

/// The narrowest width, in characters, to which a column of text is wrapped.
const WRAPPED_WIDTH_MIN: usize = 24;

/// The units that are kept on the same line as the number before them.
const UNITS: [&str; 15] =
    ["ns", "us", "ms", "s", "min", "h", "%", "B", "kB", "MB", "GB", "TB", "KiB", "MiB", "GiB"];

const NO_BREAK_SPACE: &str = "\u{a0}";

/// Lays out `blocks` with a blank line between them. A line exceeds `width` only where a word, or a
/// table's labels with one column, would otherwise be broken.
pub(crate) fn text(blocks: &[Block], width: usize) -> String {
    parts(blocks, "", width).join("\n")
}

fn parts(blocks: &[Block], indent: &str, width: usize) -> Vec<String> {
    let parts =
        blocks.iter().filter(|item| !item.is_empty()).map(|item| block(item, indent, width));
    parts.filter(|part| !part.is_empty()).collect()
}

/// Lays out one block. `indent` is the prefix that sets lists off from the title above them.
fn block(block: &Block, indent: &str, width: usize) -> String {
    let list = |bullet: char, items: &[String]| -> String {
        items.iter().map(|item| hanging(&format!("{indent}{bullet} "), item, width)).collect()
    };
    match block {
        Block::Section(section) => {
            let indent = if section.title.is_empty() { indent } else { "  " };
            let body = parts(&section.blocks, indent, width).concat();
            if body.is_empty() { body } else { hanging("", &section.title, width) + &body }
        }
        Block::Gallery(blocks) => parts(blocks, indent, width).join("\n"),
        Block::Headline(text) | Block::Paragraph(text) | Block::Note(text) => {
            hanging("", text, width)
        }
        Block::Labelled(items) => labelled(items, indent, width),
        Block::List(items) => list('-', items),
        Block::Warnings(items) => list('!', items),
        Block::Verbatim(text) => format!("{text}\n"),
        Block::Table(inner) => {
            hanging("", &inner.title, width)
                + &table(inner, width)
                + &hanging("", &inner.note, width)
        }
        Block::Picture(_) | Block::Links(_) | Block::Legend(_) | Block::Html(_) => String::new(),
    }
}

/// Lays out labels and their texts in two columns. A label that would take more than half of the
/// width gets a line of its own.
fn labelled(items: &[(String, String)], indent: &str, width: usize) -> String {
    let lengths = items.iter().map(|(label, _)| length(label));
    let column = lengths.filter(|length| *length <= width / 2).max().unwrap_or(0) + GAP;
    let item = |(label, text): &(String, String)| {
        let fits = length(label) + GAP <= column && !text.is_empty();
        let (above, beside) = if fits { ("", label.as_str()) } else { (label.as_str(), "") };
        hanging(indent, above, width) + &hanging(&format!("{indent}{beside:column$}"), text, width)
    };
    items.iter().map(item).collect()
}

/// Wraps `text` with a hanging indent: the first line starts with `prefix`, and later lines are
/// indented by its length.
pub(crate) fn hanging(prefix: &str, text: &str, width: usize) -> String {
    let indent = length(prefix);
    let mut prefix = prefix;
    let lines = wrap(text, width.saturating_sub(indent));
    lines.iter().map(|line| format!("{:indent$}{line}\n", std::mem::take(&mut prefix))).collect()
}

/// Breaks `text` into lines of at most `width` characters, at line ends and spaces, but not between
/// a number and its unit.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for paragraph in text.lines() {
        let words: Vec<&str> = paragraph.split(' ').collect();
        let mut line = String::new();
        for phrase in words.chunk_by(|number, unit| is_quantity(number, unit)) {
            let phrase = phrase.join(" ").replace(NO_BREAK_SPACE, " ");
            if !line.is_empty() && !phrase.is_empty() && length(&line) + length(&phrase) > width {
                lines.push(std::mem::take(&mut line).trim_end().to_owned());
            }
            line.extend([phrase.as_str(), " "]);
        }
        lines.push(line.trim_end().to_owned());
    }
    lines
}

fn is_quantity(number: &str, unit: &str) -> bool {
    let unit = unit.split(['/', ',', '.', ';', ':', ')']).next().unwrap_or_default();
    number.ends_with(|last: char| last.is_ascii_digit()) && UNITS.contains(&unit)
}

fn length(text: &str) -> usize {
    text.chars().count()
}

/// A column with its texts, the heading first.
#[derive(Clone)]
struct Strip<'a> {
    column: &'a Column,
    texts: Vec<String>,
    width: usize,
}

impl Strip<'_> {
    fn width_if_wrapped_to(&self, limit: usize) -> usize {
        let lines = self.texts.iter().flat_map(|text| wrap(text, limit));
        lines.map(|line| length(&line)).max().unwrap_or(0)
    }

    fn shares_group_with(&self, other: &Strip<'_>) -> bool {
        !self.column.group.is_empty() && self.column.group == other.column.group
    }
}

fn span(strips: &[Strip<'_>]) -> usize {
    strips.iter().map(|strip| strip.width + GAP).sum::<usize>().saturating_sub(GAP)
}

/// Lays out a table. Columns that do not fit into `width` continue in a second table below, which
/// repeats the row labels.
fn table(table: &Table, width: usize) -> String {
    let strips = strips(table, width);
    let labels = strips.iter().take_while(|strip| strip.column.kind == Kind::Label).count();
    let mut part = strips[..labels].to_vec();
    let mut text = String::new();
    for group in strips[labels..].chunk_by(|a, b| a.shares_group_with(b)) {
        let fits = span(&strips[..labels]) + GAP + span(group) <= width;
        for columns in group.chunks(if fits { group.len() } else { 1 }) {
            if part.len() > labels && span(&part) + GAP + span(columns) > width {
                text += &(grid(table, &part, width) + "\n");
                part.truncate(labels);
            }
            part.extend_from_slice(columns);
        }
    }
    text + &grid(table, &part, width)
}

/// Sizes the columns. If the table is too wide, the widest columns of text are wrapped.
fn strips(table: &Table, width: usize) -> Vec<Strip<'_>> {
    let shown = |entry: &Entry| match entry.aside.as_str() {
        "" => entry.text.clone(),
        aside => [&entry.text, NO_BREAK_SPACE, aside].concat(),
    };
    let mut strips = Vec::new();
    for (index, column) in table.columns.iter().enumerate() {
        let mut texts = vec![column.heading.clone()];
        texts.extend(table.rows.iter().map(|row| shown(&row.entries[index])));
        let strip = Strip { column, texts, width: 0 };
        strips.push(Strip { width: strip.width_if_wrapped_to(usize::MAX), ..strip });
    }
    strips.retain(|strip| strip.width > 0);
    for group in strips.chunk_by_mut(|a, b| a.shares_group_with(b)) {
        group[0].width += length(&group[0].column.group).saturating_sub(span(group));
    }
    let excess = span(&strips).saturating_sub(width);
    let wrappable: Vec<_> =
        strips.iter_mut().filter(|strip| strip.column.kind != Kind::Number).collect();
    let saved =
        |limit| wrappable.iter().map(|strip| strip.width.saturating_sub(limit)).sum::<usize>();
    if excess > 0 {
        let limit = (WRAPPED_WIDTH_MIN..width).rfind(|limit| saved(*limit) >= excess);
        for strip in wrappable {
            strip.width = strip.width_if_wrapped_to(limit.unwrap_or(WRAPPED_WIDTH_MIN));
        }
    }
    strips
}

fn grid(table: &Table, strips: &[Strip<'_>], width: usize) -> String {
    let line = |cells: Vec<String>| format!("{}\n", cells.join(&" ".repeat(GAP)).trim_end());
    let mut text = String::new();
    if strips.iter().any(|strip| !strip.column.group.is_empty()) {
        let groups = strips.chunk_by(|a, b| a.shares_group_with(b));
        text += &line(
            groups
                .map(|members| format!("{:>1$}", members[0].column.group, span(members)))
                .collect(),
        );
    }
    for row in 0..strips.first().map_or(0, |strip| strip.texts.len()) {
        if let Some(heading) = row.checked_sub(1).and_then(|row| table.heading_above(row)) {
            text += &format!("\n{}", hanging("", heading, width));
        }
        let cells: Vec<_> =
            strips.iter().map(|strip| wrap(&strip.texts[row], strip.width)).collect();
        for index in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
            let padded = strips.iter().zip(&cells).map(|(strip, lines)| {
                let (text, width) = (lines.get(index).map_or("", String::as_str), strip.width);
                match strip.column.kind {
                    Kind::Number => format!("{text:>width$}"),
                    Kind::Label | Kind::Words => format!("{text:width$}"),
                }
            });
            text += &line(padded.collect());
        }
    }
    text
}
