//! The blocking file operations of an open log. They run in order on a background thread, and each
//! is arranged so that a crash at any point leaves a directory that recovery can open.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::queue::Executor;
use super::reclaim::Reclaimer;
use super::recycle::{SPARES_MAX, Spare};
use super::small_files::SmallFiles;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::allocation::{SegmentSpec, release_reservation};
use crate::cluster::storage::disk::space::Allowance;
use crate::cluster::storage::disk::{activity, device};
use crate::cluster::storage::format::checkpoint::{self, RECOVERY_POINT_FILE};
use crate::cluster::storage::format::index::Index;
use crate::cluster::storage::format::log_start::{self, LogStart};
use crate::cluster::storage::format::producer_state;
use crate::cluster::storage::format::trailer::Trailers;
use crate::cluster::storage::segment::{
    find_batch, index_path, list_segments, remove_if_there, remove_segment, segment_path,
};
use crate::kafka::record::Producers;
use crate::kafka::types::{LeaderEpoch, Offset, TopicId};
use crate::runtime::engine::helper::start_write_back;
use crate::runtime::measure::storage::{Counter, StorageCounters};

/// Bounds what recovery scans of a log that defers its syncs.
const DEFERRED_SEALS_MAX: usize = 64;

/// Segments are named by their base offsets.
#[derive(Debug)]
pub(in crate::cluster::storage) enum Task {
    /// Creates the directory and its first segment.
    Create {
        topic_id: TopicId,
        segment: Offset,
        spec: SegmentSpec,
        syncs_names: bool,
    },
    /// Gives a prepared file its segment's name.
    Rename {
        from: PathBuf,
        segment: Offset,
    },
    /// Extends the space reserved for a segment.
    Allocate {
        segment: Offset,
        bytes: u64,
        /// The topic's segment size, which may have changed.
        capacity_bytes: u64,
    },
    /// Starts write-back of the first `bytes` of a segment.
    WriteBack {
        segment: Offset,
        bytes: u64,
    },
    /// Journal layout: writes batches to their segment, without a sync.
    Write {
        segment: Offset,
        position: u64,
        data: Bytes,
    },
    /// Journal layout: makes the writes so far durable, unless the log is on `shared_device`, whose
    /// file system the checkpoint syncs afterwards.
    Sync {
        shared_device: Option<u64>,
    },
    /// Makes these segments and the directory durable, for a log that begins to sync its appends.
    /// Recovery ends at the first gap, so a synced record needs all those before it.
    SyncUnsealed(Vec<Offset>),
    Seal(Box<Seal>),
    Truncate(Box<Truncation>),
    /// Removes all segments; the log starts at this offset.
    Restart(Offset),
    /// Syncs `unsealed`, stores the log start offset, and removes `expired`.
    AdvanceStart {
        start: LogStart,
        unsealed: Vec<Offset>,
        expired: Vec<Offset>,
        /// The topic's segment size, which may have changed.
        capacity_bytes: u64,
    },
    /// Does nothing: its result tells the log that the tasks before it have run.
    Confirm(Confirmed),
}

/// The changes of a log that have reached its files.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct Confirmed {
    pub(in crate::cluster::storage) start_offset: Offset,
    /// The number of truncations and restarts.
    pub(in crate::cluster::storage) cuts: u64,
}

/// A rolled segment to be synced and indexed, so that recovery need not scan it.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Seal {
    pub(in crate::cluster::storage) segment: Offset,
    pub(in crate::cluster::storage) index: Arc<Index>,
    pub(in crate::cluster::storage) end_offset: Offset,
    pub(in crate::cluster::storage) end_position: u64,
    /// The topic's segment size, which may have changed.
    pub(in crate::cluster::storage) capacity_bytes: u64,
    pub(in crate::cluster::storage) largest_timestamp_ms: i64,
    /// As of `end_offset`.
    pub(in crate::cluster::storage) epochs: Vec<(LeaderEpoch, Offset)>,
    /// As of `end_offset`.
    pub(in crate::cluster::storage) producers: Producers,
}

#[derive(Debug)]
pub(in crate::cluster::storage) struct Truncation {
    /// The segment that is cut, as it is afterwards.
    pub(in crate::cluster::storage) kept: Seal,
    /// If not, the position is looked up on disk and the segment is sealed there.
    pub(in crate::cluster::storage) is_position_known: bool,
    /// No write went past this byte.
    pub(in crate::cluster::storage) written_end: u64,
    /// Kept batches from here on are written after the truncation.
    pub(in crate::cluster::storage) issued_offset: Offset,
    pub(in crate::cluster::storage) removed: Vec<Offset>,
}

/// What a log learns from a finished task.
#[derive(Debug)]
pub(in crate::cluster::storage) enum Done {
    Nothing,
    /// Files are as the log expects them: writes may go on.
    Unblocked,
    /// As `Unblocked`, after a truncation to `end_offset` that looked its position up.
    Located {
        segment: Offset,
        end_offset: Offset,
        end_position: u64,
    },
    /// As `Unblocked`; the spare files are gone too.
    Restarted,
    Recycled(Vec<Spare>),
    Sealed(Offset),
    Written,
    Synced,
    Confirmed(Confirmed),
}

/// The background side of one log.
#[derive(Debug)]
pub(in crate::cluster::storage) struct LogFiles {
    directory: PathBuf,
    spec: SegmentSpec,
    reclaimer: Reclaimer,
    /// Each until it is named as a segment.
    spares: Vec<Spare>,
    small_files: SmallFiles,
    /// One for each segment that is reserved in one piece, until it is trimmed or removed.
    allowances: BTreeMap<Offset, Allowance>,
    /// As stored.
    pub(in crate::cluster::storage) recovery_point: Offset,
    /// The segment that [`Task::Write`] wrote last.
    writing: Option<(Offset, File)>,
    /// See [`SegmentSpec::defers_syncs`]. They run before any task that relies on them.
    deferred: Vec<Seal>,
    /// The start of a log that has deferred all its syncs so far. Its retention does not sync
    /// either: it has nothing durable to lose.
    unsynced_start: Option<LogStart>,
    /// The next rename may name the first segment. That is never deferred: recovery begins there.
    lacks_first_segment: bool,
    has_unsynced_names: bool,
    has_unsynced_directory: bool,
}

impl Executor for LogFiles {
    type Task = Task;
    type Done = Done;

    fn execute(&mut self, task: Task) -> Result<Done, StorageError> {
        if matches!(task, Task::Sync { .. } | Task::Truncate(_)) {
            self.seal_deferred()?;
        }
        match task {
            Task::Create { topic_id, segment, spec, syncs_names } => {
                self.create(topic_id, segment, spec, syncs_names).map(|()| Done::Unblocked)
            }
            Task::Rename { from, segment } => {
                // Recovery begins at the lowest name, so the first segment's is made durable first.
                if self.has_unsynced_names {
                    self.sync_names()?;
                }
                name_segment(&from, &self.path(segment))?;
                self.spares.retain(|spare| spare.path != from);
                if std::mem::take(&mut self.lacks_first_segment) || !self.spec.defers_syncs {
                    self.sync_names()?;
                }
                Ok(Done::Nothing)
            }
            Task::Allocate { segment, bytes, capacity_bytes } => {
                let path = self.path(segment);
                let allocated = self.allocate(segment, &open(&path)?, bytes, capacity_bytes);
                allocated.map_err(StorageError::io("reserve the segment", &path))?;
                Ok(Done::Nothing)
            }
            Task::WriteBack { segment, bytes } => {
                // Only a hint: the seal syncs the segment and reports errors.
                if let Ok(file) = open(&self.path(segment)) {
                    start_write_back(&file, bytes);
                }
                Ok(Done::Nothing)
            }
            Task::Write { segment, position, data } => {
                self.write(segment, position, &data).map(|()| Done::Written)
            }
            Task::Sync { shared_device } => self.sync_written(shared_device).map(|()| Done::Synced),
            Task::Confirm(confirmed) => Ok(Done::Confirmed(confirmed)),
            Task::SyncUnsealed(segments) => {
                self.sync_segments(&segments)?;
                self.sync_names().map(|()| Done::Unblocked)
            }
            Task::Seal(seal) => {
                let segment = seal.segment;
                self.deferred.push(*seal);
                if !self.spec.defers_syncs || self.deferred.len() >= DEFERRED_SEALS_MAX {
                    self.seal_deferred()?;
                }
                Ok(Done::Sealed(segment))
            }
            Task::Truncate(truncation) => self.truncate(*truncation),
            Task::Restart(at) => {
                self.writing = None;
                self.unsynced_start = None;
                self.recovery_point = Offset::ZERO;
                if self.spec.recycles() {
                    self.remove_spares()?;
                    self.sync_names()?;
                }
                log_start::restart(&self.directory, at)?;
                if self.spec.recycles() {
                    Trailers::store_from(&self.directory, at)?;
                }
                self.deferred.clear();
                self.allowances.clear();
                self.sync_names()?;
                self.lacks_first_segment = true;
                Ok(Done::Restarted)
            }
            Task::AdvanceStart { start, unsealed, expired, capacity_bytes } => {
                self.spec.capacity_bytes = capacity_bytes;
                self.advance_start(start, &unsealed, &expired)
            }
        }
    }
}

impl LogFiles {
    pub(in crate::cluster::storage) fn new(
        directory: PathBuf,
        spec: SegmentSpec,
        reclaimer: Reclaimer,
        recovery_point: Offset,
    ) -> LogFiles {
        LogFiles {
            directory,
            spec,
            reclaimer,
            spares: Vec::new(),
            small_files: SmallFiles::new(spec.recycles()),
            recovery_point,
            allowances: BTreeMap::new(),
            writing: None,
            deferred: Vec::new(),
            unsynced_start: None,
            lacks_first_segment: false,
            has_unsynced_names: false,
            has_unsynced_directory: false,
        }
    }

    fn allocate(
        &mut self,
        segment: Offset,
        file: &File,
        bytes: u64,
        capacity_bytes: u64,
    ) -> io::Result<()> {
        let spec = SegmentSpec { capacity_bytes, ..self.spec };
        if !self.allowances.contains_key(&segment) {
            self.allowances.extend(spec.reserve_extent(file)?.map(|it| (segment, it)));
        }
        spec.allocate(file, bytes)
    }

    fn path(&self, segment: Offset) -> PathBuf {
        segment_path(&self.directory, segment)
    }

    /// The topic id is stored first: after a crash nothing else says whose records these are.
    fn create(
        &mut self,
        topic_id: TopicId,
        segment: Offset,
        spec: SegmentSpec,
        syncs_names: bool,
    ) -> Result<(), StorageError> {
        let directory = &self.directory;
        fs::create_dir_all(directory).map_err(StorageError::io("make the directory", directory))?;
        let trailers = spec.trailer_key.map(|key| Trailers { key, from: Some(segment) });
        checkpoint::store_metadata(directory, topic_id, trailers)?;
        if !syncs_names {
            device::sync_directory(directory)?;
        }
        spec.create(&self.path(segment), spec.allocation(0), || Ok(()))?;
        // A journaled log leaves its names, like its records, to the checkpoints' syncs.
        if spec.defers_syncs && syncs_names {
            let start = LogStart { offset: segment, first_segment: Some(segment) };
            log_start::create_unsynced(directory, start)?;
            self.unsynced_start = Some(start);
        }
        (self.has_unsynced_names, self.has_unsynced_directory) = (true, true);
        if syncs_names { self.sync_names() } else { Ok(()) }
    }

    /// Makes the directory's entries durable, and its own name.
    pub(in crate::cluster::storage) fn sync_names(&mut self) -> Result<(), StorageError> {
        device::sync_directory(&self.directory)?;
        self.has_unsynced_names = false;
        if std::mem::take(&mut self.has_unsynced_directory) {
            device::sync_parent(&self.directory)?;
        }
        Ok(())
    }

    fn sync_segments(&self, segments: &[Offset]) -> Result<(), StorageError> {
        segments.iter().map(|it| self.path(*it)).try_for_each(|path| sync(&open(&path)?, &path))
    }

    fn write(&mut self, segment: Offset, position: u64, data: &[u8]) -> Result<(), StorageError> {
        let path = self.path(segment);
        let file = match self.writing.take() {
            Some((open, file)) if open == segment => file,
            _ => {
                let is_new = !path.exists();
                // Recovery begins at the lowest name, so the second must not outlive the first.
                if is_new && self.has_unsynced_names && list_segments(&self.directory)?.len() == 1 {
                    self.sync_names()?;
                }
                self.has_unsynced_names |= is_new;
                device::open_segment(&path, is_new, self.spec.direct)?
            }
        };
        file.write_all_at(data, position).map_err(StorageError::io("write the log", &path))?;
        if self.spec.direct {
            activity::count_completion();
        } else {
            device::start_writeback(&file, position, data.len());
        }
        self.writing = Some((segment, file));
        Ok(())
    }

    /// Closes the segment that was written last. [`Task::Sync`] does not cover it any more.
    pub(in crate::cluster::storage) fn close_segment(&mut self) {
        self.writing = None;
    }

    /// Earlier segments were sealed before this one was written.
    fn sync_written(&mut self, shared_device: Option<u64>) -> Result<(), StorageError> {
        let is_on = |device| fs::metadata(&self.directory).is_ok_and(|it| it.dev() == device);
        if shared_device.is_some_and(is_on) {
            self.writing = None;
            return Ok(());
        }
        if let Some((segment, file)) = self.writing.take() {
            sync(&file, &self.path(segment))?;
        }
        if self.has_unsynced_names { self.sync_names() } else { Ok(()) }
    }

    fn seal_deferred(&mut self) -> Result<(), StorageError> {
        std::mem::take(&mut self.deferred).iter().try_for_each(|seal| self.seal(seal))
    }

    /// The recovery point moves last: only over what is on the device.
    fn seal(&mut self, seal: &Seal) -> Result<(), StorageError> {
        let path = self.path(seal.segment);
        // Either way no stale bytes remain, but a trim frees blocks that the file will need again.
        let spec = SegmentSpec { capacity_bytes: seal.capacity_bytes, ..self.spec };
        let is_zeroed = spec.recycles()
            && !spec.defers_syncs
            && spec.zero_rest(&path, spec.group_end(seal.end_position))?;
        let file = open(&path)?;
        let allowance = self.allowances.remove(&seal.segment);
        let trimmed = match (is_zeroed, &allowance) {
            (false, _) => spec.trim(&file, seal.end_position),
            // The topic's segments may have been larger when this one was reserved.
            (true, Some(_)) => release_reservation(&file),
            (true, None) => Ok(()),
        };
        trimmed.map_err(StorageError::io("trim the segment", &path))?;
        sync(&file, &path)?;
        self.writing.take_if(|(open, _)| *open == seal.segment);
        let Seal { end_offset, end_position, largest_timestamp_ms, .. } = *seal;
        let index = seal.index.encode(end_offset, end_position, largest_timestamp_ms);
        self.small_files.store_index(&index_path(&path), &index)?;
        checkpoint::store_epochs(&self.directory, &seal.epochs)?;
        self.store_checkpoint(producer_state::FILE, &producer_state::text(&seal.producers))?;
        self.store_recovery_point(end_offset)
    }

    /// Replaces the file `name` durably.
    fn store_checkpoint(&mut self, name: &str, text: &str) -> Result<(), StorageError> {
        self.small_files.replace(&self.directory.join(name), text.as_bytes())?;
        self.sync_names()
    }

    pub(in crate::cluster::storage) fn store_recovery_point(
        &mut self,
        offset: Offset,
    ) -> Result<(), StorageError> {
        if let Some(start) = self.unsynced_start.take() {
            self.sync_names()?;
            log_start::store(&self.directory, start)?;
        }
        self.store_checkpoint(RECOVERY_POINT_FILE, &checkpoint::recovery_point_text(offset))?;
        self.recovery_point = offset;
        Ok(())
    }

    /// The recovery point is lowered first, so a crash leaves a log that is longer than asked for,
    /// never one with a hole.
    fn truncate(&mut self, truncation: Truncation) -> Result<Done, StorageError> {
        let Truncation { mut kept, is_position_known, written_end, issued_offset, removed } =
            truncation;
        let (segment, end_offset, path) = (kept.segment, kept.end_offset, self.path(kept.segment));
        producer_state::store(&self.directory, &kept.producers)?;
        self.store_recovery_point(self.recovery_point.min(segment))?;
        for &later in removed.iter().rev() {
            remove_segment(&self.path(later))?;
            self.allowances.remove(&later);
        }
        remove_if_there(&index_path(&path))?;
        self.sync_names()?;
        if self.spec.recycles() {
            Trailers::waive_below(&self.directory, issued_offset, self.recovery_point)?;
        }
        if !is_position_known {
            let (found, position) = find_batch(&path, &kept.index, end_offset)?;
            if found != end_offset {
                return Err(StorageError::CorruptRead { path, position, expected: end_offset });
            }
            kept.end_position = position;
        }
        if written_end > 0 {
            let erased = self.spec.erase(&open(&path)?, kept.end_position, written_end);
            erased.map_err(StorageError::io("cut the segment", &path))?;
            self.allowances.remove(&segment);
        }
        self.writing = None;
        if is_position_known {
            return Ok(Done::Unblocked);
        }
        self.seal(&kept)?;
        Ok(Done::Located { segment, end_offset, end_position: kept.end_position })
    }

    /// The seals before this task have stored the producer state.
    fn store_start(&mut self, start: LogStart, unsealed: &[Offset]) -> Result<(), StorageError> {
        self.seal_deferred()?;
        self.sync_segments(unsealed)?;
        if self.has_unsynced_names {
            self.sync_names()?;
        }
        self.store_checkpoint(log_start::FILE, &start.text())
    }

    /// Expired segments are never sealed; only their producers are kept.
    fn store_unsynced_start(&mut self, start: LogStart) -> Result<(), StorageError> {
        let expired = self.deferred.partition_point(|it| Some(it.segment) < start.first_segment);
        if let Some(last) = self.deferred.drain(..expired).next_back() {
            let path = self.directory.join(producer_state::FILE);
            // Recovery does not use a file that a power loss has torn.
            self.small_files
                .replace_unsynced(&path, producer_state::text(&last.producers).as_bytes())?;
        }
        self.unsynced_start = Some(start);
        log_start::overwrite_unsynced(&self.directory, start)
    }

    fn advance_start(
        &mut self,
        start: LogStart,
        unsealed: &[Offset],
        expired: &[Offset],
    ) -> Result<Done, StorageError> {
        match self.unsynced_start {
            Some(_) => self.store_unsynced_start(start)?,
            None => self.store_start(start, unsealed)?,
        }
        self.lacks_first_segment |= start.first_segment.is_some_and(|it| !self.path(it).exists());
        let known = self.spares.len();
        for &segment in expired {
            self.retire(&self.path(segment))?;
            self.allowances.remove(&segment);
            StorageCounters::global().mark(Counter::Deletions);
        }
        // Under its old name, recovery would remove a file with the appends that it gets next.
        if self.spares.len() > known && self.unsynced_start.is_none() {
            self.sync_names()?;
        }
        Ok(Done::Recycled(self.spares[known..].to_vec()))
    }

    /// Keeps an expired segment as a spare file, or removes it.
    fn retire(&mut self, path: &Path) -> Result<(), StorageError> {
        if self.spec.recycles()
            && self.spares.iter().filter(|spare| !spare.is_used()).count() < SPARES_MAX
            && let Some(spare) = Spare::take(path, self.spec, &mut self.small_files)?
        {
            self.spares.push(spare);
            return Ok(());
        }
        self.reclaimer.remove(path)
    }

    /// Durable once the directory is.
    pub(in crate::cluster::storage) fn remove_spares(&mut self) -> Result<(), StorageError> {
        self.small_files.remove_spares()?;
        self.spares.drain(..).try_for_each(|spare| remove_if_there(&spare.path))
    }
}

pub(in crate::cluster::storage) fn name_segment(
    from: &Path,
    to: &Path,
) -> Result<(), StorageError> {
    fs::rename(from, to).map_err(StorageError::io("name the segment", to))
}

fn open(path: &Path) -> Result<File, StorageError> {
    device::open_segment(path, false, false)
}

fn sync(file: &File, path: &Path) -> Result<(), StorageError> {
    device::sync_data(file).map_err(StorageError::io("sync the segment", path))
}
