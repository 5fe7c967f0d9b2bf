//! Opening a log: claims the directory, recovers what it holds, and readies a segment to append to.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::background::Background;
use super::background::preparer::Preparer;
use super::background::queue::Notifier;
use super::background::tasks::{Confirmed, LogFiles, name_segment};
use super::close::CLEAN_SHUTDOWN_FILE;
use super::contents::Contents;
use super::disk::activity::Disk;
use super::disk::allocation::SegmentSpec;
use super::disk::device;
use super::format::checkpoint;
use super::format::trailer::Trailers;
use super::health::Health;
use super::journaled::Journaled;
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

/// Everything a log is opened with.
pub(super) struct LogOptions<'a> {
    pub(super) directory: &'a Path,
    pub(super) topic_id: TopicId,
    pub(super) config: &'a LogConfig,
    pub(super) spec: SegmentSpec,
    pub(super) preparer: &'a Preparer,
    /// `None` for a standalone log.
    pub(super) notifier: Option<Notifier>,
    pub(super) pool: Option<Arc<Pool>>,
    pub(super) is_journaled: bool,
}

impl PartitionLog {
    /// Opens the log in `directory`. If that is not there it is made, or only once there is a record:
    /// see [`PartitionLog::has_files`]. Blocks: a log that was not closed is scanned, and the first
    /// segment is prepared.
    ///
    /// What is found is synced, so everything is durable then: `durable_offset` is the log end
    /// offset. All files are registered with `io`, which must be the one used from then on.
    ///
    /// Errors: [`StorageError::Config`], [`StorageError::DirectUnavailable`],
    /// [`StorageError::TopicId`], [`StorageError::Checkpoint`], [`StorageError::Io`].
    pub fn open(
        directory: &Path,
        topic_id: TopicId,
        config: &LogConfig,
        preparer: &Preparer,
        io: &mut dyn Io,
    ) -> Result<(PartitionLog, Recovery), StorageError> {
        let preparation = config.durability.preparation().into();
        PartitionLog::open_prepared(directory, topic_id, config, preparation, preparer, io)
    }

    /// [`PartitionLog::open`] with a preparation of choice.
    pub(crate) fn open_prepared(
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

    /// Syncs what recovery found, and removes the clean shutdown mark before anything is written.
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
                // It gets no more appends and is synced: as good as sealed.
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
    /// Of a log outside a shard's storage.
    pub(super) fn standalone(
        directory: &'a Path,
        topic_id: TopicId,
        config: &'a LogConfig,
        spec: SegmentSpec,
        preparer: &'a Preparer,
    ) -> LogOptions<'a> {
        let (notifier, pool, is_journaled) = (None, None, false);
        LogOptions { directory, topic_id, config, spec, preparer, notifier, pool, is_journaled }
    }

    /// Opens the log without registering a file. Blocks unless the log is new and not zero-filled.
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
        let is_of_broker = self.notifier.is_some() || self.is_journaled;
        let recovered = recover(directory, self.spec, is_of_broker)?;
        let (report, is_clean) = (recovered.report, recovered.is_clean);
        self.resume_trailers(stored, &recovered)?;
        // Buffered appends would overwrite a part of the last trailer.
        let rolls = !self.spec.recycles() && stored.is_some_and(|it| it.from.is_some());
        let mut log = self.assemble(recovered, true);
        log.ready_active_segment(is_clean, rolls)?;
        Ok((log, report))
    }

    /// Stores from where on batches need trailers, now that those recovered are on the device.
    fn resume_trailers(
        &mut self,
        stored: Option<Trailers>,
        recovered: &Recovered,
    ) -> Result<(), StorageError> {
        let end = recovered.report.log_end_offset;
        self.spec.trailer_key = self.spec.trailer_key.map(|new| stored.map_or(new, |it| it.key));
        let is_current = |it: Trailers| recovered.is_clean && it.from.is_some_and(|at| at <= end);
        let wanted = match self.spec.trailer_key {
            Some(_) if stored.is_some_and(is_current) => stored,
            Some(key) => Some(Trailers { key, from: Some(end) }),
            None => stored.map(|it| Trailers { from: None, ..it }),
        };
        if wanted == stored {
            return Ok(());
        }
        checkpoint::store_metadata(self.directory, self.topic_id, wanted)?;
        device::sync_directory(self.directory)
    }

    /// An empty log; the disk is not looked at.
    pub(super) fn without_files(self) -> PartitionLog {
        let nothing = Recovered::empty(self.directory);
        self.assemble(nothing, false)
    }

    fn assemble(self, recovered: Recovered, has_files: bool) -> PartitionLog {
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
            journaled: self
                .is_journaled
                .then(|| Box::new(Journaled::new(&directory, start_offset, end))),
            segments: Segments::new(directory, spec, segments, background, preparer.clone()),
            writes: Writes::new(
                Plan::new(config),
                config.commit_pipeline_depth,
                tail,
                end,
                preparer.activity().waiter(Disk::Data),
            ),
            cuts: 0,
            confirmed: Confirmed { start_offset, cuts: 0 },
            has_files,
            // Replaying a journal deletes records before the owner can say.
            is_compacted: true,
            is_deleted: false,
            lone_epoch: recovered.lone_epoch,
        }
    }
}

/// Makes the directory and its name durable.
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

/// With each segment allocated whole, and sealed at its roll.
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
        defers_syncs: false,
        syncs_prepared_name: true,
        paces_write_back: false,
        trailer_key: None,
        direct: mode.is_direct(),
        block_bytes,
    }
}
