//! Rejects files that a newer release wrote, before anything is changed.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::checkpoint::{EPOCHS_FILE, METADATA_FILE, METADATA_VERSION, RECOVERY_POINT_FILE};
use super::{index, log_start, producer_state};
use crate::cluster::storage::close::CLEAN_SHUTDOWN_FILE;
use crate::cluster::storage::journal::{files, link};
use crate::cluster::storage::ring::location::Location;
use crate::cluster::storage::segment::list_names;
use crate::cluster::storage::{METADATA_COPY_FILE, StorageError, is_log};
use crate::kafka::types::Format;

/// The text files of a log. Each begins with a line that holds its format version.
const TEXT_FILES: [&str; 7] = [
    METADATA_FILE,
    EPOCHS_FILE,
    RECOVERY_POINT_FILE,
    CLEAN_SHUTDOWN_FILE,
    producer_state::FILE,
    log_start::FILE,
    link::FILE,
];

/// Checks the format versions of every log and journal of a broker, without changing anything.
pub(crate) fn check_versions(
    data_directory: &Path,
    journal_directory: Option<&Path>,
) -> Result<(), StorageError> {
    // A directory that cannot be listed is reported later, when the broker claims it.
    let Ok(names) = list_names(data_directory) else { return Ok(()) };
    check_text(&data_directory.join(METADATA_COPY_FILE))?;
    let logs = names.iter().map(|name| data_directory.join(name));
    logs.filter(|directory| is_log(directory)).try_for_each(|log| check_log(&log))?;
    files::check_versions(data_directory)?;
    Location::find(data_directory, journal_directory)?.check_versions()
}

pub(in crate::cluster::storage) fn check_log(directory: &Path) -> Result<(), StorageError> {
    for name in list_names(directory)? {
        let path = directory.join(&name);
        if TEXT_FILES.contains(&name.as_str()) {
            check_text(&path)?;
        } else if name.ends_with(".index") {
            check(&path, "offset index", index::version(&head(&path)), index::VERSION)?;
        }
    }
    Ok(())
}

pub(in crate::cluster::storage) fn check_text(path: &Path) -> Result<(), StorageError> {
    let head = head(path);
    let head = String::from_utf8_lossy(&head);
    let line = head.split_once('\n').map(|(line, _)| line.trim_start_matches("version: "));
    let newest = if path.ends_with(METADATA_FILE) { METADATA_VERSION } else { 0 };
    check(path, "checkpoint", line.and_then(|line| line.parse().ok()), newest)
}

/// Fails if the version `found` is newer than `newest`. A file without a readable version passes,
/// since it is damaged and its own reader handles that.
pub(in crate::cluster::storage) fn check(
    path: &Path,
    name: &'static str,
    found: Option<u32>,
    newest: u32,
) -> Result<(), StorageError> {
    let checked = found.map_or(Ok(()), |found| Format { name, newest }.check(found));
    checked.map_err(|error| StorageError::Config(format!("{}: {error}", path.display())))
}

pub(in crate::cluster::storage) fn head(path: &Path) -> Vec<u8> {
    let mut head = Vec::new();
    let _ = File::open(path).and_then(|file| file.take(32).read_to_end(&mut head));
    head
}
