//! The answers of a survey as sentences and tables: what the screen, the page and `survey.json`
//! all show.

use serde::Serialize;

use super::estimate::Estimate;
use super::need::{Need, Outcome};
use crate::report::document::{self, Bar, Block};

pub(super) const TOO_NOISY: &str = "too noisy";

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
    /// The last lines: the verdict in a sentence, or how to get one.
    pub(super) conclusion: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) verdict: Option<Verdict>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Verdict {
    pub(super) need: Need,
    /// The worst among the modes that the need names.
    pub(crate) outcome: Outcome,
    pub(super) modes: Vec<ModeVerdict>,
}

#[derive(Debug, Serialize)]
pub(super) struct ModeVerdict {
    pub(super) durability: String,
    pub(super) outcome: Outcome,
    pub(super) reason: String,
    pub(super) p99_ms: Option<Estimate>,
    /// The highest rate that was within the limit, and the lowest above it that was not.
    pub(super) highest_bytes_per_s: Option<f64>,
    pub(super) exceeded_at_bytes_per_s: Option<f64>,
    /// Whether the search ended before it had narrowed the two down.
    pub(super) is_search_unfinished: bool,
    pub(super) limited_by: Option<String>,
    /// Null if no rebuild was measured.
    pub(super) during_rebuild: Option<Rebuilt>,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Rebuilt {
    pub(super) outcome: Outcome,
    pub(super) p99_ms: Option<f64>,
    /// Null unless every rebuild ended.
    pub(super) took_s: Option<f64>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Section {
    pub(super) question: &'static str,
    pub(super) answers: Vec<String>,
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
    /// The others are on the page and in `ackmark report`.
    pub(super) on_screen: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub(super) label: String,
    pub(super) entries: Vec<Entry>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Entry {
    Figure(Figure),
    Text(String),
    Missing,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Figure {
    #[serde(flatten)]
    estimate: Estimate,
    too_noisy: bool,
    /// Whether its cell ran otherwise than its label says.
    marked: bool,
}

impl Table {
    pub(super) fn block(&self) -> Block {
        let mut table =
            document::Table::new(&[""]).words(&self.columns).titled(&self.title).with_id(self.id);
        for row in &self.rows {
            let entries = row.entries.iter().enumerate().map(|(column, entry)| {
                let (text, aside) = entry.texts();
                document::Entry { aside, bar: self.bar(column, entry), ..text.into() }
            });
            table.push([document::Entry::from(row.label.as_str())].into_iter().chain(entries));
        }
        table.into()
    }

    /// The largest median of a column fills 70 % of its width.
    fn bar(&self, column: usize, entry: &Entry) -> Option<Bar> {
        let estimate = entry.estimate()?;
        let others = self.rows.iter().filter_map(|row| row.entries.get(column)?.estimate());
        let largest = others.map(|it| it.median).fold(f64::MIN_POSITIVE, f64::max);
        let (low, high) = estimate.range.unwrap_or((estimate.median, estimate.median));
        let [value, low, high] = [estimate.median, low, high].map(|it| 0.7 * it / largest);
        Some(Bar::Range { value, low, high })
    }
}

impl From<Option<Estimate>> for Entry {
    fn from(estimate: Option<Estimate>) -> Entry {
        let figure = |estimate: Estimate| Figure {
            estimate,
            too_noisy: estimate.is_too_noisy(),
            marked: false,
        };
        estimate.map(figure).map_or(Entry::Missing, Entry::Figure)
    }
}

impl Entry {
    pub(super) fn of(rounds: &[Option<f64>]) -> Entry {
        Estimate::of(rounds).into()
    }

    pub(super) fn marked_if(self, marked: bool) -> Entry {
        match self {
            Entry::Figure(figure) => Entry::Figure(Figure { marked, ..figure }),
            other => other,
        }
    }

    /// See [`Estimate::widened`].
    pub(super) fn widened(self, half_width: f64) -> Entry {
        match self {
            Entry::Figure(it) => {
                Entry::from(Some(it.estimate.widened(half_width))).marked_if(it.marked)
            }
            other => other,
        }
    }

    pub(super) fn is_marked(&self) -> bool {
        matches!(self, Entry::Figure(figure) if figure.marked)
    }

    pub(super) fn estimate(&self) -> Option<Estimate> {
        match self {
            Entry::Figure(figure) => Some(figure.estimate),
            Entry::Text(_) | Entry::Missing => None,
        }
    }

    /// The value, and its range or nothing.
    pub(super) fn texts(&self) -> (String, String) {
        let mark = if self.is_marked() { "*" } else { "" };
        match self {
            Entry::Figure(it) if it.too_noisy => (format!("{TOO_NOISY}{mark}"), String::new()),
            Entry::Figure(it) => (number(it.estimate.median) + mark, range(&it.estimate)),
            Entry::Text(text) => (text.clone(), String::new()),
            Entry::Missing => ("n/a".to_owned(), String::new()),
        }
    }
}

/// `1.2 ms (0.9-1.6)`, for a `unit` of `" ms"`.
pub(super) fn quantity(estimate: &Estimate, unit: &str) -> String {
    match estimate.is_too_noisy() {
        true => TOO_NOISY.to_owned(),
        false => format!("{}{unit} {}", number(estimate.median), range(estimate)),
    }
}

fn range(estimate: &Estimate) -> String {
    match estimate.range {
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
