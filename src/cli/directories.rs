//! Prepares the directories that a command writes to.

use std::path::Path;

use super::exit::Failure;
use super::say;
use crate::analysis::report::numbers::megabytes;
use crate::analysis::results::folder::{self, WriteError};
use crate::harness::machine::owned_folder::Leftover;
use crate::harness::machine::scratch::require_writable;
use crate::harness::machine::write_back;
use crate::harness::runner::reason::with_sources;

/// Removes what killed runs left in `directory`, and says so.
pub(super) fn remove_leftovers(directory: impl AsRef<Path>) {
    let directory = directory.as_ref();
    for leftover in Leftover::all_in(directory) {
        let size = megabytes(leftover.bytes() as f64);
        let what = format!("{} ({size}), left by a run that was killed", leftover.path.display());
        // Some file systems count the space as free only after a sync.
        say(&match leftover.remove().and_then(|()| write_back(directory)) {
            Ok(()) => format!("removed {what}"),
            Err(error) => format!("cannot remove {what}: {error}"),
        });
    }
}

/// Creates the folder for results called `name`, before anything is measured.
pub(super) fn prepare_out(out: &Path, name: &str) -> Result<(), Failure> {
    folder::prepare(out, name).map_err(|error| unusable_out(&error))
}

/// Tells whether [`prepare_out`] would be permitted, without writing.
pub(super) fn check_out(out: &Path, name: &str) -> Result<(), Failure> {
    let path = out.join(name);
    let existing = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok());
    let permitted = require_writable(existing.unwrap_or(Path::new(".")));
    permitted.map_err(|source| unusable_out(&WriteError { operation: "write in", path, source }))
}

fn unusable_out(error: &WriteError) -> Failure {
    let reason = with_sources(error);
    Failure::unusable(format!("{reason}; name a writable directory for the results with --out"))
}
