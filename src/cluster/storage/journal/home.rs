//! Keeps the segment files of a journaled log, which hold the batches that have left the journal.
//! All calls block, and the event loop makes them only to open or close the log.
//!
//! The catalog says which batches of these files count. The files follow it late, and only as far
//! as durable entries allow, so no state that a recovery can find needs a batch that they have
//! lost.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::BytesMut;

use super::catalog::{LogState, LogicalSegment};
use super::checkpoint::encode_log;
use super::format::LogId;
use super::link::Link;
use super::reading::{self, Wanted};
use super::store::Store;
use crate::cluster::storage::background::queue::lock;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::format::checkpoint;
use crate::cluster::storage::read::{DISK_READ_BYTES_MAX, intact_batches};
use crate::cluster::storage::recovery::lone_epoch::LoneEpoch;
use crate::cluster::storage::recovery::stored_files::describe_files;
use crate::cluster::storage::segment::list_segments;
use crate::cluster::storage::write::mode::SEGMENT_BYTES_MAX;
use crate::cluster::storage::{PartitionLog, Recovery, StorageError};
use crate::config::node::LogConfig;
use crate::kafka::types::{Offset, StoredFile, TopicId};

/// The directory of a journaled log.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Home {
    pub(in crate::cluster::storage) id: LogId,
    directory: PathBuf,
    topic_id: TopicId,
    files: Mutex<SegmentFiles>,
    /// Whether the log is about to be deleted, so that its batches are not worth copying.
    is_doomed: AtomicBool,
}

#[derive(Debug, Default)]
struct SegmentFiles {
    /// The log of the segment files; `None` until they are needed, and after an error.
    log: Option<PartitionLog>,
    /// Whether the last work on the files failed, so that they may hold batches without a `log`.
    has_failed: bool,
    /// Whether the log is closed or deleted, so that its directory must not be touched.
    is_released: bool,
}

/// A log with an existing directory, as it is opened.
pub(in crate::cluster::storage) struct Found {
    pub(in crate::cluster::storage) home: Arc<Home>,
    pub(in crate::cluster::storage) state: LogState,
    /// The offsets in the segment files, if those were opened.
    pub(in crate::cluster::storage) copied: Option<Range<Offset>>,
    pub(in crate::cluster::storage) report: Recovery,
    pub(in crate::cluster::storage) lone_epoch: Option<LoneEpoch>,
    /// The payload of the entry that introduces the log, if it is new to the journal.
    pub(in crate::cluster::storage) adoption: Option<Vec<u8>>,
}

impl Home {
    pub(in crate::cluster::storage) fn new(
        id: LogId,
        directory: &Path,
        topic_id: TopicId,
    ) -> Arc<Home> {
        Arc::new(Home {
            id,
            directory: directory.to_owned(),
            topic_id,
            files: Mutex::default(),
            is_doomed: AtomicBool::default(),
        })
    }

    pub(in crate::cluster::storage) fn doom(&self) {
        self.is_doomed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_doomed(&self) -> bool {
        self.is_doomed.load(Ordering::Relaxed)
    }

    /// Opens the log in the existing `directory`. Unless it links to `store`, it has only the
    /// batches in its segment files.
    pub(in crate::cluster::storage) fn open(
        store: &Store,
        directory: &Path,
        topic_id: TopicId,
    ) -> Result<Found, StorageError> {
        checkpoint::claim(directory, topic_id)?;
        // Another journal's link names a log id that belongs to another log here.
        let own = Link::load(directory)?.filter(|link| *link == store.link(link.log));
        let known = own.and_then(|link| {
            Some((link.log, store.lock().catalog.logs.get(&link.log)?.without_extents()))
        });
        let found = match known {
            Some((id, state)) => Home::new(id, directory, topic_id).resume(store, state)?,
            None => Home::new(store.new_log_id(), directory, topic_id).adopt(store)?,
        };
        let mut shared = store.lock();
        let state = shared.catalog.logs.entry(found.home.id).or_insert_with(|| found.state.clone());
        state.is_untrimmed = found.adoption.is_none();
        shared.homes.insert(found.home.id, Arc::clone(&found.home));
        store.note_garbage();
        Ok(found)
    }

    fn resume(self: Arc<Home>, store: &Store, state: LogState) -> Result<Found, StorageError> {
        if state.end() == Offset::ZERO {
            // A killed process may have created the directory without syncing it.
            device::sync_directory(&self.directory)?;
            device::sync_parent(&self.directory)?;
        }
        let mut copied = None;
        if state.has_copies() || !list_segments(&self.directory)?.is_empty() {
            let (log, _) = self.recover(store)?;
            copied = Some(log.log_start_offset()..log.log_end_offset());
            lock(&self.files).log = Some(log);
        }
        let report = Recovery { log_end_offset: state.end(), ..Recovery::of_nothing() };
        Ok(Found { home: self, state, copied, report, lone_epoch: None, adoption: None })
    }

    fn adopt(self: Arc<Home>, store: &Store) -> Result<Found, StorageError> {
        let (log, report) = self.recover(store)?;
        let segments = log.segment_summaries().into_iter().map(|segment| LogicalSegment {
            base_offset: segment.base_offset,
            bytes: segment.bytes,
            largest_timestamp_ms: segment.largest_timestamp_ms,
        });
        let state = LogState {
            copied_end: log.log_end_offset(),
            contents: log.contents().clone(),
            segments: segments.collect(),
            ..LogState::starting_at(log.log_start_offset())
        };
        store.link(self.id).store(&self.directory)?;
        device::sync_directory(&self.directory)?;
        device::sync_parent(&self.directory)?;
        let (mut payload, lone_epoch) = (Vec::new(), log.lone_epoch());
        encode_log(&state, &mut payload);
        lock(&self.files).log = Some(log);
        Ok(Found { home: self, state, copied: None, report, lone_epoch, adoption: Some(payload) })
    }

    fn recover(&self, store: &Store) -> Result<(PartitionLog, Recovery), StorageError> {
        // A copy rolls where the log's logical segments begin, and not by size.
        let config = LogConfig { segment_bytes: SEGMENT_BYTES_MAX, ..store.config };
        let (mut log, report) =
            PartitionLog::open_copy(&self.directory, self.topic_id, &config, &store.preparer)?;
        log.set_compacted(false);
        Ok((log, report))
    }

    /// Runs `work` on the segment files and the log's current state. Returns `None` if the log is
    /// closed or deleted.
    fn with_files<T>(
        &self,
        store: &Store,
        work: impl FnOnce(&mut PartitionLog, LogState) -> Result<T, StorageError>,
    ) -> Result<Option<T>, StorageError> {
        let mut files = lock(&self.files);
        let state = store.lock().catalog.logs.get(&self.id).map(LogState::without_extents);
        let Some(state) = state.filter(|_| !files.is_released) else { return Ok(None) };
        files.has_failed = true;
        store.secure_entries()?;
        let mut log = match files.log.take() {
            Some(log) => log,
            None => self.recover(store)?.0,
        };
        let done = work(&mut log, state)?;
        (files.log, files.has_failed) = (Some(log), false);
        Ok(Some(done))
    }

    /// Reads batches from the segment files. Returns none if the files no longer have the first.
    pub(super) fn read(&self, store: &Store, wanted: Wanted) -> Result<BytesMut, StorageError> {
        let mut files = lock(&self.files);
        if files.log.is_none() && !files.is_released {
            files.log = Some(self.recover(store)?.0);
        }
        let Wanted { from, until, bytes_max } = wanted;
        files.log.as_ref().map_or(Ok(BytesMut::new()), |log| log.read_now(from, until, bytes_max))
    }

    /// Removes the stale batches from the segment files, as far as that frees space.
    pub(super) fn trim(&self, store: &Store) -> Result<(), StorageError> {
        let mut shared = store.lock();
        let state = shared.catalog.logs.get_mut(&self.id);
        let is_untrimmed = state.is_some_and(|state| std::mem::take(&mut state.is_untrimmed));
        drop(shared);
        let files = lock(&self.files);
        let has_batches = files.log.as_ref().is_some_and(|log| log.stored_bytes() > 0);
        // A failed copy leaves stale batches, and a failed trim must be repeated.
        let is_due = files.has_failed || (is_untrimmed && has_batches);
        drop(files);
        if !is_due {
            return Ok(());
        }
        let trim = |log: &mut PartitionLog, state: LogState| {
            align(log, &state, state.start)?;
            if state.has_copies() && log.segments.holding(state.start) > 0 {
                log.expire_below(state.start.min(log.log_end_offset()));
            }
            log.finish_background()
        };
        self.with_files(store, trim).map(drop)
    }

    /// Copies the log's batches up to `until`, where an extent ends, from the journal to the
    /// segment files. A log that was cut or has expired meanwhile stays in the journal.
    pub(super) fn copy(&self, store: &Store, until: Offset) -> Result<(), StorageError> {
        let copy = |log: &mut PartitionLog, state: LogState| {
            let (from, until) = (state.journal_start(), until.min(state.end()));
            if from >= until {
                return Ok(());
            }
            let reached = self.copy_batches(store, log, &state, until)?;
            log.sync_copied()?;
            let mut shared = store.lock();
            let Some(now) = shared.catalog.logs.get_mut(&self.id) else { return Ok(()) };
            let is_extent_end = now.extents.iter().any(|extent| extent.offsets.end == until);
            match now.cuts == state.cuts {
                true if reached < until => now.corrupt_at = Some(reached),
                true if is_extent_end => now.copied(until),
                _ => now.is_untrimmed = true,
            }
            Ok(())
        };
        self.with_files(store, copy).map(drop)
    }

    /// Appends the journal's batches to `log` up to `until`, or to the first that cannot be read.
    /// Returns the offset reached.
    fn copy_batches(
        &self,
        store: &Store,
        log: &mut PartitionLog,
        state: &LogState,
        until: Offset,
    ) -> Result<Offset, StorageError> {
        let mut from = state.journal_start();
        while from < until {
            let wanted = Wanted { from, until, bytes_max: DISK_READ_BYTES_MAX };
            let bytes = match reading::read_journal(store, self.id, wanted) {
                // A media error costs only these batches, as it does in a segment.
                Err(StorageError::Io { source, .. })
                    if source.raw_os_error() == Some(libc::EIO) =>
                {
                    BytesMut::new()
                }
                read => read?,
            };
            let mut batches = intact_batches(&bytes, from, &state.contents.epochs).peekable();
            if from == state.journal_start() {
                let first = batches.peek().map_or(from, |(header, _)| header.base_offset);
                align(log, state, first)?;
            }
            if batches.peek().is_none_or(|(header, _)| header.base_offset != log.log_end_offset()) {
                break;
            }
            for (header, range) in batches {
                let (base, epoch) = (header.base_offset, header.leader_epoch);
                if state.segments.binary_search_by_key(&base, |segment| segment.base_offset).is_ok()
                {
                    log.roll();
                }
                from = header.end_offset();
                log.append(&bytes[range], base, from, epoch, false)?;
            }
            log.write_copied()?;
        }
        Ok(from)
    }

    /// Moves the whole log into its segment files, and unlinks it from the journal. Returns the
    /// offset at which the log now ends, if corrupt files have made it shorter.
    pub(super) fn detach(&self, store: &Store) -> Result<Option<Offset>, StorageError> {
        self.copy(store, Offset(i64::MAX))?;
        let finish = |log: &mut PartitionLog, state: LogState| {
            if state.journal_start() == state.end() {
                align(log, &state, state.start)?;
            }
            let end = log.log_end_offset();
            log.expire_below(state.start.min(end));
            let is_whole = end == state.end();
            if is_whole {
                // The state also covers the producers and leader epochs of expired batches.
                log.contents = state.contents;
            } else {
                store.files.set_aside(store.id)?;
            }
            log.settle().map(|_| (!is_whole).then_some(end))
        };
        let shortened = self.with_files(store, finish)?.flatten();
        self.release();
        Link::remove(&self.directory)?;
        store.forget(self.id);
        Ok(shortened)
    }

    /// Waits for any work on the directory, and prevents all further work.
    pub(in crate::cluster::storage) fn release(&self) {
        *lock(&self.files) = SegmentFiles { is_released: true, ..SegmentFiles::default() };
    }

    /// Closes the segment files cleanly, and describes the directory's files.
    pub(in crate::cluster::storage) fn close(&self) -> Result<Vec<StoredFile>, StorageError> {
        let mut files = lock(&self.files);
        files.is_released = true;
        match files.log.take() {
            Some(mut log) => log.settle(),
            None => describe_files(&self.directory, &Default::default()),
        }
    }
}

/// Drops the batches of `log` that come after the copied ones of `state`. If none of them count,
/// makes `log` an empty log at offset `restart`.
fn align(log: &mut PartitionLog, state: &LogState, restart: Offset) -> Result<(), StorageError> {
    if state.has_copies() {
        return log.truncate_to(state.copied_end);
    }
    match (log.log_start_offset(), log.log_end_offset(), log.stored_bytes())
        == (restart, restart, 0)
    {
        true => Ok(()),
        false => log.restart_at(restart),
    }
}
