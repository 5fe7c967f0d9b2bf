//! The answers of a survey as sentences and tables: what the screen, the page and `survey.json`
//! all show.

use serde::{Deserialize, Serialize};

use super::drive::Slowdown;
use super::estimate::Estimate;
use super::need::{Need, Outcome};
use crate::report::document::{self, Bar, Block};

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
    /// The verdict in a sentence, or how to get one.
    pub(super) conclusion: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) verdict: Option<Verdict>,
    /// Null if the drive kept its speed.
    pub(super) slowdown: Option<Slowdown>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(super) need: Need,
    /// The worst among the modes that the need names.
    pub(crate) outcome: Outcome,
    pub(super) modes: Vec<ModeVerdict>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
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
    /// What to try next.
    pub(super) advice: Option<String>,
    /// Null if the load was not run.
    pub(super) run: Option<UnbrokenRun>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct UnbrokenRun {
    pub(super) measured_s: f64,
    /// The records over the limit, with the bounds that decide.
    pub(super) late_percent: Option<Estimate>,
    pub(super) worst_ms: f64,
    /// Of most late records; null if they were in no stall.
    pub(super) cause: Option<String>,
    /// What the records around the p99 mostly waited for.
    pub(super) slowest_stage: Option<String>,
    /// A stall that comes less often than once in this time may have been missed.
    pub(super) rarest_stall_s: f64,
    /// By all replicas.
    pub(super) written_bytes: f64,
    pub(super) rolls_per_log: f64,
    pub(super) deletions_per_log: f64,
    pub(super) segment_bytes: u64,
    pub(super) has_scaled_segments: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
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
    /// The main tables feed the screen, come first on the page, and are compared between surveys.
    #[serde(rename = "on_screen")]
    pub(super) is_main: bool,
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

impl Summary {
    pub(super) fn table(&self, id: &str) -> Option<&Table> {
        self.sections.iter().flat_map(|it| &it.tables).find(|it| it.id == id)
    }

    pub(super) fn entry(&self, id: &str, row: &str, column: &str) -> Option<&Entry> {
        let table = self.table(id)?;
        let entries = &table.rows.iter().find(|it| it.label == row)?.entries;
        entries.get(table.columns.iter().position(|it| *it == column)?)
    }
}

impl Table {
    /// Leaves out the columns that have no entry.
    pub(super) fn block(&self) -> Block {
        let is_filled =
            |column: &usize| self.rows.iter().any(|it| !it.entries[*column].is_missing());
        let columns = Vec::from_iter((0..self.columns.len()).filter(is_filled));
        let headings = Vec::from_iter(columns.iter().map(|it| self.columns[*it]));
        let mut table =
            document::Table::new(&[""]).words(&headings).titled(&self.title).with_id(self.id);
        for row in &self.rows {
            let entries = columns.iter().map(|&column| {
                let entry = &row.entries[column];
                let (text, aside) = entry.texts();
                document::Entry { aside, bar: self.bar(column, entry), ..text.into() }
            });
            table.push([document::Entry::from(row.label.as_str())].into_iter().chain(entries));
        }
        table.into()
    }

    /// The largest median of a column fills 70 % of its width.
    fn bar(&self, column: usize, entry: &Entry) -> Option<Bar> {
        let estimate = entry.sharp().and(entry.estimate())?;
        let others = self.rows.iter().filter_map(|row| row.entries.get(column)?.sharp());
        let largest = others.fold(f64::MIN_POSITIVE, f64::max);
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

    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Entry::Missing)
    }

    /// The value, unless only its range is shown.
    pub(super) fn sharp(&self) -> Option<f64> {
        self.estimate().filter(|it| !it.is_too_noisy()).map(|it| it.median)
    }

    /// Its text without a range; of a wide range, the lower bound. `None` if it is missing.
    pub(super) fn short(&self) -> Option<String> {
        let mark = if self.is_marked() { "*" } else { "" };
        match self.estimate().filter(Estimate::is_too_noisy).and_then(|it| it.range) {
            Some((low, _)) => Some(format!("{}+{mark}", number(low))),
            None => self.value_or_range(),
        }
    }

    /// As [`Entry::short`] with both bounds. Beside other figures, a lower bound reads as the least.
    pub(super) fn value_or_range(&self) -> Option<String> {
        (!self.is_missing()).then(|| self.texts().0)
    }

    /// The value, and its range or nothing. A wide range stands in place of the value.
    pub(super) fn texts(&self) -> (String, String) {
        let mark = if self.is_marked() { "*" } else { "" };
        match self {
            Entry::Figure(it) if it.too_noisy => (bounds(&it.estimate) + mark, String::new()),
            Entry::Figure(it) => (number(it.estimate.median) + mark, range(&it.estimate)),
            Entry::Text(text) => (text.clone(), String::new()),
            Entry::Missing => ("n/a".to_owned(), String::new()),
        }
    }
}

/// `1.2 ms (0.9-1.6)`, for a `unit` of `" ms"`.
pub(super) fn quantity(estimate: &Estimate, unit: &str) -> String {
    match estimate.is_too_noisy() {
        true => bounds(estimate) + unit,
        false => format!("{}{unit} {}", number(estimate.median), range(estimate)),
    }
}

fn range(estimate: &Estimate) -> String {
    format!("({})", bounds(estimate))
}

fn bounds(estimate: &Estimate) -> String {
    match estimate.range {
        Some((low, high)) => format!("{}-{}", number(low), number(high)),
        None => "?".to_owned(),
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
