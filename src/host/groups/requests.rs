//! Requests for groups: each group's part goes to the shard that owns its partition of the offsets
//! topic.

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
use super::super::shard::Shard;
use super::answers::{GroupResponse, unfetched};
use super::topic::{offsets_topic, partition};
use crate::protocol::group::coordinator::{
    ClientIdentity, CommitOffsets, CommittedOffset, Details, Join, MemberIdentity, Request, Sync,
};
use crate::protocol::group::{Generation, GroupPartition, MemberId};
use crate::types::{ErrorCode, Offset, PartitionId, TopicPartition};
use crate::wire::{self, RequestHead, Response};

/// First version of JoinGroup that is told its id before it joins, and that can be told to assign
/// nothing.
const RETURNS_WITH_ID_FROM: i16 = 4;
const SKIPS_ASSIGNMENT_FROM: i16 = 9;
/// First version of LeaveGroup with several members.
const SEVERAL_LEAVE_FROM: i16 = 3;
/// First version of OffsetFetch with several groups.
const SEVERAL_FETCH_FROM: i16 = 8;
/// As much of a client's own name as goes into its members' ids.
const CLIENT_ID_CHARS_MAX: usize = 100;

/// The ids that this shard gives to new members: no other shard, broker or life of this broker gives
/// the same.
#[derive(Default)]
pub(in crate::host) struct MemberIds(u64);

impl MemberIds {
    pub(super) fn next(&mut self, shard: &Shard, client: &str) -> MemberId {
        self.0 += 1;
        let client: String = client.chars().take(CLIENT_ID_CHARS_MAX).collect();
        let epoch = shard.epoch.map_or(0, |epoch| epoch.0);
        let (broker, shard, number) = (shard.config.node_id, shard.id.0, self.0);
        MemberId(format!("{client}-{broker}-{epoch}-{shard}-{number}").into())
    }
}

/// The parts of a request, one for each group: `asked` in the order of the groups in `response`.
fn split(
    shard: &Shard,
    version: i16,
    response: Response,
    asked: impl IntoIterator<Item = (GroupId, Request)>,
) -> SplitRequest {
    let asked = asked.into_iter().map(|(group, request)| (group, request, Details::default()));
    split_detailed(shard, version, response, asked)
}

/// A response that needs no coordinator.
pub(super) fn respond(shard: &Shard, version: i16, response: Response) -> SplitRequest {
    split(shard, version, response, [])
}

pub(super) fn split_detailed(
    shard: &Shard,
    version: i16,
    response: Response,
    asked: impl IntoIterator<Item = (GroupId, Request, Details)>,
) -> SplitRequest {
    let mut answer = GroupResponse::new(version, response);
    let mut parts = Vec::new();
    for (index, (group, request, details)) in asked.into_iter().enumerate() {
        let position = ResponseIndex { topic: index, partition: 0 };
        match partition(&shard.metadata, &group) {
            Some(id) => {
                let asked = Box::new((group.to_string(), request, details));
                parts.push((position, PartitionRequest::Group(id, asked)));
            }
            None => {
                let refused = request.refused(ErrorCode::NotCoordinator);
                answer.fill(&shard.metadata, position, refused);
            }
        }
    }
    SplitRequest { partial: PartialResponse::Group(Box::new(answer)), parts, is_finishing: false }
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

pub(in crate::host) fn join(
    shard: &Shard,
    ids: &mut MemberIds,
    head: &RequestHead,
    ask: JoinGroupRequest,
) -> SplitRequest {
    let (version, client) = (head.version, head.client_id.as_deref().unwrap_or_default());
    let rebalance_timeout_ms = match version {
        0 => ask.session_timeout_ms,
        _ => ask.rebalance_timeout_ms,
    };
    let protocols = ask.protocols.into_iter();
    let join = Request::Join(Join {
        identity: identity(&ask.member_id, ask.group_instance_id.as_ref()),
        new_id: ids.next(shard, client),
        client: ClientIdentity { id: client.to_owned(), host: String::new() },
        session_timeout: millis(ask.session_timeout_ms),
        rebalance_timeout: millis(rebalance_timeout_ms),
        protocol_type: ask.protocol_type.to_string(),
        protocols: protocols.map(|it| (it.name.to_string(), it.metadata)).collect(),
        returns_with_id: version >= RETURNS_WITH_ID_FROM,
        may_skip_assignment: version >= SKIPS_ASSIGNMENT_FROM,
    });
    split(shard, version, Response::JoinGroup(Default::default()), [(ask.group_id, join)])
}

pub(in crate::host) fn sync(shard: &Shard, version: i16, ask: SyncGroupRequest) -> SplitRequest {
    let assignments = ask.assignments.into_iter();
    let text = |text: StrBytes| text.to_string();
    let sync = Request::Sync(Sync {
        identity: identity(&ask.member_id, ask.group_instance_id.as_ref()),
        generation: Generation(ask.generation_id),
        protocol_type: ask.protocol_type.map(text),
        protocol: ask.protocol_name.map(text),
        assignments: assignments
            .map(|it| (MemberId(it.member_id.as_str().into()), it.assignment))
            .collect(),
    });
    split(shard, version, Response::SyncGroup(Default::default()), [(ask.group_id, sync)])
}

pub(in crate::host) fn heartbeat(
    shard: &Shard,
    version: i16,
    ask: HeartbeatRequest,
) -> SplitRequest {
    let identity = identity(&ask.member_id, ask.group_instance_id.as_ref());
    let heartbeat = Request::Heartbeat { identity, generation: Generation(ask.generation_id) };
    split(shard, version, Response::Heartbeat(Default::default()), [(ask.group_id, heartbeat)])
}

pub(in crate::host) fn leave(shard: &Shard, version: i16, ask: LeaveGroupRequest) -> SplitRequest {
    let several = ask.members.iter();
    let leaving = match version < SEVERAL_LEAVE_FROM {
        true => vec![identity(&ask.member_id, None)],
        false => several.map(|it| identity(&it.member_id, it.group_instance_id.as_ref())).collect(),
    };
    let response = Response::LeaveGroup(Default::default());
    split(shard, version, response, [(ask.group_id, Request::Leave(leaving))])
}

/// Offsets of partitions that do not exist are refused here.
pub(in crate::host) fn commit(
    shard: &Shard,
    version: i16,
    ask: OffsetCommitRequest,
) -> SplitRequest {
    let metadata = &shard.metadata;
    let mut offsets = Vec::new();
    let topics = ask.topics.iter().map(|topic| {
        let known = metadata.topic_id(&topic.name).and_then(|id| metadata.topic(id));
        let partitions = topic.partitions.iter().map(|committed| {
            let index = committed.partition_index;
            let answer = OffsetCommitResponsePartition::default().with_partition_index(index);
            if known.is_none_or(|topic| !topic.partitions.contains_key(&PartitionId(index))) {
                return answer.with_error_code(ErrorCode::UnknownTopicOrPartition.code());
            }
            let offset = CommittedOffset {
                offset: Offset(committed.committed_offset),
                leader_epoch: committed.committed_leader_epoch,
                metadata: committed.committed_metadata.as_deref().unwrap_or_default().to_owned(),
            };
            offsets.push((partition_named(&topic.name, index), offset));
            answer
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let response = OffsetCommitResponse::default().with_topics(topics.collect());
    let commit = Request::Commit(CommitOffsets {
        identity: identity(&ask.member_id, ask.group_instance_id.as_ref()),
        generation: Generation(ask.generation_id_or_member_epoch),
        offsets,
    });
    split(shard, version, Response::OffsetCommit(response), [(ask.group_id, commit)])
}

pub(in crate::host) fn fetch(shard: &Shard, version: i16, ask: OffsetFetchRequest) -> SplitRequest {
    if version < SEVERAL_FETCH_FROM {
        let topics: Option<Vec<GroupPartition>> = ask.topics.map(|topics| {
            let named = topics.iter().flat_map(|it| named(&it.name, &it.partition_indexes));
            named.collect()
        });
        let response =
            Response::OffsetFetch(unfetched(version, topics.as_deref().unwrap_or_default()));
        return split(shard, version, response, [(ask.group_id, Request::Fetch(topics))]);
    }
    let asked = ask.groups.iter().map(|group| {
        let topics = group.topics.as_ref().map(|topics| {
            let named = topics.iter().flat_map(|it| named(&it.name, &it.partition_indexes));
            named.collect()
        });
        let is_member = group.member_id.is_some() || group.member_epoch >= 0;
        let id = MemberId(group.member_id.as_deref().unwrap_or_default().into());
        let member = is_member.then_some((id, Generation(group.member_epoch)));
        (group.group_id.clone(), Request::Fetch(topics), Details { member, ..Details::default() })
    });
    let answers = ask.groups.iter();
    let answers = answers
        .map(|group| OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone()));
    let response = OffsetFetchResponse::default().with_groups(answers.collect());
    split_detailed(shard, version, Response::OffsetFetch(response), asked)
}

pub(in crate::host) fn delete_offsets(
    shard: &Shard,
    version: i16,
    ask: OffsetDeleteRequest,
) -> SplitRequest {
    let partitions = ask.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| partition_named(&topic.name, it.partition_index))
    });
    let delete = Request::DeleteOffsets(partitions.collect());
    let details =
        Details { subscribed_topics: Some(wire::subscribed_topics), ..Details::default() };
    let response = Response::OffsetDelete(Default::default());
    split_detailed(shard, version, response, [(ask.group_id, delete, details)])
}

pub(in crate::host) fn describe(
    shard: &Shard,
    version: i16,
    ask: DescribeGroupsRequest,
) -> SplitRequest {
    let operations =
        if ask.include_authorized_operations { GROUP_OPERATIONS } else { OPERATIONS_UNKNOWN };
    let described = |group: &GroupId| {
        DescribedGroup::default()
            .with_authorized_operations(operations)
            .with_group_id(group.clone())
    };
    let groups = ask.groups.iter().map(described).collect();
    let response = Response::DescribeGroups(DescribeGroupsResponse::default().with_groups(groups));
    split(shard, version, response, ask.groups.into_iter().map(|group| (group, Request::Describe)))
}

pub(in crate::host) fn delete(
    shard: &Shard,
    version: i16,
    mut ask: DeleteGroupsRequest,
) -> SplitRequest {
    let mut seen = BTreeSet::new();
    ask.groups_names.retain(|group| seen.insert(group.clone()));
    let result = |group: &GroupId| DeletableGroupResult::default().with_group_id(group.clone());
    let results = ask.groups_names.iter().map(result).collect();
    let response = Response::DeleteGroups(DeleteGroupsResponse::default().with_results(results));
    let groups = ask.groups_names.into_iter();
    split(shard, version, response, groups.map(|group| (group, Request::Delete)))
}

/// Every partition of the offsets topic that this broker leads is asked for its groups.
pub(in crate::host) fn list(shard: &Shard, version: i16, ask: ListGroupsRequest) -> SplitRequest {
    let partitions = offsets_topic(&shard.metadata).into_iter().flat_map(|topic| {
        let led = topic.partitions.iter();
        let led = led.filter(|(_, known)| known.leader == Some(shard.config.node_id));
        led.map(|(&partition, _)| TopicPartition { topic: topic.id, partition })
    });
    let position = ResponseIndex { topic: 0, partition: 0 };
    let parts = partitions.map(|id| (position, PartitionRequest::Groups(id))).collect();
    let answer = GroupResponse::listing(version, ask);
    SplitRequest { partial: PartialResponse::Group(Box::new(answer)), parts, is_finishing: false }
}
