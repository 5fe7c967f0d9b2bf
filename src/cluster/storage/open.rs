//! Opens a log: claims its directory, recovers its files, and prepares a segment for appends.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::background::Background;
use super::background::preparer::Preparer;
use super::background::queue::Notifier;
use super::background::tasks::{Confirmed, LogFiles, name_segment};
use super::close::CLEAN_SHUTDOWN_FILE;
use super::contents::Contents;
use super::disk::allocation::SegmentSpec;
use super::disk::device;
use super::format::checkpoint;
use super::format::trailer::Trailers;
use super::health::Health;
use super::memory::aligned::Pool;
use super::memory::tail::Tail;
use super::memory::tail_chunk::LogPosition;
use super::recovery::{Recovered, Recovery, recover};
use super::segment::{Handle, Sealing, remove_if_there};
use super::segments::Segments;
use super::write::Writes;
use super::write::mode::{Plan, validate};
use super::{PartitionLog, StorageError};
use crate::config::node::LogConfig;
use crate::kafka::types::{Preparation, TopicId};
use crate::runtime::engine::Io;

/// The parameters for opening a log.
pub(super) struct LogOptions<'a> {
    pub(super) directory: &'a Path,
    pub(super) topic_id: TopicId,
    pub(super) config: &'a LogConfig,
    pub(super) spec: SegmentSpec,
    pub(super) preparer: &'a Preparer,
    /// The handle by which background threads wake the log's event loop; `None` for a standalone
    /// log, which is used outside a broker.
    pub(super) notifier: Option<Notifier>,
    pub(super) pool: Option<Arc<Pool>>,
    /// See [`PartitionLog::open_copy`].
    pub(super) is_copy: bool,
}

impl PartitionLog {
    /// Opens a standalone log, which belongs to no shard, in `directory`, and returns it with a
    /// report of its recovery. Its segments are prepared as `preparation` says.
    ///
    /// A missing directory is created, possibly only with the first record: see
    /// [`PartitionLog::has_files`]. The call blocks while it scans a log that was not closed
    /// cleanly, and while it prepares the first segment.
    ///
    /// The recovered batches are synced, so `durable_offset` equals the log end offset. All files
    /// are registered with `io`, which all later calls must use too.
    ///
    /// # Errors
    /// [`StorageError::Config`], [`StorageError::DirectUnavailable`], [`StorageError::TopicId`],
    /// [`StorageError::Checkpoint`] or [`StorageError::Io`].
    pub fn open(
        directory: &Path,
        topic_id: TopicId,
        config: &LogConfig,
        preparation: Preparation,
        preparer: &Preparer,
        io: &mut dyn Io,
    ) -> Result<(PartitionLog, Recovery), StorageError> {
        validate(config)?;
        if config.durability.is_direct() {
            make_directory(directory)?;
        }
        let block_bytes = device::block_bytes(directory, config.durability)?;
        let spec = segment_spec(config, preparation, block_bytes);
        let options = LogOptions::standalone(directory, topic_id, config, spec, preparer);
        let (mut log, recovery) = options.open()?;
        if log.has_files() {
            for segment in &mut log.segments.list {
                segment.open(io, spec.direct)?;
            }
        }
        Ok((log, recovery))
    }

    /// Readies a recovered log for appends: syncs it unless it was closed cleanly, removes the
    /// clean shutdown marker, and begins a new segment if `rolls` or if the last one is unusable.
    fn ready_active_segment(&mut self, is_clean: bool, rolls: bool) -> Result<(), StorageError> {
        let end = self.log_end_offset();
        if !is_clean {
            device::sync_parent(self.directory())?;
            self.checkpoint(false)?;
        }
        let segments = &mut self.segments;
        remove_if_there(&segments.directory.join(CLEAN_SHUTDOWN_FILE))?;
        device::sync_directory(&segments.directory)?;
        let is_ready = segments.list.last().is_some_and(|last| {
            segments.spec.preparation != Preparation::ZeroFill
                || last.allocated_bytes >= segments.spec.capacity_bytes
        });
        if rolls || !is_ready {
            let prepared = segments.prepare_now()?;
            segments.list.pop_if(|last| last.base_offset == end);
            if let Some(last) = segments.list.last() {
                // The previous segment is synced and gets no more appends, so only its index
                // remains to be stored.
                last.store_index(end)?;
            }
            segments.begin(end);
            let active = segments.active_mut();
            (active.handle, active.allocated_bytes) = (Handle::Closed, prepared.allocated_bytes);
            name_segment(&prepared.path, &active.path)?;
            device::sync_directory(&segments.directory)?;
        }
        segments.active_mut().sealing = Sealing::No;
        let active = segments.active();
        let position = segments.spec.group_end(active.end_position);
        self.writes.begin_at(LogPosition { segment: active.base_offset, position, offset: end });
        Ok(())
    }
}

impl<'a> LogOptions<'a> {
    /// Returns the options for a standalone log, which belongs to no shard's storage.
    pub(super) fn standalone(
        directory: &'a Path,
        topic_id: TopicId,
        config: &'a LogConfig,
        spec: SegmentSpec,
        preparer: &'a Preparer,
    ) -> LogOptions<'a> {
        let (notifier, pool, is_copy) = (None, None, false);
        LogOptions { directory, topic_id, config, spec, preparer, notifier, pool, is_copy }
    }

    /// Opens the log without registering a file with the I/O engine. Blocks, unless the log is new
    /// and its segments are not zero-filled.
    pub(super) fn open(mut self) -> Result<(PartitionLog, Recovery), StorageError> {
        let directory = self.directory;
        let is_there = directory.try_exists();
        if !is_there.map_err(StorageError::io("look for the directory", directory))?
            && self.spec.preparation != Preparation::ZeroFill
        {
            return Ok((self.without_files(), Recovery::of_nothing()));
        }
        make_directory(directory)?;
        let stored = checkpoint::claim(directory, self.topic_id)?;
        let is_of_broker = self.notifier.is_some() || self.is_copy;
        let recovered = recover(directory, self.spec, is_of_broker)?;
        let (report, is_clean) = (recovered.report, recovered.is_clean);
        self.resume_trailers(stored, &recovered)?;
        // Roll if the log used to end each write with a trailer (as it does when it recycles
        // segments) and no longer does, because buffered appends would overwrite a part of the last
        // trailer.
        let rolls = !self.spec.recycles() && stored.is_some_and(|trailers| trailers.from.is_some());
        let mut log = self.assemble(recovered, true);
        log.ready_active_segment(is_clean, rolls)?;
        Ok((log, report))
    }

    /// Stores the offset from which every write must end in a trailer, which tells new data from a
    /// recycled file's old contents. That offset is the recovered log end, except that a cleanly
    /// closed log keeps its stored offset, and a log that does not recycle files needs none.
    fn resume_trailers(
        &mut self,
        stored: Option<Trailers>,
        recovered: &Recovered,
    ) -> Result<(), StorageError> {
        let end = recovered.report.log_end_offset;
        self.spec.trailer_key =
            self.spec.trailer_key.map(|new| stored.map_or(new, |trailers| trailers.key));
        let is_current =
            |trailers: Trailers| recovered.is_clean && trailers.from.is_some_and(|at| at <= end);
        let wanted = match self.spec.trailer_key {
            Some(_) if stored.is_some_and(is_current) => stored,
            Some(key) => Some(Trailers { key, from: Some(end) }),
            None => stored.map(|trailers| Trailers { from: None, ..trailers }),
        };
        if wanted == stored {
            return Ok(());
        }
        checkpoint::store_metadata(self.directory, self.topic_id, wanted)?;
        device::sync_directory(self.directory)
    }

    /// Creates an empty log without touching the disk.
    pub(super) fn without_files(self) -> PartitionLog {
        let nothing = Recovered::empty(self.directory);
        self.assemble(nothing, false)
    }

    pub(super) fn assemble(self, recovered: Recovered, has_files: bool) -> PartitionLog {
        let LogOptions { topic_id, config, spec, preparer, notifier, pool, .. } = self;
        let Recovered { segments, epochs, producers, report, start_offset, .. } = recovered;
        let end = report.log_end_offset;
        let start = LogPosition { segment: end, position: 0, offset: end };
        let tail = Tail::new(config, spec, pool, start);
        let directory = self.directory.to_path_buf();
        let files = LogFiles::new(
            directory.clone(),
            spec,
            preparer.reclaimer.clone(),
            recovered.recovery_point,
        );
        let background = Background::new(preparer.queue(files, notifier));
        PartitionLog {
            topic_id,
            health: Health::good(directory.clone()),
            contents: Contents { log_end_offset: end, epochs, producers },
            start_offset,
            journaled: None,
            is_copy: self.is_copy,
            segments: Segments::new(directory, spec, segments, background, preparer.clone()),
            writes: Writes::new(
                Plan::new(config),
                config.commit_pipeline_depth,
                tail,
                end,
                preparer.activity().waiter(),
            ),
            cuts: 0,
            confirmed: Confirmed { start_offset, cuts: 0 },
            has_files,
            // Assume compaction, the safe choice, because a ring's replay deletes records before
            // the owner can call `set_compacted`.
            is_compacted: true,
            is_deleted: false,
            lone_epoch: recovered.lone_epoch,
        }
    }
}

/// Creates `directory` and any missing parents, and syncs their names.
pub(super) fn make_directory(directory: &Path) -> Result<(), StorageError> {
    if directory.is_dir() {
        return Ok(());
    }
    if let Some(parent) = directory.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        make_directory(parent)?;
    }
    fs::create_dir_all(directory).map_err(StorageError::io("make the directory", directory))?;
    device::sync_parent(directory)
}

/// Returns the default segment settings for `config`: each segment file is allocated in full, and
/// is synced and indexed when it rolls.
pub(super) fn segment_spec(
    config: &LogConfig,
    preparation: Preparation,
    block_bytes: usize,
) -> SegmentSpec {
    let mode = config.durability;
    let capacity_bytes = config.segment_bytes - config.segment_bytes % block_bytes as u64;
    SegmentSpec {
        capacity_bytes,
        allocation_bytes_min: capacity_bytes,
        preparation,
        keeps_size: preparation == Preparation::Growing || !(mode.is_synced() || mode.is_direct()),
        reserves_whole: false,
        defers_syncs: false,
        syncs_prepared_name: true,
        write_back_pace: None,
        trailer_key: None,
        direct: mode.is_direct(),
        block_bytes,
    }
}
