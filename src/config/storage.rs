//! Settings that apply to all logs of a broker.

use std::path::PathBuf;

use crate::types::{DurabilityMode, LogLayout, Preparation};

/// Layout, segment preparation and journal of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StorageConfig {
    /// Where appends are made durable.
    pub layout: LogLayout,
    /// `None` for [`Preparation::default_for`] the durability mode.
    pub preparation: Option<Preparation>,
    /// `None` keeps the journals in the data directory.
    pub journal_directory: Option<PathBuf>,
    /// Size of each shard's journal.
    pub journal_bytes: u64,
}

impl Default for StorageConfig {
    fn default() -> StorageConfig {
        StorageConfig {
            layout: LogLayout::default(),
            preparation: None,
            journal_directory: None,
            journal_bytes: 256 << 20,
        }
    }
}

impl StorageConfig {
    /// How segments are prepared under `mode`. Behind a journal they always grow: no append waits
    /// for them.
    pub fn segment_preparation(&self, mode: DurabilityMode) -> Preparation {
        match self.layout.under(mode) {
            LogLayout::Journal => Preparation::Growing,
            LogLayout::Segments => self.preparation.unwrap_or(Preparation::default_for(mode)),
        }
    }
}
