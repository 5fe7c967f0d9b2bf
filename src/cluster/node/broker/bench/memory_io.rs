//! An [`Io`] that makes no system calls: sent frames are collected in a list, writes are discarded,
//! and the benchmark sets the time.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use bytes::{Bytes, BytesMut};

use crate::kafka::types::MonotonicTime;
use crate::runtime::engine::tls::Tls;
use crate::runtime::engine::{ConnectionId, Event, FileId, Io, OperationId, Route, Waker, Write};

pub(super) struct MemoryIo {
    pub(super) now: MonotonicTime,
    /// The events for the shard's next batch.
    pub(super) events: Vec<Event>,
    /// The frames that the shard has sent.
    pub(super) frames: Vec<(ConnectionId, BytesMut)>,
    /// Connections that the shard has requested and that are not established yet.
    pub(super) connecting: Vec<ConnectionId>,
    /// The last connection or file id that was handed out. Both ends of a connection share its id,
    /// so each broker starts from a different number.
    last_id: u64,
    buffer: BytesMut,
    waker: Waker,
}

impl MemoryIo {
    pub(super) fn new(first_id: u64) -> io::Result<MemoryIo> {
        Ok(MemoryIo {
            now: MonotonicTime::ZERO,
            events: Vec::new(),
            frames: Vec::new(),
            connecting: Vec::new(),
            last_id: first_id,
            buffer: BytesMut::with_capacity(1 << 20),
            waker: Waker::new()?,
        })
    }

    /// Concatenates the pieces into a frame, reusing one buffer.
    pub(super) fn frame(&mut self, head: &[u8], payload: &[Bytes]) -> BytesMut {
        self.buffer.extend_from_slice(head);
        payload.iter().for_each(|piece| self.buffer.extend_from_slice(piece));
        self.buffer.split()
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

impl Io for MemoryIo {
    fn now(&self) -> MonotonicTime {
        self.now
    }

    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        Ok(address)
    }

    fn connect(&mut self, _: SocketAddr) -> ConnectionId {
        let connection = ConnectionId(self.next_id());
        self.connecting.push(connection);
        connection
    }

    fn encrypt(&mut self, _: Tls) {}

    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        let frame = self.frame(&head, payload);
        self.frames.push((connection, frame));
    }

    fn unsent_bytes(&self, _: ConnectionId) -> usize {
        0
    }

    fn pause_reading(&mut self, _: ConnectionId, _: bool) {}

    fn close(&mut self, _: ConnectionId) {}

    fn register_file(&mut self, _: OwnedFd, _: bool) -> FileId {
        FileId(self.next_id())
    }

    fn close_file(&mut self, _: FileId) {}

    fn submit_write(&mut self, write: Write) -> Option<io::Result<()>> {
        if write.route == Route::Inline {
            return Some(Ok(()));
        }
        let (operation, completed) = (write.operation, self.now);
        self.events.push(Event::Written { operation, result: Ok(()), completed });
        None
    }

    fn submit_read(&mut self, operation: OperationId, _: FileId, _: u64, _: usize) {
        self.events.push(Event::Read { operation, result: Err(io::ErrorKind::Unsupported.into()) });
    }

    fn waker(&self) -> Waker {
        self.waker.clone()
    }
}
