//! Runs the producers of one thread. The producers share the thread's metadata, but otherwise look
//! like separate clients to a broker.
//!
//! Hot path: an event or a timer visits only the producer that it concerns.

mod earliest;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;

use self::earliest::Earliest;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::load::driver::error::DriverError;
use crate::load::driver::metadata::View;
use crate::load::driver::producer::{Encoders, PUMP_BATCHES_MAX, Producer, Round};
use crate::load::driver::recorder::Recorder;
use crate::load::driver::role::Role;
use crate::load::driver::spec::CellSpec;
use crate::runtime::engine::{ConnectionId, Io};
use crate::runtime::measure::evidence::ProducerEvidence;

/// The interval at which the load's producers connect, one after another, since a Kafka listener's
/// queue of unaccepted connections holds only 50.
const JOIN_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct Fleet {
    /// The thread's producers. There is at least one: a thread that only consumes has a producer
    /// without partitions.
    producers: Vec<Producer>,
    by_connection: BTreeMap<ConnectionId, usize>,
    /// The time at which each producer next has work. `oldest_requests` has the time at which each
    /// sent its oldest request in flight.
    deadlines: Earliest,
    oldest_requests: Earliest,
    view: Option<View>,
    /// The number of producers that have begun to connect. The next one may begin at `join_at`.
    joined: usize,
    join_at: MonotonicTime,
    join_interval: Duration,
    /// Whether each producer is waiting for new metadata. `is_stale` is set if any has asked for it
    /// since the last refresh.
    awaits_view: Vec<bool>,
    is_stale: bool,
    denied: Option<DriverError>,
    has_begun: bool,
    /// The number of producers, counted from the start of `producers`, that are known to have
    /// finished.
    done: usize,
}

impl Fleet {
    pub(super) fn new(spec: &CellSpec, role: &Role) -> Fleet {
        let count = role.producers().len();
        Fleet {
            producers: role.producers().map(|number| Producer::new(spec, role, number)).collect(),
            by_connection: BTreeMap::new(),
            deadlines: Earliest::new(count),
            oldest_requests: Earliest::new(count),
            view: None,
            joined: 0,
            join_at: MonotonicTime::ZERO,
            join_interval: JOIN_INTERVAL * role.ranks as u32,
            awaits_view: vec![false; count],
            is_stale: false,
            denied: None,
            has_begun: false,
            done: 0,
        }
    }

    /// Passes the metadata `view` to the producers that asked for it or, if it has changed, to all
    /// that have begun to connect.
    pub(super) fn apply(&mut self, io: &mut dyn Io, view: View) {
        let is_same = |known: &View| {
            known.leaders == view.leaders
                && view.brokers.iter().all(|broker| known.brokers.contains(broker))
        };
        let is_new = !self.view.as_ref().is_some_and(is_same);
        self.view = Some(view);
        for index in 0..self.joined {
            if std::mem::take(&mut self.awaits_view[index]) || is_new {
                self.inform(io, index);
            }
        }
    }

    fn inform(&mut self, io: &mut dyn Io, index: usize) {
        let Some(view) = &self.view else { return };
        self.producers[index].apply(io, view, view.producer_ids.get(index).copied());
        self.deadlines.hasten(index, io.now());
        self.collect(index);
    }

    /// Collects from producer `index` its new connections, its request for new metadata, and any
    /// authorization error.
    fn collect(&mut self, index: usize) {
        let producer = &mut self.producers[index];
        while let Some(connection) = producer.dialled.pop() {
            self.by_connection.insert(connection, index);
        }
        if producer.take_is_stale() {
            (self.is_stale, self.awaits_view[index]) = (true, true);
        }
        if let Some(error) = producer.take_denied() {
            self.denied = Some(error);
        }
    }

    /// Lets the next producer connect during set-up. Once all have begun, reopens the connections
    /// that they lost.
    pub(super) fn connect(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        if now < self.join_at {
            return;
        }
        if self.join_at().is_some() {
            self.inform(io, self.joined);
            self.joined += 1;
            self.join_at = now.plus(self.join_interval);
            return;
        }
        for index in 0..self.joined {
            self.producers[index].reopen(io, now);
            self.collect(index);
        }
    }

    /// Returns the time at which the next producer may connect, if one is waiting.
    pub(super) fn join_at(&self) -> Option<MonotonicTime> {
        (self.view.is_some() && self.joined < self.producers.len()).then_some(self.join_at)
    }

    /// Returns whether every producer is connected to every leader.
    pub(super) fn are_up(&self) -> bool {
        self.joined == self.producers.len() && self.producers.iter().all(Producer::are_up)
    }

    /// Sets the start of the load. Do not call `pump` before that time.
    pub(super) fn begin(&mut self, at: MonotonicTime) {
        assert_eq!(self.joined, self.producers.len(), "every producer connects before the load");
        self.producers.iter_mut().for_each(|producer| producer.begin(at));
    }

    /// Returns whether `pump` has been called.
    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    pub(super) fn extend_to(&mut self, until: MonotonicTime) {
        self.done = 0;
        for (index, producer) in self.producers.iter_mut().enumerate() {
            producer.extend_to(until);
            self.deadlines.hasten(index, MonotonicTime::ZERO);
        }
    }

    /// Ends the load of all producers at `at`, before its planned end.
    pub(super) fn end_at(&mut self, at: MonotonicTime) {
        for (index, producer) in self.producers.iter_mut().enumerate() {
            producer.end_at(at);
            self.deadlines.hasten(index, MonotonicTime::ZERO);
        }
    }

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.by_connection.contains_key(&connection)
    }

    pub(super) fn peer_of(&self, connection: ConnectionId) -> Option<(BrokerId, SocketAddr)> {
        self.producers[*self.by_connection.get(&connection)?].peer_of(connection)
    }

    /// Marks `connection` as established, and returns whether it belongs to a producer.
    pub(super) fn on_connected(&mut self, io: &mut dyn Io, connection: ConnectionId) -> bool {
        let Some(&index) = self.by_connection.get(&connection) else { return false };
        self.deadlines.hasten(index, MonotonicTime::ZERO);
        self.producers[index].on_connected(io, connection)
    }

    /// Handles the closing of `connection`, and returns whether it belonged to a producer.
    pub(super) fn on_closed(&mut self, round: &mut Round<'_>, connection: ConnectionId) -> bool {
        let Some(index) = self.by_connection.remove(&connection) else { return false };
        self.deadlines.hasten(index, MonotonicTime::ZERO);
        let was_open = self.producers[index].on_closed(round, connection);
        self.collect(index);
        was_open
    }

    pub(super) fn on_frame(
        &mut self,
        round: &mut Round<'_>,
        connection: ConnectionId,
        frame: BytesMut,
        received: MonotonicTime,
    ) {
        let Some(&index) = self.by_connection.get(&connection) else { return };
        self.producers[index].on_frame(round, connection, frame, received);
        self.deadlines.hasten(index, received);
        self.collect(index);
    }

    /// Lets the producers that have work at `now` send their batches. Each runs at most once, and
    /// the one that has waited longest runs first.
    pub(super) fn pump(
        &mut self,
        round: &mut Round<'_>,
        encoders: &mut Encoders,
        now: MonotonicTime,
    ) {
        self.has_begun = true;
        // A thread's only producer runs on every call, so that it needs no timer to see that its
        // socket has room again.
        if self.producers.len() == 1 {
            self.deadlines.hasten(0, now);
        }
        let mut sent = 0;
        while sent < PUMP_BATCHES_MAX
            && let Some((at, index)) = self.deadlines.first()
            && at <= now
        {
            let producer = &mut self.producers[index];
            sent += producer.pump(round, encoders);
            self.deadlines
                .set(index, producer.deadline().map(|at| at.max(MonotonicTime(now.0 + 1))));
            self.oldest_requests.set(index, producer.oldest_request());
            self.collect(index);
        }
        round.recorder.stalls.awaits(self.oldest_requests.first().map(|(sent, _)| sent));
    }

    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.deadlines.first().map(|(at, _)| at)
    }

    /// Returns whether a producer has asked for new metadata since the last call.
    pub(super) fn take_is_stale(&mut self) -> bool {
        std::mem::take(&mut self.is_stale)
    }

    /// Takes the error, if there is one, that says that the user may not write to the topic. That
    /// error ends the cell.
    pub(super) fn take_denied(&mut self) -> Option<DriverError> {
        self.denied.take()
    }

    /// Returns whether the limit on sent bytes, which all producers share, has been reached.
    pub(super) fn is_at_write_limit(&self) -> bool {
        self.producers[0].is_at_write_limit()
    }

    /// Returns whether every record of the load was sent, and has completed or failed.
    pub(super) fn is_done(&mut self, now: MonotonicTime) -> bool {
        self.done +=
            self.producers[self.done..].iter().take_while(|producer| producer.is_done(now)).count();
        self.done == self.producers.len()
    }

    pub(super) fn in_flight_batches(&self) -> usize {
        self.producers.iter().map(Producer::in_flight_batches).sum()
    }

    pub(super) fn abandon(&mut self, recorder: &mut Recorder, measured_from_ns: u64) {
        self.producers.iter_mut().for_each(|producer| producer.abandon(recorder, measured_from_ns));
    }

    pub(super) fn evidence(&self) -> ProducerEvidence {
        let mut all = ProducerEvidence::default();
        self.producers.iter().for_each(|producer| all.merge(producer.evidence()));
        all
    }
}
