//! An event loop on simulated I/O, which its caller runs one iteration at a time so that valgrind
//! can count the work. Framing, frame placement and the waker are those of the real engines.
//! Sockets are lists of bytes, writes are dropped, and the caller sets the time.
//!
//! The work that a real process does in user space runs inside `counted_work`. The copies that
//! stand in for the kernel's work run outside it.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use bytes::{Buf, Bytes};
use serde::Serialize;

use super::framing::SendQueue;
use super::framing::placing::{Frame, PlacingReader};
use super::reactor::{Delivery, READ_ON_BYTES_MAX};
use super::tls::Tls;
use super::{App, ConnectionId, Event, FileId, FramePlacer, Io, OperationId, Route, Waker, Write};
use crate::kafka::types::MonotonicTime;

/// A network event for an event loop. Both ends of a connection use the same id.
pub(crate) enum Arrival {
    Accepted(ConnectionId),
    Connected(ConnectionId),
    Bytes(ConnectionId, Bytes),
}

/// The input of one iteration.
pub(crate) struct Step {
    pub(crate) now: MonotonicTime,
    pub(crate) arrivals: Vec<Arrival>,
    /// Whether the iteration is measured. It is not during a warm-up.
    pub(crate) is_counted: bool,
}

/// The connection attempts and bytes that one iteration sends to the network.
#[derive(Default)]
pub(crate) struct Departures {
    pub(crate) connects: Vec<(ConnectionId, SocketAddr)>,
    /// Whole frames with their length prefixes.
    pub(crate) sent: Vec<(ConnectionId, Bytes)>,
}

/// What an event loop has done in its counted iterations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct LoopCounts {
    pub(crate) iterations: u64,
    /// The iterations before which another thread had called the waker.
    pub(crate) wake_ups: u64,
    /// Bytes received and sent.
    pub(crate) socket_bytes: u64,
    pub(crate) written_bytes: u64,
}

struct Socket {
    /// The bytes that have arrived and have not been read yet.
    unread: VecDeque<Bytes>,
    reader: PlacingReader,
    queue: SendQueue,
    is_paused: bool,
}

pub(crate) struct SteppedLoop {
    now: MonotonicTime,
    is_counted: bool,
    counts: LoopCounts,
    waker: Waker,
    placer: Option<FramePlacer>,
    deadline: Option<MonotonicTime>,
    sockets: BTreeMap<ConnectionId, Socket>,
    events: VecDeque<Delivery>,
    connects: Vec<(ConnectionId, SocketAddr)>,
    last_id: u64,
    /// A description of the first operation that the app requested and that is not simulated.
    unsupported: Option<&'static str>,
}

/// Runs `work` so that valgrind counts it. `scripts/bench_shards.py` passes this function's name to
/// valgrind, so it must not be renamed or inlined.
#[inline(never)]
fn counted_work<T>(work: impl FnOnce() -> T) -> T {
    // A tail call would take this function off the stack.
    std::hint::black_box(work())
}

fn metered<T>(is_counted: bool, work: impl FnOnce() -> T) -> T {
    if is_counted { counted_work(work) } else { work() }
}

impl SteppedLoop {
    /// Creates a loop for `app`, whose connections and files get ids above `last_id`.
    /// [`App::start`] is not called.
    pub(crate) fn new(app: &dyn App, last_id: u64) -> io::Result<SteppedLoop> {
        Ok(SteppedLoop {
            now: MonotonicTime::ZERO,
            is_counted: false,
            counts: LoopCounts::default(),
            waker: Waker::new()?.with_state(),
            placer: app.frame_placer(),
            deadline: None,
            sockets: BTreeMap::new(),
            events: VecDeque::new(),
            connects: Vec::new(),
            last_id,
            unsupported: None,
        })
    }

    pub(crate) fn counts(&self) -> LoopCounts {
        self.counts
    }

    /// Runs one iteration of `app`. Returns `None` if there was no event for it.
    pub(crate) fn step(&mut self, app: &mut dyn App, step: Step) -> io::Result<Option<Departures>> {
        (self.now, self.is_counted) = (step.now, step.is_counted);
        let is_woken = self.waker.end_sleep();
        step.arrivals.into_iter().for_each(|arrival| self.arrive(arrival));
        let has_read = self.read_sockets()?;
        if is_woken {
            self.tell(Event::Woken);
        }
        if self.deadline.is_some_and(|deadline| deadline <= self.now) {
            self.tell(Event::Deadline);
        }
        let has_work = has_read || !self.events.is_empty();
        if has_work {
            metered(self.is_counted, || self.deliver(app));
            self.counts.iterations += u64::from(self.is_counted);
            self.counts.wake_ups += u64::from(self.is_counted && is_woken);
        }
        // If the waker was called during this iteration, that wake-up stays pending for the next
        // one.
        self.waker.prepare_sleep();
        if let Some(what) = self.unsupported {
            return Err(io::Error::other(format!("{what}, which is not simulated")));
        }
        Ok(has_work.then(|| self.depart()))
    }

    fn tell(&mut self, event: Event) {
        self.events.push_back(Delivery::Event(event));
    }

    fn arrive(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Accepted(connection) => {
                self.open(connection, false);
                self.tell(Event::Accepted { connection });
            }
            Arrival::Connected(connection) => self.tell(Event::Connected { connection }),
            Arrival::Bytes(connection, bytes) => {
                if let Some(socket) = self.sockets.get_mut(&connection) {
                    socket.unread.push_back(bytes);
                }
            }
        }
    }

    fn open(&mut self, connection: ConnectionId, is_outgoing: bool) {
        let socket = Socket {
            unread: VecDeque::new(),
            reader: PlacingReader::new(i32::MAX as usize, self.placer.clone(), is_outgoing),
            queue: SendQueue::new(),
            is_paused: false,
        };
        self.sockets.insert(connection, socket);
    }

    /// Reads the sockets as the real event loop does: each one once, or repeatedly while large
    /// frames are being received directly into the app's memory. Returns whether there was anything
    /// to read.
    fn read_sockets(&mut self) -> io::Result<bool> {
        let (is_counted, now) = (self.is_counted, self.now);
        let mut has_read = false;
        for (&connection, socket) in &mut self.sockets {
            let mut total = 0;
            while !socket.is_paused
                && !socket.unread.is_empty()
                && (total == 0 || (socket.reader.is_placing() && total < READ_ON_BYTES_MAX))
            {
                total += socket.read(is_counted);
                metered(is_counted, || socket.take_frames(connection, now, &mut self.events))
                    .map_err(|length| io::Error::other(format!("a frame of {length} bytes")))?;
            }
            has_read |= total > 0;
            self.counts.socket_bytes += if is_counted { total as u64 } else { 0 };
        }
        Ok(has_read)
    }

    /// Delivers the queued events to `app`. A write that the app starts while handling them
    /// completes in the next iteration.
    fn deliver(&mut self, app: &mut dyn App) {
        for _ in 0..self.events.len() {
            match self.events.pop_front() {
                Some(Delivery::Event(event)) => app.on_event(self, event),
                Some(Delivery::Placed(id, frame, at)) => app.on_placed_frame(self, id, frame, at),
                None => break,
            }
        }
        app.on_batch_end(self);
        self.deadline = app.deadline();
    }

    fn depart(&mut self) -> Departures {
        let mut sent = Vec::new();
        for (&connection, Socket { queue, .. }) in &mut self.sockets {
            if queue.is_empty() {
                continue;
            }
            let mut pieces = vec![IoSlice::new(&[]); queue.pieces()];
            queue.io_slices(&mut pieces);
            let mut bytes = Vec::<u8>::with_capacity(queue.bytes());
            pieces.into_iter().for_each(|piece| bytes.extend_from_slice(&piece));
            metered(self.is_counted, || queue.advance(bytes.len()));
            self.counts.socket_bytes += if self.is_counted { bytes.len() as u64 } else { 0 };
            sent.push((connection, Bytes::from(bytes)));
        }
        Departures { connects: std::mem::take(&mut self.connects), sent }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

impl Socket {
    /// Copies unread bytes into the reader's spare buffer, as `recv` would. Returns the number of
    /// bytes copied.
    fn read(&mut self, is_counted: bool) -> usize {
        let (spare, room) = metered(is_counted, || self.reader.spare());
        let mut length = 0;
        while length < room
            && let Some(front) = self.unread.front_mut()
        {
            let taken = front.len().min(room - length);
            // SAFETY: `spare` points to `room` bytes of the reader, and `length + taken <= room`.
            unsafe { spare.add(length).copy_from_nonoverlapping(front.as_ptr(), taken) };
            length += taken;
            front.advance(taken);
            if front.is_empty() {
                self.unread.pop_front();
            }
        }
        // SAFETY: the first `length` bytes of the room have just been written.
        metered(is_counted, || unsafe { self.reader.received(length) });
        length
    }

    /// Queues the whole frames that have been read. The error is an invalid frame length.
    fn take_frames(
        &mut self,
        connection: ConnectionId,
        received: MonotonicTime,
        events: &mut VecDeque<Delivery>,
    ) -> Result<(), i32> {
        while let Some(frame) = self.reader.next_frame()? {
            events.push_back(match frame {
                Frame::Placed(frame) => Delivery::Placed(connection, frame, received),
                Frame::Plain(frame) => {
                    Delivery::Event(Event::Frame { connection, frame, received })
                }
            });
        }
        Ok(())
    }
}

impl Io for SteppedLoop {
    fn now(&self) -> MonotonicTime {
        self.now
    }

    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        Ok(address)
    }

    fn connect(&mut self, address: SocketAddr) -> ConnectionId {
        let connection = ConnectionId(self.next_id());
        self.open(connection, true);
        self.connects.push((connection, address));
        connection
    }

    fn encrypt(&mut self, _: Tls) {
        self.unsupported.get_or_insert("TLS was asked for");
    }

    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        if let Some(socket) = self.sockets.get_mut(&connection) {
            socket.queue.push_frame(head, payload);
        }
    }

    fn unsent_bytes(&self, _: ConnectionId) -> usize {
        0
    }

    fn pause_reading(&mut self, connection: ConnectionId, paused: bool) {
        if let Some(socket) = self.sockets.get_mut(&connection) {
            socket.is_paused = paused;
        }
    }

    fn close(&mut self, _: ConnectionId) {
        self.unsupported.get_or_insert("a connection was closed");
    }

    fn register_file(&mut self, _: OwnedFd, _: bool) -> FileId {
        FileId(self.next_id())
    }

    fn close_file(&mut self, _: FileId) {}

    fn submit_write(&mut self, write: Write) -> Option<io::Result<()>> {
        self.submit_vectored(write, Vec::new())
    }

    fn submit_vectored(&mut self, write: Write, more: Vec<Bytes>) -> Option<io::Result<()>> {
        if self.is_counted {
            self.counts.written_bytes += write.length_with(&more) as u64;
        }
        if write.route == Route::Inline {
            return Some(Ok(()));
        }
        let (operation, completed) = (write.operation, self.now);
        self.tell(Event::Written { operation, result: Ok(()), completed });
        None
    }

    fn submit_read(&mut self, _: OperationId, _: FileId, _: u64, _: usize) {
        self.unsupported.get_or_insert("a file was read");
    }

    fn waker(&self) -> Waker {
        self.waker.clone()
    }
}
