//! The real storage of one shard: what the broker's process does between the host and
//! [`ShardStorage`].

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::StoredLog;
use super::machine::Shared;
use crate::config::node::LogConfig;
use crate::engine::{Io, Waker};
use crate::protocol::broker::VouchedLog;
use crate::sim::clients::TOPIC_NAME;
use crate::sim::disk::Disk;
use crate::sim::scenarios;
use crate::storage::simulated::{Drive, OpenFiles, must};
use crate::storage::{self, ShardStorage, StorageError};
use crate::types::{Offset, PartitionId, TopicId, TopicPartition};

/// What an event loop needs for real logs. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LoopFiles {
    pub(crate) files: Rc<RefCell<OpenFiles>>,
    pub(crate) waker: Waker,
}

impl LoopFiles {
    pub(super) fn new(drive: &Drive) -> LoopFiles {
        let files = Rc::new(RefCell::new(OpenFiles::new(drive.clone())));
        LoopFiles { files, waker: must(Waker::new()) }
    }

    /// Whether the loop was woken since the last call.
    pub(crate) fn take_wake(&self) -> bool {
        rustix::io::read(&self.waker, &mut [0; 8]).is_ok()
    }
}

pub(crate) struct StoredPlace {
    pub(crate) storage: ShardStorage,
    pub(crate) files: LoopFiles,
    pub(super) config: LogConfig,
    pub(super) shared: Rc<Shared>,
    /// Logs that were found at the start and have not been opened.
    pub(super) unopened: BTreeMap<TopicPartition, PathBuf>,
    /// Logs of unknown topics that cannot be set aside before the journal is replayed.
    pub(super) postponed: Vec<TopicPartition>,
}

impl StoredPlace {
    /// `disks` are what the unopened logs must hold. `None` if a full disk is in the way.
    pub(crate) fn open_log(
        &mut self,
        id: TopicPartition,
        disks: &mut BTreeMap<TopicPartition, Disk>,
        io: &mut dyn Io,
    ) -> Result<Option<StoredLog>, StorageError> {
        let directory = directory(self.shared.drive.path(), id.partition);
        let opened = self.storage.finish_start(io.now(), &mut Vec::new()).and_then(|()| {
            for unknown in std::mem::take(&mut self.postponed) {
                self.remove(unknown, disks)?;
            }
            self.storage.open_log(id, &directory, &self.config, io)
        });
        let log = match opened {
            Ok((log, _)) => log,
            Err(StorageError::Io { source, .. }) if source.kind() == ErrorKind::StorageFull => {
                self.shared.needs_restart.set(true);
                self.unopened.extend(directory.is_dir().then_some((id, directory)));
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        self.unopened.remove(&id);
        let mut disk = disks.remove(&id).unwrap_or_default();
        let (found, expected) = (log.log_end_offset(), disk.end());
        if found != expected {
            let what = format!("{id:?} is opened with end {found}; expected {expected}");
            self.shared.report("recovery_is_repeatable", what);
        }
        disk.flush(found);
        Ok(Some(StoredLog { id, log, disk, config: self.config, shared: Rc::clone(&self.shared) }))
    }

    pub(crate) fn start_writes(
        &mut self,
        log: &mut StoredLog,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        let started = self.storage.start_writes(log.id, &mut log.log, io, next_operation);
        log.note_durable(started)
    }

    pub(crate) fn begin_delete(
        &mut self,
        log: &mut StoredLog,
        io: &mut dyn Io,
    ) -> Result<(), StorageError> {
        self.shared.count(scenarios::DELETED_IN_FLIGHT, log.log.in_flight() > 0);
        self.shared.supersede(log.id, log.disk.clone());
        self.storage.delete_log(log.id, &mut log.log, io)
    }

    pub(crate) fn scan(
        &mut self,
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Vec<TopicPartition> {
        let root = self.shared.drive.path();
        let own = identified_logs(root).filter(|id| is_own(TOPIC_NAME, *id));
        self.unopened = own.map(|id| (id, directory(root, id.partition))).collect();
        self.unopened.keys().copied().collect()
    }

    /// The simulated metadata log loses nothing, so the topic was deleted and its log can go.
    pub(crate) fn set_aside(
        &mut self,
        id: TopicPartition,
        disks: &mut BTreeMap<TopicPartition, Disk>,
    ) -> Result<(), StorageError> {
        if !self.storage.awaits_space() {
            return self.remove(id, disks);
        }
        self.shared.needs_restart.set(true);
        self.postponed.push(id);
        Ok(())
    }

    /// Whether a full disk has kept the process from opening or removing a log.
    pub(crate) fn needs_restart(&self) -> bool {
        self.shared.needs_restart.get()
    }

    /// Removes a log that was not opened.
    pub(crate) fn remove(
        &mut self,
        id: TopicPartition,
        disks: &mut BTreeMap<TopicPartition, Disk>,
    ) -> Result<(), StorageError> {
        self.storage.forget_log(id);
        disks.remove(&id).into_iter().for_each(|disk| self.shared.supersede(id, disk));
        self.unopened.remove(&id).map_or(Ok(()), |directory| storage::remove_log(&directory))
    }

    /// One after another, since the drive is mounted on this thread only. Returns the failures.
    pub(crate) fn close_logs(
        &mut self,
        logs: &mut [StoredLog],
        io: &mut dyn Io,
    ) -> Vec<Result<VouchedLog, StorageError>> {
        let mut errors: Vec<_> = logs.iter_mut().filter_map(|it| it.log.close(io).err()).collect();
        if errors.is_empty() {
            errors.extend(self.storage.close(io).err());
        }
        errors.into_iter().map(Err).collect()
    }
}

pub(super) fn directory(root: &Path, partition: PartitionId) -> PathBuf {
    root.join(format!("{TOPIC_NAME}-{partition}"))
}

/// The partitions that have a directory, in order, with the topic that each names.
pub(super) fn log_directories(root: &Path) -> BTreeMap<PartitionId, Option<TopicId>> {
    let identify = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let index = name.strip_prefix(TOPIC_NAME)?.strip_prefix('-')?.parse().ok()?;
        Some((PartitionId(index), storage::topic_of(&entry.path())))
    };
    must(fs::read_dir(root)).map(must).filter_map(identify).collect()
}

pub(super) fn identified_logs(root: &Path) -> impl Iterator<Item = TopicPartition> + use<> {
    let directories = log_directories(root).into_iter();
    directories.filter_map(|(partition, topic)| Some(TopicPartition { topic: topic?, partition }))
}
