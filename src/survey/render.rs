//! A summary as one screen of text, and as one HTML page with the full reports below it.

use askama::Template;

use super::stored::Survey;
use super::summary::{Entry, Summary, Table};
use crate::report::html::{self, Source};
use crate::report::table::laid_out;

const WIDTH: usize = 100;
const INDENT: &str = "   ";

pub(crate) fn screen(summary: &Summary) -> String {
    let heading = [&summary.host, &summary.setup, &summary.uncertainty];
    let mut text = heading.map(|line| wrapped("", line)).concat();
    for (number, section) in (1..).zip(&summary.sections) {
        text += &format!("\n{number}. {}\n", section.question);
        text.extend(section.answers.iter().map(|answer| wrapped(INDENT, answer)));
        text.extend(section.tables.first().map(table_text));
    }
    text.push('\n');
    text.extend(summary.cautions.iter().map(|caution| wrapped("! ", caution)));
    text
}

/// The tables and methods that [`screen`] leaves out.
pub(crate) fn details(summary: &Summary) -> String {
    let mut text = String::new();
    for (number, section) in (1..).zip(&summary.sections).filter(|(_, it)| !it.method.is_empty()) {
        text += &format!("Details of question {number}\n");
        text.extend(section.tables.iter().skip(1).map(table_text));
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
fn wrapped(prefix: &str, text: &str) -> String {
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

#[derive(Template)]
#[template(path = "survey.html")]
struct Page<'a> {
    summary: &'a Summary,
    started_at: String,
    /// Workload name and HTML.
    reports: Vec<(&'a str, String)>,
}

pub(crate) fn page(survey: &Survey, summary: &Summary) -> String {
    let sources = survey.results.iter().zip(&survey.record.results).enumerate();
    let reports = sources.map(|(index, (result, name))| {
        (result.workload.name.as_str(), html::article(index, &Source { name, result }))
    });
    let started_at = survey.record.started_at.replace('T', " ").replace('Z', " UTC");
    let page = Page { summary, started_at, reports: reports.collect() };
    page.render().expect("the template only formats text in memory")
}

impl Table {
    /// CSS variables for the bar of `entry`. The largest median of its column fills 70 % of a bar.
    fn bar(&self, column: usize, entry: &Entry) -> Option<String> {
        let estimate = entry.estimate()?;
        let others = self.rows.iter().filter_map(|row| row.entries.get(column)?.estimate());
        let largest = others.map(|it| it.median).fold(f64::MIN_POSITIVE, f64::max);
        let (low, high) = estimate.range.unwrap_or((estimate.median, estimate.median));
        let [value, low, high] =
            [estimate.median, low, high].map(|it| (70.0 * it / largest).clamp(0.0, 100.0));
        Some(format!("--value:{value:.0}%;--low:{low:.0}%;--high:{high:.0}%"))
    }
}
