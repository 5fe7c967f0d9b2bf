//! One group member: its state machine, connections, partitions and observations.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::coordinator::Coordinator;
use super::messages::Names;
use super::reader::Reader;
use super::spec::GroupSpec;
use crate::config::workload::Offers;
use crate::kafka::protocol::group::member::{
    Answer, Failure, Input, Member as Machine, Output, Request, RequestId,
};
use crate::kafka::protocol::group::{GroupPartition, MemberId};
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset, PartitionId};
use crate::load::driver::fetcher::Fetchers;
use crate::load::driver::metadata::View;
use crate::runtime::engine::{ConnectionId, Io};
use crate::runtime::measure::group::observed::{Observed, Sight, Trouble};

/// How long a fetch may take beyond its maximum wait. A paused broker keeps its connections open,
/// so only a timeout detects it.
const FETCH_TIMEOUT: Duration = Duration::from_secs(1);

/// A member's state, used to select the target of a group event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The member has joined or is joining.
    Member(Membership),
    /// The member has left or was killed.
    Gone,
}

/// A member's place in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Whether the member was the group leader that computed the last assignment.
    pub is_leader: bool,
    /// The generation whose assignment is in force, or 0 before the first.
    pub generation: i32,
    /// The number of partitions that the member reads.
    pub partitions: usize,
}

/// One member of a consumer group, with its state machine and its connections.
pub(super) struct Member {
    number: u32,
    names: Names,
    machine: Machine,
    coordinator: Option<Coordinator>,
    /// The offsets of the commit in flight. There is at most one such commit.
    committing: Vec<(GroupPartition, Offset)>,
    /// Whether the member is waiting for a coordinator lookup.
    pub(super) awaits_coordinator: bool,
    fetchers: Fetchers,
    readers: BTreeMap<u32, Reader>,
    spec: GroupSpec,
    view: Option<View>,
    /// Whether partitions must be reassigned to fetchers.
    must_reassign: bool,
    /// When the simulated processing of the current record ends.
    busy_until: MonotonicTime,
    generation: i32,
    id: Option<MemberId>,
    leader: Option<MemberId>,
    pub(super) is_leaving: bool,
    membership: Membership,
    pub(super) standing: Standing,
}

/// The I/O interface and the list of the members' observations, which a member borrows for one
/// call.
pub(super) struct Turn<'a> {
    pub(super) io: &'a mut dyn Io,
    pub(super) observed: &'a mut Vec<Observed>,
}

impl Member {
    /// Creates a member that has not joined yet.
    pub(super) fn new(spec: &GroupSpec, number: u32, offers: Offers) -> Member {
        Member {
            number,
            names: Names {
                group: GroupId(StrBytes::from_string(spec.id.clone())),
                topic: spec.topic.as_str().into(),
                topic_id: Uuid::nil(),
            },
            machine: Machine::new(spec.settings(number, offers)),
            coordinator: None,
            committing: Vec::new(),
            awaits_coordinator: false,
            fetchers: Fetchers::new(&spec.topic, FETCH_TIMEOUT),
            readers: BTreeMap::new(),
            spec: spec.clone(),
            view: None,
            must_reassign: false,
            busy_until: MonotonicTime::ZERO,
            generation: -1,
            id: None,
            leader: None,
            is_leaving: false,
            membership: Membership::default(),
            standing: Standing::Member(Membership::default()),
        }
    }

    pub(super) fn number(&self) -> u32 {
        self.number
    }

    /// Applies new topic metadata.
    pub(super) fn on_view(&mut self, turn: &mut Turn<'_>, view: &View) {
        self.view = Some(view.clone());
        self.names.topic_id = view.topic_id;
        self.must_reassign = true;
        let partitions = (0_i32..).zip(&view.leaders).map(|(index, _)| GroupPartition {
            topic: self.names.topic.clone(),
            partition: PartitionId(index),
        });
        self.step(turn, Input::Partitions(partitions.collect()));
    }

    /// Handles the result of a coordinator lookup.
    pub(super) fn on_coordinator(&mut self, turn: &mut Turn<'_>, address: Option<SocketAddr>) {
        self.awaits_coordinator = false;
        match address {
            Some(address) => {
                let one_connection = self.spec.group.one_connection;
                self.coordinator = Some(Coordinator::connect(turn.io, address, one_connection));
            }
            None => self.step(turn, Input::CoordinatorLost),
        }
    }

    /// Starts a clean shutdown.
    pub(super) fn leave(&mut self, turn: &mut Turn<'_>) {
        self.is_leaving = true;
        self.step(turn, Input::Leave);
    }

    /// Records a fatal error and stops the member.
    fn fail(&mut self, turn: &mut Turn<'_>, trouble: Trouble) {
        self.note(turn, Sight::Failed(trouble));
        self.end(turn);
    }

    /// Closes the member's connections without leaving the group, as if its process were killed.
    pub(super) fn end(&mut self, turn: &mut Turn<'_>) {
        self.readers.clear();
        self.fetchers.hang_up(turn.io);
        self.lose_coordinator(turn.io);
        self.awaits_coordinator = false;
        if self.standing != Standing::Gone {
            self.standing = Standing::Gone;
            self.note(turn, Sight::Gone);
        }
    }

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.coordinator.as_ref().is_some_and(|one| one.owns(connection))
            || self.fetchers.broker_of(connection).is_some()
    }

    pub(super) fn on_connected(&mut self, turn: &mut Turn<'_>, connection: ConnectionId) {
        match self.coordinator.as_mut().filter(|one| one.owns(connection)) {
            Some(coordinator) => {
                if coordinator.on_connected(connection) {
                    self.step(turn, Input::CoordinatorFound);
                }
            }
            None => self.fetchers.on_connected(connection),
        }
    }

    pub(super) fn on_closed(&mut self, turn: &mut Turn<'_>, connection: ConnectionId) {
        if self.coordinator.as_ref().is_some_and(|one| one.owns(connection)) {
            self.lose_coordinator(turn.io);
            self.step(turn, Input::CoordinatorLost);
        } else {
            self.fetchers.on_closed(connection, turn.io.now());
        }
    }

    pub(super) fn on_frame(
        &mut self,
        turn: &mut Turn<'_>,
        connection: ConnectionId,
        frame: BytesMut,
        received: MonotonicTime,
    ) {
        if let Some(coordinator) = self.coordinator.as_mut().filter(|one| one.owns(connection)) {
            match coordinator.on_frame(&self.names, connection, frame, received) {
                Some(completed) => {
                    self.note(turn, Sight::Answered(completed.exchange));
                    self.learn(turn, &completed.answer);
                    self.step(turn, Input::Answered(completed.request, completed.answer));
                }
                None => {
                    self.lose_coordinator(turn.io);
                    self.step(turn, Input::CoordinatorLost);
                }
            }
            return;
        }
        for fetched in self.fetchers.on_frame(turn.io, connection, frame, received) {
            let partition = fetched.partition.0.unsigned_abs();
            if let Some(reader) = self.readers.get_mut(&partition).filter(|one| one.is_reading()) {
                reader.take(partition, &fetched);
            }
        }
        for (partition, log_start) in self.fetchers.take_out_of_range() {
            if let Some(reader) = self.readers.get_mut(&partition.0.unsigned_abs()) {
                reader.resume_at(log_start);
            }
        }
    }

    /// Returns whether a fetch failure since the last call suggests that the metadata is stale.
    pub(super) fn take_is_stale(&mut self) -> bool {
        self.fetchers.take_is_stale()
    }

    /// Runs due timers, processes fetched batches and sends fetches.
    pub(super) fn pump(&mut self, turn: &mut Turn<'_>) {
        let now = turn.io.now();
        if self.machine.deadline().is_some_and(|at| at <= now) {
            self.step(turn, Input::Tick);
        }
        self.process(turn);
        self.finish_drains(turn);
        if std::mem::take(&mut self.must_reassign)
            && let Some(view) = &self.view
        {
            let reads = |partition: usize| {
                let reader = u32::try_from(partition).ok().and_then(|one| self.readers.get(&one));
                reader.is_some_and(Reader::is_reading)
            };
            let leaders = view.leaders.iter().enumerate();
            let leaders = leaders.map(|(index, leader)| leader.filter(|_| reads(index))).collect();
            let brokers = view.brokers.clone();
            let own = View {
                backs_off: false,
                topic_id: view.topic_id,
                leaders,
                brokers,
                tls: view.tls.clone(),
                not_ready: Vec::new(),
                producer_ids: Vec::new(),
                versions: view.versions,
            };
            self.fetchers.apply(turn.io, &own);
        }
        if self.standing != Standing::Gone {
            self.standing =
                Standing::Member(Membership { partitions: self.readers.len(), ..self.membership });
        }
        let readers = &self.readers;
        let next_offset = |partition: usize| {
            let reader = u32::try_from(partition).ok().and_then(|one| readers.get(&one));
            reader.map_or(Offset::ZERO, Reader::next_offset)
        };
        self.fetchers.pump(turn.io, next_offset, now);
    }

    /// Returns the time at which [`Member::pump`] must next be called.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        let is_busy = self.readers.values().any(Reader::has_next);
        let drained = self.readers.values().filter_map(|reader| reader.drained_at).min();
        let times = [
            self.machine.deadline(),
            self.fetchers.deadline(),
            is_busy.then_some(self.busy_until),
            drained.map(|at| if is_busy { at.max(self.busy_until) } else { at }),
        ];
        MonotonicTime::earliest(times)
    }

    /// Processes fetched batches while the member's state machine still lets it use its partitions
    /// (`runs_until`) and the previous batch's simulated processing has ended. The clock is checked
    /// before each batch.
    fn process(&mut self, turn: &mut Turn<'_>) {
        let mut next = 0;
        while let Some((&partition, reader)) = self.readers.range_mut(next..).next() {
            let now = turn.io.now();
            let runs = self.machine.runs_until().is_none_or(|until| now < until);
            if !runs || self.busy_until > now {
                return;
            }
            let Some(batch) = reader.next() else {
                next = partition + 1;
                continue;
            };
            let records = u32::try_from(batch.to - batch.from).unwrap_or(u32::MAX);
            self.busy_until = now.plus(self.spec.group.processing * records);
            self.note_at(turn, now, Sight::Processed(batch));
            self.machine.processed(&self.named(partition), Offset(batch.to));
        }
    }

    fn finish_drains(&mut self, turn: &mut Turn<'_>) {
        let now = turn.io.now();
        let is_done =
            |reader: &Reader| reader.drained_at.is_some_and(|at| at <= now) && !reader.has_next();
        let done = self.readers.iter().filter(|(_, reader)| is_done(reader));
        let done: Vec<u32> = done.map(|(partition, _)| *partition).collect();
        for partition in done {
            self.readers.remove(&partition);
            self.step(turn, Input::Drained(self.named(partition)));
        }
    }

    fn step(&mut self, turn: &mut Turn<'_>, input: Input) {
        let mut outputs = Vec::new();
        self.machine.step(turn.io.now(), input, &mut outputs);
        // Update the generation first, since the output that starts reading a partition may precede
        // the `Output::Applied` that carries the new generation.
        for output in &outputs {
            if let Output::Applied { generation, .. } = output {
                self.generation = generation.0;
            }
        }
        outputs.into_iter().for_each(|output| self.act(turn, output));
    }

    fn act(&mut self, turn: &mut Turn<'_>, output: Output) {
        match output {
            Output::FindCoordinator => {
                self.lose_coordinator(turn.io);
                self.awaits_coordinator = true;
            }
            Output::Send(id, request) => self.send(turn, id, &request),
            Output::Start(partition, offset) => {
                let reader = Reader::new(offset.unwrap_or(Offset::ZERO), self.generation);
                let partition = partition.partition.0.unsigned_abs();
                self.readers.insert(partition, reader);
                self.must_reassign = true;
                self.note(turn, Sight::Started { partition, generation: self.generation });
            }
            Output::Stop(partition) => {
                let drain = self.spec.drain().of(partition.partition.0);
                let partition = partition.partition.0.unsigned_abs();
                if let Some(reader) = self.readers.get_mut(&partition) {
                    reader.drained_at = Some(turn.io.now().plus(drain));
                }
                self.must_reassign = true;
                self.note(turn, Sight::Stopped { partition, is_revoked: !self.is_leaving });
            }
            Output::Released(_) => {}
            Output::Abandon => {
                self.must_reassign = true;
                for (partition, reader) in std::mem::take(&mut self.readers) {
                    if reader.is_reading() {
                        self.note(turn, Sight::Stopped { partition, is_revoked: false });
                    }
                }
            }
            Output::Applied { generation, protocol_violations } => {
                let is_leader = self.id.is_some() && self.id == self.leader;
                self.membership =
                    Membership { is_leader, generation: generation.0, ..self.membership };
                let violations = u32::try_from(protocol_violations).unwrap_or(u32::MAX);
                let generation = generation.0;
                self.note(turn, Sight::Applied { generation, is_leader, violations });
            }
            Output::Left => self.end(turn),
            Output::Failed(failure) => self.fail(turn, trouble(&failure)),
        }
    }

    fn send(&mut self, turn: &mut Turn<'_>, id: RequestId, request: &Request) {
        if let Request::OffsetCommit(_, offsets) = request {
            self.committing.clone_from(offsets);
        }
        let Some(coordinator) = &mut self.coordinator else { return };
        if coordinator.send_request(turn.io, &self.names, id, request).is_err() {
            self.fail(turn, Trouble::Unsayable);
        }
    }

    /// Records the member id, the group leader and commit results from a response.
    fn learn(&mut self, turn: &mut Turn<'_>, answer: &Answer) {
        match answer {
            Answer::JoinGroup(Ok(joined)) => {
                self.id = Some(joined.member.clone());
                self.leader = Some(joined.leader.clone());
            }
            Answer::OffsetCommit(answers) => {
                for (partition, offset) in std::mem::take(&mut self.committing) {
                    if answers.contains(&(partition.clone(), ErrorCode::None)) {
                        let partition = partition.partition.0.unsigned_abs();
                        self.note(turn, Sight::Committed { partition, offset: offset.0 });
                    }
                }
            }
            _ => {}
        }
    }

    fn lose_coordinator(&mut self, io: &mut dyn Io) {
        if let Some(coordinator) = self.coordinator.take() {
            coordinator.hang_up(io);
        }
    }

    fn named(&self, partition: u32) -> GroupPartition {
        let partition = PartitionId(i32::try_from(partition).unwrap_or(i32::MAX));
        GroupPartition { topic: self.names.topic.clone(), partition }
    }

    fn note(&self, turn: &mut Turn<'_>, what: Sight) {
        let now = turn.io.now();
        self.note_at(turn, now, what);
    }

    fn note_at(&self, turn: &mut Turn<'_>, at: MonotonicTime, what: Sight) {
        turn.observed.push(Observed { member: self.number, at_ns: at.0, what });
    }
}

fn trouble(failure: &Failure) -> Trouble {
    match failure {
        Failure::Refused(error) => Trouble::Refused(error.code()),
        Failure::Subscriptions { .. } => Trouble::Subscriptions,
    }
}
