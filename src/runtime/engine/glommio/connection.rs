//! One TCP connection on glommio: accepting, connecting, a task that reads, and a task that writes.
//!
//! The frames of a batch of events are sent directly on the socket. Only the bytes that the socket
//! does not accept wait for the writing task, which is started when that first happens. Both tasks
//! share one glommio stream.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ::glommio::net::{Preallocated, TcpListener, TcpStream};
use ::glommio::timer::Timer;
use bytes::Bytes;
use futures_io::{AsyncBufRead, AsyncWrite};

use super::super::framing::{FrameReader, SendQueue};
use super::super::tls::{Session, Tls, TlsError};
use super::super::{CloseReason, ConnectionId, DEFERRED_BYTES_MAX, Event, peers, socket};
use super::file::io_error;
use super::shard::Shard;
use crate::runtime::measure::clock;

/// The most bytes that one read takes from a socket. The value is well above a 64 KiB segment with
/// its framing, because after a read that fills its buffer, the task pauses to let glommio poll its
/// io_uring rings.
const READ_BYTES_MAX: usize = 256 * 1024;
/// The most buffers passed to one `sendmsg`. Any further queued buffers take another call.
const SEND_PIECES_MAX: usize = 64;
/// The duration of a timer that is awaited only to make glommio poll its rings. glommio checks
/// timers after each such pass, and by then this one has expired.
const RING_PASS: Duration = Duration::from_micros(1);
/// The pause after a failed accept. If the process is out of descriptors, an immediate retry would
/// fail again.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

pub(super) struct Connection {
    pub(super) id: ConnectionId,
    frame_bytes_max: usize,
    /// A second descriptor of the socket, for system calls that glommio does not offer. Set once
    /// the connection is established.
    socket: OnceCell<OwnedFd>,
    /// glommio's stream on the same socket, present while the connection is established.
    stream: RefCell<Option<TcpStream<Preallocated>>>,
    queue: RefCell<SendQueue>,
    /// The TLS session, if the connection is encrypted. It decrypts what is read, and encrypts
    /// frames into `queue`.
    tls: RefCell<Option<Box<Session>>>,
    is_paused: Cell<bool>,
    /// Whether the app has called `close`. The connection then ends once its queue is empty.
    is_closing: Cell<bool>,
    /// Whether the app has been told that the connection has ended.
    is_gone: Cell<bool>,
    /// Whether the socket's send buffer is full, so that the writing task waits for room.
    is_blocked: Cell<bool>,
    /// Whether sending the queued bytes is postponed until the event loop has handled its current
    /// batch of events, as opposed to waiting for room in the socket.
    is_deferred: Cell<bool>,
    has_writing_task: Cell<bool>,
    reading_task: Cell<Option<Waker>>,
    writing_task: Cell<Option<Waker>>,
}

/// The outcome of waiting for the socket.
enum Progress {
    /// Bytes were read or written. `ring_is_due` is set if a read filled its buffer, so that
    /// glommio should poll its rings before the next read.
    Moved {
        ring_is_due: bool,
    },
    Ended(CloseReason),
    Gone,
}

impl Connection {
    pub(super) fn new(id: ConnectionId, frame_bytes_max: usize) -> Connection {
        Connection {
            id,
            frame_bytes_max,
            socket: OnceCell::new(),
            stream: RefCell::new(None),
            queue: RefCell::new(SendQueue::new()),
            tls: RefCell::new(None),
            is_paused: Cell::new(false),
            is_closing: Cell::new(false),
            is_gone: Cell::new(false),
            is_blocked: Cell::new(false),
            is_deferred: Cell::new(false),
            has_writing_task: Cell::new(false),
            reading_task: Cell::new(None),
            writing_task: Cell::new(None),
        }
    }

    pub(super) fn send(self: &Rc<Self>, shard: &Rc<Shard>, head: Bytes, payload: &[Bytes]) {
        let mut queue = self.queue.borrow_mut();
        match &mut *self.tls.borrow_mut() {
            None => queue.push_frame(head, payload),
            Some(session) => session.push_frame(&mut queue, head, payload),
        }
        let is_large = queue.bytes() >= DEFERRED_BYTES_MAX;
        drop(queue);
        if is_large || self.is_blocked.get() || self.socket.get().is_none() {
            self.flush(shard);
        } else if !self.is_deferred.replace(true) {
            shard.defer_send(Rc::clone(self));
        }
    }

    /// Starts a TLS session for this connection. Call it before the connection is established.
    pub(super) fn encrypt(&self, tls: &Tls, address: SocketAddr) -> Result<(), TlsError> {
        let session = Session::begin(tls, address, &mut self.queue.borrow_mut())?;
        *self.tls.borrow_mut() = Some(session);
        Ok(())
    }

    /// Returns whether a TLS handshake is in progress.
    fn is_handshaking(&self) -> bool {
        self.tls.borrow().as_ref().is_some_and(|session| session.is_handshaking())
    }

    pub(super) fn limit_send_buffer(&self, bytes: usize) -> io::Result<()> {
        socket::set_send_buffer(self.socket.get().ok_or(io::ErrorKind::NotConnected)?, bytes)
    }

    pub(super) fn limit_receive_buffer(&self, bytes: usize) -> io::Result<()> {
        socket::set_receive_buffer(self.socket.get().ok_or(io::ErrorKind::NotConnected)?, bytes)
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        if self.is_deferred.get() { 0 } else { self.queue.borrow().bytes() }
    }

    pub(super) fn pause_reading(&self, paused: bool) {
        self.is_paused.set(paused);
        wake(&self.reading_task);
    }

    pub(super) fn close(self: &Rc<Self>, shard: &Rc<Shard>) {
        self.is_closing.set(true);
        self.flush(shard);
        if self.queue.borrow().is_empty() {
            return shard.finish(self, CloseReason::Orderly);
        }
        // Wake the writing task, so that it starts timing how long the peer accepts nothing.
        wake(&self.writing_task);
    }

    /// Shuts the socket down, drops the unsent bytes, and ends the connection's reading and writing
    /// tasks. Telling the app is left to the caller.
    pub(super) fn retire(&self) {
        self.is_gone.set(true);
        self.queue.borrow_mut().clear();
        // Shut the socket down explicitly. A poll in the ring keeps it open after close(2), so the
        // peer would not see the connection end.
        if let Some(socket) = self.socket.get() {
            socket::shut_down(socket);
        }
        drop(self.stream.borrow_mut().take());
        wake(&self.reading_task);
        wake(&self.writing_task);
    }

    /// Takes over an open stream and its [`own_socket`], and starts reading. `event` is delivered
    /// to the app at once, unless a TLS handshake must complete first.
    fn come_up(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        stream: TcpStream,
        socket: OwnedFd,
        event: Event,
    ) {
        let buffered = stream.buffered_with(Preallocated::new(READ_BYTES_MAX));
        *self.stream.borrow_mut() = Some(buffered);
        self.socket.get_or_init(|| socket);
        if !self.is_handshaking() {
            shard.push(event);
        }
        shard.spawn(read(Rc::clone(shard), Rc::clone(self)));
        self.flush(shard);
    }

    /// Sends as much of the queue as the socket accepts now, and leaves the remainder to the
    /// writing task.
    pub(super) fn flush(self: &Rc<Self>, shard: &Rc<Shard>) {
        self.is_deferred.set(false);
        let Some(socket) = self.socket.get() else { return };
        if self.is_blocked.get() || self.is_gone.get() {
            return;
        }
        let sent = send_now(socket, &mut self.queue.borrow_mut());
        if let Err(error) = sent {
            return shard.finish(self, CloseReason::Error(error));
        }
        if !self.queue.borrow().is_empty() {
            self.is_blocked.set(true);
            wake(&self.writing_task);
            if !self.has_writing_task.replace(true) {
                shard.spawn(write(Rc::clone(shard), Rc::clone(self)));
            }
        } else if self.is_closing.get() {
            shard.finish(self, CloseReason::Orderly);
        }
    }

    /// Waits for bytes and hands them to `reader`.
    async fn fill(&self, reader: &mut FrameReader, idle_max: Duration) -> Progress {
        let mut idle = Idle::at_most(idle_max);
        poll_fn(|context| self.poll_fill(context, reader, &mut idle)).await
    }

    fn poll_fill(
        &self,
        context: &mut Context<'_>,
        reader: &mut FrameReader,
        idle: &mut Idle,
    ) -> Poll<Progress> {
        self.reading_task.set(Some(context.waker().clone()));
        let mut stream = self.stream.borrow_mut();
        let Some(stream) = stream.as_mut() else { return Poll::Ready(Progress::Gone) };
        if self.is_paused.get() || self.is_closing.get() {
            idle.timer = None;
            return Poll::Pending;
        }
        match Pin::new(&mut *stream).poll_fill_buf(context) {
            Poll::Ready(Ok([])) => Poll::Ready(Progress::Ended(CloseReason::Orderly)),
            Poll::Ready(Ok(bytes)) => {
                let length = bytes.len();
                let taken_in = match &mut *self.tls.borrow_mut() {
                    None => {
                        reader.extend(bytes);
                        Ok(())
                    }
                    Some(session) => session.receive(bytes, reader, &mut self.queue.borrow_mut()),
                };
                Pin::new(stream).consume(length);
                Poll::Ready(match taken_in {
                    Ok(()) => Progress::Moved { ring_is_due: length == READ_BYTES_MAX },
                    Err(error) => Progress::Ended(CloseReason::Tls(error)),
                })
            }
            Poll::Ready(Err(error)) => Poll::Ready(Progress::from(error)),
            Poll::Pending if reader.is_mid_frame() || self.is_handshaking() => idle.poll(context),
            Poll::Pending => Poll::Pending,
        }
    }

    /// Waits until the socket accepts more bytes from the queue.
    async fn make_room(&self, idle_max: Duration) -> Progress {
        let mut idle = Idle::at_most(idle_max);
        poll_fn(|context| self.poll_room(context, &mut idle)).await
    }

    fn poll_room(&self, context: &mut Context<'_>, idle: &mut Idle) -> Poll<Progress> {
        self.writing_task.set(Some(context.waker().clone()));
        let mut stream = self.stream.borrow_mut();
        let Some(stream) = stream.as_mut() else { return Poll::Ready(Progress::Gone) };
        if !self.is_blocked.get() {
            return Poll::Pending;
        }
        let mut queue = self.queue.borrow_mut();
        let mut first = [IoSlice::new(&[])];
        queue.io_slices(&mut first);
        match Pin::new(stream).poll_write(context, &first[0]) {
            Poll::Ready(Ok(length)) => {
                queue.advance(length);
                Poll::Ready(Progress::Moved { ring_is_due: false })
            }
            Poll::Ready(Err(error)) => Poll::Ready(Progress::from(error)),
            Poll::Pending if self.is_closing.get() => idle.poll(context),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl From<io::Error> for Progress {
    fn from(error: io::Error) -> Progress {
        match error.kind() {
            io::ErrorKind::Interrupted => Progress::Moved { ring_is_due: false },
            _ => Progress::Ended(CloseReason::Error(error)),
        }
    }
}

/// A timeout for a peer that must make progress: finish a frame or a handshake, or accept the bytes
/// of a closing connection.
struct Idle {
    longest: Duration,
    /// The timer, started by the first poll that had to wait for the peer.
    timer: Option<Timer>,
}

impl Idle {
    fn at_most(longest: Duration) -> Idle {
        Idle { longest, timer: None }
    }

    /// Polls the timer, and yields the outcome that ends the connection once it has expired.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Progress> {
        let timer = self.timer.get_or_insert_with(|| Timer::new(self.longest));
        Pin::new(timer).poll(context).map(|_| Progress::Ended(CloseReason::Idle))
    }
}

fn wake(task: &Cell<Option<Waker>>) {
    if let Some(task) = task.take() {
        task.wake();
    }
}

/// Sends from the front of `queue` until it is empty or the socket takes no more.
fn send_now(socket: &OwnedFd, queue: &mut SendQueue) -> io::Result<()> {
    while !queue.is_empty() {
        let mut pieces = [IoSlice::new(&[]); SEND_PIECES_MAX];
        let count = queue.io_slices(&mut pieces);
        let sent = socket::send_now(socket, &pieces[..count])?;
        if sent == 0 {
            break;
        }
        queue.advance(sent);
    }
    Ok(())
}

/// Returns a second descriptor of the stream's socket, with TCP_NODELAY set as on every engine.
fn own_socket(stream: &TcpStream) -> io::Result<OwnedFd> {
    // glommio accepts without CLOEXEC, so child processes would keep the connection open.
    //
    // SAFETY: F_SETFD takes no pointers, and `stream` keeps the descriptor open.
    if unsafe { libc::fcntl(stream.as_raw_fd(), libc::F_SETFD, libc::FD_CLOEXEC) } < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: `stream` keeps the descriptor open for the length of this function.
    let socket = unsafe { BorrowedFd::borrow_raw(stream.as_raw_fd()) }.try_clone_to_owned()?;
    socket::set_no_delay(&socket)?;
    Ok(socket)
}

/// Accepts connections on `listener` until the task is cancelled.
pub(super) async fn accept(shard: Rc<Shard>, listener: OwnedFd) {
    // SAFETY: the descriptor is a listening socket, and handed over.
    let listener = unsafe { TcpListener::from_raw_fd(listener.into_raw_fd()) };
    loop {
        let accepted = listener.accept().await.map_err(io_error);
        let accepted = accepted.and_then(|stream| own_socket(&stream).map(|own| (stream, own)));
        match accepted {
            Ok((stream, _)) if !peers::is_allowed(|| stream.peer_addr().map_err(io_error)) => {}
            Ok((stream, socket)) => {
                let connection = shard.add_connection(shard.limits.frame_bytes_max);
                let event = Event::Accepted { connection: connection.id };
                connection.come_up(&shard, stream, socket, event);
            }
            Err(_) => drop(Timer::new(ACCEPT_PAUSE).await),
        }
    }
}

/// Connects, unless the connection is closed first.
pub(super) async fn connect(shard: Rc<Shard>, connection: Rc<Connection>, address: SocketAddr) {
    let mut opening = pin!(TcpStream::connect(address));
    let opened = poll_fn(|context| {
        if connection.is_gone.get() {
            return Poll::Ready(None);
        }
        connection.reading_task.set(Some(context.waker().clone()));
        opening.as_mut().poll(context).map(Some)
    });
    let Some(opened) = opened.await else { return };
    let opened = opened.map_err(io_error);
    match opened.and_then(|stream| own_socket(&stream).map(|own| (stream, own))) {
        Ok((stream, socket)) => {
            let event = Event::Connected { connection: connection.id };
            connection.come_up(&shard, stream, socket, event);
        }
        Err(error) => shard.finish(&connection, CloseReason::Error(error)),
    }
}

/// Reads frames until the connection ends.
async fn read(shard: Rc<Shard>, connection: Rc<Connection>) {
    let mut reader = FrameReader::new(connection.frame_bytes_max);
    let is_encrypted = connection.tls.borrow().is_some();
    loop {
        let was_handshaking = connection.is_handshaking();
        let progress = connection.fill(&mut reader, shard.limits.half_frame_idle_max).await;
        if is_encrypted {
            if was_handshaking && !connection.is_handshaking() {
                shard.push(Event::Connected { connection: connection.id });
            }
            // Send whatever TLS has queued in reply, including an alert that explains a failure.
            connection.flush(&shard);
        }
        match progress {
            Progress::Gone => return,
            Progress::Ended(reason) => return shard.finish(&connection, reason),
            Progress::Moved { ring_is_due } => {
                if let Err(length) = deliver(&shard, &connection, &mut reader) {
                    return shard.finish(&connection, CloseReason::BadFrameLength(length));
                }
                // Make glommio poll its io_uring rings. A sender that fills every read would
                // otherwise keep this task runnable, and glommio would not see the disk's
                // completions.
                if ring_is_due {
                    Timer::new(RING_PASS).await;
                }
            }
        }
    }
}

fn deliver(shard: &Shard, connection: &Connection, reader: &mut FrameReader) -> Result<(), i32> {
    let (connection, received) = (connection.id, clock::now());
    while let Some(frame) = reader.next_frame()? {
        shard.push(Event::Frame { connection, frame, received });
    }
    Ok(())
}

/// Writes the bytes that the socket did not accept at once, whenever it has room again.
async fn write(shard: Rc<Shard>, connection: Rc<Connection>) {
    loop {
        match connection.make_room(shard.limits.half_frame_idle_max).await {
            Progress::Gone => return,
            Progress::Ended(reason) => return shard.finish(&connection, reason),
            Progress::Moved { .. } => {
                connection.is_blocked.set(false);
                connection.flush(&shard);
                // Wake the app, which may have paused the connection because of its unsent bytes.
                if connection.is_paused.get() {
                    shard.push(Event::Woken);
                }
            }
        }
    }
}
