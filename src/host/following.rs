//! Follower fetch: one connection per leader, with one fetch session for every partition this shard
//! follows there (as Kafka does with one fetcher thread). A request names the partitions whose fetch is
//! new; the others' stand with the leader.
//!
//! Classically a partition is fetched again once it has taken in what the last answer brought: in the
//! syncing modes that is when its sync ends, so fetch offsets are durable ends. Pipelined it is at
//! once, and whatever becomes durable meanwhile is acknowledged by requests of their own, which ask
//! for nothing. No partition waits for another: a request may leave while the last one waits at the
//! leader, which answers that one then. The leader acts on requests on arrival, and answers come in
//! their order. What a fetch says is in `fetch`, questions for the leader's offsets are in
//! `leader_offsets`, answers that name objects instead of having records in `objects`.

mod fetch;
mod leader_offsets;
mod objects;

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

use self::fetch::{FetchLimits, fetch_answers, send_request, take_answers};
use self::leader_offsets::OffsetLookup;
use self::objects::{FetchedPartition, ObjectReads, Unread};
use super::env::{Log, ShardEnv};
use super::replicas::Replicas;
use super::shard::Context;
use super::slots::Slot;
use crate::engine::ConnectionId;
use crate::object_storage::StoreError;
use crate::protocol::fetch_session;
use crate::protocol::partition::{FollowerFetch, Input};
use crate::types::{BrokerId, ErrorCode, FetchPipeline, MonotonicTime, Purpose, TopicPartition};

/// Pause before a broken connection to a leader is tried again.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(20);
/// `bucket.retry`: so long records are asked for once an object could not be read.
const BUCKET_RETRY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Down { retry_at: MonotonicTime },
    Connecting(ConnectionId),
    Up(ConnectionId),
}

/// What a leader has not answered.
#[derive(Clone, Copy, Debug)]
enum Asked {
    /// The session's next.
    Fetch,
    /// An acknowledgement: its answer says nothing.
    Acknowledgement,
    /// One end of the leader's log.
    Offset(OffsetLookup),
}

/// One leader's connection.
struct Fetcher {
    link: Link,
    /// In the order of the requests, which is that of the answers.
    asked: VecDeque<Asked>,
    /// What the leader was asked for.
    session: fetch_session::FetchSessionHandler<FollowerFetch>,
    /// Answers whose records are being read from the object store.
    reading: Vec<ObjectReads>,
}

impl Fetcher {
    fn connection(&self) -> Option<ConnectionId> {
        match self.link {
            Link::Down { .. } => None,
            Link::Connecting(connection) | Link::Up(connection) => Some(connection),
        }
    }

    /// Whether a fetch may leave.
    fn may_fetch(&self) -> bool {
        self.session.may_ask() && !self.asked.iter().any(|it| matches!(it, Asked::Offset(_)))
    }
}

/// All fetchers of a shard, by leader.
#[derive(Default)]
pub(super) struct Following {
    by_leader: BTreeMap<BrokerId, Fetcher>,
    /// Reads from the object store so far.
    reads: u64,
    deadline: Option<MonotonicTime>,
}

impl Following {
    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.leader_of(connection).is_some()
    }

    fn leader_of(&self, connection: ConnectionId) -> Option<BrokerId> {
        let mut fetchers = self.by_leader.iter();
        fetchers.find(|(_, f)| f.connection() == Some(connection)).map(|(leader, _)| *leader)
    }

    /// When a back-off ends.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.deadline
    }

    fn wake_at(&mut self, at: MonotonicTime) {
        self.deadline = Some(self.deadline.map_or(at, |known| known.min(at)));
    }

    // --- requests --------------------------------------------------------------------------------

    /// Sends every fetch that may leave now, and the acknowledgements that no fetch took along.
    pub(super) fn send_fetches<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
    ) {
        self.deadline = None;
        let leaders: Vec<BrokerId> = replicas.followed.leaders().collect();
        for leader in leaders {
            self.send_fetch(cx, replicas, leader);
            self.send_acknowledgements(cx, replicas, leader);
        }
    }

    fn send_fetch<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        leader: BrokerId,
    ) {
        let fetcher = self.by_leader.entry(leader).or_insert_with(|| Fetcher {
            link: Link::Down { retry_at: MonotonicTime::ZERO },
            asked: VecDeque::new(),
            session: fetch_session::FetchSessionHandler::default(),
            reading: Vec::new(),
        });
        match fetcher.link {
            Link::Down { .. } if !replicas.followed.has_any(leader) => {}
            Link::Down { retry_at } if retry_at > cx.io.now() => self.wake_at(retry_at),
            Link::Down { .. } => {
                fetcher.link = match cx.shard.address_of(leader) {
                    Some(address) => Link::Connecting(cx.io.connect(address)),
                    None => Link::Down { retry_at: cx.io.now().plus(RECONNECT_BACKOFF) },
                };
                if let Link::Down { retry_at } = fetcher.link {
                    self.wake_at(retry_at);
                }
            }
            Link::Up(connection) => {
                let (is_idle, may_fetch) = (fetcher.asked.is_empty(), fetcher.may_fetch());
                // A question goes first, once no fetch can keep its answer waiting.
                if is_idle && let Some(asking) = leader_offsets::wanted(replicas, leader) {
                    self.ask_offset(cx, replicas, leader, asking);
                } else if may_fetch && replicas.followed.of(leader).asking.is_empty() {
                    self.send_next(cx, replicas, (leader, connection));
                }
            }
            Link::Connecting(_) => {}
        }
    }

    /// The session's next request, if there is anything to ask.
    fn send_next<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        (leader, connection): (BrokerId, ConnectionId),
    ) {
        let config = &cx.shard.config;
        let is_classic = config.replica_fetch_pipeline == FetchPipeline::Classic;
        // A disk slower than the leader's must not fill the memory; a write that ends comes back here.
        if !is_classic && replicas.overview.undurable_bytes > config.undurable_bytes_max {
            return;
        }
        let wait_ms = config.replica_fetch_wait_max.as_millis() as i32;
        let partition_max_bytes = config.replica_fetch_bytes_max as i32;
        let new = self.take_new(cx.io.now(), replicas, leader);
        let Some(fetcher) = self.by_leader.get_mut(&leader) else { return };
        let Some(ask) = fetcher.session.ask(new) else { return };
        fetcher.asked.push_back(Asked::Fetch);
        let max_wait_ms = if ask.is_first { 0 } else { wait_ms };
        let appetite = FetchLimits { max_wait_ms, partition_max_bytes, session: ask.session };
        send_request(cx, replicas, connection, ask.fetches, appetite);
    }

    /// A request to `leader` has left.
    fn asked(&mut self, leader: BrokerId, asked: Asked) {
        if let Some(fetcher) = self.by_leader.get_mut(&leader) {
            fetcher.asked.push_back(asked);
        }
    }

    /// What became durable while a fetch was in flight. What cannot leave now need not: the next
    /// fetch says it.
    fn send_acknowledgements<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        leader: BrokerId,
    ) {
        let Some(fetcher) = self.by_leader.get(&leader) else { return };
        let mut acknowledged = Vec::new();
        for slot in std::mem::take(&mut replicas.followed.of(leader).acknowledging) {
            let Some(replica) = replicas.get_mut(slot) else { continue };
            let news = replica.next_acknowledgement.take_if(|fetch| fetch.leader == leader);
            acknowledged.extend(news.map(|fetch| (replica.id, fetch)));
        }
        if let (Link::Up(connection), false) = (fetcher.link, acknowledged.is_empty()) {
            send_request(cx, replicas, connection, &acknowledged, FetchLimits::NONE);
            self.asked(leader, Asked::Acknowledgement);
        }
    }

    /// The fetches that have not left and may, by now.
    fn take_new<L: Log>(
        &mut self,
        now: MonotonicTime,
        replicas: &mut Replicas<L>,
        leader: BrokerId,
    ) -> Vec<(TopicPartition, FollowerFetch)> {
        let mut new = Vec::new();
        let mut fetching = std::mem::take(&mut replicas.followed.of(leader).fetching);
        fetching.retain(|&slot| {
            let Some(replica) = replicas.get_mut(slot) else { return false };
            let next = replica.next_fetch.filter(|fetch| fetch.leader == leader);
            let Some(fetch) = next else { return false };
            let backs_off = fetch.not_before > now;
            if backs_off {
                self.wake_at(fetch.not_before);
            } else {
                replica.next_fetch = None;
                new.push((replica.id, fetch));
            }
            backs_off
        });
        replicas.followed.of(leader).fetching = fetching;
        new
    }

    fn ask_offset<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        leader: BrokerId,
        asking: OffsetLookup,
    ) {
        let Some(Link::Up(connection)) = self.by_leader.get(&leader).map(|it| it.link) else {
            return;
        };
        // Without a topic there is no question any more.
        if let Some(frame) = leader_offsets::request(cx.shard, replicas, &asking) {
            self.asked(leader, Asked::Offset(asking));
            cx.io.send(connection, frame, &[]);
        }
    }

    // --- answers ---------------------------------------------------------------------------------

    pub(super) fn connected(&mut self, connection: ConnectionId) -> bool {
        let Some(leader) = self.leader_of(connection) else { return false };
        if let Some(fetcher) = self.by_leader.get_mut(&leader) {
            fetcher.link = Link::Up(connection);
        }
        true
    }

    pub(super) fn closed<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        connection: ConnectionId,
    ) -> bool {
        let Some(leader) = self.leader_of(connection) else { return false };
        let retry_at = cx.io.now().plus(RECONNECT_BACKOFF);
        let Some(fetcher) = self.by_leader.get_mut(&leader) else { return false };
        fetcher.link = Link::Down { retry_at };
        let questions = fetcher.asked.drain(..).filter_map(|asked| match asked {
            Asked::Offset(asking) => Some((asking.slot, asking.fetch)),
            Asked::Fetch | Asked::Acknowledgement => None,
        });
        let mut unanswered: Vec<(Slot, FollowerFetch)> = questions.collect();
        let fetches = fetcher.session.end().into_iter();
        unanswered.extend(fetches.filter_map(|(id, fetch)| Some((replicas.slot(id)?, fetch))));
        for (slot, fetch) in unanswered {
            let error = ErrorCode::NetworkException;
            let request_leader_epoch = fetch.leader_epoch;
            replicas.step(cx, slot, Input::FetchFailed { request_leader_epoch, error });
        }
        true
    }

    /// A frame from a leader.
    pub(super) fn answered<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        connection: ConnectionId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        let Some(leader) = self.leader_of(connection) else { return };
        let Some(fetcher) = self.by_leader.get_mut(&leader) else { return };
        let Some(asked) = fetcher.asked.pop_front() else { return cx.io.close(connection) };
        let misunderstood = match asked {
            Asked::Acknowledgement => None,
            Asked::Fetch => match fetch_answers(frame) {
                Some((session_id, answers)) => {
                    fetcher.session.answered(session_id);
                    let answered = answers.filter_map(|(id, answer)| {
                        let fetch = fetcher.session.take(id, answer.has_news())?;
                        Some(FetchedPartition { id, fetch, answer })
                    });
                    // What is there already waits for no object: it may say that a fetch stands with
                    // the leader, which holds for this connection only.
                    let (stored, whole): (Vec<_>, Vec<_>) =
                        answered.partition(|it| !it.answer.objects.is_empty());
                    if !stored.is_empty() {
                        let reading = ObjectReads::of(stored, &mut self.reads);
                        reading.requests().for_each(|request| cx.env.ask_store(request));
                        fetcher.reading.push(reading);
                    }
                    take_answers(cx, replicas, whole, received);
                    None
                }
                None => Some(Asked::Fetch),
            },
            Asked::Offset(asking) => match leader_offsets::answer(frame) {
                Some(found) => {
                    match asking.found(found) {
                        ControlFlow::Continue(next) => self.ask_offset(cx, replicas, leader, next),
                        ControlFlow::Break(input) => {
                            let OffsetLookup { slot, fetch, .. } = asking;
                            let input = fetch::with_files(cx, replicas, slot, &fetch, input);
                            replicas.step(cx, slot, input);
                        }
                    }
                    None
                }
                None => Some(Asked::Offset(asking)),
            },
        };
        if let Some(asked) = misunderstood {
            // Start over on a new connection; the end of this one tells whom it concerns.
            if let Some(fetcher) = self.by_leader.get_mut(&leader) {
                fetcher.asked.push_front(asked);
            }
            cx.io.close(connection);
        }
    }

    /// A part of an object was read, or could not be.
    pub(super) fn read<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        number: u64,
        result: Result<Bytes, StoreError>,
    ) {
        let mut readings = self.by_leader.values_mut().map(|fetcher| &mut fetcher.reading);
        let found = readings.find_map(|readings| {
            let index = readings.iter().position(|reading| reading.has_asked(number))?;
            Some((readings, index))
        });
        let Some((readings, index)) = found else { return };
        if !readings[index].take(number, result) {
            return;
        }
        let now = cx.io.now();
        let answered = readings.remove(index).into_answered(|id, object, why| {
            let (topic, key) = (id.topic, &object.key);
            cx.env.tell(format_args!("{topic}-{}: object {key}: {why}", id.partition));
            if matches!(why, Unread::Damaged(_)) {
                let counted = cx.env.traffic().with(object.zone.as_deref());
                counted.received(Purpose::Damaged, object.length as usize);
            }
            // What the store does not have the leader does.
            if let Some(replica) = replicas.slot(id).and_then(|slot| replicas.get_mut(slot)) {
                replica.wants_records_until = now.plus(BUCKET_RETRY);
            }
        });
        take_answers(cx, replicas, answered, now);
    }
}
