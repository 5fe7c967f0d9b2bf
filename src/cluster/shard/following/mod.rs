//! Replication on a follower: one connection per leader, with one fetch session for all partitions that
//! this shard follows there, like a Kafka fetcher thread. A request lists only the partitions whose
//! fetch has changed.
//!
//! A classic follower fetches a partition again once the last response is durable, so its fetch offset
//! is its acknowledgement. A pipelined one fetches at once, and acknowledges by separate requests for no
//! records. No partition waits for another: a request may follow one that is parked at the leader, which
//! then completes the earlier one. `backlog` can restrict that to what Kafka does.
//!
//! This file sends requests; `response` handles what comes back. `fetch` converts between the wire and
//! the state machine, `leader_offsets` looks up the ends of the leader's log, and `objects` reads
//! batches from the object store. In `FetchMode::Streamed`, `stream` replaces the session.

mod backlog;
mod fetch;
mod leader_offsets;
mod objects;
mod response;
mod stream;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use self::backlog::Backlog;
use self::fetch::{BatchLists, FetchLimits, FetchWriter};
use self::leader_offsets::OffsetLookup;
use self::objects::ObjectReads;
use self::stream::Streaming;
use super::env::{Log, ShardEnv};
use super::replicas::Replicas;
use super::state::Context;
use crate::kafka::protocol::fetch_session::FetchSessionHandler;
use crate::kafka::protocol::partition::FollowerFetch;
use crate::kafka::types::{BrokerId, FetchMode, FetchPipeline, MonotonicTime, TopicPartition};
use crate::kafka::wire::FetchedTopics;
use crate::runtime::engine::ConnectionId;

/// The pause before reconnecting to a leader.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Down { retry_at: MonotonicTime },
    Connecting(ConnectionId),
    Up(ConnectionId),
}

/// A request to a leader that has no response yet.
#[derive(Clone, Copy, Debug)]
enum InFlight {
    Fetch,
    /// A request that only acknowledges durable records. Its response is ignored.
    Acknowledgement,
    ListOffsets(OffsetLookup),
    /// The request that opens a fetch stream, in which the leader pushes records without being
    /// asked for each response. The stream's later requests get no responses.
    OpenStream,
}

/// The connection to one leader.
struct Fetcher {
    link: Link,
    /// The address of the connection. It is cleared when the connection is closed because the
    /// leader has registered another address.
    address: Option<SocketAddr>,
    /// The requests that await a response, oldest first, which is the order of the responses.
    in_flight: VecDeque<InFlight>,
    session: FetchSessionHandler<FollowerFetch>,
    backlog: Backlog,
    streaming: Streaming,
    writer: FetchWriter,
    /// Responses whose records are being read from the object store.
    object_reads: Vec<ObjectReads>,
}

/// All fetchers of a shard.
#[derive(Default)]
pub(super) struct Following {
    by_leader: BTreeMap<BrokerId, Fetcher>,
    last_object_read: u64,
    /// The earliest time at which a reconnect or a partition's retry is due, or at which a fetch
    /// stream needs a request to keep the leader sending.
    deadline: Option<MonotonicTime>,
    /// Lists that are reused for decoding responses.
    response: FetchedTopics,
    batches: BatchLists,
}

impl Following {
    /// The leader at the other end of a connection.
    pub(super) fn leader_of(&self, connection: ConnectionId) -> Option<BrokerId> {
        let mut fetchers = self.by_leader.iter();
        fetchers
            .find(|(_, fetcher)| fetcher.connection() == Some(connection))
            .map(|(leader, _)| *leader)
    }

    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.deadline
    }

    /// Closes the connections to leaders that have registered another address. The old address may
    /// never answer again, or may belong to another broker by now.
    pub(super) fn close_moved<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        for (&leader, fetcher) in &mut self.by_leader {
            if let Some(connection) = fetcher.connection()
                && let Some(current) = cx.shard.address_of(leader)
                && fetcher.address.take_if(|address| *address != current).is_some()
            {
                cx.io.close(connection);
            }
        }
    }

    /// Sends the requests that the replicas have for their leaders, connecting if necessary.
    pub(super) fn send_fetches<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
    ) {
        self.deadline = None;
        if cx.shard.is_stopping || cx.shard.is_halted {
            return;
        }
        let has_room = replicas.overview.undurable_bytes <= cx.shard.config.undurable_bytes_max;
        let mut index = 0;
        while let Some((leader, followers)) = replicas.followed.at(index) {
            index += 1;
            let fetcher = self.by_leader.entry(leader).or_insert_with(Fetcher::new);
            // Most batches of events leave nothing to send to most leaders.
            if let Streaming::Open(open) = &fetcher.streaming
                && !followers.has_requests()
                && !open.needs_request(cx.shard.now, has_room)
            {
                self.deadline = MonotonicTime::earliest([self.deadline, open.renewal()]);
                continue;
            }
            let streams = matches!(cx.shard.config.fetch_mode(), FetchMode::Streamed { .. })
                && !matches!(fetcher.streaming, Streaming::Unsupported);
            let backoff_end = match fetcher.link {
                Link::Down { retry_at } if replicas.followed.has_any(leader) => {
                    fetcher.connect(cx, leader, retry_at)
                }
                Link::Down { .. } | Link::Connecting(_) => None,
                Link::Up(connection) if streams => {
                    fetcher.send_to_stream(cx, replicas, leader, connection)
                }
                Link::Up(connection) => fetcher.send_next(cx, replicas, leader, connection),
            };
            fetcher.send_acknowledgements(cx, replicas, leader);
            self.deadline = self.deadline.into_iter().chain(backoff_end).min();
        }
    }
}

impl Fetcher {
    fn new() -> Fetcher {
        Fetcher {
            link: Link::Down { retry_at: MonotonicTime::ZERO },
            address: None,
            in_flight: VecDeque::new(),
            session: FetchSessionHandler::default(),
            backlog: Backlog::default(),
            streaming: Streaming::Undecided,
            writer: FetchWriter::default(),
            object_reads: Vec::new(),
        }
    }

    fn connection(&self) -> Option<ConnectionId> {
        match self.link {
            Link::Down { .. } => None,
            Link::Connecting(connection) | Link::Up(connection) => Some(connection),
        }
    }

    /// Starts connecting to `leader`. If that is not possible yet, returns the time at which to try
    /// again.
    fn connect<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        leader: BrokerId,
        retry_at: MonotonicTime,
    ) -> Option<MonotonicTime> {
        if retry_at > cx.shard.now {
            return Some(retry_at);
        }
        let Some(address) = cx.shard.address_of(leader) else {
            let retry_at = cx.shard.now.plus(RECONNECT_BACKOFF);
            self.link = Link::Down { retry_at };
            return Some(retry_at);
        };
        self.link = Link::Connecting(cx.io.connect(address));
        self.address = Some(address);
        None
    }

    /// Sends an offset lookup or the session's next fetch, if one is due. Returns the earliest time
    /// at which a partition that is waiting to retry may fetch again.
    fn send_next<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        leader: BrokerId,
        connection: ConnectionId,
    ) -> Option<MonotonicTime> {
        // An offset lookup takes priority, but is sent only when no fetch is parked that would
        // delay its response.
        if self.in_flight.is_empty()
            && let Some(lookup) = leader_offsets::wanted(replicas, leader)
        {
            self.send_lookup(cx, replicas, lookup);
            return None;
        }
        let is_looking_up = !replicas.followed.of(leader).asking.is_empty()
            || self.in_flight.iter().any(|request| matches!(request, InFlight::ListOffsets(_)));
        let config = &cx.shard.config;
        // A pipelining follower fetches before its earlier records are durable. It stops doing so
        // while too many bytes are not yet durable, so that a disk slower than the leader's cannot
        // fill the memory. This is checked again after each completed write.
        let has_room = replicas.overview.undurable_bytes <= config.undurable_bytes_max;
        let is_behind = config.replica_fetch_pipeline != FetchPipeline::Classic && !has_room;
        if is_looking_up || is_behind || !self.session.may_send() {
            return None;
        }
        let is_appending = |id| {
            let replica = replicas.slot(id).and_then(|slot| replicas.get(slot));
            replica.is_some_and(|one| one.next_fetch.is_none() && one.log.undurable_bytes() > 0)
        };
        if self.backlog.holds_back(self.session.in_flight(), is_appending) {
            return None;
        }
        let mut changed = self.session.spare_list();
        let backoff_end = take_due_fetches(cx.shard.now, replicas, leader, has_room, &mut changed);
        if let Some(request) = self.session.next_request(changed) {
            let wait_ms = config.replica_fetch_wait_max.as_millis() as i32;
            let limits = FetchLimits {
                max_wait_ms: if request.is_first { 0 } else { wait_ms },
                partition_max_bytes: config.replica_fetch_bytes_max as i32,
                session: request.session,
            };
            for (id, fetch) in request.fetches {
                if let Some(replica) = replicas.slot(*id).and_then(|slot| replicas.get_mut(slot)) {
                    self.writer.add(cx.shard, replica, fetch, &limits);
                }
            }
            self.writer.send(cx, connection, &limits);
            self.in_flight.push_back(InFlight::Fetch);
        }
        backoff_end
    }

    /// Sends an acknowledgement for the records that became durable while a fetch was in flight. If
    /// there is no connection, it is dropped, and the next fetch acknowledges them.
    fn send_acknowledgements<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        leader: BrokerId,
    ) {
        let limits = FetchLimits::ACKNOWLEDGEMENT;
        while let Some(slot) = replicas.followed.of(leader).acknowledging.pop() {
            if let Some(replica) = replicas.get_mut(slot)
                && let Some(fetch) =
                    replica.next_acknowledgement.take_if(|fetch| fetch.leader == leader)
                && matches!(self.link, Link::Up(_))
            {
                self.writer.add(cx.shard, replica, &fetch, &limits);
            }
        }
        if let Link::Up(connection) = self.link
            && !self.writer.is_empty()
        {
            self.writer.send(cx, connection, &limits);
            self.in_flight.push_back(InFlight::Acknowledgement);
        }
    }

    fn send_lookup<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &Replicas<P::Log>,
        lookup: OffsetLookup,
    ) {
        // There is no request if the topic has been deleted.
        if let Link::Up(connection) = self.link
            && let Some(frame) = leader_offsets::request(cx.shard, replicas, &lookup)
        {
            self.in_flight.push_back(InFlight::ListOffsets(lookup));
            cx.io.send(connection, frame, &[]);
        }
    }
}

/// Moves the unsent fetches for `leader` to `due`, and returns when the earliest backoff ends.
/// Fetches that are backing off stay behind. So do fetches beyond the replica's durable offset,
/// unless `may_run_ahead` is set.
fn take_due_fetches<L: Log>(
    now: MonotonicTime,
    replicas: &mut Replicas<L>,
    leader: BrokerId,
    may_run_ahead: bool,
    due: &mut Vec<(TopicPartition, FollowerFetch)>,
) -> Option<MonotonicTime> {
    let mut backoff_end: Option<MonotonicTime> = None;
    let mut fetching = std::mem::take(&mut replicas.followed.of(leader).fetching);
    fetching.retain(|&slot| {
        let Some(replica) = replicas.get_mut(slot) else { return false };
        let next = replica.next_fetch.filter(|fetch| fetch.leader == leader);
        let Some(fetch) = next else { return false };
        if fetch.durable_offset.is_some() && !may_run_ahead {
            return true;
        }
        if fetch.not_before > now {
            backoff_end = backoff_end.into_iter().chain([fetch.not_before]).min();
            return true;
        }
        replica.next_fetch = None;
        due.push((replica.id, fetch));
        false
    });
    replicas.followed.of(leader).fetching = fetching;
    backoff_end
}
