//! Messages between the shards of a broker, and between the components of one shard.
//!
//! A request is split by partition into [`Part`]s. Each goes to the shard that owns its partition,
//! and exactly one response comes back.

mod budget;
mod fetch;
mod part;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

pub(super) use self::budget::{Reservation, ResponseBudget};
pub(super) use self::fetch::InSession;
pub use self::fetch::{FetchPart, Fetched, SessionRead};
pub use self::part::Part;
pub(super) use self::part::Sender;
use super::remote_wal::StoreEvent;
use crate::cluster::object_storage;
use crate::kafka::protocol::broker::VouchedLog;
use crate::kafka::protocol::fetch_session::LogOffsets;
use crate::kafka::protocol::group::coordinator as group;
use crate::kafka::protocol::metadata::Record;
use crate::kafka::protocol::partition::{IsrCommitted, IsrProposal};
use crate::kafka::types::{
    Acks, BrokerEpoch, BrokerStamps, ErrorCode, LeaderEpoch, MonotonicTime, Offset, TopicPartition,
};
use crate::kafka::wire::{ReplicaLogInfo, Request, Response};

/// A shard's number within its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u8);

impl ShardId {
    /// Shard 0, which holds the connection to the controllers.
    pub const FIRST: ShardId = ShardId(0);
}

/// One partition's part of a produce request.
#[derive(Debug)]
pub struct ProducePart {
    pub(super) partition: TopicPartition,
    pub(super) acks: Acks,
    pub(super) records: Bytes,
    pub(super) deadline: MonotonicTime,
    pub(super) received: MonotonicTime,
    pub(super) wants_stamps: bool,
}

/// An offset lookup that needs no read of the log.
#[derive(Clone, Copy, Debug)]
pub enum OffsetQuery {
    /// The latest offset that a client may see, for ListOffsets.
    Latest,
    /// The log end offset, which is the latest offset for a ListOffsets request from a replica.
    LogEnd,
    /// The log start offset, for ListOffsets.
    Earliest,
    /// The offset at which this leader epoch ends, for OffsetForLeaderEpoch.
    EpochEnd(LeaderEpoch),
}

/// An offset lookup by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    Since(i64),
    /// The record with the largest timestamp.
    Newest,
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug)]
pub struct OffsetFound {
    pub(super) offset: Offset,
    pub(super) leader_epoch: Option<LeaderEpoch>,
    /// The timestamp of the record found, in milliseconds since the Unix epoch. Only a lookup by
    /// timestamp sets it.
    pub(super) timestamp_ms: Option<i64>,
}

/// A part of a request, for the shard that owns its partition.
#[derive(Debug)]
#[non_exhaustive]
pub enum PartitionRequest {
    /// Appends a batch.
    Produce(ProducePart),
    /// Reads batches.
    Fetch(FetchPart),
    /// Looks up an offset.
    Offset(TopicPartition, OffsetQuery),
    /// Looks up an offset by timestamp.
    Moment(TopicPartition, Moment),
    /// Asks for the replica's log end and epochs, for GetReplicaLogInfo.
    LogInfo(TopicPartition),
    /// Asks for the size in bytes of the replica's log.
    StoredBytes(TopicPartition),
    /// A request for the named group, which belongs to this partition of the offsets topic.
    Group(TopicPartition, Box<(String, group::Request, group::Details)>),
    /// Lists the groups of this partition of the offsets topic.
    Groups(TopicPartition),
    /// Deletes the records before an offset. The response is the low watermark.
    DeleteRecords {
        /// The partition.
        partition: TopicPartition,
        /// The new log start offset.
        before: Offset,
        /// When the request times out.
        deadline: MonotonicTime,
    },
}

impl PartitionRequest {
    pub(super) fn partition(&self) -> TopicPartition {
        match self {
            PartitionRequest::Produce(produce) => produce.partition,
            PartitionRequest::Fetch(fetch) => fetch.partition,
            PartitionRequest::Offset(partition, _)
            | PartitionRequest::Moment(partition, _)
            | PartitionRequest::LogInfo(partition)
            | PartitionRequest::StoredBytes(partition)
            | PartitionRequest::Group(partition, _)
            | PartitionRequest::DeleteRecords { partition, .. }
            | PartitionRequest::Groups(partition) => *partition,
        }
    }
}

/// The response to a partition request.
#[derive(Debug)]
#[non_exhaustive]
pub enum PartitionResponse {
    /// The appended batch's base offset or an error, and, if the producer asked for them, the times
    /// at which the batch passed each stage of replication.
    Produced(Result<Offset, ErrorCode>, Option<BrokerStamps>),
    /// The result of a fetch outside a session.
    Fetched(Fetched),
    /// The result of an offset lookup or of DeleteRecords.
    Offset(Result<OffsetFound, ErrorCode>),
    /// The replica's entry for a GetReplicaLogInfo response.
    LogInfo(ReplicaLogInfo),
    /// The log's size in bytes, or `None` if this broker has no such replica.
    StoredBytes(Option<u64>),
    /// A group coordinator's answer.
    Group(group::Answer),
}

/// A message for shard 0, which holds the connection to the controllers.
#[derive(Debug)]
pub enum ToController {
    /// Proposes an ISR change.
    Propose(TopicPartition, IsrProposal),
    /// Forwards a request to the controller, in the given API version.
    Forward(Part, i16, Box<Request>),
    /// A shard has applied all metadata records below this offset.
    Applied(ShardId, Offset),
}

/// A message from one shard to another, or between two components of one shard.
#[derive(Debug)]
pub enum Message {
    /// Tells a shard to listen on the address that shard 0 has bound.
    Listen(SocketAddr),
    /// Committed metadata records with their offsets. If they begin below the offset that the shard
    /// has applied, they are a snapshot and replace its metadata.
    Metadata(Arc<Vec<(Offset, Record)>>),
    /// The broker has registered with this broker epoch. An epoch of -1 means instead that the
    /// broker must halt, because it has no metadata that it may act on.
    Registered(BrokerEpoch),
    /// A partition request.
    Ask(Part, PartitionRequest),
    /// The response to a partition request.
    Answer(Part, PartitionResponse),
    /// Tells a partition to answer a read that is waiting for records at once, without any. Sent
    /// when the fetch request need not wait any longer, or the read is cancelled.
    Finish(Part),
    /// The result of a fetch session's read.
    Found(SessionRead, Fetched),
    /// A partition's new high watermark and log start offset, for a fetch session whose read of
    /// that partition is still waiting for records.
    Moved(SessionRead, LogOffsets),
    /// The client of this JoinGroup has disconnected.
    Abandoned(Part),
    /// A message for the link to the controllers, which shard 0 holds.
    ToController(ToController),
    /// From shard 0: the controller's response to an ISR proposal.
    Decided {
        /// The partition.
        id: TopicPartition,
        /// The proposal.
        proposal: IsrProposal,
        /// The committed state, or the error.
        decision: Result<IsrCommitted, ErrorCode>,
        /// When the AlterPartition request was sent.
        sent: MonotonicTime,
    },
    /// From shard 0: the controller's response to a forwarded request, or `None` if the controller
    /// could not be reached.
    Forwarded(Part, Option<Box<Response>>),
    /// A response from the object store.
    Store(object_storage::Answer),
    /// An event for the remote WAL, the component that replicates through an object store.
    Objects(StoreEvent),
    /// Begins a controlled shutdown. On SIGTERM or SIGINT this goes to shard 0, which later sends
    /// it to the broker's other shards.
    Stop,
    /// Within shard 0: the shutdown goes ahead, because the controller allows it or the broker has
    /// given up waiting for the controller.
    Close,
    /// Tells shard 0 that another shard has closed these logs, which the clean shutdown marker will
    /// list.
    Stopped(Vec<VouchedLog>),
}
