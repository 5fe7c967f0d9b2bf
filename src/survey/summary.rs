//! The answers of a survey as sentences and tables: what the screen, the page and `survey.json`
//! all show.

use serde::Serialize;

use super::estimate::Estimate;

#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    pub(super) host: String,
    pub(super) setup: String,
    pub(super) uncertainty: String,
    pub(super) sections: Vec<Section>,
    /// What changes the meaning of the figures.
    pub(super) cautions: Vec<String>,
    /// The runs' own warnings, for the page.
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Section {
    pub(super) question: &'static str,
    pub(super) answers: Vec<String>,
    /// The screen shows only the first.
    pub(super) tables: Vec<Table>,
    pub(super) method: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Table {
    /// Stable between surveys, as are column and row labels.
    pub(super) id: &'static str,
    pub(super) title: String,
    pub(super) columns: Vec<&'static str>,
    pub(super) rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub(super) label: String,
    pub(super) entries: Vec<Entry>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Entry {
    Figure(Estimate),
    Text(String),
    Missing,
}

impl Entry {
    pub(super) fn of(rounds: &[Option<f64>]) -> Entry {
        Estimate::of(rounds).map_or(Entry::Missing, Entry::Figure)
    }

    pub(super) fn estimate(&self) -> Option<Estimate> {
        match self {
            Entry::Figure(estimate) => Some(*estimate),
            Entry::Text(_) | Entry::Missing => None,
        }
    }

    /// The value, and its range or nothing.
    pub(super) fn texts(&self) -> (String, String) {
        match self {
            Entry::Figure(estimate) => (number(estimate.median), range(estimate)),
            Entry::Text(text) => (text.clone(), String::new()),
            Entry::Missing => ("n/a".to_owned(), String::new()),
        }
    }
}

/// `1.2 ms (0.9-1.6)`, for a `unit` of `" ms"`.
pub(super) fn quantity(estimate: &Estimate, unit: &str) -> String {
    format!("{}{unit} {}", number(estimate.median), range(estimate))
}

fn range(estimate: &Estimate) -> String {
    match estimate.range {
        Some((low, high)) if low < 0.0 => format!("({} to {})", number(low), number(high)),
        Some((low, high)) => format!("({}-{})", number(low), number(high)),
        None => "(?)".to_owned(),
    }
}

/// Two significant digits, or all digits before the point; at most three decimals.
pub(super) fn number(value: f64) -> String {
    if value.abs() < 0.0005 {
        return "0".to_owned();
    }
    let decimals = [9.95, 0.995, 0.0995].iter().filter(|bound| value.abs() < **bound).count();
    format!("{value:.decimals$}")
}
