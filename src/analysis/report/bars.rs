//! The outcome of an experiment's targets. A [`Bar`] holds what was expected, what was measured,
//! and whether the target was met.

use super::document::{self, Table, WIDTH};
use crate::analysis::results::schema::Cell;

/// A target and its outcome.
#[derive(Clone, Debug, PartialEq)]
pub struct Bar {
    /// What the target was judged on: the name of the cell (combination of settings) and, if the
    /// target concerns an event such as a fault, of that event.
    pub of: String,
    /// A description of the target, including its limit.
    pub expected: String,
    /// A description of the measurement.
    pub measured: String,
    /// Whether the target is met.
    pub is_met: bool,
}

/// Builds a cell's target, wrapped in `Some` for callers that return `None` when a measurement is
/// missing.
pub fn bar(cell: &Cell, expected: String, measured: String, is_met: bool) -> Option<Bar> {
    Some(Bar { of: cell.name.clone(), expected, measured, is_met })
}

/// Renders a table with a row for each target. Each line ends with `\n`, and the text is empty if
/// there are no targets.
pub fn table(bars: &[Bar]) -> String {
    let mut table = Table::new(&[""]).words(&["expected", "measured", "of"]);
    for Bar { of, expected, measured, is_met } in bars {
        table.push([if *is_met { "met" } else { "short" }, expected, measured, of]);
    }
    document::text(&[table.into()], WIDTH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_missed_stands_out_and_lines_stay_readable() {
        let bar = |is_met| Bar {
            of: "acks=all page-cache replication=remote-wal store.profile=express 10000/s"
                .to_owned(),
            expected: "the median is at most five per cent off that of followers that fetch"
                .to_owned(),
            measured: "+3.1 %, between -0.2 and +6.4 %".to_owned(),
            is_met,
        };
        let text = table(&[bar(true), bar(false)]);
        assert!(text.lines().any(|line| line.trim_start().starts_with("short")), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
        assert_eq!(table(&[]), "");
    }
}
