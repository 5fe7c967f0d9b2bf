//! A log's batches as they are on disk, read by somebody who does not own the log: nothing is
//! changed, nothing is trusted but the bytes.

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

/// The batches of a directory, in order, from its first segment to the first bytes that are not the
/// batch that must come next. CRCs are not checked: that is for the reader to judge.
///
/// Read while nothing is appended, or the end is where the reader happened to be.
/// The owner may trim and expire segments meanwhile. Those that expire before the first batch is
/// given are skipped. If unread batches expire later, that is an error of kind
/// [`ErrorKind::NotFound`], never a gap or an early end.
pub struct StoredBatches {
    directory: PathBuf,
    /// Base offsets of the segments not yet begun.
    segments: VecDeque<Offset>,
    trailers: Option<Trailers>,
    current: Option<SegmentReader>,
    /// The rest of the current commit group.
    group: VecDeque<StoredBatch>,
    first: Offset,
    next: Offset,
}

/// One batch.
#[derive(Clone, Debug)]
pub struct StoredBatch {
    /// Its header.
    pub header: BatchHeader,
    /// As stored, header included.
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

    /// The next commit group; empty at the end of the log.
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

    /// The next commit group; empty at the end of the segment.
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

    /// The file's present length; an error if it is no longer the segment.
    fn length_by_name(&self) -> Result<u64, StorageError> {
        let length = fs::metadata(&self.path).and_then(|named| match named.ino() == self.inode {
            true => Ok(named.len()),
            false => Err(ErrorKind::NotFound.into()),
        });
        length.map_err(StorageError::io("finish reading the segment", &self.path))
    }
}
