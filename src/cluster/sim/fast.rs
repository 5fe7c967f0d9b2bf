//! Implements the simulation profile `fast`, which applies the settings of `preset = "fast"` on top
//! of the options that a seed has drawn.

use super::options::Options;
use super::random::Random;
use super::retention::Limits;
use crate::config::storage::StorageConfig;
use crate::config::workload::{Cluster, Preset};

pub(super) fn apply(random: &mut Random, options: &mut Options, has_storage: bool) {
    let broker = &mut options.broker;
    // The preset recycles segments only if a retention limit is set; its value does not matter.
    let cluster = Cluster { retention_bytes: Some(0), ..Cluster::plain() };
    let cluster = cluster.with_preset(Preset::Fast, broker.log.durability);
    let fast = StorageConfig::of(&cluster, broker.storage.layout);
    broker.replica_fetch_pipeline = cluster.fetch_pipeline;
    // Some runs use a `replica.fetch_depth` of 2 instead of the preset's, at which the bytes in
    // flight to a follower would seldom reach their limit.
    broker.replica_fetch_depth = random.pick(&[2, cluster.fetch_depth]);
    broker.storage =
        StorageConfig { journal_file_bytes: broker.storage.journal_file_bytes, ..fast };
    // Set a retention limit, because only deleted segments are recycled.
    if has_storage && matches!(options.clients.retention, Limits { bytes: None, ms: None }) {
        options.clients.retention.bytes = Some(2 * broker.log.segment_bytes);
    }
}
