//! Requests other than Produce and Fetch that cannot be served at once: those split across the shards
//! that own their partitions, and those forwarded to the controller. `offsets`, `log_info`,
//! `log_dirs` and `groups` split their requests and fill in their responses.

use std::collections::BTreeMap;

use super::clients::{Clients, RequestContext};
use super::env::ShardEnv;
use super::groups::{GroupResponse, MemberIds, OffsetsTopic};
use super::log_dirs::LogDirsResponse;
use super::log_info::LogInfoResponse;
use super::message::{
    Message, Part, PartitionRequest, PartitionResponse, Sender, ShardId, ToController,
};
use super::offsets::OffsetsResponse;
use super::producer_ids::{self, ProducerIds};
use super::state::{Context, Shard};
use crate::kafka::types::TopicPartition;
use crate::kafka::wire::{Request, Response};
use crate::runtime::engine::ConnectionId;

/// The position of a partition in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ResponseIndex {
    pub(super) topic: usize,
    pub(super) partition: usize,
}

/// A response that still lacks the results of some partitions.
pub(super) enum PartialResponse {
    Offsets(OffsetsResponse),
    LogInfo(LogInfoResponse),
    LogDirs(LogDirsResponse),
    Group(Box<GroupResponse>),
}

/// A request, split by partition.
pub(super) struct SplitRequest {
    partial: PartialResponse,
    parts: Vec<(ResponseIndex, PartitionRequest)>,
}

impl SplitRequest {
    pub(super) fn new(
        partial: PartialResponse,
        parts: Vec<(ResponseIndex, PartitionRequest)>,
    ) -> SplitRequest {
        SplitRequest { partial, parts }
    }
}

struct Pending {
    request: RequestContext,
    state: State,
}

enum State {
    Gathering(Gathering),
    /// The request was forwarded to the controller. The value is the response to send if the
    /// controller cannot be reached.
    Forwarded(Option<Response>),
    /// An InitProducerId that waits for a block of ids from the controller.
    AllocatingProducerIds,
}

struct Gathering {
    partial: PartialResponse,
    parts: Vec<PendingPart>,
    /// The number of parts that have no response yet.
    waiting: usize,
}

struct PendingPart {
    position: ResponseIndex,
    id: TopicPartition,
    owner: ShardId,
}

/// A shard's client requests that wait for other shards or the controller, and its state for
/// issuing producer ids and group member ids and for creating the offsets topic.
#[derive(Default)]
pub(super) struct Requests {
    /// The pending requests, keyed by ticket: the number that this shard gave the request.
    pending: BTreeMap<u64, Pending>,
    last_ticket: u64,
    producer_ids: ProducerIds,
    pub(super) member_ids: MemberIds,
    pub(super) offsets_topic: OffsetsTopic,
}

impl Requests {
    fn next_part(&mut self, shard: &Shard) -> Part {
        self.last_ticket += 1;
        Part::new(shard.id, Sender::Client, self.last_ticket)
    }

    /// Sends each per-partition part of a request to the shard (event-loop thread) that owns the
    /// partition. A request without parts is answered at once.
    pub(super) fn scatter<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        request: RequestContext,
        split: SplitRequest,
    ) {
        if split.parts.is_empty() {
            return clients.respond(cx.io, request, &split.partial.into_response());
        }
        let (first_part, mut parts) = (self.next_part(cx.shard), Vec::new());
        for (position, part) in split.parts {
            let id = part.partition();
            let owner = cx.shard.owner_of(id);
            cx.shard.post(owner, Message::Ask(first_part.with_index(parts.len()), part));
            parts.push(PendingPart { position, id, owner });
        }
        let gathering = Gathering { partial: split.partial, waiting: parts.len(), parts };
        let state = State::Gathering(gathering);
        self.pending.insert(first_part.ticket, Pending { request, state });
    }

    /// Handles the response of one partition. The last one completes the request.
    pub(super) fn gather<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        part: Part,
        mut response: PartitionResponse,
    ) {
        let pending = self.pending.remove(&part.ticket);
        let Some(Pending { request, state: State::Gathering(mut gathering) }) = pending else {
            return cx.shard.fail_invariant("a partition responded to a finished request");
        };
        let PendingPart { position, id, .. } = gathering.parts[part.place()];
        if let PartitionResponse::Offset(Err(error)) = &mut response {
            cx.shard.refine_error(error, id);
        }
        gathering.partial.fill(cx.shard, position, response);
        gathering.waiting -= 1;
        if gathering.waiting == 0 {
            return clients.respond(cx.io, request, &gathering.partial.into_response());
        }
        self.pending.insert(part.ticket, Pending { request, state: State::Gathering(gathering) });
    }

    /// Forwards `body` to the controller. `fallback` is the response if that cannot be reached.
    pub(super) fn forward(
        &mut self,
        shard: &mut Shard,
        request: RequestContext,
        body: Request,
        fallback: Option<Response>,
    ) {
        let version = request.head.version;
        let pending = Pending { request, state: State::Forwarded(fallback) };
        self.send_to_controller(shard, pending, version, body);
    }

    /// InitProducerId: takes an id from this shard's block, or requests another block.
    pub(super) fn init_producer_id<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        request: RequestContext,
    ) {
        self.producer_ids.discard_below(cx.shard.deleted_topics.first_new_id());
        if let Some(response) = self.producer_ids.next() {
            return clients.respond(cx.io, request, &response);
        }
        let pending = Pending { request, state: State::AllocatingProducerIds };
        let body = producer_ids::request(cx.shard);
        self.send_to_controller(cx.shard, pending, producer_ids::ALLOCATE_VERSION, body);
    }

    fn send_to_controller(
        &mut self,
        shard: &mut Shard,
        pending: Pending,
        version: i16,
        body: Request,
    ) {
        let part = self.next_part(shard);
        self.pending.insert(part.ticket, pending);
        let forward = ToController::Forward(part, version, Box::new(body));
        shard.post(ShardId::FIRST, Message::ToController(forward));
    }

    /// Handles the controller's response; `None` if it could not be reached.
    pub(super) fn forwarded<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        part: Part,
        response: Option<Response>,
    ) {
        let (request, response) = match self.pending.remove(&part.ticket) {
            Some(Pending { request, state: State::Forwarded(fallback) }) => {
                (request, response.or(fallback))
            }
            Some(Pending { request, state: State::AllocatingProducerIds }) => {
                (request, Some(self.producer_ids.allocated(response.as_ref())))
            }
            _ => return cx.shard.fail_invariant("the controller responded to a finished request"),
        };
        match response {
            Some(response) => clients.respond(cx.io, request, &response),
            None => clients.close(cx.io, request.connection),
        }
    }

    /// Cancels the pending JoinGroup requests of the closed `connection`, so that their groups need
    /// not wait for that member.
    pub(super) fn abandon(&self, shard: &mut Shard, connection: ConnectionId) {
        for (&ticket, pending) in &self.pending {
            if let State::Gathering(gathering) = &pending.state
                && let PartialResponse::Group(group) = &gathering.partial
                && group.is_join()
                && pending.request.connection == connection
            {
                let part = Part::new(shard.id, Sender::Client, ticket);
                shard.post(gathering.parts[0].owner, Message::Abandoned(part));
            }
        }
    }
}

impl PartialResponse {
    fn fill(&mut self, shard: &mut Shard, position: ResponseIndex, response: PartitionResponse) {
        match (self, response) {
            (PartialResponse::Offsets(offsets), PartitionResponse::Offset(result)) => {
                offsets.fill(position, result);
            }
            (PartialResponse::LogInfo(log_info), PartitionResponse::LogInfo(info)) => {
                log_info.fill(position, info);
            }
            (PartialResponse::LogDirs(log_dirs), PartitionResponse::StoredBytes(bytes)) => {
                log_dirs.fill(position, bytes);
            }
            (PartialResponse::Group(group), PartitionResponse::Group(response)) => {
                group.fill(&shard.metadata, position, response);
            }
            _ => shard.fail_invariant("a partition's response does not match its request"),
        }
    }

    fn into_response(self) -> Response {
        match self {
            PartialResponse::Offsets(offsets) => offsets.into_response(),
            PartialResponse::LogInfo(log_info) => log_info.into_response(),
            PartialResponse::LogDirs(log_dirs) => log_dirs.into_response(),
            PartialResponse::Group(group) => group.into_response(),
        }
    }
}
