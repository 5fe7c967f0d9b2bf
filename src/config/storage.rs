//! Settings that apply to all logs of a broker.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::config::keys::replication::cluster::Cluster;
use crate::config::keys::table::{Read, key};
use crate::config::keys::units::{self, Scalar};
use crate::config::keys::values::Values;
use crate::kafka::types::{DurabilityMode, GroupCommit, LogLayout, Preparation, WriteBack};

/// The size in bytes of each file of a journal, unless the disk is small.
pub(crate) const JOURNAL_FILE_BYTES: u64 = 64 << 20;
/// The bytes that a shard's journal may take in addition to 1.5 times its live batches: three files
/// of slack, the one that takes appends, the next two, a spare one, and one that awaits a
/// checkpoint.
pub(crate) const JOURNAL_OVERHEAD_BYTES: u64 = 8 * JOURNAL_FILE_BYTES;

/// A broker's log layout, segment preparation and journal settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StorageConfig {
    /// Whether appends are made durable in each partition's segments or in a journal.
    pub layout: LogLayout,
    /// How segment files are allocated; `None` uses [`Preparation::default_for`] the durability
    /// mode.
    pub preparation: Option<Preparation>,
    /// The directory in which an earlier release kept its journals, if they have moved there since
    /// its last start. They are replayed once and removed.
    pub journal_directory: Option<PathBuf>,
    /// The size in bytes of a journal's files, which only simulations, tests and `torture` change.
    pub(crate) journal_file_bytes: u64,
    pub(crate) group_commit: GroupCommit,
    pub(crate) write_back: WriteBack,
    /// The cluster size that a broker assumes when it assigns partitions to its shards (event-loop
    /// threads), so that the logs that it leads are spread evenly. It is not taken from the
    /// metadata, because an open log cannot change its shard.
    pub(crate) stripe_brokers: usize,
}

impl Default for StorageConfig {
    fn default() -> StorageConfig {
        StorageConfig {
            layout: LogLayout::default(),
            preparation: None,
            journal_directory: None,
            journal_file_bytes: JOURNAL_FILE_BYTES,
            group_commit: Cluster::group_commit().default,
            write_back: Cluster::write_back().default,
            stripe_brokers: Cluster::brokers().default,
        }
    }
}

impl StorageConfig {
    /// The keys of a broker's `[log]` table that this struct reads. `journal_bytes` is ignored.
    pub(super) const KEYS: [&str; 7] = [
        "layout",
        "segment_preparation",
        "journal_directory",
        "journal_bytes",
        "group_commit",
        "write_back",
        "stripe_brokers",
    ];

    /// Returns the storage settings of a workload's `[cluster]` table, with `layout`.
    pub(crate) fn of(cluster: &Cluster, layout: LogLayout) -> StorageConfig {
        StorageConfig {
            layout,
            preparation: cluster.segment_preparation,
            journal_directory: None,
            journal_file_bytes: JOURNAL_FILE_BYTES,
            group_commit: cluster.group_commit,
            write_back: cluster.write_back,
            stripe_brokers: cluster.brokers,
        }
    }

    /// Reads the `[log]` table of a file in `folder`.
    pub(super) fn read<R: Read>(reader: &R, folder: &Path) -> Result<StorageConfig, R::Error> {
        let directory = reader.one("journal_directory", &key(None, Directory))?;
        Ok(StorageConfig {
            layout: reader.one("layout", &Cluster::log_layout())?,
            preparation: reader.one("segment_preparation", &Cluster::segment_preparation())?,
            journal_directory: directory.map(|directory| folder.join(directory)),
            journal_file_bytes: JOURNAL_FILE_BYTES,
            group_commit: reader.one("group_commit", &Cluster::group_commit())?,
            write_back: reader.one("write_back", &Cluster::write_back())?,
            stripe_brokers: reader.one("stripe_brokers", &Cluster::brokers())?,
        })
    }

    /// Returns every key except those of an earlier release's journal, with its value as written in
    /// a file.
    pub(super) fn written(&self) -> Vec<(&'static str, Scalar)> {
        vec![
            ("layout", Cluster::log_layout().values.write(&self.layout)),
            ("segment_preparation", Cluster::segment_preparation().values.write(&self.preparation)),
            ("group_commit", Cluster::group_commit().values.write(&self.group_commit)),
            ("write_back", Cluster::write_back().values.write(&self.write_back)),
            ("stripe_brokers", Cluster::brokers().values.write(&self.stripe_brokers)),
        ]
    }

    /// Returns how segment files are allocated under `mode`. With the journal layout they are never
    /// preallocated, because no append waits for them.
    pub fn segment_preparation(&self, mode: DurabilityMode) -> Preparation {
        match self.layout.under(mode) {
            LogLayout::Journal => Preparation::Growing,
            LogLayout::Segments => self.preparation.unwrap_or(Preparation::default_for(mode)),
        }
    }
}

/// Parses a directory, or an empty text for none.
struct Directory;

impl Values for Directory {
    type Value = Option<PathBuf>;

    fn read(&self, written: &Scalar) -> Result<Option<PathBuf>, String> {
        units::text(written).map(|text| (!text.is_empty()).then(|| text.into()))
    }

    fn write(&self, value: &Option<PathBuf>) -> Scalar {
        Scalar::Text(value.as_ref().map(|path| path.display().to_string()).unwrap_or_default())
    }

    fn schema(&self) -> Value {
        json!({ "type": "string" })
    }

    fn allowed(&self) -> String {
        "a directory".to_owned()
    }
}
