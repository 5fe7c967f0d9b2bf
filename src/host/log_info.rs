//! GetReplicaLogInfo: where this broker's replicas' logs end, for the controller's unclean recovery.
//! Answered whether the broker is fenced or not, by leaders and followers alike; each shard answers
//! for the replicas it owns.

use super::env::Log;
use super::message::PartitionRequest;
use super::replicas::Replica;
use super::scatter::{PartialResponse, ResponseIndex, SplitRequest};
use super::shard::Shard;
use crate::protocol::metadata::ClusterMetadata;
use crate::types::{ErrorCode, Offset, PartitionId, TopicPartition};
use crate::wire::{ReplicaLogInfo, ReplicaLogInfoRequest, ReplicaLogInfoResponse, Response};

/// Most replicas of one answer, as in the KIP; whoever asks for more has to ask again.
const REPLICAS_MAX: usize = 1000;

/// An answer being put together.
pub(super) struct LogInfoResponse(ReplicaLogInfoResponse);

impl LogInfoResponse {
    pub(super) fn into_response(self) -> Response {
        Response::GetReplicaLogInfo(self.0)
    }

    pub(super) fn fill(&mut self, position: ResponseIndex, info: ReplicaLogInfo) {
        self.0.topics[position.topic].1[position.partition] = info;
    }
}

/// The parts of a request: one for each replica asked for.
pub(super) fn split(shard: &Shard, request: ReplicaLogInfoRequest) -> SplitRequest {
    let mut asked: Vec<TopicPartition> = match request.topics {
        None => own_replicas(shard),
        Some(topics) => topics
            .into_iter()
            .flat_map(|(topic, partitions)| {
                partitions.into_iter().map(move |partition| TopicPartition { topic, partition })
            })
            .collect(),
    };
    let has_more_data = asked.len() > REPLICAS_MAX;
    asked.truncate(REPLICAS_MAX);
    let mut response =
        ReplicaLogInfoResponse { broker_epoch: shard.epoch, has_more_data, topics: Vec::new() };
    let mut parts = Vec::with_capacity(asked.len());
    for id in asked {
        if response.topics.last().is_none_or(|(topic, _)| *topic != id.topic) {
            response.topics.push((id.topic, Vec::new()));
        }
        let topic = response.topics.len() - 1;
        let (_, replicas) = &mut response.topics[topic];
        parts.push((
            ResponseIndex { topic, partition: replicas.len() },
            PartitionRequest::LogInfo(id),
        ));
        replicas.push(nothing_known(id.partition, ErrorCode::UnknownServerError));
    }
    let partial = PartialResponse::LogInfo(LogInfoResponse(response));
    SplitRequest { partial, parts, is_finishing: false }
}

fn own_replicas(shard: &Shard) -> Vec<TopicPartition> {
    let own = shard.config.node_id;
    let partitions = shard.metadata.partitions();
    partitions.filter(|(_, known)| known.replicas.contains(&own)).map(|(id, _)| id).collect()
}

/// What the owner says of a replica that it does not have.
pub(super) fn absent(metadata: &ClusterMetadata, id: TopicPartition) -> ReplicaLogInfo {
    let error = match (metadata.topic(id.topic), metadata.partition(id)) {
        (None, _) => ErrorCode::UnknownTopicId,
        (Some(_), None) => ErrorCode::UnknownTopicOrPartition,
        (Some(_), Some(_)) => ErrorCode::NotLeaderOrFollower,
    };
    nothing_known(id.partition, error)
}

fn nothing_known(partition: PartitionId, error: ErrorCode) -> ReplicaLogInfo {
    ReplicaLogInfo {
        partition,
        last_written_leader_epoch: None,
        current_leader_epoch: None,
        log_end_offset: Offset(-1),
        error,
    }
}

/// What it says of one that it has.
pub(super) fn present<L: Log>(replica: &Replica<L>) -> ReplicaLogInfo {
    let end = replica.machine.log_end_offset();
    // The log remembers its last record's epoch when that record has expired; the machine does not.
    let expired = replica.log.contents().epochs.last().map(|(epoch, _)| *epoch);
    ReplicaLogInfo {
        partition: replica.id.partition,
        last_written_leader_epoch: replica.machine.leader_epochs().of_last_record(end).or(expired),
        current_leader_epoch: replica.machine.leader_epoch(),
        log_end_offset: end,
        error: ErrorCode::None,
    }
}
