//! The metadata log of one voter, kept in memory and in files. Each Raft entry is one Kafka v2
//! record batch, and the directory has Kafka's name, so that Kafka's own tools can dump the files.
//!
//! The log has two numberings. An *index* counts Raft entries and names the files; an *offset*
//! counts metadata records and is what brokers see. Control batches, such as membership changes,
//! have an index but use no offset. A batch's leader epoch is its Raft term. Purged entries are in
//! the snapshot.
//!
//! Entries are durable only after a flush, which `raft` schedules. `protocol::metadata` interprets
//! the records.

mod error;
mod segment;

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};

pub use self::error::MetadataLogError;
use self::segment::{Found, Segment};
pub(super) use self::segment::{at, sync_directory};
use crate::kafka::record::{BatchError, parse_batch};
use crate::kafka::types::{LeaderEpoch, Offset};

/// The name of the metadata log's directory, which is the same as in Kafka.
pub(in crate::cluster::node) const DIRECTORY: &str = "__cluster_metadata-0";
/// The most bytes of entries returned at once, which a single entry may exceed.
const READ_BYTES_MAX: usize = 1 << 20;

/// Identifies an entry uniquely, since no two leaders share an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// The Raft term in which the entry was written.
    pub epoch: LeaderEpoch,
    /// The entry's index in the log.
    pub index: u64,
}

/// The point in the log up to which a snapshot reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotPoint {
    /// The last entry that the snapshot includes.
    pub last: EntryId,
    /// The offset after the last record that the snapshot includes.
    pub end_offset: Offset,
}

/// What was found when the log was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The bytes of a torn write that were truncated.
    pub truncated_bytes: u64,
    /// The log end offset after recovery.
    pub end_offset: Offset,
}

/// One entry of the log.
#[derive(Clone, Debug)]
pub struct LogEntry {
    /// The entry's term and index.
    pub id: EntryId,
    /// The offset of the entry's first record. A control batch uses no offset, so it has the offset
    /// of the next record.
    pub base_offset: Offset,
    /// The offset after the entry's last record.
    pub end_offset: Offset,
    /// Whether the entry is a control batch.
    pub is_control: bool,
    /// The encoded record batch.
    pub batch: Bytes,
    /// The byte position of the entry in its segment file.
    position: u64,
}

/// An open metadata log.
///
/// Invariants: `entries` begins right after `start` and has no gaps in index or offset; the next
/// entry goes into the last segment; and everything except the bytes in `unflushed` is synced.
#[derive(Debug)]
pub struct MetadataLog {
    directory: PathBuf,
    /// The lock on the directory, held for as long as the log is open.
    _lock: File,
    segments: Vec<Segment>,
    entries: VecDeque<LogEntry>,
    /// The last purged position; `None` if nothing was purged.
    start: Option<SnapshotPoint>,
    unflushed: BytesMut,
    unflushed_entries: u64,
    /// The size of the last segment in bytes, including those not yet flushed.
    segment_bytes: u64,
}

/// The directory of the metadata log and its snapshots under a controller's data directory, created
/// if it is not there.
///
/// # Errors
/// [`MetadataLogError::Io`].
pub fn directory(data_dir: &Path) -> Result<PathBuf, MetadataLogError> {
    let directory = data_dir.join(DIRECTORY);
    at(&directory, "create directory", fs::create_dir_all(&directory))?;
    sync_directory(data_dir)?;
    Ok(directory)
}

impl MetadataLog {
    /// Opens or creates the log in `directory`, whose entries follow `snapshot`. A torn write at
    /// the end of the log is truncated.
    ///
    /// # Errors
    /// [`MetadataLogError`]. All of these errors are fatal.
    pub fn open(
        directory: &Path,
        snapshot: Option<SnapshotPoint>,
    ) -> Result<(MetadataLog, Recovery), MetadataLogError> {
        let lock = lock(directory)?;
        let mut log = MetadataLog {
            directory: directory.to_owned(),
            _lock: lock,
            segments: Vec::new(),
            entries: VecDeque::new(),
            start: snapshot,
            unflushed: BytesMut::new(),
            unflushed_entries: 0,
            segment_bytes: 0,
        };
        let truncated_bytes = log.load()?;
        log.forget_snapshotted()?;
        let recovery = Recovery { truncated_bytes, end_offset: log.end_offset() };
        Ok((log, recovery))
    }

    /// Returns the offset that the next record will get.
    pub fn end_offset(&self) -> Offset {
        let start = self.start.map_or(Offset::ZERO, |start| start.end_offset);
        self.entries.back().map_or(start, |entry| entry.end_offset)
    }

    /// The offset of the first record that has not been purged.
    pub fn start_offset(&self) -> Offset {
        self.start.map_or(Offset::ZERO, |start| start.end_offset)
    }

    /// The last entry, even if it has been purged.
    pub fn last(&self) -> Option<EntryId> {
        self.entries.back().map(|entry| entry.id).or(self.purged())
    }

    /// The last entry that was dropped from the front.
    pub fn purged(&self) -> Option<EntryId> {
        self.start.map(|start| start.last)
    }

    /// Returns the index that the next entry will get.
    pub fn next_index(&self) -> u64 {
        self.last().map_or(0, |last| last.index + 1)
    }

    /// Returns the index after the last durable entry.
    pub fn durable_end(&self) -> u64 {
        self.next_index() - self.unflushed_entries
    }

    /// Appends an entry, which becomes durable with the next [`MetadataLog::flush`].
    ///
    /// # Errors
    /// [`MetadataLogError::Entry`]: the entry's index or base offset does not follow the end of this log.
    pub fn push(&mut self, index: u64, batch: Bytes) -> Result<(), MetadataLogError> {
        let damaged = |source: BatchError| self.damaged(source);
        let header = parse_batch(&batch).map_err(damaged)?;
        let (found, expected) = (header.base_offset, self.end_offset());
        if index != self.next_index() || found != expected {
            let epoch = header.leader_epoch.0;
            return Err(MetadataLogError::Entry { index, found, epoch, expected });
        }
        self.unflushed.extend_from_slice(&batch);
        self.unflushed_entries += 1;
        self.keep(Found { header, position: self.segment_bytes, bytes: batch }, index);
        Ok(())
    }

    /// Writes all entries pushed since the last flush with one write, and syncs them.
    ///
    /// # Errors
    /// [`MetadataLogError::Io`]: what reached the disk is unknown, so the process must end.
    pub fn flush(&mut self) -> Result<(), MetadataLogError> {
        if self.unflushed.is_empty() {
            return Ok(());
        }
        self.active().append(&self.unflushed)?;
        self.unflushed.clear();
        self.unflushed_entries = 0;
        Ok(())
    }

    /// The retained entries within `indexes`, up to a size limit.
    pub fn entries(&self, indexes: Range<u64>) -> impl Iterator<Item = &LogEntry> {
        let mut bytes = 0;
        self.kept(indexes).take_while(move |entry| {
            let is_first = bytes == 0;
            bytes += entry.batch.len();
            is_first || bytes <= READ_BYTES_MAX
        })
    }

    /// All retained entries within `indexes`.
    pub fn kept(&self, indexes: Range<u64>) -> impl Iterator<Item = &LogEntry> {
        let first = self.first_index();
        let from = usize::try_from(indexes.start.saturating_sub(first)).unwrap_or(usize::MAX);
        self.entries.iter().skip(from).take_while(move |entry| entry.id.index < indexes.end)
    }

    /// The data batches from the one containing `offset` up to `end`. Only the first may exceed
    /// `bytes_max`.
    pub fn read(&self, offset: Offset, end: Offset, bytes_max: usize) -> Bytes {
        let first = self.entries.partition_point(|entry| entry.end_offset <= offset);
        let committed = self.entries.range(first..).take_while(|entry| entry.end_offset <= end);
        let mut batches = committed.filter(|entry| !entry.is_control).map(|entry| &entry.batch);
        let Some(only) = batches.next() else { return Bytes::new() };
        let mut bytes = BytesMut::from(&only[..]);
        for batch in batches {
            if bytes.len() + batch.len() > bytes_max {
                break;
            }
            bytes.extend_from_slice(batch);
        }
        bytes.freeze()
    }

    /// Removes the entry with index `from` and all later entries.
    ///
    /// # Errors
    /// [`MetadataLogError::Io`].
    pub fn truncate(&mut self, from: u64) -> Result<(), MetadataLogError> {
        self.flush()?;
        let kept = usize::try_from(from.saturating_sub(self.first_index())).unwrap_or(usize::MAX);
        let Some(first_cut) = self.entries.get(kept) else { return Ok(()) };
        let position = first_cut.position;
        self.entries.truncate(kept);
        while self.segments.len() > 1 && self.active().first_index > from {
            if let Some(segment) = self.segments.pop() {
                segment.remove()?;
            }
        }
        self.segment_bytes = position;
        self.active().truncate(position)?;
        sync_directory(&self.directory)
    }

    /// Drops the entries up to `upto`, which a snapshot covers, and deletes segments that become
    /// empty. Also rolls the active segment, so that the next purge can delete it.
    ///
    /// # Errors
    /// [`MetadataLogError::Io`].
    pub fn purge(&mut self, upto: u64) -> Result<(), MetadataLogError> {
        self.flush()?;
        let dropped = self.entries.partition_point(|entry| entry.id.index <= upto);
        if let Some(entry) = self.entries.drain(..dropped).next_back() {
            self.start = Some(SnapshotPoint { last: entry.id, end_offset: entry.end_offset });
        }
        let next_index = self.next_index();
        if self.active().first_index < next_index && self.active().first_index <= upto {
            self.roll(next_index)?;
        }
        let covered = self.segments.partition_point(|segment| segment.first_index <= upto + 1);
        for segment in self.segments.drain(..covered.saturating_sub(1)) {
            segment.remove()?;
        }
        sync_directory(&self.directory)
    }

    /// Drops all entries: a snapshot that reaches past them takes their place.
    ///
    /// # Errors
    /// [`MetadataLogError::Io`].
    pub fn restart_after(&mut self, snapshot: SnapshotPoint) -> Result<(), MetadataLogError> {
        self.unflushed.clear();
        self.unflushed_entries = 0;
        self.entries.clear();
        self.start = Some(snapshot);
        let old = std::mem::take(&mut self.segments);
        self.roll(snapshot.last.index + 1)?;
        for segment in old {
            if segment.first_index != snapshot.last.index + 1 {
                segment.remove()?;
            }
        }
        sync_directory(&self.directory)
    }

    fn keep(&mut self, found: Found, index: u64) {
        let Found { header, position, bytes } = found;
        let base_offset = header.base_offset;
        let is_control = header.is_control();
        let end_offset = if is_control { base_offset } else { header.end_offset() };
        let id = EntryId { epoch: header.leader_epoch, index };
        self.segment_bytes = position + bytes.len() as u64;
        let entry = LogEntry { id, base_offset, end_offset, is_control, batch: bytes, position };
        self.entries.push_back(entry);
    }

    fn roll(&mut self, first_index: u64) -> Result<(), MetadataLogError> {
        let segment = Segment::open(&self.directory, first_index)?;
        segment.truncate(0)?;
        self.segments.push(segment);
        self.segment_bytes = 0;
        sync_directory(&self.directory)
    }

    fn first_index(&self) -> u64 {
        self.entries.front().map_or(self.next_index(), |entry| entry.id.index)
    }

    /// Returns the path of the segment file to which the next entry is appended.
    pub fn active_path(&self) -> &Path {
        &self.active().path
    }

    fn active(&self) -> &Segment {
        &self.segments[self.segments.len() - 1]
    }

    fn damaged(&self, source: BatchError) -> MetadataLogError {
        let (path, position) = (self.active().path.clone(), self.segment_bytes);
        MetadataLogError::Damaged { path, position, source }
    }

    /// Reads the segments that the snapshot does not cover. Returns the number of truncated bytes.
    fn load(&mut self) -> Result<u64, MetadataLogError> {
        let mut indexes = Segment::list(&self.directory)?;
        self.remove_covered(&mut indexes)?;
        if indexes.is_empty() {
            indexes.push(self.next_index());
        }
        let last = indexes.len() - 1;
        let mut next_index = indexes[0];
        let mut torn_bytes = 0;
        for (number, first_index) in indexes.into_iter().enumerate() {
            let segment = Segment::open(&self.directory, first_index)?;
            if first_index != next_index {
                let (path, expected) = (segment.path, next_index);
                return Err(MetadataLogError::Missing { path, found: first_index, expected });
            }
            let found;
            (found, torn_bytes) = segment.scan(number == last)?;
            self.segments.push(segment);
            self.segment_bytes = 0;
            for batch in found {
                self.check_follows(&batch)?;
                self.keep(batch, next_index);
                next_index += 1;
            }
        }
        if torn_bytes > 0 {
            self.active().truncate(self.segment_bytes)?;
        }
        sync_directory(&self.directory)?;
        Ok(torn_bytes)
    }

    /// Deletes the segment files that the snapshot wholly covers, and removes them from `indexes`.
    /// A crash can leave such files behind. They must not be loaded, because there is a gap after
    /// them if the log was behind the snapshot.
    fn remove_covered(&self, indexes: &mut Vec<u64>) -> Result<(), MetadataLogError> {
        let next = self.next_index_after_snapshot();
        let covered = indexes.partition_point(|&first| first <= next).saturating_sub(1);
        for first_index in indexes.drain(..covered) {
            Segment::open(&self.directory, first_index)?.remove()?;
        }
        Ok(())
    }

    /// Checks that `batch` continues the log, since the CRC does not cover the base offset.
    fn check_follows(&self, batch: &Found) -> Result<(), MetadataLogError> {
        let Some(before) = self.entries.back() else { return Ok(()) };
        let (found, expected) = (batch.header.base_offset, before.end_offset);
        if found == expected {
            return Ok(());
        }
        let (path, position) = (self.active().path.clone(), batch.position);
        Err(MetadataLogError::Gap { path, position, found, expected })
    }

    /// Drops the loaded entries that the snapshot covers.
    fn forget_snapshotted(&mut self) -> Result<(), MetadataLogError> {
        let first_index = self.segments[0].first_index;
        let expected = self.next_index_after_snapshot();
        if first_index > expected {
            let path = self.segments[0].path.clone();
            return Err(MetadataLogError::Missing { path, found: first_index, expected });
        }
        let Some(snapshot) = self.start else { return self.check_start() };
        let is_covered =
            self.entries.back().is_none_or(|entry| entry.id.index <= snapshot.last.index);
        let mut last = self.kept(snapshot.last.index..snapshot.last.index + 1);
        let contradicts = last.next().is_some_and(|entry| entry.id != snapshot.last);
        drop(last);
        if is_covered || contradicts {
            return self.restart_after(snapshot);
        }
        let dropped = self.entries.partition_point(|entry| entry.id.index <= snapshot.last.index);
        self.entries.drain(..dropped);
        self.check_start()
    }

    fn next_index_after_snapshot(&self) -> u64 {
        self.start.map_or(0, |start| start.last.index + 1)
    }

    fn check_start(&self) -> Result<(), MetadataLogError> {
        let Some(first) = self.entries.front() else { return Ok(()) };
        let (found, expected) = (first.base_offset, self.start_offset());
        if found == expected {
            return Ok(());
        }
        let (path, position) = (self.segments[0].path.clone(), first.position);
        Err(MetadataLogError::Gap { path, position, found, expected })
    }
}

fn lock(directory: &Path) -> Result<File, MetadataLogError> {
    let path = directory.join(".lock");
    let file = OpenOptions::new().create(true).append(true).open(&path);
    let file = at(&path, "open", file)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(MetadataLogError::InUse { path }),
        Err(TryLockError::Error(source)) => at(&path, "lock", Err(source)),
    }
}
