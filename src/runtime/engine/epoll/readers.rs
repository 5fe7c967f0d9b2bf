//! The threads that make the disk reads of one shard (an event-loop thread). They are separate from
//! the threads that write, so that a consumer of old data never delays a commit. Reads need no
//! order and share one queue.

use std::io;
use std::thread::{self, JoinHandle};

use crossbeam::channel::{Receiver, Sender, unbounded};

use crate::runtime::engine::helper::retried;
use crate::runtime::engine::reactor::Read;
use crate::runtime::engine::{Waker, affinity};
use crate::runtime::measure::threads;

/// The most reader threads of one event loop. Threads are started only as they are needed.
const THREADS_MAX: usize = 8;

type Done = (Read, io::Result<usize>);

/// The threads that make disk reads for one event loop. Dropping them waits for all reads submitted
/// so far.
pub(super) struct Readers {
    jobs: Option<Sender<Read>>,
    queue: Receiver<Read>,
    completed: Sender<Done>,
    done: Receiver<Done>,
    threads: Vec<JoinHandle<()>>,
    in_flight: usize,
}

impl Readers {
    pub(super) fn new() -> Readers {
        let ((jobs, queue), (completed, done)) = (unbounded(), unbounded());
        Readers { jobs: Some(jobs), queue, completed, done, threads: Vec::new(), in_flight: 0 }
    }

    /// Starts another thread if all are busy. Fails only if that is impossible and no thread exists
    /// yet.
    pub(super) fn reserve(&mut self, waker: Waker) -> io::Result<()> {
        if self.in_flight < self.threads.len() || self.threads.len() == THREADS_MAX {
            return Ok(());
        }
        let (queue, completed) = (self.queue.clone(), self.completed.clone());
        let name = format!("{} reader", thread::current().name().unwrap_or("shard"));
        let started = threads::start(&name, move || {
            affinity::leave_shard_cpu();
            for mut read in queue {
                let result = perform(&mut read);
                // The receiver outlives this thread.
                let _ = completed.send((read, result));
                waker.wake();
            }
        });
        match started {
            Ok(thread) => self.threads.push(thread),
            Err(error) if self.threads.is_empty() => return Err(error),
            Err(_) => {}
        }
        Ok(())
    }

    /// Queues a read for the threads. Call [`Readers::reserve`] first.
    pub(super) fn submit(&mut self, read: Read) {
        debug_assert!(!self.threads.is_empty(), "a thread is reserved before a read is queued");
        let delivered = self.jobs.as_ref().is_some_and(|jobs| jobs.send(read).is_ok());
        assert!(delivered, "the queue of reads closed while its shard was running");
        self.in_flight += 1;
    }

    pub(super) fn next_done(&mut self) -> Option<Done> {
        let left = self.in_flight.checked_sub(1)?;
        self.done.try_recv().ok().inspect(|_| self.in_flight = left)
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        self.jobs = None;
        for thread in self.threads.drain(..) {
            // The panic hook has already printed a thread's panic.
            let _ = thread.join();
        }
    }
}

/// Fills the buffer, or reads up to the end of the file.
fn perform(read: &mut Read) -> io::Result<usize> {
    let mut filled = 0;
    loop {
        let (fd, rest) = (read.fd, &mut read.buffer[filled..]);
        let position = (read.position + filled as u64) as libc::off_t;
        // SAFETY: `rest` outlives the call, and the length passed is that of `rest`.
        let length =
            retried(|| unsafe { libc::pread(fd, rest.as_mut_ptr().cast(), rest.len(), position) })?;
        filled += length;
        // A direct read cannot continue from the unaligned end of a file.
        if length == 0 || filled == read.buffer.len() || read.is_direct {
            return Ok(filled);
        }
    }
}
