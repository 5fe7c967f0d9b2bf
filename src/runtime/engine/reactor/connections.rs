//! The reactor's connections: accepting, reading frames, sending and closing. The backend reports
//! each completed operation to the method named after it, such as `accepted` or `received`.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::time::Duration;

use bytes::Bytes;

use super::{Backend, Delivery, Reactor};
use crate::kafka::types::MonotonicTime;
use crate::runtime::engine::framing::SendQueue;
use crate::runtime::engine::framing::placing::{Frame, PlacingReader};
use crate::runtime::engine::tls::{Session, TlsError};
use crate::runtime::engine::{CloseReason, ConnectionId, DEFERRED_BYTES_MAX, Event, peers, socket};
use crate::runtime::measure::clock;

/// The pause after an accept that failed for lack of descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);
/// The most buffers passed to one `sendmsg`. Any further queued buffers take another call.
const SEND_PIECES_MAX: usize = 64;
/// The size of the small iovec array that most sends use. It holds one frame with its payload, with
/// room to spare.
const SEND_PIECES_FEW: usize = 8;

/// The number of bytes after which one connection is not read again in the same batch of events. It
/// applies while large frames are received directly into the app's memory, which takes one read per
/// frame. The value equals what a single read of small frames can return.
pub(in crate::runtime::engine) const READ_ON_BYTES_MAX: usize = 512 << 10;

/// The number of low bits of a connection id that hold its slot. The bits above count the
/// connections opened so far, so an id is unique and still indexes its connection directly.
const CONNECTION_SLOT_BITS: u32 = 20;

/// A slot number no connection ever has.
const NO_SLOT: usize = (1 << CONNECTION_SLOT_BITS) - 1;

pub(in crate::runtime::engine) fn slot_of(connection: ConnectionId) -> usize {
    connection.0 as usize & NO_SLOT
}

/// One connection. It lives until no operation in flight refers to it.
pub(in crate::runtime::engine) struct Connection {
    pub(in crate::runtime::engine) id: ConnectionId,
    pub(in crate::runtime::engine) socket: OwnedFd,
    reader: PlacingReader,
    pub(super) queue: SendQueue,
    /// The TLS session, if the connection is encrypted. It decrypts into `reader` and encrypts into
    /// `queue`.
    tls: Option<Box<Session>>,
    /// Whether the connection is established and can carry data.
    is_up: bool,
    /// Whether the app has paused the connection, so that no further reads are started.
    pub(super) is_paused: bool,
    receive_in_flight: bool,
    /// Whether the last read did not fill its buffer, which means that the socket had no more data.
    pub(in crate::runtime::engine) is_drained: bool,
    pub(super) poll_in_flight: bool,
    /// Whether sending the queued bytes is postponed until the event loop has handled its current
    /// batch of events, as opposed to waiting for room in the socket.
    pub(super) is_deferred: bool,
    /// Whether the app has called `close`. The connection then ends as soon as its queue is empty.
    pub(super) closes_when_sent: bool,
    /// Whether the app has been told that the connection has closed. The slot is then kept only for
    /// operations in flight.
    is_closed: bool,
    pub(super) last_progress: MonotonicTime,
}

impl Connection {
    fn push_frame(&mut self, head: Bytes, payload: &[Bytes]) {
        match &mut self.tls {
            None => self.queue.push_frame(head, payload),
            Some(session) => session.push_frame(&mut self.queue, head, payload),
        }
    }

    /// Returns the address and length of the buffer for the next read from the socket.
    pub(in crate::runtime::engine) fn spare(&mut self) -> (*mut u8, usize) {
        match &mut self.tls {
            None => self.reader.spare(),
            Some(session) => {
                let spare = session.spare();
                (spare.as_mut_ptr(), spare.len())
            }
        }
    }

    /// Marks the first `length` bytes of [`Connection::spare`] as received, and decrypts them if
    /// necessary.
    ///
    /// # Safety
    /// Those bytes must have been written since `spare` was called.
    unsafe fn received(&mut self, length: usize) -> Result<(), TlsError> {
        match &mut self.tls {
            None => {
                // SAFETY: the caller guarantees that the bytes were written.
                self.is_drained = !unsafe { self.reader.received(length) };
                Ok(())
            }
            Some(session) => {
                self.is_drained = length < session.spare().len();
                session.received(length, &mut self.reader.plain, &mut self.queue)
            }
        }
    }

    /// Returns whether a TLS handshake is in progress.
    fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|session| session.is_handshaking())
    }

    /// Sends as much of the first `PIECES` queued pieces as the socket accepts. Returns the number
    /// of bytes sent.
    fn send_now<const PIECES: usize>(&self) -> io::Result<usize> {
        let mut pieces = [io::IoSlice::new(&[]); PIECES];
        let count = self.queue.io_slices(&mut pieces);
        socket::send_now(&self.socket, &pieces[..count])
    }
}

/// Returns the connection `id`, unless it is closed. This is a free function so that it borrows no
/// other part of the reactor.
#[inline]
fn open_in(connections: &mut [Option<Connection>], id: ConnectionId) -> Option<&mut Connection> {
    connections.get_mut(slot_of(id))?.as_mut().filter(|open| open.id == id && !open.is_closed)
}

impl<B: Backend> Reactor<B> {
    #[cold]
    pub(in crate::runtime::engine) fn accepted(
        &mut self,
        listener: RawFd,
        result: i32,
        now: MonotonicTime,
    ) {
        if result >= 0 {
            // SAFETY: a non-negative accept result is a new descriptor nobody else owns.
            let socket = unsafe { std::net::TcpStream::from_raw_fd(result) };
            if peers::is_allowed(|| socket.peer_addr())
                && let Some(socket) = super::listener::deal(listener, socket.into())
            {
                self.adopt(socket, now);
            }
        }
        match -result {
            // The process is out of descriptors or memory, so an immediate retry would fail again.
            libc::EMFILE | libc::ENFILE | libc::ENOBUFS | libc::ENOMEM => {
                self.accepts_paused.push(listener);
                self.wake_for_housekeeping(now.plus(ACCEPT_PAUSE));
            }
            _ => self.backend.accept(listener),
        }
    }

    /// Begins to serve a connection that this loop or another has accepted.
    #[cold]
    pub(super) fn adopt(&mut self, socket: OwnedFd, now: MonotonicTime) {
        if socket::set_no_delay(&socket).is_ok() {
            let reader =
                PlacingReader::new(self.limits.frame_bytes_max, self.placer.clone(), false);
            let connection = self.add_connection(socket, reader, now);
            self.tell(Event::Accepted { connection });
            self.come_up(connection);
        }
    }

    pub(super) fn add_connection(
        &mut self,
        socket: OwnedFd,
        reader: PlacingReader,
        now: MonotonicTime,
    ) -> ConnectionId {
        let slot = self.connections.iter().position(Option::is_none).unwrap_or_else(|| {
            self.connections.push(None);
            self.connections.len() - 1
        });
        self.connections_opened += 1;
        let id = ConnectionId(self.connections_opened << CONNECTION_SLOT_BITS | slot as u64);
        self.connections[slot] = Some(Connection {
            id,
            socket,
            reader,
            queue: SendQueue::new(),
            tls: None,
            is_up: false,
            is_paused: false,
            receive_in_flight: false,
            is_drained: true,
            poll_in_flight: false,
            is_deferred: false,
            closes_when_sent: false,
            is_closed: false,
            last_progress: now,
        });
        id
    }

    /// Starts connecting to `address`, and returns the id of the new connection.
    pub(super) fn open_to(&mut self, address: SocketAddr, now: MonotonicTime) -> ConnectionId {
        let stream = match socket::stream(address) {
            Ok(stream) => stream,
            Err(error) => {
                self.connections_opened += 1;
                // No socket was created, so the id gets a slot number that no connection has. Only
                // the `Closed` event refers to this id.
                let id =
                    ConnectionId(self.connections_opened << CONNECTION_SLOT_BITS | NO_SLOT as u64);
                self.tell(Event::Closed { connection: id, reason: CloseReason::Error(error) });
                return id;
            }
        };
        // On a TLS connection, frames cannot be received directly into the app's memory, because
        // TLS decrypts into the ordinary read buffer.
        let placer = self.placer.clone().filter(|_| self.tls.is_none());
        let reader = PlacingReader::new(self.response_bytes_max, placer, true);
        let id = self.add_connection(stream, reader, now);
        if let Some(tls) = self.tls.clone()
            && let Some(connection) = self.connection(id)
        {
            match Session::begin(&tls, address, &mut connection.queue) {
                Ok(session) => connection.tls = Some(session),
                Err(error) => {
                    self.finish_connection(id, CloseReason::Tls(error));
                    return id;
                }
            }
        }
        if let Some(connection) = open_in(&mut self.connections, id) {
            connection.poll_in_flight = true;
            self.backend.connect(connection, address);
        }
        id
    }

    pub(super) fn connection(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(slot_of(id))?.as_mut().filter(|connection| connection.id == id)
    }

    pub(in crate::runtime::engine) fn open_connection(
        &mut self,
        id: ConnectionId,
    ) -> Option<&mut Connection> {
        open_in(&mut self.connections, id)
    }

    #[cold]
    pub(in crate::runtime::engine) fn connected(
        &mut self,
        id: ConnectionId,
        result: i32,
        now: MonotonicTime,
    ) {
        let Some(connection) = self.connection(id) else { return };
        assert!(connection.poll_in_flight && !connection.is_up, "a connect completes once");
        connection.poll_in_flight = false;
        if connection.is_closed {
            self.free_if_idle(id);
        } else if result < 0 {
            self.finish_connection(id, CloseReason::Error(io::Error::from_raw_os_error(-result)));
        } else {
            connection.last_progress = now;
            if connection.tls.is_some() {
                self.wake_for_housekeeping(now.plus(self.limits.half_frame_idle_max));
            } else {
                self.tell(Event::Connected { connection: id });
            }
            self.come_up(id);
        }
    }

    fn come_up(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connection(id) {
            connection.is_up = true;
        }
        self.receive_next(id);
        self.flush(id);
    }

    pub(super) fn receive_next(&mut self, id: ConnectionId) {
        let Some(connection) = open_in(&mut self.connections, id) else { return };
        if connection.receive_in_flight || connection.is_paused || !connection.is_up {
            return;
        }
        connection.receive_in_flight = true;
        self.backend.receive(connection);
    }

    pub(in crate::runtime::engine) fn received(
        &mut self,
        id: ConnectionId,
        result: i32,
        now: MonotonicTime,
    ) {
        debug_assert!(
            self.connection(id).is_some_and(|connection| connection.receive_in_flight),
            "a connection outlives the receive into its buffer"
        );
        self.take_in(id, result, now);
        let mut total = usize::try_from(result).unwrap_or(usize::MAX);
        while total < READ_ON_BYTES_MAX
            && let Some(connection) = self.open_connection(id)
            && connection.reader.is_placing()
            && !connection.is_drained
            && !connection.is_paused
        {
            debug_assert!(!connection.receive_in_flight, "one receive at a time owns the buffer");
            let (fd, (spare, room)) = (connection.socket.as_raw_fd(), connection.spare());
            // SAFETY: `spare` points to `room` bytes of the connection, and no receive is in flight.
            let length = unsafe { libc::recv(fd, spare.cast(), room, libc::MSG_DONTWAIT) };
            match socket::check(length as i32) {
                Ok(length) => self.take_in(id, length, clock::now()),
                Err(error) if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EINTR)) => {
                    return;
                }
                Err(error) => return self.finish_connection(id, CloseReason::Error(error)),
            }
            total += length.unsigned_abs();
        }
    }

    /// Handles the result of one read.
    fn take_in(&mut self, id: ConnectionId, result: i32, now: MonotonicTime) {
        let Some(connection) = self.connection(id) else { return };
        connection.receive_in_flight = false;
        if connection.is_closed {
            self.free_if_idle(id);
            return;
        }
        let Ok(length) = usize::try_from(result) else {
            match -result {
                libc::EINTR | libc::EAGAIN => self.receive_next(id),
                error => self
                    .finish_connection(id, CloseReason::Error(io::Error::from_raw_os_error(error))),
            }
            return;
        };
        if length == 0 {
            self.finish_connection(id, CloseReason::Orderly);
            return;
        }
        // While a connection is closing, received bytes do not reset its idle timeout. Only the
        // peer's reading of the queued bytes does.
        if !connection.closes_when_sent {
            connection.last_progress = now;
        }
        let was_handshaking = connection.is_handshaking();
        // SAFETY: the kernel has written `length` bytes into the spare room it was given.
        let taken_in = unsafe { connection.received(length) };
        if connection.tls.is_some() {
            if was_handshaking && !connection.is_handshaking() {
                self.tell(Event::Connected { connection: id });
            }
            // Send whatever TLS has queued in reply, including an alert that explains a failure.
            self.flush(id);
        }
        if let Err(error) = taken_in {
            return self.finish_connection(id, CloseReason::Tls(error));
        }
        self.deliver_frames(id, now);
        self.deferred_receives.push(id);
    }

    fn deliver_frames(&mut self, id: ConnectionId, now: MonotonicTime) {
        while let Some(connection) = self.open_connection(id) {
            match connection.reader.next_frame() {
                Ok(Some(Frame::Placed(frame))) => {
                    self.events.push_back(Delivery::Placed(id, frame, now));
                }
                Ok(Some(Frame::Plain(frame))) => {
                    self.tell(Event::Frame { connection: id, frame, received: now });
                }
                Ok(None) => {
                    if connection.reader.is_mid_frame() {
                        self.wake_for_housekeeping(now.plus(self.limits.half_frame_idle_max));
                    }
                    return;
                }
                Err(length) => {
                    self.finish_connection(id, CloseReason::BadFrameLength(length));
                }
            }
        }
    }

    pub(super) fn send_frame(&mut self, id: ConnectionId, head: Bytes, payload: &[Bytes]) {
        let Some(connection) = self.open_connection(id) else { return };
        connection.push_frame(head, payload);
        let is_blocked = !connection.is_up || connection.poll_in_flight;
        if is_blocked || connection.queue.bytes() >= DEFERRED_BYTES_MAX {
            self.flush(id);
        } else if !std::mem::replace(&mut connection.is_deferred, true) {
            self.deferred_sends.push(id);
        }
    }

    /// Sends the frames that were held back until the end of the batch of events. Connections are
    /// served in the order in which each first queued such a frame.
    pub(super) fn flush_deferred(&mut self) {
        for index in 0..self.deferred_sends.len() {
            self.flush(self.deferred_sends[index]);
        }
        self.deferred_sends.clear();
    }

    pub(super) fn flush(&mut self, id: ConnectionId) {
        let Some(connection) = self.open_connection(id) else { return };
        connection.is_deferred = false;
        if !connection.is_up || connection.poll_in_flight {
            return;
        }
        while !connection.queue.is_empty() {
            let sent = match connection.queue.pieces() {
                0..=SEND_PIECES_FEW => connection.send_now::<SEND_PIECES_FEW>(),
                _ => connection.send_now::<SEND_PIECES_MAX>(),
            };
            match sent {
                Ok(0) => return self.wait_until_writable(id),
                Ok(length) => connection.queue.advance(length),
                Err(error) => return self.finish_connection(id, CloseReason::Error(error)),
            }
        }
        if connection.closes_when_sent {
            self.finish_connection(id, CloseReason::Orderly);
        }
    }

    #[inline(never)]
    fn wait_until_writable(&mut self, id: ConnectionId) {
        let Some(connection) = open_in(&mut self.connections, id) else { return };
        connection.poll_in_flight = true;
        self.backend.await_writable(connection);
    }

    pub(in crate::runtime::engine) fn writable(&mut self, id: ConnectionId, now: MonotonicTime) {
        debug_assert!(
            self.connection(id)
                .map_or(!B::BORROWS_CONNECTIONS, |connection| connection.poll_in_flight),
            "a borrowed connection outlives its poll, which completes once"
        );
        let Some(connection) = self.connection(id) else { return };
        connection.poll_in_flight = false;
        if connection.is_closed {
            self.free_if_idle(id);
        } else {
            connection.last_progress = now;
            self.flush(id);
        }
    }

    /// Closes the connection and tells the app why. The socket is released once no operation in
    /// flight uses it.
    #[cold]
    pub(in crate::runtime::engine) fn finish_connection(
        &mut self,
        id: ConnectionId,
        reason: CloseReason,
    ) {
        let Some(connection) = self.open_connection(id) else { return };
        connection.is_closed = true;
        connection.queue.clear();
        socket::shut_down(&connection.socket);
        self.tell(Event::Closed { connection: id, reason });
        self.free_if_idle(id);
    }

    fn free_if_idle(&mut self, id: ConnectionId) {
        let idle = self
            .connection(id)
            .is_some_and(|c| c.is_closed && !c.receive_in_flight && !c.poll_in_flight);
        if idle || !B::BORROWS_CONNECTIONS {
            assert!(
                self.connection(id).is_some_and(|connection| connection.is_closed),
                "a slot is freed only by the closed connection that holds it"
            );
            self.connections[slot_of(id)] = None;
        }
    }

    /// Closes the connections that have made no progress for the idle limit: in the middle of a
    /// frame or a handshake, or while closing to a peer that does not read.
    #[cold]
    pub(super) fn close_idle(&mut self, now: MonotonicTime) {
        for slot in 0..self.connections.len() {
            let Some(connection) = &self.connections[slot] else { continue };
            let owes_bytes = connection.reader.is_mid_frame() || connection.is_handshaking();
            let is_stuck = connection.closes_when_sent || (owes_bytes && !connection.is_paused);
            if connection.is_closed || !is_stuck {
                continue;
            }
            let (id, due) =
                (connection.id, connection.last_progress.plus(self.limits.half_frame_idle_max));
            if due <= now {
                self.finish_connection(id, CloseReason::Idle);
            } else {
                self.wake_for_housekeeping(due);
            }
        }
    }
}
