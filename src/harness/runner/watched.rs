//! Runs a workload while the free space of its local data directories is watched.

use std::path::Path;
use std::sync::atomic::AtomicBool;

use super::plan::subject::Subject;
use super::progress::Progress;
use super::run::{self, RunError, Settings};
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

/// Runs the workload like [`run::run`], but ends it early if another program needs the free space.
/// `stop` is then set until the run has ended, and the result is partial.
///
/// # Errors
/// [`WatchedError`] if not even one cell could be measured.
pub(crate) fn run(
    settings: &Settings,
    stop: &AtomicBool,
    progress: &mut Progress,
) -> Result<RunResult, WatchedError> {
    let directories: Vec<_> = match &settings.subject {
        Subject::Embedded(launch) if launch.hosts.is_none() => {
            let journals = settings.workload.cluster.journal_directory.as_deref();
            let data = launch.data_dirs(&settings.workload);
            data.into_iter().chain(journals).map(Path::to_owned).collect()
        }
        Subject::Embedded(_) | Subject::External(..) => Vec::new(),
    };
    let has_measured =
        |result: &RunResult| result.cells.iter().any(|cell| !cell.repeats.is_empty());
    let measure = || run::run(settings, stop, progress);
    match space_watch::stopping(&directories, stop, measure).map_err(RunError::Thread)? {
        (outcome, None) => Ok(outcome?),
        (Ok(mut result), Some(crowded)) if has_measured(&result) => {
            result.explain_interruption(&crowded.to_string());
            Ok(result)
        }
        (_, Some(crowded)) => Err(crowded.into()),
    }
}
