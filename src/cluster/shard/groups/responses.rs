//! Builds Kafka responses from the group coordinators' results.

use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::list_groups_response::ListedGroup as WireListedGroup;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, GroupId, HeartbeatResponse, JoinGroupResponse,
    LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse, OffsetCommitResponse,
    OffsetDeleteResponse, OffsetFetchResponse, SyncGroupResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::super::scatter::ResponseIndex;
use crate::kafka::protocol::group::coordinator::{
    Answer, ByPartition, CommittedOffset, Description, Joined, ListedGroup, MemberIdentity, Synced,
};
use crate::kafka::protocol::group::reconcile::HeartbeatResult;
use crate::kafka::protocol::group::{GroupPartition, MemberId};
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{self, Response};

/// The first version of JoinGroup whose response has the protocol type. Each `_FROM` constant that
/// follows is the first version of the API in its name that has the field or error in its name.
const JOIN_PROTOCOL_TYPE_FROM: i16 = 7;
const JOIN_INSTANCE_FROM: i16 = 5;
const SYNC_PROTOCOL_FROM: i16 = 5;
const LEAVE_MEMBERS_FROM: i16 = 3;
const FETCH_ERROR_FROM: i16 = 2;
const FETCH_EPOCH_FROM: i16 = 5;
const FETCH_GROUPS_FROM: i16 = 8;
const DESCRIBE_INSTANCE_FROM: i16 = 4;
const DESCRIBE_NOT_FOUND_FROM: i16 = 6;
const LIST_STATE_FROM: i16 = 4;
const LIST_TYPE_FROM: i16 = 5;
/// Kafka's name for a group with client-side assignment. `CONSUMER` is the type with server-side
/// assignment (KIP-848).
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
/// The heartbeat interval in milliseconds that is given to members of a KIP-848 group. The value is
/// the default of Kafka's `group.consumer.heartbeat.interval.ms`.
const RECONCILED_HEARTBEAT_INTERVAL_MS: i32 = 5_000;

/// A response that is filled in as the coordinators' results arrive.
pub(in crate::cluster::shard) struct GroupResponse {
    version: i16,
    response: Response,
    /// The filters, if the request is ListGroups.
    filter: ListGroupsRequest,
}

impl GroupResponse {
    /// Wraps `response`, which must already have an entry for each requested group.
    pub(super) fn new(version: i16, response: Response) -> GroupResponse {
        GroupResponse { version, response, filter: ListGroupsRequest::default() }
    }

    pub(super) fn listing(version: i16, filter: ListGroupsRequest) -> GroupResponse {
        GroupResponse {
            filter,
            ..GroupResponse::new(version, Response::ListGroups(Default::default()))
        }
    }

    pub(in crate::cluster::shard) fn is_join(&self) -> bool {
        matches!(self.response, Response::JoinGroup(_))
    }

    pub(in crate::cluster::shard) fn into_response(self) -> Response {
        self.response
    }

    /// Inserts one group's result. `metadata` maps topic names to ids.
    pub(in crate::cluster::shard) fn fill(
        &mut self,
        metadata: &ClusterMetadata,
        position: ResponseIndex,
        answer: Answer,
    ) {
        let version = self.version;
        match (&mut self.response, answer) {
            (Response::JoinGroup(response), Answer::Join(result)) => {
                *response = join(version, result);
            }
            (Response::SyncGroup(response), Answer::Sync(result)) => {
                *response = sync(version, result);
            }
            (Response::Heartbeat(response), Answer::Heartbeat { error, is_joined }) => {
                let plain = HeartbeatResponse::default().with_error_code(error.code());
                *response = if is_joined { wire::with_joined(plain, version) } else { plain };
            }
            (Response::ConsumerGroupHeartbeat(response), Answer::Reconcile(result)) => {
                reconcile(metadata, response, result);
            }
            (Response::LeaveGroup(response), Answer::Leave(result)) => {
                *response = leave(version, result);
            }
            (Response::OffsetCommit(response), Answer::Commit(errors)) => {
                commit(response, errors);
            }
            (Response::OffsetFetch(response), Answer::Fetch(result)) => {
                fetch(version, response, position.topic, result);
            }
            (Response::OffsetDelete(response), Answer::DeleteOffsets(result)) => {
                *response = delete_offsets(result);
            }
            (Response::DescribeGroups(response), Answer::Describe(result)) => {
                describe(version, &mut response.groups[position.topic], result);
            }
            (Response::DeleteGroups(response), Answer::Delete(error)) => {
                response.results[position.topic].error_code = error.code();
            }
            (Response::ListGroups(response), Answer::List(result)) => {
                list(version, response, &self.filter, result);
            }
            // A result always has the type of its request.
            (_, answer) => debug_assert!(false, "{answer:?}"),
        }
    }
}

fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

fn member_id(id: &MemberId) -> StrBytes {
    text(&*id.0)
}

fn instance(identity: &MemberIdentity) -> Option<StrBytes> {
    identity.instance.as_deref().map(text)
}

fn join(version: i16, result: Result<Joined, (ErrorCode, Option<MemberId>)>) -> JoinGroupResponse {
    let joined = match result {
        Ok(joined) => joined,
        Err((error, id)) => {
            return JoinGroupResponse::default()
                .with_error_code(error.code())
                .with_protocol_name((version < JOIN_PROTOCOL_TYPE_FROM).then(StrBytes::default))
                .with_member_id(id.as_ref().map(member_id).unwrap_or_default());
        }
    };
    let members = joined.members.into_iter().map(|member| {
        let instance = instance(&member.identity).filter(|_| version >= JOIN_INSTANCE_FROM);
        JoinGroupResponseMember::default()
            .with_member_id(member_id(&member.identity.member))
            .with_group_instance_id(instance)
            .with_metadata(member.subscription)
    });
    let has_type = version >= JOIN_PROTOCOL_TYPE_FROM;
    JoinGroupResponse::default()
        .with_generation_id(joined.generation.0)
        .with_protocol_type(has_type.then(|| text(joined.protocol_type)))
        .with_protocol_name(Some(text(joined.protocol)))
        .with_leader(member_id(&joined.leader))
        .with_skip_assignment(joined.skip_assignment)
        .with_member_id(member_id(&joined.member))
        .with_members(members.collect())
}

fn sync(version: i16, result: Result<Synced, ErrorCode>) -> SyncGroupResponse {
    let synced = match result {
        Ok(synced) => synced,
        Err(error) => return SyncGroupResponse::default().with_error_code(error.code()),
    };
    let has_protocol = version >= SYNC_PROTOCOL_FROM;
    SyncGroupResponse::default()
        .with_protocol_type(has_protocol.then(|| text(synced.protocol_type)))
        .with_protocol_name(has_protocol.then(|| text(synced.protocol)))
        .with_assignment(synced.assignment)
}

/// Fills in a ConsumerGroupHeartbeat `response`, which already contains the member id, from the
/// coordinator's `result`.
fn reconcile(
    metadata: &ClusterMetadata,
    response: &mut ConsumerGroupHeartbeatResponse,
    result: Result<HeartbeatResult, ErrorCode>,
) {
    // This shard's metadata may lack a topic that the coordinator's shard has assigned. The member
    // retries with a full heartbeat.
    let is_known = |one: &GroupPartition| metadata.topic_id(&one.topic).is_some();
    let result = result.and_then(|update| match update.assignment.iter().flatten().all(is_known) {
        true => Ok(update),
        false => Err(ErrorCode::CoordinatorLoadInProgress),
    });
    let update = match result {
        Ok(update) => update,
        Err(error) => {
            response.error_code = error.code();
            response.member_id = None;
            return;
        }
    };
    response.member_epoch = update.epoch;
    if update.epoch >= 0 {
        response.heartbeat_interval_ms = RECONCILED_HEARTBEAT_INTERVAL_MS;
    }
    response.assignment = update.assignment.map(|assigned| {
        let topics =
            assigned.chunk_by(|one, other| one.topic == other.topic).filter_map(|partitions| {
                let id = metadata.topic_id(&partitions[0].topic)?;
                let topic = TopicPartitions::default().with_topic_id(Uuid::from_bytes(id.0));
                Some(topic.with_partitions(partitions.iter().map(|one| one.partition.0).collect()))
            });
        Assignment::default().with_topic_partitions(topics.collect())
    });
}

fn leave(
    version: i16,
    result: Result<Vec<(MemberIdentity, ErrorCode)>, ErrorCode>,
) -> LeaveGroupResponse {
    let response = LeaveGroupResponse::default();
    let members = match result {
        Ok(members) => members,
        Err(error) => return response.with_error_code(error.code()),
    };
    if version < LEAVE_MEMBERS_FROM {
        let error = members.first().map_or(ErrorCode::None, |(_, error)| *error);
        return response.with_error_code(error.code());
    }
    let members = members.into_iter().map(|(identity, error)| {
        MemberResponse::default()
            .with_member_id(member_id(&identity.member))
            .with_group_instance_id(instance(&identity))
            .with_error_code(error.code())
    });
    response.with_members(members.collect())
}

/// Copies the coordinator's `errors` into an OffsetCommit `response`. `errors` has an entry, in
/// order, for each partition that has no error in `response` yet.
fn commit(response: &mut OffsetCommitResponse, errors: ByPartition) {
    let entries = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    let forwarded = entries.filter(|entry| entry.error_code == ErrorCode::None.code());
    for (entry, (_, error)) in forwarded.zip(errors) {
        entry.error_code = error.code();
    }
}

/// Groups consecutive partitions by topic, keeping the request's order.
fn by_topic<T>(partitions: Vec<(GroupPartition, T)>) -> Vec<(TopicName, Vec<(i32, T)>)> {
    let mut topics: Vec<(TopicName, Vec<(i32, T)>)> = Vec::new();
    for (GroupPartition { topic, partition }, value) in partitions {
        match topics.last_mut().filter(|(last, _)| **last == *topic) {
            Some((_, partitions)) => partitions.push((partition.0, value)),
            None => topics.push((TopicName(text(&*topic)), vec![(partition.0, value)])),
        }
    }
    topics
}

/// The wire's value for a partition without a committed offset.
fn no_offset() -> CommittedOffset {
    CommittedOffset {
        offset: crate::kafka::types::Offset(-1),
        leader_epoch: -1,
        metadata: String::new(),
    }
}

/// Returns the OffsetFetch response to be filled in later. Version 1 can report an error only per
/// partition, so its response lists the requested `partitions` from the start.
pub(super) fn unfetched(version: i16, partitions: &[GroupPartition]) -> OffsetFetchResponse {
    let mut response = OffsetFetchResponse::default();
    if version < FETCH_ERROR_FROM {
        let unknown = partitions.iter().map(|partition| (partition.clone(), None));
        fetch(version, &mut response, 0, Ok(unknown.collect()));
    }
    response
}

fn fetch(
    version: i16,
    response: &mut OffsetFetchResponse,
    group: usize,
    result: Result<Vec<(GroupPartition, Option<CommittedOffset>)>, ErrorCode>,
) {
    let (found, error) = match result {
        Ok(found) => (found, ErrorCode::None.code()),
        Err(error) if version < FETCH_ERROR_FROM => {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            return partitions.for_each(|partition| partition.error_code = error.code());
        }
        Err(error) => (Vec::new(), error.code()),
    };
    let topics = by_topic(found).into_iter();
    if version >= FETCH_GROUPS_FROM {
        let group = &mut response.groups[group];
        group.error_code = error;
        let partition = |(index, found): (i32, Option<CommittedOffset>)| {
            let found = found.unwrap_or_else(no_offset);
            OffsetFetchResponsePartitions::default()
                .with_partition_index(index)
                .with_committed_offset(found.offset.0)
                .with_committed_leader_epoch(found.leader_epoch)
                .with_metadata(Some(text(found.metadata)))
        };
        let topics = topics.map(|(name, partitions)| {
            OffsetFetchResponseTopics::default()
                .with_name(name)
                .with_partitions(partitions.into_iter().map(partition).collect())
        });
        group.topics = topics.collect();
        return;
    }
    let partition = |(index, found): (i32, Option<CommittedOffset>)| {
        let found = found.unwrap_or_else(no_offset);
        let epoch = if version >= FETCH_EPOCH_FROM { found.leader_epoch } else { -1 };
        OffsetFetchResponsePartition::default()
            .with_partition_index(index)
            .with_committed_offset(found.offset.0)
            .with_committed_leader_epoch(epoch)
            .with_metadata(Some(text(found.metadata)))
    };
    let topics = topics.map(|(name, partitions)| {
        OffsetFetchResponseTopic::default()
            .with_name(name)
            .with_partitions(partitions.into_iter().map(partition).collect())
    });
    response.topics = topics.collect();
    if version >= FETCH_ERROR_FROM {
        response.error_code = error;
    }
}

fn delete_offsets(result: Result<ByPartition, ErrorCode>) -> OffsetDeleteResponse {
    let errors = match result {
        Ok(errors) => errors,
        Err(error) => return OffsetDeleteResponse::default().with_error_code(error.code()),
    };
    let partition = |(index, error): (i32, ErrorCode)| {
        OffsetDeleteResponsePartition::default()
            .with_partition_index(index)
            .with_error_code(error.code())
    };
    let topics = by_topic(errors).into_iter().map(|(name, partitions)| {
        OffsetDeleteResponseTopic::default()
            .with_name(name)
            .with_partitions(partitions.into_iter().map(partition).collect())
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}

fn describe(
    version: i16,
    entry: &mut DescribedGroup,
    result: Result<Option<Description>, ErrorCode>,
) {
    let described = match result {
        Ok(Some(described)) => described,
        Ok(None) => {
            entry.group_state = StrBytes::from_static_str("Dead");
            if version >= DESCRIBE_NOT_FOUND_FROM {
                entry.error_code = ErrorCode::GroupIdNotFound.code();
                entry.error_message = Some(text(format!("there is no group {}", entry.group_id.0)));
            }
            return;
        }
        Err(error) => {
            entry.error_code = error.code();
            return;
        }
    };
    entry.group_state = StrBytes::from_static_str(described.state);
    entry.protocol_type = text(described.protocol_type);
    entry.protocol_data = text(described.protocol);
    let members = described.members.into_iter().map(|member| {
        let instance = instance(&member.identity).filter(|_| version >= DESCRIBE_INSTANCE_FROM);
        DescribedGroupMember::default()
            .with_member_id(member_id(&member.identity.member))
            .with_group_instance_id(instance)
            .with_client_id(text(member.client.id))
            .with_client_host(text(member.client.host))
            .with_member_metadata(member.subscription)
            .with_member_assignment(member.assignment)
    });
    entry.members = members.collect();
}

/// Adds the groups of one partition of the offsets topic to a ListGroups response. If that
/// partition is still loading, the whole response gets the error, since the list would be
/// incomplete.
fn list(
    version: i16,
    response: &mut ListGroupsResponse,
    filter: &ListGroupsRequest,
    result: Result<Vec<ListedGroup>, ErrorCode>,
) {
    let is_wanted = |filter: &[StrBytes], value: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    let groups = match result {
        Ok(groups) => groups,
        Err(error) => {
            response.error_code = error.code();
            return;
        }
    };
    let kind = |group: &ListedGroup| if group.is_reconciled { CONSUMER } else { CLASSIC };
    let wanted = groups.into_iter().filter(|group| {
        is_wanted(&filter.states_filter, group.state)
            && is_wanted(&filter.types_filter, kind(group))
    });
    response.groups.extend(wanted.map(|group| {
        let kind = kind(&group);
        let mut listed = WireListedGroup::default()
            .with_group_id(GroupId(text(group.group)))
            .with_protocol_type(text(group.protocol_type));
        if version >= LIST_STATE_FROM {
            listed.group_state = StrBytes::from_static_str(group.state);
        }
        if version >= LIST_TYPE_FROM {
            listed.group_type = StrBytes::from_static_str(kind);
        }
        listed
    }));
}
