//! Handles the partition logs of a broker after the controllers were rebuilt from a copy of the
//! metadata that lacks this broker's last changes.
//!
//! These logs are called *superseded*. Their leader epochs may denote other records on other
//! replicas, so they must not follow a leader, but they may hold the only copy of their records.
//! Each is kept while its partition has no leader, and becomes an ordinary log again if this
//! replica is elected. It is moved aside if another replica leads or the partition is no longer
//! assigned to this broker. The rules are in `protocol::broker::SupersededLog`.

use super::halt_if_ahead;
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::error::HostError;
use crate::cluster::shard::replicas::{Replicas, check};
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::broker::SupersededLog;
use crate::kafka::protocol::partition::PartitionMetadata;
use crate::kafka::types::TopicPartition;

fn fate(shard: &Shard, id: TopicPartition) -> SupersededLog {
    let partition = shard.metadata.partition(id);
    partition.map_or(SupersededLog::Yields, |partition| {
        SupersededLog::of(partition, shard.config.node_id)
    })
}

/// Moves aside each stored log whose partition has another leader or is not assigned to this
/// broker, and marks the other logs as predating the rebuild of the controllers (superseded).
pub(super) fn mark_logs<P: ShardEnv>(cx: &mut Context<'_, P>) -> Result<(), HostError> {
    cx.env.yield_logs(&|id| fate(cx.shard, id) != SupersededLog::Yields)
}

/// Returns the partition and its state if its log predates a rebuild of the controllers and must
/// now be moved aside, because another replica leads or the partition is no longer assigned here.
pub(super) fn to_yield<P: ShardEnv>(
    cx: &Context<'_, P>,
    id: TopicPartition,
) -> Option<(TopicPartition, PartitionMetadata)> {
    if !cx.env.is_superseded(id) || fate(cx.shard, id) != SupersededLog::Yields {
        return None;
    }
    Some((id, cx.shard.metadata.partition(id)?.to_partition_metadata()))
}

/// Makes the log of `id` an ordinary log again, if it was marked as predating a rebuild of the
/// controllers and this replica is about to lead.
pub(super) fn adopt_if_elected<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    replicas: &Replicas<P::Log>,
    id: TopicPartition,
) {
    if cx.env.is_superseded(id)
        && fate(cx.shard, id) == SupersededLog::Leads
        && let Some(replica) = replicas.find(id)
    {
        halt_if_ahead(cx, id, &replica.log);
        check(cx.shard, cx.env.adopt_log(id));
    }
}
