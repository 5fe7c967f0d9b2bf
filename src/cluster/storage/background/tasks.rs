//! The blocking file operations of an open log. They run in order on a background thread, and each
//! is arranged so that a crash at any point leaves a directory that recovery can open.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::queue::Executor;
use super::reclaim::Reclaimer;
use super::recycle::{SPARES_MAX, Spare};
use super::small_files::{Replacement, SmallFiles};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::allocation::{SegmentSpec, release_reservation};
use crate::cluster::storage::disk::device;
use crate::cluster::storage::disk::space::Allowance;
use crate::cluster::storage::format::checkpoint::{self, RECOVERY_POINT_FILE};
use crate::cluster::storage::format::index::Index;
use crate::cluster::storage::format::log_start::{self, LogStart};
use crate::cluster::storage::format::producer_state;
use crate::cluster::storage::format::trailer::Trailers;
use crate::cluster::storage::journal::link::Link;
use crate::cluster::storage::segment::{
    find_batch, index_path, list_segments, remove_if_there, remove_segment, segment_path,
};
use crate::kafka::record::Producers;
use crate::kafka::types::{LeaderEpoch, Offset, TopicId};
use crate::runtime::engine::helper::{start_write_back, write_pieces};
use crate::runtime::measure::storage::{Counter, StorageCounters};

/// The number of seals (the sync and indexing of a rolled segment) that a log with deferred syncs
/// collects before it runs them all. This bounds the segments that recovery must scan.
const DEFERRED_SEALS_MAX: usize = 64;

/// A blocking file operation of a log. Segments are identified by their base offsets.
#[derive(Debug)]
pub(in crate::cluster::storage) enum Task {
    /// Creates the directory and its first segment.
    Create {
        topic_id: TopicId,
        segment: Offset,
        spec: SegmentSpec,
        syncs_names: bool,
    },
    /// Durably creates the directory of a journaled log.
    Link {
        topic_id: TopicId,
        link: Link,
    },
    /// Renames a file that was created in advance to the name of the segment that now uses it.
    Rename {
        from: PathBuf,
        segment: Offset,
        allowance: Option<Allowance>,
    },
    /// Extends the space reserved for a segment.
    Allocate {
        segment: Offset,
        bytes: u64,
        /// The topic's current segment size in bytes, which may have changed since the log was
        /// opened.
        capacity_bytes: u64,
    },
    /// Starts write-back of the first `bytes` of a segment.
    WriteBack {
        segment: Offset,
        bytes: u64,
    },
    /// Writes batches to their segment, without a sync. Only a copy from a journal uses this.
    Write {
        segment: Offset,
        position: u64,
        data: Bytes,
        /// The pieces that follow `data`.
        more: Vec<Bytes>,
    },
    /// Closes the segment that [`Task::Write`] wrote last.
    CloseSegment,
    /// Makes these segments and any new file names durable, at the end of a copy from a journal.
    Sync(Vec<Offset>),
    /// Makes these segments and the directory durable, for a log that begins to sync its appends.
    /// Recovery ends at the first gap, so a synced record needs all those before it.
    SyncUnsealed(Vec<Offset>),
    Seal(Box<Seal>),
    Truncate(Box<Truncation>),
    /// Removes all segments, and restarts the log at this offset.
    Restart(Offset),
    /// Syncs the segments in `unsealed`, which have not been synced since they were written, then
    /// stores the log start offset, and removes or recycles the segments in `expired`. A log that
    /// has postponed all its syncs so far (`SegmentSpec::defers_syncs`) skips the syncs.
    AdvanceStart {
        start: LogStart,
        unsealed: Vec<Offset>,
        expired: Vec<Offset>,
        /// The topic's current segment size in bytes, which may have changed since the log was
        /// opened.
        capacity_bytes: u64,
    },
    /// Does nothing: its result tells the log that the tasks before it have run.
    Confirm(Confirmed),
}

/// The log start offset, truncations and restarts that background tasks have finished storing in a
/// log's files.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct Confirmed {
    pub(in crate::cluster::storage) start_offset: Offset,
    /// The number of truncations and restarts that have reached the files.
    pub(in crate::cluster::storage) cuts: u64,
}

/// A rolled segment to be synced and indexed, so that recovery need not scan it.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Seal {
    pub(in crate::cluster::storage) segment: Offset,
    pub(in crate::cluster::storage) index: Arc<Index>,
    pub(in crate::cluster::storage) end_offset: Offset,
    pub(in crate::cluster::storage) end_position: u64,
    /// The topic's current segment size in bytes, which may have changed since the log was opened.
    pub(in crate::cluster::storage) capacity_bytes: u64,
    pub(in crate::cluster::storage) largest_timestamp_ms: i64,
    /// The log's leader epochs as of `end_offset`.
    pub(in crate::cluster::storage) epochs: Vec<(LeaderEpoch, Offset)>,
    /// The log's producer state as of `end_offset`.
    pub(in crate::cluster::storage) producers: Producers,
}

#[derive(Debug)]
pub(in crate::cluster::storage) struct Truncation {
    /// The segment in which the truncation falls, described as it is afterwards.
    pub(in crate::cluster::storage) kept: Seal,
    /// Whether `kept.end_position` is exact. If not, the task finds the position on disk, ends the
    /// segment there, and syncs and indexes it.
    pub(in crate::cluster::storage) is_position_known: bool,
    /// The byte position that no write to the segment has passed.
    pub(in crate::cluster::storage) written_end: u64,
    /// The offset from which the kept batches have not been written yet. They are written after the
    /// truncation.
    pub(in crate::cluster::storage) issued_offset: Offset,
    pub(in crate::cluster::storage) removed: Vec<Offset>,
}

/// The result of a finished task, which the log applies on the event loop.
#[derive(Debug)]
pub(in crate::cluster::storage) enum Done {
    Nothing,
    /// A task that the log's writes had to wait for has finished, so they may continue.
    Unblocked,
    /// A truncation to `end_offset` has finished and found its byte position. The log's writes may
    /// continue.
    Located {
        segment: Offset,
        end_offset: Offset,
        end_position: u64,
    },
    /// A restart of the log has finished and removed the files that were kept for recycling. The
    /// log's writes may continue.
    Restarted,
    Recycled(Vec<Spare>),
    Sealed(Offset),
    Confirmed(Confirmed),
}

/// The state of one log that background threads use to run its tasks.
#[derive(Debug)]
pub(in crate::cluster::storage) struct LogFiles {
    directory: PathBuf,
    spec: SegmentSpec,
    reclaimer: Reclaimer,
    /// The files of expired segments that are kept for reuse. Each stays here until it is renamed
    /// to a new segment.
    spares: Vec<Spare>,
    small_files: SmallFiles,
    /// The claim on free disk space of each segment that is preallocated in one piece, held until
    /// the segment is trimmed or removed.
    allowances: BTreeMap<Offset, Allowance>,
    /// The recovery point (the offset below which recovery scans nothing) as it is stored on disk.
    pub(in crate::cluster::storage) recovery_point: Offset,
    /// The segment that [`Task::Write`] wrote last.
    writing: Option<(Offset, File)>,
    /// The rolled segments whose sync and indexing are postponed under
    /// [`SegmentSpec::defers_syncs`]. That work is done before any task that relies on it.
    deferred: Vec<Seal>,
    /// The stored log start, as long as the log has postponed all its syncs
    /// (`SegmentSpec::defers_syncs`); otherwise `None`. Retention does not sync such a log, since
    /// it has nothing durable to lose.
    unsynced_start: Option<LogStart>,
    /// Whether the log may have no segment file yet, so that the next renamed file becomes its
    /// first. The sync of that name is never postponed, because recovery begins at the first
    /// segment.
    lacks_first_segment: bool,
    has_unsynced_names: bool,
    has_unsynced_directory: bool,
}

impl Executor for LogFiles {
    type Task = Task;
    type Done = Done;

    fn execute(&mut self, task: Task) -> Result<Done, StorageError> {
        if matches!(task, Task::Truncate(_)) {
            self.seal_deferred()?;
        }
        match task {
            Task::Create { topic_id, segment, spec, syncs_names } => {
                self.create(topic_id, segment, spec, syncs_names).map(|()| Done::Unblocked)
            }
            Task::Link { topic_id, link } => {
                let directory = &self.directory;
                let made = fs::create_dir_all(directory);
                made.map_err(StorageError::io("make the directory", directory))?;
                checkpoint::store_metadata(directory, topic_id, None)?;
                link.store(directory)?;
                self.has_unsynced_directory = true;
                self.sync_names().map(|()| Done::Unblocked)
            }
            Task::Rename { from, segment, allowance } => {
                self.allowances.extend(allowance.map(|allowance| (segment, allowance)));
                // Recovery begins at the segment with the lowest name, so the first segment's name
                // must be durable before a later one's.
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
                // Errors are ignored, because write-back is only a hint. The sync after the
                // segment's roll reports them.
                if let Ok(file) = open(&self.path(segment)) {
                    start_write_back(&file, bytes);
                }
                Ok(Done::Nothing)
            }
            Task::Write { segment, position, data, more } => {
                self.write(segment, position, &data, &more).map(|()| Done::Nothing)
            }
            Task::CloseSegment => {
                self.writing = None;
                Ok(Done::Nothing)
            }
            Task::Sync(segments) => self.sync_written(&segments).map(|()| Done::Nothing),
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
            self.allowances
                .extend(spec.reserve_extent(file, bytes)?.map(|allowance| (segment, allowance)));
        }
        spec.allocate(file, bytes)
    }

    fn path(&self, segment: Offset) -> PathBuf {
        segment_path(&self.directory, segment)
    }

    /// Creates the log's directory and first segment. The topic id is stored first, because after a
    /// crash nothing else identifies the topic of the records.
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
        // A log that defers its syncs gets a `log-start-offset` file that can be overwritten
        // without a sync. Without `syncs_names`, the file names are synced later.
        if spec.defers_syncs && syncs_names {
            let start = LogStart { offset: segment, first_segment: Some(segment) };
            log_start::create_unsynced(directory, start)?;
            self.unsynced_start = Some(start);
        }
        (self.has_unsynced_names, self.has_unsynced_directory) = (true, true);
        if syncs_names { self.sync_names() } else { Ok(()) }
    }

    /// Syncs the log's directory, and also its parent if the directory is new.
    pub(in crate::cluster::storage) fn sync_names(&mut self) -> Result<(), StorageError> {
        device::sync_directory(&self.directory)?;
        self.has_unsynced_names = false;
        if std::mem::take(&mut self.has_unsynced_directory) {
            device::sync_parent(&self.directory)?;
        }
        Ok(())
    }

    fn sync_segments(&self, segments: &[Offset]) -> Result<(), StorageError> {
        segments
            .iter()
            .map(|segment| self.path(*segment))
            .try_for_each(|path| sync(&open(&path)?, &path))
    }

    fn write(
        &mut self,
        segment: Offset,
        position: u64,
        data: &[u8],
        more: &[Bytes],
    ) -> Result<(), StorageError> {
        let path = self.path(segment);
        let file = match self.writing.take() {
            Some((open, file)) if open == segment => file,
            _ => {
                let is_new = !path.exists();
                // Recovery begins at the lowest name, so the first segment's name must be durable
                // before the second exists.
                if is_new && self.has_unsynced_names && list_segments(&self.directory)?.len() == 1 {
                    self.sync_names()?;
                }
                self.has_unsynced_names |= is_new;
                device::open_segment(&path, is_new, false)?
            }
        };
        let end = write_pieces(&file, position, data, more);
        let end = end.map_err(StorageError::io("write the log", &path))?;
        start_write_back(&file, end);
        self.writing = Some((segment, file));
        Ok(())
    }

    /// Syncs `segments` and any new file names.
    fn sync_written(&mut self, segments: &[Offset]) -> Result<(), StorageError> {
        self.sync_segments(segments)?;
        if self.has_unsynced_names { self.sync_names() } else { Ok(()) }
    }

    fn seal_deferred(&mut self) -> Result<(), StorageError> {
        std::mem::take(&mut self.deferred).iter().try_for_each(|seal| self.seal(seal))
    }

    /// Trims, syncs and indexes a rolled segment. The recovery point advances last, so that it
    /// covers only what is on the device.
    fn seal(&mut self, seal: &Seal) -> Result<(), StorageError> {
        let path = self.path(seal.segment);
        // Zeroing the file's remainder and trimming it both remove the leftovers of its previous
        // use, but a trim frees blocks that the file will need when it is recycled again.
        let spec = SegmentSpec { capacity_bytes: seal.capacity_bytes, ..self.spec };
        let is_zeroed = spec.recycles()
            && !spec.defers_syncs
            && spec.zero_rest(&path, spec.group_end(seal.end_position))?;
        let file = open(&path)?;
        let allowance = self.allowances.remove(&seal.segment);
        let trimmed = match (is_zeroed, &allowance) {
            (false, _) => spec.trim(&file, seal.end_position),
            // Free any space reserved beyond the file's end, since the topic's segment size may
            // have been larger when the space was reserved.
            (true, Some(_)) => release_reservation(&file),
            (true, None) => Ok(()),
        };
        trimmed.map_err(StorageError::io("trim the segment", &path))?;
        let Seal { end_offset, end_position, largest_timestamp_ms, .. } = *seal;
        let index = seal.index.encode(end_offset, end_position, largest_timestamp_ms);
        // The producer state's spare file may still be the state itself on the device.
        if self.unsynced_start.is_some() {
            self.sync_names()?;
        }
        let [index, producers, recovery_point] = [
            self.small_files.index(&index_path(&path), index),
            self.checkpoint(producer_state::FILE, producer_state::text(&seal.producers)),
            self.checkpoint(RECOVERY_POINT_FILE, checkpoint::recovery_point_text(end_offset)),
        ]
        .map(Replacement::begin);
        sync(&file, &path)?;
        self.writing.take_if(|(open, _)| *open == seal.segment);
        // The three names share one sync of the directory, because recovery rebuilds a missing index
        // and an outdated producer state. It trusts the epochs below the recovery point, however.
        if checkpoint::store_epochs(&self.directory, &seal.epochs)? || self.has_unsynced_names {
            self.sync_names()?;
        }
        index.finish()?;
        producers.finish()?;
        self.finish_recovery_point(recovery_point, end_offset)
    }

    fn checkpoint(&mut self, name: &str, text: String) -> Replacement {
        self.small_files.checkpoint(&self.directory.join(name), text.into_bytes())
    }

    pub(in crate::cluster::storage) fn store_recovery_point(
        &mut self,
        offset: Offset,
    ) -> Result<(), StorageError> {
        let text = checkpoint::recovery_point_text(offset);
        let replacement = self.checkpoint(RECOVERY_POINT_FILE, text);
        self.finish_recovery_point(replacement, offset)
    }

    fn finish_recovery_point(
        &mut self,
        replacement: Replacement,
        offset: Offset,
    ) -> Result<(), StorageError> {
        if let Some(start) = self.unsynced_start.take() {
            self.sync_names()?;
            log_start::store(&self.directory, start)?;
        }
        replacement.finish()?;
        self.sync_names()?;
        self.recovery_point = offset;
        Ok(())
    }

    /// Truncates the log's files. The recovery point is lowered first, so a crash may leave the log
    /// longer than requested, but never with a hole.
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

    /// Durably stores the log start offset and first segment, after syncing the segments in
    /// `unsealed`. The producer state of expired batches was already stored when their segments
    /// were synced after the roll.
    fn store_start(&mut self, start: LogStart, unsealed: &[Offset]) -> Result<(), StorageError> {
        self.seal_deferred()?;
        self.sync_written(unsealed)?;
        self.checkpoint(log_start::FILE, start.text()).finish()?;
        self.sync_names()
    }

    /// Stores the log start without a sync. Expired segments are dropped without ever being synced
    /// or indexed, and only their producer state is stored.
    fn store_unsynced_start(&mut self, start: LogStart) -> Result<(), StorageError> {
        let expired =
            self.deferred.partition_point(|seal| Some(seal.segment) < start.first_segment);
        if let Some(last) = self.deferred.drain(..expired).next_back() {
            let path = self.directory.join(producer_state::FILE);
            // No sync is needed, because recovery ignores a producer state file that a power loss
            // has torn.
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
        self.lacks_first_segment |=
            start.first_segment.is_some_and(|segment| !self.path(segment).exists());
        let known = self.spares.len();
        for &segment in expired {
            self.retire(&self.path(segment))?;
            self.allowances.remove(&segment);
            StorageCounters::global().mark(Counter::Deletions);
        }
        // Sync the new names of the files that were kept for recycling. If a crash restored an old
        // name, recovery would remove the file as expired, together with its new appends.
        if self.spares.len() > known && self.unsynced_start.is_none() {
            self.sync_names()?;
        }
        Ok(Done::Recycled(self.spares[known..].to_vec()))
    }

    /// Keeps an expired segment's file for reuse, or removes it.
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

    /// Removes the files that the log has kept for reuse. The removal is durable once the directory
    /// is synced.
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
