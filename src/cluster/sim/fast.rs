//! The profile `fast`: the settings of `preset = "fast"` over those that a seed has drawn.

use super::options::Options;
use super::random::Random;
use super::retention::Limits;
use crate::config::storage::StorageConfig;
use crate::config::workload::{Cluster, Preset};

pub(super) fn apply(random: &mut Random, options: &mut Options, has_storage: bool) {
    let broker = &mut options.broker;
    // The preset recycles under any retention limit.
    let cluster = Cluster { retention_bytes: Some(0), ..Cluster::plain() };
    let cluster = cluster.with_preset(Preset::Fast, broker.log.durability);
    let fast = StorageConfig::of(&cluster, broker.storage.layout);
    broker.replica_fetch_pipeline = cluster.fetch_pipeline;
    broker.storage = StorageConfig {
        // The preset's credit would seldom run out.
        fetch_depth: random.pick(&[2, fast.fetch_depth]),
        journal_bytes: broker.storage.journal_bytes,
        ..fast
    };
    // Only deleted segments are recycled.
    if has_storage && matches!(options.clients.retention, Limits { bytes: None, ms: None }) {
        options.clients.retention.bytes = Some(2 * broker.log.segment_bytes);
    }
}
