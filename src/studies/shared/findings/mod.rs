//! Computes a verdict's findings from its stored results. Each is computed once, as a typed value.

pub(crate) mod brokers;
pub(crate) mod verdict;

use super::plan::REPLICAS;
use super::stored::Survey;
use super::workloads::Part;
use crate::analysis::results::schema::{Cell, Factors};
use crate::analysis::results::storage::Counter;

fn find(survey: &Survey, part: Part, matches: impl Fn(&Factors) -> bool) -> Option<&Cell> {
    survey.cells(part).iter().find(|cell| matches(&cell.factors))
}

pub(crate) fn is_marked(cell: Option<&Cell>) -> bool {
    cell.is_some_and(|cell| !cell.marks().is_empty())
}

/// Returns the mean number of times that the brokers counted `event`, per log and repeat.
fn per_log(cell: &Cell, event: Counter) -> f64 {
    let count = cell.storage.as_ref().and_then(|storage| storage.count(event)).unwrap_or(0);
    count as f64 / f64::from(REPLICAS * cell.factors.partitions) / cell.repeats.len().max(1) as f64
}
