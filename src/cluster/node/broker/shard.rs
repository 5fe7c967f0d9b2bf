//! One event loop of a broker. It passes events to [`Host`], and adds messages between shards,
//! injected disk delays and metrics.

use bytes::Bytes;
use crossbeam::channel::Receiver;

use super::gauges::Publisher;
use super::mailbox::Mailbox;
use super::process::Process;
use super::slow_disk::{Completion, SlowDisk};
use crate::cluster::shard::{Host, HostError, Message};
use crate::cluster::storage::ShardStorage;
use crate::kafka::types::MonotonicTime;
use crate::runtime::engine::{App, ConnectionId, Event, FramePlacer, Io};
use crate::runtime::measure::storage::StorageCounters;
use crate::runtime::measure::storage::stalls::StallDetector;

pub(super) struct Shard {
    pub(super) host: Host<Process>,
    mailbox: Mailbox,
    inbox: Receiver<Message>,
    /// Publishes the shard's gauges. `None` unless the broker serves metrics.
    pub(super) publisher: Option<Publisher>,
    /// Delays write completions. `None` unless fault injection is enabled.
    pub(super) slow_disk: Option<SlowDisk>,
    stalls: StallDetector<'static>,
}

impl Shard {
    pub(super) fn new(host: Host<Process>, mailbox: Mailbox, inbox: Receiver<Message>) -> Shard {
        Shard {
            host,
            mailbox,
            inbox,
            publisher: None,
            slow_disk: None,
            stalls: StallDetector::new(StorageCounters::global()),
        }
    }

    /// Returns the error that stopped the shard, if any.
    pub(super) fn into_result(self) -> Result<(), HostError> {
        self.host.into_result()
    }

    fn set_writing(&self, is_writing: bool) {
        if let Some(repeater) = &self.host.place().heartbeats {
            repeater.set_writing(is_writing);
        }
    }

    fn take_messages(&mut self, io: &mut dyn Io) {
        while let Ok(message) = self.inbox.try_recv() {
            self.host.on_message(io, message);
        }
    }

    fn write_done(&mut self, io: &mut dyn Io, completion: Completion) {
        let Completion { operation, result, completed } = completion;
        if ShardStorage::owns(operation) {
            return self.host.place_mut().storage.written(operation, result);
        }
        self.host.on_event(io, Event::Written { operation, result, completed });
    }
}

impl App for Shard {
    fn start(&mut self, io: &mut dyn Io) {
        self.mailbox.open(io.waker());
        self.host.start(io);
        self.take_messages(io);
    }

    fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        if let Event::Frame { received, .. } = &event {
            self.stalls.working(|| *received);
            self.stalls.read(*received);
        }
        self.stalls.working(|| io.now());
        self.host.place_mut().begin_step();
        match event {
            Event::Woken => self.take_messages(io),
            Event::Written { operation, result, completed } => {
                let completion = Completion { operation, result, completed };
                let on_time = match &mut self.slow_disk {
                    None => Some(completion),
                    Some(slow) => slow.hold(completion),
                };
                on_time.into_iter().for_each(|completion| self.write_done(io, completion));
            }
            Event::Deadline => {
                let now = io.now();
                while let Some(late) = self.slow_disk.as_mut().and_then(|slow| slow.due(now)) {
                    self.write_done(io, late);
                }
                // If logs are written inline, on this thread, the periodic sync for `flush.ms`
                // blocks in this call.
                self.set_writing(true);
                self.host.on_event(io, Event::Deadline);
                self.set_writing(false);
            }
            event => self.host.on_event(io, event),
        }
    }

    fn frame_placer(&self) -> Option<FramePlacer> {
        self.host.place().frame_placer()
    }

    fn on_placed_frame(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        self.stalls.working(|| received);
        self.stalls.read(received);
        self.host.place_mut().begin_step();
        self.host.on_frame(io, connection, frame, received);
    }

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        self.stalls.working(|| io.now());
        // Wake the other shards now, because `on_batch_end` starts disk writes, which may block
        // this thread.
        self.host.place_mut().peers.wake();
        self.set_writing(true);
        self.host.place_mut().begin_step();
        self.host.on_batch_end(io);
        self.host.place_mut().peers.wake();
        // Submitting a write can block, so it is submitted here. Inside the engine's wait for
        // events, the blocked time would be mistaken for idle time.
        io.submit_now();
        self.set_writing(false);
        self.host.place_mut().end_steps();
        let mut now = io.now();
        if let Some(publisher) = &mut self.publisher
            && publisher.due() <= now
        {
            publisher.publish(now, self.host.tally());
            now = io.now();
        }
        self.stalls.iteration_ended(now);
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        let publisher = self.publisher.as_ref().map(Publisher::due);
        let slow_disk = self.slow_disk.as_ref().and_then(SlowDisk::deadline);
        let storage = self.host.place().storage.deadline();
        MonotonicTime::earliest([self.host.deadline(), storage, publisher, slow_disk])
    }

    fn is_finished(&self) -> bool {
        self.host.is_finished()
    }
}
