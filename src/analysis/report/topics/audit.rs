//! Reports the audit, which reads all records back from every replica: one line for all clean
//! cells, and the counts of every other cell.

use serde_json::Value;

use super::{listing, per_cell};
use crate::analysis::report::document::Block;
use crate::analysis::report::faults;
use crate::analysis::results::schema::{Cell, Check, RunResult};

/// Returns the audit's section, which is empty if no cell was audited.
pub(super) fn section(result: &RunResult) -> Block {
    let counts = |cell: &Cell| faults::kept(cell).filter(|_| !checks(cell).all(is_clean));
    let title =
        format!("read back from every replica (records, including warm-up; {})", seeds(result));
    Block::group(vec![listing(&title, per_cell(result, &counts), ""), clean_cells(result)])
}

fn checks(cell: &Cell) -> impl Iterator<Item = &Check> {
    cell.repeats.iter().filter_map(|repeat| repeat.check.as_ref())
}

/// Returns whether `check` found no anomaly. Duplicates and reordering caused by the retries of a
/// producer without idempotence are not anomalies.
fn is_clean(check: &Check) -> bool {
    let anomalies = [
        check.lost,
        check.moved,
        check.duplicated,
        check.reordered,
        check.visible_lost,
        check.phantom,
        check.damaged,
        check.divergent_partitions,
    ];
    check.violations.is_empty() && anomalies.iter().all(|count| *count == 0)
}

fn clean_cells(result: &RunResult) -> Block {
    let is_cleared = |cell: &&Cell| checks(cell).next().is_some() && checks(cell).all(is_clean);
    let cells: Vec<&Cell> = result.cells.iter().filter(is_cleared).collect();
    let audited = result.cells.iter().filter(|cell| checks(cell).next().is_some()).count();
    let place = match (cells.len(), result.cells.len()) {
        (0, _) => return Block::paragraph(""),
        (1, 1) => "1 cell".to_owned(),
        (clean, all) if clean == all => format!("{all} cells"),
        (clean, all) if clean == audited => format!("the audited cells, {clean} of {all}"),
        (clean, all) => format!("{clean} of {all} cells"),
    };
    let sum = |count: fn(&Check) -> u64| -> u64 {
        cells.iter().flat_map(|cell| checks(cell)).map(count).sum()
    };
    let mut scope = format!("{} acknowledged", sum(|check| check.acknowledged));
    let expired = sum(|check| check.expired);
    if expired > 0 {
        scope.push_str(&format!(", {expired} expired before the audit"));
    }
    let by_retries =
        (sum(|check| check.duplicated_by_retries), sum(|check| check.reordered_by_retries));
    Block::Paragraph(match by_retries {
        (0, 0) => format!("No record was lost, duplicated or reordered in {place} ({scope})."),
        (duplicated, reordered) => format!(
            "No record was lost in {place} ({scope}). The producers' retries duplicated \
             {duplicated} and reordered {reordered}."
        ),
    })
}

/// Names the range of random seeds that the run used. Each repeat has its own seed.
fn seeds(result: &RunResult) -> String {
    let seed = result.workload.load.get("seed").and_then(Value::as_u64).unwrap_or_default();
    match result.cells.iter().map(|cell| cell.repeats.len() as u64).max().unwrap_or_default() {
        0 | 1 => format!("seed {seed}"),
        repeats => format!("seeds {seed} to {}", seed.wrapping_add(repeats - 1)),
    }
}
