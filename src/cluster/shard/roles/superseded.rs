//! The logs of a broker that has missed a rebuild of the controllers. The rules are in
//! `protocol::broker::SupersededLog`.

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
    partition.map_or(SupersededLog::Yields, |it| SupersededLog::of(it, shard.config.node_id))
}

/// Sets aside the stored logs that yield already, and marks the others.
pub(super) fn mark_logs<P: ShardEnv>(cx: &mut Context<'_, P>) -> Result<(), HostError> {
    cx.env.yield_logs(&|id| fate(cx.shard, id) != SupersededLog::Yields)
}

/// The partition and its state, if its log is marked and is to be set aside now.
pub(super) fn to_yield<P: ShardEnv>(
    cx: &Context<'_, P>,
    id: TopicPartition,
) -> Option<(TopicPartition, PartitionMetadata)> {
    if !cx.env.is_superseded(id) || fate(cx.shard, id) != SupersededLog::Yields {
        return None;
    }
    Some((id, cx.shard.metadata.partition(id)?.to_partition_metadata()))
}

/// Removes the mark of a log that is about to lead.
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
