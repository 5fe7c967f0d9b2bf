//! No checksum covers a batch's leader epoch, nor the checkpoint of a log's epochs. A bit that raises
//! a batch's epoch makes recovery end the log behind it, in an epoch that has only that batch.

use std::path::Path;

use super::stored_files::distrust;
use crate::cluster::storage::format::checkpoint;
use crate::cluster::storage::{PartitionLog, StorageError};
use crate::kafka::types::{LeaderEpoch, Offset};

/// The last batch of a recovered log, if it was scanned and no other batch has its epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoneEpoch {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) offset: Offset,
    /// An intact batch followed, whose epoch is lower and fits those before.
    pub(crate) is_contradicted: bool,
}

impl PartitionLog {
    /// As of the time at which the log was opened.
    pub(crate) fn lone_epoch(&self) -> Option<LoneEpoch> {
        self.lone_epoch
    }
}

/// Has recovery take a log's epochs from its batches, if its checkpoint names one above `highest`.
pub(crate) fn doubt_epochs_above(
    directory: &Path,
    highest: LeaderEpoch,
) -> Result<(), StorageError> {
    // Recovery reports a checkpoint that cannot be read.
    let epochs = checkpoint::load_epochs(directory).unwrap_or_default();
    if epochs.last().is_some_and(|(epoch, _)| *epoch > highest) {
        distrust(directory, &[])?;
    }
    Ok(())
}
