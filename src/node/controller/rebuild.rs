//! Begins a metadata log with a broker's copy, which the operator has put into the data directory.

use std::{fs, io};

use super::metadata_log::{DIRECTORY, MetadataLogError, at, sync_directory};
use super::raft::seed_snapshot;
use crate::config::node::ControllerConfig;
use crate::host::metadata_copy::{FILE, OUTDATED_FILE, decode};
use crate::node::logging;

/// Turns such a file into a snapshot and removes it. All voters make the same snapshot of it.
pub(super) fn from_copy(config: &ControllerConfig) -> Result<(), MetadataLogError> {
    let data_dir = &config.data_dir;
    let mut paths = [FILE, OUTDATED_FILE].into_iter().map(|name| data_dir.join(name));
    let Some(path) = paths.find(|path| path.exists()) else { return Ok(()) };
    if data_dir.join(DIRECTORY).exists() {
        let advice = format!("there is one already; move {DIRECTORY} away, or remove this file");
        return at(&path, "rebuild the metadata log", Err(io::Error::other(advice)));
    }
    let Some(mut metadata) = decode(&at(&path, "read", fs::read(&path))?) else {
        return Err(MetadataLogError::Foreign { path, what: "the copy of the metadata" });
    };
    if path.ends_with(OUTDATED_FILE) {
        metadata.distrust();
    }
    let voters = config.voters.iter().map(|(id, _)| *id).chain([config.node_id]);
    seed_snapshot(data_dir, &Vec::from_iter(voters), &metadata)?;
    at(&path, "remove", fs::remove_file(&path))?;
    logging::info(format_args!(
        "metadata log: rebuilt from {} up to offset {}",
        path.display(),
        metadata.end_offset()
    ));
    sync_directory(data_dir)
}
