//! Tables and their entries.

/// The text of an entry that has no value.
pub(super) const MISSING: &str = "-";

#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(super) id: String,
    pub(super) title: String,
    pub(super) note: String,
    pub(super) columns: Vec<Column>,
    pub(super) rows: Vec<Row>,
    /// Subheadings that span all columns, each with the index of the row below it.
    headings: Vec<(usize, String)>,
}

#[derive(Debug)]
pub(super) struct Column {
    /// The column's heading, which may have several lines.
    pub(super) heading: String,
    /// A heading that spans the neighbouring columns that share it.
    pub(super) group: String,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Label,
    Number,
    Words,
}

#[derive(Debug)]
pub(super) struct Row {
    /// The JSON pointer to which the paths of stored entries are relative.
    pub(super) at: String,
    /// The row's entries, one for each column.
    pub(super) entries: Vec<Entry>,
}

/// One cell of a table. A terminal shows only `text` and `aside`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    pub(crate) text: String,
    /// A remark that follows the text with less emphasis, such as a range after a value.
    pub(crate) aside: String,
    /// The number's path in `result.json`, relative to the JSON pointer of its row, and its exact
    /// value there.
    pub(crate) source: Option<(String, String)>,
    /// The text of the entry's tooltip.
    pub(crate) hint: String,
    /// The id of the section that the text links to.
    pub(crate) link: String,
    /// The CSS classes of the chart line that this row describes, of which the entry shows a
    /// sample.
    pub(crate) swatch: String,
    pub(crate) bar: Option<Bar>,
}

/// A bar that is drawn in a table entry. Its lengths are fractions of the column's width.
#[derive(Clone, Debug)]
pub(crate) enum Bar {
    Range {
        value: f64,
        low: f64,
        high: f64,
    },
    /// A stacked bar, with the CSS classes and the length of each part.
    Stacked(Vec<(String, f64)>),
    /// One step of a waterfall chart: a bar that begins at `start`.
    Span {
        class: String,
        start: f64,
        width: f64,
    },
}

impl Table {
    /// Starts a table with the headings of the columns that name a row.
    pub(crate) fn new(labels: &[&str]) -> Table {
        Table::default().with_columns(Kind::Label, "", labels)
    }

    /// Adds columns that are aligned to the right and never wrapped.
    pub(crate) fn numbers(self, headings: &[&str]) -> Table {
        self.group("", headings)
    }

    /// Adds columns of numbers under a common heading.
    pub(crate) fn group(self, group: &str, headings: &[&str]) -> Table {
        self.with_columns(Kind::Number, group, headings)
    }

    /// Adds columns that are aligned to the left and may be wrapped.
    pub(crate) fn words(self, headings: &[&str]) -> Table {
        self.with_columns(Kind::Words, "", headings)
    }

    fn with_columns(mut self, kind: Kind, group: &str, headings: &[&str]) -> Table {
        for &heading in headings {
            self.columns.push(Column { heading: heading.into(), group: group.into(), kind });
        }
        self
    }

    pub(crate) fn titled(self, title: impl Into<String>) -> Table {
        Table { title: title.into(), ..self }
    }

    /// Adds a note below the table. An empty table is left out together with its note.
    pub(crate) fn with_note(self, note: impl Into<String>) -> Table {
        Table { note: note.into(), ..self }
    }

    /// Sets the table's anchor in the HTML report.
    pub(crate) fn with_id(self, id: impl Into<String>) -> Table {
        Table { id: id.into(), ..self }
    }

    /// Adds a subheading that spans all columns, above the next row.
    pub(crate) fn push_heading(&mut self, text: String) {
        self.headings.push((self.rows.len(), text));
    }

    pub(super) fn heading_above(&self, row: usize) -> Option<&str> {
        self.headings.iter().find(|(index, _)| *index == row).map(|(_, text)| text.as_str())
    }

    /// Adds a row, labels first. A short row is filled with blanks.
    pub(crate) fn push(&mut self, entries: impl IntoIterator<Item = impl Into<Entry>>) {
        self.push_at(String::new(), entries.into_iter().map(Into::into).collect());
    }

    /// Adds a row whose [stored](Entry::stored) entries are below the JSON pointer `at`.
    pub(crate) fn push_at(&mut self, at: String, mut entries: Vec<Entry>) {
        debug_assert!(entries.len() <= self.columns.len(), "more entries than columns");
        entries.resize(self.columns.len(), Entry::default());
        self.rows.push(Row { at, entries });
    }
}

impl Entry {
    pub(crate) fn missing() -> Entry {
        MISSING.into()
    }

    /// Returns an entry for a number that `result.json` holds at `path`, relative to the JSON
    /// pointer of the entry's row.
    pub(crate) fn stored(text: String, path: &str, value: impl ToString) -> Entry {
        Entry { source: Some((path.to_owned(), value.to_string())), ..text.into() }
    }
}

impl From<Bar> for Entry {
    fn from(bar: Bar) -> Entry {
        Entry { bar: Some(bar), ..Entry::default() }
    }
}

impl From<String> for Entry {
    fn from(text: String) -> Entry {
        Entry { text, ..Entry::default() }
    }
}

impl From<&str> for Entry {
    fn from(text: &str) -> Entry {
        text.to_owned().into()
    }
}

impl From<Option<String>> for Entry {
    fn from(text: Option<String>) -> Entry {
        text.map_or_else(Entry::missing, Entry::from)
    }
}
