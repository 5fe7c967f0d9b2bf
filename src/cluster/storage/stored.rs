//! Reads a log's batches directly from its files, for tools that do not own the log. The reader
//! changes nothing, and trusts neither indexes nor checkpoints.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::kafka::record::BatchHeader;
use crate::kafka::types::Offset;

use super::StorageError;
use super::format::group_scan::GroupScan;
use super::format::scan::FileWindow;
use super::format::trailer::Trailers;
use super::journal::offline::Snapshot;
use super::segment::{list_segments, segment_path};

/// An iterator over the batches in a log's directory, in order.
///
/// The iterator starts at the first segment, and ends at the first bytes that are not the expected
/// next batch. CRCs are left for the caller to check. Under the journal layout it starts at the
/// batch that holds the log start offset, and reads the journal in the directory's parent too.
///
/// If the log is being appended to, the iterator ends wherever it catches up, or under the journal
/// layout where the log ended when it was opened. The log's owner may trim and expire segments
/// meanwhile. Segments that expire before the first batch is returned are skipped. If unread
/// batches expire later, the iterator returns an error of kind [`ErrorKind::NotFound`], never a gap
/// or an early end.
pub struct StoredBatches(Source);

enum Source {
    Segments(Box<SegmentBatches>),
    Journal(Box<JournalBatches>),
    Ended,
}

struct SegmentBatches {
    directory: PathBuf,
    /// The base offsets of the segments that have not been opened yet.
    segments: VecDeque<Offset>,
    trailers: Option<Trailers>,
    current: Option<SegmentReader>,
    /// The batches of the current commit group (appends that were written together) that have not
    /// been returned yet.
    group: VecDeque<StoredBatch>,
    first: Offset,
    next: Offset,
}

struct JournalBatches {
    directory: PathBuf,
    snapshot: Snapshot,
    /// The reader of the batches that were copied to segments, while it is in use.
    segments: Option<SegmentBatches>,
    read: VecDeque<StoredBatch>,
    /// The offset after the last batch returned; `None` before the first.
    next: Option<Offset>,
}

/// A record batch as it is stored.
#[derive(Clone, Debug)]
pub struct StoredBatch {
    /// The batch's parsed header.
    pub header: BatchHeader,
    /// The batch's bytes, including the header.
    pub bytes: Bytes,
}

impl StoredBatches {
    /// Finds the batches of the log in `directory`. A log that never held a record has none.
    ///
    /// # Errors
    /// [`StorageError::Io`], [`StorageError::Checkpoint`], [`StorageError::Config`].
    pub fn open(directory: &Path) -> Result<StoredBatches, StorageError> {
        Ok(StoredBatches(match Snapshot::take(directory)? {
            Some(snapshot) => Source::Journal(Box::new(JournalBatches {
                directory: directory.to_owned(),
                snapshot,
                segments: None,
                read: VecDeque::new(),
                next: None,
            })),
            None => Source::Segments(Box::new(SegmentBatches::open(directory)?)),
        }))
    }
}

impl JournalBatches {
    fn read_next(&mut self) -> Result<Option<StoredBatch>, StorageError> {
        loop {
            let state = &self.snapshot.state;
            let (from, bounds) =
                (self.next.unwrap_or(state.start), (state.start, state.copied_end));
            if from < state.start {
                let expired = ErrorKind::NotFound.into();
                return Err(StorageError::io("finish reading the log", &self.directory)(expired));
            }
            if from >= state.contents.log_end_offset {
                return Ok(None);
            }
            let found = self.batch_at(from);
            if let Ok(Some(batch)) = &found {
                self.next = Some(batch.header.end_offset());
                return found;
            }
            // The batch may have expired or moved to a segment since the snapshot.
            let newer = Snapshot::take(&self.directory)?;
            match newer.filter(|newer| (newer.state.start, newer.state.copied_end) != bounds) {
                Some(newer) => (self.snapshot, self.segments) = (newer, None),
                None => return found,
            }
        }
    }

    fn batch_at(&mut self, from: Offset) -> Result<Option<StoredBatch>, StorageError> {
        if self.read.is_empty() && from < self.snapshot.state.copied_end {
            let segments = match &mut self.segments {
                Some(segments) => segments,
                None => self.segments.insert(SegmentBatches::open(&self.directory)?),
            };
            while let Some(batch) = segments.read_next()? {
                if batch.header.end_offset() > from {
                    return Ok((batch.header.base_offset <= from).then_some(batch));
                }
            }
            return Ok(None);
        }
        if self.read.is_empty() {
            self.read = self.snapshot.read(from)?;
        }
        Ok(self.read.pop_front())
    }
}

impl SegmentBatches {
    fn open(directory: &Path) -> Result<SegmentBatches, StorageError> {
        let segments = VecDeque::from(list_segments(directory)?);
        let first = segments.front().copied().unwrap_or(Offset::ZERO);
        Ok(SegmentBatches {
            directory: directory.to_owned(),
            segments,
            trailers: Trailers::load(directory)?,
            current: None,
            group: VecDeque::new(),
            first,
            next: first,
        })
    }

    /// Reads the batches of the next commit group (appends that were written together). The result
    /// is empty at the end of the log.
    fn next_group(&mut self) -> Result<VecDeque<StoredBatch>, StorageError> {
        loop {
            let group = match &mut self.current {
                Some(segment) => segment.next_group()?,
                None => VecDeque::new(),
            };
            if !group.is_empty() || self.segments.pop_front() != Some(self.next) {
                return Ok(group);
            }
            let scan = GroupScan::new(self.trailers, self.next, self.segments.front().copied());
            let path = segment_path(&self.directory, self.next);
            self.current = Some(SegmentReader::open(path, scan)?);
        }
    }

    fn read_next(&mut self) -> Result<Option<StoredBatch>, StorageError> {
        while self.group.is_empty() {
            match self.next_group() {
                Ok(group) if group.is_empty() => break,
                Ok(group) => self.group = group,
                Err(error) if self.next == self.first => {
                    let again = SegmentBatches::open(&self.directory)?;
                    if again.segments.front() == Some(&self.first) {
                        return Err(error);
                    }
                    *self = again;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self.group.pop_front().inspect(|batch| self.next = batch.header.end_offset()))
    }
}

impl Iterator for StoredBatches {
    type Item = Result<StoredBatch, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let read = match &mut self.0 {
            Source::Segments(batches) => batches.read_next(),
            Source::Journal(batches) => batches.read_next(),
            Source::Ended => Ok(None),
        };
        if !matches!(read, Ok(Some(_))) {
            self.0 = Source::Ended;
        }
        read.transpose()
    }
}

/// Reads a segment whose owner may trim, recycle or delete it.
struct SegmentReader {
    path: PathBuf,
    inode: u64,
    window: FileWindow<File, PathBuf>,
    scan: GroupScan,
}

impl SegmentReader {
    fn open(path: PathBuf, scan: GroupScan) -> Result<SegmentReader, StorageError> {
        let opened = File::open(&path).and_then(|file| Ok((file.metadata()?.ino(), file)));
        let (inode, file) = opened.map_err(StorageError::io("open the segment", &path))?;
        Ok(SegmentReader { window: FileWindow::new(file, path.clone())?, path, inode, scan })
    }

    /// Reads the batches of the next commit group (appends that were written together). The result
    /// is empty at the end of the segment.
    fn next_group(&mut self) -> Result<VecDeque<StoredBatch>, StorageError> {
        loop {
            let (scan, reads) = (self.scan.clone(), self.window.reads());
            let group = self.read_group();
            if reads > 0 && self.window.reads() == reads {
                return group;
            }
            // An expired file is renamed before it is overwritten or freed. If it still has its
            // name, the bytes just read were the segment's.
            let length = self.length_by_name()?;
            if length >= self.window.length() {
                return group;
            }
            self.window.shrink_to(length);
            self.scan = scan;
        }
    }

    fn read_group(&mut self) -> Result<VecDeque<StoredBatch>, StorageError> {
        let mut found = Vec::new();
        self.scan.next_group(&mut self.window, |_, _, _| true, &mut found)?;
        let copy = |(position, header): (u64, BatchHeader)| {
            let bytes = self.window.bytes(position, header.size_bytes)?;
            Ok(StoredBatch { header, bytes: Bytes::copy_from_slice(&bytes[..header.size_bytes]) })
        };
        found.into_iter().map(copy).collect()
    }

    /// Returns the file's current length. Fails if the segment's path no longer names this file.
    fn length_by_name(&self) -> Result<u64, StorageError> {
        let length = fs::metadata(&self.path).and_then(|named| match named.ino() == self.inode {
            true => Ok(named.len()),
            false => Err(ErrorKind::NotFound.into()),
        });
        length.map_err(StorageError::io("finish reading the segment", &self.path))
    }
}
