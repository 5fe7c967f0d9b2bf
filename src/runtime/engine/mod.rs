//! One event loop per shard, which delivers socket, disk, wake-up and timer events to one [`App`].
//!
//! An engine moves bytes. It knows no protocol rule, log format or Kafka message beyond a frame's
//! four-byte length, and an [`App`] does not know its engine. The same broker, driver and log
//! writer therefore run on every engine.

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
mod reactor;
mod socket;
pub(crate) mod stepped;
pub mod tls;
pub mod uring;
mod waker;
pub mod watchdog;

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
#[doc(hidden)]
pub use self::framing::placing::FramePlacer;
pub(crate) use self::framing::placing::{FrameBuffer, PLACED_BYTES_MIN};
use self::tls::{Tls, TlsError};
pub use self::waker::Waker;
use crate::kafka::types::{Engine, Idle, MonotonicTime, Sync};

/// How long an engine that spins looks for something to do before it sleeps: longer than a record waits
/// anywhere on its way, a fast device's write included. Whoever else wants the CPU waits no longer.
const SPIN_MAX: Duration = Duration::from_micros(100);

/// Frames wait for the end of their batch of events only while a connection has fewer bytes queued.
/// Beyond that, copying outweighs the system call, and the peer can start earlier.
const DEFERRED_BYTES_MAX: usize = 64 * 1024;

/// Alignment that satisfies O_DIRECT memory on every device known.
const DIRECT_ALIGNMENT_BYTES: usize = 4096;

/// The engine for whoever names none: `uring`, or `epoll` where io_uring is denied.
pub(crate) fn available() -> Engine {
    if uring::is_denied() { Engine::Epoll } else { Engine::Uring }
}

/// Hosts `app` on the calling thread until it is finished, and gives it back.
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

/// As [`run`] on the [`available`] engine. It does not compile glommio's executor for `A`.
fn run_client<A: App>(app: A, limits: Limits, options: LoopOptions) -> Result<A, EngineError> {
    match uring::is_denied() {
        true => epoll::run(app, limits, options),
        false => uring::run(app, limits, options),
    }
}

/// A connection; never reused within one engine, so a late event cannot hit a newer connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// A file handed to the engine; never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId(pub u64);

/// Chosen by the app, given back with the completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(pub u64);

/// Who runs the blocking calls of a [`Write`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Route {
    /// The engine's asynchronous I/O; on `epoll`, which has none, a helper thread.
    Async,
    /// One of the shard's helper threads, started at first use. Writes to one file keep their order.
    Helper,
    /// The shard's own thread, before `submit_write` returns.
    Inline,
}

/// One positioned write and its sync.
#[derive(Debug)]
pub struct Write {
    /// Comes back in [`Event::Written`].
    pub operation: OperationId,
    /// Where to.
    pub file: FileId,
    /// Byte position in the file; block-aligned for files opened with O_DIRECT.
    pub position: u64,
    /// The bytes; may be empty when only a sync is wanted. Memory, position and length are
    /// block-aligned for files opened with O_DIRECT.
    pub data: Bytes,
    /// What follows the bytes.
    pub sync: Sync,
    /// Who makes the calls.
    pub route: Route,
}

impl Write {
    /// The same write with `more` behind its data, copied into one aligned piece.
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

    /// Whether the shard's thread waits for the device. `is_direct`: the file has O_DIRECT.
    fn blocks(&self, is_direct: bool) -> bool {
        self.route == Route::Inline && (is_direct || self.sync != Sync::None)
    }
}

/// Why a connection ended.
#[derive(Debug)]
pub enum CloseReason {
    /// The peer closed it, or this side asked to.
    Orderly,
    /// A frame length was negative or above the limit; nothing was allocated for it.
    BadFrameLength(i32),
    /// Nothing arrived in the middle of a frame for longer than the idle limit.
    Idle,
    /// The peer has not proved who it is, or broke the rules of TLS.
    Tls(TlsError),
    /// The socket failed.
    Error(io::Error),
}

/// What an engine tells its app.
#[derive(Debug)]
pub enum Event {
    /// The deadline the app gave has passed.
    Deadline,
    /// Another thread called [`Waker::wake`] (several calls may become one event).
    Woken,
    /// A peer connected to `listener`'s address.
    Accepted {
        /// The new connection; it is read from at once.
        connection: ConnectionId,
    },
    /// A connection asked for with [`Io::connect`] is up; it is read from at once.
    Connected {
        /// The connection.
        connection: ConnectionId,
    },
    /// One whole frame, without its length prefix.
    Frame {
        /// Where it came from.
        connection: ConnectionId,
        /// The frame's bytes; freezing them costs no copy.
        frame: BytesMut,
        /// When the read that completed the frame came back.
        received: MonotonicTime,
    },
    /// The connection is gone (also the answer to a connect that failed). No event follows for it.
    Closed {
        /// The connection.
        connection: ConnectionId,
        /// Why.
        reason: CloseReason,
    },
    /// A write is done. Completions may come out of order.
    Written {
        /// As given.
        operation: OperationId,
        /// Success means that every byte was written: engines continue a short write.
        result: io::Result<()>,
        /// When the completion was seen.
        completed: MonotonicTime,
    },
    /// A read is done.
    Read {
        /// As given.
        operation: OperationId,
        /// The bytes read; shorter than asked for only at the end of the file.
        result: io::Result<BytesMut>,
    },
}

/// Limits an app sets once.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Largest frame accepted (Kafka `socket.request.max.bytes`).
    pub frame_bytes_max: usize,
    /// A half-received frame with no progress for this long closes the connection.
    pub half_frame_idle_max: Duration,
}

/// Where an event loop runs, and how it waits.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoopOptions {
    /// The CPU that the thread is pinned to, if any.
    pub cpu: Option<usize>,
    /// Whether it sleeps or spins when idle.
    pub idle: Idle,
}

#[doc(hidden)]
pub use self::LoopOptions as Manner;

/// A program that lives on one shard.
///
/// Hot path: an app must not block, and must not allocate per record.
pub trait App {
    /// Called once, on the shard's thread, before any event.
    fn start(&mut self, io: &mut dyn Io);
    /// Handles one event.
    fn on_event(&mut self, io: &mut dyn Io, event: Event);
    /// Chooses the memory that large frames are received into. An engine may ask once, before
    /// [`App::start`].
    #[doc(hidden)]
    fn frame_placer(&self) -> Option<FramePlacer> {
        None
    }
    /// Handles a frame in such memory, in place of its [`Event::Frame`].
    #[doc(hidden)]
    fn on_placed_frame(
        &mut self,
        io: &mut dyn Io,
        connection: ConnectionId,
        frame: Bytes,
        received: MonotonicTime,
    ) {
        self.on_event(io, Event::Frame { connection, frame: frame.into(), received });
    }
    /// Called after every batch of events: the place to start what the batch made possible, such
    /// as the next commit group.
    fn on_batch_end(&mut self, io: &mut dyn Io);
    /// When [`Event::Deadline`] is wanted; asked before every sleep.
    fn deadline(&self) -> Option<MonotonicTime>;
    /// Whether the loop should return; asked before every sleep.
    fn is_finished(&self) -> bool;
}

/// What an engine does for its app. All methods return at once (but for [`Route::Inline`]).
pub trait Io {
    /// A fresh reading of the one monotonic clock.
    fn now(&self) -> MonotonicTime;
    /// Listens on `address` (port 0 picks one) with SO_REUSEPORT, so that each shard of a process
    /// accepts its share; returns the bound address.
    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr>;
    /// Starts to connect; ends with [`Event::Connected`] or [`Event::Closed`].
    fn connect(&mut self, address: SocketAddr) -> ConnectionId;
    /// Encrypts the connections that are asked for from now on. One is up once its peer has proved who
    /// it is.
    fn encrypt(&mut self, tls: Tls);
    /// Replaces [`Limits::frame_bytes_max`] for the connections that are asked for from now on.
    fn limit_responses(&mut self, _frame_bytes_max: usize) {}
    /// Sets SO_SNDBUF of a connection that is up, as Kafka's `send.buffer.bytes` does.
    fn limit_send_buffer(
        &mut self,
        _connection: ConnectionId,
        _bytes: usize,
    ) -> std::io::Result<()> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
    /// Sends one frame: the engine puts the length in front, then `head`, then `payload` in order.
    /// Ignored for a connection that is gone.
    ///
    /// A connection's frames share one system call, made before and after [`App::on_batch_end`],
    /// before an inline write that waits for the device, and by [`Io::submit_now`]. What the socket
    /// does not take then is queued; see [`Io::unsent_bytes`].
    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]);
    /// Bytes queued because the socket did not take them.
    fn unsent_bytes(&self, connection: ConnectionId) -> usize;
    /// Stops or resumes reading from a connection (backpressure). Frames already read whole are
    /// still delivered. While it is paused, a batch of events ends whenever its unsent bytes fall.
    fn pause_reading(&mut self, connection: ConnectionId, paused: bool);
    /// Closes after what is queued was sent, or once the peer has taken nothing for
    /// [`Limits::half_frame_idle_max`].
    fn close(&mut self, connection: ConnectionId);
    /// Gives a file to the engine. `direct` says it was opened with O_DIRECT.
    fn register_file(&mut self, file: OwnedFd, direct: bool) -> FileId;
    /// Closes the file once its operations in flight are done.
    fn close_file(&mut self, file: FileId);
    /// Starts a write. [`Event::Written`] follows in all cases, but for [`Route::Inline`]: its
    /// result is returned here and no event follows.
    fn submit_write(&mut self, write: Write) -> Option<io::Result<()>>;
    /// As [`Io::submit_write`], with the pieces of `more` behind the write's data. Each is aligned
    /// like that data. By default they are copied into one.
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
