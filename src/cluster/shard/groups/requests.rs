//! Splits group requests: each group's part goes to the shard that owns its partition of the
//! offsets topic.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetFetchRequest,
    OffsetFetchResponse, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::super::describe::{GROUP_OPERATIONS, OPERATIONS_UNKNOWN};
use super::super::message::PartitionRequest;
use super::super::scatter::{PartialResponse, ResponseIndex, SplitRequest};
use super::super::state::Shard;
use super::responses::{GroupResponse, unfetched};
use super::topic::{offsets_topic, partition};
use crate::kafka::protocol::group::coordinator::{
    ClientIdentity, CommitOffsets, CommittedOffset, Details, Join, MemberIdentity, Request, Sync,
};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::types::{ErrorCode, Offset, PartitionId, TopicPartition};
use crate::kafka::wire::{self, RequestHead, Response};

/// The first version of JoinGroup with MEMBER_ID_REQUIRED (KIP-394). The next constant is the first
/// version with `skip_assignment` (KIP-814).
const RETURNS_WITH_ID_FROM: i16 = 4;
const SKIPS_ASSIGNMENT_FROM: i16 = 9;
/// First version of LeaveGroup with several members.
const SEVERAL_LEAVE_FROM: i16 = 3;
/// First version of OffsetFetch with several groups.
const SEVERAL_FETCH_FROM: i16 = 8;
/// The most characters of the client id that are used as the prefix of a member id.
const CLIENT_ID_CHARS_MAX: usize = 100;

/// Generates member ids that are unique across shards, brokers and broker epochs.
#[derive(Default)]
pub(in crate::cluster::shard) struct MemberIds(u64);

impl MemberIds {
    pub(super) fn next(&mut self, shard: &Shard, client: &str) -> MemberId {
        self.0 += 1;
        let client: String = client.chars().take(CLIENT_ID_CHARS_MAX).collect();
        let epoch = shard.epoch.map_or(0, |epoch| epoch.0);
        let (broker, shard, number) = (shard.config.node_id, shard.id.0, self.0);
        MemberId(format!("{client}-{broker}-{epoch}-{shard}-{number}").into())
    }
}

/// Splits a request into one part per group. `requests` must be in the order of the groups in
/// `response`.
fn split(
    shard: &Shard,
    version: i16,
    response: Response,
    requests: impl IntoIterator<Item = (GroupId, Request)>,
) -> SplitRequest {
    let requests =
        requests.into_iter().map(|(group, request)| (group, request, Details::default()));
    split_detailed(shard, version, response, requests)
}

/// Wraps a finished `response` as a request without parts, so that no coordinator is asked.
pub(super) fn respond(shard: &Shard, version: i16, response: Response) -> SplitRequest {
    split(shard, version, response, [])
}

pub(super) fn split_detailed(
    shard: &Shard,
    version: i16,
    response: Response,
    requests: impl IntoIterator<Item = (GroupId, Request, Details)>,
) -> SplitRequest {
    let mut partial = GroupResponse::new(version, response);
    let mut parts = Vec::new();
    for (index, (group, request, details)) in requests.into_iter().enumerate() {
        let position = ResponseIndex { topic: index, partition: 0 };
        match partition(&shard.metadata, &group) {
            Some(id) => {
                let part = Box::new((group.to_string(), request, details));
                parts.push((position, PartitionRequest::Group(id, part)));
            }
            None => {
                let refused = request.refused(ErrorCode::NotCoordinator);
                partial.fill(&shard.metadata, position, refused);
            }
        }
    }
    SplitRequest::new(PartialResponse::Group(Box::new(partial)), parts)
}

fn identity(member: &StrBytes, instance: Option<&StrBytes>) -> MemberIdentity {
    MemberIdentity {
        member: MemberId(member.as_str().into()),
        instance: instance.map(|instance| instance.as_str().into()),
    }
}

fn partition_named(topic: &str, partition: i32) -> GroupPartition {
    GroupPartition { topic: topic.into(), partition: PartitionId(partition) }
}

pub(super) fn named(topic: &str, partitions: &[i32]) -> Vec<GroupPartition> {
    partitions.iter().map(|&partition| partition_named(topic, partition)).collect()
}

pub(super) fn millis(millis: i32) -> Duration {
    Duration::from_millis(millis.max(0).unsigned_abs().into())
}

pub(in crate::cluster::shard) fn join(
    shard: &Shard,
    ids: &mut MemberIds,
    head: &RequestHead,
    request: JoinGroupRequest,
) -> SplitRequest {
    let (version, client) = (head.version, head.client_id.as_deref().unwrap_or_default());
    let rebalance_timeout_ms = match version {
        0 => request.session_timeout_ms,
        _ => request.rebalance_timeout_ms,
    };
    let protocols = request.protocols.into_iter();
    let join = Request::Join(Join {
        identity: identity(&request.member_id, request.group_instance_id.as_ref()),
        new_id: ids.next(shard, client),
        client: ClientIdentity { id: client.to_owned(), host: String::new() },
        session_timeout: millis(request.session_timeout_ms),
        rebalance_timeout: millis(rebalance_timeout_ms),
        protocol_type: request.protocol_type.to_string(),
        protocols: protocols
            .map(|protocol| (protocol.name.to_string(), protocol.metadata))
            .collect(),
        returns_with_id: version >= RETURNS_WITH_ID_FROM,
        may_skip_assignment: version >= SKIPS_ASSIGNMENT_FROM,
    });
    split(shard, version, Response::JoinGroup(Default::default()), [(request.group_id, join)])
}

pub(in crate::cluster::shard) fn sync(
    shard: &Shard,
    version: i16,
    request: SyncGroupRequest,
) -> SplitRequest {
    let assignments = request.assignments.into_iter();
    let text = |text: StrBytes| text.to_string();
    let sync = Request::Sync(Sync {
        identity: identity(&request.member_id, request.group_instance_id.as_ref()),
        generation: Generation(request.generation_id),
        protocol_type: request.protocol_type.map(text),
        protocol: request.protocol_name.map(text),
        assignments: assignments
            .map(|assigned| (MemberId(assigned.member_id.as_str().into()), assigned.assignment))
            .collect(),
    });
    split(shard, version, Response::SyncGroup(Default::default()), [(request.group_id, sync)])
}

pub(in crate::cluster::shard) fn heartbeat(
    shard: &Shard,
    version: i16,
    request: HeartbeatRequest,
) -> SplitRequest {
    let identity = identity(&request.member_id, request.group_instance_id.as_ref());
    let heartbeat = Request::Heartbeat { identity, generation: Generation(request.generation_id) };
    split(shard, version, Response::Heartbeat(Default::default()), [(request.group_id, heartbeat)])
}

pub(in crate::cluster::shard) fn leave(
    shard: &Shard,
    version: i16,
    request: LeaveGroupRequest,
) -> SplitRequest {
    let several = request.members.iter();
    let leaving = match version < SEVERAL_LEAVE_FROM {
        true => vec![identity(&request.member_id, None)],
        false => several
            .map(|member| identity(&member.member_id, member.group_instance_id.as_ref()))
            .collect(),
    };
    let response = Response::LeaveGroup(Default::default());
    split(shard, version, response, [(request.group_id, Request::Leave(leaving))])
}

/// Splits an OffsetCommit request. Offsets of partitions that do not exist are refused here, and
/// never reach the coordinator.
pub(in crate::cluster::shard) fn commit(
    shard: &Shard,
    version: i16,
    request: OffsetCommitRequest,
) -> SplitRequest {
    let metadata = &shard.metadata;
    let mut offsets = Vec::new();
    let topics = request.topics.iter().map(|topic| {
        let known = metadata.topic_id(&topic.name).and_then(|id| metadata.topic(id));
        let partitions = topic.partitions.iter().map(|committed| {
            let index = committed.partition_index;
            let entry = OffsetCommitResponsePartition::default().with_partition_index(index);
            if known.is_none_or(|topic| !topic.partitions.contains_key(&PartitionId(index))) {
                return entry.with_error_code(ErrorCode::UnknownTopicOrPartition.code());
            }
            let offset = CommittedOffset {
                offset: Offset(committed.committed_offset),
                leader_epoch: committed.committed_leader_epoch,
                metadata: committed.committed_metadata.as_deref().unwrap_or_default().to_owned(),
            };
            offsets.push((partition_named(&topic.name, index), offset));
            entry
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let response = OffsetCommitResponse::default().with_topics(topics.collect());
    let commit = Request::Commit(CommitOffsets {
        identity: identity(&request.member_id, request.group_instance_id.as_ref()),
        generation: Generation(request.generation_id_or_member_epoch),
        offsets,
    });
    split(shard, version, Response::OffsetCommit(response), [(request.group_id, commit)])
}

pub(in crate::cluster::shard) fn fetch(
    shard: &Shard,
    version: i16,
    request: OffsetFetchRequest,
) -> SplitRequest {
    if version < SEVERAL_FETCH_FROM {
        let topics: Option<Vec<GroupPartition>> = request.topics.map(|topics| {
            let named =
                topics.iter().flat_map(|topic| named(&topic.name, &topic.partition_indexes));
            named.collect()
        });
        let response =
            Response::OffsetFetch(unfetched(version, topics.as_deref().unwrap_or_default()));
        return split(shard, version, response, [(request.group_id, Request::Fetch(topics))]);
    }
    let requests = request.groups.iter().map(|group| {
        let topics = group.topics.as_ref().map(|topics| {
            let named =
                topics.iter().flat_map(|topic| named(&topic.name, &topic.partition_indexes));
            named.collect()
        });
        let is_member = group.member_id.is_some() || group.member_epoch >= 0;
        let id = MemberId(group.member_id.as_deref().unwrap_or_default().into());
        let member = is_member.then_some((id, Generation(group.member_epoch)));
        (group.group_id.clone(), Request::Fetch(topics), Details { member, ..Details::default() })
    });
    let entries = request.groups.iter();
    let entries = entries
        .map(|group| OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone()));
    let response = OffsetFetchResponse::default().with_groups(entries.collect());
    split_detailed(shard, version, Response::OffsetFetch(response), requests)
}

pub(in crate::cluster::shard) fn delete_offsets(
    shard: &Shard,
    version: i16,
    request: OffsetDeleteRequest,
) -> SplitRequest {
    let partitions = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| partition_named(&topic.name, partition.partition_index))
    });
    let delete = Request::DeleteOffsets(partitions.collect());
    let details =
        Details { subscribed_topics: Some(wire::subscribed_topics), ..Details::default() };
    let response = Response::OffsetDelete(Default::default());
    split_detailed(shard, version, response, [(request.group_id, delete, details)])
}

pub(in crate::cluster::shard) fn describe(
    shard: &Shard,
    version: i16,
    request: DescribeGroupsRequest,
) -> SplitRequest {
    let operations =
        if request.include_authorized_operations { GROUP_OPERATIONS } else { OPERATIONS_UNKNOWN };
    let described = |group: &GroupId| {
        DescribedGroup::default()
            .with_authorized_operations(operations)
            .with_group_id(group.clone())
    };
    let groups = request.groups.iter().map(described).collect();
    let response = Response::DescribeGroups(DescribeGroupsResponse::default().with_groups(groups));
    split(
        shard,
        version,
        response,
        request.groups.into_iter().map(|group| (group, Request::Describe)),
    )
}

pub(in crate::cluster::shard) fn delete(
    shard: &Shard,
    version: i16,
    mut request: DeleteGroupsRequest,
) -> SplitRequest {
    let mut seen = BTreeSet::new();
    request.groups_names.retain(|group| seen.insert(group.clone()));
    let result = |group: &GroupId| DeletableGroupResult::default().with_group_id(group.clone());
    let results = request.groups_names.iter().map(result).collect();
    let response = Response::DeleteGroups(DeleteGroupsResponse::default().with_results(results));
    let groups = request.groups_names.into_iter();
    split(shard, version, response, groups.map(|group| (group, Request::Delete)))
}

/// Queries every partition of the offsets topic that this broker leads.
pub(in crate::cluster::shard) fn list(
    shard: &Shard,
    version: i16,
    request: ListGroupsRequest,
) -> SplitRequest {
    let partitions = offsets_topic(&shard.metadata).into_iter().flat_map(|topic| {
        let led = topic.partitions.iter();
        let led = led.filter(|(_, known)| known.leader == Some(shard.config.node_id));
        led.map(|(&partition, _)| TopicPartition { topic: topic.id, partition })
    });
    let position = ResponseIndex { topic: 0, partition: 0 };
    let parts = partitions.map(|id| (position, PartitionRequest::Groups(id))).collect();
    let partial = GroupResponse::listing(version, request);
    SplitRequest::new(PartialResponse::Group(Box::new(partial)), parts)
}
