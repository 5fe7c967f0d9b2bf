//! Runs one thread's part of a cell (a measured run of the load) as an [`App`], which connects to
//! the brokers and takes the load through its phases.
//!
//! Phases: describing → connecting → running (warm-up, then the measured period) → draining →
//! finished. All connections are up before the load begins, so that every partition enters each
//! phase together (spec/measurement.md M11, M12).

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;

use crate::kafka::types::{MonotonicTime, PartitionId};
use crate::load::driver::accumulator::{self, Bodies};
use crate::load::driver::backpressure::MEASURING_CONSUMER;
use crate::load::driver::consumer;
use crate::load::driver::error::DriverError;
use crate::load::driver::fetched::Fetched;
use crate::load::driver::fetcher::Fetchers;
use crate::load::driver::fleet::Fleet;
use crate::load::driver::known_marks::KnownMarks;
use crate::load::driver::load::LoadMode;
use crate::load::driver::merge::{self, Part};
use crate::load::driver::metadata::{MetadataClient, View};
use crate::load::driver::producer::{Encoders, Round};
use crate::load::driver::progress::{Phase, Progress};
use crate::load::driver::recorder::{CellFacts, Recorder};
use crate::load::driver::role::Role;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::tap::TapWriter;
use crate::load::driver::timeline::Exchange;
use crate::load::driver::trackers::Trackers;
use crate::runtime::engine::{App, CloseReason, ConnectionId, Event, Io};
use crate::runtime::measure::clock;
use crate::runtime::measure::evidence::LoadEvidence;

/// The interval at which a thread checks whether the other threads are ready or have finished.
const POLL: Duration = Duration::from_millis(1);

/// The time before a scheduled start at which a thread leaves its set-up phase. It then sleeps
/// until the start.
const START_LEAD: Duration = Duration::from_millis(250);

/// With `--share`, how long this load generator goes on reading after its load has ended and the
/// last record of any load generator has arrived. The time allows for the difference between the
/// load generators' clocks. `drain_timeout` ends the reading in any case.
const SHARE_READING_TAIL: Duration = Duration::from_millis(500);

/// The interval at which a thread checks the stop flag, reports progress and retries connections.
pub(crate) const TICK: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug)]
struct Times {
    began: MonotonicTime,
    measured_from: MonotonicTime,
    load_until: MonotonicTime,
    drain_until: MonotonicTime,
}

impl Times {
    fn new(began: MonotonicTime, warmup: Duration, spec: &CellSpec) -> Times {
        let measured_from = began.plus(warmup);
        let load_until = measured_from.plus(spec.duration);
        Times { began, measured_from, load_until, drain_until: load_until.plus(spec.drain_timeout) }
    }
}

/// The state of a running cell on one thread.
pub(super) struct CellRun<'a> {
    spec: &'a CellSpec,
    role: &'a Role,
    bootstrap: SocketAddr,
    stop: &'a AtomicBool,
    progress: &'a mut dyn FnMut(Progress<'_>),
    phase: Phase,
    /// The deadline of the set-up, while this thread looks for leaders or connects.
    setup_until: Option<MonotonicTime>,
    /// The time of the next check on the other threads, while this thread waits for them.
    poll_at: Option<MonotonicTime>,
    tick_at: MonotonicTime,
    metadata: Option<MetadataClient>,
    producers: Fleet,
    fetchers: Option<Fetchers>,
    trackers: Trackers,
    fetched: Fetched,
    known_marks: KnownMarks,
    /// The time at which the consumer last received a record that any ackmark load wrote.
    load_read_at: MonotonicTime,
    recorder: Recorder,
    /// The encoded records of batches, prepared in advance so that they can be sent repeatedly.
    /// The encoders take them over when the load begins.
    bodies: Option<Bodies>,
    encoders: Option<Encoders>,
    times: Option<Times>,
    unready: Option<View>,
    /// Why the latest connection failed during set-up.
    connect_error: Option<DriverError>,
    end: Option<End>,
}

/// How a cell ended.
enum End {
    Measured { at: MonotonicTime, interrupted: bool },
    Failed(DriverError),
}

impl<'a> CellRun<'a> {
    /// Creates the state of one thread. `spec` must have passed [`CellSpec::check`].
    pub(super) fn new(
        bootstrap: SocketAddr,
        spec: &'a CellSpec,
        role: &'a Role,
        exchange: Option<Exchange>,
        stop: &'a AtomicBool,
        progress: &'a mut dyn FnMut(Progress<'_>),
    ) -> CellRun<'a> {
        let facts = CellFacts {
            duration: spec.duration,
            acks: spec.acks,
            clock: clock::clock_id(),
            idempotent: spec.idempotent,
            consume: spec.consume,
        };
        let mut recorder = Recorder::new(facts, spec.clocks.clone());
        recorder.lingering = (!spec.linger.is_zero()).then_some(role.shared.partitioning.batching);
        recorder.slicer.exchange = exchange;
        recorder.read_partitions = role.shared.topic.read_partitions;
        recorder.tap = TapWriter::new(role.shared.tap.clone());
        if role.produces {
            recorder.stalls = role.shared.tap.stalls.register();
        }
        if spec.keep_history {
            recorder.keep_history(spec.partitions);
        }
        CellRun {
            spec,
            role,
            bootstrap,
            stop,
            progress,
            phase: Phase::Describing,
            setup_until: None,
            poll_at: None,
            tick_at: MonotonicTime::ZERO,
            metadata: None,
            producers: Fleet::new(spec, role),
            fetchers: role.consumes.then(|| {
                Fetchers::new(&spec.topic, spec.request_timeout)
                    .with_connections(role.shared.fetch_connections)
                    .with_gauges(role.shared.gauges.clone())
            }),
            trackers: Trackers::new(role, spec.partitions),
            fetched: Fetched::new(spec, &role.shared.topic, &role.shared.tap),
            known_marks: KnownMarks::default(),
            load_read_at: MonotonicTime::ZERO,
            recorder,
            bodies: accumulator::prepare(role, spec.warmup + spec.duration),
            encoders: None,
            times: None,
            unready: None,
            connect_error: None,
            end: None,
        }
    }

    /// Returns this thread's measurements, and its evidence about how the producers and consumers
    /// behaved.
    pub(super) fn into_result(mut self) -> Result<Part, DriverError> {
        let (at, interrupted) = match self.end {
            Some(End::Measured { at, interrupted }) => (at, interrupted),
            Some(End::Failed(error)) => return Err(error),
            None => return Err(DriverError::Stopped),
        };
        let mut consumer = self.fetched.evidence(at);
        consumer.has_own_records = self.recorder.has_seen;
        consumer.records_for_other_readers = self.recorder.records_for_other_readers;
        if let Some(fetchers) = &self.fetchers {
            fetchers.add_to(&mut consumer);
        }
        let asked_records_per_s = match self.spec.load {
            LoadMode::OpenLoop { rate, .. } => Some(rate.records_per_s()),
            LoadMode::ClosedLoop { .. } | LoadMode::MaxThroughput => None,
        };
        let trackers = self.trackers.local.iter();
        let unread = trackers.filter_map(|tracker| tracker.oldest_awaited(self.spec.acks));
        let waits = self.recorder.take_waits(unread, at);
        let mut outcome = self.recorder.finish(at, asked_records_per_s, interrupted);
        merge::limit_to_delivered(self.spec, &mut outcome, &consumer);
        let mut producer = self.producers.evidence();
        producer.reuse = self.encoders.as_ref().map(Encoders::reuse).unwrap_or_default();
        producer.lacks_write_permission =
            self.metadata.as_ref().is_some_and(MetadataClient::lacks_write_permission);
        let evidence = LoadEvidence { producer, consumer, waits, ..LoadEvidence::default() };
        Ok(Part { outcome, evidence })
    }

    fn fail(&mut self, error: DriverError) {
        self.phase = Phase::Finished;
        self.end = Some(End::Failed(error));
    }

    fn on_view(&mut self, io: &mut dyn Io, mut view: View) {
        let now = io.now();
        let Some(metadata) = &mut self.metadata else { return };
        self.connect_error.take_if(|_| self.phase == Phase::Describing);
        if let Some(gauges) = &self.role.shared.gauges {
            match metadata.lacks_topic() {
                false => gauges.found_topic(view.topic_id),
                // During set-up an unknown topic is not reported, since a broker may learn of a new
                // topic late.
                true if self.phase == Phase::Describing => {}
                true => gauges.missed_topic(),
            }
        }
        if self.phase == Phase::Describing && !view.not_ready.is_empty() {
            metadata.refresh(now);
            self.unready = Some(view);
            return;
        }
        if view.leaders.contains(&None) {
            metadata.refresh(now);
            if self.phase == Phase::Connecting {
                return;
            }
        }
        if let Some(leaders) = self.recorder.leaders(PartitionId(0)) {
            leaders.learned(view.leaders.first().copied().flatten(), now);
        }
        let whole = self.role.shared.recipe.is_some().then(|| view.clone());
        self.role.restrict(&mut view);
        if let Some(fetchers) = &mut self.fetchers {
            let mut read = view.clone();
            self.role.shared.topic.restrict(&mut read);
            fetchers.apply(io, &read);
        }
        self.producers.apply(io, whole.unwrap_or(view));
        if self.phase == Phase::Describing {
            self.phase = Phase::Connecting;
        }
    }

    fn on_frame(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        frame: BytesMut,
        received: MonotonicTime,
    ) {
        if let Some(metadata) = self.metadata.as_mut().filter(|client| client.owns(connection)) {
            match metadata.on_frame(frame, received) {
                Ok(Some(view)) => self.on_view(io, view),
                Ok(None) => {}
                // Metadata errors are fatal only during set-up. Under load, faults may take brokers
                // down, so the request is retried.
                Err(error) if self.times.is_none() => self.fail(error),
                Err(_) => {}
            }
            return;
        }
        if self.producers.owns(connection) {
            let recorder = &mut self.recorder;
            let mut round = Round { io, recorder, trackers: &mut self.trackers };
            self.producers.on_frame(&mut round, connection, frame, received);
        } else if let Some(fetchers) = &mut self.fetchers {
            self.trackers.catch_up();
            let broker = fetchers.broker_of(connection);
            for partition in fetchers.on_frame(io, connection, frame, received) {
                self.fetched.record(&partition, received);
                if let Some(tracker) = self.trackers.local.get_mut(partition.partition.0 as usize) {
                    let seed = self.spec.seed;
                    let recorder = &mut self.recorder;
                    if let (Some(leaders), Some(broker), Some(told)) =
                        (recorder.leaders(partition.partition), broker, partition.high_watermark)
                    {
                        leaders.told(connection.0, broker, told, received);
                    }
                    let intake = consumer::take_in(
                        recorder,
                        tracker,
                        &mut self.known_marks,
                        &partition,
                        seed,
                        connection,
                        received,
                    );
                    if let Some(backpressure) = &self.role.shared.backpressure {
                        let index = partition.partition.0 as usize;
                        backpressure.read(MEASURING_CONSUMER, index, tracker.next_offset());
                    }
                    if intake.load_records > 0 {
                        self.load_read_at = received;
                    }
                    self.fetched.skip(intake.skipped_records, received);
                    if let Some(gauges) = &self.role.shared.gauges {
                        gauges.fetched(partition.partition.0 as usize, intake);
                    }
                }
            }
            for (partition, log_start) in fetchers.take_out_of_range() {
                if let Some(tracker) = self.trackers.local.get_mut(partition.0 as usize) {
                    let first = self.role.shared.topic.first_offset(partition.0 as usize);
                    tracker.resume_at(log_start.max(first));
                }
            }
        }
    }

    fn on_closed(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        let now = io.now();
        if let Some(metadata) = self.metadata.as_mut().filter(|client| client.owns(connection)) {
            metadata.on_closed(now);
            return;
        }
        let recorder = &mut self.recorder;
        let mut round = Round { io, recorder, trackers: &mut self.trackers };
        if !self.producers.on_closed(&mut round, connection)
            && let Some(fetchers) = &mut self.fetchers
        {
            fetchers.on_closed(connection, now);
        }
    }

    fn on_connected(&mut self, io: &mut dyn Io, connection: ConnectionId) {
        if let Some(metadata) = self.metadata.as_mut().filter(|client| client.owns(connection)) {
            metadata.on_connected();
        } else if !self.producers.on_connected(io, connection)
            && let Some(fetchers) = &mut self.fetchers
        {
            fetchers.on_connected(connection);
        }
    }

    /// Advances the producers and consumers while the load runs, and while outstanding responses
    /// are awaited after it.
    fn run(&mut self, io: &mut dyn Io, now: MonotonicTime, mut times: Times) {
        if let Some(error) = self.producers.take_denied() {
            return self.fail(error);
        }
        let fetchers_are_stale = self.fetchers.as_mut().is_some_and(Fetchers::take_is_stale);
        if (self.producers.take_is_stale() || fetchers_are_stale)
            && let Some(metadata) = &mut self.metadata
        {
            metadata.refresh(now);
        }
        if now < times.began {
            return;
        }
        if self.producers.is_at_write_limit() {
            return self.finish(now, true);
        }
        if now < times.load_until && self.has_sent_enough() {
            (times.load_until, times.drain_until) = (now, now.plus(self.spec.drain_timeout));
            self.times = Some(times);
            self.producers.end_at(now);
        }
        if let Some(encoders) = &mut self.encoders {
            let recorder = &mut self.recorder;
            let mut round = Round { io, recorder, trackers: &mut self.trackers };
            self.producers.pump(&mut round, encoders, now);
        }
        if let Some(fetchers) = &mut self.fetchers {
            self.trackers.catch_up();
            fetchers.pump(io, |partition| self.trackers.local[partition].next_offset(), now);
        }
        self.phase = match self.phase {
            Phase::WarmUp if now >= times.measured_from => Phase::Measuring,
            Phase::WarmUp | Phase::Measuring if now >= times.load_until => Phase::Draining,
            phase => phase,
        };
        if self.phase == Phase::Draining {
            self.poll_at = self.trackers.depends_on_others().then(|| now.plus(POLL));
            let is_sent = self.producers.is_done(now);
            if is_sent {
                self.trackers.close();
            }
            let awaits_other_shares = self.role.consumes
                && self.role.shared.topic.read_partitions.count > 1
                && now < times.load_until.max(self.load_read_at).plus(SHARE_READING_TAIL);
            let is_drained =
                is_sent && self.trackers.are_drained(self.spec.acks) && !awaits_other_shares;
            if is_drained || now >= times.drain_until {
                self.finish(now, false);
            }
        }
    }

    /// Returns whether this thread or another has sent its part of the most records to measure.
    fn has_sent_enough(&self) -> bool {
        let Some(records_max) = self.spec.measured_records_max else { return false };
        let flag = &self.role.shared.has_sent_enough;
        if self.recorder.counts().records_sent >= records_max.div_ceil(self.role.ranks as u64) {
            flag.store(true, Ordering::Relaxed);
        }
        flag.load(Ordering::Relaxed)
    }

    /// Restarts the measured period if the warm-up was extended.
    fn follow_warmup(&mut self) {
        let Some(before) = self.times else { return };
        let warmup = self.role.shared.warmup(self.spec);
        if before.began.plus(warmup) <= before.measured_from {
            return;
        }
        let times = *self.times.insert(Times::new(before.began, warmup, self.spec));
        self.producers.extend_to(times.load_until);
        self.recorder.restart(times.measured_from);
        self.fetched.begin(times.measured_from..times.load_until);
        (self.phase, self.poll_at) = (Phase::WarmUp, None);
    }

    fn warmup(&self) -> Duration {
        self.times.map_or(self.spec.warmup, |times| times.measured_from.since(times.began))
    }

    fn finish(&mut self, now: MonotonicTime, interrupted: bool) {
        assert!(self.end.is_none(), "a cell ends once, and a failure is never overwritten");
        let warmup_ns = u64::try_from(self.warmup().as_nanos()).unwrap_or(u64::MAX);
        self.producers.abandon(&mut self.recorder, warmup_ns);
        self.trackers.close();
        self.role
            .shared
            .topic
            .advance(self.trackers.local.iter().map(|tracker| tracker.end_offset()));
        self.report_consumed();
        let fetch_errors = self.fetchers.as_ref().map_or(0, Fetchers::error_count);
        self.recorder.fetches_failed(fetch_errors);
        self.phase = Phase::Finished;
        self.end = Some(End::Measured { at: now, interrupted });
    }

    fn report_consumed(&self) {
        if let Some(gauges) = &self.role.shared.gauges {
            gauges.consumed(self.trackers.local.iter().map(|tracker| tracker.next_offset()));
        }
    }

    fn on_tick(&mut self, now: MonotonicTime) {
        let began = self.times.map_or(now, |times| times.began);
        // All threads report their progress at the same instants, so that the sum of their counts
        // refers to one moment.
        let ticks = now.since(began).as_nanos() / TICK.as_nanos() + 1;
        self.tick_at = began.plus(TICK * u32::try_from(ticks).unwrap_or(u32::MAX));
        self.recorder.publish(now);
        self.report_consumed();
        let load_length = self.warmup() + self.spec.duration;
        let counts = self.recorder.counts();
        (self.progress)(Progress {
            phase: self.phase,
            elapsed: now.since(began),
            load_length,
            records_sent: counts.records_sent,
            records_acknowledged: counts.records_acknowledged,
            records_failed: counts.records_failed,
            in_flight_batches: self.producers.in_flight_batches(),
            acknowledged: self.recorder.acknowledged_latency(),
        });
        if self.stop.load(Ordering::Relaxed) || self.role.shared.has_failed.load(Ordering::Relaxed)
        {
            match self.times {
                Some(_) => self.finish(now, true),
                None => self.fail(DriverError::Stopped),
            }
        }
    }

    /// Advances the set-up. Waiting for another thread has no timeout, because that thread will
    /// time out itself with a more useful error.
    fn set_up(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        if self.setup_deadline().is_some_and(|until| now >= until) {
            let error = self.setup_failure();
            return self.fail(error);
        }
        let shared = &*self.role.shared;
        if shared.start_at.is_some_and(|at| now > at) {
            return self.fail(DriverError::Stopped);
        }
        if self.metadata.is_none()
            && (self.role.creates_topic() || shared.has_topic.load(Ordering::Acquire))
        {
            self.setup_until = Some(now.plus(self.spec.setup_timeout));
            let connect = match (self.role.creates_topic(), self.role.produces) {
                (true, _) => MetadataClient::create_topic,
                (false, true) => MetadataClient::produce_to_topic,
                (false, false) => MetadataClient::describe_topic,
            };
            let client = connect(io, self.bootstrap, self.spec).with_brokers(&shared.other_brokers);
            let mut client = client.with_producers(self.role.producers().len());
            if shared.backs_off {
                client.back_off_as_java();
            }
            self.metadata = Some(client.with_assignment(&shared.assignment));
        }
        if self.phase == Phase::Connecting {
            shared.has_topic.store(true, Ordering::Release);
            self.producers.connect(io, now);
            if let Some(fetchers) = &mut self.fetchers {
                fetchers.reopen(io, now);
            }
            let fetchers_are_up = self.fetchers.as_ref().is_none_or(Fetchers::are_up);
            if self.producers.are_up() && fetchers_are_up && self.setup_until.take().is_some() {
                shared.connected(now);
            }
        }
        self.poll_at = self.setup_until.is_none().then(|| now.plus(POLL));
        match shared.began.get() {
            Some(&at) if at <= now.plus(START_LEAD) => self.begin(at),
            Some(_) => self.read_while_waiting(io, now),
            None => {}
        }
    }

    /// Lets the consumers read while the thread waits for a scheduled start, so that another
    /// producer's record can stop the load before it begins.
    fn read_while_waiting(&mut self, io: &mut dyn Io, now: MonotonicTime) {
        let Some((fetchers, metadata)) = self.fetchers.as_mut().zip(self.metadata.as_mut()) else {
            return;
        };
        if fetchers.take_is_stale() {
            metadata.refresh(now);
        }
        fetchers.pump(io, |partition| self.trackers.local[partition].next_offset(), now);
    }

    /// Handles a connection that closed during set-up. A failed TLS handshake or login ends the
    /// cell at once. Other failures are retried with new metadata, since the broker may be
    /// restarting, and are reported if the set-up times out.
    fn on_closed_in_setup(
        &mut self,
        connection: ConnectionId,
        reason: CloseReason,
        now: MonotonicTime,
    ) {
        let Some(metadata) = &mut self.metadata else { return };
        let leader = self.producers.peer_of(connection);
        let peer = match leader.or_else(|| self.fetchers.as_ref()?.peer_of(connection)) {
            Some((broker, address)) => format!("broker {broker} at {address}"),
            None if metadata.owns(connection) => format!("the broker at {}", metadata.address()),
            None => return,
        };
        metadata.refresh(now);
        let error = |why: &str| DriverError::Address(format!("cannot connect to {peer}: {why}"));
        match reason {
            CloseReason::Tls(why) => self.fail(why.into()),
            CloseReason::Error(why) if why.kind() == ErrorKind::PermissionDenied => {
                self.fail(error(&why.to_string()));
            }
            CloseReason::Error(why) => self.connect_error = Some(error(&why.to_string())),
            _ => self.connect_error = Some(error("the connection was closed")),
        }
    }

    fn setup_deadline(&self) -> Option<MonotonicTime> {
        Some(self.setup_until?.plus(self.metadata.as_ref()?.throttled()))
    }

    fn setup_failure(&mut self) -> DriverError {
        let refusal = self.metadata.as_mut().and_then(MetadataClient::take_last_error);
        if let Some(error) = refusal.or_else(|| self.connect_error.take()) {
            return error;
        }
        let (topic, waited) = (self.spec.topic.clone(), self.spec.setup_timeout);
        if self.phase == Phase::Connecting {
            return DriverError::Unreachable { topic, waited };
        }
        let unready = self.unready.as_ref().and_then(|view| view.not_ready.first());
        match (unready, &self.metadata) {
            (Some(partition), _) => DriverError::NotReady { topic, partition: *partition, waited },
            (None, Some(metadata)) => DriverError::Bootstrap {
                address: self.bootstrap,
                waiting_for: metadata.waiting_for(),
                waited,
            },
            (None, None) => DriverError::Stopped,
        }
    }

    fn begin(&mut self, at: MonotonicTime) {
        assert_eq!(self.phase, Phase::Connecting, "the load begins once, after the set-up");
        let Times { measured_from, load_until, .. } =
            *self.times.insert(Times::new(at, self.spec.warmup, self.spec));
        self.encoders = Some(Encoders::new(self.spec, self.role, at, self.bodies.take()));
        self.producers.begin(at);
        self.recorder.begin(measured_from);
        self.fetched.begin(measured_from..load_until);
        // Report progress immediately, because the fault injector takes its start time from it.
        self.tick_at = at;
        self.poll_at = None;
        self.phase = Phase::WarmUp;
    }
}

impl App for CellRun<'_> {
    fn start(&mut self, io: &mut dyn Io) {
        let now = io.now();
        self.tick_at = now.plus(TICK);
        self.set_up(io, now);
    }

    fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        if self.phase == Phase::Finished {
            return;
        }
        match event {
            Event::Frame { connection, frame, received } => {
                self.on_frame(io, connection, frame, received);
            }
            Event::Connected { connection } => self.on_connected(io, connection),
            Event::Closed { connection, reason } => {
                if self.times.is_none() {
                    self.on_closed_in_setup(connection, reason, io.now());
                }
                self.on_closed(io, connection);
            }
            Event::Deadline
            | Event::Woken
            | Event::Accepted { .. }
            | Event::Written { .. }
            | Event::Read { .. } => {}
        }
    }

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        if self.phase == Phase::Finished {
            return;
        }
        let now = io.now();
        if let Some(metadata) = &mut self.metadata
            && let Err(error) = metadata.on_tick(io, now)
        {
            self.fail(error);
            return;
        }
        self.follow_warmup();
        match self.times {
            Some(times) => self.run(io, now, times),
            None => self.set_up(io, now),
        }
        if now >= self.tick_at && self.phase != Phase::Finished {
            self.on_tick(now);
        }
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        let metadata = self.metadata.as_ref().and_then(MetadataClient::deadline);
        let Some(times) = self.times else {
            return [
                self.setup_deadline(),
                self.poll_at,
                self.producers.join_at(),
                Some(self.tick_at),
                metadata,
            ]
            .into_iter()
            .flatten()
            .min();
        };
        let phase_end = match self.phase {
            Phase::WarmUp => times.measured_from,
            Phase::Measuring => times.load_until,
            _ => times.drain_until,
        };
        if !self.producers.has_begun() {
            return MonotonicTime::earliest([Some(times.began), metadata]);
        }
        let fetchers = self.fetchers.as_ref().and_then(Fetchers::deadline);
        let (producers, own) = (self.producers.deadline(), Some(phase_end.min(self.tick_at)));
        MonotonicTime::earliest([producers, fetchers, metadata, self.poll_at, own])
    }

    fn is_finished(&self) -> bool {
        self.phase == Phase::Finished
    }
}
