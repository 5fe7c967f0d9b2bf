//! Holds the findings of a survey as sentences and tables, which the HTML report shows and
//! `survey.json` stores.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::disk_probes::Slowdown;
use super::figure::Figure;
use super::findings::verdict::Verdict;
use crate::analysis::report::document::{self, Bar, Block};
pub(crate) use crate::analysis::report::words::capitalised;
use crate::studies::survey::findings::Findings;

#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Summary {
    /// The machine or the cluster that was measured, in words.
    pub(crate) host: String,
    /// The brokers, the topic and the records, in words.
    pub(crate) setup: String,
    /// The legend of the values' ranges and marks.
    pub(crate) uncertainty: String,
    /// A section for each question that the survey answers.
    pub(crate) sections: Vec<Section>,
    /// The warnings that change how the measurements should be read.
    pub(crate) cautions: Vec<String>,
    /// The warnings of the individual runs, which the HTML report lists.
    pub(crate) warnings: Vec<String>,
    /// The verdict in a sentence, or a survey's decision.
    #[cfg_attr(test, schemars(default))]
    pub(crate) conclusion: String,
    /// The verdict on the required load; null if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) verdict: Option<Verdict>,
    /// The disk's slowdown during the survey; null if it kept its speed.
    pub(crate) slowdown: Option<Slowdown>,
    /// The findings of a survey without `--need`, unless an earlier release measured it.
    #[serde(skip)]
    pub(crate) findings: Option<Findings>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Section {
    /// The question that the section answers.
    pub(crate) question: String,
    /// The answers, in sentences.
    pub(crate) answers: Vec<String>,
    /// The measurements behind the answers.
    pub(crate) tables: Vec<Table>,
    /// How the values were measured.
    pub(crate) method: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Table {
    /// The table's identifier. This is the same in every survey, as are the column and row labels.
    pub(crate) id: String,
    /// The table's title.
    pub(crate) title: String,
    /// The headings of the columns.
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub(crate) columns: Vec<Column>,
    /// The table's rows.
    pub(crate) rows: Vec<Row>,
    /// Whether this is a main table. Main tables come first in the HTML report, and are compared
    /// between surveys.
    #[serde(rename = "on_screen", default = "is_main_if_unmarked")]
    pub(crate) is_main: bool,
}

/// The first release with surveys showed all its tables, and marked none.
fn is_main_if_unmarked() -> bool {
    true
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Column {
    pub(crate) heading: String,
    /// The column's metric, if it is compared between surveys.
    #[serde(skip)]
    pub(crate) metric: Option<Metric>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    P50,
    P90,
    P99,
    Throughput,
    RejoinTime,
    /// Neither a higher nor a lower value is better.
    Other,
}

impl Column {
    pub(crate) fn of(heading: &str, metric: Metric) -> Column {
        Column { heading: heading.to_owned(), metric: Some(metric) }
    }

    /// Creates columns that are not compared between surveys.
    pub(crate) fn plain(headings: &[&str]) -> Vec<Column> {
        headings.iter().map(|&heading| Column { heading: heading.into(), metric: None }).collect()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Row {
    /// The row's label.
    pub(crate) label: String,
    /// The row's values, in the order of the columns.
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub(crate) enum Entry {
    Figure(Figure),
    Text(String),
    Missing,
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Entry, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(Entry::Text(text)),
            // A number that is not finite is stored as null.
            stored if stored["median"].is_null() => Ok(Entry::Missing),
            mut stored => {
                if stored["range"][0].is_null() || stored["range"][1].is_null() {
                    stored["range"] = Value::Null;
                }
                serde_json::from_value(stored).map(Entry::Figure).map_err(D::Error::custom)
            }
        }
    }
}

impl Row {
    pub(crate) fn new(
        label: impl ToString,
        entries: impl IntoIterator<Item = impl Into<Entry>>,
    ) -> Row {
        Row { label: label.to_string(), entries: entries.into_iter().map(Into::into).collect() }
    }

    /// Returns the entry of `column`, which a damaged file may lack.
    pub(crate) fn at(&self, column: usize) -> &Entry {
        self.entries.get(column).unwrap_or(&Entry::Missing)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.iter().all(Entry::is_missing)
    }
}

impl Table {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.iter().all(Row::is_empty)
    }

    pub(crate) fn entry(&self, label: &str, heading: &str) -> Option<&Entry> {
        let column = self.columns.iter().position(|column| column.heading == heading)?;
        Some(self.rows.iter().find(|row| row.label == label)?.at(column))
    }

    /// Adds the columns, the rows and the entries that only `other` has.
    pub(crate) fn complete(&mut self, other: &Table) {
        for column in &other.columns {
            if self.columns.iter().all(|own| own.heading != column.heading) {
                self.columns.push(column.clone());
            }
        }
        for row in &other.rows {
            if self.rows.iter().all(|own| own.label != row.label) {
                self.rows.push(Row { label: row.label.clone(), entries: Vec::new() });
            }
        }
        for Row { label, entries } in &mut self.rows {
            entries.resize(self.columns.len(), Entry::Missing);
            for (column, entry) in self.columns.iter().zip(entries) {
                if let (true, Some(known)) =
                    (entry.is_missing(), other.entry(label, &column.heading))
                {
                    *entry = known.clone();
                }
            }
        }
    }

    /// Converts the table to a report block, leaving out the columns that have no entry.
    pub(crate) fn block(&self) -> Block {
        let is_filled = |column: &usize| self.rows.iter().any(|row| !row.at(*column).is_missing());
        let columns: Vec<_> = (0..self.columns.len()).filter(is_filled).collect();
        let headings: Vec<_> =
            columns.iter().map(|column| self.columns[*column].heading.as_str()).collect();
        let mut table = document::Table::new(&[""])
            .words(&headings)
            .titled(&self.title)
            .with_id(self.id.as_str());
        for row in &self.rows {
            let entries = columns.iter().map(|&column| {
                let entry = row.at(column);
                let (text, aside) = entry.texts();
                document::Entry { aside, bar: self.bar(column, entry), ..text.into() }
            });
            table.push([document::Entry::from(row.label.as_str())].into_iter().chain(entries));
        }
        let has_gap = |row: &Row| columns.iter().any(|&column| row.at(column).is_missing());
        if self.rows.iter().any(has_gap) {
            table = table.with_note("n/a: not measured, or does not apply to that row.");
        }
        table.into()
    }

    /// Returns whether the values of `column` get bars. All bars of a table share one scale, so
    /// they are drawn only for values of the same unit.
    fn has_bars(&self, column: usize) -> bool {
        let has_one_unit = ["_ms", "_ratio", "_percent"].iter().any(|unit| self.id.ends_with(unit))
            || self.id == "outage_details";
        // The verdict table and the throughput table mix units, but each has only one p99 or
        // throughput column, which gets the bars.
        let metric = self.columns.get(column).and_then(|column| column.metric);
        has_one_unit || matches!(metric, Some(Metric::P99 | Metric::Throughput))
    }

    /// Returns the bar of `entry`. The table's largest value fills 70 % of a bar's width.
    fn bar(&self, column: usize, entry: &Entry) -> Option<Bar> {
        let estimate = entry.figure().filter(|_| self.has_bars(column))?.estimate;
        let entries = self.rows.iter().flat_map(|row| row.entries.iter().enumerate());
        let others = entries
            .filter(|(column, _)| self.has_bars(*column))
            .filter_map(|(_, entry)| entry.figure().map(Figure::value));
        let largest = others.fold(f64::MIN_POSITIVE, f64::max);
        let (low, high) = estimate.range.unwrap_or((estimate.value, estimate.value));
        let [value, low, high] = [estimate.value, low, high].map(|length| 0.7 * length / largest);
        Some(Bar::Range { value, low, high })
    }
}

impl From<Option<Figure>> for Entry {
    fn from(figure: Option<Figure>) -> Entry {
        figure.map_or(Entry::Missing, Entry::Figure)
    }
}

impl From<Option<String>> for Entry {
    fn from(text: Option<String>) -> Entry {
        text.map_or(Entry::Missing, Entry::Text)
    }
}

impl Entry {
    pub(crate) fn figure(&self) -> Option<Figure> {
        match self {
            Entry::Figure(figure) => Some(*figure),
            Entry::Text(_) | Entry::Missing => None,
        }
    }

    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Entry::Missing)
    }

    /// Formats the entry as its value and its range. The range is empty unless the entry is a
    /// measurement.
    pub(crate) fn texts(&self) -> (String, String) {
        match self {
            Entry::Figure(figure) => (figure.text(), figure.range_text()),
            Entry::Text(text) => (text.clone(), String::new()),
            Entry::Missing => ("n/a".to_owned(), String::new()),
        }
    }
}

/// Formats `value` with two significant digits, or with all digits before the point if there are
/// more. At most three decimals are shown.
pub(crate) fn number(value: f64) -> String {
    if value.abs() < 0.0005 {
        return "0".to_owned();
    }
    let decimals = [9.95, 0.995, 0.0995].iter().filter(|bound| value.abs() < **bound).count();
    format!("{value:.decimals$}")
}

pub(crate) fn percent(share: f64) -> String {
    format!("{} %", number(100.0 * share))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(id: &'static str, values: [Option<f64>; 2]) -> Table {
        let row = |label| Row::new(label, values.map(|value| Figure::of(&[value])));
        let rows =
            vec![row("fsync"), Row::new("other", [1.0; 2].map(|value| Figure::of(&[Some(value)])))];
        let columns = Column::plain(&["light", "half"]);
        Table { id: id.into(), title: String::new(), columns, rows, is_main: false }
    }

    #[test]
    fn the_bars_of_a_table_share_one_scale_and_mixed_units_get_none() {
        let page = |id| document::page("", &[table(id, [Some(45.0), Some(1.9)]).block()]);
        let ratios = page("p50_ratio");
        let bar = "<use href=\"#k1\" width=";
        assert_eq!(ratios.matches(&format!("{bar}\"70%\"")).count(), 1, "{ratios}");
        assert!(ratios.contains(&format!("{bar}\"3%\"")), "{ratios}");
        assert!(!page("preset").contains(bar) && !page("outage").contains(bar));
    }

    #[test]
    fn a_stored_value_keeps_its_number_if_its_range_was_not_finite() {
        let stored = r#"[{"median": 2.0, "range": [0.0, null], "rounds": 3}, "disk", null]"#;
        let entries: Vec<Entry> = serde_json::from_str(stored).unwrap();
        let texts: Vec<_> = entries.iter().map(|entry| entry.texts().0).collect();
        assert_eq!(texts, ["2.0", "disk", "n/a"]);
    }

    #[test]
    fn completing_a_table_fills_its_gaps_and_changes_no_value() {
        let mut own = table("verdict", [Some(1.0), None]);
        own.rows.pop();
        own.complete(&table("verdict", [Some(5.0), Some(6.0)]));
        let value = |label, heading| own.entry(label, heading).unwrap().texts().0;
        let values = [value("fsync", "light"), value("fsync", "half"), value("other", "half")];
        assert_eq!(values, ["1.0", "6.0", "1.0"]);
    }

    #[test]
    fn a_gap_is_explained_only_where_there_is_one() {
        let text = |values| document::text(&[table("p50_ms", values).block()], 80);
        assert!(text([Some(1.0), None]).contains("n/a: not measured"));
        assert!(!text([Some(1.0), Some(2.0)]).contains("n/a"));
    }
}
