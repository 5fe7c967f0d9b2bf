//! The warnings of one cell (combination of settings), and those that follow from its record counts.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::measured::RECONCILIATION_TOLERANCE;
use super::schema;

/// A cell counts as overloaded if it achieved less than this fraction of its target rate.
pub(super) const ACHIEVED_FRACTION_MIN: f64 = 0.98;
/// The overload warning. It omits the rates, so that several cells can share it.
const OVERLOADED: &str =
    "overloaded, less was achieved than offered: latencies grow with the run's length";

/// A caveat that applies to one cell's measurements. It is stored as its text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
#[non_exhaustive]
pub enum CellWarning {
    /// The cell did not sustain its target rate.
    Overloaded,
    /// Produce attempts failed.
    Failed {
        /// The error's name, as in the cell's `errors`.
        error: String,
        /// The number of attempts that failed with it.
        batches: u64,
    },
    /// A warning on which no decision depends.
    Other(String),
}

impl fmt::Display for CellWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CellWarning::Overloaded => f.write_str(OVERLOADED),
            CellWarning::Failed { error, batches: 1 } => write!(f, "1 batch failed with {error}"),
            CellWarning::Failed { error, batches } => {
                write!(f, "{batches} batches failed with {error}")
            }
            CellWarning::Other(text) => f.write_str(text),
        }
    }
}

/// Reads a stored warning, so that formatting it gives the same text again.
impl From<String> for CellWarning {
    fn from(stored: String) -> CellWarning {
        let failed = stored.split_once(" failed with ").and_then(|(count, error)| {
            let batches = count.split_once(' ')?.0.parse().ok()?;
            Some(CellWarning::Failed { error: error.to_owned(), batches })
        });
        let mut candidates = failed.into_iter().chain([CellWarning::Overloaded]);
        candidates.find(|known| known.to_string() == stored).unwrap_or(CellWarning::Other(stored))
    }
}

impl From<CellWarning> for String {
    fn from(warning: CellWarning) -> String {
        warning.to_string()
    }
}

/// Returns the warnings that follow from the counts of `cell`.
pub(super) fn warnings(cell: &schema::Cell) -> Vec<CellWarning> {
    let mut warnings = Vec::new();
    let (rate, counts) = (&cell.rate, &cell.counts);
    let measured_s = cell.repeats.iter().map(|repeat| repeat.measured_s).sum();
    if let Some(asked) = rate.asked_per_s
        && cell.status == schema::Status::Complete
        && rate.achieved_per_s + counts.failed_per_s(measured_s) < ACHIEVED_FRACTION_MIN * asked
    {
        warnings.push(CellWarning::Overloaded);
    }
    if counts.unanswered_records + counts.unsent_records > 0 {
        warnings.push(CellWarning::Other(format!("{} records without a response and {} never sent by the end: their latencies are missing",
            counts.unanswered_records, counts.unsent_records)));
    }
    for (name, count) in &cell.errors {
        warnings.push(CellWarning::Failed { error: name.clone(), batches: count.batches });
    }
    if let Some(lost) = cell.isr.as_ref().map(|isr| isr.lost_events).filter(|&lost| lost > 0) {
        warnings.push(CellWarning::Other(format!(
            "{lost} ISR events were lost, so the ISR counts and times are too low"
        )));
    }
    if cell.reconciliation.agrees == Some(false) {
        warnings.push(CellWarning::Other(format!(
            "the stages do not account for the latency within {:.0} % at p50",
            100.0 * RECONCILIATION_TOLERANCE
        )));
    }
    if cell.factors.load_mode == "closed" {
        warnings.push(CellWarning::Other(
            "closed loop: a slow response delays the load, so the tail is understated".to_owned(),
        ));
    }
    warnings
}

impl schema::Cell {
    /// Returns whether the cell has the warning that it did not sustain its target rate.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.warnings.contains(&CellWarning::Overloaded)
    }
}

impl schema::Counts {
    /// Returns the failed records per second. They lower the achieved rate but build no backlog, so
    /// they are not counted as overload.
    fn failed_per_s(&self, measured_s: f64) -> f64 {
        if measured_s > 0.0 { self.failed_records as f64 / measured_s } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_warning_is_recognised_and_written_unchanged() {
        let failed = |batches| CellWarning::Failed { error: "TIMEOUT".to_owned(), batches };
        let other = "2 members failed with TIMEOUT";
        for (stored, expected) in [
            (OVERLOADED, CellWarning::Overloaded),
            ("1 batch failed with TIMEOUT", failed(1)),
            ("2 batches failed with TIMEOUT", failed(2)),
            (other, CellWarning::Other(other.to_owned())),
        ] {
            assert_eq!(CellWarning::from(stored.to_owned()), expected);
            assert_eq!(expected.to_string(), stored);
        }
    }
}
