//! Fetch sessions: a request that goes on from the last one is taken apart here, not by `scatter`. The
//! question for a partition stands with the shard that owns it, over many requests, until there is
//! news; idle partitions are neither asked nor told of. The rules are `protocol::fetch_session`'s.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::clients::{Clients, RequestContext};
use super::env::ShardEnv;
use super::fetch::{self, Accumulator};
use super::message::{
    Allowance, FetchPart, Fetched, Message, Part, PartitionRequest, SessionRead, Standing,
    next_ticket,
};
use super::response_queue::Answer;
use super::scatter::refine;
use super::shard::{Context, Shard};
use super::timers::Timers;
use crate::engine::ConnectionId;
use crate::protocol::fetch_session::{Cache, Claim, FetchSession, Found, Marks, NO_SESSION, Told};
use crate::types::{ClockId, ErrorCode, MonotonicTime, TopicPartition};
use crate::wire::{
    self, FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopicResponse,
    TopicRef,
};

/// Kafka's `max.incremental.fetch.session.cache.slots`, of a broker; its shards share them.
const SLOTS: usize = 1000;

/// The sessions of a shard's connections.
pub(super) struct FetchSessions {
    sessions: Cache<ConnectionId, Session>,
    /// When requests that wait are answered without news, or earlier.
    dues: Timers<ConnectionId>,
    /// Their requests may have an answer by now.
    stirred: Vec<ConnectionId>,
}

struct Session {
    reading: FetchSession<FetchPartition, Fetched>,
    waiting: Option<Waiting>,
    allowance: Arc<Allowance>,
    /// Its place among the dues.
    due: Option<MonotonicTime>,
}

/// A request without an answer.
struct Waiting {
    asker: RequestContext,
    /// Without what it has named.
    ask: FetchRequest,
    received: MonotonicTime,
    until: MonotonicTime,
    /// Questions that it waits for even if there is news: it does not wait for any.
    awaited: BTreeSet<u64>,
    accumulator: Option<Accumulator<TopicPartition>>,
}

impl Waiting {
    /// Whether there is enough for a response. Under `min_bytes` the news moves to the accumulator.
    fn is_satisfied(&mut self, reading: &mut FetchSession<FetchPartition, Fetched>) -> bool {
        let Some(accumulator) = &mut self.accumulator else { return reading.has_news() };
        accumulate(accumulator, reading);
        accumulator.is_complete()
    }
}

fn accumulate(
    accumulator: &mut Accumulator<TopicPartition>,
    reading: &mut FetchSession<FetchPartition, Fetched>,
) {
    for Told { partition, marks, news } in reading.answer() {
        let mut fetched = news.unwrap_or_else(|| Fetched::failed(ErrorCode::None));
        fetched.answer.high_watermark = marks.high_watermark;
        fetched.answer.log_start_offset = marks.log_start_offset;
        accumulator.add(partition, fetched);
    }
}

fn marks_of(fetched: &Fetched) -> Marks {
    Marks {
        high_watermark: fetched.answer.high_watermark,
        log_start_offset: fetched.answer.log_start_offset,
    }
}

impl FetchSessions {
    pub(super) fn new(shards: usize) -> FetchSessions {
        FetchSessions {
            sessions: Cache::new(SLOTS.div_ceil(shards)),
            dues: Timers::default(),
            stirred: Vec::new(),
        }
    }

    /// Whether a request names everything, and if its answer may open a session; else it goes on from
    /// the session's last. Topics without ids have no sessions.
    ///
    /// # Errors
    /// It cannot go on.
    pub(super) fn claim<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        asker: &RequestContext,
        ask: &FetchRequest,
        received: MonotonicTime,
    ) -> Result<Claim, ErrorCode> {
        let (connection, named) = (asker.connection, (ask.session_id, ask.session_epoch));
        let claim = self.sessions.claim(connection, named, received)?;
        Ok(match claim {
            Claim::Whole { opens } => {
                if opens || ask.session_id != NO_SESSION {
                    self.answer_waiting(cx, clients, connection);
                    self.end(cx.shard, connection);
                }
                Claim::Whole { opens: opens && asker.head.version >= fetch::TOPIC_IDS_FROM }
            }
            Claim::Next => Claim::Next,
        })
    }

    /// A request was answered that named everything: gives the id of the session that goes on from
    /// there, if there is one.
    pub(super) fn open<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        connection: ConnectionId,
        (asked, told): (FetchRequest, &FetchResponse),
    ) -> i32 {
        if !clients.owns(connection) {
            return NO_SESSION;
        }
        let mut reading = FetchSession::new(asked.replica.is_some());
        for (asked, told) in asked.topics.iter().zip(&told.topics) {
            for (partition, told) in asked.partitions.iter().zip(&told.partitions) {
                let id = TopicPartition { topic: asked.topic.id, partition: partition.partition };
                let marks = told.high_watermark.zip(told.log_start_offset);
                let marks = marks.filter(|_| !told.has_failed());
                let marks = marks.map(|(high_watermark, log_start_offset)| Marks {
                    high_watermark,
                    log_start_offset,
                });
                reading.opened(id, *partition, marks, told.has_news());
            }
        }
        let allowance = Arc::new(Allowance::new(0));
        let session = Session { reading, waiting: None, allowance, due: None };
        let (is_follower, now) = (asked.replica.is_some(), cx.io.now());
        let size = |session: &Session| session.reading.len();
        let (id, evicted) = self.sessions.open(connection, is_follower, now, session, size);
        if let Some(mut evicted) = evicted {
            withdraw(cx.shard, &evicted);
            // Its client begins anew.
            if let Some(waiting) = evicted.waiting.take() {
                answer(cx, clients, waiting, NO_SESSION, Vec::new());
            }
        }
        id
    }

    /// A request that goes on from the session's last.
    pub(super) fn next<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        (asker, mut ask): (RequestContext, FetchRequest),
        tickets: &mut u64,
        received: MonotonicTime,
    ) {
        let connection = asker.connection;
        // A follower's next request may come while the last one waits.
        self.answer_waiting(cx, clients, connection);
        let Some((_, session)) = self.sessions.get_mut(connection) else { return };
        let mut outdated = Vec::new();
        let mut withdraws = |partition, question: Option<u64>| {
            outdated.extend(question.map(|question| (partition, question)));
        };
        for topic in std::mem::take(&mut ask.forgotten) {
            for partition in topic.partitions {
                let id = TopicPartition { topic: topic.topic.id, partition };
                withdraws(id, session.reading.forget(id));
            }
        }
        for topic in std::mem::take(&mut ask.topics) {
            for asked in topic.partitions {
                let id = TopicPartition { topic: topic.topic.id, partition: asked.partition };
                withdraws(id, session.reading.change(id, asked));
            }
        }
        let until = fetch::waits_until(&ask, received);
        session.allowance.renew(fetch::bytes(ask.max_bytes).max(1));
        let (awaited, accumulator) = (BTreeSet::new(), Accumulator::of(&ask));
        let waiting = Waiting { asker, ask, received, until, awaited, accumulator };
        if session.reading.is_empty() {
            // Kafka ends a session that reads nothing.
            self.sessions.end(connection);
            answer(cx, clients, waiting, NO_SESSION, Vec::new());
        } else {
            session.waiting = Some(waiting);
            self.ask_due(cx, connection, tickets);
            if until > received {
                self.wake_at(connection, until);
            }
            self.stirred.push(connection);
        }
        outdated.into_iter().for_each(|(id, question)| void(cx.shard, id, question));
    }

    /// Asks what is due, for the request that waits.
    fn ask_due<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
        tickets: &mut u64,
    ) {
        let session = self.sessions.get_mut(connection);
        let Some((_, Session { reading, waiting: Some(waiting), allowance, .. })) = session else {
            return;
        };
        let Waiting { ask, received, until, awaited, accumulator, .. } = waiting;
        reading.ask(|question| {
            *tickets = next_ticket(*tickets);
            let (id, is_repeated) = (question.partition, question.is_repeated);
            let asked = fetch::part(ask, id, question.asked, allowance, *received);
            let mut asked = FetchPart {
                standing: Some(Standing { connection, told: question.told, is_repeated }),
                follower_stamps: asked.follower_stamps.filter(|_| !is_repeated),
                ..asked
            };
            if let Some(accumulator) = accumulator.as_mut() {
                accumulator.resume(&id, &mut asked);
            }
            if until <= received {
                awaited.insert(*tickets);
            }
            let part = Part { origin: cx.shard.id, index: 0, ticket: *tickets };
            let owner = cx.shard.owner_of(id);
            cx.shard.post(owner, Message::Ask(part, PartitionRequest::Fetch(asked)));
            *tickets
        });
    }

    // --- what becomes of questions ---------------------------------------------------------------

    /// A question has ended, be it void or not.
    pub(super) fn found(&mut self, part: SessionRead, fetched: Fetched) {
        let SessionRead { connection, partition, ticket } = part;
        let Some((_, session)) = self.sessions.get_mut(connection) else { return };
        let marks = marks_of(&fetched);
        let found = match fetched.has_news() {
            true if fetched.answer.has_failed() => Found::Failed(fetched),
            true => Found::News(fetched),
            false => Found::Nothing,
        };
        session.reading.found(partition, ticket, marks, found);
        if let Some(waiting) = &mut session.waiting {
            waiting.awaited.remove(&ticket);
        }
        self.stirred.push(connection);
    }

    /// See [`Message::Moved`].
    pub(super) fn moved(&mut self, part: SessionRead, marks: Marks) {
        if let Some((_, session)) = self.sessions.get_mut(part.connection) {
            session.reading.moved(part.partition, part.ticket, marks);
        }
    }

    /// The connection is gone, or its client begins anew.
    pub(super) fn end(&mut self, shard: &mut Shard, connection: ConnectionId) {
        if let Some(session) = self.sessions.end(connection) {
            withdraw(shard, &session);
        }
    }

    // --- answers ---------------------------------------------------------------------------------

    /// When a request has waited long enough, or earlier.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.dues.next()
    }

    fn wake_at(&mut self, connection: ConnectionId, until: MonotonicTime) {
        if let Some((_, session)) = self.sessions.get_mut(connection) {
            self.dues.set(connection, &mut session.due, until);
        }
    }

    /// Time has passed.
    pub(super) fn tick(&mut self, now: MonotonicTime) {
        while let Some(connection) = self.dues.take(now) {
            let Some((_, session)) = self.sessions.get_mut(connection) else { continue };
            session.due = None;
            match session.waiting.as_ref().map(|waiting| waiting.until) {
                Some(until) if until > now => self.wake_at(connection, until),
                Some(_) => self.stirred.push(connection),
                None => {}
            }
        }
    }

    /// Answers whom there is news for, or who has waited long enough. Everything that one event has
    /// brought is in by now, and leaves together.
    pub(super) fn answer_ready<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        tickets: &mut u64,
    ) {
        let mut stirred = std::mem::take(&mut self.stirred);
        for connection in stirred.drain(..) {
            let session = self.sessions.get_mut(connection);
            let Some((_, Session { reading, waiting: Some(waiting), allowance, .. })) = session
            else {
                continue;
            };
            if !waiting.awaited.is_empty() {
                continue;
            }
            if waiting.is_satisfied(reading) || waiting.until <= cx.io.now() {
                self.answer_waiting(cx, clients, connection);
            } else if !allowance.is_spent() {
                // What has stood long enough must not miss the next record.
                self.ask_due(cx, connection, tickets);
            }
        }
        self.stirred = stirred;
    }

    fn answer_waiting<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        connection: ConnectionId,
    ) {
        let Some((id, session)) = self.sessions.get_mut(connection) else { return };
        let Some(mut waiting) = session.waiting.take() else { return };
        let Some(mut accumulator) = waiting.accumulator.take() else {
            return answer(cx, clients, waiting, id, session.reading.answer());
        };
        accumulate(&mut accumulator, &mut session.reading);
        let mut told = Vec::new();
        for (partition, fetched) in accumulator.into_fetched() {
            // The question for what follows these records is not the client's own.
            if let Some(question) = session.reading.withdraw(partition) {
                void(cx.shard, partition, question);
            }
            told.push(Told { partition, marks: marks_of(&fetched), news: Some(fetched) });
        }
        answer(cx, clients, waiting, id, told);
    }
}

/// The questions of a session that is over are void.
fn withdraw(shard: &mut Shard, session: &Session) {
    session.reading.questions().for_each(|(id, question)| void(shard, id, question));
}

fn void(shard: &mut Shard, id: TopicPartition, ticket: u64) {
    let part = Part { origin: shard.id, index: 0, ticket };
    shard.post(shard.owner_of(id), Message::Finish(part));
}

fn answer<P: ShardEnv>(
    cx: &mut Context<'_, P>,
    clients: &mut Clients,
    Waiting { asker, .. }: Waiting,
    session_id: i32,
    told: Vec<Told<Fetched>>,
) {
    let mut topics: Vec<FetchTopicResponse> = Vec::new();
    for told in told {
        let (asked, id) = (told.partition, told.partition.topic);
        let mut partition = response(told, cx.shard.clock);
        refine(&mut partition.error, &cx.shard.metadata, asked);
        // As Kafka: a topic may be named again.
        match topics.last_mut().filter(|topic| topic.topic.id == id) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(FetchTopicResponse {
                topic: TopicRef::by_id(id),
                partitions: vec![partition],
            }),
        }
    }
    let response = FetchResponse { error: ErrorCode::None, session_id, topics };
    let frame = wire::encode_fetch_response(&asker.head, &response);
    clients.send(cx.io, &asker, Answer::Frame(frame));
}

fn response(told: Told<Fetched>, clock: ClockId) -> FetchPartitionResponse {
    let partition = told.partition.partition;
    match told.news {
        Some(news) => fetch::told(partition, news, clock),
        None => FetchPartitionResponse {
            high_watermark: fetch::known(told.marks.high_watermark),
            log_start_offset: fetch::known(told.marks.log_start_offset),
            ..FetchPartitionResponse::empty(partition)
        },
    }
}
