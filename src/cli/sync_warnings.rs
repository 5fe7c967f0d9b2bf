//! Warns on standard error if syncs may not have reached the disk, for the commands whose answer
//! names a durability mode but has no list of warnings.

use std::path::Path;

use super::say;
use crate::analysis::results::schema::RunResult;
use crate::harness::machine::{Environment, try_flushes};
use crate::runtime::measure::warning::Severity;
use crate::studies::shared;

/// Warns about the stored `results` at `path`.
pub(super) fn of_results<'a>(path: &Path, results: impl IntoIterator<Item = &'a RunResult>) {
    let mut warnings: Vec<String> = results.into_iter().flat_map(shared::sync_warnings).collect();
    warnings.sort_unstable();
    warnings.dedup();
    for warning in warnings {
        say(&format!("ackmark: warning: {}: {warning}", path.display()));
    }
}

/// Warns about the disk behind `directory`.
pub(super) fn of_directory(directory: &Path) {
    let warnings = Environment::capture(directory).warnings(1);
    let of_syncs = warnings.iter().map(|warning| warning.typed());
    let of_syncs = of_syncs.filter(|warning| warning.severity == Severity::LessDurable);
    let doubt = try_flushes(directory)
        .map(|doubt| format!("syncs are not shown to survive power loss: {doubt}"));
    for warning in of_syncs.map(|warning| warning.text).chain(doubt) {
        say(&format!("ackmark: warning: {warning}"));
    }
}
