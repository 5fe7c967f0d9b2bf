//! Full fetches, in which every listed partition is read once and appears in the response.

use std::sync::Arc;

use bytes::Bytes;

use super::min_bytes::Accumulator;
use super::sessions::FetchSessions;
use super::{TOPIC_IDS_FROM, bytes, partition_read, partition_response, send_response};
use crate::cluster::shard::clients::{Clients, RequestContext};
use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::limits::REUSED_ENTRIES_MAX;
use crate::cluster::shard::message::{
    FetchPart, Fetched, Message, Part, PartitionRequest, Reservation, ResponseBudget, Sender,
};
use crate::cluster::shard::replicas::Replicas;
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::fetch_session::NO_SESSION;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{ClockId, ErrorCode, IdMap, MonotonicTime, TopicId, TopicPartition};
use crate::kafka::wire::{
    FetchParams, FetchPartitionResponse, FetchResponseTopics, FetchTopics, FlatFetch, TopicRef,
};
use crate::runtime::engine::ConnectionId;

/// The full fetches in flight.
#[derive(Default)]
pub(super) struct FullFetches {
    /// The requests in flight, keyed by ticket (a serial number). Tickets are not reused, because a
    /// [`Message::Finish`] may outlive its request.
    pending: IdMap<u64, FullFetch>,
    last_ticket: u64,
    spare: Vec<Lists>,
}

/// The state of one full fetch in flight.
pub(super) struct FullFetch {
    request: RequestContext,
    params: FetchParams,
    opens_session: bool,
    /// The number of reads that have no result yet.
    waiting: usize,
    /// Whether the outstanding reads have been told to stop waiting for records.
    is_finishing: bool,
    accumulator: Option<Accumulator<usize>>,
    lists: Lists,
}

/// The per-partition vectors of one fetch request, which a later request reuses to avoid
/// allocating. The requested partitions, the outstanding reads and the response's entries share the
/// same indexes.
#[derive(Default)]
struct Lists {
    requested: FetchTopics,
    response: FetchResponseTopics,
    /// For each requested partition, its id while its read is outstanding, and otherwise `None`.
    reading: Vec<Option<TopicPartition>>,
    budget: Arc<ResponseBudget>,
    /// The part of `budget` that is reserved for the records in `response`.
    reservation: Reservation,
}

impl FullFetches {
    /// Takes the partitions out of `fetch` and starts their reads. Returns the request if no read
    /// is needed, so that the caller can respond at once.
    pub(super) fn start<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        request: RequestContext,
        fetch: &mut FlatFetch,
        opens_session: bool,
    ) -> Option<FullFetch> {
        let (params, mut lists) = (fetch.params, self.spare.pop().unwrap_or_default());
        std::mem::swap(&mut lists.requested, &mut fetch.topics);
        lists.budget.set_limit(bytes(params.max_bytes).max(1));
        for (topic, partitions) in lists.requested.iter() {
            let id = resolve(&cx.shard.metadata, request.head.version, topic);
            lists.response.push_topic(topic.clone());
            for partition in partitions.iter().map(|requested| requested.partition) {
                let error = id.err().unwrap_or(ErrorCode::None);
                let empty = FetchPartitionResponse::empty(partition);
                lists.response.push(FetchPartitionResponse { error, ..empty });
                lists.reading.push(id.ok().map(|topic| TopicPartition { topic, partition }));
            }
        }
        let waiting = lists.reading.iter().flatten().count();
        // An unknown topic is an error, and a fetch with an error responds without waiting for
        // records.
        let is_finishing = waiting < lists.reading.len();
        let accumulator = Accumulator::of(&params).filter(|_| !is_finishing);
        let full =
            FullFetch { request, params, opens_session, waiting, is_finishing, accumulator, lists };
        if waiting == 0 {
            return Some(full);
        }
        self.last_ticket += 1;
        let first_part = Part::new(cx.shard.id, Sender::FullFetch, self.last_ticket);
        for (index, id) in full.unfinished() {
            let mut read = full.read(index, id);
            if is_finishing {
                read.deadline = MonotonicTime::ZERO;
            }
            replicas.submit_fetch(cx, first_part.with_index(index), read);
        }
        self.pending.insert(first_part.ticket, full);
        None
    }

    /// Handles the result of one read. Returns the request if that was its last outstanding read.
    pub(super) fn complete_part(
        &mut self,
        shard: &mut Shard,
        part: Part,
        mut fetched: Fetched,
    ) -> Option<FullFetch> {
        let index = part.place();
        let full = self.pending.get_mut(&part.ticket);
        let reading = full.and_then(|full| Some(((*full.lists.reading.get(index)?)?, full)));
        let Some((id, full)) = reading else {
            shard.fail_invariant("a partition responded to a finished fetch");
            return None;
        };
        shard.refine_error(&mut fetched.answer.error, id);
        let has_records = !fetched.records.is_empty();
        let is_satisfied = full.add(index, fetched, shard.clock);
        if has_records
            && !is_satisfied
            && !full.is_finishing
            && let Some(next) = full.read_on(index, id).filter(|next| next.deadline > shard.now)
        {
            shard.post_to_owner(id, Message::Ask(part, PartitionRequest::Fetch(next)));
            return None;
        }
        full.lists.reading[index] = None;
        full.waiting -= 1;
        if full.waiting == 0 {
            return self.pending.remove(&part.ticket);
        }
        if is_satisfied {
            full.finish(shard, part.ticket);
        }
        None
    }

    /// Makes the full fetches of the closed `connection` stop waiting for records.
    pub(super) fn abandon(&mut self, shard: &mut Shard, connection: ConnectionId) {
        let own = self.pending.iter_mut().filter(|(_, full)| full.request.connection == connection);
        let mut own: Vec<_> = own.collect();
        own.sort_unstable_by_key(|(ticket, _)| **ticket);
        own.into_iter().for_each(|(&ticket, full)| full.finish(shard, ticket));
    }

    /// Responds to a request whose reads are done, and opens its session if it wants one.
    pub(super) fn respond<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        sessions: &mut FetchSessions,
        mut full: FullFetch,
    ) {
        let held = full.accumulator.take().into_iter().flat_map(Accumulator::into_fetched);
        for (index, fetched) in held {
            full.add(index, fetched, cx.shard.clock);
        }
        let FullFetch { request, params, opens_session, mut lists, .. } = full;
        let is_follower = params.replica.is_some();
        if !is_follower {
            lists.enforce_limits(bytes(params.max_bytes));
        }
        let (connection, Lists { requested, response, .. }) = (request.connection, &mut lists);
        let session_id = match opens_session && clients.owns(connection) {
            true => sessions.open(cx, clients, connection, is_follower, requested, response),
            false => NO_SESSION,
        };
        send_response(cx, clients, request, session_id, response);
        if lists.requested.entries() <= REUSED_ENTRIES_MAX {
            lists.requested.clear();
            lists.reading.clear();
            lists.reservation = Reservation::default();
            self.spare.push(lists);
        }
    }
}

impl FullFetch {
    /// Tells the reads without a result not to wait any longer.
    fn finish(&mut self, shard: &mut Shard, ticket: u64) {
        if !std::mem::replace(&mut self.is_finishing, true) {
            let part = Part::new(shard.id, Sender::FullFetch, ticket);
            for (index, id) in self.unfinished() {
                shard.post_to_owner(id, Message::Finish(part.with_index(index)));
            }
        }
    }

    /// Index and partition of each read without a result.
    fn unfinished(&self) -> impl Iterator<Item = (usize, TopicPartition)> {
        self.lists.reading.iter().enumerate().filter_map(|(index, id)| Some((index, (*id)?)))
    }

    fn read(&self, index: usize, id: TopicPartition) -> FetchPart {
        let requested = &self.lists.requested.partitions()[index];
        partition_read(&self.params, id, requested, &self.lists.budget, self.request.received)
    }

    /// Builds a read for the records that follow those already held for a partition. Used while the
    /// response is short of `min_bytes`.
    fn read_on(&mut self, index: usize, id: TopicPartition) -> Option<FetchPart> {
        let mut read = self.read(index, id);
        self.accumulator.as_mut()?.resume(&index, &mut read);
        Some(read)
    }

    /// Stores the result of reading the request's partition at `index`. Returns whether the request
    /// now has enough to respond with, so that its other partitions need not wait for records.
    fn add(&mut self, index: usize, mut fetched: Fetched, clock: ClockId) -> bool {
        if let Some(accumulator) = &mut self.accumulator {
            accumulator.add(index, fetched);
            return accumulator.is_complete();
        }
        self.lists.reservation.absorb(&mut fetched.reservation);
        let completes_fetch = fetched.completes_fetch();
        let response = &mut self.lists.response.partitions_mut()[index];
        *response = partition_response(response.partition, fetched, clock);
        completes_fetch
    }
}

impl Lists {
    /// Removes a partition's records from the response if they exceed the size limits. Every read
    /// returns at least one batch, but only the first batch of the whole response may exceed the
    /// limits (KIP-74).
    fn enforce_limits(&mut self, bytes_max: usize) {
        let (requested, mut total) = (self.requested.partitions(), 0);
        for (requested, response) in requested.iter().zip(self.response.partitions_mut()) {
            let limit = bytes_max.saturating_sub(total).min(bytes(requested.partition_max_bytes));
            let size: usize = response.records.iter().map(Bytes::len).sum();
            if total > 0 && size > limit {
                response.records.clear();
            } else {
                total += size;
            }
        }
    }
}

fn resolve(
    metadata: &ClusterMetadata,
    version: i16,
    topic: &TopicRef,
) -> Result<TopicId, ErrorCode> {
    if version < TOPIC_IDS_FROM {
        metadata.topic_id(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
    } else {
        metadata.topic(topic.id).map(|topic| topic.id).ok_or(ErrorCode::UnknownTopicId)
    }
}
