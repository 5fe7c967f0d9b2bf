//! Logs whose directories are being removed in the background.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::storage::StorageError;
use crate::storage::queue::Queue;
use crate::storage::tasks::{Done, LogFiles, Task};
use crate::types::TopicPartition;

#[derive(Debug)]
struct Deletion {
    directory: PathBuf,
    queue: Arc<Queue<LogFiles>>,
    /// The journal group that must be durable before the directory is used again.
    sequence: Option<u64>,
}

/// They run one at a time, in order: deleting a large topic leaves the other threads free.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    pending: VecDeque<Deletion>,
    is_first_running: bool,
    /// Directories that are gone, until the journal says so too.
    removed: VecDeque<Deletion>,
    /// For each directory: its pending deletions, and the new log that waits for them.
    directories: BTreeMap<PathBuf, (usize, Option<TopicPartition>)>,
}

impl Deletions {
    pub(super) fn push(
        &mut self,
        directory: &Path,
        queue: Arc<Queue<LogFiles>>,
        sequence: Option<u64>,
    ) {
        self.directories.entry(directory.to_path_buf()).or_default().0 += 1;
        self.pending.push_back(Deletion { directory: directory.to_path_buf(), queue, sequence });
    }

    pub(super) fn contains(&self, directory: &Path) -> bool {
        self.directories.contains_key(directory)
    }

    /// Has `successor` reported as ready once `directory` is gone.
    pub(super) fn await_directory(&mut self, directory: &Path, successor: TopicPartition) {
        if let Some((_, waiting)) = self.directories.get_mut(directory) {
            *waiting = Some(successor);
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Starts the next removal; pushes the logs whose directory is free to `ready`.
    pub(super) fn advance(
        &mut self,
        durable_sequence: u64,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        while let Some(first) = self.pending.front() {
            if !std::mem::replace(&mut self.is_first_running, true) {
                first.queue.cancel();
                first.queue.push(Task::Delete);
            }
            match first.queue.take_result().transpose()? {
                None => break,
                Some(Done::Deleted) => {}
                Some(_) => continue,
            }
            self.removed.extend(self.pending.pop_front());
            self.is_first_running = false;
        }
        while self
            .removed
            .front()
            .is_some_and(|first| first.sequence.is_none_or(|it| it < durable_sequence))
            && let Some(first) = self.removed.pop_front()
        {
            if let Some((count, successor)) = self.directories.get_mut(&first.directory) {
                *count -= 1;
                if *count == 0 {
                    ready.extend(*successor);
                    self.directories.remove(&first.directory);
                }
            }
        }
        Ok(())
    }

    /// Blocks until all directories are gone.
    pub(super) fn finish(&mut self) -> Result<(), StorageError> {
        while let Some(first) = self.pending.front() {
            drop(first.queue.drain());
            self.advance(u64::MAX, &mut Vec::new())?;
        }
        Ok(())
    }
}
