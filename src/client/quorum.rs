//! The voters of the metadata log, how far each is, and who leads them: the active controller.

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
use crate::wire::{ApiKey, QUORUM_VOTER_CLIENT_ID, Request, Response};

const VERSION: i16 = 2;
const TOPIC: &str = "__cluster_metadata";

/// The quorum as its leader, the active controller, sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Quorum {
    /// The active controller.
    pub leader: i32,
    /// Its epoch: the term.
    pub leader_epoch: i32,
    /// Offset after the last committed record.
    pub high_watermark: i64,
    /// Offset after the leader's last record.
    pub log_end_offset: i64,
    /// Records that the slowest voter lacks.
    pub max_follower_lag: i64,
    /// All of them, its leader among them.
    pub voters: Vec<Member>,
    /// Brokers.
    pub observers: Vec<Member>,
}

/// A voter or an observer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Member {
    /// Its node id.
    pub id: i32,
    /// `host:port`; unknown of observers.
    pub address: Option<String>,
    /// Unknown of a voter that has not answered this leader yet.
    pub log_end_offset: Option<i64>,
    /// Records it lacks.
    pub lag: Option<i64>,
    /// Milliseconds since the epoch; the leader's own is now.
    pub last_fetch_timestamp_ms: Option<i64>,
    /// The same clock: when it last had all there was.
    pub last_caught_up_timestamp_ms: Option<i64>,
}

impl Client {
    /// Any node tells: one that does not lead the voters asks the one that does.
    ///
    /// # Errors
    /// [`ClientError`]; `Refused` with LEADER_NOT_AVAILABLE while there is none.
    pub fn quorum(&mut self) -> Result<Quorum, ClientError> {
        let name = TopicName(StrBytes::from_static_str(TOPIC));
        let topic = TopicData::default()
            .with_topic_name(name)
            .with_partitions(vec![PartitionData::default().with_partition_index(0)]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let answer = self.call(VERSION, &Request::DescribeQuorum(request))?;
        let Response::DescribeQuorum(answer) = answer else {
            return Err(self.unexpected(ApiKey::DescribeQuorum));
        };
        let what = "describe the quorum";
        accepted(what, answer.error_code, answer.error_message.as_deref())?;
        let partition = answer.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or_else(|| self.unexpected(ApiKey::DescribeQuorum))?;
        accepted(what, partition.error_code, partition.error_message.as_deref())?;
        Ok(quorum(&partition, &answer.nodes))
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
        // A voter that has not answered may lack everything.
        max_follower_lag: voters.iter().map(|v| v.lag.unwrap_or(log_end_offset)).max().unwrap_or(0),
        voters,
        observers: partition.observers.iter().map(member).collect(),
    }
}

fn known(value: i64) -> Option<i64> {
    (value >= 0).then_some(value)
}

/// The quorum if the controller at `address` leads it, which nobody else is asked about; every wait
/// ends after `timeout`.
///
/// # Errors
/// As [`Client::quorum`]: `Refused` says that it does not lead.
pub fn led_by(address: SocketAddr, timeout: Duration) -> Result<Quorum, ClientError> {
    Client::connect(&address.to_string(), timeout)?.named(QUORUM_VOTER_CLIENT_ID).quorum()
}
