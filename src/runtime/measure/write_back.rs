//! What became of the bytes that a load left in the page cache.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of the brokers' logs after one unbroken run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct LogWriteBack {
    /// One entry for each drive, after a load in the page cache.
    pub(crate) drives: Vec<FinalSync>,
    /// The bytes of all segments that were still dirty after a load in a synced mode; null if they were
    /// not counted.
    pub(crate) unsynced_bytes: Option<u64>,
    /// The first error with which a file system reported a failed write.
    pub(crate) error: Option<String>,
}

/// The sync of the logs on one drive.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct FinalSync {
    /// The brokers on that drive, such as `broker-1`.
    pub(crate) nodes: Vec<String>,
    pub(crate) took_s: f64,
    /// False if it was interrupted.
    pub(crate) has_ended: bool,
    /// Pairs of the seconds since it began and the bytes of the logs that were not stored yet. Empty
    /// if no source showed them.
    pub(crate) dirty_bytes: Vec<(f64, u64)>,
}
