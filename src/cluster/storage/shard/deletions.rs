//! Removes the directories of deleted logs in the background.
//!
//! A directory is renamed, which frees its name, and then removed. This is done for one log at a
//! time, so that deleting a large topic leaves the device to the other logs. A rename is urgent if
//! a new log or a journal checkpoint waits for it. Urgent renames go first, and share one sync.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::cluster::storage::background::queue::{Executor, Notifier, Queue};
use crate::cluster::storage::background::tasks::LogFiles;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::{Preparer, StorageError, delete};
use crate::kafka::types::TopicPartition;
use crate::runtime::engine::Waker;

#[derive(Clone, Debug)]
pub(super) struct Deletion {
    pub(super) directory: PathBuf,
    pub(super) queue: Arc<Queue<LogFiles>>,
    /// The sequence number of the journal write that records the deletion. That write must be
    /// durable before the directory is used again.
    pub(super) sequence: Option<u64>,
}

#[derive(Debug)]
struct Renamer;

impl Executor for Renamer {
    type Task = Vec<Deletion>;
    type Done = Vec<PathBuf>;

    fn execute(&mut self, logs: Vec<Deletion>) -> Result<Vec<PathBuf>, StorageError> {
        let rename = |log: &Deletion| {
            // Wait for any task of the log that is still running. Its result no longer matters.
            log.queue.drain().close_segment();
            delete::rename_deleted(&log.directory)
        };
        let renamed = logs.iter().map(rename).collect::<Result<Vec<_>, _>>()?;
        let parents: BTreeSet<_> = renamed.iter().filter_map(|path| path.parent()).collect();
        for parent in parents.into_iter().filter(|parent| !parent.as_os_str().is_empty()) {
            device::sync_directory(parent)?;
        }
        Ok(renamed)
    }
}

#[derive(Debug)]
struct Remover;

impl Executor for Remover {
    type Task = PathBuf;
    type Done = ();

    fn execute(&mut self, directory: PathBuf) -> Result<(), StorageError> {
        delete::remove_directory(&directory)
    }
}

#[derive(Debug)]
pub(super) struct Deletions {
    renamer: Arc<Queue<Renamer>>,
    remover: Arc<Queue<Remover>>,
    /// The deletions that have not started, and that no new log or journal checkpoint waits for.
    waiting: BTreeMap<PathBuf, Deletion>,
    urgent: Vec<Deletion>,
    renaming: Vec<Deletion>,
    is_renaming_urgent: bool,
    /// The directories that are already renamed. Each stays here until the journal write that
    /// records its deletion is durable too.
    renamed: Vec<(PathBuf, Option<u64>)>,
    /// The number of removals queued with `remover`.
    removals: usize,
    /// For each directory, the number of its unfinished deletions and the new log that waits for
    /// them.
    directories: BTreeMap<PathBuf, (usize, Option<TopicPartition>)>,
}

impl Deletions {
    pub(super) fn new(preparer: &Preparer, waker: Waker) -> Deletions {
        let notifier = Some(Notifier { log: None, waker });
        Deletions {
            renamer: preparer.queue(Renamer, notifier.clone()),
            remover: preparer.queue(Remover, notifier),
            waiting: BTreeMap::new(),
            urgent: Vec::new(),
            renaming: Vec::new(),
            is_renaming_urgent: false,
            renamed: Vec::new(),
            removals: 0,
            directories: BTreeMap::new(),
        }
    }

    pub(super) fn push(&mut self, deletion: Deletion, is_urgent: bool) {
        deletion.queue.cancel();
        let (count, _) = self.directories.entry(deletion.directory.clone()).or_default();
        *count += 1;
        if is_urgent || *count > 1 {
            self.urgent.push(deletion);
        } else {
            self.waiting.insert(deletion.directory.clone(), deletion);
        }
    }

    pub(super) fn contains(&self, directory: &Path) -> bool {
        self.directories.contains_key(directory)
    }

    /// Arranges for the new log `successor` to be reported as ready once the deleted log's
    /// `directory` is gone. Returns whether that has made the deletion urgent, so that it goes
    /// first.
    pub(super) fn await_directory(&mut self, directory: &Path, successor: TopicPartition) -> bool {
        if let Some((_, waiting)) = self.directories.get_mut(directory) {
            *waiting = Some(successor);
        }
        if let Some(deletion) = self.waiting.remove(directory) {
            self.urgent.push(deletion);
            return true;
        }
        let is_hurried = !self.is_renaming_urgent
            && self.renaming.iter().any(|deletion| deletion.directory == directory);
        self.is_renaming_urgent |= is_hurried;
        is_hurried
    }

    /// Returns whether a new log or a journal checkpoint is waiting for a deleted log's directory
    /// to be durably renamed.
    pub(super) fn has_urgent(&self) -> bool {
        !self.urgent.is_empty() || self.is_renaming_urgent
    }

    /// Applies finished renames and removals, and starts the next. Pushes the logs whose directory
    /// has become free to `ready`.
    pub(super) fn advance(
        &mut self,
        durable_sequence: u64,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        if let Some(paths) = self.renamer.take_result().transpose()? {
            self.removals += paths.len();
            paths.into_iter().for_each(|path| self.remover.push(path));
            self.renamed.extend(
                self.renaming.drain(..).map(|deletion| (deletion.directory, deletion.sequence)),
            );
            self.is_renaming_urgent = false;
        }
        while self.remover.take_result().transpose()?.is_some() {
            self.removals -= 1;
        }
        if self.renaming.is_empty() {
            self.start_renaming();
        }
        self.renamed.retain(|(directory, sequence)| {
            if sequence.is_some_and(|sequence| sequence >= durable_sequence) {
                return true;
            }
            if let Some((count, successor)) = self.directories.get_mut(directory) {
                *count -= 1;
                if *count == 0 {
                    ready.extend(*successor);
                    self.directories.remove(directory);
                }
            }
            false
        });
        Ok(())
    }

    fn start_renaming(&mut self) {
        self.is_renaming_urgent = !self.urgent.is_empty();
        self.renaming.append(&mut self.urgent);
        if !self.is_renaming_urgent && self.removals == 0 {
            self.renaming.extend(self.waiting.pop_first().map(|(_, deletion)| deletion));
        }
        if !self.renaming.is_empty() {
            self.renamer.push(self.renaming.clone());
        }
    }

    /// Blocks until all directories are gone.
    pub(super) fn finish(&mut self) -> Result<(), StorageError> {
        self.urgent.extend(std::mem::take(&mut self.waiting).into_values());
        while !self.directories.is_empty() || self.removals > 0 {
            drop(self.renamer.drain());
            drop(self.remover.drain());
            self.advance(u64::MAX, &mut Vec::new())?;
        }
        Ok(())
    }
}
