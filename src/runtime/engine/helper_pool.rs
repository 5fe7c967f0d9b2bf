//! The helper threads of a shard (an event-loop thread), which make its blocking writes and syncs.
//! Writes to one file run in order; syncs of different files can overlap, so the device can serve
//! them with one flush.

use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;

use bytes::Bytes;

use super::helper::{Completion, Helper};
use super::{FileId, Waker, Write};

/// The most helper threads of one event loop. Threads are started only as they are needed.
const THREADS_MAX: usize = 16;

/// The threads that make blocking writes and syncs for one event loop. Dropping the pool waits for
/// all writes submitted so far.
#[derive(Debug)]
pub(super) struct HelperPool {
    waker: Waker,
    /// Each thread, with the file of each of its unfinished writes, oldest first.
    threads: Vec<(Helper, VecDeque<FileId>)>,
}

impl HelperPool {
    /// Starts the first thread; `waker` is called after every completion.
    pub(super) fn start(waker: Waker) -> io::Result<HelperPool> {
        Ok(HelperPool { threads: vec![(Helper::start(waker.clone())?, VecDeque::new())], waker })
    }

    /// Submits a write to a helper thread. `fd` must stay open until the write's [`Completion`] has
    /// been drained.
    pub(super) fn submit(&mut self, write: Write, more: Vec<Bytes>, fd: RawFd) {
        let at = self.thread_for(write.file);
        let (helper, files) = &mut self.threads[at];
        files.push_back(write.file);
        helper.submit_vectored(write, more, fd);
    }

    fn thread_for(&mut self, file: FileId) -> usize {
        if let Some(at) = self.threads.iter().position(|(_, files)| files.contains(&file)) {
            return at;
        }
        // If no further thread can be started, the existing threads share the work.
        if self.threads.len() < THREADS_MAX
            && self.threads.iter().all(|(_, files)| !files.is_empty())
            && let Ok(helper) = Helper::start(self.waker.clone())
        {
            self.threads.push((helper, VecDeque::new()));
        }
        (0..self.threads.len()).min_by_key(|at| self.threads[*at].1.len()).unwrap_or(0)
    }

    /// Appends the available completions to `into`.
    pub(super) fn drain(&mut self, into: &mut Vec<Completion>) {
        for (helper, files) in self.threads.iter_mut().filter(|(_, files)| !files.is_empty()) {
            let before = into.len();
            helper.drain(into);
            debug_assert!(
                into[before..].iter().zip(&*files).all(|(done, file)| done.file == *file),
                "a helper thread completes its writes in order"
            );
            files.drain(..into.len() - before);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;

    use super::*;
    use crate::kafka::types::Sync;
    use crate::runtime::engine::{OperationId, Route};

    #[test]
    fn each_busy_file_has_one_thread_of_its_own() {
        let target = tempfile::tempfile().unwrap();
        let mut pool = HelperPool::start(Waker::new().unwrap()).unwrap();
        for number in 0..9 {
            let (operation, file) = (OperationId(number), FileId(number % 3));
            let (data, sync, route) = (Bytes::new(), Sync::Fdatasync, Route::Helper);
            pool.submit(
                Write { operation, file, position: 0, data, sync, route },
                Vec::new(),
                target.as_raw_fd(),
            );
        }
        let files: Vec<_> = pool.threads.iter().map(|(_, files)| files.clone()).collect();
        assert_eq!(files, [0, 1, 2].map(|file| [FileId(file); 3]));
    }
}
