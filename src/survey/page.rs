//! A summary as one HTML page: the answers, then pictures, tables and the full reports.

mod pictures;

use askama::Template;

use self::pictures::Gallery;
use super::stored::Survey;
use super::summary::{Entry, Section, Summary, Table};
use crate::report::html::{self, Source};

#[derive(Template)]
#[template(path = "survey.html")]
struct Page<'a> {
    summary: &'a Summary,
    started_at: String,
    galleries: Vec<Gallery>,
    /// Workload name and HTML.
    reports: Vec<(&'a str, String)>,
}

pub(crate) fn render(survey: &Survey, summary: &Summary) -> String {
    let sources = survey.results.iter().zip(&survey.record.results).enumerate();
    let reports = sources.map(|(index, (result, name))| {
        (result.workload.name.as_str(), html::article(index, &Source { name, result }))
    });
    let page = Page {
        summary,
        started_at: survey.record.started_at.replace('T', " ").replace('Z', " UTC"),
        galleries: pictures::of(survey),
        reports: reports.collect(),
    };
    page.render().expect("the template only formats text in memory")
}

impl Section {
    /// The screen's first.
    fn tables_by_rank(&self) -> Vec<&Table> {
        let mut tables = Vec::from_iter(&self.tables);
        tables.sort_by_key(|table| !table.on_screen);
        tables
    }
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
