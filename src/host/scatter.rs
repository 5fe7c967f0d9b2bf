//! One request as questions to the shards that own its partitions, and their answers as one response.
//! What the questions are and how an answer fills its place is the request's own (`produce`,
//! `fetch`, `offsets`, `log_info`, `log_dirs`); that none is forgotten or counted twice is here.

use std::collections::BTreeMap;

use super::answers::Answer;
use super::clients::{Asker, Clients};
use super::env::ShardEnv;
use super::fetch::{self, FetchedAnswer};
use super::fetch_sessions::FetchSessions;
use super::groups::{GroupAnswer, MemberIds, OffsetsTopic};
use super::log_dirs::LogDirsAnswer;
use super::log_info::LogInfoAnswer;
use super::message::{Answered, Message, Part, Question, ShardId, ToController, next_ticket};
use super::offsets::OffsetsAnswer;
use super::produce::ProduceAnswer;
use super::producer_ids::{self, ProducerIds};
use super::shard::{Context, Shard};
use crate::engine::ConnectionId;
use crate::protocol::fetch_session::{Claim, NO_SESSION};
use crate::protocol::metadata::ClusterMetadata;
use crate::types::{ErrorCode, MonotonicTime, TopicPartition};
use crate::wire::{self, FetchRequest, FetchResponse, Response};

/// Where a part's answer goes in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Spot {
    pub(super) topic: usize,
    pub(super) partition: usize,
}

/// A response being put together.
pub(super) enum Gathering {
    Produce(ProduceAnswer),
    Fetch(FetchedAnswer),
    Offsets(OffsetsAnswer),
    LogInfo(LogInfoAnswer),
    LogDirs(LogDirsAnswer),
    Group(Box<GroupAnswer>),
}

/// A request, split.
pub(super) struct Scatter {
    /// The response, with everything that needs no question.
    pub(super) gathering: Gathering,
    pub(super) questions: Vec<(Spot, Question)>,
    /// No part waits for news: another one has some.
    pub(super) is_finishing: bool,
}

/// A request whose answer is not complete.
struct Pending {
    asker: Asker,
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
    gathering: Gathering,
    parts: Vec<PartState>,
    waiting: usize,
    /// The parts without an answer were asked to answer with what they have.
    is_finishing: bool,
}

#[derive(Clone, Copy)]
struct PartState {
    spot: Spot,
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

    fn wait(&mut self, asker: Asker, work: Work) -> u64 {
        let ticket = self.next_ticket();
        self.pending.insert(ticket, Pending { asker, work });
        ticket
    }

    /// A request goes to the controller; its response will be [`Requests::forwarded`].
    pub(super) fn forward<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        asker: Asker,
        otherwise: Option<Response>,
    ) -> Part {
        let ticket = self.wait(asker, Work::Forwarded(otherwise));
        Part { origin: at.shard.id, index: 0, ticket }
    }

    /// A producer wants an id: there is one, or the controller gives more.
    pub(super) fn identify<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        clients: &mut Clients,
        asker: Asker,
    ) {
        self.producer_ids.discard_below(at.shard.deleted_topics.first_new_id());
        if let Some(response) = self.producer_ids.next() {
            return clients.answer(at.io, &asker, &response);
        }
        let ticket = self.wait(asker, Work::Identify);
        let part = Part { origin: at.shard.id, index: 0, ticket };
        let request = Box::new(producer_ids::request(at.shard));
        let ask = ToController::Forward(part, producer_ids::ALLOCATE_VERSION, request);
        at.shard.post(ShardId::FIRST, Message::ToController(ask));
    }

    /// A fetch: one that goes on from the last is its session's, any other is split like all requests.
    pub(super) fn fetch<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        clients: &mut Clients,
        (asker, ask): (Asker, FetchRequest),
        received: MonotonicTime,
    ) {
        match self.fetch_sessions.claim(at, clients, &asker, &ask, received) {
            Ok(Claim::Next) => {
                let tickets = &mut self.tickets;
                self.fetch_sessions.next(at, clients, (asker, ask), tickets, received);
            }
            Ok(Claim::Whole { opens }) => {
                let version = asker.head.version;
                let scatter = fetch::split(&at.shard.metadata, version, ask, opens, received);
                self.scatter(at, clients, asker, scatter);
            }
            Err(error) => {
                let response = FetchResponse { error, session_id: NO_SESSION, topics: Vec::new() };
                clients.answer(at.io, &asker, &Response::Fetch(response));
            }
        }
    }

    /// Answers the fetches that go on from their last, where there is an answer.
    pub(super) fn answer_fetches<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        clients: &mut Clients,
    ) {
        self.fetch_sessions.answer_ready(at, clients, &mut self.tickets);
    }

    /// Asks the owners of all parts.
    pub(super) fn scatter<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        clients: &mut Clients,
        asker: Asker,
        scatter: Scatter,
    ) {
        let Scatter { gathering, questions, is_finishing } = scatter;
        let ticket = self.next_ticket();
        let ask = |(index, (spot, question)): (u32, (Spot, Question))| {
            let id = question.partition();
            let owner = at.shard.owner_of(id);
            let part = Part { origin: at.shard.id, index, ticket };
            at.shard.post(owner, Message::Ask(part, question));
            PartState { spot, id, owner, is_answered: false }
        };
        let parts: Vec<PartState> = (0..).zip(questions).map(ask).collect();
        let waiting = parts.len();
        let gather = Gather { gathering, parts, waiting, is_finishing };
        self.pending.insert(ticket, Pending { asker, work: Work::Gather(gather) });
        if waiting == 0 {
            self.complete(at, clients, ticket);
        }
    }

    /// A part is answered. The last one completes the response; one with news ends the waiting of the
    /// others.
    pub(super) fn gather<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        clients: &mut Clients,
        part: Part,
        mut answered: Answered,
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
            Answered::Produced(Err(error), _) | Answered::Offset(Err(error)) => {
                refine(error, &at.shard.metadata, state.id)
            }
            Answered::Fetched(fetched) => {
                refine(&mut fetched.answer.error, &at.shard.metadata, state.id);
                has_records = !fetched.records.is_empty();
            }
            _ => {}
        }
        let has_news = gather.gathering.fill(state.spot, answered, at.shard);
        if has_records
            && let Gathering::Fetch(fetch) = &mut gather.gathering
            && let Some(next) = fetch.read_on(state.spot, state.id)
            && next.deadline > at.io.now()
        {
            return at.shard.post(state.owner, Message::Ask(part, Question::Fetch(next)));
        }
        state.is_answered = true;
        gather.waiting -= 1;
        if gather.waiting == 0 {
            return self.complete(at, clients, part.ticket);
        }
        if has_news && !gather.is_finishing {
            gather.is_finishing = true;
            let open = (0..).zip(&gather.parts).filter(|(_, other)| !other.is_answered);
            for (index, other) in open {
                at.shard.post(other.owner, Message::Finish(Part { index, ..part }));
            }
        }
    }

    /// Every part is in: the answer leaves when its turn has come.
    fn complete<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        clients: &mut Clients,
        ticket: u64,
    ) {
        let Some(Pending { asker, work: Work::Gather(gather) }) = self.pending.remove(&ticket)
        else {
            return;
        };
        match gather.gathering {
            Gathering::Produce(produce) => match produce.into_answer(&asker.head, at.io.now()) {
                Some(answer) => {
                    if answer != Answer::Silence {
                        clients.note_answered_producer();
                    }
                    clients.send(at.io, &asker, answer);
                }
                None => clients.end(at.io, asker.connection),
            },
            Gathering::Fetch(fetch) => {
                let (mut response, opening) = fetch.into_parts(at.shard.clock);
                if let Some(asked) = opening {
                    let told = (asked, &response);
                    let (sessions, connection) = (&mut self.fetch_sessions, asker.connection);
                    response.session_id = sessions.open(at, clients, connection, told);
                }
                let frame = wire::encode_fetch_response(&asker.head, &response);
                clients.send(at.io, &asker, Answer::Frame(frame));
            }
            Gathering::Offsets(offsets) => {
                clients.answer(at.io, &asker, &offsets.into_response());
            }
            Gathering::LogInfo(log_info) => {
                clients.answer(at.io, &asker, &log_info.into_response());
            }
            Gathering::LogDirs(log_dirs) => {
                clients.answer(at.io, &asker, &log_dirs.into_response());
            }
            Gathering::Group(group) => clients.answer(at.io, &asker, &group.into_response()),
        }
    }

    /// The controller's response to a forwarded request, none if it could not be reached.
    pub(super) fn forwarded<P: ShardEnv>(
        &mut self,
        at: &mut Context<'_, P>,
        clients: &mut Clients,
        part: Part,
        response: Option<Response>,
    ) {
        if part.is_of_coordinators() {
            return self.offsets_topic.created(at, response.as_ref());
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
            Some(response) => clients.answer(at.io, &asker, &response),
            None => clients.end(at.io, asker.connection),
        }
    }
}

impl Requests {
    /// A client is gone. The coordinator of a group that it was about to join need not wait for it.
    pub(super) fn abandon<P: ShardEnv>(&self, at: &mut Context<'_, P>, connection: ConnectionId) {
        for (&ticket, pending) in &self.pending {
            let Work::Gather(gather) = &pending.work else { continue };
            let joins = matches!(&gather.gathering, Gathering::Group(group) if group.is_join());
            if pending.asker.connection == connection && joins {
                let part = Part { origin: at.shard.id, index: 0, ticket };
                at.shard.post(gather.parts[0].owner, Message::Abandoned(part));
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

impl Gathering {
    /// Whether the answer is one that others need not wait beside.
    fn fill(&mut self, spot: Spot, answered: Answered, shard: &Shard) -> bool {
        match (self, answered) {
            (Gathering::Produce(produce), Answered::Produced(result, stamps)) => {
                produce.fill(spot, result, stamps);
            }
            (Gathering::Fetch(fetch), Answered::Fetched(fetched)) => {
                return fetch.fill(spot, fetched, shard.clock);
            }
            (Gathering::Offsets(offsets), Answered::Offset(result)) => offsets.fill(spot, result),
            (Gathering::LogInfo(log_info), Answered::LogInfo(info)) => log_info.fill(spot, info),
            (Gathering::LogDirs(log_dirs), Answered::StoredBytes(bytes)) => {
                log_dirs.fill(spot, bytes);
            }
            (Gathering::Group(group), Answered::Group(answer)) => {
                group.fill(&shard.metadata, spot, answer);
            }
            // A question is answered by what it asks for.
            (_, answered) => debug_assert!(false, "{answered:?}"),
        }
        false
    }
}
