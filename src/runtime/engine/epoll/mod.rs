//! The `epoll` engine, for hosts that deny io_uring and as a baseline for it. Sockets are polled
//! through mio, and threads make the disk calls that `uring` hands to the kernel.
//!
//! Readiness is edge-triggered, so a socket counts as readable until a read has emptied it. Each
//! connection is read at most once per batch of events, which keeps a fast peer from starving
//! others. Only while large frames go directly into the app's memory is it read again, up to a
//! limit in bytes.

mod readers;
mod timer;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use std::{io, ptr};

use bytes::Bytes;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use self::readers::Readers;
use self::timer::Timer;
use super::helper::retried;
use super::reactor::{Backend, Connection, Reactor, Read, slot_of};
use super::{
    App, CloseReason, ConnectionId, EngineError, Io, Limits, LoopOptions, SPIN_MAX, Waker, Write,
    affinity, socket,
};
use crate::kafka::types::{Idle, MonotonicTime};
use crate::runtime::measure::clock;

/// The most events that one call of `epoll_wait` returns. Any others are left for the next call.
const EVENTS_MAX: usize = 256;

// A connection's token is its id, which is always greater than these three reserved tokens.
const WAKER: Token = Token(0);
const TIMER: Token = Token(1);
const LISTENERS: Token = Token(2);

/// Runs `app` on the calling thread until it is finished, and returns it.
pub(super) fn run<A: App>(
    mut app: A,
    limits: Limits,
    options: LoopOptions,
) -> Result<A, EngineError> {
    host(&mut app, limits, options).map(|()| app)
}

/// Runs the event loop. The function is not generic, so that the loop is compiled only once for all
/// apps.
fn host(app: &mut dyn App, limits: Limits, options: LoopOptions) -> Result<(), EngineError> {
    if let Some(cpu) = options.cpu {
        affinity::pin_to(cpu).map_err(failed("sched_setaffinity"))?;
    }
    // Dropping the reactor waits for the disk operations in flight.
    let mut reactor = Reactor::new(Epoll::new(options.idle)?, limits)?;
    let epoll = &reactor.backend;
    for (fd, token) in [(reactor.waker().as_raw_fd(), WAKER), (epoll.timer.as_raw_fd(), TIMER)] {
        epoll.register(fd, token, Interest::READABLE).map_err(failed("epoll_ctl"))?;
    }
    let ended = catch_unwind(AssertUnwindSafe(|| reactor.host(app)));
    reactor.close_connections();
    ended.unwrap_or_else(|panic| Err(EngineError::panicked(Epoll::NAME, &*panic)))
}

fn failed(operation: &'static str) -> impl Fn(io::Error) -> EngineError {
    move |source| EngineError::Io { engine: Epoll::NAME, operation, source }
}

/// A socket operation that has not been carried out yet.
enum Operation {
    Accept(RawFd),
    Connect(ConnectionId),
    Receive(ConnectionId),
    Send(ConnectionId),
    Fail(ConnectionId, io::Error),
}

/// A connection's readiness, and the operations that wait for it.
#[derive(Default)]
struct Socket {
    /// The latest connection in this slot.
    connection: Option<ConnectionId>,
    is_readable: bool,
    /// Whether an error or the end of the stream follows the unread data. No further epoll event
    /// will announce it.
    has_ended: bool,
    on_readable: Option<Operation>,
    on_writable: Option<Operation>,
}

struct Epoll {
    poll: Poll,
    events: Events,
    timer: Timer,
    idle: Idle,
    /// The state of each socket, indexed by its connection's slot.
    sockets: Vec<Socket>,
    /// The listeners whose backlog was empty, and which wait for the next epoll event.
    waiting_listeners: Vec<RawFd>,
    ready: VecDeque<Operation>,
    readers: Readers,
}

impl Epoll {
    fn new(idle: Idle) -> Result<Epoll, EngineError> {
        Ok(Epoll {
            poll: Poll::new().map_err(failed("epoll_create"))?,
            events: Events::with_capacity(EVENTS_MAX),
            timer: Timer::new().map_err(failed("timerfd_create"))?,
            idle,
            sockets: Vec::new(),
            waiting_listeners: Vec::new(),
            ready: VecDeque::with_capacity(EVENTS_MAX),
            readers: Readers::new(),
        })
    }

    /// Registers `fd` with epoll. The registration ends when `fd` is closed.
    fn register(&self, fd: RawFd, token: Token, interest: Interest) -> io::Result<()> {
        self.poll.registry().register(&mut SourceFd(&fd), token, interest)
    }

    /// Returns the readiness state of `connection`, registering its socket with epoll on first use.
    fn socket(&mut self, connection: &Connection) -> &mut Socket {
        let (id, slot) = (connection.id, slot_of(connection.id));
        if self.sockets.len() <= slot {
            self.sockets.resize_with(slot + 1, Socket::default);
        }
        if self.sockets[slot].connection != Some(id) {
            self.sockets[slot] = Socket { connection: Some(id), ..Socket::default() };
            let (fd, token) = (connection.socket.as_raw_fd(), Token(id.0 as usize));
            if let Err(error) = self.register(fd, token, Interest::READABLE | Interest::WRITABLE) {
                self.ready.push_back(Operation::Fail(id, error));
            }
        }
        &mut self.sockets[slot]
    }

    /// Takes the kernel's events, and queues the operations that waited for them.
    fn poll(&mut self, timeout: Option<Duration>) -> Result<(), EngineError> {
        match self.poll.poll(&mut self.events, timeout) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            polled => polled.map_err(failed("epoll_wait"))?,
        }
        for event in &self.events {
            match event.token() {
                // Every write to an eventfd is an edge, so it need not be read.
                WAKER => {}
                TIMER => self.timer.expired(),
                LISTENERS => {
                    self.ready.extend(self.waiting_listeners.drain(..).map(Operation::Accept))
                }
                Token(id) => {
                    let id = ConnectionId(id as u64);
                    let socket = &mut self.sockets[slot_of(id)];
                    // Ignore events of an earlier connection in this slot. They can still arrive,
                    // because a forked child keeps a closed socket registered with epoll until it
                    // calls exec.
                    if socket.connection != Some(id) {
                        continue;
                    }
                    socket.has_ended |= event.is_read_closed() || event.is_error();
                    if event.is_readable() || socket.has_ended {
                        socket.is_readable = true;
                        self.ready.extend(socket.on_readable.take());
                    }
                    if event.is_writable() || event.is_write_closed() || event.is_error() {
                        self.ready.extend(socket.on_writable.take());
                    }
                }
            }
        }
        Ok(())
    }
}

impl Backend for Epoll {
    const NAME: &'static str = "epoll";
    const BORROWS_CONNECTIONS: bool = false;

    fn add_listener(&mut self, listener: &OwnedFd) -> io::Result<()> {
        rustix::io::ioctl_fionbio(listener, true)?;
        self.register(listener.as_raw_fd(), LISTENERS, Interest::READABLE)
    }

    fn accept(&mut self, listener: RawFd) {
        self.ready.push_back(Operation::Accept(listener));
    }

    fn connect(&mut self, connection: &Connection, address: SocketAddr) {
        match socket::start_connect(&connection.socket, address) {
            Ok(()) => self.socket(connection).on_writable = Some(Operation::Connect(connection.id)),
            Err(error) => self.ready.push_back(Operation::Fail(connection.id, error)),
        }
    }

    fn receive(&mut self, connection: &mut Connection) {
        let (socket, receive) = (self.socket(connection), Operation::Receive(connection.id));
        debug_assert!(socket.on_readable.is_none(), "a connection has one receive at a time");
        if socket.is_readable {
            self.ready.push_back(receive);
        } else {
            socket.on_readable = Some(receive);
        }
    }

    fn await_writable(&mut self, connection: &Connection) {
        let socket = self.socket(connection);
        debug_assert!(socket.on_writable.is_none(), "one operation at a time waits for room");
        socket.on_writable = Some(Operation::Send(connection.id));
    }

    fn write(reactor: &mut Reactor<Epoll>, fd: RawFd, write: Write, more: Vec<Bytes>) {
        reactor.write_on_helper(fd, write, more);
    }

    fn read(reactor: &mut Reactor<Epoll>, read: Read) {
        let waker = reactor.waker();
        match reactor.backend.readers.reserve(waker) {
            Ok(()) => reactor.backend.readers.submit(read),
            Err(error) => reactor.read_done(read, Err(error)),
        }
    }

    fn submit(&mut self) {}

    fn wait(&mut self, waker: &Waker, deadline: Option<MonotonicTime>) -> Result<(), EngineError> {
        let now = clock::now();
        if !self.ready.is_empty() || deadline.is_some_and(|at| at <= now) || !waker.prepare_sleep()
        {
            return self.poll(Some(Duration::ZERO));
        }
        if let Some(deadline) = deadline {
            self.timer.expire_by(deadline, now).map_err(failed("timerfd_settime"))?;
        }
        while self.idle == Idle::Spin && clock::now() < now.plus(SPIN_MAX) {
            self.poll(Some(Duration::ZERO))?;
            if !self.events.is_empty() {
                return Ok(());
            }
        }
        self.poll(None)
    }

    fn reap(reactor: &mut Reactor<Epoll>, now: MonotonicTime) {
        // Perform only the operations that are ready now. Those that become ready while these run
        // wait for the next batch of events.
        for _ in 0..reactor.backend.ready.len() {
            if let Some(operation) = reactor.backend.ready.pop_front() {
                reactor.perform(operation, now);
            }
        }
        while let Some((read, result)) = reactor.backend.readers.next_done() {
            reactor.read_done(read, result);
        }
    }
}

impl Reactor<Epoll> {
    fn perform(&mut self, operation: Operation, now: MonotonicTime) {
        match operation {
            Operation::Accept(listener) => {
                // SAFETY: accept4(2) is given no address to fill.
                let result = encoded(retried(|| unsafe {
                    libc::accept4(listener, ptr::null_mut(), ptr::null_mut(), libc::SOCK_CLOEXEC)
                        as isize
                }));
                match -result {
                    libc::EAGAIN => self.backend.waiting_listeners.push(listener),
                    _ => self.accepted(listener, result, now),
                }
            }
            Operation::Connect(id) => {
                let Some(connection) = self.open_connection(id) else { return };
                let result = encoded(socket::take_error(&connection.socket).map(|()| 0));
                self.connected(id, result, now);
            }
            Operation::Receive(id) => {
                let Some(connection) = self.open_connection(id) else { return };
                let (fd, (spare, room)) = (connection.socket.as_raw_fd(), connection.spare());
                // SAFETY: `spare` points to `room` bytes of the connection, which outlives the call.
                let result =
                    retried(|| unsafe { libc::recv(fd, spare.cast(), room, libc::MSG_DONTWAIT) });
                let socket = &mut self.backend.sockets[slot_of(id)];
                socket.is_readable =
                    matches!(result, Ok(length) if length == room || socket.has_ended);
                // The clock is read again, because the read may have returned bytes that were sent
                // after `now`.
                self.received(id, encoded(result), clock::now());
            }
            Operation::Send(id) => self.writable(id, now),
            Operation::Fail(id, error) => self.finish_connection(id, CloseReason::Error(error)),
        }
    }
}

/// Converts a system call's result to io_uring's convention, which the reactor expects: a count, or
/// a negated errno.
fn encoded(result: io::Result<usize>) -> i32 {
    result.map_or_else(|error| -error.raw_os_error().unwrap_or(libc::EIO), |count| count as i32)
}
