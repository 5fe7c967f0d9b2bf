//! Runs an additional subscriber, which consumes the whole topic on its own connections and thread.
//!
//! The subscriber takes each record's intended send time from the payload, or from the batch's
//! label if bodies are reused. A subscriber that is to build up a backlog disconnects when the
//! measured period begins, and reconnects when it is told to drain the backlog.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;

use crate::kafka::record::{self, BatchHeader};
use crate::kafka::types::{MonotonicTime, Offset};
use crate::kafka::wire::FetchPartitionResponse;
use crate::load::client::logged_in::LoggedIn;
use crate::load::driver::backpressure::{ABSENT, MEASURING_CONSUMER};
use crate::load::driver::error::DriverError;
use crate::load::driver::fetcher::Fetchers;
use crate::load::driver::labels::Labels;
use crate::load::driver::metadata::{MetadataClient, View};
use crate::load::driver::payload;
use crate::load::driver::run::limits;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::standing_topic::StandingTopic;
use crate::load::driver::tap::{Collected, Tap};
use crate::load::driver::trackers::{Inbox, Produced};
use crate::runtime::engine::{App, ConnectionId, Event, Io, LoopOptions, delayed};
use crate::runtime::measure::catch_up::NEVER;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::periods::{PERIOD, PeriodSamples};

/// The interval at which an idle subscriber polls [`Shared`].
const TICK: Duration = Duration::from_millis(10);

/// The state that a load's additional subscribers (consumers of the whole topic, each on its own
/// thread) share.
pub(crate) struct Shared<'a> {
    pub(crate) bootstrap: SocketAddr,
    pub(crate) spec: &'a CellSpec,
    pub(crate) tap: &'a Tap,
    pub(crate) topic: Arc<StandingTopic>,
    /// The rate at which a backlog is read, as a multiple of the producers' rate, or `None` to read
    /// at maximum throughput.
    pub(crate) pace: Option<f64>,
    /// The number of subscribers with a backlog that have not yet caught up.
    pub(crate) behind: AtomicUsize,
    /// The number of measured records that each subscriber must wait for, and the deadline for
    /// them. They are set when the load has ended.
    pub(crate) end: OnceLock<(u64, MonotonicTime)>,
}

/// What one subscriber received.
#[derive(Default)]
pub(crate) struct Received {
    /// The time from intended send to receipt, for measured records.
    pub(crate) latency: LatencyHistogram,
    /// The bytes of the batches that the subscriber received while it was catching up with its
    /// backlog.
    pub(crate) drained_bytes: u64,
    /// The part of `drained_bytes` that was already committed when the subscriber began to catch
    /// up.
    pub(crate) backlog_bytes: u64,
    /// The number of records that retention deleted before they were read.
    pub(crate) expired_records: u64,
}

/// Consumes the topic as subscriber `number` on the calling thread, until it has the records that
/// [`Shared::end`] names or that deadline passes. A subscriber that has not drained its backlog
/// stops as soon as the load ends.
pub(crate) fn subscribe(
    shared: &Shared<'_>,
    number: usize,
    has_backlog: bool,
) -> Result<Received, DriverError> {
    let spec = shared.spec;
    let start = |partition| Position {
        next: shared.topic.end_offset(partition),
        backlog_end: None,
        is_behind: true,
    };
    let subscriber = Subscriber {
        shared,
        number,
        state: if has_backlog { State::WarmingUp } else { State::Tailing },
        metadata: None,
        view: None,
        fetchers: Fetchers::new(&spec.topic, spec.request_timeout)
            .with_connections(spec.subscriber_connections),
        positions: (0..spec.partitions as usize).map(start).collect(),
        inbox: shared.tap.inboxes().get(number),
        labels: (0..spec.partitions).map(|_| Labels::default()).collect(),
        fetch_at: MonotonicTime::ZERO,
        now: MonotonicTime::ZERO,
        measured_from: NEVER,
        received: Received::default(),
        periods: Vec::new(),
        error: None,
    };
    let subscriber = match &spec.access.login {
        None => delayed::run_client(subscriber, limits(spec), LoopOptions::default())?,
        Some(login) => {
            let app = LoggedIn::new(subscriber, login.clone());
            delayed::run_client(app, limits(spec), LoopOptions::default())?.into_app()
        }
    };
    shared.tap.add(Collected { periods: subscriber.periods, backlog: None });
    subscriber.error.map_or(Ok(subscriber.received), Err)
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    WarmingUp,
    Paused,
    /// The subscriber reads its backlog. Each record that it reads delays the next fetch by the
    /// contained number of seconds.
    Draining(f64),
    Tailing,
}

#[derive(Clone, Copy)]
struct Position {
    next: Offset,
    /// The end of the backlog, which is the first high watermark that was seen while draining it.
    backlog_end: Option<Offset>,
    /// Whether this partition's backlog has yet to be drained. The flag starts as true, and is
    /// cleared only in `State::Draining`, once `next` reaches a response's high watermark. It has
    /// no effect in any other state.
    is_behind: bool,
}

struct Subscriber<'a> {
    shared: &'a Shared<'a>,
    number: usize,
    state: State,
    metadata: Option<MetadataClient>,
    view: Option<View>,
    fetchers: Fetchers,
    positions: Vec<Position>,
    inbox: Option<&'a Inbox>,
    labels: Vec<Labels>,
    /// The earliest time for the next fetch, which limits the reading of a backlog to
    /// `Shared::pace`.
    fetch_at: MonotonicTime,
    now: MonotonicTime,
    measured_from: MonotonicTime,
    received: Received,
    periods: Vec<PeriodSamples>,
    error: Option<DriverError>,
}

impl Subscriber<'_> {
    /// Stores the descriptions of sent batches (labels) that the producers have announced. Drops
    /// the measurements so far if the start of the measured period has moved.
    fn follow_load(&mut self) {
        while let Some((partition, produced)) = self.inbox.and_then(Inbox::pop) {
            let labels = &mut self.labels[partition];
            match produced {
                Produced::Labelled(label) => labels.add(label),
                Produced::Acknowledged { first_sequence, end } => {
                    labels.acknowledged(first_sequence, end)
                }
                Produced::Sent { .. } => {}
            }
        }
        let from = self.shared.tap.measured_from();
        if std::mem::replace(&mut self.measured_from, from) != from {
            self.received.latency.clear();
            self.periods.clear();
        }
    }

    fn on_metadata(&mut self, io: &mut dyn Io, frame: BytesMut, at: MonotonicTime) {
        let Some(metadata) = &mut self.metadata else { return };
        // After an error the request is repeated: brokers come and go under faults.
        let Ok(Some(mut view)) = metadata.on_frame(frame, at) else { return };
        if view.leaders.contains(&None) {
            metadata.refresh(at);
        }
        self.shared.topic.restrict(&mut view);
        self.view = Some(view);
        self.connect(io);
    }

    fn connect(&mut self, io: &mut dyn Io) {
        if let Some(view) = self.view.as_ref().filter(|_| self.state != State::Paused) {
            self.fetchers.apply(io, view);
        }
    }

    fn on_fetch(
        &mut self,
        io: &mut dyn Io,
        from: ConnectionId,
        frame: BytesMut,
        at: MonotonicTime,
    ) {
        self.follow_load();
        let before = self.received.latency.count();
        for partition in self.fetchers.on_frame(io, from, frame, at) {
            self.on_partition(&partition, at);
        }
        let period = (at.since(self.measured_from).as_secs() / PERIOD.as_secs()) as usize;
        self.periods.resize_with(self.periods.len().max(period + 1), PeriodSamples::default);
        self.periods[period].consumed_records += self.received.latency.count() - before;
        for (partition, log_start) in self.fetchers.take_out_of_range() {
            // If the log was truncated below the position, wait for it to grow again, so that
            // nothing counts twice.
            if let Some(position) = self.positions.get_mut(partition.0 as usize)
                && log_start > position.next
            {
                self.received.expired_records += log_start.0.abs_diff(position.next.0);
                position.next = log_start;
                self.labels[partition.0 as usize].expire(log_start);
            }
        }
    }

    fn on_partition(&mut self, response: &FetchPartitionResponse, at: MonotonicTime) {
        let index = response.partition.0 as usize;
        let Some(mut position) = self.positions.get(index).copied() else { return };
        let target = response.high_watermark.filter(|_| matches!(self.state, State::Draining(_)));
        position.backlog_end = position.backlog_end.or(target);
        for chunk in &response.records {
            for (header, range) in record::batches(chunk).map_while(Result::ok) {
                if header.end_offset() <= position.next {
                    continue;
                }
                position.next = header.end_offset();
                if let State::Draining(delay_s) = self.state {
                    let records = f64::from(header.record_count.unsigned_abs());
                    self.fetch_at = self.fetch_at.plus(Duration::from_secs_f64(delay_s * records));
                    self.received.drained_bytes += range.len() as u64;
                    if position.backlog_end.is_some_and(|end| position.next <= end) {
                        self.received.backlog_bytes += range.len() as u64;
                    }
                }
                self.record_latency(index, &header, &chunk[range], at);
            }
        }
        position.is_behind &= target.is_none_or(|target| position.next < target);
        self.positions[index] = position;
        self.publish(index, position.next);
    }

    /// Tells the producers, if they wait for the consumers, from where this subscriber next reads
    /// `partition`.
    fn publish(&self, partition: usize, position: Offset) {
        if let Some(backpressure) = self.shared.tap.backpressure.get() {
            backpressure.read(MEASURING_CONSUMER + 1 + self.number, partition, position);
        }
    }

    fn record_latency(
        &mut self,
        partition: usize,
        header: &BatchHeader,
        batch: &[u8],
        at: MonotonicTime,
    ) {
        let (seed, from) = (self.shared.spec.seed, self.measured_from);
        let due = |value: &[u8]| {
            let header = payload::parse_header(value).ok()?;
            (header.seed == seed && header.intended >= from).then_some(header.intended)
        };
        let latency = &mut self.received.latency;
        if self.labels[partition].is_used() {
            let label = self.labels[partition].take(header, batch, seed);
            if let Some(dues) = label.and_then(|label| label.dues.within(from, NEVER)) {
                latency.record_batch(dues.iter(), at);
            }
        } else if let Ok(records) = record::records(batch) {
            // If the values come from the user's sample file, only a batch's first record has a
            // payload header, and its intended send time applies to the others.
            let mut latest = None;
            let dues = records.filter_map(|record| {
                latest = due(record.ok()?.value?).or(latest);
                Some((latest?, 1))
            });
            latency.record_batch(dues, at);
        } else if let Ok(Some(first)) = record::first_value(batch) {
            // The batch is compressed, so its first record's intended send time is used for all its
            // records.
            let records = u64::from(header.record_count.unsigned_abs());
            latency.record_batch(due(&first).map(|due| (due, records)).into_iter(), at);
        }
    }

    fn change_state(&mut self, io: &mut dyn Io) {
        let Shared { tap, pace, behind, .. } = self.shared;
        match self.state {
            State::WarmingUp if self.now >= self.measured_from => {
                self.fetchers.hang_up(io);
                self.state = State::Paused;
                // The backlog must be able to build up.
                (0..self.positions.len()).for_each(|partition| self.publish(partition, ABSENT));
            }
            State::Paused if tap.drained_from.get().is_some() => {
                let elapsed_s = self.now.since(self.measured_from).as_secs_f64();
                let gap_s = elapsed_s / tap.produced_records().max(1) as f64;
                self.state = State::Draining(pace.map_or(0.0, |pace| gap_s / pace));
                self.fetch_at = self.now;
                self.connect(io);
            }
            State::Draining(_) if !self.positions.iter().any(|position| position.is_behind) => {
                self.state = State::Tailing;
                if behind.fetch_sub(1, Ordering::Relaxed) == 1 {
                    tap.drained_until.get_or_init(|| self.now);
                }
            }
            _ => {}
        }
    }
}

impl App for Subscriber<'_> {
    fn start(&mut self, io: &mut dyn Io) {
        let Shared { bootstrap, spec, .. } = self.shared;
        self.metadata = Some(MetadataClient::describe_topic(io, *bootstrap, spec));
    }

    fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        let Some(metadata) = &mut self.metadata else { return };
        match event {
            Event::Frame { connection, frame, received } if metadata.owns(connection) => {
                self.on_metadata(io, frame, received);
            }
            Event::Frame { connection, frame, received } => {
                self.on_fetch(io, connection, frame, received);
            }
            Event::Connected { connection } if metadata.owns(connection) => metadata.on_connected(),
            Event::Connected { connection } => self.fetchers.on_connected(connection),
            Event::Closed { connection, .. } if metadata.owns(connection) => {
                metadata.on_closed(io.now());
            }
            Event::Closed { connection, .. } => self.fetchers.on_closed(connection, io.now()),
            _ => {}
        }
    }

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        self.now = io.now();
        self.follow_load();
        self.change_state(io);
        if self.now >= self.fetch_at {
            self.fetchers.pump(io, |partition| self.positions[partition].next, self.now);
        }
        if let Some(metadata) = &mut self.metadata {
            if self.fetchers.take_is_stale() {
                metadata.refresh(self.now);
            }
            self.error = metadata.on_tick(io, self.now).err();
        }
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        let metadata = self.metadata.as_ref().and_then(MetadataClient::deadline);
        let fetch = self.fetchers.deadline().map(|at| at.max(self.fetch_at));
        MonotonicTime::earliest([metadata, fetch, Some(self.now.plus(TICK))])
    }

    fn is_finished(&self) -> bool {
        let is_over = |&(records, until): &(u64, MonotonicTime)| {
            // Draining a backlog is measured only under load, so a subscriber that has not caught
            // up ends with the load.
            self.state != State::Tailing
                || self.received.latency.count() >= records
                || self.now >= until
        };
        self.error.is_some() || self.shared.end.get().is_some_and(is_over)
    }
}
