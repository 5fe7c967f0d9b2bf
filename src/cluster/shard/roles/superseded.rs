//! Handles the superseded logs of a broker that has missed a rebuild of the controllers. Each such
//! log is either set aside (it *yields*) once another replica leads, or adopted if this replica is
//! elected. The rules are in `protocol::broker::SupersededLog`.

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

/// Sets aside the stored logs that must already yield, and marks the others as superseded.
pub(super) fn mark_logs<P: ShardEnv>(cx: &mut Context<'_, P>) -> Result<(), HostError> {
    cx.env.yield_logs(&|id| fate(cx.shard, id) != SupersededLog::Yields)
}

/// Returns the partition and its state if its log is marked as superseded and must now be set
/// aside.
pub(super) fn to_yield<P: ShardEnv>(
    cx: &Context<'_, P>,
    id: TopicPartition,
) -> Option<(TopicPartition, PartitionMetadata)> {
    if !cx.env.is_superseded(id) || fate(cx.shard, id) != SupersededLog::Yields {
        return None;
    }
    Some((id, cx.shard.metadata.partition(id)?.to_partition_metadata()))
}

/// Removes the superseded mark from the log of `id` if this replica is about to lead.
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
