//! The producers of one thread. They share its metadata, and nothing else that a broker can see.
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

/// The producers of a cell connect this far apart, since a Kafka listener queues only 50 connections.
const JOIN_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct Fleet {
    /// At least one. That of a thread that only consumes has no partitions.
    producers: Vec<Producer>,
    by_connection: BTreeMap<ConnectionId, usize>,
    /// When each producer has work, and when it sent its oldest request in flight.
    deadlines: Earliest,
    oldest_requests: Earliest,
    view: Option<View>,
    /// So many producers have begun to connect, and the next may at `join_at`.
    joined: usize,
    join_at: MonotonicTime,
    join_interval: Duration,
    /// Whether each producer has asked for new metadata, and whether any has since the last refresh.
    awaits_view: Vec<bool>,
    is_stale: bool,
    denied: Option<DriverError>,
    has_begun: bool,
    /// So many of the first producers have finished.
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

    /// Passes `view` to the producers that asked for it, or to all if it has changed.
    pub(super) fn apply(&mut self, io: &mut dyn Io, view: View) {
        let is_same = |known: &View| {
            known.leaders == view.leaders
                && view.brokers.iter().all(|it| known.brokers.contains(it))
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

    /// Takes over what producer `index` has to report.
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

    /// Before the load, lets the next producer connect and the others reopen what they lost.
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

    /// When the next producer may connect, if one is waiting.
    pub(super) fn join_at(&self) -> Option<MonotonicTime> {
        (self.view.is_some() && self.joined < self.producers.len()).then_some(self.join_at)
    }

    /// Whether every producer is connected to every leader.
    pub(super) fn are_up(&self) -> bool {
        self.joined == self.producers.len() && self.producers.iter().all(Producer::are_up)
    }

    /// Sets the start of the load. Do not call `pump` before that time.
    pub(super) fn begin(&mut self, at: MonotonicTime) {
        self.producers.iter_mut().for_each(|producer| producer.begin(at));
    }

    /// Whether `pump` has run.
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

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.by_connection.contains_key(&connection)
    }

    pub(super) fn peer_of(&self, connection: ConnectionId) -> Option<(BrokerId, SocketAddr)> {
        self.producers[*self.by_connection.get(&connection)?].peer_of(connection)
    }

    /// Returns whether `connection` is a producer's.
    pub(super) fn on_connected(&mut self, io: &mut dyn Io, connection: ConnectionId) -> bool {
        let Some(&index) = self.by_connection.get(&connection) else { return false };
        self.deadlines.hasten(index, MonotonicTime::ZERO);
        self.producers[index].on_connected(io, connection)
    }

    /// Returns whether `connection` was a producer's.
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

    /// Pumps the producers that have work at `now`, each once at most and the longest waiting first.
    pub(super) fn pump(
        &mut self,
        round: &mut Round<'_>,
        encoders: &mut Encoders,
        now: MonotonicTime,
    ) {
        self.has_begun = true;
        // A lone producer needs no timer to see that its socket has room again.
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

    /// Whether the metadata needs a refresh.
    pub(super) fn take_is_stale(&mut self) -> bool {
        std::mem::take(&mut self.is_stale)
    }

    /// The error that ends the cell: the user may not write to its topic.
    pub(super) fn take_denied(&mut self) -> Option<DriverError> {
        self.denied.take()
    }

    /// All producers share one limit.
    pub(super) fn is_at_write_limit(&self) -> bool {
        self.producers[0].is_at_write_limit()
    }

    /// Whether every record of the load was sent, and has completed or failed.
    pub(super) fn is_done(&mut self, now: MonotonicTime) -> bool {
        self.done += self.producers[self.done..].iter().take_while(|it| it.is_done(now)).count();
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
