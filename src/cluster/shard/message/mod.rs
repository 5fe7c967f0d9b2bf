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
    /// Holds the connection to the controllers.
    pub const FIRST: ShardId = ShardId(0);
}

/// One partition's share of a produce request.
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
    /// ListOffsets, latest, from a client.
    Latest,
    /// ListOffsets, latest, from a replica: the log end offset.
    LogEnd,
    /// ListOffsets, earliest.
    Earliest,
    /// OffsetForLeaderEpoch.
    EpochEnd(LeaderEpoch),
}

/// An offset lookup by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The first record at or after this time, in milliseconds of the Unix epoch.
    Since(i64),
    /// The record with the largest timestamp.
    Newest,
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug)]
pub struct OffsetFound {
    pub(super) offset: Offset,
    pub(super) leader_epoch: Option<LeaderEpoch>,
    /// Set by a lookup by timestamp.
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
    /// GetReplicaLogInfo.
    LogInfo(TopicPartition),
    /// The size of the replica's log.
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
    /// The base offset or an error, and the stage timestamps if requested.
    Produced(Result<Offset, ErrorCode>, Option<BrokerStamps>),
    /// To a fetch outside a session.
    Fetched(Fetched),
    /// To an offset lookup or DeleteRecords.
    Offset(Result<OffsetFound, ErrorCode>),
    /// To GetReplicaLogInfo.
    LogInfo(ReplicaLogInfo),
    /// The log's size; `None` if there is no such replica here.
    StoredBytes(Option<u64>),
    /// From a group coordinator.
    Group(group::Answer),
}

/// For shard 0, which holds the connection to the controllers.
#[derive(Debug)]
pub enum ToController {
    /// Proposes an ISR change.
    Propose(TopicPartition, IsrProposal),
    /// Forwards a request in the given version.
    Forward(Part, i16, Box<Request>),
    /// A shard has applied all metadata records below this offset.
    Applied(ShardId, Offset),
}

/// From shard to shard, or from one component of a shard to another.
#[derive(Debug)]
pub enum Message {
    /// Listen on the address that shard 0 has bound.
    Listen(SocketAddr),
    /// Committed metadata records with their offsets. If they begin below what was applied, they are
    /// a snapshot and replace it.
    Metadata(Arc<Vec<(Offset, Record)>>),
    /// This broker's epoch, once registered; -1 if it has no metadata that it may act on.
    Registered(BrokerEpoch),
    /// A partition request.
    Ask(Part, PartitionRequest),
    /// The response to a partition request.
    Answer(Part, PartitionResponse),
    /// Completes a parked read without records: another partition has completed its fetch, or the
    /// read is cancelled.
    Finish(Part),
    /// The result of a fetch session's read.
    Found(SessionRead, Fetched),
    /// The high watermark or log start changed while a fetch session's read is parked.
    Moved(SessionRead, LogOffsets),
    /// The client of this JoinGroup has disconnected.
    Abandoned(Part),
    /// For shard 0.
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
    /// From shard 0: the controller's response, or none if it could not be reached.
    Forwarded(Part, Option<Box<Response>>),
    /// From the object store.
    Store(object_storage::Answer),
    /// For the remote WAL.
    Objects(StoreEvent),
    /// Begins a controlled shutdown: to shard 0 on a signal, then from shard 0 to the others.
    Stop,
    /// Within shard 0: the controller allows the shutdown.
    Close,
    /// To shard 0: a shard's logs are closed.
    Stopped(Vec<VouchedLog>),
}
