//! Prepares the directories that a command writes to.

use std::path::{Path, PathBuf};

use super::exit::Failure;
use super::say;
use crate::analysis::report::numbers::megabytes;
use crate::analysis::results::folder::{self, WriteError};
use crate::config::log_dirs::{self, InLogDir};
use crate::harness::machine::owned_folder::Leftover;
use crate::harness::machine::scratch::require_writable;
use crate::harness::machine::write_back;
use crate::harness::runner::reason::with_sources;

/// Returns the directory in which to create temporary data: `directory` itself or, if that is in a
/// Kafka log directory, the log directory's parent. `flag` names the argument in messages.
pub(super) fn for_data(flag: &str, directory: &Path) -> Result<PathBuf, Failure> {
    // A directory that does not exist is refused where it is used.
    match InLogDir::find(directory).filter(|_| directory.is_dir()) {
        Some(found) => beside(flag, directory, &found, Path::to_owned),
        None => Ok(directory.to_owned()),
    }
}

/// Returns the same directory as [`for_data`], after removing the data that killed runs left there
/// and in `directory`.
pub(super) fn prepare_data(flag: &str, directory: &Path) -> Result<PathBuf, Failure> {
    remove_leftovers(directory);
    let place = for_data(flag, directory)?;
    if place != directory {
        remove_leftovers(&place);
    }
    Ok(place)
}

/// Returns the directory for results. If `out` is in the Kafka log directory `NAME`, the results go
/// into its sibling `ackmark-NAME` instead.
pub(super) fn for_results(out: &Path) -> Result<PathBuf, Failure> {
    let Some(found) = InLogDir::find(out) else { return Ok(out.to_owned()) };
    let name = format!("ackmark-{}", found.log_dir.file_name().unwrap_or_default().display());
    beside("--out", out, &found, |parent| parent.join(name).join(&found.below))
}

fn beside(
    flag: &str,
    path: &Path,
    found: &InLogDir,
    place_in: impl FnOnce(&Path) -> PathBuf,
) -> Result<PathBuf, Failure> {
    let problem = format!("{flag} {}: {found}", path.display());
    let place = found.parent().map(place_in).map_err(|why| {
        Failure::unusable(format!("{problem}; {why}: name a directory outside it"))
    })?;
    say(&format!("{problem}; using {} on the same file system", place.display()));
    Ok(place)
}

/// Fails if `path`, the value of the setting `key`, is in a Kafka log directory.
pub(super) fn check_setting(key: &str, path: Option<impl AsRef<Path>>) -> Result<(), Failure> {
    let Some(path) = path else { return Ok(()) };
    log_dirs::require_outside(path.as_ref())
        .map_err(|error| Failure::unusable(format!("{key} = {}: {error}", path.as_ref().display())))
}

/// Removes the data that killed runs left in `directory`, and reports each removal on standard
/// error.
fn remove_leftovers(directory: &Path) {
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

/// Creates the folder `out/name` for results, so that an unwritable directory is found before
/// anything is measured.
pub(super) fn prepare_out(out: &Path, name: &str) -> Result<(), Failure> {
    folder::prepare(out, name).map_err(|error| unusable_out(&error))
}

/// Checks that [`prepare_out`] could create its folder, without writing anything.
pub(super) fn check_out(out: &Path, name: &str) -> Result<(), Failure> {
    let path = out.join(name);
    let existing = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok());
    let permitted = log_dirs::require_outside(&path)
        .and_then(|()| require_writable(existing.unwrap_or(Path::new("."))));
    permitted.map_err(|source| unusable_out(&WriteError { operation: "write in", path, source }))
}

fn unusable_out(error: &WriteError) -> Failure {
    let reason = with_sources(error);
    Failure::unusable(format!("{reason}; name a writable directory for the results with --out"))
}
