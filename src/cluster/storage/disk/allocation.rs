//! Disk space of a segment file under each [`Preparation`]: creating, extending, truncating.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use super::space::{self, Allowance};
use super::{activity, device};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::format::trailer::{Key, TRAILER_BYTES};
use crate::cluster::storage::memory::aligned::Chunk;
use crate::kafka::types::Preparation;
use crate::runtime::measure::storage::{Counter, StorageCounters};

/// Files are filled and scanned in pieces of this size: the largest write whose latency is still
/// near that of a small one (spec/io.md section 2, "Group commit").
pub(in crate::cluster::storage) const PIECE_BYTES: usize = 1 << 20;

/// The most that [`SegmentSpec::zero_rest`] writes: two batches of the default maximum size.
const ZEROED_REST_BYTES_MAX: u64 = 2 << 20;

/// The length of ext4's largest extent.
const EXTENT_BYTES_MAX: u64 = 128 << 20;

/// How the segment files of a log are made.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct SegmentSpec {
    pub(in crate::cluster::storage) capacity_bytes: u64,
    /// The least that fallocate reserves; more follows as the log is written.
    pub(in crate::cluster::storage) allocation_bytes_min: u64,
    pub(in crate::cluster::storage) preparation: Preparation,
    /// Whether fallocate leaves the file size alone. Where appends are synced it does not, so that
    /// a sync carries no size change.
    pub(in crate::cluster::storage) keeps_size: bool,
    /// The `direct` mode leaves its appends in the device's cache. Any sync flushes all of that and
    /// holds up the appends meanwhile, so its rolls do not sync.
    pub(in crate::cluster::storage) defers_syncs: bool,
    /// Whether a prepared file's name is durable before it takes appends. On a busy drive that
    /// sync outlasts half a segment, so appends that are not synced themselves must not need it.
    pub(in crate::cluster::storage) syncs_prepared_name: bool,
    /// Whether write-back follows the appends closely, so that a seal has little left to sync.
    pub(in crate::cluster::storage) paces_write_back: bool,
    /// Set if expired segments are reused, which only a shard's logs do.
    pub(in crate::cluster::storage) trailer_key: Option<Key>,
    pub(in crate::cluster::storage) direct: bool,
    pub(in crate::cluster::storage) block_bytes: usize,
}

impl SegmentSpec {
    pub(in crate::cluster::storage) fn recycles(&self) -> bool {
        self.trailer_key.is_some()
    }

    /// Byte after a commit group whose batches end at `batches_end`: its trailer and padding.
    pub(in crate::cluster::storage) fn group_end(&self, batches_end: u64) -> u64 {
        let trailer_bytes = if self.recycles() && batches_end > 0 { TRAILER_BYTES } else { 0 };
        device::align_up(batches_end + trailer_bytes as u64, self.block_bytes)
    }

    /// Whether a segment has space for a batch at `position`.
    pub(in crate::cluster::storage) fn fits(&self, position: u64, batch_bytes: usize) -> bool {
        self.group_end(position + batch_bytes as u64) <= self.capacity_bytes
    }

    /// Space to allocate for a segment that is expected to take `wanted_bytes`.
    pub(in crate::cluster::storage) fn allocation(&self, wanted_bytes: u64) -> u64 {
        match self.preparation {
            Preparation::Growing => 0,
            Preparation::ZeroFill => self.capacity_bytes,
            Preparation::Fallocate | Preparation::Recycle => {
                let bytes = wanted_bytes.max(self.allocation_bytes_min);
                device::align_up(bytes, PIECE_BYTES).min(self.capacity_bytes)
            }
        }
    }

    /// Creates the file at `path` with `bytes` allocated. Its name is not durable yet.
    pub(in crate::cluster::storage) fn create(
        &self,
        path: &Path,
        bytes: u64,
        pause: impl FnMut() -> io::Result<()>,
    ) -> Result<File, StorageError> {
        let file = device::open_segment(path, true, self.direct)?;
        let mut prepared = match self.preparation {
            Preparation::ZeroFill => space::require(&file, bytes)
                .and_then(|()| self.allocate(&file, bytes))
                .and_then(|()| self.fill(&file, bytes, pause)),
            _ => self.allocate(&file, bytes),
        };
        if !self.keeps_size && !self.defers_syncs {
            prepared = prepared.and_then(|()| device::sync_all(&file));
        }
        prepared.map_err(StorageError::io("prepare the segment", path))?;
        Ok(file)
    }

    /// Reserves the first `bytes`. A file system without fallocate, or nearly full, may still take
    /// the appends.
    pub(in crate::cluster::storage) fn allocate(&self, file: &File, bytes: u64) -> io::Result<()> {
        if bytes == 0 || !space::may_reserve(file, bytes) {
            return Ok(());
        }
        // The size of a zero-filled file shows how far the fill came.
        let flags = match self.keeps_size || self.preparation == Preparation::ZeroFill {
            true => FallocateFlags::KEEP_SIZE,
            false => FallocateFlags::empty(),
        };
        match rustix::fs::fallocate(file, flags, 0, bytes) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSPC | Errno::DQUOT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Reserves a segment of synced appends in one piece, if the disk can spare that. Each step of a
    /// gradual reservation is an extent, and an ext4 inode holds only four. Further ones need a block
    /// of their own, which every sync would have to write too.
    ///
    /// The file keeps its size, so recovery has no more to scan.
    pub(in crate::cluster::storage) fn reserve_extent(
        &self,
        file: &File,
    ) -> io::Result<Option<Allowance>> {
        if self.keeps_size || self.defers_syncs {
            return Ok(None);
        }
        let bytes = self.capacity_bytes.min(EXTENT_BYTES_MAX);
        let Some(allowance) = Allowance::take(file, bytes) else { return Ok(None) };
        SegmentSpec { keeps_size: true, ..*self }.allocate(file, bytes)?;
        Ok(Some(allowance))
    }

    fn fill(
        &self,
        file: &File,
        bytes: u64,
        mut pause: impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        let zeros = zeros(bytes.min(PIECE_BYTES as u64) as usize, self.block_bytes);
        for at in (0..bytes).step_by(PIECE_BYTES) {
            if at > 0 {
                pause()?;
            }
            let length = (bytes - at).min(PIECE_BYTES as u64);
            file.write_all_at(&zeros[..length as usize], at)?;
            if self.direct {
                activity::count_completion();
            } else {
                // One sync at the end would send all of it to the device at once.
                device::sync_data(file)?;
            }
            StorageCounters::global().add(Counter::ZeroFillBytes, length);
        }
        Ok(())
    }

    /// Durably erases the bytes from `position` on, none of which lie past `written_end`. `file` is
    /// buffered.
    ///
    /// The block that holds `position` is rewritten with its kept bytes unchanged. A device that
    /// tears a sector could damage them. The next start then ends the log before the damage, and
    /// the replica fetches them again.
    pub(in crate::cluster::storage) fn erase(
        &self,
        file: &File,
        position: u64,
        written_end: u64,
    ) -> io::Result<()> {
        if self.preparation == Preparation::ZeroFill {
            let length = |at| written_end.saturating_sub(at).min(PIECE_BYTES as u64) as usize;
            let zeros = vec![0; length(position)];
            for at in (position..written_end).step_by(PIECE_BYTES) {
                file.write_all_at(&zeros[..length(at)], at)?;
            }
        } else {
            file.set_len(position.min(file.metadata()?.len()))?;
            self.allocate(file, self.allocation(position))?;
        }
        device::sync_all(file)
    }

    /// Writes zeros from byte `from` to the capacity if the file at `path` is nearly full, so that
    /// all its blocks are written ones when it is recycled. Gives whether it did.
    pub(in crate::cluster::storage) fn zero_rest(
        &self,
        path: &Path,
        from: u64,
    ) -> Result<bool, StorageError> {
        let is_small = |rest: &u64| *rest <= ZEROED_REST_BYTES_MAX.min(from / 2);
        let Some(rest) = self.capacity_bytes.checked_sub(from).filter(is_small) else {
            return Ok(false);
        };
        let file = device::open_segment(path, false, self.direct)?;
        let written = file.write_all_at(&zeros(rest as usize, self.block_bytes), from);
        // The topic's segments may have been larger when the file was last used.
        let written = written.and_then(|()| match file.metadata()?.len() > self.capacity_bytes {
            true => file.set_len(self.capacity_bytes),
            false => Ok(()),
        });
        match written {
            Err(error) if space::is_full(&error) => return Ok(false),
            written => written.map_err(StorageError::io("fill the segment", path))?,
        }
        StorageCounters::global().add(Counter::ZeroFillBytes, rest);
        Ok(true)
    }

    /// Frees what a rolled segment has beyond its last batch. Readers such as `kafka-dump-log` take
    /// trailing zeros for damage; direct files keep their last block whole.
    pub(in crate::cluster::storage) fn trim(
        &self,
        file: &File,
        end_position: u64,
    ) -> io::Result<()> {
        file.set_len(self.group_end(end_position))
    }
}

/// Frees the blocks that are reserved beyond the end of `file`.
pub(in crate::cluster::storage) fn release_reservation(file: &File) -> io::Result<()> {
    file.set_len(file.metadata()?.len())
}

/// Zeros in memory that is aligned for O_DIRECT.
pub(in crate::cluster::storage) fn zeros(length: usize, block_bytes: usize) -> Bytes {
    let mut chunk = Chunk::new(length, device::memory_alignment(block_bytes));
    chunk.pad_to(length);
    chunk.view(0..length)
}
