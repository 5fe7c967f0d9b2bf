//! The simulated controllers, of which one is active and runs the state machine. Raft is not
//! simulated: committed records survive a restart and uncommitted ones are lost. Frames are handled
//! by the real `shard::controller_api`.

mod backups;
mod snapshot;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;

use self::snapshot::Snapshot;
use super::invariants::Cause;
use super::io::SimIo;
use super::stats::Stats;
use super::stored::Defect;
use crate::cluster::shard::controller_api::{self, Asked, not_controller, replica_logs};
use crate::cluster::shard::metadata_copy::lineage_words;
use crate::kafka::protocol::controller::{
    Controller, Input, Notice, Output, QueryId, ReplicaLogs, ReplicaLogsAnswer, Request, RequestId,
    Response, Settings,
};
use crate::kafka::protocol::metadata::{ClusterMetadata, MetadataMark, Record, Timeline};
use crate::kafka::types::{BrokerId, ErrorCode, LeaderEpoch, MonotonicTime, Offset};
use crate::kafka::wire::{
    self, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopicResponse, Listener,
    RequestHead,
};
use crate::runtime::engine::{ConnectionId, Event, Io};

/// All voters and their shared metadata log.
#[derive(Debug)]
pub struct Controllers {
    settings: Settings,
    machine: Controller,
    log: Vec<Record>,
    committed_end: Offset,
    /// Every offset at which the committed log has ended.
    commits: Vec<Offset>,
    defect: Option<Defect>,
    snapshot: Snapshot,
    /// The voter that is active.
    active: u8,
    /// Counts the state machine's starts, so that events for an earlier one are dropped.
    life: u64,
    served: BTreeMap<ConnectionId, Served>,
    waiting: BTreeMap<RequestId, Waiting>,
    queries: BTreeMap<ConnectionId, LogInfoQuery>,
    /// The number of requests passed to the state machine.
    asked: u64,
    /// Whether a response to a metadata fetch ends just before each broker registration, as a limit
    /// on its size could make it.
    splits_fetches: bool,
    /// Whether the metadata has been rebuilt from a broker's copy. Controller takeovers carry a
    /// timestamp only from then on, since only rebuilds compare those times.
    is_rebuilt: bool,
}

/// A connection, which handles one request at a time, as in Kafka.
#[derive(Debug)]
struct Served {
    voter: u8,
    queue: VecDeque<Bytes>,
    busy: Option<Busy>,
}

#[derive(Debug)]
enum Busy {
    /// The state machine is handling the request.
    Asked,
    /// A metadata fetch is waiting for records.
    Parked { head: RequestHead, fetch: FetchRequest, deadline: MonotonicTime },
}

/// A request that awaits the state machine's response.
#[derive(Debug)]
pub struct Waiting {
    connection: ConnectionId,
    head: RequestHead,
    /// The response to send if the controller that received the request stops being the active one.
    if_deposed: Option<Response>,
}

/// A GetReplicaLogInfo request to a broker, sent once the connection is up.
#[derive(Debug)]
struct LogInfoQuery {
    query: QueryId,
    broker: BrokerId,
    frame: Option<Bytes>,
}

/// The effects of one controller step.
#[derive(Debug)]
pub struct Outbox<'a> {
    /// The I/O that the step requested.
    pub io: SimIo<'a>,
    /// The metadata log's new end offset, which is to be committed after a delay.
    pub commit: Option<Offset>,
    /// The kind of request that the step handled.
    pub cause: Cause,
}

impl Controllers {
    /// Creates the voters with an empty metadata log, before any of them is active.
    pub fn new(settings: Settings, splits_fetches: bool, defect: Option<Defect>) -> Controllers {
        let (metadata, start) = (ClusterMetadata::default(), MonotonicTime::ZERO);
        let unheard = &mut Vec::new();
        Controllers {
            machine: Controller::start(settings.clone(), metadata, Offset::ZERO, start, unheard),
            settings,
            log: Vec::new(),
            committed_end: Offset::ZERO,
            snapshot: Snapshot::default(),
            commits: Vec::new(),
            defect,
            active: 0,
            life: 0,
            served: BTreeMap::new(),
            waiting: BTreeMap::new(),
            queries: BTreeMap::new(),
            asked: 0,
            is_rebuilt: false,
            splits_fetches,
        }
    }

    /// Returns the current incarnation of the state machine.
    pub fn life(&self) -> u64 {
        self.life
    }

    /// Returns the voter that is active.
    pub fn active(&self) -> u8 {
        self.active
    }

    /// Returns the metadata, including uncommitted changes.
    pub fn metadata(&self) -> &ClusterMetadata {
        self.machine.metadata()
    }

    /// Returns the earliest deadline of the state machine and of the metadata fetches that wait for
    /// records.
    pub fn deadline(&self) -> MonotonicTime {
        let parked = self.served.values().filter_map(|served| match &served.busy {
            Some(Busy::Parked { deadline, .. }) => Some(*deadline),
            Some(Busy::Asked) | None => None,
        });
        parked.fold(self.machine.deadline(), MonotonicTime::min)
    }

    /// Makes `voter` active with the committed metadata. Uncommitted records are lost, and pending
    /// requests fail with NOT_CONTROLLER.
    pub fn take_over(&mut self, voter: u8, out: &mut Outbox<'_>) {
        self.log.truncate(index(self.committed_end));
        let metadata = self.committed_metadata();
        let (settings, end) = (self.settings.clone(), self.committed_end);
        let mut outputs = Vec::new();
        self.life += 1;
        let began_ms = self.is_rebuilt.then(|| (out.io.now().0 / 1_000_000) as i64);
        let timeline = Some((Timeline::new((self.life as u32) << 2), began_ms));
        self.machine =
            Controller::start_on(timeline, settings, metadata, end, out.io.now(), &mut outputs);
        self.active = voter;
        self.queries.clear();
        for waiting in std::mem::take(&mut self.waiting).into_values() {
            self.refuse(waiting, out);
        }
        self.poll_all_parked(out);
        self.execute(outputs, out);
    }

    fn committed_metadata(&self) -> ClusterMetadata {
        let mut metadata = ClusterMetadata::default();
        for (offset, record) in (0..).map(Offset).zip(&self.log[..index(self.committed_end)]) {
            let applied = metadata.apply(offset, record);
            assert!(applied.is_ok(), "the committed metadata log does not apply: {applied:?}");
        }
        metadata
    }

    /// Takes a snapshot of the committed metadata. From now on, brokers get that part of the log
    /// only as the snapshot.
    pub fn take_snapshot(&mut self) {
        self.snapshot.take(&self.committed_metadata());
    }

    /// Returns the snapshot statistics so far.
    pub fn stats(&self) -> Stats {
        self.snapshot.stats.clone()
    }

    /// Drops the connections of a voter whose process has ended.
    pub fn process_ended(&mut self, voter: u8) {
        self.served.retain(|_, served| served.voter != voter);
    }

    /// Handles an engine event at `voter`.
    pub fn on_event(&mut self, voter: u8, event: Event, out: &mut Outbox<'_>) {
        match event {
            Event::Accepted { connection } => {
                let served = Served { voter, queue: VecDeque::new(), busy: None };
                self.served.insert(connection, served);
            }
            Event::Connected { connection } => {
                let question = self.queries.get_mut(&connection);
                if let Some(frame) = question.and_then(|question| question.frame.take()) {
                    out.io.send(connection, frame, &[]);
                }
            }
            Event::Closed { connection, .. } => {
                self.served.remove(&connection);
                self.on_log_info(connection, None, out);
            }
            Event::Frame { connection, frame, .. } => {
                if let Some(served) = self.served.get_mut(&connection) {
                    served.queue.push_back(frame.freeze());
                    self.serve(connection, out);
                } else {
                    out.io.close(connection);
                    self.on_log_info(connection, replica_logs::answer(frame.freeze()), out);
                }
            }
            Event::Deadline => {
                if self.machine.deadline() <= out.io.now() {
                    self.step(Input::Tick, out);
                }
                self.poll_all_parked(out);
            }
            _ => {}
        }
    }

    /// Starts to handle the next request of `connection`, unless one is in progress.
    fn serve(&mut self, connection: ConnectionId, out: &mut Outbox<'_>) {
        let Some(served) = self.served.get_mut(&connection) else { return };
        if served.busy.is_some() {
            return;
        }
        let Some(frame) = served.queue.pop_front() else { return };
        let Ok((head, request)) = wire::parse_request(Listener::Controller, frame) else {
            return out.io.close(connection);
        };
        if let wire::Request::Fetch(fetch) = request {
            let wait = Duration::from_millis(u64::try_from(fetch.max_wait_ms).unwrap_or(0));
            let deadline = out.io.now().plus(wait);
            served.busy = Some(Busy::Parked { head, fetch, deadline });
            return self.poll_parked(connection, out);
        }
        let Some(Asked::Controller(body)) = controller_api::request(head.version, request) else {
            return out.io.close(connection);
        };
        served.busy = Some(Busy::Asked);
        let waiting = Waiting { connection, head, if_deposed: not_controller(&body) };
        match served.voter == self.active {
            true => self.ask(body, Some(waiting), out),
            false => self.refuse(waiting, out),
        }
    }

    /// Rejects a request because the voter is not active.
    fn refuse(&mut self, Waiting { connection, head, if_deposed }: Waiting, out: &mut Outbox<'_>) {
        self.respond(connection, if_deposed.and_then(|response| encode(&head, response)), out);
    }

    /// Sends the response and serves the next request. Without a response, closes the connection.
    fn respond(&mut self, connection: ConnectionId, frame: Option<Bytes>, out: &mut Outbox<'_>) {
        let Some(frame) = frame else { return out.io.close(connection) };
        out.io.send(connection, frame, &[]);
        if let Some(served) = self.served.get_mut(&connection) {
            served.busy = None;
        }
        self.serve(connection, out);
    }

    /// Answers the metadata fetch that waits on `connection`, if there are new records, an error or
    /// a divergence to report, or if it has timed out.
    fn poll_parked(&mut self, connection: ConnectionId, out: &mut Outbox<'_>) {
        let Some(served) = self.served.get(&connection) else { return };
        let Some(Busy::Parked { head, fetch, deadline }) = &served.busy else { return };
        let asked = fetch.topics.first().and_then(|topic| topic.partitions.first());
        let Some(asked) = asked else { return out.io.close(connection) };
        let from = asked.fetch_offset;
        let is_active = served.voter == self.active;
        let committed = &self.log[..index(self.committed_end)];
        let news = committed.get(index(from)..).filter(|news| is_active && !news.is_empty());
        let mark = MetadataMark::of_fetch(asked.last_fetched_epoch, from)
            .filter(|_| is_active && self.defect != Some(Defect::TrustedRestore));
        let diverging =
            mark.and_then(|mark| self.metadata().diverging_epoch(mark, &lineage_words(fetch)));
        if is_active && news.is_none() && diverging.is_none() && *deadline > out.io.now() {
            return;
        }
        let news =
            news.map(|news| if self.splits_fetches { before_registration(news) } else { news });
        let batch = |news| wire::encode_metadata_batch(news, from, LeaderEpoch(0), 0);
        let records = match is_active {
            true if diverging.is_some() => Ok(Vec::new()),
            true => self
                .snapshot
                .fetch(from)
                .unwrap_or_else(|| Ok(news.map(batch).into_iter().collect::<Vec<_>>())),
            false => Err(ErrorCode::NotLeaderOrFollower),
        };
        let partition = FetchPartitionResponse {
            error: records.as_ref().err().copied().unwrap_or(ErrorCode::None),
            high_watermark: Some(self.committed_end),
            log_start_offset: Some(Offset::ZERO),
            diverging,
            records: records.unwrap_or_default(),
            ..FetchPartitionResponse::empty(asked.partition)
        };
        let topic = fetch.topics[0].topic.clone();
        let topics = vec![FetchTopicResponse { topic, partitions: vec![partition] }];
        let response = FetchResponse { error: ErrorCode::None, session_id: 0, topics };
        let frame = wire::encode_fetch_response(head, &response).concat();
        self.respond(connection, Some(frame.into()), out);
    }

    /// Passes a request to the state machine. Operator requests have no `waiting` client.
    pub fn ask(&mut self, mut body: Request, waiting: Option<Waiting>, out: &mut Outbox<'_>) {
        if self.defect == Some(Defect::NoHandover)
            && let Request::AlterPartition(request) = &mut body
        {
            for (_, proposal) in &mut request.proposals {
                // The injected bug: lowering the partition epoch makes the controller ignore a
                // leader's offer to hand the partition over.
                proposal.partition_epoch.0 -=
                    i32::from(Notice::of(proposal) == Some(Notice::Handover));
            }
        }
        if let Request::RegisterBroker(registration) = &mut body {
            if self.defect == Some(Defect::EarlyYield) && registration.is_superseded() {
                registration.previous_epoch = None;
            }
            let known = self.metadata().broker(registration.broker).map(|known| known.epoch);
            if known.is_none() || registration.previous_epoch != known {
                out.cause = Cause::UncleanRegistration;
            }
        }
        self.asked += 1;
        let request = RequestId(self.asked);
        self.waiting.extend(waiting.map(|waiting| (request, waiting)));
        self.step(Input::Request { request, body }, out);
    }

    /// Handles a broker's GetReplicaLogInfo response, if `connection` carried such a request.
    fn on_log_info(
        &mut self,
        connection: ConnectionId,
        answer: Option<ReplicaLogsAnswer>,
        out: &mut Outbox<'_>,
    ) {
        if let Some(LogInfoQuery { query, broker, .. }) = self.queries.remove(&connection) {
            self.ask(Request::ReplicaLogs(ReplicaLogs { query, broker, answer }), None, out);
        }
    }

    /// Commits the metadata log up to `end`, and completes the fetches that waited for it.
    pub fn commit(&mut self, end: Offset, out: &mut Outbox<'_>) {
        self.committed_end = self.committed_end.max(end);
        self.commits.push(self.committed_end);
        self.step(Input::Committed { end }, out);
        self.poll_all_parked(out);
    }

    fn poll_all_parked(&mut self, out: &mut Outbox<'_>) {
        let connections: Vec<ConnectionId> = self.served.keys().copied().collect();
        connections.into_iter().for_each(|connection| self.poll_parked(connection, out));
    }

    fn step(&mut self, input: Input, out: &mut Outbox<'_>) {
        let mut outputs = Vec::new();
        self.machine.step(out.io.now(), input, &mut outputs);
        self.execute(outputs, out);
    }

    fn execute(&mut self, outputs: Vec<Output>, out: &mut Outbox<'_>) {
        for output in outputs {
            match output {
                Output::Append { base_offset, records } => {
                    assert!(index(base_offset) == self.log.len(), "append at {base_offset}");
                    out.commit = Some(base_offset.plus(records.len() as i64));
                    self.log.extend(records);
                }
                Output::AskReplicaLogs { query, broker, endpoint, partitions } => {
                    let frame = replica_logs::request(&partitions);
                    if let Ok(ip) = endpoint.host.parse() {
                        let connection = out.io.connect(SocketAddr::new(ip, endpoint.port));
                        self.queries.insert(connection, LogInfoQuery { query, broker, frame });
                    }
                }
                // Operator requests and brokers' log reports have no waiting client.
                Output::Respond { request, response } => {
                    if let Some(Waiting { connection, head, .. }) = self.waiting.remove(&request) {
                        self.respond(connection, encode(&head, response), out);
                    }
                }
            }
        }
    }
}

/// Returns the prefix of `records` that ends before the next broker registration. The first record
/// is always included.
fn before_registration(records: &[Record]) -> &[Record] {
    let mut runs = records.chunk_by(|_, next| !matches!(next, Record::RegisterBroker(_)));
    runs.next().unwrap_or(records)
}

fn encode(head: &RequestHead, response: Response) -> Option<Bytes> {
    let response = controller_api::response(head.version, response)?;
    wire::encode_response(head, &response).ok()
}

fn index(offset: Offset) -> usize {
    usize::try_from(offset.0).unwrap_or(0)
}
