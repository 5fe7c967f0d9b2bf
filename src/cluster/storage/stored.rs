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
use super::segment::{list_segments, segment_path};

/// An iterator over the batches in a log's directory, in order.
///
/// The iterator starts at the first segment, and ends at the first bytes that are not the expected
/// next batch. CRCs are left for the caller to check.
///
/// If the log is being appended to, the iterator ends wherever it catches up. The log's owner may
/// trim and expire segments meanwhile. Segments that expire before the first batch is returned are
/// skipped. If unread batches expire later, the iterator returns an error of kind
/// [`ErrorKind::NotFound`], never a gap or an early end.
pub struct StoredBatches {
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

/// A record batch as it is stored in a segment.
#[derive(Clone, Debug)]
pub struct StoredBatch {
    /// The batch's parsed header.
    pub header: BatchHeader,
    /// The batch's bytes, including the header.
    pub bytes: Bytes,
}

impl StoredBatches {
    /// Lists the segments in `directory`. A log that never held a record has none.
    ///
    /// # Errors
    /// [`StorageError::Io`], [`StorageError::Checkpoint`].
    pub fn open(directory: &Path) -> Result<StoredBatches, StorageError> {
        let segments = VecDeque::from(list_segments(directory)?);
        let first = segments.front().copied().unwrap_or(Offset::ZERO);
        Ok(StoredBatches {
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
                    let again = StoredBatches::open(&self.directory)?;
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
        let read = self.read_next();
        if !matches!(read, Ok(Some(_))) {
            self.current = None;
            self.segments.clear();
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
