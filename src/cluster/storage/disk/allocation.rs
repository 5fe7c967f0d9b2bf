//! Manages the disk space of a segment file under each [`Preparation`]: creating, extending and
//! truncating it.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use super::space::{self, Allowance};
use super::{activity, device, reserve};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::format::trailer::{Key, TRAILER_BYTES};
use crate::cluster::storage::memory::aligned::Chunk;
use crate::kafka::types::Preparation;
use crate::runtime::engine::write_back_pace::WriteBackPace;
use crate::runtime::measure::storage::{Counter, StorageCounters};

/// The size in bytes of the pieces in which files are filled and scanned. It is the largest write
/// whose latency is still near that of a small one (spec/io.md section 2, "Group commit").
pub(in crate::cluster::storage) const PIECE_BYTES: usize = 1 << 20;

/// The most bytes that [`SegmentSpec::zero_rest`] writes. It equals two batches of the default
/// maximum size.
const ZEROED_REST_BYTES_MAX: u64 = 2 << 20;

/// The length of ext4's largest extent, in bytes.
const EXTENT_BYTES_MAX: u64 = 128 << 20;

/// The settings by which a log's segment files are created, allocated and synced.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct SegmentSpec {
    pub(in crate::cluster::storage) capacity_bytes: u64,
    /// The fewest bytes that fallocate reserves for a segment. More are reserved as the segment is
    /// written.
    pub(in crate::cluster::storage) allocation_bytes_min: u64,
    pub(in crate::cluster::storage) preparation: Preparation,
    /// Whether fallocate leaves the file size unchanged. Where appends are synced it sets the size
    /// instead, so that a sync need not commit a size change.
    pub(in crate::cluster::storage) keeps_size: bool,
    /// Whether a segment is reserved whole, by [`SegmentSpec::reserve_extent`], or not at all. This
    /// suits the page cache, whose appends wait on the event loop for every fallocate of their file.
    pub(in crate::cluster::storage) reserves_whole: bool,
    /// Whether rolls postpone their syncs, as in the `direct` mode. That mode leaves its appends in
    /// the device's cache, and any sync would flush all of them and delay new appends.
    pub(in crate::cluster::storage) defers_syncs: bool,
    /// Whether a prepared file's name is synced before the file takes appends. On a busy disk that
    /// sync takes longer than writing half a segment, so logs with unsynced appends skip it.
    pub(in crate::cluster::storage) syncs_prepared_name: bool,
    /// When write-back is started, if it follows the appends closely so that the sync at a roll has
    /// little left to do.
    pub(in crate::cluster::storage) write_back_pace: Option<WriteBackPace>,
    /// The key of the trailers, which end each commit group and tell it from stale data in a reused
    /// file. It is set if the log recycles expired segments, which only a shard's logs do.
    pub(in crate::cluster::storage) trailer_key: Option<Key>,
    pub(in crate::cluster::storage) direct: bool,
    pub(in crate::cluster::storage) block_bytes: usize,
}

impl SegmentSpec {
    pub(in crate::cluster::storage) fn recycles(&self) -> bool {
        self.trailer_key.is_some()
    }

    /// Returns the byte position after the trailer and padding of a commit group (appends that are
    /// written together) whose batches end at `batches_end`.
    pub(in crate::cluster::storage) fn group_end(&self, batches_end: u64) -> u64 {
        let trailer_bytes = if self.recycles() && batches_end > 0 { TRAILER_BYTES } else { 0 };
        device::align_up(batches_end + trailer_bytes as u64, self.block_bytes)
    }

    /// Returns whether a segment has space for a batch at `position`.
    pub(in crate::cluster::storage) fn fits(&self, position: u64, batch_bytes: usize) -> bool {
        self.group_end(position + batch_bytes as u64) <= self.capacity_bytes
    }

    /// Returns the bytes to allocate for a segment that is expected to take `wanted_bytes`.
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

    /// Preallocates the first `bytes` of `file`, unless the log reserves only whole segments. It is
    /// no error if the file system lacks fallocate or is nearly full, since the appends may still
    /// succeed.
    pub(in crate::cluster::storage) fn allocate(&self, file: &File, bytes: u64) -> io::Result<()> {
        if bytes == 0 || self.reserves_whole || !space::may_reserve(file, bytes) {
            return Ok(());
        }
        // Zero-fill keeps the size too, so that the file's size shows how far the fill got.
        let flags = match self.keeps_size || self.preparation == Preparation::ZeroFill {
            true => FallocateFlags::KEEP_SIZE,
            false => FallocateFlags::empty(),
        };
        match rustix::fs::fallocate(file, flags, 0, bytes) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSPC | Errno::DQUOT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Preallocates a segment that is expected to take `wanted_bytes` in one piece, if the disk can
    /// spare the space. A synced log takes at most `EXTENT_BYTES_MAX`, and a quiet log in the page
    /// cache takes nothing. Returns the claim on that space, or `None` if nothing was preallocated.
    /// The file keeps its size, so recovery has no more to scan.
    ///
    /// Each step of a gradual reservation is an extent, and an ext4 inode holds only four. Further
    /// extents need a block of their own, which every sync would have to write too. Write-back
    /// allocates and discards such blocks under a lock, for which a buffered append waits.
    pub(in crate::cluster::storage) fn reserve_extent(
        &self,
        file: &File,
        wanted_bytes: u64,
    ) -> io::Result<Option<Allowance>> {
        let bytes = match self.reserves_whole {
            true if wanted_bytes > PIECE_BYTES as u64 => self.capacity_bytes,
            false if !self.defers_syncs => self.capacity_bytes.min(EXTENT_BYTES_MAX),
            _ => return Ok(None),
        };
        let Some(allowance) = Allowance::take(file, bytes) else { return Ok(None) };
        SegmentSpec { keeps_size: true, reserves_whole: false, ..*self }.allocate(file, bytes)?;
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
                // Sync each piece, because one sync at the end would flood the device with the
                // whole file.
                device::sync_data(file)?;
            }
            StorageCounters::global().add(Counter::ZeroFillBytes, length);
        }
        Ok(())
    }

    /// Durably erases the bytes of the buffered `file` from `position` on. No written byte lies
    /// past `written_end`.
    ///
    /// The block that contains `position` is rewritten with its kept bytes unchanged. A device that
    /// tears a sector could damage them. The next start then ends the log before the damage, and
    /// the replica fetches the records again.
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

    /// Writes zeros from byte `from` to the segment's capacity if the file at `path` is nearly
    /// full, so that it has no unwritten extents when it is recycled. Returns whether it did.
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
        // Shrink the file to the capacity, since the topic's segment size may have been larger when
        // the file was last used.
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

    /// Truncates a rolled segment after its last commit group, because readers such as
    /// `kafka-dump-log` mistake trailing zeros for corruption. Direct files keep their last block
    /// whole.
    pub(in crate::cluster::storage) fn trim(
        &self,
        file: &File,
        end_position: u64,
    ) -> io::Result<()> {
        file.set_len(self.group_end(end_position))
    }
}

/// Durably allocates the first `bytes` of the journal's data file at `path`. If the disk cannot
/// spare them, allocates only the range `margin`, if necessary from the file `disk-reserve`.
pub(in crate::cluster::storage) fn allocate_journal(
    file: &File,
    path: &Path,
    bytes: u64,
    margin: Range<u64>,
) -> io::Result<()> {
    let allocate = |range: Range<u64>| {
        let length = range.end - range.start;
        match rustix::fs::fallocate(file, FallocateFlags::empty(), range.start, length) {
            Ok(()) | Err(Errno::OPNOTSUPP) => Ok(()),
            Err(error) => Err(io::Error::from(error)),
        }
    };
    if !space::may_reserve(file, bytes) || allocate(0..bytes).is_err() {
        reserve::with_space(path, space::is_full, || allocate(margin.clone()))?;
    }
    device::sync_all(file)
}

/// Frees the blocks that are reserved beyond the end of `file`.
pub(in crate::cluster::storage) fn release_reservation(file: &File) -> io::Result<()> {
    file.set_len(file.metadata()?.len())
}

/// Returns `length` zero bytes in memory that is aligned for O_DIRECT.
pub(in crate::cluster::storage) fn zeros(length: usize, block_bytes: usize) -> Bytes {
    let mut chunk = Chunk::new(length, device::memory_alignment(block_bytes));
    chunk.pad_to(length);
    chunk.view(0..length)
}
