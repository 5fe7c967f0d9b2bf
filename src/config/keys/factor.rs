//! The factors that distinguish cells, and their presentation in names, columns and sentences.

use crate::kafka::types::cold::ColdSort;

/// How a varied factor appears in a cell's name and in reports.
pub struct Factor<F> {
    /// The key it comes from.
    pub key: &'static str,
    /// The position of its column.
    pub level: Level,
    /// The column heading; `None` if the factor has no column or a dedicated one.
    pub heading: Option<&'static str>,
    /// Its value in the column.
    pub value: fn(&F) -> String,
    /// How it appears in a cell's name.
    pub in_name: Said<F>,
    /// How it appears in a sentence.
    pub in_words: Said<F>,
}

/// The columns of a table from left to right.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// What blocks of cells differ in first.
    Block,
    /// A rule of the topic's ISR.
    Topic,
    /// Another setting of the nodes.
    Cluster,
    /// The load, and what it is spread over.
    Load,
    /// The group that reads it.
    Group,
}

/// How a factor is written in a name or a sentence.
pub enum Said<F> {
    /// It is omitted.
    Never,
    /// Only its value is written.
    Plain,
    /// As `name=value`.
    Dotted(&'static str),
    /// A function formats it.
    Words(fn(&F) -> String),
}

impl<F> Factor<F> {
    /// The factor as a phrase for a sentence; `None` if sentences omit it.
    pub fn words(&self, factors: &F) -> Option<String> {
        self.said(&self.in_words, factors)
    }

    /// The factor as part of a cell's name; `None` if names omit it.
    pub fn name(&self, factors: &F) -> Option<String> {
        self.said(&self.in_name, factors)
    }

    fn said(&self, how: &Said<F>, factors: &F) -> Option<String> {
        match how {
            Said::Never => None,
            Said::Plain => Some((self.value)(factors)),
            Said::Dotted(name) => Some(format!("{name}={}", (self.value)(factors))),
            Said::Words(words) => Some(words(factors)),
        }
    }
}

/// A factor that names and sentences have as `name=value`.
pub const fn setting<F>(
    key: &'static str,
    level: Level,
    heading: &'static str,
    name: &'static str,
    value: fn(&F) -> String,
) -> Factor<F> {
    let (in_name, in_words) = (Said::Dotted(name), Said::Dotted(name));
    Factor { key, level, heading: Some(heading), value, in_name, in_words }
}

/// The factors that have a table column, from left to right.
pub fn columns<'a, F: 'a>(factors: impl Iterator<Item = &'a Factor<F>>) -> Vec<&'a Factor<F>> {
    let with_column = factors.filter(|factor| factor.heading.is_some());
    let mut columns: Vec<&Factor<F>> = with_column.collect();
    columns.cold_sort_by_key(|factor| factor.level);
    columns
}
