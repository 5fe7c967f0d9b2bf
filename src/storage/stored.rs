//! A log's batches as they are on disk, read by somebody who does not own the log: nothing is
//! changed, nothing is trusted but the bytes.

use std::collections::VecDeque;
use std::fs::File;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::record::BatchHeader;
use crate::types::Offset;

use super::StorageError;
use super::group_scan::{Found, GroupScan};
use super::scan::FileWindow;
use super::segment::{list_segments, segment_path};
use super::trailer::Trailers;

/// The batches of a directory, in order, from its first segment to the first bytes that are not the
/// batch that must come next. CRCs are not checked: that is for the reader to judge.
///
/// Read while nothing is appended, or the end is where the reader happened to be.
pub struct StoredBatches {
    /// Not yet begun.
    segments: VecDeque<(Offset, PathBuf)>,
    trailers: Option<Trailers>,
    window: Option<(FileWindow<File, PathBuf>, GroupScan)>,
    /// The rest of the current commit group, last batch first.
    group: Vec<Found>,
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
        let with_path = |base_offset| (base_offset, segment_path(directory, base_offset));
        let segments: Vec<_> = list_segments(directory)?.into_iter().map(with_path).collect();
        let next = segments.first().map_or(Offset::ZERO, |(base_offset, _)| *base_offset);
        let (segments, trailers) = (segments.into(), Trailers::load(directory)?);
        Ok(StoredBatches { segments, trailers, window: None, group: Vec::new(), next })
    }

    /// Goes on in the segment that continues the log; `false` if there is none.
    fn open_next(&mut self) -> Result<bool, StorageError> {
        let Some((base_offset, path)) = self.segments.pop_front() else { return Ok(false) };
        if base_offset != self.next {
            self.segments.clear();
            return Ok(false);
        }
        let file = File::open(&path).map_err(StorageError::io("open the segment", &path))?;
        let next = self.segments.front().map(|(next, _)| *next);
        let scan = GroupScan::new(self.trailers, base_offset, next);
        self.window = Some((FileWindow::new(file, path)?, scan));
        Ok(true)
    }

    fn read_next(&mut self) -> Result<Option<StoredBatch>, StorageError> {
        loop {
            let Some((window, scan)) = &mut self.window else {
                if self.open_next()? {
                    continue;
                }
                return Ok(None);
            };
            if self.group.is_empty() && scan.next_group(window, |_, _, _| true, &mut self.group)? {
                self.group.reverse();
            }
            let Some((position, header)) = self.group.pop() else {
                self.window = None;
                continue;
            };
            let bytes = window.bytes(position, header.size_bytes)?;
            let bytes = Bytes::copy_from_slice(&bytes[..header.size_bytes]);
            self.next = header.end_offset();
            return Ok(Some(StoredBatch { header, bytes }));
        }
    }
}

impl Iterator for StoredBatches {
    type Item = Result<StoredBatch, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let read = self.read_next();
        if read.is_err() {
            self.window = None;
            self.segments.clear();
        }
        read.transpose()
    }
}
