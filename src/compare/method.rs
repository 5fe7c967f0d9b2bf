//! Changes of the way in which logs are stored. They move figures without being regressions.

use crate::results::schema::{Cell, RunResult};

use super::comparable::{Kind, Obstacle};

/// Layout and preparation of `cell`; `None` if they are not known or [`original`].
pub(crate) fn of(cell: &Cell) -> Option<String> {
    let storage = cell.storage.as_ref()?;
    let method = format!("{}, {}", storage.log_layout, storage.segment_preparation);
    (method != original(&cell.name)).then_some(method)
}

/// What the cell called `name` ran with in the releases that did not record it.
pub(crate) fn original(name: &str) -> &'static str {
    if name.contains("page-cache") { "segments, fallocate" } else { "segments, zero-fill" }
}

/// A note for each cell whose method differs. They do not prevent a comparison: a release must be
/// comparable with the one before it.
pub(crate) fn changes(base: &RunResult, new: &RunResult) -> Vec<Obstacle> {
    let method = |result: &RunResult, cell: &Cell| {
        let is_older = !result.workload.cluster.contains_key("segment_preparation");
        let is_known = is_older || cell.storage.is_some();
        is_known.then(|| of(cell).unwrap_or_else(|| original(&cell.name).to_owned()))
    };
    let change = |cell: &Cell| {
        let twin = base.cells.iter().find(|twin| twin.factors == cell.factors)?;
        let (before, after) = (method(base, twin)?, method(new, cell)?);
        let what = format!("change of method in {}: {before} -> {after}", cell.name);
        (before != after).then_some(Obstacle { kind: Kind::Workload, what })
    };
    new.cells.iter().filter_map(change).collect()
}
