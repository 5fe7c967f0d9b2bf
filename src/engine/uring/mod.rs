//! The `uring` engine: one io_uring per shard carries disk, sockets, wake-ups and the deadline.
//!
//! Hot path: one `io_uring_enter` per batch of events, which submits and waits, and one send per
//! connection; no lock and no allocation. It sleeps in the kernel whenever there is nothing to do,
//! after a moment of polling if it is told to spin.

mod connections;
mod files;
mod operation;
mod ring;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use io_uring::{opcode, types};

use self::connections::{Connection, slot_of};
use self::files::Files;
use self::operation::{Operation, Operations};
use self::ring::Ring;
use super::helper;
use super::helper_pool::HelperPool;
use super::tls::Tls;
use super::{
    App, CloseReason, ConnectionId, EngineError, Event, FileId, Io, Limits, LoopOptions,
    OperationId, Route, Waker, Write, affinity, socket,
};
use crate::measure::clock;
use crate::types::{Idle, MonotonicTime, Sync};

/// Which io_uring set-up was obtained, for the report.
pub use self::ring::SetupFlags;

/// Hosts `app` on the calling thread until it is finished, and gives it back.
pub fn run<A: App>(app: A, limits: Limits, options: LoopOptions) -> Result<A, EngineError> {
    if let Some(cpu) = options.cpu {
        affinity::pin_to(cpu).map_err(|source| failed("sched_setaffinity", source))?;
    }
    run_on(Uring::new(limits, options.idle)?, app)
}

fn run_on<A: App>(mut uring: Uring, mut app: A) -> Result<A, EngineError> {
    let ended = catch_unwind(AssertUnwindSafe(|| {
        let hosted = host(&mut app, &mut uring);
        hosted.and(uring.shut_down())
    }));
    if ended.is_err() || !uring.operations.is_idle() {
        // The kernel may still use the buffers of what is in flight, even after the ring is closed.
        std::mem::forget(uring);
    }
    ended.unwrap_or_else(|panic| Err(EngineError::panicked("uring", &*panic))).map(|()| app)
}

fn host<A: App>(app: &mut A, uring: &mut Uring) -> Result<(), EngineError> {
    app.start(uring);
    loop {
        while let Some(event) = uring.events.pop_front() {
            app.on_event(uring, event);
        }
        uring.flush_deferred();
        app.on_batch_end(uring);
        uring.flush_deferred();
        if !uring.events.is_empty() {
            continue;
        }
        if app.is_finished() {
            return Ok(());
        }
        uring.turn(app.deadline())?;
    }
}

/// What the kernel grants here, without starting anything.
pub fn probe() -> Result<SetupFlags, EngineError> {
    Ring::new(Idle::Sleep).map(|ring| ring.flags())
}

fn failed(operation: &'static str, source: io::Error) -> EngineError {
    EngineError::Io { engine: "uring", operation, source }
}

struct Uring {
    ring: Ring,
    limits: Limits,
    operations: Operations,
    connections: Vec<Option<Connection>>,
    connections_opened: u64,
    /// Connections with frames that wait for the end of the batch.
    deferred_sends: Vec<ConnectionId>,
    /// Connections whose next receive starts after the batch, when its frames have been dropped and
    /// the read buffer can be reused.
    deferred_receives: Vec<ConnectionId>,
    tls: Option<Tls>,
    /// The largest frame on connections that this side opens.
    response_bytes_max: usize,
    /// Before `files`, since fields are dropped in order: its drop waits for the writes handed over,
    /// and their descriptors must stay open until then.
    helper: Option<HelperPool>,
    helper_completions: Vec<helper::Completion>,
    files: Files,
    events: VecDeque<Event>,
    waker: Waker,
    completions: Vec<(u64, i32)>,
    /// Listeners whose last accept failed for want of resources.
    accepts_paused: Vec<RawFd>,
    housekeeping_at: Option<MonotonicTime>,
}

impl Uring {
    fn new(limits: Limits, idle: Idle) -> Result<Uring, EngineError> {
        let waker = Waker::new().map_err(|source| failed("eventfd", source))?.with_state();
        Ok(Uring {
            ring: Ring::new(idle)?,
            limits,
            operations: Operations::new(),
            connections: Vec::new(),
            connections_opened: 0,
            deferred_sends: Vec::new(),
            deferred_receives: Vec::new(),
            tls: None,
            response_bytes_max: limits.frame_bytes_max,
            files: Files::default(),
            events: VecDeque::with_capacity(256),
            waker,
            helper: None,
            helper_completions: Vec::new(),
            completions: Vec::with_capacity(256),
            accepts_paused: Vec::new(),
            housekeeping_at: None,
        })
    }

    /// Submits what is queued, sleeps until something happens or `deadline`, and turns completions
    /// into events.
    fn turn(&mut self, deadline: Option<MonotonicTime>) -> Result<(), EngineError> {
        let wake_at = match (deadline, self.housekeeping_at) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        while let Some(connection) = self.deferred_receives.pop() {
            self.receive_next(connection);
        }
        if !self.ring.is_watching() {
            self.waker.drain();
            self.ring.watch(self.waker.as_raw_fd());
        }
        if self.waker.prepare_sleep() {
            self.ring.wait_until(wake_at)?;
        } else {
            self.ring.submit_and_wait(Some(Duration::ZERO))?;
        }
        let is_woken = self.waker.end_sleep();
        let now = clock::now();
        self.reap(now);
        if is_woken {
            self.woken();
        }
        if deadline.is_some_and(|at| at <= now) {
            self.events.push_back(Event::Deadline);
        }
        if self.housekeeping_at.is_some_and(|at| at <= now) {
            self.housekeeping_at = None;
            for listener in std::mem::take(&mut self.accepts_paused) {
                self.accept_next(listener);
            }
            self.close_idle(now);
        }
        Ok(())
    }

    fn wake_for_housekeeping(&mut self, at: MonotonicTime) {
        self.housekeeping_at = Some(self.housekeeping_at.map_or(at, |known| known.min(at)));
    }

    fn reap(&mut self, now: MonotonicTime) {
        let mut completions = std::mem::take(&mut self.completions);
        self.ring.completions(&mut completions);
        for (key, result) in completions.drain(..) {
            self.complete(key, result, now);
        }
        self.completions = completions;
    }

    fn complete(&mut self, key: u64, result: i32, now: MonotonicTime) {
        let Some(operation) = self.operations.finish(key) else { return };
        match operation {
            Operation::Accept { listener } => self.accepted(listener, result, now),
            Operation::Connect { connection, .. } => self.connected(connection, result, now),
            Operation::Receive { connection } => self.received(connection, result, now),
            Operation::Writable { connection } => self.writable(connection, now),
            Operation::Write { fd, write } => self.write_done(fd, &write, result, 0, now),
            Operation::LinkedWrite { sync, .. } => self.operations.linked_write_done(sync, result),
            Operation::LinkedSync { fd, write, write_result } => {
                self.write_done(fd, &write, write_result, result, now);
            }
            Operation::Read { operation, file, mut buffer, pad } => {
                self.files.release(file);
                let result = outcome(result).map(|length| {
                    let mut bytes = buffer.split_off(pad);
                    bytes.truncate(length);
                    bytes
                });
                self.events.push_back(Event::Read { operation, result });
            }
        }
    }

    /// A write that fails or is short cancels its sync, whose result then means nothing. A sync
    /// that fails is never repeated, since the kernel may have dropped the pages.
    fn write_done(
        &mut self,
        fd: RawFd,
        write: &Write,
        wrote: i32,
        synced: i32,
        now: MonotonicTime,
    ) {
        let has_sync_failed = synced < 0 && synced != -libc::ECANCELED;
        let result = match helper::remainder(write, outcome(wrote)) {
            Ok(Some(rest)) if !has_sync_failed => return self.write_on_helper(fd, rest),
            Ok(_) => outcome(synced).map(drop),
            Err(error) => Err(error),
        };
        self.files.release(write.file);
        self.written(write.operation, result, now);
    }

    fn write_on_helper(&mut self, fd: RawFd, write: Write) {
        let helper = match self.helper.take() {
            Some(helper) => Ok(helper),
            None => HelperPool::start(self.waker.clone()),
        };
        match helper {
            Ok(helper) => self.helper.insert(helper).submit(write, fd),
            Err(error) => {
                self.files.release(write.file);
                self.written(write.operation, Err(error), clock::now());
            }
        }
    }

    fn written(&mut self, operation: OperationId, result: io::Result<()>, now: MonotonicTime) {
        self.events.push_back(Event::Written { operation, result, completed: now });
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
        self.events.push_back(Event::Woken);
    }

    #[inline(never)]
    fn write_async(&mut self, fd: RawFd, write: Write) {
        let Write { position, ref data, sync, .. } = write;
        let fsync = || opcode::Fsync::new(types::Fd(fd)).flags(types::FsyncFlags::DATASYNC).build();
        if data.is_empty() {
            let key = self.operations.start(Operation::LinkedSync { fd, write, write_result: 0 });
            self.ring.push(fsync(), key);
            return;
        }
        let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
        let entry = opcode::Write::new(types::Fd(fd), data.as_ptr(), length).offset(position);
        match sync {
            Sync::None | Sync::Dsync => {
                let flags = if sync == Sync::Dsync { libc::RWF_DSYNC } else { 0 };
                let key = self.operations.start(Operation::Write { fd, write });
                self.ring.push(entry.rw_flags(flags).build(), key);
            }
            Sync::Fdatasync => {
                let data = data.clone();
                let sync_key =
                    self.operations.start(Operation::LinkedSync { fd, write, write_result: 0 });
                let write_key =
                    self.operations.start(Operation::LinkedWrite { sync: sync_key, _data: data });
                self.ring.push_linked((entry.build(), write_key), (fsync(), sync_key));
            }
        }
    }

    /// Ends every connection and waits for what is in flight: its buffers belong to the kernel.
    fn shut_down(&mut self) -> Result<(), EngineError> {
        for slot in 0..self.connections.len() {
            if let Some(connection) = &self.connections[slot] {
                let id = connection.id;
                self.finish_connection(id, CloseReason::Orderly);
            }
        }
        // What was handed to the disk gets there; only waiting is cancelled.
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

impl Io for Uring {
    fn now(&self) -> MonotonicTime {
        clock::now()
    }

    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        let (listener, bound) = socket::listener(address)?;
        let fd = self.operations.keep_listener(listener);
        self.accept_next(fd);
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
        if write.blocks(self.files.is_direct(write.file)) {
            self.flush_deferred();
        }
        let Some(fd) = self.files.acquire(write.file) else {
            let error = Err(io::Error::from_raw_os_error(libc::EBADF));
            if write.route == Route::Inline {
                return Some(error);
            }
            self.written(write.operation, error, clock::now());
            return None;
        };
        match write.route {
            Route::Inline => {
                let result = helper::perform(&write, fd);
                self.files.release(write.file);
                return Some(result);
            }
            Route::Helper => self.write_on_helper(fd, write),
            Route::Async => self.write_async(fd, write),
        }
        None
    }

    fn submit_now(&mut self) {
        self.flush_deferred();
        self.ring.submit();
    }

    fn submit_read(&mut self, operation: OperationId, file: FileId, position: u64, length: usize) {
        let is_direct = self.files.is_direct(file);
        let Some(fd) = self.files.acquire(file) else {
            let result = Err(io::Error::from_raw_os_error(libc::EBADF));
            self.events.push_back(Event::Read { operation, result });
            return;
        };
        let (mut buffer, pad) = operation::read_buffer(length, is_direct);
        let target = buffer[pad..].as_mut_ptr();
        let entry =
            opcode::Read::new(types::Fd(fd), target, length as u32).offset(position).build();
        // A buffered read would allocate its readahead pages and copy them on the event loop.
        let entry = if is_direct { entry } else { entry.flags(io_uring::squeue::Flags::ASYNC) };
        let key = self.operations.start(Operation::Read { operation, file, buffer, pad });
        self.ring.push(entry, key);
    }

    fn waker(&self) -> Waker {
        self.waker.clone()
    }
}
