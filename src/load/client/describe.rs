//! Describes a cluster's topics and brokers as serializable values.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::{
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeConfigsRequest, DescribeTopicPartitionsRequest,
    TopicName,
};
use serde::Serialize;

use super::blocking::{Client, ClientError, accepted};
use super::settings::Whose;
use crate::kafka::types::TopicId;
use crate::kafka::wire::config_numbers::{SET_FOR_CLUSTER, SET_FOR_TOPIC};

const DESCRIBE_TOPICS_VERSION: i16 = 0;
const DESCRIBE_CONFIGS_VERSION: i16 = 4;
/// The first version of DescribeCluster that can list fenced brokers.
const DESCRIBE_CLUSTER_VERSION: i16 = 2;

/// The description of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Topic {
    /// The topic's name.
    pub name: String,
    /// The topic's id, in the text form that Kafka's tools print.
    pub id: String,
    /// The settings that are overridden for this topic, without inherited defaults.
    pub configs: BTreeMap<String, String>,
    /// The partitions in index order.
    pub partitions: Vec<Partition>,
}

/// The description of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Partition {
    /// The partition's index.
    pub partition: i32,
    /// The leader's broker id, or `None` if the partition is offline.
    pub leader: Option<i32>,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The replicas in assignment order.
    pub replicas: Vec<i32>,
    /// In-sync replicas.
    pub isr: Vec<i32>,
    /// Eligible leader replicas.
    pub elr: Vec<i32>,
    /// The last known eligible leader replicas, for when the ELR is empty.
    pub last_known_elr: Vec<i32>,
    /// The replicas that are offline.
    pub offline_replicas: Vec<i32>,
}

/// One broker, fenced or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Broker {
    /// The broker's node id.
    pub id: i32,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: i32,
    /// The broker's rack, if it has one.
    pub rack: Option<String>,
    /// Whether the broker is fenced, and so may neither lead nor join an ISR.
    pub fenced: bool,
}

impl Client {
    /// Describes the named topics, or all if `names` is empty, following pagination.
    pub fn topics(&mut self, names: &[String]) -> Result<Vec<Topic>, ClientError> {
        let mut topics: Vec<Topic> = Vec::new();
        let mut cursor: Option<Cursor> = None;
        loop {
            let named =
                |name: &String| TopicRequest::default().with_name(TopicName(name.clone().into()));
            let request = DescribeTopicPartitionsRequest::default()
                .with_topics(names.iter().map(named).collect())
                .with_cursor(cursor);
            let page = self.request(DESCRIBE_TOPICS_VERSION, request)?;
            for described in page.topics {
                let topic = topic(described)?;
                match topics.last_mut().filter(|last| last.name == topic.name) {
                    Some(last) => last.partitions.extend(topic.partitions),
                    None => topics.push(topic),
                }
            }
            cursor = page.next_cursor.map(|next| {
                Cursor::default()
                    .with_topic_name(next.topic_name)
                    .with_partition_index(next.partition_index)
            });
            if cursor.is_none() {
                return Ok(topics);
            }
        }
    }

    /// Works like [`Client::topics`], and also reads the settings that are overridden for each
    /// topic.
    pub fn topics_with_configs(&mut self, names: &[String]) -> Result<Vec<Topic>, ClientError> {
        let mut topics = self.topics(names)?;
        for topic in &mut topics {
            topic.configs = self.configs(Whose::Topic(&topic.name))?;
        }
        Ok(topics)
    }

    /// Returns the settings that are set explicitly for a topic or for the cluster, without
    /// inherited defaults.
    pub fn configs(&mut self, whose: Whose<'_>) -> Result<BTreeMap<String, String>, ClientError> {
        let (resource_type, name) = whose.resource();
        let resource = DescribeConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(name.to_owned().into())
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response = self.request(DESCRIBE_CONFIGS_VERSION, request)?;
        let mut values = BTreeMap::new();
        for result in response.results {
            let message = result.error_message.as_deref();
            accepted(&format!("describe the settings of {name:?}"), result.error_code, message)?;
            // Leave out inherited defaults.
            let own = match whose {
                Whose::Topic(_) => SET_FOR_TOPIC,
                Whose::Cluster => SET_FOR_CLUSTER,
            };
            let known = result.configs.into_iter().filter(|config| config.config_source == own);
            values.extend(
                known.filter_map(|config| {
                    Some((config.name.to_string(), config.value?.to_string()))
                }),
            );
        }
        Ok(values)
    }

    /// Returns all registered brokers, including fenced ones.
    pub fn brokers(&mut self) -> Result<Vec<Broker>, ClientError> {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        let response = self.request(DESCRIBE_CLUSTER_VERSION, request)?;
        accepted("describe the cluster", response.error_code, response.error_message.as_deref())?;
        let broker =
            |broker: kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker| {
                Broker {
                    id: broker.broker_id.0,
                    host: broker.host.to_string(),
                    port: broker.port,
                    rack: broker.rack.map(|rack| rack.to_string()).filter(|rack| !rack.is_empty()),
                    fenced: broker.is_fenced,
                }
            };
        Ok(response.brokers.into_iter().map(broker).collect())
    }
}

fn topic(described: DescribeTopicPartitionsResponseTopic) -> Result<Topic, ClientError> {
    let name = described.name.map(|name| name.to_string()).unwrap_or_default();
    accepted(&format!("topic {name}"), described.error_code, None)?;
    Ok(Topic {
        name,
        id: TopicId(described.topic_id.into_bytes()).to_string(),
        configs: BTreeMap::new(),
        partitions: described.partitions.into_iter().map(partition).collect(),
    })
}

fn partition(described: DescribeTopicPartitionsResponsePartition) -> Partition {
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
    Partition {
        partition: described.partition_index,
        leader: Some(described.leader_id.0).filter(|&leader| leader >= 0),
        leader_epoch: described.leader_epoch,
        replicas: ids(&described.replica_nodes),
        isr: ids(&described.isr_nodes),
        elr: ids(&described.eligible_leader_replicas.unwrap_or_default()),
        last_known_elr: ids(&described.last_known_elr.unwrap_or_default()),
        offline_replicas: ids(&described.offline_replicas),
    }
}
