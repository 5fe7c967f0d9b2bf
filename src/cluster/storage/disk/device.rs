//! Finds the alignment that O_DIRECT needs in a directory, opens segment files, and syncs files and
//! directories.
//!
//! A direct mode is verified, never assumed: file systems without a device accept O_DIRECT and keep
//! the bytes in memory (spec/io.md finding 8), so the flag alone proves nothing.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{Advice, AtFlags, OFlags, SeekFrom, StatxAttributes, StatxFlags};

use crate::kafka::types::DurabilityMode;
use crate::runtime::engine::passes_page_cache;
use crate::runtime::measure::block_device;

use super::activity;
use super::{space, substitute};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::memory::aligned::MEMORY_ALIGNMENT_BYTES;

/// The physical block size in bytes that is assumed if the device is unknown. Current disks use 4
/// KiB internally.
const PHYSICAL_BLOCK_BYTES_ASSUMED: usize = 4096;

/// The name prefix of the trial files with which O_DIRECT is checked.
pub(in crate::cluster::storage) const TRIAL_PREFIX: &str = "direct-check-";

/// The `statfs` types of in-memory file systems, with the names that messages use for them.
const FILE_SYSTEMS_IN_MEMORY: [(u64, &str); 2] = [(0x0102_1994, "tmpfs"), (0x8584_58f6, "ramfs")];

/// The alignments that O_DIRECT requires in a directory that supports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectIo {
    /// The alignment of file positions and lengths, in bytes.
    pub offset_align: usize,
    /// The alignment of memory addresses, in bytes.
    pub memory_align: usize,
    /// The write unit in bytes that avoids a read-modify-write in the file system and the device.
    /// The unit is the largest of the two alignments, the device's physical block and the file
    /// system's block.
    pub block_bytes: usize,
}

/// Returns the alignment of writes in `directory`, in bytes: 1 in the buffered modes, and
/// [`DirectIo::block_bytes`] in the direct ones.
///
/// # Errors
/// [`StorageError::DirectUnavailable`] if a direct mode cannot reach a device from this directory.
pub(in crate::cluster::storage) fn block_bytes(
    directory: &Path,
    mode: DurabilityMode,
) -> Result<usize, StorageError> {
    if !mode.is_direct() {
        return Ok(1);
    }
    if let Some(disk) = substitute::current() {
        return Ok(disk.block_bytes());
    }
    // The name is unique, because shards may check the same directory at the same time.
    let trial = format!("{TRIAL_PREFIX}{}.tmp", uuid::Uuid::new_v4().simple());
    let direct = direct_io(&directory.join(trial))?;
    direct.map(|direct| direct.block_bytes).map_err(|reason| StorageError::DirectUnavailable {
        directory: directory.to_path_buf(),
        mode,
        reason,
    })
}

/// Returns the unit of buffered writes to recycled files in `directory`, in bytes. The kernel would
/// have to read a block before overwriting a part of it.
pub(in crate::cluster::storage) fn overwrite_block_bytes(directory: &Path) -> usize {
    substitute::current()
        .map_or_else(|| file_system_block_bytes(directory), |disk| disk.block_bytes())
}

/// Returns the bytes of the file at `path` before its first hole or unwritten extent, or 0 if that
/// is unknown.
pub(in crate::cluster::storage) fn written_bytes(path: &Path) -> u64 {
    File::open(path).map_or(0, |file| rustix::fs::seek(file, SeekFrom::Hole(0)).unwrap_or(0))
}

/// Returns the alignments that O_DIRECT requires in the directory of `trial`, or the reason why it
/// reaches no device there.
///
/// The file `trial` is created and removed again. All code that writes with O_DIRECT uses this
/// check. Neither the flag nor a reported alignment proves anything, so it makes a trial write and
/// verifies that the page cache was bypassed.
///
/// # Errors
/// Fails if the trial file cannot be created, inspected or removed, or if the disk is full.
pub fn direct_io(trial: &Path) -> Result<Result<DirectIo, String>, StorageError> {
    // Create the file without O_DIRECT first, so that a full or read-only disk is not blamed on
    // O_DIRECT.
    File::create(trial).map_err(StorageError::io("create a file to check O_DIRECT with", trial))?;
    let checked = check_direct(trial);
    let removed = fs::remove_file(trial);
    let checked = checked?;
    removed.map_err(StorageError::io("remove the file O_DIRECT was checked with", trial))?;
    Ok(checked)
}

/// Opens a segment file for reading and writing; `direct` adds O_DIRECT and verifies it.
pub(in crate::cluster::storage) fn open_segment(
    path: &Path,
    create: bool,
    direct: bool,
) -> Result<File, StorageError> {
    let disk = substitute::current();
    if let Some(disk) = disk.as_ref().filter(|_| create) {
        disk.check_space().map_err(StorageError::io("open the segment", path))?;
    }
    let direct = direct && disk.is_none();
    let flags = if direct { OFlags::DIRECT.bits().cast_signed() } else { 0 };
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create_new(create)
        .custom_flags(flags)
        .open(path)
        .map_err(StorageError::io("open the segment", path))?;
    if direct && !has_direct_flag(&file) {
        let source = io::Error::other("the file system dropped O_DIRECT");
        return Err(StorageError::io("open the segment", path)(source));
    }
    Ok(file)
}

/// Calls fsync(2). Every blocking sync of the storage code goes through this function or
/// [`sync_data`], so that the crash tests' simulated disk sees it.
pub(in crate::cluster::storage) fn sync_all(file: &File) -> io::Result<()> {
    sync(file, File::sync_all)
}

/// Calls fdatasync(2).
pub(in crate::cluster::storage) fn sync_data(file: &File) -> io::Result<()> {
    sync(file, File::sync_data)
}

fn sync(file: &File, call: fn(&File) -> io::Result<()>) -> io::Result<()> {
    #[cfg(test)]
    if crate::cluster::storage::tests::power::intercept_sync(file) {
        return Ok(());
    }
    match substitute::current() {
        Some(disk) => disk.sync(file),
        None => call(file).inspect(|()| activity::count_completion()),
    }
}

/// Starts write-back of a range that was just written, so that the next sync has little left to do.
/// This uses `POSIX_FADV_DONTNEED`, for which Linux drops no page that is still dirty.
pub(in crate::cluster::storage) fn start_writeback(file: &File, position: u64, length: usize) {
    let length = std::num::NonZeroU64::new(length as u64);
    let _ = rustix::fs::fadvise(file, position, length, Advice::DontNeed);
}

/// Asks the kernel to drop the clean cached pages of `file`. This is only a hint.
pub(in crate::cluster::storage) fn drop_clean_pages(file: &File) {
    let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
}

/// Returns the block size of the file system at `path`, in bytes. ext4 and XFS serialise direct
/// writes that are not aligned to it, and io_uring hands them to a kernel worker.
pub(in crate::cluster::storage) fn file_system_block_bytes(path: &Path) -> usize {
    let stated = rustix::fs::statvfs(path).map_or(0, |status| status.f_frsize as usize);
    // Network file systems and ZFS report a preferred transfer size instead of a block size, so
    // ignore implausible values.
    match stated.is_power_of_two() && (512..=64 << 10).contains(&stated) {
        true => stated,
        false => PHYSICAL_BLOCK_BYTES_ASSUMED,
    }
}

/// Makes the names in `directory` durable.
pub(crate) fn sync_directory(directory: &Path) -> Result<(), StorageError> {
    File::open(directory)
        .and_then(|file| sync_all(&file))
        .map_err(StorageError::io("sync the directory", directory))
}

/// Syncs the parent of `directory`, which makes the name of `directory` durable.
pub(in crate::cluster::storage) fn sync_parent(directory: &Path) -> Result<(), StorageError> {
    let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.map_or(Ok(()), sync_directory)
}

fn check_direct(path: &Path) -> Result<Result<DirectIo, String>, StorageError> {
    let file = match open_direct(path) {
        Ok(file) => file,
        Err(error) => return Ok(Err(format!("open with O_DIRECT failed ({error})"))),
    };
    if !has_direct_flag(&file) {
        return Ok(Err("the file system dropped the flag".to_owned()));
    }
    let status = rustix::fs::statx(&file, c"", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN)
        .map_err(|error| StorageError::io("call statx", path)(error.into()))?;
    let is_stated = status.stx_mask & StatxFlags::DIOALIGN.bits() != 0;
    let (offset_align, memory_align) = match is_stated {
        true => (status.stx_dio_offset_align as usize, status.stx_dio_mem_align as usize),
        // Not every file system reports an alignment. The trial write checks the assumed one.
        false => (PHYSICAL_BLOCK_BYTES_ASSUMED, MEMORY_ALIGNMENT_BYTES),
    };
    if offset_align == 0 {
        return Ok(Err("statx states that files here take no direct I/O".to_owned()));
    }
    let alignment = offset_align.max(memory_align);
    if !alignment.is_power_of_two() {
        return Ok(Err(format!("statx states an alignment of {alignment}, not a power of two")));
    }
    let physical = path.parent().and_then(physical_block_bytes);
    let block_bytes = alignment
        .max(crate::cluster::storage::format::scan::PADDING_UNIT_BYTES)
        .max(file_system_block_bytes(path))
        .max(physical.unwrap_or(PHYSICAL_BLOCK_BYTES_ASSUMED));
    // A DAX file has no page cache to bypass, so it needs no trial write.
    if !status.stx_attributes.contains(StatxAttributes::DAX) {
        match passes_page_cache(&file, block_bytes) {
            Ok(true) => {}
            Ok(false) => return Ok(Err(buffered_reason(&file))),
            Err(error) if space::is_full(&error) => {
                return Err(StorageError::io("write the file to check O_DIRECT with", path)(error));
            }
            Err(error) => return Ok(Err(format!("a trial write failed ({error})"))),
        }
    }
    Ok(Ok(DirectIo { offset_align, memory_align, block_bytes }))
}

fn open_direct(path: &Path) -> io::Result<File> {
    let flags = OFlags::DIRECT.bits().cast_signed();
    OpenOptions::new().read(true).write(true).custom_flags(flags).open(path)
}

fn has_direct_flag(file: &File) -> bool {
    rustix::fs::fcntl_getfl(file).is_ok_and(|flags| flags.contains(OFlags::DIRECT))
}

fn buffered_reason(file: &File) -> String {
    let magic = rustix::fs::fstatfs(file).map(|status| status.f_type.cast_unsigned());
    let name = magic.ok().and_then(|magic| {
        FILE_SYSTEMS_IN_MEMORY.iter().find(|(known, _)| *known == magic).map(|(_, name)| *name)
    });
    match name {
        Some(name) => format!("the directory is on {name} with no device behind it"),
        None => "the file system takes O_DIRECT, but a trial write went through the page cache \
                 (btrfs does that for files with data checksums: `chattr +C` on the empty \
                 directory turns them off)"
            .to_owned(),
    }
}

/// Returns the physical block size in bytes of the device under `directory`, if sysfs reports it.
fn physical_block_bytes(directory: &Path) -> Option<usize> {
    let device = fs::metadata(directory).ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let device = block_device::by_number(Path::new("/sys"), major, minor)?;
    // A partition has no queue of its own; its parent's applies.
    ["queue", "../queue"].iter().find_map(|queue| {
        let path = device.join(queue).join("physical_block_size");
        let size: usize = fs::read_to_string(path).ok()?.trim().parse().ok()?;
        size.is_power_of_two().then_some(size)
    })
}

/// Returns the alignment in bytes of memory that is written in units of `block_bytes`.
pub(in crate::cluster::storage) fn memory_alignment(block_bytes: usize) -> usize {
    block_bytes.max(MEMORY_ALIGNMENT_BYTES)
}

/// Rounds `position` up to a multiple of `block_bytes`, which is a power of two.
pub(in crate::cluster::storage) fn align_up(position: u64, block_bytes: usize) -> u64 {
    position.next_multiple_of(block_bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffered_modes_need_no_alignment_anywhere() {
        let directory = tempfile::tempdir().expect("a directory");
        let block = block_bytes(directory.path(), DurabilityMode::Fsync).expect("any directory");
        assert_eq!(block, 1);
    }

    #[test]
    fn memory_file_systems_are_refused_by_name() {
        let Ok(directory) = tempfile::tempdir_in("/dev/shm") else {
            eprintln!("SKIPPED: no /dev/shm here");
            return;
        };
        let error = block_bytes(directory.path(), DurabilityMode::DirectDsync)
            .expect_err("tmpfs has no device");
        let message = error.to_string();
        for part in ["/dev/shm", "direct-dsync", "tmpfs with no device"] {
            assert!(message.contains(part), "{message}");
        }
        let left = std::fs::read_dir(directory.path()).expect("directory").count();
        assert_eq!(left, 0, "the check leaves nothing behind");
    }
}
