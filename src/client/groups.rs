//! Consumer groups as the brokers that coordinate them tell of them, as plain values with a JSON form.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId, ListGroupsRequest,
    MetadataRequest, OffsetFetchRequest,
};
use serde::Serialize;

use super::blocking::{Client, ClientError, accepted};
/// The leaders of its partitions are the groups' coordinators.
pub use crate::protocol::group::coordinator::OFFSETS_TOPIC;
use crate::protocol::group::subscription::EmbeddedProtocol;
use crate::types::ErrorCode;
use crate::wire::{self, ApiKey, Request, Response};

// All older than KIP-848, so that any Kafka from 2.6 on serves them.
const METADATA_VERSION: i16 = 4;
const FIND_COORDINATOR_VERSION: i16 = 3;
const LIST_VERSION: i16 = 4;
const DESCRIBE_VERSION: i16 = 5;
const DELETE_VERSION: i16 = 2;
const OFFSET_FETCH_VERSION: i16 = 7;
/// How often, and how many times, a coordinator is looked for that is on its way.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const TRIES: usize = 100;

/// A group among others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ListedGroup {
    /// Its name.
    pub group: String,
    /// Kafka's name of the state.
    pub state: String,
    /// The kind of group, for example `consumer`; empty if it never had members.
    pub protocol_type: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
}

/// A group by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Group {
    /// What the list says.
    #[serde(flatten)]
    pub listed: ListedGroup,
    /// How partitions are assigned, in a stable group.
    pub protocol: String,
    /// Its members.
    pub members: Vec<Member>,
    /// The next offset to process, by topic and partition.
    pub offsets: BTreeMap<String, BTreeMap<i32, i64>>,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Member {
    /// Its id.
    pub member: String,
    /// A static member's name for itself.
    pub instance: Option<String>,
    /// What its client calls itself.
    pub client: String,
    /// Partitions by topic; `None` where they are written in a way that is not known here.
    pub assigned: Option<BTreeMap<String, Vec<i32>>>,
}

/// Connections to the brokers of a cluster, by id.
pub struct Brokers {
    first: Client,
    addresses: BTreeMap<i32, String>,
}

impl Brokers {
    /// Those that `client` knows of.
    ///
    /// # Errors
    /// [`ClientError`].
    pub fn of(mut client: Client) -> Result<Brokers, ClientError> {
        let request = Request::Metadata(MetadataRequest::default().with_topics(Some(vec![])));
        let Response::Metadata(metadata) = client.call(METADATA_VERSION, &request)? else {
            return Err(client.unexpected(ApiKey::Metadata));
        };
        let address = |host: &str, port: i32| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        let brokers = metadata.brokers.iter();
        let addresses =
            brokers.map(|broker| (broker.node_id.0, address(&broker.host, broker.port))).collect();
        Ok(Brokers { first: client, addresses })
    }

    /// Every group of the cluster, by name.
    ///
    /// # Errors
    /// [`ClientError`]: a broker that cannot be asked may coordinate groups.
    pub fn groups(&mut self) -> Result<Vec<ListedGroup>, ClientError> {
        let mut groups = Vec::new();
        for (&coordinator, address) in &self.addresses {
            let mut client = self.first.elsewhere(address)?;
            let request = Request::ListGroups(ListGroupsRequest::default());
            let Response::ListGroups(listed) = client.call(LIST_VERSION, &request)? else {
                return Err(client.unexpected(ApiKey::ListGroups));
            };
            accepted(&format!("list groups of broker {coordinator}"), listed.error_code, None)?;
            groups.extend(listed.groups.into_iter().map(|group| ListedGroup {
                group: group.group_id.to_string(),
                state: group.group_state.to_string(),
                protocol_type: group.protocol_type.to_string(),
                coordinator,
            }));
        }
        groups.sort();
        Ok(groups)
    }

    /// One group, with its members and offsets.
    ///
    /// # Errors
    /// [`ClientError`]; that there is no such group, too.
    pub fn describe(&mut self, name: &str) -> Result<Group, ClientError> {
        let (coordinator, mut client) = self.coordinator(name)?;
        let group = group_id(name);
        let request = DescribeGroupsRequest::default().with_groups(vec![group.clone()]);
        let answer = client.call(DESCRIBE_VERSION, &Request::DescribeGroups(request))?;
        let Response::DescribeGroups(mut answer) = answer else {
            return Err(client.unexpected(ApiKey::DescribeGroups));
        };
        let Some(described) = answer.groups.pop() else {
            return Err(client.unexpected(ApiKey::DescribeGroups));
        };
        let error = match described.group_state.as_str() {
            "Dead" => ErrorCode::GroupIdNotFound.code(),
            _ => described.error_code,
        };
        accepted(&format!("describe group {name}"), error, None)?;
        let request = OffsetFetchRequest::default().with_group_id(group).with_topics(None);
        let answer = client.call(OFFSET_FETCH_VERSION, &Request::OffsetFetch(request))?;
        let Response::OffsetFetch(fetched) = answer else {
            return Err(client.unexpected(ApiKey::OffsetFetch));
        };
        accepted(&format!("offsets of group {name}"), fetched.error_code, None)?;
        let offsets = fetched.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let offsets = partitions.map(|it| (it.partition_index, it.committed_offset)).collect();
            (topic.name.to_string(), offsets)
        });
        Ok(Group {
            listed: ListedGroup {
                group: name.to_owned(),
                state: described.group_state.to_string(),
                protocol_type: described.protocol_type.to_string(),
                coordinator,
            },
            protocol: described.protocol_data.to_string(),
            members: described.members.iter().map(|it| member(&described, it)).collect(),
            offsets: offsets.collect(),
        })
    }

    /// Forgets a group and its offsets.
    ///
    /// # Errors
    /// [`ClientError`]; that it has members, or does not exist, too.
    pub fn delete(&mut self, name: &str) -> Result<(), ClientError> {
        let (_, mut client) = self.coordinator(name)?;
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(name)]);
        let answer = client.call(DELETE_VERSION, &Request::DeleteGroups(request))?;
        let Response::DeleteGroups(answer) = answer else {
            return Err(client.unexpected(ApiKey::DeleteGroups));
        };
        let mut results = answer.results.iter();
        results.try_for_each(|it| accepted(&format!("delete group {name}"), it.error_code, None))
    }

    /// The broker that coordinates a group. The first to ask may have to wait for the offsets topic.
    fn coordinator(&mut self, group: &str) -> Result<(i32, Client), ClientError> {
        let request = FindCoordinatorRequest::default().with_key(group.to_owned().into());
        let request = Request::FindCoordinator(request);
        let mut tries = 0;
        loop {
            let answer = self.first.call(FIND_COORDINATOR_VERSION, &request)?;
            let Response::FindCoordinator(found) = answer else {
                return Err(self.first.unexpected(ApiKey::FindCoordinator));
            };
            tries += 1;
            let is_coming = found.error_code == ErrorCode::CoordinatorNotAvailable.code();
            if is_coming && tries < TRIES {
                std::thread::sleep(RETRY_PAUSE);
                continue;
            }
            let what = format!("coordinator of group {group}");
            accepted(&what, found.error_code, found.error_message.as_deref())?;
            let id = found.node_id.0;
            let told = format!("{}:{}", found.host, found.port);
            let address = self.addresses.get(&id).unwrap_or(&told);
            return Ok((id, self.first.elsewhere(address)?));
        }
    }
}

fn group_id(name: &str) -> GroupId {
    GroupId(name.to_owned().into())
}

fn member(group: &DescribedGroup, member: &DescribedGroupMember) -> Member {
    // Every assignor of Kafka's consumer writes its assignments in the same way.
    let protocol = EmbeddedProtocol::from_name(&group.protocol_data)
        .or_else(|| (&*group.protocol_type == "consumer").then_some(EmbeddedProtocol::KafkaRange));
    let assignment = match member.member_assignment.is_empty() {
        true => Some(Default::default()),
        false => protocol.and_then(|it| wire::read_assignment(it, &member.member_assignment)),
    };
    let assigned = assignment.map(|assignment| {
        let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for partition in assignment.assigned {
            topics.entry(partition.topic.to_string()).or_default().push(partition.partition.0);
        }
        topics
    });
    Member {
        member: member.member_id.to_string(),
        instance: member.group_instance_id.as_ref().map(|instance| instance.to_string()),
        client: member.client_id.to_string(),
        assigned,
    }
}
