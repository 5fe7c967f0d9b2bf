//! Settings that apply to all logs of a broker.

use std::path::{Path, PathBuf};

use crate::config::keys::replication::cluster::Cluster;
use crate::config::keys::replication::later_settings::LaterSettings;
use crate::config::keys::table::Read;
use crate::config::keys::units::Scalar;
use crate::config::keys::values::Values;
use crate::kafka::types::{DurabilityMode, Engine, GroupCommit, LogLayout, Preparation, WriteBack};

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
    pub(crate) group_commit: GroupCommit,
    pub(crate) write_back: WriteBack,
    /// `uring` or `epoll`, if the broker was given one of them. It is here because `BrokerConfig`
    /// cannot gain a field; use that type's methods.
    pub(crate) named_engine: Option<Engine>,
    /// The number of brokers for which the logs that one of them leads are spread evenly over its
    /// shards. It is not taken from the metadata, because an open log cannot change its shard.
    pub(crate) stripe_brokers: usize,
    /// `replica.fetch_depth`, which is here for the same reason as `named_engine`.
    pub(crate) fetch_depth: usize,
}

impl Default for StorageConfig {
    fn default() -> StorageConfig {
        StorageConfig {
            layout: LogLayout::default(),
            preparation: None,
            journal_directory: None,
            journal_bytes: Cluster::journal_bytes().default,
            group_commit: LaterSettings::group_commit().default,
            write_back: LaterSettings::write_back().default,
            named_engine: None,
            stripe_brokers: Cluster::brokers().default,
            fetch_depth: LaterSettings::fetch_depth().default,
        }
    }
}

impl StorageConfig {
    /// Its keys in a broker's `[log]` table.
    pub(super) const KEYS: [&str; 7] = [
        "layout",
        "segment_preparation",
        "journal_directory",
        "journal_bytes",
        "group_commit",
        "write_back",
        "stripe_brokers",
    ];

    /// What a workload sets. The journal directory is the parent of all brokers' directories.
    pub(crate) fn of(cluster: &Cluster, layout: LogLayout) -> StorageConfig {
        StorageConfig {
            layout,
            preparation: cluster.segment_preparation,
            journal_directory: cluster.journal_directory.clone(),
            journal_bytes: cluster.journal_bytes,
            group_commit: cluster.later_settings().group_commit,
            write_back: cluster.later_settings().write_back,
            named_engine: None,
            stripe_brokers: cluster.brokers,
            fetch_depth: cluster.later_settings().fetch_depth,
        }
    }

    /// Reads the `[log]` table of a file in `folder`.
    pub(super) fn read<R: Read>(reader: &R, folder: &Path) -> Result<StorageConfig, R::Error> {
        let directory = reader.one("journal_directory", &Cluster::journal_directory())?;
        Ok(StorageConfig {
            layout: reader.one("layout", &Cluster::log_layout())?,
            preparation: reader.one("segment_preparation", &Cluster::segment_preparation())?,
            journal_directory: directory.map(|directory| folder.join(directory)),
            journal_bytes: reader.one("journal_bytes", &Cluster::journal_bytes())?,
            group_commit: reader.one("group_commit", &LaterSettings::group_commit())?,
            write_back: reader.one("write_back", &LaterSettings::write_back())?,
            named_engine: None,
            stripe_brokers: reader.one("stripe_brokers", &Cluster::brokers())?,
            fetch_depth: LaterSettings::fetch_depth().default,
        })
    }

    /// Every key but the directory, as a file has it.
    pub(super) fn written(&self) -> Vec<(&'static str, Scalar)> {
        vec![
            ("layout", Cluster::log_layout().values.write(&self.layout)),
            ("segment_preparation", Cluster::segment_preparation().values.write(&self.preparation)),
            ("journal_bytes", Cluster::journal_bytes().values.write(&self.journal_bytes)),
            ("group_commit", LaterSettings::group_commit().values.write(&self.group_commit)),
            ("write_back", LaterSettings::write_back().values.write(&self.write_back)),
            ("stripe_brokers", Cluster::brokers().values.write(&self.stripe_brokers)),
        ]
    }

    /// How segments are prepared under `mode`. Behind a journal they always grow: no append waits
    /// for them.
    pub fn segment_preparation(&self, mode: DurabilityMode) -> Preparation {
        match self.layout.under(mode) {
            LogLayout::Journal => Preparation::Growing,
            LogLayout::Segments => self.preparation.unwrap_or(Preparation::default_for(mode)),
        }
    }
}
