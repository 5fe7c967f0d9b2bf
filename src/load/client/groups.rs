//! Lists, describes and deletes consumer groups.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId, ListGroupsRequest,
    MetadataRequest, OffsetFetchRequest,
};
use serde::Serialize;

use super::blocking::{Client, ClientError, accepted};
/// The offsets topic, whose partition leaders are the group coordinators.
pub use crate::kafka::protocol::group::coordinator::OFFSETS_TOPIC;
use crate::kafka::protocol::group::subscription::EmbeddedProtocol;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{self, ApiKey};

// These versions predate KIP-848, so Kafka 2.6 and later support them.
const METADATA_VERSION: i16 = 4;
const FIND_COORDINATOR_VERSION: i16 = 3;
const LIST_VERSION: i16 = 4;
const DESCRIBE_VERSION: i16 = 5;
const DELETE_VERSION: i16 = 2;
const OFFSET_FETCH_VERSION: i16 = 7;
/// The pause between attempts to find a group's coordinator while it is not available. `TRIES`
/// attempts take about ten seconds.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const TRIES: usize = 100;

/// A group as ListGroups reports it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ListedGroup {
    /// The group's id.
    pub group: String,
    /// The group's state as Kafka names it, such as `Stable` or `Empty`.
    pub state: String,
    /// The kind of group, for example `consumer`. It is empty if the group never had members.
    pub protocol_type: String,
    /// The id of the broker that coordinates the group.
    pub coordinator: i32,
}

/// A group with its members and offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Group {
    /// The group's name, state and coordinator.
    #[serde(flatten)]
    pub listed: ListedGroup,
    /// The assignment protocol, if the group is stable.
    pub protocol: String,
    /// The group's members.
    pub members: Vec<Member>,
    /// The committed offsets, by topic and partition. Each is the next offset to process.
    pub offsets: BTreeMap<String, BTreeMap<i32, i64>>,
}

/// One member of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Member {
    /// The member's id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The client id.
    pub client: String,
    /// The assigned partitions by topic; `None` if the assignment's format is unknown.
    pub assigned: Option<BTreeMap<String, Vec<i32>>>,
}

/// The addresses of a cluster's brokers by id, through which group requests reach their
/// coordinators.
pub struct Brokers {
    first: Client,
    addresses: BTreeMap<i32, String>,
}

impl Brokers {
    /// Discovers the brokers through `client`.
    ///
    /// # Errors
    /// [`ClientError`].
    pub fn of(mut client: Client) -> Result<Brokers, ClientError> {
        let request = MetadataRequest::default().with_topics(Some(vec![]));
        let metadata = client.request(METADATA_VERSION, request)?;
        let address = |host: &str, port: i32| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        let brokers = metadata.brokers.iter();
        let addresses =
            brokers.map(|broker| (broker.node_id.0, address(&broker.host, broker.port))).collect();
        Ok(Brokers { first: client, addresses })
    }

    /// Returns every group of the cluster, sorted by name.
    ///
    /// # Errors
    /// [`ClientError`] if any broker fails, since the list could then be incomplete.
    pub fn groups(&mut self) -> Result<Vec<ListedGroup>, ClientError> {
        let mut groups = Vec::new();
        for (&coordinator, address) in &self.addresses {
            let mut client = self.first.elsewhere(address)?;
            let request = ListGroupsRequest::default();
            let listed = client.request(LIST_VERSION, request)?;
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

    /// Returns the group `name` with its members and committed offsets.
    ///
    /// # Errors
    /// [`ClientError`], also if the group does not exist.
    pub fn describe(&mut self, name: &str) -> Result<Group, ClientError> {
        let (coordinator, mut client) = self.coordinator(name)?;
        let group = group_id(name);
        let request = DescribeGroupsRequest::default().with_groups(vec![group.clone()]);
        let mut response = client.request(DESCRIBE_VERSION, request)?;
        let Some(described) = response.groups.pop() else {
            return Err(client.unexpected(ApiKey::DescribeGroups));
        };
        let error = match described.group_state.as_str() {
            "Dead" => ErrorCode::GroupIdNotFound.code(),
            _ => described.error_code,
        };
        accepted(&format!("describe group {name}"), error, None)?;
        let request = OffsetFetchRequest::default().with_group_id(group).with_topics(None);
        let fetched = client.request(OFFSET_FETCH_VERSION, request)?;
        accepted(&format!("offsets of group {name}"), fetched.error_code, None)?;
        let offsets = fetched.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let offsets = partitions
                .map(|partition| (partition.partition_index, partition.committed_offset))
                .collect();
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
            members: described.members.iter().map(|entry| member(&described, entry)).collect(),
            offsets: offsets.collect(),
        })
    }

    /// Deletes a group and its offsets.
    ///
    /// # Errors
    /// [`ClientError`], also if the group has members or does not exist.
    pub fn delete(&mut self, name: &str) -> Result<(), ClientError> {
        let (_, mut client) = self.coordinator(name)?;
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(name)]);
        let response = client.request(DELETE_VERSION, request)?;
        let mut results = response.results.iter();
        results.try_for_each(|result| {
            accepted(&format!("delete group {name}"), result.error_code, None)
        })
    }

    /// Connects to a group's coordinator, retrying while the offsets topic is being created.
    fn coordinator(&mut self, group: &str) -> Result<(i32, Client), ClientError> {
        let request = FindCoordinatorRequest::default().with_key(group.to_owned().into());
        let mut tries = 0;
        loop {
            let found = self.first.request(FIND_COORDINATOR_VERSION, request.clone())?;
            tries += 1;
            let is_unavailable = found.error_code == ErrorCode::CoordinatorNotAvailable.code();
            if is_unavailable && tries < TRIES {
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
    // All assignors of Kafka's consumer encode assignments alike, so an unknown one is decoded like
    // the range assignor.
    let protocol = EmbeddedProtocol::from_name(&group.protocol_data)
        .or_else(|| (&*group.protocol_type == "consumer").then_some(EmbeddedProtocol::KafkaRange));
    let assignment = match member.member_assignment.is_empty() {
        true => Some(Default::default()),
        false => {
            protocol.and_then(|protocol| wire::read_assignment(protocol, &member.member_assignment))
        }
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
