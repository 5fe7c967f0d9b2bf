//! Result types for the bytes of the brokers' logs that a load left dirty in the page cache: how
//! many there were, and how long the final sync of each disk took.

use serde::{Deserialize, Serialize};

/// The write-back state of the brokers' logs after one uninterrupted run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct LogWriteBack {
    /// The final sync of the logs on each disk, after a load in a page cache mode.
    pub(crate) drives: Vec<FinalSync>,
    /// The bytes of all segments that were still dirty after a load in a synced mode; null if they were
    /// not counted.
    pub(crate) unsynced_bytes: Option<u64>,
    /// The first error with which a file system reported a failed write.
    pub(crate) error: Option<String>,
}

/// The sync of the logs on one disk after the load had ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct FinalSync {
    /// The brokers whose logs are on that disk, such as `broker-1`.
    pub(crate) nodes: Vec<String>,
    /// The seconds until the sync completed or was interrupted.
    pub(crate) took_s: f64,
    /// Whether the sync completed. False if it was interrupted.
    pub(crate) has_ended: bool,
    /// The progress of the sync, as pairs of the seconds since it began and the bytes of the logs
    /// that were still dirty. Empty if the dirty bytes could not be read.
    pub(crate) dirty_bytes: Vec<(f64, u64)>,
}
