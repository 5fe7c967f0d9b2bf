//! Helps to detect a corrupt leader epoch, which no checksum covers in a batch or in the epoch
//! checkpoint.
//!
//! If a flipped bit raises a batch's epoch, recovery ends the log after that batch, because the
//! next one has a lower epoch. The log then ends in a *lone epoch*, which has only that batch.

use std::path::Path;

use super::stored_files::distrust;
use crate::cluster::storage::format::checkpoint;
use crate::cluster::storage::{PartitionLog, StorageError};
use crate::kafka::types::{LeaderEpoch, Offset};

/// The last batch of a recovered log, if recovery scanned it and no other batch has its leader
/// epoch. No checksum covers that epoch, so it may be corrupt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoneEpoch {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) offset: Offset,
    /// Whether an intact batch followed whose epoch is lower, but consistent with the earlier
    /// batches, which shows that `epoch` is corrupt.
    pub(crate) is_contradicted: bool,
}

impl PartitionLog {
    /// Returns the last batch that recovery found when the log was opened, if no other batch has
    /// its leader epoch. Such an epoch may be corrupt.
    pub(crate) fn lone_epoch(&self) -> Option<LoneEpoch> {
        self.lone_epoch
    }
}

/// Makes recovery read a log's leader epochs from its batches, if its checkpoint names an epoch
/// above `highest`.
pub(crate) fn doubt_epochs_above(
    directory: &Path,
    highest: LeaderEpoch,
) -> Result<(), StorageError> {
    // An unreadable checkpoint is ignored here, because recovery reports it.
    let epochs = checkpoint::load_epochs(directory).unwrap_or_default();
    if epochs.last().is_some_and(|(epoch, _)| *epoch > highest) {
        distrust(directory, &[])?;
    }
    Ok(())
}
