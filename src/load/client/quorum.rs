//! Describes the controller quorum: its leader, its voters and their progress.

use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::{
    Node, PartitionData as Described, ReplicaState,
};
use kafka_protocol::messages::{DescribeQuorumRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use super::blocking::{Client, ClientError, accepted};
use crate::kafka::wire::{ApiKey, QUORUM_VOTER_CLIENT_ID};

const VERSION: i16 = 2;
const TOPIC: &str = "__cluster_metadata";

/// The quorum as its leader, the active controller, sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Quorum {
    /// The node id of the active controller.
    pub leader: i32,
    /// The leader's epoch, which is the Raft term.
    pub leader_epoch: i32,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The offset after the leader's last record.
    pub log_end_offset: i64,
    /// The number of records by which the slowest voter is behind the leader.
    pub max_follower_lag: i64,
    /// All voters, including the leader.
    pub voters: Vec<Member>,
    /// The brokers that follow the log.
    pub observers: Vec<Member>,
}

/// A voter or an observer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Member {
    /// The member's node id.
    pub id: i32,
    /// The member's address as `host:port`, or `None` for an observer.
    pub address: Option<String>,
    /// The member's log end offset, or `None` for a voter that has not responded to this leader
    /// yet.
    pub log_end_offset: Option<i64>,
    /// The number of records by which the member is behind the leader.
    pub lag: Option<i64>,
    /// The time of the member's last fetch, in Unix milliseconds. For the leader, this is the
    /// current time.
    pub last_fetch_timestamp_ms: Option<i64>,
    /// The time at which the member was last caught up with the leader, in Unix milliseconds.
    pub last_caught_up_timestamp_ms: Option<i64>,
}

impl Client {
    /// Describes the quorum. Any node forwards the request to the active controller.
    ///
    /// # Errors
    /// [`ClientError`]; `Refused` with LEADER_NOT_AVAILABLE while the quorum has no leader.
    pub fn quorum(&mut self) -> Result<Quorum, ClientError> {
        let name = TopicName(StrBytes::from_static_str(TOPIC));
        let topic = TopicData::default()
            .with_topic_name(name)
            .with_partitions(vec![PartitionData::default().with_partition_index(0)]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.request(VERSION, request)?;
        let what = "describe the quorum";
        accepted(what, response.error_code, response.error_message.as_deref())?;
        let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or_else(|| self.unexpected(ApiKey::DescribeQuorum))?;
        accepted(what, partition.error_code, partition.error_message.as_deref())?;
        Ok(quorum(&partition, &response.nodes))
    }
}

fn quorum(partition: &Described, nodes: &[Node]) -> Quorum {
    let leader = partition.current_voters.iter().find(|v| v.replica_id == partition.leader_id);
    let log_end_offset = leader.map_or(partition.high_watermark, |leader| leader.log_end_offset);
    let member = |replica: &ReplicaState| {
        let node = nodes.iter().find(|node| node.node_id == replica.replica_id);
        let listener = node.and_then(|node| node.listeners.first());
        Member {
            id: replica.replica_id.0,
            address: listener.map(|listener| format!("{}:{}", &*listener.host, listener.port)),
            log_end_offset: known(replica.log_end_offset),
            lag: known(replica.log_end_offset).map(|end| log_end_offset - end),
            last_fetch_timestamp_ms: known(replica.last_fetch_timestamp),
            last_caught_up_timestamp_ms: known(replica.last_caught_up_timestamp),
        }
    };
    let voters: Vec<Member> = partition.current_voters.iter().map(member).collect();
    Quorum {
        leader: partition.leader_id.0,
        leader_epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        log_end_offset,
        // A voter that has not responded counts as lacking the whole log.
        max_follower_lag: voters.iter().map(|v| v.lag.unwrap_or(log_end_offset)).max().unwrap_or(0),
        voters,
        observers: partition.observers.iter().map(member).collect(),
    }
}

fn known(value: i64) -> Option<i64> {
    (value >= 0).then_some(value)
}

/// Describes the quorum only if the controller at `address` leads it. The request is not forwarded.
///
/// # Errors
/// As for [`Client::quorum`]. `Refused` means that this controller is not the leader.
pub fn led_by(address: SocketAddr, timeout: Duration) -> Result<Quorum, ClientError> {
    Client::connect(&address.to_string(), timeout)?.named(QUORUM_VOTER_CLIENT_ID).quorum()
}
