//! Runs workloads while the free space of their local data directories is watched.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use super::managed::launch_of;
use super::progress::Progress;
use super::run::{RunError, Settings};
use super::sequence;
use crate::analysis::results::schema::RunResult;
use crate::harness::machine::space_watch::{self, Crowded};

/// An error that ended a watched run before it had measured anything.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WatchedError {
    #[error(transparent)]
    Run(#[from] RunError),
    #[error(transparent)]
    Crowded(#[from] Crowded),
}

/// Runs one workload that has no other parts, like [`run_all`].
///
/// # Errors
/// [`WatchedError`] if not even one cell could be measured.
pub(crate) fn run(
    settings: &Settings,
    stop: &AtomicBool,
    progress: &mut Progress,
) -> Result<RunResult, WatchedError> {
    run_all(std::slice::from_ref(settings), stop, progress, |_| true)
}

/// Runs `parts` like [`sequence::run`], but ends all of them if another program needs the free
/// space. `stop` is then set until the run has ended, and the result is partial.
///
/// # Errors
/// [`WatchedError`] if not even one cell of a workload could be measured.
pub(crate) fn run_all(
    parts: &[Settings],
    stop: &AtomicBool,
    progress: &mut Progress,
    goes_on: impl FnMut(&RunResult) -> bool,
) -> Result<RunResult, WatchedError> {
    let mut directories: Vec<_> = parts.iter().flat_map(local_directories).collect();
    directories.sort_unstable();
    directories.dedup();
    let has_measured =
        |result: &RunResult| result.cells.iter().any(|cell| !cell.repeats.is_empty());
    let measure = || sequence::run(parts, stop, progress, goes_on);
    match space_watch::stopping(&directories, stop, measure).map_err(RunError::Thread)? {
        (outcome, None) => Ok(outcome?),
        (Ok(mut result), Some(crowded)) if has_measured(&result) => {
            result.explain_interruption(&crowded.to_string());
            Ok(result)
        }
        (_, Some(crowded)) => Err(crowded.into()),
    }
}

/// Returns the directories of this machine in which the nodes of `part` store data.
fn local_directories(part: &Settings) -> Vec<PathBuf> {
    let launch = launch_of(part);
    if launch.hosts.is_some() {
        return Vec::new();
    }
    launch.data_dirs(&part.workload).into_iter().map(Path::to_owned).collect()
}
