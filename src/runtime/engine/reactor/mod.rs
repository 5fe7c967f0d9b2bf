//! The event loop of the `uring` and `epoll` engines: connections, files, helper threads and the
//! order of events. A [`Backend`] starts operations and waits for the kernel.
//!
//! Hot path: one wait per batch of events and one send per connection; no lock and no allocation.

mod connections;
mod files;
mod listener;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

use bytes::{Bytes, BytesMut};

pub(super) use self::connections::{Connection, READ_ON_BYTES_MAX, slot_of};
use self::files::Files;
use self::listener::Listener;
use super::helper_pool::HelperPool;
use super::tls::Tls;
use super::{
    App, CloseReason, ConnectionId, DIRECT_ALIGNMENT_BYTES, EngineError, Event, FileId,
    FramePlacer, Io, Limits, OperationId, Route, Waker, Write, helper, socket,
};
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::clock;

/// An event, or a frame that was received directly into the app's memory, that waits to be passed
/// to the app.
pub(super) enum Delivery {
    Event(Event),
    /// The arguments of [`App::on_placed_frame`].
    Placed(ConnectionId, Bytes, MonotonicTime),
}

/// The kernel interface behind a [`Reactor`]: io_uring or epoll.
///
/// Each method starts an operation, and [`Backend::reap`] later passes its result to the reactor
/// method that its comment names. An `i32` result is a count, a descriptor or a negated errno.
pub(super) trait Backend: Sized {
    /// The engine's name in errors.
    const NAME: &'static str;
    /// Whether a closed connection must be kept until its operations have completed.
    const BORROWS_CONNECTIONS: bool;

    /// Prepares a new listener for [`Backend::accept`].
    fn add_listener(&mut self, listener: &OwnedFd) -> io::Result<()>;
    /// Starts accepting a connection. The result goes to [`Reactor::accepted`].
    fn accept(&mut self, listener: RawFd);
    /// Starts connecting to `address`. The result goes to [`Reactor::connected`].
    fn connect(&mut self, connection: &Connection, address: SocketAddr);
    /// Starts receiving into [`Connection::spare`]. The result goes to [`Reactor::received`].
    fn receive(&mut self, connection: &mut Connection);
    /// Waits for a socket that refused a send to have room again, and then calls
    /// [`Reactor::writable`].
    fn await_writable(&mut self, connection: &Connection);
    /// Starts a write with [`Route::Async`]. The result goes to [`Reactor::write_done`].
    fn write(reactor: &mut Reactor<Self>, fd: RawFd, write: Write, more: Vec<Bytes>);
    /// Starts a file read. The result goes to [`Reactor::read_done`].
    fn read(reactor: &mut Reactor<Self>, read: Read);
    /// Hands queued operations to the kernel without waiting.
    fn submit(&mut self);
    /// Sleeps until a result is available, `waker` is woken or `deadline` passes. May return early.
    fn wait(&mut self, waker: &Waker, deadline: Option<MonotonicTime>) -> Result<(), EngineError>;
    /// Delivers the results that are available.
    fn reap(reactor: &mut Reactor<Self>, now: MonotonicTime);
}

/// A positioned read with its buffer. `fd` stays open until [`Reactor::read_done`].
pub(super) struct Read {
    operation: OperationId,
    file: FileId,
    pub(super) fd: RawFd,
    pub(super) position: u64,
    pub(super) is_direct: bool,
    /// The buffer to read into. Its length is that of the read, and it is aligned if the file uses
    /// O_DIRECT.
    pub(super) buffer: BytesMut,
}

fn read_buffer(length: usize, is_direct: bool) -> BytesMut {
    if !is_direct {
        return BytesMut::zeroed(length);
    }
    let mut buffer = BytesMut::zeroed(length + DIRECT_ALIGNMENT_BYTES);
    let pad = buffer.as_ptr().align_offset(DIRECT_ALIGNMENT_BYTES);
    buffer.truncate(pad + length);
    buffer.split_off(pad)
}

pub(super) struct Reactor<B> {
    /// The kernel interface. This field comes first so that it is dropped before the descriptors
    /// that it uses.
    pub(super) backend: B,
    limits: Limits,
    listeners: Vec<Listener>,
    connections: Vec<Option<Connection>>,
    connections_opened: u64,
    /// The connections with outgoing frames that are sent once the current batch of events has been
    /// handled.
    deferred_sends: Vec<ConnectionId>,
    /// The connections whose next receive starts only after the current batch of events. By then
    /// the app has dropped their received frames, so the read buffer can be reused.
    deferred_receives: Vec<ConnectionId>,
    tls: Option<Tls>,
    placer: Option<FramePlacer>,
    /// The size in bytes of the largest frame accepted on connections that this side opens.
    response_bytes_max: usize,
    /// The helper threads. This field must precede `files`, since fields are dropped in order:
    /// dropping the pool waits for its writes, whose descriptors must stay open until then.
    helper: Option<HelperPool>,
    helper_completions: Vec<helper::Completion>,
    files: Files,
    pub(super) events: VecDeque<Delivery>,
    waker: Waker,
    /// Listeners whose last accept failed for want of resources.
    accepts_paused: Vec<RawFd>,
    housekeeping_at: Option<MonotonicTime>,
}

impl<B: Backend> Reactor<B> {
    pub(super) fn new(backend: B, limits: Limits) -> Result<Reactor<B>, EngineError> {
        let failed = |source| EngineError::Io { engine: B::NAME, operation: "eventfd", source };
        let waker = Waker::new().map_err(failed)?.with_state();
        Ok(Reactor {
            backend,
            limits,
            listeners: Vec::new(),
            connections: Vec::new(),
            connections_opened: 0,
            deferred_sends: Vec::new(),
            deferred_receives: Vec::new(),
            tls: None,
            placer: None,
            response_bytes_max: limits.frame_bytes_max,
            files: Files::default(),
            events: VecDeque::with_capacity(256),
            waker,
            helper: None,
            helper_completions: Vec::new(),
            accepts_paused: Vec::new(),
            housekeeping_at: None,
        })
    }

    /// Delivers events to `app` until it is finished.
    pub(super) fn host<A: App + ?Sized>(&mut self, app: &mut A) -> Result<(), EngineError> {
        self.placer = app.frame_placer();
        app.start(self);
        loop {
            while let Some(delivery) = self.events.pop_front() {
                match delivery {
                    Delivery::Event(event) => app.on_event(self, event),
                    Delivery::Placed(id, frame, at) => app.on_placed_frame(self, id, frame, at),
                }
            }
            self.flush_deferred();
            app.on_batch_end(self);
            self.flush_deferred();
            if !self.events.is_empty() {
                continue;
            }
            if app.is_finished() {
                return Ok(());
            }
            self.turn(app.deadline())?;
        }
    }

    /// Submits what is queued, sleeps until something happens or `deadline`, and turns completions
    /// into events.
    pub(super) fn turn(&mut self, deadline: Option<MonotonicTime>) -> Result<(), EngineError> {
        debug_assert!(self.events.is_empty(), "the loop sleeps only once every event is delivered");
        debug_assert!(
            self.deferred_sends.is_empty(),
            "no frame is held back while the loop sleeps"
        );
        let wake_at = match (deadline, self.housekeeping_at) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        while let Some(connection) = self.deferred_receives.pop() {
            self.receive_next(connection);
        }
        self.backend.wait(&self.waker, wake_at)?;
        let is_woken = self.waker.end_sleep();
        let now = clock::now();
        B::reap(self, now);
        if is_woken {
            self.woken();
        }
        if deadline.is_some_and(|at| at <= now) {
            self.tell(Event::Deadline);
        }
        if self.housekeeping_at.is_some_and(|at| at <= now) {
            self.housekeeping_at = None;
            for listener in std::mem::take(&mut self.accepts_paused) {
                self.backend.accept(listener);
            }
            self.close_idle(now);
        }
        Ok(())
    }

    fn tell(&mut self, event: Event) {
        self.events.push_back(Delivery::Event(event));
    }

    fn wake_for_housekeeping(&mut self, at: MonotonicTime) {
        self.housekeeping_at = Some(self.housekeeping_at.map_or(at, |known| known.min(at)));
    }

    pub(super) fn write_done(&mut self, write: &Write, result: io::Result<()>, now: MonotonicTime) {
        self.files.release(write.file);
        self.written(write.operation, result, now);
    }

    pub(super) fn read_done(&mut self, read: Read, result: io::Result<usize>) {
        let Read { operation, file, mut buffer, .. } = read;
        self.files.release(file);
        let result = result.map(|length| {
            buffer.truncate(length);
            buffer
        });
        self.tell(Event::Read { operation, result });
    }

    pub(super) fn write_on_helper(&mut self, fd: RawFd, write: Write, more: Vec<Bytes>) {
        let helper = match self.helper.take() {
            Some(helper) => Ok(helper),
            None => HelperPool::start(self.waker.clone()),
        };
        match helper {
            Ok(helper) => self.helper.insert(helper).submit(write, more, fd),
            Err(error) => self.write_done(&write, Err(error), clock::now()),
        }
    }

    fn written(&mut self, operation: OperationId, result: io::Result<()>, now: MonotonicTime) {
        self.tell(Event::Written { operation, result, completed: now });
    }

    #[inline(never)]
    fn woken(&mut self) {
        let mut done = std::mem::take(&mut self.helper_completions);
        if let Some(helper) = &mut self.helper {
            helper.drain(&mut done);
        }
        for completion in done.drain(..) {
            self.files.release(completion.file);
            self.written(completion.operation, completion.result, completion.completed);
        }
        self.helper_completions = done;
        while let Some(socket) = self.listeners.iter().find_map(Listener::take_dealt) {
            self.adopt(socket, clock::now());
        }
        self.tell(Event::Woken);
    }

    pub(super) fn close_connections(&mut self) {
        for slot in 0..self.connections.len() {
            if let Some(connection) = &self.connections[slot] {
                let id = connection.id;
                self.finish_connection(id, CloseReason::Orderly);
            }
        }
    }
}

impl<B: Backend> Io for Reactor<B> {
    fn now(&self) -> MonotonicTime {
        clock::now()
    }

    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        let (listener, bound) = socket::listener(address)?;
        self.backend.add_listener(&listener)?;
        self.backend.accept(listener.as_raw_fd());
        self.listeners.push(Listener::new(listener, bound, self.waker.clone()));
        Ok(bound)
    }

    fn connect(&mut self, address: SocketAddr) -> ConnectionId {
        self.open_to(address, clock::now())
    }

    fn encrypt(&mut self, tls: Tls) {
        self.tls = Some(tls);
    }

    fn limit_responses(&mut self, frame_bytes_max: usize) {
        self.response_bytes_max = frame_bytes_max;
    }

    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        self.send_frame(connection, head, payload);
    }

    fn limit_send_buffer(&mut self, connection: ConnectionId, bytes: usize) -> std::io::Result<()> {
        self.open_connection(connection)
            .map_or(Ok(()), |open| super::socket::set_send_buffer(&open.socket, bytes))
    }

    fn limit_receive_buffer(
        &mut self,
        connection: ConnectionId,
        bytes: usize,
    ) -> std::io::Result<()> {
        self.open_connection(connection)
            .map_or(Ok(()), |open| super::socket::set_receive_buffer(&open.socket, bytes))
    }

    fn unsent_bytes(&self, connection: ConnectionId) -> usize {
        match self.connections.get(slot_of(connection)) {
            Some(Some(open)) if open.id == connection && !open.is_deferred => open.queue.bytes(),
            _ => 0,
        }
    }

    fn pause_reading(&mut self, connection: ConnectionId, paused: bool) {
        let now = clock::now();
        let Some(open) = self.open_connection(connection) else { return };
        open.is_paused = paused;
        open.last_progress = now;
        if !paused {
            self.receive_next(connection);
        }
    }

    fn close(&mut self, connection: ConnectionId) {
        let idle_max = self.limits.half_frame_idle_max;
        self.flush(connection);
        let Some(open) = self.open_connection(connection) else { return };
        open.closes_when_sent = true;
        if open.queue.is_empty() {
            self.finish_connection(connection, CloseReason::Orderly);
        } else {
            self.wake_for_housekeeping(clock::now().plus(idle_max));
        }
    }

    fn register_file(&mut self, file: OwnedFd, direct: bool) -> FileId {
        self.files.register(file, direct)
    }

    fn close_file(&mut self, file: FileId) {
        self.files.close(file);
    }

    fn submit_write(&mut self, write: Write) -> Option<io::Result<()>> {
        self.submit_vectored(write, Vec::new())
    }

    fn submit_vectored(&mut self, write: Write, more: Vec<Bytes>) -> Option<io::Result<()>> {
        let Some((fd, is_direct)) = self.files.acquire(write.file) else {
            let error = Err(io::Error::from_raw_os_error(libc::EBADF));
            if write.route == Route::Inline {
                return Some(error);
            }
            self.written(write.operation, error, clock::now());
            return None;
        };
        if write.blocks(is_direct) {
            self.flush_deferred();
        }
        match write.route {
            Route::Inline => {
                let result = helper::perform_vectored(&write, &more, fd);
                self.files.release(write.file);
                return Some(result);
            }
            Route::Helper => self.write_on_helper(fd, write, more),
            Route::Async => B::write(self, fd, write, more),
        }
        None
    }

    fn submit_now(&mut self) {
        self.flush_deferred();
        self.backend.submit();
    }

    fn submit_read(&mut self, operation: OperationId, file: FileId, position: u64, length: usize) {
        let Some((fd, is_direct)) = self.files.acquire(file) else {
            let result = Err(io::Error::from_raw_os_error(libc::EBADF));
            self.tell(Event::Read { operation, result });
            return;
        };
        let buffer = read_buffer(length, is_direct);
        B::read(self, Read { operation, file, fd, position, is_direct, buffer });
    }

    fn waker(&self) -> Waker {
        self.waker.clone()
    }
}
