//! The `uring` engine: each shard (an event-loop thread) has one io_uring, which handles its disk
//! and socket operations, wake-ups and timeouts.
//!
//! The hot path takes no lock and allocates nothing. It makes one `io_uring_enter` per batch of
//! events, which both submits and waits, and one send per connection. The loop sleeps in the kernel
//! whenever it is idle, after a moment of polling if it is configured to spin.

mod operation;
mod ring;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use io_uring::{IoUring, opcode, types};

use self::operation::{Operation, Operations, Pieces};
use self::ring::Ring;
use super::reactor::{Backend, Connection, Reactor, Read};
use super::{App, EngineError, Limits, LoopOptions, Waker, Write, affinity, helper, socket};
use crate::kafka::types::{Idle, MonotonicTime, Sync};

/// IORING_RECVSEND_POLL_FIRST (5.19): wait for the socket before the first try.
const POLL_FIRST: u16 = 1;

/// Runs `app` on the calling thread until it is finished, and returns it.
pub fn run<A: App>(app: A, limits: Limits, options: LoopOptions) -> Result<A, EngineError> {
    if let Some(cpu) = options.cpu {
        affinity::pin_to(cpu).map_err(|source| failed("sched_setaffinity", source))?;
    }
    run_on(Reactor::new(Uring::new(options.idle)?, limits)?, app)
}

fn run_on<A: App>(mut reactor: Reactor<Uring>, mut app: A) -> Result<A, EngineError> {
    let ended = catch_unwind(AssertUnwindSafe(|| {
        let hosted = reactor.host(&mut app);
        reactor.close_connections();
        hosted.and(reactor.backend.shut_down())
    }));
    if ended.is_err() || !reactor.backend.operations.is_idle() {
        // Leak the reactor, because the kernel may still use the buffers of operations in flight,
        // even after the ring is closed.
        std::mem::forget(reactor);
    }
    ended.unwrap_or_else(|panic| Err(EngineError::panicked("uring", &*panic))).map(|()| app)
}

/// Returns whether io_uring is forbidden to this process, missing or too old. A lack of memory or
/// descriptors does not count as a denial, and is reported as an engine error instead.
pub(crate) fn is_denied() -> bool {
    static IS_DENIED: LazyLock<bool> = LazyLock::new(|| match IoUring::new(1) {
        Ok(ring) => !ring.params().is_feature_ext_arg(),
        Err(error) => {
            matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::Unsupported)
        }
    });
    *IS_DENIED
}

fn failed(operation: &'static str, source: io::Error) -> EngineError {
    EngineError::Io { engine: "uring", operation, source }
}

struct Uring {
    ring: Ring,
    operations: Operations,
    completions: Vec<(u64, i32)>,
}

impl Backend for Uring {
    const NAME: &'static str = "uring";
    const BORROWS_CONNECTIONS: bool = true;

    fn add_listener(&mut self, _: &OwnedFd) -> io::Result<()> {
        Ok(())
    }

    fn accept(&mut self, listener: RawFd) {
        let accept =
            opcode::Accept::new(types::Fd(listener), std::ptr::null_mut(), std::ptr::null_mut())
                .flags(libc::SOCK_CLOEXEC)
                .build();
        self.ring.push(accept, self.operations.start(Operation::Accept { listener }));
    }

    fn connect(&mut self, connection: &Connection, address: SocketAddr) {
        let raw = Box::new(socket::RawAddress::new(address));
        let entry = opcode::Connect::new(fd_of(connection), raw.as_ptr(), raw.length()).build();
        let operation = Operation::Connect { connection: connection.id, _address: raw };
        self.ring.push(entry, self.operations.start(operation));
    }

    #[inline]
    fn receive(&mut self, connection: &mut Connection) {
        // `POLL_FIRST` needs Linux 5.19. So does `coop_taskrun`, so a kernel that granted
        // `coop_taskrun` also supports `POLL_FIRST`.
        let polls_first = self.ring.flags().coop_taskrun && connection.is_drained;
        let (spare, spare_bytes) = connection.spare();
        let length = u32::try_from(spare_bytes).unwrap_or(u32::MAX);
        let receive = opcode::Recv::new(fd_of(connection), spare, length)
            .ioprio(if polls_first { POLL_FIRST } else { 0 })
            .build();
        let key = self.operations.start(Operation::Receive { connection: connection.id });
        self.ring.push(receive, key);
    }

    fn await_writable(&mut self, connection: &Connection) {
        let poll = opcode::PollAdd::new(fd_of(connection), libc::POLLOUT as u32).build();
        let key = self.operations.start(Operation::Writable { connection: connection.id });
        self.ring.push(poll, key);
    }

    fn write(reactor: &mut Reactor<Uring>, fd: RawFd, write: Write, more: Vec<Bytes>) {
        reactor.backend.write_async(fd, write, more);
    }

    fn read(reactor: &mut Reactor<Uring>, mut read: Read) {
        let Uring { ring, operations, .. } = &mut reactor.backend;
        let (target, length) = (read.buffer.as_mut_ptr(), read.buffer.len() as u32);
        let entry =
            opcode::Read::new(types::Fd(read.fd), target, length).offset(read.position).build();
        // A buffered read is forced to a kernel worker, because it would otherwise allocate its
        // readahead pages and copy them on the event loop's thread.
        let entry =
            if read.is_direct { entry } else { entry.flags(io_uring::squeue::Flags::ASYNC) };
        ring.push(entry, operations.start(Operation::Read(read)));
    }

    #[inline]
    fn submit(&mut self) {
        self.ring.submit();
    }

    #[inline]
    fn wait(&mut self, waker: &Waker, deadline: Option<MonotonicTime>) -> Result<(), EngineError> {
        if !self.ring.is_watching() {
            waker.drain();
            self.ring.watch(waker.as_raw_fd());
        }
        if waker.prepare_sleep() {
            self.ring.wait_until(deadline)
        } else {
            self.ring.submit_and_wait(Some(Duration::ZERO))
        }
    }

    #[inline]
    fn reap(reactor: &mut Reactor<Uring>, now: MonotonicTime) {
        let mut completions = std::mem::take(&mut reactor.backend.completions);
        reactor.backend.ring.completions(&mut completions);
        for (key, result) in completions.drain(..) {
            reactor.complete(key, result, now);
        }
        reactor.backend.completions = completions;
    }
}

impl Reactor<Uring> {
    fn complete(&mut self, key: u64, result: i32, now: MonotonicTime) {
        let Some(operation) = self.backend.operations.finish(key) else { return };
        match operation {
            Operation::Accept { listener } => self.accepted(listener, result, now),
            Operation::Connect { connection, .. } => self.connected(connection, result, now),
            Operation::Receive { connection } => self.received(connection, result, now),
            Operation::Writable { connection } => self.writable(connection, now),
            Operation::Write { fd, write, pieces } => {
                self.write_completed(fd, write, &pieces.more, result, 0, now)
            }
            Operation::LinkedWrite { sync, .. } => {
                self.backend.operations.linked_write_done(sync, result)
            }
            Operation::LinkedSync { fd, write, more, write_result } => {
                self.write_completed(fd, write, &more, write_result, result, now);
            }
            Operation::Read(read) => self.read_done(read, outcome(result)),
        }
    }

    /// Handles the results of a write (`wrote`) and of its sync (`synced`), and passes any
    /// unwritten remainder to a helper thread.
    ///
    /// A write that fails or is short cancels its linked sync, whose result is then ignored. A sync
    /// that fails is never repeated, since the kernel may have dropped the dirty pages.
    fn write_completed(
        &mut self,
        fd: RawFd,
        mut write: Write,
        more: &[Bytes],
        wrote: i32,
        synced: i32,
        now: MonotonicTime,
    ) {
        let has_sync_failed = synced < 0 && synced != -libc::ECANCELED;
        let rest = if usize::try_from(wrote) == Ok(write.length_with(more)) {
            Ok(None)
        } else {
            write = write.joined(more);
            helper::remainder(&write, outcome(wrote))
        };
        let result = match rest {
            Ok(Some(rest)) if !has_sync_failed => {
                return self.write_on_helper(fd, rest, Vec::new());
            }
            Ok(_) => outcome(synced).map(drop),
            Err(error) => Err(error),
        };
        self.write_done(&write, result, now);
    }
}

impl Uring {
    fn new(idle: Idle) -> Result<Uring, EngineError> {
        let completions = Vec::with_capacity(256);
        Ok(Uring { ring: Ring::new(idle)?, operations: Operations::new(), completions })
    }

    #[inline(never)]
    fn write_async(&mut self, fd: RawFd, write: Write, more: Vec<Bytes>) {
        let Write { position, ref data, sync, .. } = write;
        let fsync = || opcode::Fsync::new(types::Fd(fd)).flags(types::FsyncFlags::DATASYNC).build();
        if data.is_empty() && more.is_empty() {
            let key =
                self.operations.start(Operation::LinkedSync { fd, write, more, write_result: 0 });
            self.ring.push(fsync(), key);
            return;
        }
        let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
        let flags = if sync == Sync::Dsync { libc::RWF_DSYNC } else { 0 };
        let pieces = Pieces::new(&write, more);
        let entry = match &pieces.list[..] {
            [] => opcode::Write::new(types::Fd(fd), data.as_ptr(), length)
                .offset(position)
                .rw_flags(flags)
                .build(),
            list => opcode::Writev::new(types::Fd(fd), list.as_ptr(), list.len() as u32)
                .offset(position)
                .rw_flags(flags)
                .build(),
        };
        match sync {
            Sync::None | Sync::Dsync => {
                let key = self.operations.start(Operation::Write { fd, write, pieces });
                self.ring.push(entry, key);
            }
            Sync::Fdatasync => {
                let (data, more) = (data.clone(), pieces.more.clone());
                let sync_key = self.operations.start(Operation::LinkedSync {
                    fd,
                    write,
                    more,
                    write_result: 0,
                });
                let write_key = self.operations.start(Operation::LinkedWrite {
                    sync: sync_key,
                    _data: data,
                    _pieces: pieces,
                });
                self.ring.push_linked((entry, write_key), (fsync(), sync_key));
            }
        }
    }

    /// Waits until no operation is in flight, because the kernel may use their buffers until then.
    fn shut_down(&mut self) -> Result<(), EngineError> {
        // Disk operations are allowed to finish. Only those that wait for a socket are cancelled.
        while self.operations.uses_disk() {
            self.discard_completions()?;
        }
        self.ring.cancel_all(&mut self.operations)?;
        while !self.operations.is_idle() {
            self.discard_completions()?;
        }
        Ok(())
    }

    fn discard_completions(&mut self) -> Result<(), EngineError> {
        self.ring.submit_and_wait(None)?;
        let mut completions = Vec::new();
        self.ring.completions(&mut completions);
        for (key, _) in completions {
            self.operations.finish(key);
        }
        Ok(())
    }
}

fn outcome(result: i32) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))
}

fn fd_of(connection: &Connection) -> types::Fd {
    types::Fd(connection.socket.as_raw_fd())
}
