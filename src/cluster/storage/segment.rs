//! Describes one segment (its file, its index and how far it is filled), and names, lists and
//! removes segment files.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::StorageError;
use super::disk::device;
use super::format::index::Index;
use super::format::scan::Window;
use crate::kafka::record::BatchHeader;
use crate::kafka::types::Offset;
use crate::runtime::engine::{FileId, Io};

const LOG_SUFFIX: &str = ".log";
const INDEX_SUFFIX: &str = ".index";

/// The state of the event loop's handle to a segment's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handle {
    /// The segment has no file yet, and waits for one that is being created in the background.
    Missing,
    /// The file exists, and is opened by its path when needed.
    Closed,
    Open(FileId),
}

/// A segment's progress from active to sealed (rolled, synced and indexed).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sealing {
    No,
    Queued,
    /// The segment was truncated to this offset, and a background task is finding its byte
    /// position. Until then, `end_position` is an upper bound.
    Locating(Offset),
    Done,
}

#[derive(Debug)]
pub(super) struct Segment {
    pub(super) base_offset: Offset,
    pub(super) path: PathBuf,
    pub(super) handle: Handle,
    pub(super) sealing: Sealing,
    /// The offset index, which is shared with a background thread once the segment gets no more
    /// appends.
    pub(super) index: Arc<Index>,
    /// A lower bound of [`Index::next_position`], cached so that most appends need not touch the
    /// index's memory.
    next_indexed_position: u64,
    /// The byte position after the last appended batch.
    pub(super) end_position: u64,
    /// The byte position after the last issued write, including padding.
    pub(super) issued_end: u64,
    pub(super) allocated_bytes: u64,
    /// The number of leading bytes of the file that an expired segment had already written; 0
    /// unless the file is recycled.
    pub(super) recycled_bytes: u64,
    /// The largest timestamp of any appended batch, in milliseconds. Truncation does not lower it.
    pub(super) largest_timestamp_ms: i64,
}

impl Segment {
    /// Creates an empty segment, without touching the disk.
    pub(super) fn new(directory: &Path, base_offset: Offset, handle: Handle) -> Segment {
        Segment {
            base_offset,
            path: segment_path(directory, base_offset),
            handle,
            sealing: Sealing::No,
            index: Arc::new(Index::new(base_offset)),
            next_indexed_position: 0,
            end_position: 0,
            issued_end: 0,
            allocated_bytes: 0,
            recycled_bytes: 0,
            largest_timestamp_ms: -1,
        }
    }

    /// Returns the engine's id of the segment's file, opening the file if it is closed.
    pub(super) fn open(&mut self, io: &mut dyn Io, direct: bool) -> Result<FileId, StorageError> {
        if let Some(file) = self.registered_file() {
            return Ok(file);
        }
        let file = device::open_segment(&self.path, false, direct)?;
        let file = io.register_file(file.into(), direct);
        self.handle = Handle::Open(file);
        Ok(file)
    }

    pub(super) fn registered_file(&self) -> Option<FileId> {
        match self.handle {
            Handle::Open(file) => Some(file),
            Handle::Missing | Handle::Closed => None,
        }
    }

    /// Marks the file as closed, and returns its id for the caller to close.
    pub(super) fn take_file(&mut self) -> Option<FileId> {
        self.registered_file().inspect(|_| self.handle = Handle::Closed)
    }

    /// Records a batch at byte `position` in the index, end position and largest timestamp.
    /// `written_ms` supplies the time if the batch has no timestamp.
    #[inline]
    pub(super) fn note(
        &mut self,
        base_offset: Offset,
        position: u64,
        header: &BatchHeader,
        written_ms: impl FnOnce() -> i64,
    ) {
        if position >= self.next_indexed_position {
            Arc::make_mut(&mut self.index).note(base_offset, position);
            self.next_indexed_position = self.index.next_position();
        }
        self.extend(position, header, written_ms);
    }

    /// Records a batch like [`Segment::note`], but not in the index.
    #[inline]
    pub(super) fn extend(
        &mut self,
        position: u64,
        header: &BatchHeader,
        written_ms: impl FnOnce() -> i64,
    ) {
        self.end_position = position + header.size_bytes as u64;
        self.largest_timestamp_ms =
            self.largest_timestamp_ms.max(retention_timestamp_ms(header, written_ms));
    }

    /// Drops the index's entries from `offset` on.
    pub(super) fn truncate_index(&mut self, offset: Offset) {
        Arc::make_mut(&mut self.index).truncate(offset);
        self.next_indexed_position = self.index.next_position();
    }

    pub(super) fn store_index(&self, end_offset: Offset) -> Result<(), StorageError> {
        let path = index_path(&self.path);
        self.index.store(&path, end_offset, self.end_position, self.largest_timestamp_ms)
    }
}

/// Returns the time from which retention counts a batch's age. `written_ms` supplies it if the
/// batch has no timestamp.
#[inline]
pub(super) fn retention_timestamp_ms(
    header: &BatchHeader,
    written_ms: impl FnOnce() -> i64,
) -> i64 {
    match header.max_timestamp_ms {
        ..0 => written_ms(),
        timestamp_ms => timestamp_ms.max(header.base_timestamp_ms),
    }
}

/// Returns the base offset and the byte position of the batch that contains `offset`, by reading
/// the segment at `path`.
pub(super) fn find_batch(
    path: &Path,
    index: &Index,
    offset: Offset,
) -> Result<(Offset, u64), StorageError> {
    let (mut expected, mut position) = index.floor(offset);
    let file = device::open_segment(path, false, false)?;
    let mut window = Window::new(&file, path)?;
    while expected < offset {
        let Some(header) = window.next_batch(&mut position, expected)? else {
            return Err(StorageError::CorruptRead { path: path.to_path_buf(), position, expected });
        };
        if header.end_offset() > offset {
            break;
        }
        position += header.size_bytes as u64;
        expected = header.end_offset();
    }
    Ok((expected, position))
}

/// Returns the path of the segment that starts at `base_offset`.
pub(super) fn segment_path(directory: &Path, base_offset: Offset) -> PathBuf {
    directory.join(format!("{:020}{LOG_SUFFIX}", base_offset.0))
}

/// Returns the path of the index of the segment at `path`.
pub(super) fn index_path(path: &Path) -> PathBuf {
    path.with_extension(&INDEX_SUFFIX[1..])
}

/// Parses the base offset from a segment's file name. Returns `None` for any other name.
pub(super) fn base_offset_of(name: &str) -> Option<Offset> {
    let digits = name.strip_suffix(LOG_SUFFIX)?;
    let is_plain = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_plain { digits.parse().ok().map(Offset) } else { None }
}

/// Returns the sorted names in `directory`, or none if it does not exist.
pub(super) fn list_names(directory: &Path) -> Result<Vec<String>, StorageError> {
    let names = fs::read_dir(directory).and_then(|entries| {
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    });
    let mut names: Vec<String> = match names {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        names => names.map_err(StorageError::io("list the directory", directory))?,
    };
    names.sort_unstable();
    Ok(names)
}

/// Returns the base offsets of the segments in `directory`, in ascending order.
pub(super) fn list_segments(directory: &Path) -> Result<Vec<Offset>, StorageError> {
    Ok(list_names(directory)?.iter().filter_map(|name| base_offset_of(name)).collect())
}

/// Removes a segment and its index. The removal is durable once the directory is synced.
pub(super) fn remove_segment(path: &Path) -> Result<(), StorageError> {
    remove_if_there(&index_path(path))?;
    remove_if_there(path)
}

pub(super) fn remove_if_there(path: &Path) -> Result<(), StorageError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(StorageError::io("remove the file", path)(error))
        }
        _ => Ok(()),
    }
}
