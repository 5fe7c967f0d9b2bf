//! The real logs of one shard: the broker's [`LogManager`], and the record of what each log must
//! hold.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::machine::Shared;
use super::{Defect, StoredLog};
use crate::cluster::log_manager::LogManager;
use crate::cluster::shard::{HostError, Log, Opened};
use crate::cluster::sim::clients::TOPIC_NAME;
use crate::cluster::sim::disk::Disk;
use crate::cluster::sim::scenarios;
use crate::cluster::storage::simulated::{Drive, OpenFiles, must};
use crate::cluster::storage::{self, StorageError};
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{BrokerId, Offset, PartitionId, TopicId, TopicPartition};
use crate::runtime::engine::{Io, Waker};

/// The open files and the waker that a simulated event loop needs for real logs. Clones share them.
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

    /// Returns whether the loop was woken since the last call.
    pub(crate) fn take_wake(&self) -> bool {
        rustix::io::read(&self.waker, &mut [0; 8]).is_ok()
    }
}

pub(crate) struct StoredPlace {
    pub(crate) logs: LogManager,
    pub(crate) files: LoopFiles,
    pub(super) shared: Rc<Shared>,
    /// The logs that could not be opened because the disk was full.
    pub(super) unserved: BTreeSet<TopicPartition>,
    /// Whether the logs from before a rebuild of the metadata have been marked as superseded, while
    /// the broker's copy of the metadata has not been replaced yet.
    pub(super) is_yielding: bool,
}

impl StoredPlace {
    /// Opens a log and checks it against its entry in `disks`. Returns `None` if the disk is full.
    pub(crate) fn open_log(
        &mut self,
        id: TopicPartition,
        disks: &mut BTreeMap<TopicPartition, Disk>,
        io: &mut dyn Io,
    ) -> Result<Option<StoredLog>, StorageError> {
        let Opened::Log(log) = self.logs.open_log(id, TOPIC_NAME, io)? else {
            self.unserved.insert(id);
            return Ok(None);
        };
        self.shared.count(scenarios::OPENED_AFTER_FULL_DISK, self.unserved.remove(&id));
        let mut disk = disks.remove(&id).unwrap_or_default();
        let (found, expected) = (log.contents().log_end_offset, disk.end());
        if found != expected {
            let what = format!("{id:?} is opened with end {found}; expected {expected}");
            self.shared.report("recovery_is_repeatable", what);
        }
        disk.flush(found);
        Ok(Some(StoredLog { id, log, disk, shared: Rc::clone(&self.shared) }))
    }

    pub(crate) fn start_writes(
        &mut self,
        log: &mut StoredLog,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        let started = self.logs.start_writes(log.id, &mut log.log, io, next_operation);
        log.note_durable(started)
    }

    pub(crate) fn begin_delete(
        &mut self,
        log: &mut StoredLog,
        io: &mut dyn Io,
    ) -> Result<(), StorageError> {
        self.shared.count(scenarios::DELETED_IN_FLIGHT, log.log.in_flight() > 0);
        self.shared.count(scenarios::YIELDED_AFTER_ELECTION, self.logs.is_superseded(log.id));
        self.shared.supersede(log.id, log.disk.clone());
        self.logs.begin_delete(log.id, &mut log.log, io)
    }

    pub(crate) fn yield_logs(
        &mut self,
        keeps: &dyn Fn(TopicPartition) -> bool,
    ) -> Result<(), HostError> {
        let yielded = identified_logs(self.shared.drive.path()).filter(|&id| !keeps(id));
        self.shared.yielded.borrow_mut().extend(yielded);
        self.shared.count(scenarios::REBUILD_MISSED, true);
        self.is_yielding = true;
        self.logs.yield_logs(keeps)
    }

    /// Injects [`Defect::EarlyYield`], if the run has that deliberate bug: after a rebuild of the
    /// metadata, logs are moved to `stray/` before their partitions' elections.
    pub(crate) fn yield_early_if_defective(&mut self, metadata: &ClusterMetadata, own: BrokerId) {
        if self.is_yielding && self.shared.defect == Some(Defect::EarlyYield) {
            let is_sole_candidate = |id| {
                metadata.partition(id).is_some_and(|partition| {
                    partition.candidates().all(|candidate| candidate == own)
                })
            };
            self.yield_logs(&is_sole_candidate).expect("the drive has space");
        }
        self.is_yielding = false;
    }

    pub(crate) fn adopt_log(&mut self, id: TopicPartition) -> Result<(), StorageError> {
        self.shared.count(scenarios::SUPERSEDED_LOG_ELECTED, true);
        self.logs.adopt_log(id)
    }

    pub(crate) fn give_up_yielded(&self, disks: &mut BTreeMap<TopicPartition, Disk>) {
        self.shared.yielded.borrow().iter().for_each(|&id| self.give_up(id, disks));
    }

    /// Stops expecting the unopened log of `id` to survive, because it is deleted or moved to
    /// `stray/`.
    pub(crate) fn give_up(&self, id: TopicPartition, disks: &mut BTreeMap<TopicPartition, Disk>) {
        disks.remove(&id).into_iter().for_each(|disk| self.shared.supersede(id, disk));
    }
}

pub(super) fn directory(root: &Path, partition: PartitionId) -> PathBuf {
    root.join(format!("{TOPIC_NAME}-{partition}"))
}

/// Returns the partitions that have a directory in `root`, each with the topic id stored there, if
/// any.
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
