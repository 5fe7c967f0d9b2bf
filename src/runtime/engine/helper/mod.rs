//! The blocking system calls that write and sync files, and a helper thread that makes them on
//! behalf of an event loop.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd, RawFd};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use crossbeam::channel::{Receiver, Sender, TryRecvError, unbounded};

use super::{FileId, OperationId, Waker, Write};
use crate::kafka::types::{MonotonicTime, Sync};
use crate::runtime::measure::{clock, threads};

/// The most buffers that one vectored write takes (IOV_MAX).
pub(super) const PIECES_MAX: usize = 1024;

/// The outcome of a [`Write`] that a helper thread has finished.
#[derive(Debug)]
pub struct Completion {
    /// The write's operation id.
    pub operation: OperationId,
    /// The file that was written.
    pub file: FileId,
    /// Whether the write and its sync succeeded.
    pub result: io::Result<()>,
    /// When the write's last system call returned, measured on the helper thread.
    pub completed: MonotonicTime,
}

/// A thread that makes the blocking calls of the writes submitted to it, in order.
///
/// Dropping the helper waits for all writes submitted so far.
#[derive(Debug)]
pub struct Helper {
    jobs: Option<Sender<(Write, Vec<Bytes>, RawFd)>>,
    done: Receiver<Completion>,
    thread: Option<JoinHandle<()>>,
}

impl Helper {
    /// Starts the thread; `waker` is called after every completion.
    ///
    /// # Errors
    /// The thread could not be started.
    pub fn start(waker: Waker) -> io::Result<Helper> {
        let (jobs, received) = unbounded::<(Write, Vec<Bytes>, RawFd)>();
        let (completed, done) = unbounded();
        let name = format!("{} helper", thread::current().name().unwrap_or("shard"));
        let thread = threads::start(&name, move || {
            super::affinity::leave_shard_cpu();
            while let Some((write, more, fd)) = next_job(&received) {
                let result = perform_vectored(&write, &more, fd);
                let Write { operation, file, .. } = write;
                let completion = Completion { operation, file, result, completed: clock::now() };
                if completed.send(completion).is_err() {
                    return;
                }
                waker.wake();
            }
        })?;
        Ok(Helper { jobs: Some(jobs), done, thread: Some(thread) })
    }

    /// Submits a write to the thread. `fd` must stay open until the write's [`Completion`] has been
    /// drained.
    #[cfg(test)]
    pub fn submit(&mut self, write: Write, fd: RawFd) {
        self.submit_vectored(write, Vec::new(), fd);
    }

    pub(super) fn submit_vectored(&mut self, write: Write, more: Vec<Bytes>, fd: RawFd) {
        let delivered = self.jobs.as_ref().is_some_and(|jobs| jobs.send((write, more, fd)).is_ok());
        assert!(delivered, "the helper thread ended while its shard was running");
        if let Some(helper) = &self.thread {
            helper.thread().unpark();
        }
    }

    /// Appends the available completions to `into`.
    pub fn drain(&mut self, into: &mut Vec<Completion>) {
        into.extend(self.done.try_iter());
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // The panic hook has already printed any panic of the thread, and `drop` cannot return
            // it.
            let _ = thread.join();
        }
    }
}

/// Returns the helper thread's next job, parking the thread until the event loop unparks it. The
/// channel's blocking receive is avoided because it first yields the CPU, and a thread that has
/// yielded waits for its next time slice even if a job arrives.
fn next_job<Job>(jobs: &Receiver<Job>) -> Option<Job> {
    loop {
        match jobs.try_recv() {
            Ok(job) => return Some(job),
            Err(TryRecvError::Empty) => thread::park(),
            Err(TryRecvError::Disconnected) => return None,
        }
    }
}

/// Performs `write` and its sync on the calling thread, and returns when both are done. A partial
/// write is continued, and a system call that makes no progress is an error.
pub fn perform(write: &Write, fd: RawFd) -> io::Result<()> {
    perform_vectored(write, &[], fd)
}

/// Performs `write` like [`perform`], with the pieces of `more` following its data.
pub(super) fn perform_vectored(write: &Write, more: &[Bytes], fd: RawFd) -> io::Result<()> {
    let flags = if write.sync == Sync::Dsync { libc::RWF_DSYNC } else { 0 };
    if more.is_empty() {
        write_all(fd, &mut [IoSlice::new(&write.data)], write.position, flags)?;
    } else {
        let mut pieces: Vec<_> = write.pieces_with(more).map(|piece| IoSlice::new(piece)).collect();
        write_all(fd, &mut pieces, write.position, flags)?;
    }
    // RWF_DSYNC has no effect on a write of zero bytes, so a sync without data always uses
    // fdatasync.
    match write.sync {
        Sync::Fdatasync => data_sync(fd),
        Sync::Dsync if write.data.is_empty() => data_sync(fd),
        Sync::Dsync | Sync::None => Ok(()),
    }
}

/// Returns the part of `write` that remains after an asynchronous attempt has ended with `result`,
/// or `None` if it is complete.
///
/// The kernel may accept part of a write, or none of it for now. The caller finishes the remainder
/// with [`perform`], which either succeeds or fails with the real cause, such as a full disk.
pub(super) fn remainder(write: &Write, result: io::Result<usize>) -> io::Result<Option<Write>> {
    let written = match result {
        Ok(written) if written == write.data.len() => return Ok(None),
        Ok(written) => written,
        Err(error) if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EINTR)) => 0,
        Err(error) => return Err(error),
    };
    let (position, data) = (write.position + written as u64, write.data.slice(written..));
    Ok(Some(Write { position, data, ..*write }))
}

/// Writes `data` and then the pieces of `more` at `position`, without a sync. Returns the position
/// after them.
pub(crate) fn write_pieces(
    file: &File,
    position: u64,
    data: &[u8],
    more: &[Bytes],
) -> io::Result<u64> {
    let pieces = std::iter::once(data).chain(more.iter().map(Bytes::as_ref));
    let mut pieces: Vec<_> = pieces.map(IoSlice::new).collect();
    let length: usize = pieces.iter().map(|piece| piece.len()).sum();
    write_all(file.as_raw_fd(), &mut pieces, position, 0).map(|()| position + length as u64)
}

fn write_all(
    fd: RawFd,
    mut data: &mut [IoSlice<'_>],
    mut position: u64,
    flags: i32,
) -> io::Result<()> {
    // This drops empty pieces at the front.
    IoSlice::advance_slices(&mut data, 0);
    while !data.is_empty() {
        let at = libc::off_t::try_from(position)
            .map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
        let written = retried(|| write_once(fd, data, at, flags))?;
        if written == 0 {
            return Err(io::Error::from(io::ErrorKind::WriteZero));
        }
        IoSlice::advance_slices(&mut data, written);
        position += written as u64;
    }
    Ok(())
}

fn write_once(fd: RawFd, pieces: &[IoSlice<'_>], position: libc::off_t, flags: i32) -> isize {
    if let ([data], 0) = (pieces, flags) {
        // SAFETY: `data` outlives the call, and the length passed is that of `data`.
        return unsafe { libc::pwrite(fd, data.as_ptr().cast(), data.len(), position) };
    }
    let count = pieces.len().min(PIECES_MAX) as i32;
    // SAFETY: IoSlice has iovec's layout; `pieces` and the bytes they point to outlive the call.
    unsafe { libc::pwritev2(fd, pieces.as_ptr().cast(), count, position, flags) }
}

fn data_sync(fd: RawFd) -> io::Result<()> {
    // SAFETY: fdatasync(2) takes no pointers.
    retried(|| unsafe { libc::fdatasync(fd) } as isize).map(drop)
}

/// Starts write-back of the first `bytes` of `file`, whose pages stay cached. It is only a hint.
pub(crate) fn start_write_back(file: &File, bytes: u64) {
    // A length of zero would mean the whole file.
    if let Ok(length @ 1..) = i64::try_from(bytes) {
        // SAFETY: sync_file_range(2) takes no pointers.
        unsafe { libc::sync_file_range(file.as_raw_fd(), 0, length, libc::SYNC_FILE_RANGE_WRITE) };
    }
}

/// Repeats `call` while signals interrupt it.
pub(super) fn retried(mut call: impl FnMut() -> isize) -> io::Result<usize> {
    loop {
        if let Ok(count) = usize::try_from(call()) {
            return Ok(count);
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}

#[cfg(test)]
mod tests;
