//! GetReplicaLogInfo: the log ends of this broker's replicas, for the controller's unclean
//! recovery. Leaders and followers respond, even when fenced. Each shard reports the replicas it
//! owns.

use super::env::Log;
use super::message::PartitionRequest;
use super::replicas::Replica;
use super::scatter::{PartialResponse, ResponseIndex, SplitRequest};
use super::state::Shard;
use crate::kafka::protocol::broker::SupersededLog;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{ErrorCode, Offset, PartitionId, TopicPartition};
use crate::kafka::wire::{ReplicaLogInfo, ReplicaLogInfoRequest, ReplicaLogInfoResponse, Response};

/// The most replicas in one response, as in KIP-966. `has_more_data` tells the client to request
/// the remaining ones.
const REPLICAS_MAX: usize = 1000;

/// A response that is filled in as the shards' results arrive.
pub(super) struct LogInfoResponse(ReplicaLogInfoResponse);

impl LogInfoResponse {
    pub(super) fn into_response(self) -> Response {
        Response::GetReplicaLogInfo(self.0)
    }

    pub(super) fn fill(&mut self, position: ResponseIndex, info: ReplicaLogInfo) {
        self.0.topics[position.topic].1[position.partition] = info;
    }
}

/// Splits a GetReplicaLogInfo request into one part for each requested replica.
pub(super) fn split(shard: &Shard, request: ReplicaLogInfoRequest) -> SplitRequest {
    let mut requested: Vec<TopicPartition> = match request.topics {
        None => own_replicas(shard),
        Some(topics) => topics
            .into_iter()
            .flat_map(|(topic, partitions)| {
                partitions.into_iter().map(move |partition| TopicPartition { topic, partition })
            })
            .collect(),
    };
    let has_more_data = requested.len() > REPLICAS_MAX;
    requested.truncate(REPLICAS_MAX);
    let mut response =
        ReplicaLogInfoResponse { broker_epoch: shard.epoch, has_more_data, topics: Vec::new() };
    let mut parts = Vec::with_capacity(requested.len());
    for id in requested {
        if response.topics.last().is_none_or(|(topic, _)| *topic != id.topic) {
            response.topics.push((id.topic, Vec::new()));
        }
        let topic = response.topics.len() - 1;
        let (_, replicas) = &mut response.topics[topic];
        parts.push((
            ResponseIndex { topic, partition: replicas.len() },
            PartitionRequest::LogInfo(id),
        ));
        replicas.push(error_entry(id.partition, ErrorCode::UnknownServerError));
    }
    let partial = PartialResponse::LogInfo(LogInfoResponse(response));
    SplitRequest::new(partial, parts)
}

fn own_replicas(shard: &Shard) -> Vec<TopicPartition> {
    let own = shard.config.node_id;
    let partitions = shard.metadata.partitions();
    partitions.filter(|(_, known)| known.replicas.contains(&own)).map(|(id, _)| id).collect()
}

/// The entry for a replica that this broker does not host.
pub(super) fn absent(metadata: &ClusterMetadata, id: TopicPartition) -> ReplicaLogInfo {
    let error = match (metadata.topic(id.topic), metadata.partition(id)) {
        (None, _) => ErrorCode::UnknownTopicId,
        (Some(_), None) => ErrorCode::UnknownTopicOrPartition,
        (Some(_), Some(_)) => ErrorCode::NotLeaderOrFollower,
    };
    error_entry(id.partition, error)
}

fn error_entry(partition: PartitionId, error: ErrorCode) -> ReplicaLogInfo {
    ReplicaLogInfo {
        partition,
        last_written_leader_epoch: None,
        current_leader_epoch: None,
        log_end_offset: Offset(-1),
        error,
    }
}

/// Lowers the last written leader epoch in `info` where [`SupersededLog::ranked_epoch`] says so.
/// `info` describes a log from before a rebuild of the controllers' metadata, whose epochs must not
/// outrank those of the partition's candidates in an unclean recovery.
pub(super) fn rank_superseded(shard: &Shard, id: TopicPartition, info: &mut ReplicaLogInfo) {
    if let Some(partition) = shard.metadata.partition(id)
        && let Some(written) = &mut info.last_written_leader_epoch
    {
        *written = SupersededLog::ranked_epoch(partition, shard.config.node_id, *written);
    }
}

/// Returns the GetReplicaLogInfo entry of a replica that this broker hosts: its log end offset and
/// leader epochs.
pub(super) fn present<L: Log>(replica: &Replica<L>) -> ReplicaLogInfo {
    let end = replica.machine.log_end_offset();
    // If retention has deleted every record, the state machine no longer knows the last record's
    // leader epoch, but the log still does.
    let expired = replica.log.contents().epochs.last().map(|(epoch, _)| *epoch);
    ReplicaLogInfo {
        partition: replica.id.partition,
        last_written_leader_epoch: replica.machine.leader_epochs().of_last_record(end).or(expired),
        current_leader_epoch: replica.machine.leader_epoch(),
        log_end_offset: end,
        error: ErrorCode::None,
    }
}
