//! Converts a group member's requests to Kafka messages, and the responses back.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId, HeartbeatRequest,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, SyncGroupRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::kafka::protocol::group::member::{
    Answer, JoinGroup, JoinRefused, Joined, Membership, Reconcile, Request, SyncGroup,
};
use crate::kafka::protocol::group::reconcile::{Heartbeat, HeartbeatResult};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::types::{ErrorCode, Offset, PartitionId};
use crate::kafka::wire::{self, ApiKey, Response, millis};
use crate::runtime::measure::group::observed::GroupApi;

/// The group and topic that requests refer to.
#[derive(Clone, Debug)]
pub(super) struct Names {
    pub(super) group: GroupId,
    pub(super) topic: Arc<str>,
    pub(super) topic_id: Uuid,
}

/// Returns the API key and the version that are used for the group request `api`.
pub(super) fn version(api: GroupApi) -> (ApiKey, i16) {
    match api {
        GroupApi::Join => (ApiKey::JoinGroup, 9),
        GroupApi::Sync => (ApiKey::SyncGroup, 5),
        GroupApi::Heartbeat => (ApiKey::Heartbeat, 4),
        GroupApi::Reconcile => (ApiKey::ConsumerGroupHeartbeat, 1),
        GroupApi::Leave => (ApiKey::LeaveGroup, 5),
        GroupApi::Commit => (ApiKey::OffsetCommit, 8),
        GroupApi::FetchOffsets => (ApiKey::OffsetFetch, 8),
    }
}

pub(super) fn api(request: &Request) -> GroupApi {
    match request {
        Request::JoinGroup(_) => GroupApi::Join,
        Request::SyncGroup(_) => GroupApi::Sync,
        Request::Heartbeat(_) => GroupApi::Heartbeat,
        Request::Reconcile(_) => GroupApi::Reconcile,
        Request::LeaveGroup(_) => GroupApi::Leave,
        Request::OffsetCommit(..) => GroupApi::Commit,
        Request::OffsetFetch(_) => GroupApi::FetchOffsets,
    }
}

/// Converts `request` to its wire form. Also returns the size in bytes of the subscriptions and
/// assignments in it.
pub(super) fn encoded(names: &Names, request: &Request) -> (wire::Request, usize) {
    let group = &names.group;
    match request {
        Request::Reconcile(told) => reconcile(names, told),
        Request::JoinGroup(join) => join_group(group, join),
        Request::SyncGroup(sync) => sync_group(group, sync),
        Request::Heartbeat(of) => {
            let request = HeartbeatRequest::default()
                .with_group_id(group.clone())
                .with_generation_id(of.generation.0)
                .with_member_id(text(&of.member.0))
                .with_group_instance_id(of.instance_id.as_deref().map(text));
            (wire::Request::Heartbeat(request), 0)
        }
        Request::LeaveGroup(member) => {
            let member = MemberIdentity::default().with_member_id(text(&member.0));
            let request = LeaveGroupRequest::default()
                .with_group_id(group.clone())
                .with_members(vec![member]);
            (wire::Request::LeaveGroup(request), 0)
        }
        Request::OffsetCommit(of, offsets) => (offset_commit(group, of, offsets), 0),
        Request::OffsetFetch(partitions) => (offset_fetch(group, partitions), 0),
    }
}

fn join_group(group: &GroupId, join: &JoinGroup) -> (wire::Request, usize) {
    let protocol_type = join.protocols.first().map_or("", |(of, _)| of.protocol_type());
    let mut embedded_bytes = 0;
    let protocols = join.protocols.iter().map(|(protocol, subscription)| {
        let metadata = wire::encode_subscription(*protocol, subscription);
        embedded_bytes += metadata.len();
        JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str(protocol.name()))
            .with_metadata(metadata)
    });
    let protocols = protocols.collect();
    let request = JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(millis(join.session_timeout))
        .with_rebalance_timeout_ms(millis(join.rebalance_timeout))
        .with_member_id(join.member.as_ref().map_or(StrBytes::default(), |id| text(&id.0)))
        .with_group_instance_id(join.instance_id.as_deref().map(text))
        .with_protocol_type(StrBytes::from_static_str(protocol_type))
        .with_protocols(protocols);
    (wire::Request::JoinGroup(request), embedded_bytes)
}

fn sync_group(group: &GroupId, sync: &SyncGroup) -> (wire::Request, usize) {
    let mut embedded_bytes = 0;
    let assignments = sync.assignments.iter().map(|(member, assignment)| {
        let bytes = wire::encode_assignment(sync.protocol, assignment);
        embedded_bytes += bytes.len();
        SyncGroupRequestAssignment::default().with_member_id(text(&member.0)).with_assignment(bytes)
    });
    let assignments = assignments.collect();
    let of = &sync.membership;
    let request = SyncGroupRequest::default()
        .with_group_id(group.clone())
        .with_generation_id(of.generation.0)
        .with_member_id(text(&of.member.0))
        .with_group_instance_id(of.instance_id.as_deref().map(text))
        .with_protocol_type(Some(StrBytes::from_static_str(sync.protocol.protocol_type())))
        .with_protocol_name(Some(StrBytes::from_static_str(sync.protocol.name())))
        .with_assignments(assignments);
    (wire::Request::SyncGroup(request), embedded_bytes)
}

fn reconcile(names: &Names, told: &Reconcile) -> (wire::Request, usize) {
    let Heartbeat { member, epoch, owned, patience, .. } = &told.heartbeat;
    let owned_bytes = partitions_bytes(owned.as_deref());
    let owned = owned.as_ref().map(|owned| {
        let partitions = owned.iter().map(|one| one.partition.0).collect();
        let topic = TopicPartitions::default().with_topic_id(names.topic_id);
        vec![topic.with_partitions(partitions)]
    });
    let topics = told.topics.as_ref();
    let topics = topics.map(|topics| topics.iter().map(|topic| TopicName(text(topic))).collect());
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(names.group.clone())
        .with_member_id(text(&member.0))
        .with_member_epoch(*epoch)
        .with_rebalance_timeout_ms(
            patience.map_or(-1, |timeouts| millis(timeouts.rebalance_timeout)),
        )
        .with_subscribed_topic_names(topics)
        .with_topic_partitions(owned);
    let request = match patience {
        Some(patience) => wire::with_session_timeout(request, patience.session_timeout),
        None => request,
    };
    (wire::Request::ConsumerGroupHeartbeat(request), owned_bytes)
}

fn reconciled(names: &Names, response: ConsumerGroupHeartbeatResponse) -> (Decoded, usize) {
    let result = match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => Ok(HeartbeatResult {
            epoch: response.member_epoch,
            assignment: response.assignment.map(|assignment| {
                let all =
                    assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions);
                let named = |index| GroupPartition {
                    topic: names.topic.clone(),
                    partition: PartitionId(index),
                };
                all.map(named).collect()
            }),
        }),
        error => Err(error),
    };
    let assigned = result.as_ref().ok().and_then(|told| told.assignment.as_deref());
    let assigned_bytes = partitions_bytes(assigned);
    (Decoded::Answer(Answer::Reconcile(result)), assigned_bytes)
}

/// Returns the encoded size of a partition list, at four bytes per partition.
fn partitions_bytes(partitions: Option<&[GroupPartition]>) -> usize {
    partitions.map_or(0, |partitions| size_of::<i32>() * partitions.len())
}

fn offset_commit(
    group: &GroupId,
    of: &Membership,
    offsets: &[(GroupPartition, Offset)],
) -> wire::Request {
    let topics = offsets.chunk_by(|(a, _), (b, _)| a.topic == b.topic).map(|offsets| {
        let partition = |(partition, offset): &(GroupPartition, Offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition.0)
                .with_committed_offset(offset.0)
                .with_committed_metadata(Some(StrBytes::default()))
        };
        OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(&offsets[0].0.topic)))
            .with_partitions(offsets.iter().map(partition).collect())
    });
    wire::Request::OffsetCommit(
        OffsetCommitRequest::default()
            .with_group_id(group.clone())
            .with_generation_id_or_member_epoch(of.generation.0)
            .with_member_id(text(&of.member.0))
            .with_group_instance_id(of.instance_id.as_deref().map(text))
            .with_topics(topics.collect()),
    )
}

/// Builds an OffsetFetch request for `partitions`.
pub(super) fn offset_fetch(group: &GroupId, partitions: &[GroupPartition]) -> wire::Request {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|partitions| {
        OffsetFetchRequestTopics::default()
            .with_name(TopicName(text(&partitions[0].topic)))
            .with_partition_indexes(partitions.iter().map(|one| one.partition.0).collect())
    });
    let of_group = OffsetFetchRequestGroup::default()
        .with_group_id(group.clone())
        .with_topics(Some(topics.collect()));
    wire::Request::OffsetFetch(OffsetFetchRequest::default().with_groups(vec![of_group]))
}

/// Converts `response` for the state machine, and also returns the size in bytes of the
/// subscriptions and assignments in it. Returns `None` for an unexpected API.
pub(super) fn decode(names: &Names, response: Response) -> Option<(Decoded, usize)> {
    let plain = |answer| Some((Decoded::Answer(answer), 0));
    match response {
        Response::JoinGroup(response) => Some(joined(&response)),
        Response::SyncGroup(response) => {
            let bytes = response.assignment.len();
            let result = match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => Ok(response.assignment),
                code => Err(code),
            };
            Some((Decoded::Synced(result), bytes))
        }
        Response::Heartbeat(response) => plain(Answer::Heartbeat {
            error: ErrorCode::from_code(response.error_code),
            joined: wire::is_joined(&response),
        }),
        Response::ConsumerGroupHeartbeat(response) => Some(reconciled(names, response)),
        Response::LeaveGroup(response) => {
            let of_member = response.members.first().map_or(0, |member| member.error_code);
            let code = if response.error_code == 0 { of_member } else { response.error_code };
            plain(Answer::LeaveGroup(ErrorCode::from_code(code)))
        }
        Response::OffsetCommit(response) => plain(Answer::OffsetCommit(committed(&response))),
        Response::OffsetFetch(response) => plain(Answer::OffsetFetch(fetched(&response))),
        _ => None,
    }
}

/// A decoded response. A SyncGroup assignment stays raw, since decoding it needs the protocol that
/// was chosen for this rebalance.
pub(super) enum Decoded {
    Answer(Answer),
    Synced(Result<Bytes, ErrorCode>),
}

fn joined(response: &JoinGroupResponse) -> (Decoded, usize) {
    let member = MemberId(response.member_id.as_str().into());
    let error = ErrorCode::from_code(response.error_code);
    if error != ErrorCode::None {
        let member = (!response.member_id.is_empty()).then_some(member);
        return (Decoded::Answer(Answer::JoinGroup(Err(JoinRefused { error, member }))), 0);
    }
    let protocol = response.protocol_name.as_ref().map_or("", StrBytes::as_str).to_owned();
    let members = response.members.iter().map(|one| {
        let subscription = wire::read_subscription(&protocol, &one.metadata);
        (MemberId(one.member_id.as_str().into()), subscription)
    });
    let joined = Joined {
        generation: Generation(response.generation_id),
        member,
        leader: MemberId(response.leader.as_str().into()),
        skip_assignment: response.skip_assignment,
        members: members.collect(),
        protocol,
    };
    let embedded_bytes = response.members.iter().map(|one| one.metadata.len()).sum();
    (Decoded::Answer(Answer::JoinGroup(Ok(joined))), embedded_bytes)
}

fn committed(response: &OffsetCommitResponse) -> Vec<(GroupPartition, ErrorCode)> {
    let of_topic = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            let partition = partition(&topic.name, one.partition_index);
            (partition, ErrorCode::from_code(one.error_code))
        })
    });
    of_topic.collect()
}

/// Returns the committed offsets of the response's first group, with `None` for a partition that
/// has no committed offset.
pub(super) fn fetched(
    response: &OffsetFetchResponse,
) -> Result<Vec<(GroupPartition, Option<Offset>)>, ErrorCode> {
    let Some(group) = response.groups.first() else { return Err(ErrorCode::UnknownServerError) };
    let partitions = || group.topics.iter().flat_map(|topic| &topic.partitions);
    let errors = partitions().map(|one| one.error_code).chain([group.error_code]);
    if let Some(code) = errors.into_iter().find(|code| *code != 0) {
        return Err(ErrorCode::from_code(code));
    }
    let of_topic = group.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            let offset = (one.committed_offset >= 0).then_some(Offset(one.committed_offset));
            (partition(&topic.name, one.partition_index), offset)
        })
    });
    Ok(of_topic.collect())
}

fn partition(topic: &TopicName, index: i32) -> GroupPartition {
    GroupPartition { topic: topic.0.as_str().into(), partition: PartitionId(index) }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
