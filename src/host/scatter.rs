//! One request as questions to the shards that own its partitions, and their answers as one response.
//! What the questions are and how an answer fills its place is the request's own (`produce`,
//! `fetch`, `offsets`, `log_info`, `log_dirs`); that none is forgotten or counted twice is here.

use std::collections::BTreeMap;

use super::clients::{Clients, RequestContext};
use super::env::ShardEnv;
use super::fetch::{self, FetchedAnswer};
use super::fetch_sessions::FetchSessions;
use super::groups::{GroupResponse, MemberIds, OffsetsTopic};
use super::log_dirs::LogDirsResponse;
use super::log_info::LogInfoResponse;
use super::message::{
    Message, Part, PartitionRequest, PartitionResponse, ShardId, ToController, next_ticket,
};
use super::offsets::OffsetsResponse;
use super::produce::ProduceAnswer;
use super::producer_ids::{self, ProducerIds};
use super::response_queue::Answer;
use super::shard::{Context, Shard};
use crate::engine::ConnectionId;
use crate::protocol::fetch_session::{Claim, NO_SESSION};
use crate::protocol::metadata::ClusterMetadata;
use crate::types::{ErrorCode, MonotonicTime, TopicPartition};
use crate::wire::{self, FetchRequest, FetchResponse, Response};

/// Where a part's answer goes in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ResponseIndex {
    pub(super) topic: usize,
    pub(super) partition: usize,
}

/// A response being put together.
pub(super) enum PartialResponse {
    Produce(ProduceAnswer),
    Fetch(FetchedAnswer),
    Offsets(OffsetsResponse),
    LogInfo(LogInfoResponse),
    LogDirs(LogDirsResponse),
    Group(Box<GroupResponse>),
}

/// A request, split.
pub(super) struct SplitRequest {
    /// The response, with everything that needs no question.
    pub(super) partial: PartialResponse,
    pub(super) parts: Vec<(ResponseIndex, PartitionRequest)>,
    /// No part waits for news: another one has some.
    pub(super) is_finishing: bool,
}

impl SplitRequest {
    pub(super) fn new(
        partial: PartialResponse,
        parts: Vec<(ResponseIndex, PartitionRequest)>,
    ) -> SplitRequest {
        SplitRequest { partial, parts, is_finishing: false }
    }
}

/// A request whose answer is not complete.
struct Pending {
    asker: RequestContext,
    work: Work,
}

enum Work {
    Gather(Gather),
    /// With the controller; and what is said if it does not answer.
    Forwarded(Option<Response>),
    /// A producer, for whom the controller was asked for ids.
    Identify,
}

struct Gather {
    partial: PartialResponse,
    parts: Vec<PartState>,
    waiting: usize,
    /// The parts without an answer were asked to answer with what they have.
    is_finishing: bool,
}

#[derive(Clone, Copy)]
struct PartState {
    position: ResponseIndex,
    id: TopicPartition,
    owner: ShardId,
    is_answered: bool,
}

/// Requests whose answers are not complete.
pub(super) struct Requests {
    pending: BTreeMap<u64, Pending>,
    tickets: u64,
    pub(super) fetch_sessions: FetchSessions,
    producer_ids: ProducerIds,
    pub(super) member_ids: MemberIds,
    pub(super) offsets_topic: OffsetsTopic,
}

impl Requests {
    /// Of one of so many shards.
    pub(super) fn new(shards: usize) -> Requests {
        Requests {
            pending: BTreeMap::new(),
            tickets: 0,
            fetch_sessions: FetchSessions::new(shards),
            producer_ids: ProducerIds::default(),
            member_ids: MemberIds::default(),
            offsets_topic: OffsetsTopic::default(),
        }
    }

    fn next_ticket(&mut self) -> u64 {
        self.tickets = next_ticket(self.tickets);
        self.tickets
    }

    fn wait(&mut self, asker: RequestContext, work: Work) -> u64 {
        let ticket = self.next_ticket();
        self.pending.insert(ticket, Pending { asker, work });
        ticket
    }

    /// A request goes to the controller; its response will be [`Requests::forwarded`].
    pub(super) fn forward<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        asker: RequestContext,
        otherwise: Option<Response>,
    ) -> Part {
        let ticket = self.wait(asker, Work::Forwarded(otherwise));
        Part { origin: cx.shard.id, index: 0, ticket }
    }

    /// A producer wants an id: there is one, or the controller gives more.
    pub(super) fn identify<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        asker: RequestContext,
    ) {
        self.producer_ids.discard_below(cx.shard.deleted_topics.first_new_id());
        if let Some(response) = self.producer_ids.next() {
            return clients.answer(cx.io, &asker, &response);
        }
        let ticket = self.wait(asker, Work::Identify);
        let part = Part { origin: cx.shard.id, index: 0, ticket };
        let request = Box::new(producer_ids::request(cx.shard));
        let ask = ToController::Forward(part, producer_ids::ALLOCATE_VERSION, request);
        cx.shard.post(ShardId::FIRST, Message::ToController(ask));
    }

    /// A fetch: one that goes on from the last is its session's, any other is split like all requests.
    pub(super) fn fetch<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        (asker, ask): (RequestContext, FetchRequest),
        received: MonotonicTime,
    ) {
        match self.fetch_sessions.claim(cx, clients, &asker, &ask, received) {
            Ok(Claim::Next) => {
                let tickets = &mut self.tickets;
                self.fetch_sessions.next(cx, clients, (asker, ask), tickets, received);
            }
            Ok(Claim::Whole { opens }) => {
                let version = asker.head.version;
                let scatter = fetch::split(&cx.shard.metadata, version, ask, opens, received);
                self.scatter(cx, clients, asker, scatter);
            }
            Err(error) => {
                let response = FetchResponse { error, session_id: NO_SESSION, topics: Vec::new() };
                clients.answer(cx.io, &asker, &Response::Fetch(response));
            }
        }
    }

    /// Answers the fetches that go on from their last, where there is an answer.
    pub(super) fn answer_fetches<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
    ) {
        self.fetch_sessions.answer_ready(cx, clients, &mut self.tickets);
    }

    /// Asks the owners of all parts.
    pub(super) fn scatter<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        asker: RequestContext,
        scatter: SplitRequest,
    ) {
        let SplitRequest { partial, parts, is_finishing } = scatter;
        let ticket = self.next_ticket();
        let ask = |(index, (position, question)): (u32, (ResponseIndex, PartitionRequest))| {
            let id = question.partition();
            let owner = cx.shard.owner_of(id);
            let part = Part { origin: cx.shard.id, index, ticket };
            cx.shard.post(owner, Message::Ask(part, question));
            PartState { position, id, owner, is_answered: false }
        };
        let parts: Vec<PartState> = (0..).zip(parts).map(ask).collect();
        let waiting = parts.len();
        let gather = Gather { partial, parts, waiting, is_finishing };
        self.pending.insert(ticket, Pending { asker, work: Work::Gather(gather) });
        if waiting == 0 {
            self.complete(cx, clients, ticket);
        }
    }

    /// A part is answered. The last one completes the response; one with news ends the waiting of the
    /// others.
    pub(super) fn gather<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        part: Part,
        mut answered: PartitionResponse,
    ) {
        let Some(Pending { work: Work::Gather(gather), .. }) = self.pending.get_mut(&part.ticket)
        else {
            return;
        };
        let Some(state) = gather.parts.get_mut(part.place()).filter(|part| !part.is_answered)
        else {
            return;
        };
        let mut has_records = false;
        match &mut answered {
            PartitionResponse::Produced(Err(error), _) | PartitionResponse::Offset(Err(error)) => {
                refine(error, &cx.shard.metadata, state.id)
            }
            PartitionResponse::Fetched(fetched) => {
                refine(&mut fetched.answer.error, &cx.shard.metadata, state.id);
                has_records = !fetched.records.is_empty();
            }
            _ => {}
        }
        let has_news = gather.partial.fill(state.position, answered, cx.shard);
        if has_records
            && let PartialResponse::Fetch(fetch) = &mut gather.partial
            && let Some(next) = fetch.read_on(state.position, state.id)
            && next.deadline > cx.io.now()
        {
            return cx.shard.post(state.owner, Message::Ask(part, PartitionRequest::Fetch(next)));
        }
        state.is_answered = true;
        gather.waiting -= 1;
        if gather.waiting == 0 {
            return self.complete(cx, clients, part.ticket);
        }
        if has_news && !gather.is_finishing {
            gather.is_finishing = true;
            let open = (0..).zip(&gather.parts).filter(|(_, other)| !other.is_answered);
            for (index, other) in open {
                cx.shard.post(other.owner, Message::Finish(Part { index, ..part }));
            }
        }
    }

    /// Every part is in: the answer leaves when its turn has come.
    fn complete<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        ticket: u64,
    ) {
        let Some(Pending { asker, work: Work::Gather(gather) }) = self.pending.remove(&ticket)
        else {
            return;
        };
        match gather.partial {
            PartialResponse::Produce(produce) => {
                match produce.into_answer(&asker.head, cx.io.now()) {
                    Some(answer) => {
                        if answer != Answer::Silence {
                            clients.note_answered_producer();
                        }
                        clients.send(cx.io, &asker, answer);
                    }
                    None => clients.end(cx.io, asker.connection),
                }
            }
            PartialResponse::Fetch(fetch) => {
                let (mut response, opening) = fetch.into_parts(cx.shard.clock);
                if let Some(asked) = opening {
                    let told = (asked, &response);
                    let (sessions, connection) = (&mut self.fetch_sessions, asker.connection);
                    response.session_id = sessions.open(cx, clients, connection, told);
                }
                let frame = wire::encode_fetch_response(&asker.head, &response);
                clients.send(cx.io, &asker, Answer::Frame(frame));
            }
            PartialResponse::Offsets(offsets) => {
                clients.answer(cx.io, &asker, &offsets.into_response());
            }
            PartialResponse::LogInfo(log_info) => {
                clients.answer(cx.io, &asker, &log_info.into_response());
            }
            PartialResponse::LogDirs(log_dirs) => {
                clients.answer(cx.io, &asker, &log_dirs.into_response());
            }
            PartialResponse::Group(group) => clients.answer(cx.io, &asker, &group.into_response()),
        }
    }

    /// The controller's response to a forwarded request, none if it could not be reached.
    pub(super) fn forwarded<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        part: Part,
        response: Option<Response>,
    ) {
        if part.is_of_coordinators() {
            return self.offsets_topic.created(cx, response.as_ref());
        }
        // The next attempt looks at the metadata.
        if part.is_of_store() {
            return;
        }
        let Some(Pending { asker, work }) = self.pending.remove(&part.ticket) else { return };
        let response = match work {
            Work::Forwarded(otherwise) => response.or(otherwise),
            Work::Identify => Some(self.producer_ids.allocated(response.as_ref())),
            Work::Gather(_) => None,
        };
        match response {
            Some(response) => clients.answer(cx.io, &asker, &response),
            None => clients.end(cx.io, asker.connection),
        }
    }
}

impl Requests {
    /// A client is gone. The coordinator of a group that it was about to join need not wait for it.
    pub(super) fn abandon<P: ShardEnv>(&self, cx: &mut Context<'_, P>, connection: ConnectionId) {
        for (&ticket, pending) in &self.pending {
            let Work::Gather(gather) = &pending.work else { continue };
            let joins = matches!(&gather.partial, PartialResponse::Group(group) if group.is_join());
            if pending.asker.connection == connection && joins {
                let part = Part { origin: cx.shard.id, index: 0, ticket };
                cx.shard.post(gather.parts[0].owner, Message::Abandoned(part));
            }
        }
    }
}

/// A shard without a replica reports an unknown topic. If the partition exists on other brokers, the
/// client has to look for its leader instead.
pub(super) fn refine(error: &mut ErrorCode, metadata: &ClusterMetadata, id: TopicPartition) {
    if matches!(error, ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition)
        && let Some(topic) = metadata.topic(id.topic)
    {
        *error = match topic.partitions.contains_key(&id.partition) {
            true => ErrorCode::NotLeaderOrFollower,
            false => ErrorCode::UnknownTopicOrPartition,
        };
    }
}

impl PartialResponse {
    /// Whether the answer is one that others need not wait beside.
    fn fill(
        &mut self,
        position: ResponseIndex,
        answered: PartitionResponse,
        shard: &Shard,
    ) -> bool {
        match (self, answered) {
            (PartialResponse::Produce(produce), PartitionResponse::Produced(result, stamps)) => {
                produce.fill(position, result, stamps);
            }
            (PartialResponse::Fetch(fetch), PartitionResponse::Fetched(fetched)) => {
                return fetch.fill(position, fetched, shard.clock);
            }
            (PartialResponse::Offsets(offsets), PartitionResponse::Offset(result)) => {
                offsets.fill(position, result)
            }
            (PartialResponse::LogInfo(log_info), PartitionResponse::LogInfo(info)) => {
                log_info.fill(position, info)
            }
            (PartialResponse::LogDirs(log_dirs), PartitionResponse::StoredBytes(bytes)) => {
                log_dirs.fill(position, bytes);
            }
            (PartialResponse::Group(group), PartitionResponse::Group(answer)) => {
                group.fill(&shard.metadata, position, answer);
            }
            // A question is answered by what it asks for.
            (_, answered) => debug_assert!(false, "{answered:?}"),
        }
        false
    }
}
