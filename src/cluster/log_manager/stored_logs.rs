//! Tracks the logs in the data directory that are not open. They are found at start-up, and are
//! deleted or set aside (moved to `stray/`) when their topic or replica is gone.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::path::{Path, PathBuf};

use super::Warn;
use super::superseded::{self, SupersededLogs};
use crate::cluster::shard::HostError;
use crate::cluster::storage::{self, Journals, StorageError};
use crate::kafka::types::{Offset, PartitionId, TopicPartition};

/// The subdirectory for the logs of replicas that the controllers do not know. Each log in it is
/// named by topic id and partition.
pub(super) const STRAY_DIRECTORY: &str = "stray";
/// The name prefix of an empty marker file, which is followed by a metadata offset. Every
/// reassignment that added a replica to this broker lies below the highest such offset.
const ADDED_PREFIX: &str = "replica-added-at.";

/// The logs in the data directory that belong to one shard (a broker's event-loop thread) and are
/// not open.
pub(super) struct StoredLogs {
    data_dir: PathBuf,
    journals: Journals,
    directories: BTreeMap<TopicPartition, PathBuf>,
    /// The directories of replicas that the controllers do not know, which a full disk kept from
    /// being moved to `stray/`.
    postponed: BTreeMap<PathBuf, TopicPartition>,
    has_strays: bool,
    pub(super) superseded: SupersededLogs,
    /// The replicas that a reassignment is adding and that are not open yet, each with the end
    /// offset of the metadata that added it.
    adding: BTreeMap<TopicPartition, Offset>,
    /// The highest offset of any marker file named with [`ADDED_PREFIX`].
    last_added_at: Offset,
    warn: Warn,
}

impl StoredLogs {
    pub(super) fn new(data_dir: &Path, journals: Journals, warn: Warn) -> StoredLogs {
        StoredLogs {
            data_dir: data_dir.to_owned(),
            journals,
            directories: BTreeMap::new(),
            postponed: BTreeMap::new(),
            has_strays: data_dir.join(STRAY_DIRECTORY).is_dir(),
            superseded: SupersededLogs::default(),
            adding: BTreeMap::new(),
            // Read the `replica-added-at` marker files now, before another shard can write one with
            // a higher offset.
            last_added_at: addition_marks(data_dir).max().unwrap_or(Offset::ZERO),
            warn,
        }
    }

    pub(super) fn last_added_at(&self) -> Offset {
        self.last_added_at
    }

    /// Records that a reassignment is adding replica `id`, so that the next `claim` starts it
    /// empty.
    pub(super) fn adding(&mut self, id: TopicPartition, metadata_end: Offset) {
        self.adding.insert(id, metadata_end);
    }

    /// Scans the data directory, and returns the partitions of the stored logs that `is_own`
    /// accepts.
    pub(super) fn scan(
        &mut self,
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError> {
        self.directories = self.list(is_own)?;
        for (&id, directory) in &self.directories {
            self.superseded.add_if_marked(id, directory);
        }
        Ok(self.directories.keys().copied().collect())
    }

    fn list(
        &self,
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<BTreeMap<TopicPartition, PathBuf>, HostError> {
        let mut directories = BTreeMap::new();
        for entry in fs::read_dir(&self.data_dir).map_err(failed("list", &self.data_dir))? {
            let directory = entry.map_err(failed("list", &self.data_dir))?.path();
            if let Some((name, id)) = identify(&directory)
                && is_own(name, id)
            {
                directories.insert(id, directory);
            }
        }
        Ok(directories)
    }

    /// Prepares `directory` for opening the log of `id`. A log in `stray/` is moved back, since the
    /// controllers know the replica again. A replica that a reassignment is adding starts empty
    /// instead, because its leader could truncate the only copy of the old records.
    pub(super) fn claim(
        &mut self,
        id: TopicPartition,
        directory: &Path,
    ) -> Result<(), StorageError> {
        self.directories.remove(&id);
        if let Some(&other) = self.postponed.get(directory) {
            self.move_aside(other, directory).map_err(not_set_aside(directory))?;
        }
        self.postponed.remove(directory);
        if let Some(metadata_end) = self.adding.remove(&id) {
            self.retire_stray(id).map_err(not_set_aside(directory))?;
            return self.mark_addition(metadata_end);
        }
        if self.has_stray_to_restore(id) && !directory.exists() {
            let path = self.stray_path(id);
            (self.warn)(format_args!("{}: restoring from {}", directory.display(), path.display()));
            let moved = storage::move_log(&path, directory);
            moved.map_err(|source| StorageError::Io { action: "restore the log", path, source })?;
        }
        Ok(())
    }

    /// Returns whether a log of `id` is in `stray/`, and [`StoredLogs::claim`] may move it back.
    pub(super) fn has_stray_to_restore(&self, id: TopicPartition) -> bool {
        self.has_strays && !self.adding.contains_key(&id) && self.stray_path(id).is_dir()
    }

    /// Durably records, in a marker file's name, that reassignments have added replicas to this
    /// broker up to the metadata offset `metadata_end`. This blocks for one directory sync per
    /// batch of metadata that adds replicas.
    fn mark_addition(&mut self, metadata_end: Offset) -> Result<(), StorageError> {
        if metadata_end <= self.last_added_at {
            return Ok(());
        }
        let path_of = |offset: Offset| self.data_dir.join(format!("{ADDED_PREFIX}{offset}"));
        let (action, path) = ("record the reassignment", path_of(metadata_end));
        fs::File::create(&path).map_err(|source| StorageError::Io { action, path, source })?;
        storage::sync_directory(&self.data_dir)?;
        for older in addition_marks(&self.data_dir).filter(|offset| *offset < metadata_end) {
            // Ignore a failure: another shard may have removed the older marker file, and one that
            // stays does no harm.
            let _ = fs::remove_file(path_of(older));
        }
        self.last_added_at = metadata_end;
        Ok(())
    }

    /// Gives the log of `id` in `stray/`, if there is one, a numbered name, from which it is never
    /// moved back.
    fn retire_stray(&self, id: TopicPartition) -> io::Result<()> {
        let stray = self.stray_path(id);
        if !stray.exists() {
            return Ok(());
        }
        let retired = self.retired_path(id)?;
        (self.warn)(format_args!("{}: kept as {}", stray.display(), retired.display()));
        storage::move_log(&stray, &retired)
    }

    fn retired_path(&self, id: TopicPartition) -> io::Result<PathBuf> {
        let stray = self.stray_path(id);
        let mut names = (1..u32::MAX).map(|number| stray.with_extension(number.to_string()));
        names.find(|path| !path.exists()).ok_or(io::ErrorKind::AlreadyExists.into())
    }

    /// Moves the logs of all shards to `stray/` for good, after the cluster's metadata was rebuilt.
    /// Those that `keeps` accepts stay, and are marked as superseded (written under the old
    /// metadata). Also removes the reassignment markers, whose offsets refer to the old metadata
    /// log.
    pub(super) fn yield_all(
        &mut self,
        keeps: &dyn Fn(TopicPartition) -> bool,
    ) -> Result<(), HostError> {
        for (id, directory) in self.list(&|_, _| true)? {
            if keeps(id) {
                superseded::mark(&directory)?;
                // Create `stray/` now, because the disk may be full by the time that the log has to
                // move.
                let _ = fs::create_dir_all(self.data_dir.join(STRAY_DIRECTORY));
                (self.warn)(format_args!(
                    "{}: kept until its partition has a leader, for which all its replicas may \
                     have to run",
                    directory.display()
                ));
            } else {
                match self.retire(id, &directory) {
                    // The log's shard moves a marked log once there is space.
                    Err(error) if storage::is_full(&error) => superseded::mark(&directory)?,
                    retired => retired.map_err(failed("set aside", &directory))?,
                }
            }
        }
        for offset in addition_marks(&self.data_dir) {
            let mark = self.data_dir.join(format!("{ADDED_PREFIX}{offset}"));
            fs::remove_file(&mark).map_err(failed("remove", &mark))?;
        }
        self.last_added_at = Offset::ZERO;
        Ok(storage::sync_directory(&self.data_dir)?)
    }

    /// Moves the log of `id` to `stray/` for good if it is marked as superseded (written before the
    /// cluster's metadata was rebuilt). The log may be open, but must not be written any more. On
    /// a full disk the move is postponed, and the caller must not delete the log.
    pub(super) fn retire_if_superseded(&mut self, id: TopicPartition) -> Result<(), StorageError> {
        let Some(directory) = self.superseded.directory(id) else { return Ok(()) };
        match self.retire(id, &directory) {
            Err(error) if storage::is_full(&error) => {
                self.directories.insert(id, directory);
                self.postpone(id);
                Ok(())
            }
            retired => {
                self.superseded.take(id);
                self.directories.remove(&id);
                self.postponed.remove(&directory);
                retired.map_err(not_set_aside(&directory))
            }
        }
    }

    fn retire(&self, id: TopicPartition, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(self.data_dir.join(STRAY_DIRECTORY))?;
        let retired = self.retired_path(id)?;
        self.move_to_strays(directory, &retired)?;
        (self.warn)(format_args!(
            "{}: moved to {}, which may hold the only copy of a record",
            directory.display(),
            retired.display()
        ));
        Ok(())
    }

    /// Puts `directory` back on the list of logs that are not open. `claim` took it off that list,
    /// but opening the log then failed.
    pub(super) fn release(&mut self, id: TopicPartition, directory: &Path) {
        if directory.is_dir() && !self.postponed.contains_key(directory) {
            self.directories.insert(id, directory.to_owned());
        }
    }

    pub(super) fn delete(&mut self, id: TopicPartition) -> Result<(), HostError> {
        let Some(directory) = self.directories.remove(&id) else { return Ok(()) };
        self.journals.remove_log(&directory)?;
        (self.warn)(format_args!(
            "{}: removed, as topic {} was deleted or the replica was reassigned",
            directory.display(),
            id.topic
        ));
        Ok(())
    }

    pub(super) fn set_aside(&mut self, id: TopicPartition) -> Result<(), HostError> {
        let Some(directory) = self.directories.get(&id).cloned() else { return Ok(()) };
        match self.move_aside(id, &directory) {
            Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => self.postpone(id),
            moved => moved.map_err(failed("set aside", &directory))?,
        }
        Ok(())
    }

    /// Defers moving the log of `id` to `stray/` while the disk is full. The move happens at the
    /// latest when another log needs the directory.
    pub(super) fn postpone(&mut self, id: TopicPartition) {
        let Some(directory) = self.directories.get(&id) else { return };
        (self.warn)(format_args!(
            "{}: the controllers do not know this replica of topic {}, and the disk is full; the \
             directory can be removed if the topic was deleted or the replica was reassigned",
            directory.display(),
            id.topic
        ));
        self.postponed.insert(directory.clone(), id);
    }

    pub(super) fn is_postponed(&self, id: TopicPartition) -> bool {
        self.directories.get(&id).is_some_and(|directory| self.postponed.contains_key(directory))
    }

    pub(super) fn has_postponed(&self) -> bool {
        !self.postponed.is_empty()
    }

    pub(super) fn set_postponed_aside(&mut self) -> Result<(), StorageError> {
        for (directory, id) in self.postponed.clone() {
            self.move_aside(id, &directory).map_err(not_set_aside(&directory))?;
            self.postponed.remove(&directory);
        }
        Ok(())
    }

    fn move_aside(&mut self, id: TopicPartition, directory: &Path) -> io::Result<()> {
        if self.superseded.contains(id) && directory.exists() {
            self.retire(id, directory)?;
        }
        self.superseded.take(id);
        let stray = self.stray_path(id);
        // An operator may have removed the directory.
        if !directory.exists() {
            self.directories.remove(&id);
            return Ok(());
        }
        fs::create_dir_all(self.data_dir.join(STRAY_DIRECTORY))?;
        self.retire_stray(id)?;
        self.move_to_strays(directory, &stray)?;
        self.directories.remove(&id);
        (self.warn)(format_args!(
            "{}: the controllers do not know this replica of topic {}; moved to {}, which can be \
             removed if the topic was deleted or the replica was reassigned",
            directory.display(),
            id.topic,
            stray.display()
        ));
        Ok(())
    }

    /// Moves the log in `directory` to `to`, together with the batches that a journal has of it.
    fn move_to_strays(&self, directory: &Path, to: &Path) -> io::Result<()> {
        self.journals.detach(directory).map_err(|error| match error {
            StorageError::Io { source, .. } => source,
            other => io::Error::other(other),
        })?;
        storage::move_log(directory, to)?;
        storage::release_reservations(to);
        Ok(())
    }

    fn stray_path(&self, id: TopicPartition) -> PathBuf {
        self.data_dir.join(STRAY_DIRECTORY).join(unique_name(id))
    }
}

/// Returns the offsets of the marker files named with [`ADDED_PREFIX`]. A directory that cannot be
/// listed yields none here; `scan` reports that error.
fn addition_marks(data_dir: &Path) -> impl Iterator<Item = Offset> {
    fs::read_dir(data_dir).into_iter().flatten().filter_map(|entry| {
        entry.ok()?.file_name().to_str()?.strip_prefix(ADDED_PREFIX)?.parse().ok().map(Offset)
    })
}

fn unique_name(id: TopicPartition) -> String {
    format!("{}-{}", uuid::Uuid::from_bytes(id.topic.0).simple(), id.partition)
}

fn split_name(name: &str) -> Option<(&str, PartitionId)> {
    let (topic, index) = name.rsplit_once('-')?;
    Some((topic, PartitionId(index.parse().ok()?)))
}

fn identify(directory: &Path) -> Option<(&str, TopicPartition)> {
    let (name, partition) = split_name(directory.file_name()?.to_str()?)?;
    Some((name, TopicPartition { topic: storage::topic_of(directory)?, partition }))
}

fn not_set_aside(directory: &Path) -> impl FnOnce(io::Error) -> StorageError {
    move |source| StorageError::Io {
        action: "set the log aside",
        path: directory.to_owned(),
        source,
    }
}

fn failed(action: &str, path: &Path) -> impl FnOnce(io::Error) -> HostError {
    move |source| HostError::Place { what: format!("{}: cannot {action}", path.display()), source }
}
