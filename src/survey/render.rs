//! A summary as one screen of text.

use super::summary::{Entry, Summary, Table};
use crate::report::table::laid_out;

const WIDTH: usize = 100;
const INDENT: &str = "   ";

pub(crate) fn screen(summary: &Summary) -> String {
    let heading = [&summary.host, &summary.setup, &summary.uncertainty];
    let mut text = heading.map(|line| wrapped("", line)).concat();
    for (number, section) in (1..).zip(&summary.sections) {
        text += &format!("\n{number}. {}\n", section.question);
        text.extend(section.answers.iter().map(|answer| wrapped(INDENT, answer)));
        text.extend(section.tables.iter().filter(|it| it.on_screen).map(table_text));
    }
    text.push('\n');
    text.extend(summary.cautions.iter().map(|caution| wrapped("! ", caution)));
    text + "\n" + &wrapped("", &summary.conclusion)
}

/// The tables and methods that [`screen`] leaves out.
pub(crate) fn details(summary: &Summary) -> String {
    let mut text = String::new();
    for (number, section) in (1..).zip(&summary.sections).filter(|(_, it)| !it.method.is_empty()) {
        text += &format!("Details of question {number}\n");
        text.extend(section.tables.iter().filter(|it| !it.on_screen).map(table_text));
        text += &wrapped(INDENT, &section.method);
    }
    text
}

fn table_text(table: &Table) -> String {
    let header: Vec<&str> = [""].into_iter().chain(table.columns.iter().copied()).collect();
    let rows = table.rows.iter().map(|row| {
        let entries = row.entries.iter().map(Entry::texts);
        let entries = entries.map(|(value, range)| format!("{value} {range}"));
        [row.label.clone()].into_iter().chain(entries).collect::<Vec<_>>()
    });
    let mut text = wrapped(INDENT, &format!("{}:", table.title));
    text.extend(
        laid_out(header, rows, |_| false).lines().map(|line| format!("{INDENT}  {line}\n")),
    );
    text
}

/// Lines after the first are indented by the width of `prefix`.
pub(super) fn wrapped(prefix: &str, text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < WIDTH => *line += &format!(" {word}"),
            Some(_) => lines.push(" ".repeat(prefix.len()) + word),
            None => lines.push(format!("{prefix}{word}")),
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}
