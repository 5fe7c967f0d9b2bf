//! The event loops (engines). Each shard (one thread of a broker) runs one, which delivers socket,
//! disk, wake-up and timer events to one [`App`].
//!
//! An engine only moves bytes. It knows no protocol rule, log format or Kafka message beyond a
//! frame's four-byte length, and an [`App`] does not know its engine. The same broker, load
//! generator and log writer therefore run on every engine.

pub(crate) mod affinity;
pub(crate) mod delayed;
pub(crate) mod direct_write;
mod epoll;
mod error;
pub mod framing;
#[cfg_attr(not(feature = "glommio"), path = "no_glommio.rs")]
pub mod glommio;
pub mod helper;
mod helper_pool;
pub(crate) mod peers;
mod reactor;
mod socket;
pub(crate) mod stepped;
pub mod tls;
pub mod uring;
mod waker;
pub mod watchdog;
pub(crate) mod write_back_pace;

#[cfg(test)]
pub(crate) mod held_port;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

pub use self::affinity::allowed_cpus;
pub use self::direct_write::passes_page_cache;
pub use self::error::EngineError;
pub use self::framing::placing::FramePlacer;
pub(crate) use self::framing::placing::{FrameBuffer, PLACED_BYTES_MIN};
use self::tls::{Tls, TlsError};
pub use self::waker::Waker;
use crate::kafka::types::{Engine, Idle, MonotonicTime, Sync};

/// How long an idle engine busy-polls before it sleeps, if it is configured to spin.
///
/// The value is meant to cover a single wait on a record's path, such as a write to a fast device.
/// The same limit bounds how long the spinning keeps another thread from the CPU.
const SPIN_MAX: Duration = Duration::from_micros(100);

/// The number of bytes queued on a connection from which its frames are sent at once, instead of at
/// the end of the batch of events. Beyond this size, copying costs more than the extra system call,
/// and the peer can start earlier.
const DEFERRED_BYTES_MAX: usize = 64 * 1024;

/// The alignment in bytes of memory for O_DIRECT, which satisfies every known device.
const DIRECT_ALIGNMENT_BYTES: usize = 4096;

/// Returns the default engine: `uring`, or `epoll` where io_uring is denied.
pub(crate) fn available() -> Engine {
    if uring::is_denied() { Engine::Epoll } else { Engine::Uring }
}

/// Runs `app` on the calling thread until it is finished, and returns it.
pub(crate) fn run<A: App>(
    engine: Engine,
    app: A,
    limits: Limits,
    options: LoopOptions,
) -> Result<A, EngineError> {
    match engine {
        Engine::Uring => uring::run(app, limits, options),
        Engine::Glommio => glommio::run(app, limits, options),
        Engine::Epoll => epoll::run(app, limits, options),
    }
}

/// Runs `app` like [`run`] on the [`available`] engine, which is never glommio. This separate
/// function avoids compiling glommio's executor for `A`.
fn run_client<A: App>(app: A, limits: Limits, options: LoopOptions) -> Result<A, EngineError> {
    match uring::is_denied() {
        true => epoll::run(app, limits, options),
        false => uring::run(app, limits, options),
    }
}

/// Identifies a connection. An engine never reuses an id, so a late event cannot be mistaken for
/// one of a newer connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// Identifies a file that was registered with the engine. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId(pub u64);

/// Identifies a disk operation. The app chooses the id, and the engine returns it with the
/// completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(pub u64);

/// Where the blocking system calls of a [`Write`] are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Route {
    /// The write goes through the engine's asynchronous I/O. The `epoll` engine has none, and uses
    /// a helper thread instead.
    Async,
    /// The write is made by one of the event loop's helper threads, which make blocking calls on
    /// its behalf and are started at first use. Writes to one file keep their order.
    Helper,
    /// The write is made on the event loop's own thread, before `submit_write` returns.
    Inline,
}

/// A write at a position in a file, with an optional sync after it.
#[derive(Debug)]
pub struct Write {
    /// The id that is returned in [`Event::Written`].
    pub operation: OperationId,
    /// The file to write to.
    pub file: FileId,
    /// Byte position in the file; block-aligned for files opened with O_DIRECT.
    pub position: u64,
    /// The bytes; may be empty when only a sync is wanted. Memory, position and length are
    /// block-aligned for files opened with O_DIRECT.
    pub data: Bytes,
    /// How the bytes are synced after they are written.
    pub sync: Sync,
    /// Where the system calls are made.
    pub route: Route,
}

impl Write {
    /// Returns this write with the pieces of `more` appended to its data, all copied into one
    /// aligned buffer.
    fn joined(self, more: &[Bytes]) -> Write {
        if more.is_empty() {
            return self;
        }
        let mut joined = Vec::<u8>::with_capacity(self.length_with(more) + DIRECT_ALIGNMENT_BYTES);
        let skipped = joined.as_ptr().align_offset(DIRECT_ALIGNMENT_BYTES);
        joined.resize(skipped, 0);
        self.pieces_with(more).for_each(|piece| joined.extend_from_slice(piece));
        Write { data: Bytes::from(joined).slice(skipped..), ..self }
    }

    fn pieces_with<'a>(&'a self, more: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> {
        std::iter::once(&self.data).chain(more)
    }

    fn length_with(&self, more: &[Bytes]) -> usize {
        self.pieces_with(more).map(Bytes::len).sum()
    }

    /// Returns whether this write makes the event loop's own thread wait for the device.
    /// `is_direct` says whether the file was opened with O_DIRECT.
    fn blocks(&self, is_direct: bool) -> bool {
        self.route == Route::Inline && (is_direct || self.sync != Sync::None)
    }
}

/// Why a connection ended.
#[derive(Debug)]
pub enum CloseReason {
    /// The peer closed the connection, or this side asked to close it.
    Orderly,
    /// A frame length was negative or above the limit; nothing was allocated for it.
    BadFrameLength(i32),
    /// Nothing arrived in the middle of a frame for longer than the idle limit.
    Idle,
    /// The peer failed authentication or violated the TLS protocol.
    Tls(TlsError),
    /// The socket failed.
    Error(io::Error),
}

/// An event that an engine delivers to its app.
#[derive(Debug)]
pub enum Event {
    /// The time that [`App::deadline`] returned has passed.
    Deadline,
    /// Another thread called [`Waker::wake`] (several calls may become one event).
    Woken,
    /// A peer has connected to an address on which the app listens.
    Accepted {
        /// The new connection, which the engine starts reading at once.
        connection: ConnectionId,
    },
    /// A connection requested with [`Io::connect`] is established, and the engine starts reading it
    /// at once.
    Connected {
        /// The connection.
        connection: ConnectionId,
    },
    /// One whole frame, without its length prefix.
    Frame {
        /// The connection on which the frame arrived.
        connection: ConnectionId,
        /// The frame's bytes; freezing them costs no copy.
        frame: BytesMut,
        /// When the read that completed the frame returned.
        received: MonotonicTime,
    },
    /// The connection has closed, or the attempt to connect has failed. No further event follows
    /// for it.
    Closed {
        /// The connection.
        connection: ConnectionId,
        /// Why the connection closed.
        reason: CloseReason,
    },
    /// A write is done. Completions may come out of order.
    Written {
        /// The id that the app gave the write.
        operation: OperationId,
        /// Success means that every byte was written: engines continue a short write.
        result: io::Result<()>,
        /// When the engine saw the completion.
        completed: MonotonicTime,
    },
    /// A read is done.
    Read {
        /// The id that the app gave the read.
        operation: OperationId,
        /// The bytes read; shorter than asked for only at the end of the file.
        result: io::Result<BytesMut>,
    },
}

/// The limits on incoming frames, which an app sets when it starts its engine.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The size in bytes of the largest frame accepted, like Kafka's `socket.request.max.bytes`.
    pub frame_bytes_max: usize,
    /// The time without new bytes after which a connection with a partly received frame is closed.
    pub half_frame_idle_max: Duration,
}

/// Where an event loop runs, and how it waits.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoopOptions {
    /// The CPU that the thread is pinned to, if any.
    pub cpu: Option<usize>,
    /// Whether the loop sleeps or spins when it is idle.
    pub idle: Idle,
}

/// A program that an engine runs on one event-loop thread (a shard), such as a part of a broker or
/// of the load generator.
///
/// An app's methods are on the hot path: an app must not block, and must not allocate per record.
pub trait App {
    /// Called once, on the event loop's thread, before any event.
    fn start(&mut self, io: &mut dyn Io);
    /// Handles one event.
    fn on_event(&mut self, io: &mut dyn Io, event: Event);
    /// Returns the placer that chooses the memory into which large frames are received, if the app
    /// has one. An engine may call this once, before [`App::start`].
    fn frame_placer(&self) -> Option<FramePlacer> {
        None
    }
    /// Handles a large frame that was received directly into memory that the app's [`FramePlacer`]
    /// chose. This is called instead of delivering an [`Event::Frame`].
    fn on_placed_frame(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        self.on_event(io, Event::Frame { connection, frame: frame.into(), received });
    }
    /// Called after every batch of events. The app starts the work that it has accumulated here,
    /// such as the next group of writes.
    fn on_batch_end(&mut self, io: &mut dyn Io);
    /// Returns the time at which the app next needs an [`Event::Deadline`], if any. The engine
    /// calls this before every sleep.
    fn deadline(&self) -> Option<MonotonicTime>;
    /// Returns whether the event loop should end. The engine calls this before every sleep.
    fn is_finished(&self) -> bool;
}

/// The operations that an engine offers its app. No method blocks, except for a write with
/// [`Route::Inline`].
pub trait Io {
    /// Reads the host's monotonic clock.
    fn now(&self) -> MonotonicTime;
    /// Listens on `address` and returns the bound address; port 0 picks a free port. SO_REUSEPORT
    /// is set, so that several event loops of one process can listen on the address and share its
    /// connections.
    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr>;
    /// Starts connecting to `address`. [`Event::Connected`] or [`Event::Closed`] reports the
    /// outcome.
    fn connect(&mut self, address: SocketAddr) -> ConnectionId;
    /// Uses TLS for the connections that are opened from now on. Such a connection counts as
    /// established only once its peer is authenticated.
    fn encrypt(&mut self, tls: Tls);
    /// Replaces [`Limits::frame_bytes_max`] for the connections that this app opens from now on.
    fn limit_responses(&mut self, _frame_bytes_max: usize) {}
    /// Sets SO_SNDBUF on an established connection, as Kafka's `send.buffer.bytes` does.
    fn limit_send_buffer(
        &mut self,
        _connection: ConnectionId,
        _bytes: usize,
    ) -> std::io::Result<()> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
    /// Sets SO_RCVBUF on an established connection, as Kafka's
    /// `replica.socket.receive.buffer.bytes` does.
    fn limit_receive_buffer(
        &mut self,
        _connection: ConnectionId,
        _bytes: usize,
    ) -> std::io::Result<()> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
    /// Sends one frame: a length prefix, then `head`, then the pieces of `payload` in order. Does
    /// nothing if the connection has closed.
    ///
    /// A connection's pending frames are sent together. That happens before and after
    /// [`App::on_batch_end`], before an inline write that waits for the device, in
    /// [`Io::submit_now`], and as soon as 64 KiB are pending. Whatever the socket does not accept
    /// then stays queued; see [`Io::unsent_bytes`].
    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]);
    /// Returns the number of bytes that are queued for `connection` because its socket did not
    /// accept them.
    fn unsent_bytes(&self, connection: ConnectionId) -> usize;
    /// Stops or resumes reading from a connection (backpressure). Frames that were already read
    /// completely are still delivered. While a connection is paused, [`App::on_batch_end`] is
    /// called whenever the connection's unsent bytes decrease, so that the app can resume.
    fn pause_reading(&mut self, connection: ConnectionId, paused: bool);
    /// Closes the connection once its queued bytes are sent, or once the peer has accepted nothing
    /// for [`Limits::half_frame_idle_max`].
    fn close(&mut self, connection: ConnectionId);
    /// Gives a file to the engine. `direct` says it was opened with O_DIRECT.
    fn register_file(&mut self, file: OwnedFd, direct: bool) -> FileId;
    /// Closes the file once its operations in flight are done.
    fn close_file(&mut self, file: FileId);
    /// Starts a write, whose result arrives in [`Event::Written`]. A write with [`Route::Inline`]
    /// is the exception: its result is returned here, and no event follows.
    fn submit_write(&mut self, write: Write) -> Option<io::Result<()>>;
    /// Starts a write like [`Io::submit_write`], with the pieces of `more` following the write's
    /// data. Each piece must be aligned like that data. The default implementation copies all
    /// pieces into one buffer.
    fn submit_vectored(&mut self, write: Write, more: Vec<Bytes>) -> Option<io::Result<()>> {
        self.submit_write(write.joined(&more))
    }
    /// Hands frames and disk operations to the kernel now; otherwise that happens once the app has
    /// handled the whole batch of events. Makes no system call if there are none.
    fn submit_now(&mut self) {}
    /// Starts a read of `length` bytes at `position` (aligned as for writes if the file is direct).
    fn submit_read(&mut self, operation: OperationId, file: FileId, position: u64, length: usize);
    /// A handle other threads use to deliver [`Event::Woken`].
    fn waker(&self) -> Waker;
}
