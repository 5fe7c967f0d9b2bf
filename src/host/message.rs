//! What shards of one broker say to each other.
//!
//! A request is split by partition into parts; a part goes to the shard that owns its partition, be
//! it another one or the shard itself. The same code serves both: only the way differs.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::remote_wal::StoreEvent;
use crate::engine::ConnectionId;
use crate::object_storage;
use crate::protocol::broker::VouchedLog;
use crate::protocol::fetch_session::Marks;
use crate::protocol::group::coordinator as group;
use crate::protocol::metadata::Record;
use crate::protocol::partition::{Fetch, FetchAnswer, IsrCommitted, IsrProposal, RequestId};
use crate::protocol::remote_wal::Location;
use crate::types::{
    Acks, BrokerEpoch, BrokerStamps, ErrorCode, FollowerStamps, HighWatermarkStep, LeaderEpoch,
    MonotonicTime, Offset, TopicPartition,
};
use crate::wire::{ReplicaLogInfo, Request, Response};

/// A shard's number within its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u8);

impl ShardId {
    /// Talks to the controllers for all shards.
    pub const FIRST: ShardId = ShardId(0);
}

/// Names one part of one request across shards: the shard that took the request, the request's
/// number there, and the part's index in it. Fits the machine's [`RequestId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Part {
    /// The shard that took the request.
    pub(super) origin: ShardId,
    /// The part's place in it.
    pub(super) index: u32,
    /// The request's number there.
    pub(super) ticket: u64,
}

const TICKET_BITS: u32 = 38;
/// Tickets of this size and above are the coordinators' own questions to replicas.
const COORDINATORS_TICKETS: u64 = 1 << (TICKET_BITS - 1);
/// A request has no more parts than a message may have elements (2^18).
const INDEX_BITS: u32 = 18;

/// The number of the request after the one numbered `ticket`. Starts over when a part has no room
/// for more, 2^37 requests later.
pub(super) fn next_ticket(ticket: u64) -> u64 {
    (ticket + 1) & (COORDINATORS_TICKETS - 1)
}

impl Part {
    /// The part's place in its request.
    pub fn place(self) -> usize {
        self.index as usize
    }

    /// What a coordinator of `shard` asks under this number of its own.
    pub(super) fn of_coordinator(shard: ShardId, ticket: u64) -> Part {
        let ticket = COORDINATORS_TICKETS | next_ticket(ticket);
        Part { origin: shard, index: 0, ticket }
    }

    /// What is asked in the object store's affairs.
    pub(super) fn of_store(shard: ShardId, ticket: u64) -> Part {
        Part { index: 1, ..Part::of_coordinator(shard, ticket) }
    }

    /// Whether a coordinator asked, not a client.
    pub(super) fn is_of_coordinators(self) -> bool {
        self.ticket >= COORDINATORS_TICKETS && self.index == 0
    }

    /// See [`Part::of_store`].
    pub(super) fn is_of_store(self) -> bool {
        self.ticket >= COORDINATORS_TICKETS && self.index == 1
    }
}

impl From<Part> for RequestId {
    fn from(part: Part) -> RequestId {
        RequestId(
            u64::from(part.origin.0) << (TICKET_BITS + INDEX_BITS)
                | u64::from(part.index) << TICKET_BITS
                | part.ticket,
        )
    }
}

impl From<RequestId> for Part {
    fn from(request: RequestId) -> Part {
        Part {
            origin: ShardId((request.0 >> (TICKET_BITS + INDEX_BITS)) as u8),
            index: (request.0 >> TICKET_BITS) as u32 & ((1 << INDEX_BITS) - 1),
            ticket: request.0 & ((1 << TICKET_BITS) - 1),
        }
    }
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

/// One partition's share of a fetch request.
#[derive(Debug)]
pub struct FetchPart {
    pub(super) partition: TopicPartition,
    pub(super) fetch: Fetch,
    pub(super) deadline: MonotonicTime,
    pub(super) bytes_max: usize,
    /// What the whole answer may take.
    pub(super) allowance: Arc<Allowance>,
    pub(super) received: MonotonicTime,
    /// Set in a fetch session.
    pub(super) standing: Option<Standing>,
    /// What a follower says about the batches it acknowledges.
    pub(super) follower_stamps: Option<FollowerStamps>,
    /// The consumer wants the steps of the high watermark.
    pub(super) wants_steps: bool,
    /// A follower may be told where the batches are stored.
    pub(super) takes_objects: bool,
}

/// A fetch session's question stands until there is news, past the request that brought it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Standing {
    /// Whose session.
    pub(super) connection: ConnectionId,
    /// What the session knows.
    pub(super) told: Option<Marks>,
    /// The fetcher has not said it again.
    pub(super) is_repeated: bool,
}

/// Names a fetch session's question.
#[derive(Clone, Copy, Debug)]
pub struct SessionRead {
    /// Whose session.
    pub(super) connection: ConnectionId,
    /// What it asks of.
    pub(super) partition: TopicPartition,
    /// The question's number.
    pub(super) ticket: u64,
}

impl FetchPart {
    /// A fetch by the broker itself, outside any session.
    pub(super) fn internal(
        partition: TopicPartition,
        fetch: Fetch,
        bytes_max: usize,
        received: MonotonicTime,
        deadline: MonotonicTime,
    ) -> FetchPart {
        FetchPart {
            partition,
            fetch,
            deadline,
            bytes_max,
            allowance: Arc::new(Allowance::new(bytes_max)),
            received,
            standing: None,
            follower_stamps: None,
            wants_steps: false,
            takes_objects: false,
        }
    }

    /// The answer to this part, for whoever asked.
    pub(super) fn answer(&self, part: Part, fetched: Fetched) -> Message {
        match self.standing {
            Some(standing) => Message::Found(standing.part(part, self.partition), fetched),
            None => Message::Answer(part, PartitionResponse::Fetched(fetched)),
        }
    }
}

impl Standing {
    pub(super) fn part(&self, part: Part, partition: TopicPartition) -> SessionRead {
        SessionRead { connection: self.connection, partition, ticket: part.ticket }
    }
}

/// Bytes of records that an answer may still take: its parts are filled one after the other, on
/// whatever shards they are.
#[derive(Debug)]
pub struct Allowance(AtomicUsize);

impl Allowance {
    pub(super) fn new(bytes: usize) -> Allowance {
        Allowance(AtomicUsize::new(bytes))
    }

    /// For the next answer.
    pub(super) fn renew(&self, bytes: usize) {
        self.0.store(bytes, Ordering::Relaxed);
    }

    /// Whether there is anything left.
    pub(super) fn is_spent(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    /// Takes `bytes`, or what is left of them.
    pub(super) fn take(&self, bytes: usize) -> usize {
        let take = |left: usize| Some(left - left.min(bytes));
        let left = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take);
        left.unwrap_or_default().min(bytes)
    }

    /// Of what was taken, so much was not needed.
    pub(super) fn give_back(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// The answer to a [`FetchPart`].
#[derive(Debug)]
pub struct Fetched {
    pub(super) answer: FetchAnswer,
    /// Whole batches, contiguous from `answer.offset`.
    pub(super) records: Vec<Bytes>,
    /// Where such batches are stored, in place of them.
    pub(super) objects: Vec<Location>,
    pub(super) steps: Vec<HighWatermarkStep>,
}

impl Fetched {
    /// Whether others need not wait beside it.
    pub(super) fn has_news(&self) -> bool {
        !self.records.is_empty() || !self.objects.is_empty() || self.answer.has_failed()
    }

    /// An answer that says nothing but the error.
    pub(super) fn failed(error: ErrorCode) -> Fetched {
        let unknown = Offset(-1);
        let answer = FetchAnswer {
            error,
            offset: unknown,
            until: unknown,
            high_watermark: unknown,
            log_start_offset: unknown,
            diverging: None,
        };
        Fetched { answer, records: Vec::new(), objects: Vec::new(), steps: Vec::new() }
    }
}

/// A question about one partition's offsets.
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

/// Which record is looked for by its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The first that is not older than this, in milliseconds of the Unix epoch.
    Since(i64),
    /// The newest.
    Newest,
}

/// The answer to an [`OffsetQuery`].
#[derive(Clone, Copy, Debug)]
pub struct OffsetFound {
    pub(super) offset: Offset,
    pub(super) leader_epoch: Option<LeaderEpoch>,
    /// Of the record there, if it was asked for by time.
    pub(super) timestamp_ms: Option<i64>,
}

/// A part of a request, for the shard that owns its partition.
#[derive(Debug)]
#[non_exhaustive]
pub enum PartitionRequest {
    /// Append.
    Produce(ProducePart),
    /// Read.
    Fetch(FetchPart),
    /// Look up an offset.
    Offset(TopicPartition, OffsetQuery),
    /// Look for a record by its time.
    Moment(TopicPartition, Moment),
    /// Where does this replica's log end?
    LogInfo(TopicPartition),
    /// How much of this replica is on disk?
    StoredBytes(TopicPartition),
    /// A request for the group of this name, which belongs to this partition of the offsets topic.
    Group(TopicPartition, Box<(String, group::Request, group::Details)>),
    /// Which groups belong to this partition of the offsets topic?
    Groups(TopicPartition),
    /// Delete the records before an offset; answered with the low watermark.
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
    /// Whose.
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

/// The answer to a [`PartitionRequest`].
#[derive(Debug)]
#[non_exhaustive]
pub enum PartitionResponse {
    /// To a produce: base offset or error, and the stamps asked for.
    Produced(Result<Offset, ErrorCode>, Option<BrokerStamps>),
    /// To a fetch.
    Fetched(Fetched),
    /// To a question about offsets.
    Offset(Result<OffsetFound, ErrorCode>),
    /// To a question about a log.
    LogInfo(ReplicaLogInfo),
    /// `None`: there is no such replica here.
    StoredBytes(Option<u64>),
    /// To a request for a group, or for all.
    Group(group::Answer),
}

/// For shard 0, which talks to the controllers for all.
#[derive(Debug)]
pub enum ToController {
    /// Ask for an ISR change.
    Propose(TopicPartition, IsrProposal),
    /// Pass a client's request on, in the version it came in.
    Forward(Part, i16, Box<Request>),
    /// A shard has applied all metadata records below this offset.
    Applied(ShardId, Offset),
}

/// From shard to shard, or from one part of a shard to another.
#[derive(Debug)]
pub enum Message {
    /// Listen where shard 0 listens.
    Listen(SocketAddr),
    /// Committed metadata records with their offsets. If they begin below what was applied, they are
    /// a snapshot and replace it.
    Metadata(Arc<Vec<(Offset, Record)>>),
    /// This broker's epoch, once registered.
    Registered(BrokerEpoch),
    /// A part of a request.
    Ask(Part, PartitionRequest),
    /// Its answer.
    Answer(Part, PartitionResponse),
    /// Answer a parked fetch with what there is: another part of its request has news, or nobody wants
    /// the answer any more.
    Finish(Part),
    /// The answer to a fetch session's question.
    Found(SessionRead, Fetched),
    /// Where a fetch session's question stands, high watermark or log start have moved.
    Moved(SessionRead, Marks),
    /// The client is gone whose JoinGroup this is a part of.
    Abandoned(Part),
    /// For shard 0.
    ToController(ToController),
    /// From shard 0: the controller's word on a proposal.
    Decided {
        /// Of which partition.
        id: TopicPartition,
        /// What was proposed.
        proposal: IsrProposal,
        /// The word.
        decision: Result<IsrCommitted, ErrorCode>,
        /// When the request it answers had left.
        sent: MonotonicTime,
    },
    /// From shard 0: the controller's response, or none if it could not be reached.
    Forwarded(Part, Option<Box<Response>>),
    /// From the object store.
    Store(object_storage::Answer),
    /// About stored objects.
    Objects(StoreEvent),
    /// Stop cleanly: to shard 0 from whoever watches for signals, to the others from shard 0.
    Stop,
    /// Within shard 0: the controller lets this broker go.
    Close,
    /// To shard 0: a shard's logs are closed.
    Stopped(Vec<VouchedLog>),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shard_that_a_file_may_ask_for_has_a_number() {
        assert_eq!(u64::from(u8::MAX) + 1, crate::config::defaults::SHARDS_MAX);
    }

    #[test]
    fn the_number_after_the_last_is_the_first() {
        assert_eq!(next_ticket(COORDINATORS_TICKETS - 1), 0);
        assert_eq!(next_ticket(41), 42);
    }

    #[test]
    fn a_coordinators_question_is_never_taken_for_a_clients() {
        for ticket in [0, 41, COORDINATORS_TICKETS - 1] {
            let part = Part::of_coordinator(ShardId(1), ticket);
            assert!(part.is_of_coordinators() && !part.is_of_store());
            let part = Part::of_store(ShardId(1), ticket);
            assert!(part.is_of_store() && !part.is_of_coordinators());
            assert_eq!(Part::from(RequestId::from(part)), part);
            assert!(!Part { ticket: next_ticket(ticket), ..part }.is_of_coordinators());
        }
    }

    #[test]
    fn a_part_survives_its_packing() {
        for part in [
            Part { origin: ShardId(0), index: 0, ticket: 0 },
            Part {
                origin: ShardId(255),
                index: crate::wire::ELEMENTS_MAX as u32 - 1,
                ticket: (1 << TICKET_BITS) - 1,
            },
            Part { origin: ShardId(3), index: 7, ticket: 123_456_789_012 },
        ] {
            assert_eq!(Part::from(RequestId::from(part)), part);
        }
    }
}
