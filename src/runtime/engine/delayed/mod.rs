//! Emulates network delay by wrapping an app. Neither the app nor the engine is aware of the delay.
//!
//! The side that opens a connection holds back the frames of both directions, each for half the
//! round trip that [`delay::link_to`] gives for the address. Nothing is copied, and the peer needs
//! to know nothing. Connecting takes half a round trip. A process without delayed links runs its
//! apps unwrapped.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::tls::Tls;
use super::{
    App, ConnectionId, EngineError, Event, FileId, Io, Limits, LoopOptions, OperationId, Waker,
    Write,
};
use crate::kafka::types::{Engine, MonotonicTime};
use crate::runtime::measure::delay::{self, Hold, Link, Window};

/// The most outbound bytes that one connection may have held back before further ones count as
/// unsent.
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;

/// Runs `app` like [`super::run_client`], with this process's emulated network delays.
pub(crate) fn run_client<A: App>(
    app: A,
    limits: Limits,
    options: LoopOptions,
) -> Result<A, EngineError> {
    match delay::is_active() {
        true => super::run_client(Delayed::new(app), limits, options).map(|delayed| delayed.app),
        false => super::run_client(app, limits, options),
    }
}

/// Runs `app` like [`super::run`], with this process's emulated network delays.
pub(crate) fn run<A: App>(
    engine: Engine,
    app: A,
    limits: Limits,
    options: LoopOptions,
) -> Result<A, EngineError> {
    match delay::is_active() {
        true => super::run(engine, Delayed::new(app), limits, options).map(|delayed| delayed.app),
        false => super::run(engine, app, limits, options),
    }
}

struct Delayed<A> {
    app: A,
    network: Network,
    /// Whether the app has finished while its last frames are still held back.
    is_draining: bool,
}

#[derive(Default)]
struct Network {
    /// The held-back frames and events of each peer that has an emulated delay.
    paths: Vec<Path>,
    /// The connections that have a delay. Others are not tracked.
    connections: BTreeMap<ConnectionId, Connection>,
    /// The pieces of the frame that is being sent.
    scratch: Vec<Bytes>,
}

struct Connection {
    path: usize,
    outbound_bytes: usize,
    /// Whether the app has closed the connection, and so must get no more of its frames.
    is_closed: bool,
}

/// The frames and events held back for one peer. Each direction is first in, first out, so jitter
/// does not reorder frames.
struct Path {
    link: Arc<Link>,
    outbound: VecDeque<(Hold, ConnectionId, Outbound)>,
    /// Head and payload of each frame in `outbound`.
    pieces: VecDeque<Bytes>,
    inbound: VecDeque<(Hold, Event)>,
    /// Limits the inbound frames. Only links between brokers have a limit, and a shard has one
    /// connection on each of them.
    window: Window,
}

#[derive(Clone, Copy)]
enum Outbound {
    Frame { pieces: usize },
    Close,
}

impl Network {
    fn opened(&mut self, connection: ConnectionId, link: Arc<Link>) {
        let known = self.paths.iter().position(|path| Arc::ptr_eq(&path.link, &link));
        let path = known.unwrap_or(self.paths.len());
        if known.is_none() {
            let (outbound, pieces, inbound, window) = Default::default();
            self.paths.push(Path { link, outbound, pieces, inbound, window });
        }
        self.connections
            .insert(connection, Connection { path, outbound_bytes: 0, is_closed: false });
    }

    /// Holds `event` back if it belongs to a delayed connection. Otherwise returns it for immediate
    /// delivery.
    fn hold(&mut self, io: &dyn Io, event: Event) -> Option<Event> {
        let (Event::Frame { connection, .. }
        | Event::Connected { connection }
        | Event::Closed { connection, .. }) = event
        else {
            return Some(event);
        };
        let Some(known) = self.connections.get(&connection) else { return Some(event) };
        let path = &mut self.paths[known.path];
        let (since, bytes) = match &event {
            Event::Frame { received, frame, .. } => (*received, frame.len()),
            _ => (io.now(), 0),
        };
        let hold = path.link.depart_through(&mut path.window, bytes, since, Duration::ZERO);
        path.inbound.push_back((hold, event));
        None
    }

    fn send_due(&mut self, io: &mut dyn Io) {
        let mut has_sent = false;
        for path in &mut self.paths {
            while let Some(&(hold, connection, outbound)) = path.outbound.front() {
                let now = io.now();
                if hold.until > now {
                    break;
                }
                path.link.arrive(hold, now);
                has_sent = true;
                match outbound {
                    Outbound::Close => io.close(connection),
                    Outbound::Frame { pieces } => {
                        let head = path.pieces.pop_front().unwrap_or_default();
                        self.scratch.extend(path.pieces.drain(..pieces));
                        if let Some(known) = self.connections.get_mut(&connection) {
                            known.outbound_bytes -= frame_bytes(&head, &self.scratch);
                        }
                        io.send(connection, head, &self.scratch);
                        self.scratch.clear();
                    }
                }
                path.outbound.pop_front();
            }
        }
        if has_sent {
            io.submit_now();
        }
    }

    /// Removes and returns the next inbound event of path `index` whose delay has passed. A frame's
    /// receive time is set to now.
    fn take_due(&mut self, index: usize, io: &dyn Io) -> Option<Event> {
        let path = &mut self.paths[index];
        loop {
            let (until, now) = (path.inbound.front()?.0.until, io.now());
            if until > now {
                return None;
            }
            let (hold, mut event) = path.inbound.pop_front()?;
            path.link.arrive(hold, now);
            let is_closed =
                |id: &ConnectionId| self.connections.get(id).is_none_or(|known| known.is_closed);
            match &mut event {
                Event::Frame { connection, .. } | Event::Connected { connection }
                    if is_closed(connection) =>
                {
                    continue;
                }
                Event::Frame { received, .. } => *received = now,
                Event::Closed { connection, .. } => {
                    self.connections.remove(connection);
                }
                _ => {}
            }
            return Some(event);
        }
    }
}

fn frame_bytes(head: &Bytes, payload: &[Bytes]) -> usize {
    head.len() + payload.iter().map(Bytes::len).sum::<usize>()
}

impl<A> Delayed<A> {
    fn new(app: A) -> Delayed<A> {
        Delayed { app, network: Network::default(), is_draining: false }
    }

    fn has_outbound(&self) -> bool {
        self.network.paths.iter().any(|path| !path.outbound.is_empty())
    }
}

impl<A: App> App for Delayed<A> {
    fn start(&mut self, io: &mut dyn Io) {
        self.app.start(&mut DelayedIo { io, network: &mut self.network });
    }

    fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        let is_own_deadline =
            matches!(event, Event::Deadline) && self.app.deadline().is_none_or(|at| at > io.now());
        if self.is_draining || is_own_deadline {
            return;
        }
        if let Some(event) = self.network.hold(io, event) {
            self.app.on_event(&mut DelayedIo { io, network: &mut self.network }, event);
        }
    }

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        self.network.send_due(io);
        if self.is_draining {
            return;
        }
        for index in 0..self.network.paths.len() {
            while let Some(event) = self.network.take_due(index, io) {
                self.app.on_event(&mut DelayedIo { io, network: &mut self.network }, event);
            }
        }
        self.app.on_batch_end(&mut DelayedIo { io, network: &mut self.network });
        self.is_draining = self.has_outbound() && self.app.is_finished();
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        let paths = self.network.paths.iter();
        let outbound = paths.clone().filter_map(|path| Some(path.outbound.front()?.0.until));
        if self.is_draining {
            return outbound.min();
        }
        let inbound = paths.filter_map(|path| Some(path.inbound.front()?.0.until));
        outbound.chain(inbound).chain(self.app.deadline()).min()
    }

    fn is_finished(&self) -> bool {
        !self.has_outbound() && self.app.is_finished()
    }
}

/// The engine's `Io` as the wrapped app sees it, which holds back frames on delayed connections.
struct DelayedIo<'a> {
    io: &'a mut dyn Io,
    network: &'a mut Network,
}

impl Io for DelayedIo<'_> {
    fn connect(&mut self, address: SocketAddr) -> ConnectionId {
        let connection = self.io.connect(address);
        if let Some(link) = delay::link_to(address) {
            self.network.opened(connection, link);
        }
        connection
    }

    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        let Some(known) = self.network.connections.get_mut(&connection) else {
            return self.io.send(connection, head, payload);
        };
        known.outbound_bytes += frame_bytes(&head, payload);
        let path = &mut self.network.paths[known.path];
        let hold = path.link.depart(self.io.now(), Duration::ZERO);
        path.outbound.push_back((hold, connection, Outbound::Frame { pieces: payload.len() }));
        path.pieces.push_back(head);
        path.pieces.extend(payload.iter().cloned());
    }

    fn limit_send_buffer(&mut self, connection: ConnectionId, bytes: usize) -> std::io::Result<()> {
        self.io.limit_send_buffer(connection, bytes)
    }

    fn limit_receive_buffer(
        &mut self,
        connection: ConnectionId,
        bytes: usize,
    ) -> std::io::Result<()> {
        self.io.limit_receive_buffer(connection, bytes)
    }

    fn unsent_bytes(&self, connection: ConnectionId) -> usize {
        let outbound =
            self.network.connections.get(&connection).map_or(0, |known| known.outbound_bytes);
        outbound.saturating_sub(IN_FLIGHT_BYTES_MAX) + self.io.unsent_bytes(connection)
    }

    fn close(&mut self, connection: ConnectionId) {
        let Some(known) = self.network.connections.get_mut(&connection) else {
            return self.io.close(connection);
        };
        known.is_closed = true;
        let path = &mut self.network.paths[known.path];
        let hold = path.link.depart(self.io.now(), Duration::ZERO);
        path.outbound.push_back((hold, connection, Outbound::Close));
    }

    fn now(&self) -> MonotonicTime {
        self.io.now()
    }

    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        self.io.listen(address)
    }

    fn encrypt(&mut self, tls: Tls) {
        self.io.encrypt(tls);
    }

    fn limit_responses(&mut self, frame_bytes_max: usize) {
        self.io.limit_responses(frame_bytes_max);
    }

    fn pause_reading(&mut self, connection: ConnectionId, paused: bool) {
        self.io.pause_reading(connection, paused);
    }

    fn register_file(&mut self, file: OwnedFd, direct: bool) -> FileId {
        self.io.register_file(file, direct)
    }

    fn close_file(&mut self, file: FileId) {
        self.io.close_file(file);
    }

    fn submit_write(&mut self, write: Write) -> Option<io::Result<()>> {
        self.io.submit_write(write)
    }

    fn submit_now(&mut self) {
        self.io.submit_now();
    }

    fn submit_read(&mut self, operation: OperationId, file: FileId, position: u64, length: usize) {
        self.io.submit_read(operation, file, position, length);
    }

    fn waker(&self) -> Waker {
        self.io.waker()
    }
}

#[cfg(test)]
mod tests;
