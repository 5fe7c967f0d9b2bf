//! The io_uring operations in flight. Each one owns the memory that the kernel may still access.

use std::os::fd::RawFd;

use bytes::Bytes;
use slab::Slab;

use super::super::helper::PIECES_MAX;
use super::super::reactor::Read;
use super::super::socket::RawAddress;
use super::super::{ConnectionId, Write};

/// The further pieces that follow a write's data (`more`), and the iovec list of all pieces for the
/// kernel (`list`). Both are empty for a write in one piece.
pub(super) struct Pieces {
    pub(super) more: Vec<Bytes>,
    pub(super) list: Vec<libc::iovec>,
}

impl Pieces {
    pub(super) fn new(write: &Write, more: Vec<Bytes>) -> Pieces {
        let entry = |piece: &Bytes| libc::iovec {
            iov_base: piece.as_ptr().cast_mut().cast(),
            iov_len: piece.len(),
        };
        let count = if more.is_empty() { 0 } else { PIECES_MAX };
        let list = write.pieces_with(&more).take(count).map(entry).collect();
        Pieces { more, list }
    }
}

/// An operation that was submitted to the ring.
pub(super) enum Operation {
    Accept {
        listener: RawFd,
    },
    Connect {
        connection: ConnectionId,
        _address: Box<RawAddress>,
    },
    Receive {
        connection: ConnectionId,
    },
    Writable {
        connection: ConnectionId,
    },
    Write {
        fd: RawFd,
        write: Write,
        pieces: Pieces,
    },
    /// A write that is linked to an fdatasync. Its result is stored in the `LinkedSync` whose key
    /// is `sync`.
    LinkedWrite {
        sync: u64,
        _data: Bytes,
        _pieces: Pieces,
    },
    /// The fdatasync that follows a `LinkedWrite`, or a sync without a write.
    LinkedSync {
        fd: RawFd,
        write: Write,
        more: Vec<Bytes>,
        write_result: i32,
    },
    Read(Read),
}

/// All operations in flight, by the key that the ring returns as `user_data`.
pub(super) struct Operations {
    in_flight: Slab<Operation>,
}

impl Operations {
    pub(super) fn new() -> Operations {
        Operations { in_flight: Slab::with_capacity(256) }
    }

    pub(super) fn start(&mut self, operation: Operation) -> u64 {
        self.in_flight.insert(operation) as u64
    }

    /// Removes and returns the operation with a completion's `key`. Returns `None` for keys without
    /// an operation, such as those of cancel requests.
    pub(super) fn finish(&mut self, key: u64) -> Option<Operation> {
        self.in_flight.try_remove(usize::try_from(key).ok()?)
    }

    pub(super) fn linked_write_done(&mut self, sync: u64, result: i32) {
        if let Some(Operation::LinkedSync { write_result, .. }) =
            self.in_flight.get_mut(sync as usize)
        {
            *write_result = result;
        }
    }

    pub(super) fn uses_disk(&self) -> bool {
        self.in_flight.iter().any(|(_, operation)| match operation {
            Operation::Write { .. }
            | Operation::LinkedWrite { .. }
            | Operation::LinkedSync { .. }
            | Operation::Read(_) => true,
            Operation::Accept { .. }
            | Operation::Connect { .. }
            | Operation::Receive { .. }
            | Operation::Writable { .. } => false,
        })
    }

    pub(super) fn keys(&self) -> Vec<u64> {
        self.in_flight.iter().map(|(key, _)| key as u64).collect()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }
}
