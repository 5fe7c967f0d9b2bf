//! Polls the state of a cell's partitions for the live view, on its own thread and connections.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crossbeam::channel::{self, RecvTimeoutError, Sender};
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeTopicPartitionsRequest, ListOffsetsRequest, TopicName,
};

use crate::kafka::wire::TypedRequest;
use crate::load::client::access::Access;
use crate::load::client::blocking::Client;
use crate::load::driver::spec::CellSpec;
use crate::runtime::measure::threads::{self, stand_back};

use crate::harness::runner::progress::Update;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of each request. A broker that takes longer may have been killed, and is skipped
/// until the next poll.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The most partitions that are requested for the live view.
const PARTITIONS_MAX: i32 = 64;

const DESCRIBE_TOPICS_VERSION: i16 = 0;
const DESCRIBE_CLUSTER_VERSION: i16 = 1;
const LIST_OFFSETS_VERSION: i16 = 7;
/// The ListOffsets timestamp with which a consumer requests the high watermark.
const LATEST: i64 = -1;
const CONSUMER: BrokerId = BrokerId(-1);

/// The state of one partition, as the cluster reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The partition's index in its topic.
    pub index: i32,
    /// The leader's broker id, or `None` if the partition is offline.
    pub leader: Option<i32>,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The broker ids of the in-sync replicas.
    pub isr: Vec<i32>,
    /// The broker ids of the eligible leader replicas.
    pub elr: Vec<i32>,
    /// The high watermark, or `None` if the leader did not respond.
    pub high_watermark: Option<i64>,
}

/// A polling thread, which stops when this is dropped.
#[derive(Debug)]
pub(crate) struct Watch {
    _stop: Sender<()>,
}

impl Watch {
    /// Starts polling the cell's topic and sending `updates`. Returns `None` if no thread can be
    /// started.
    pub(crate) fn start(
        bootstrap: SocketAddr,
        cell: &CellSpec,
        updates: Sender<Update>,
    ) -> Option<Watch> {
        let (stop, ended) = channel::bounded::<()>(0);
        let mut brokers = Brokers {
            topic: TopicName(cell.topic.clone().into()),
            access: cell.access.clone(),
            addresses: BTreeMap::from([(CONSUMER.0, bootstrap.to_string())]),
            connections: BTreeMap::new(),
        };
        let ask = move || {
            stand_back();
            while ended.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // After a failure, try again at the next poll.
                let Some(partitions) = brokers.partitions() else { continue };
                if updates.send(Update::Partitions(partitions)).is_err() {
                    return;
                }
            }
        };
        let thread = threads::start("partitions", ask);
        thread.ok().map(|_| Watch { _stop: stop })
    }
}

/// The addresses of and the connections to a cluster's brokers, by id. The bootstrap address is
/// stored under the id -1, which no broker has.
struct Brokers {
    topic: TopicName,
    access: Access,
    addresses: BTreeMap<i32, String>,
    connections: BTreeMap<i32, Client>,
}

impl Brokers {
    fn partitions(&mut self) -> Option<Vec<Partition>> {
        let mut partitions = self.described()?;
        let mut by_leader: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for partition in &partitions {
            if let Some(leader) = partition.leader {
                by_leader.entry(leader).or_default().push(partition.index);
            }
        }
        for (leader, indexes) in by_leader {
            // If the leader is down, the high watermarks stay unknown.
            for (index, offset) in self.high_watermarks(leader, &indexes).unwrap_or_default() {
                let of = partitions.iter_mut().find(|partition| partition.index == index);
                if let Some(partition) = of {
                    partition.high_watermark = Some(offset);
                }
            }
        }
        Some(partitions)
    }

    /// The partitions according to the first broker that responds.
    fn described(&mut self) -> Option<Vec<Partition>> {
        let topic = TopicRequest::default().with_name(self.topic.clone());
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics(vec![topic])
            .with_response_partition_limit(PARTITIONS_MAX);
        let ids: Vec<i32> = self.addresses.keys().copied().collect();
        let mut responses = ids.into_iter().filter_map(|id| {
            Some((id, self.send_request(id, DESCRIBE_TOPICS_VERSION, request.clone())?))
        });
        let (id, response) = responses.next()?;
        self.learn_addresses(id)?;
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
        let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let described = partitions
            .map(|described| Partition {
                index: described.partition_index,
                leader: Some(described.leader_id.0).filter(|&leader| leader >= 0),
                leader_epoch: described.leader_epoch,
                isr: ids(&described.isr_nodes),
                elr: ids(&described.eligible_leader_replicas.unwrap_or_default()),
                high_watermark: None,
            })
            .collect();
        Some(described)
    }

    fn learn_addresses(&mut self, from: i32) -> Option<()> {
        if self.addresses.len() > 1 {
            return Some(());
        }
        let cluster =
            self.send_request(from, DESCRIBE_CLUSTER_VERSION, DescribeClusterRequest::default())?;
        for broker in cluster.brokers {
            self.addresses.insert(broker.broker_id.0, format!("{}:{}", &*broker.host, broker.port));
        }
        Some(())
    }

    fn high_watermarks(&mut self, leader: i32, indexes: &[i32]) -> Option<Vec<(i32, i64)>> {
        let asked = |&index: &i32| {
            ListOffsetsPartition::default().with_partition_index(index).with_timestamp(LATEST)
        };
        let topic = ListOffsetsTopic::default()
            .with_name(self.topic.clone())
            .with_partitions(indexes.iter().map(asked).collect());
        let request =
            ListOffsetsRequest::default().with_replica_id(CONSUMER).with_topics(vec![topic]);
        let response = self.send_request(leader, LIST_OFFSETS_VERSION, request)?;
        let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let succeeded = partitions.filter(|partition| partition.error_code == 0);
        Some(succeeded.map(|partition| (partition.partition_index, partition.offset)).collect())
    }

    /// Sends one request to broker `id`. A failed connection is reopened on the next call.
    fn send_request<R: TypedRequest>(
        &mut self,
        id: i32,
        version: i16,
        request: R,
    ) -> Option<R::Response> {
        let mut client = match self.connections.remove(&id) {
            Some(client) => client,
            None => {
                let address = self.addresses.get(&id)?;
                Client::connect_as(&self.access, address, REQUEST_TIMEOUT).ok()?
            }
        };
        let response = client.request(version, request).ok()?;
        self.connections.insert(id, client);
        Some(response)
    }
}
