//! Records the lengths and checksums of a log's files when it is closed, and reads them again
//! before it is opened, to detect damage in between.
//!
//! A segment's checksum covers the end of its batches and a few bytes after them. Any other file's
//! covers its last [`TAIL_BYTES`]. Earlier damage is not detected here, and files prepared for a
//! roll are not covered.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::kafka::types::{Offset, StoredFile, TopicId, crc};

use crate::cluster::storage::StorageError;
use crate::cluster::storage::background::preparer::PREPARED_SUFFIX;
use crate::cluster::storage::close::CLEAN_SHUTDOWN_FILE;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::format::checkpoint::{self, TEMPORARY_SUFFIX};
use crate::cluster::storage::format::producer_state;
use crate::cluster::storage::segment::{base_offset_of, list_segments, remove_if_there};

/// The number of bytes at the end of a file, or of a segment's batches, that its checksum covers.
const TAIL_BYTES: u64 = 64 << 10;
/// The number of bytes after a segment's batches that its checksum also covers. They are zeros
/// unless something was appended.
const AFTER_BATCHES_BYTES: u64 = 4 << 10;
/// The suffix of a segment that was set aside because an earlier segment is missing.
const SET_ASIDE_SUFFIX: &str = ".set-aside";

/// Describes the files of the log in `directory`. `ends` has the byte position after the last batch
/// of each segment.
pub(in crate::cluster::storage) fn describe_files(
    directory: &Path,
    ends: &BTreeMap<Offset, u64>,
) -> Result<Vec<StoredFile>, StorageError> {
    read_all(directory, |name, bytes| {
        let end = base_offset_of(name).and_then(|base| ends.get(&base)).copied();
        let (end, behind) = end.map_or((bytes, 0), |end| (end, AFTER_BATCHES_BYTES));
        end.saturating_sub(TAIL_BYTES)..(end + behind).min(bytes)
    })
}

/// Describes the files of the log in `directory` again, for comparison with `before`, their
/// description when the log was closed. The checksums cover the same byte ranges as in `before`.
///
/// # Errors
/// [`StorageError::Io`]
pub fn look_again(
    directory: &Path,
    before: &[StoredFile],
) -> Result<Vec<StoredFile>, StorageError> {
    read_all(directory, |name, _| {
        before.iter().find(|file| file.name == name).map_or(0..0, |file| file.tail.clone())
    })
}

/// Returns whether `directory` holds a log, which means that it has `partition.metadata` or a
/// segment.
pub fn is_log(directory: &Path) -> bool {
    let of_log = |name: &str| name == checkpoint::METADATA_FILE || base_offset_of(name).is_some();
    fs::read_dir(directory).is_ok_and(|mut entries| {
        entries.any(|entry| entry.is_ok_and(|entry| of_log(&entry.file_name().to_string_lossy())))
    })
}

/// Returns the topic id of the log in `directory`, or `None` if it has no readable one.
pub fn topic_of(directory: &Path) -> Option<TopicId> {
    checkpoint::load_topic(directory).ok().flatten()
}

/// Removes the clean shutdown marker of the log in `directory`, so that its last segment is scanned
/// when it is opened.
///
/// # Errors
/// [`StorageError::Io`]
pub fn forget_close(directory: &Path) -> Result<(), StorageError> {
    remove_if_there(&directory.join(CLEAN_SHUTDOWN_FILE))?;
    device::sync_directory(directory)
}

/// Removes the checkpoints of the log in `directory`, so that recovery scans all of it.
///
/// If a segment listed in `before` is missing, the segments after it cannot continue the log, and
/// are renamed to `*.set-aside`.
///
/// # Errors
/// [`StorageError::Io`]
pub fn distrust(directory: &Path, before: &[StoredFile]) -> Result<(), StorageError> {
    if !directory.is_dir() {
        return Ok(());
    }
    let there: BTreeSet<Offset> = list_segments(directory)?.into_iter().collect();
    let wanted: BTreeSet<Offset> =
        before.iter().filter_map(|file| base_offset_of(&file.name)).collect();
    if let Some(hole) = wanted.difference(&there).next() {
        for behind in there.range(hole..) {
            let path = crate::cluster::storage::segment::segment_path(directory, *behind);
            let mut aside = path.clone().into_os_string();
            aside.push(SET_ASIDE_SUFFIX);
            fs::rename(&path, aside).map_err(StorageError::io("set the segment aside", &path))?;
        }
    }
    checkpoint::remove_recovery_point(directory)?;
    producer_state::remove(directory)?;
    forget_close(directory)
}

fn read_all(
    directory: &Path,
    tail_of: impl Fn(&str, u64) -> Range<u64>,
) -> Result<Vec<StoredFile>, StorageError> {
    let fault = |error| StorageError::io("list the directory", directory)(error);
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).map_err(fault)? {
        let entry = entry.map_err(fault)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_other = [PREPARED_SUFFIX, TEMPORARY_SUFFIX, SET_ASIDE_SUFFIX]
            .iter()
            .any(|suffix| name.ends_with(suffix));
        if is_other || !entry.file_type().map_err(fault)?.is_file() {
            continue;
        }
        let path = entry.path();
        let bytes = entry.metadata().map_err(StorageError::io("read the size", &path))?.len();
        let tail = tail_of(&name, bytes);
        let tail_crc = crc_of(&path, tail.start..tail.end.min(bytes))?;
        files.push(StoredFile { name, bytes, tail, tail_crc });
    }
    files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(files)
}

pub(in crate::cluster::storage) fn crc_of(
    path: &Path,
    range: Range<u64>,
) -> Result<u32, StorageError> {
    if range.is_empty() {
        return Ok(0);
    }
    let mut bytes = vec![0; usize::try_from(range.end - range.start).unwrap_or(usize::MAX)];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut bytes, range.start));
    read.map_err(StorageError::io("read", path))?;
    Ok(crc::crc32c(&bytes))
}
