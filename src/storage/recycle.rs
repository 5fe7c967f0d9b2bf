//! Reuses the file of an expired segment for the next one, so that retention frees no blocks.
//!
//! On a file system mounted with `discard`, freeing blocks whose data is still in the device's
//! cache stalls writes however it is paced. A recycled file is overwritten as it is, and its stale
//! batches never become part of the log:
//!
//! - Their offsets are below the log start, and a scan accepts only the next offset. Only a restart
//!   moves the log back to such offsets, and it removes the spare file first.
//! - The CRC of a batch does not cover its offset, so a torn write could give a stale batch a new
//!   offset. The log therefore keeps offset and CRC in one sector: see [`header_gap`].
//! - A file is not reused if a record's value in it could pass for a later batch: see `lookalike`.
//! - Recovery truncates what follows a segment's last batch, and draws no conclusion from it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::allocation::SegmentSpec;
use super::preparer::{Prepared, prepared_path};
use super::scan::PADDING_UNIT_BYTES;
use super::segment::{index_path, remove_if_there};
use super::{StorageError, device};

/// Base offset, length, leader epoch, magic and CRC.
const UNCHECKED_HEADER_BYTES: usize = 21;

/// An expired segment under a prepared file's name. A log has at most one.
#[derive(Clone, Debug)]
pub(super) struct Spare {
    pub(super) path: PathBuf,
    bytes: u64,
}

impl Spare {
    /// Renames the segment at `path`. `None` if it does not exist, has a second name (a backup's),
    /// or is larger than segments now are.
    pub(super) fn take(path: &Path, spec: SegmentSpec) -> Result<Option<Spare>, StorageError> {
        let usable = |it: &fs::Metadata| it.nlink() == 1 && it.len() <= spec.capacity_bytes;
        let (Some(metadata), Some(directory)) =
            (fs::metadata(path).ok().filter(usable), path.parent())
        else {
            return Ok(None);
        };
        remove_if_there(&index_path(path))?;
        let spare = Spare { path: prepared_path(directory), bytes: metadata.len() };
        fs::rename(path, &spare.path).map_err(StorageError::io("recycle the segment", path))?;
        Ok(Some(spare))
    }

    pub(super) fn open(self, spec: SegmentSpec) -> Result<Prepared, StorageError> {
        let file = device::open_segment(&self.path, false, spec.direct)?;
        Ok(Prepared { path: self.path, file, allocated_bytes: self.bytes })
    }
}

/// Zeros to put at byte `position`, so that the next batch has its offset and CRC in one sector.
pub(super) fn header_gap(position: usize) -> usize {
    let left = PADDING_UNIT_BYTES - position % PADDING_UNIT_BYTES;
    if left < UNCHECKED_HEADER_BYTES { left } else { 0 }
}
