//! Removes the directories of deleted logs in the background.
//!
//! A directory is renamed, which frees its name, and then removed. This is done for one log at a
//! time, so that deleting a large topic leaves the device to the other logs. A rename is urgent if
//! a new log waits for it. Urgent renames go first, and share one sync.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::cluster::storage::background::queue::{Executor, Notifier, Queue};
use crate::cluster::storage::background::tasks::LogFiles;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::journal::home::Home;
use crate::cluster::storage::journal::store::Store;
use crate::cluster::storage::{Preparer, StorageError, delete};
use crate::kafka::types::TopicPartition;
use crate::runtime::engine::Waker;

#[derive(Clone, Debug)]
pub(super) struct Deletion {
    pub(super) directory: PathBuf,
    pub(super) queue: Arc<Queue<LogFiles>>,
    /// The journal that holds the log's batches, which it drops once the directory is gone.
    pub(super) journal: Option<(Arc<Store>, Arc<Home>)>,
}

#[derive(Debug)]
struct Renamer;

impl Executor for Renamer {
    type Task = Vec<Deletion>;
    type Done = Vec<PathBuf>;

    fn execute(&mut self, logs: Vec<Deletion>) -> Result<Vec<PathBuf>, StorageError> {
        let rename = |log: &Deletion| {
            // Wait for any task of the log that is still running. Its result no longer matters.
            drop(log.queue.drain());
            log.journal.iter().for_each(|(_, home)| home.release());
            delete::rename_deleted(&log.directory)
        };
        let renamed = logs.iter().map(rename).collect::<Result<Vec<_>, _>>()?;
        let parents: BTreeSet<_> = renamed.iter().filter_map(|path| path.parent()).collect();
        for parent in parents.into_iter().filter(|parent| !parent.as_os_str().is_empty()) {
            device::sync_directory(parent)?;
        }
        for (store, home) in logs.iter().filter_map(|log| log.journal.as_ref()) {
            store.forget(home.id);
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
    /// The deletions that have not started, and that no new log waits for.
    waiting: BTreeMap<PathBuf, Deletion>,
    urgent: Vec<Deletion>,
    renaming: Vec<Deletion>,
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
            removals: 0,
            directories: BTreeMap::new(),
        }
    }

    pub(super) fn push(&mut self, deletion: Deletion) {
        deletion.queue.cancel();
        deletion.journal.iter().for_each(|(_, home)| home.doom());
        let (count, _) = self.directories.entry(deletion.directory.clone()).or_default();
        *count += 1;
        if *count > 1 {
            self.urgent.push(deletion);
        } else {
            self.waiting.insert(deletion.directory.clone(), deletion);
        }
    }

    pub(super) fn contains(&self, directory: &Path) -> bool {
        self.directories.contains_key(directory)
    }

    /// Arranges for the new log `successor` to be reported as ready once the deleted log's
    /// `directory` is gone, and lets that deletion go first.
    pub(super) fn await_directory(&mut self, directory: &Path, successor: TopicPartition) {
        if let Some((_, waiting)) = self.directories.get_mut(directory) {
            *waiting = Some(successor);
        }
        self.urgent.extend(self.waiting.remove(directory));
    }

    /// Applies finished renames and removals, and starts the next. Pushes the logs whose directory
    /// has become free to `ready`.
    pub(super) fn advance(&mut self, ready: &mut Vec<TopicPartition>) -> Result<(), StorageError> {
        if let Some(paths) = self.renamer.take_result().transpose()? {
            self.removals += paths.len();
            paths.into_iter().for_each(|path| self.remover.push(path));
            for Deletion { directory, .. } in self.renaming.drain(..) {
                let Some((count, successor)) = self.directories.get_mut(&directory) else {
                    continue;
                };
                *count -= 1;
                if *count == 0 {
                    ready.extend(*successor);
                    self.directories.remove(&directory);
                }
            }
        }
        while self.remover.take_result().transpose()?.is_some() {
            self.removals -= 1;
        }
        if self.renaming.is_empty() {
            self.start_renaming();
        }
        Ok(())
    }

    fn start_renaming(&mut self) {
        self.renaming.append(&mut self.urgent);
        if self.renaming.is_empty() && self.removals == 0 {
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
            self.advance(&mut Vec::new())?;
        }
        Ok(())
    }
}
