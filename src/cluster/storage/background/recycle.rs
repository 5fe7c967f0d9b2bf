//! Reuses the file of an expired segment for the next one, so that retention frees no blocks
//! and appends allocate none.
//!
//! The sync of an overwrite commits no extent to the file system's journal, and a buffered
//! overwrite usually finds its pages in the cache.
//!
//! On a file system mounted with `discard`, freeing blocks whose data is still in the device's
//! cache stalls writes however it is paced. A recycled file is overwritten as it is, and its stale
//! bytes never become part of the log:
//!
//! - Its old batches have offsets below the log start, and a scan accepts only the next offset. Only
//!   a restart moves the log back to such offsets, and it removes the spare files first.
//! - Anything else, a record's value or a torn mixture, lacks its commit group's `trailer`.
//! - Recovery truncates what follows a segment's last group, and draws no conclusion from it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::preparer::{Prepared, prepared_path};
use super::small_files::SmallFiles;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::allocation::SegmentSpec;
use crate::cluster::storage::disk::{device, reserve, space};
use crate::cluster::storage::segment::index_path;

/// The most unused spares (files of expired segments, kept for reuse) that a log keeps. Retention
/// is not in step with rolls, so two segments may expire between two rolls and none before the
/// next.
pub(in crate::cluster::storage) const SPARES_MAX: usize = 2;

/// The file of an expired segment, kept under a temporary name so that a new segment can overwrite
/// it.
#[derive(Clone, Debug)]
pub(in crate::cluster::storage) struct Spare {
    pub(in crate::cluster::storage) path: PathBuf,
    bytes: u64,
    written_bytes: u64,
    /// Whether the event loop has begun to write a new segment to the file. From then on the file
    /// does not count against `SPARES_MAX`, even while the task that renames it still waits behind
    /// the syncs of rolled segments.
    is_used: Arc<AtomicBool>,
}

impl Spare {
    /// Renames the expired segment at `path` so that its file can be reused. Returns `None` if it
    /// does not exist, has another hard link (such as a backup's), is larger than segments now are,
    /// or if a full disk needs its space.
    pub(super) fn take(
        path: &Path,
        spec: SegmentSpec,
        small_files: &mut SmallFiles,
    ) -> Result<Option<Spare>, StorageError> {
        let usable = |metadata: &fs::Metadata| {
            metadata.nlink() == 1 && metadata.len() <= spec.capacity_bytes && !reserve::is_short()
        };
        let (Some(metadata), Some(directory)) =
            (fs::metadata(path).ok().filter(usable), path.parent())
        else {
            return Ok(None);
        };
        small_files.retire_index(&index_path(path))?;
        let spare = prepared_path(directory);
        reserve::with_space(path, space::is_full, || fs::rename(path, &spare))
            .map_err(StorageError::io("recycle the segment", path))?;
        let mut written_bytes = device::written_bytes(&spare);
        // Zero the remainder of a nearly full file, so that it has no unwritten extents. That may
        // already have been done after the segment rolled.
        if spec.zero_rest(&spare, written_bytes - written_bytes % spec.block_bytes as u64)? {
            written_bytes = spec.capacity_bytes;
        }
        let bytes = metadata.len().max(written_bytes);
        Ok(Some(Spare { path: spare, bytes, written_bytes, is_used: Arc::default() }))
    }

    /// Returns whether a segment is being written to this file.
    pub(in crate::cluster::storage) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    pub(in crate::cluster::storage) fn open(
        self,
        spec: SegmentSpec,
    ) -> Result<Prepared, StorageError> {
        let Spare { path, bytes: allocated_bytes, written_bytes, is_used } = self;
        let file = device::open_segment(&path, false, spec.direct)?;
        is_used.store(true, Ordering::Relaxed);
        Ok(Prepared {
            path,
            file,
            allocated_bytes,
            allowance: None,
            recycled_bytes: written_bytes,
            available_bytes: None,
        })
    }
}
