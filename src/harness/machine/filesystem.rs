//! Reads the type, the mount and the free space of a directory's file system, and controls its page
//! cache.

use std::collections::HashSet;
use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::IFlags;
use serde_json::{Value, json};

use super::scratch;
use super::system_calls::{self, DioAlignment};
use super::text;
use crate::runtime::measure::block_device;
pub use crate::runtime::measure::mounts::Mount;
use crate::runtime::measure::mounts::{MOUNTS, mount_of};

/// Facts about a directory's file system; `None` means unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilesystemFacts {
    /// The inspected directory, absolute if it can be resolved.
    pub directory: PathBuf,
    /// The file system's magic number from statfs(2).
    pub magic: Option<u64>,
    /// The name of the file system type, derived from the magic number.
    pub kind: Option<&'static str>,
    /// The kind of storage that backs the files.
    pub storage_class: StorageClass,
    /// The mount, from /proc/thread-self/mountinfo.
    pub mount: Option<Mount>,
    /// The size of the file system, in bytes.
    pub total_bytes: Option<u64>,
    /// The bytes available to an unprivileged user.
    pub free_bytes: Option<u64>,
    /// The number of free inodes.
    pub free_inodes: Option<u64>,
    /// The buffer alignment that `O_DIRECT` needs, in bytes (statx `STATX_DIOALIGN`). It is 0 if
    /// the file system does not support direct I/O.
    pub direct_memory_align_bytes: Option<u32>,
    /// The offset and length alignment that `O_DIRECT` needs, in bytes. It is 0 if the file system
    /// does not support direct I/O.
    pub direct_offset_align_bytes: Option<u32>,
    /// Whether fallocate(2) reserves space here.
    pub preallocation: Option<bool>,
}

/// The kind of storage that backs a file system, inferred from its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageClass {
    /// A local file system on a block device.
    Device,
    /// A file system in memory, such as tmpfs, whose data does not survive a power loss.
    Memory,
    /// An overlay of other file systems, which may themselves be in memory.
    Overlay,
    /// A file system that another host or process serves through a protocol, such as NFS, FUSE or
    /// 9p.
    Remote,
    /// A file system type that ackmark does not know.
    Unknown,
}

/// A directory has less room than a run will need.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{}: {free_bytes} bytes are free, {needed_bytes} are needed: free some space, or choose a \
     directory with more",
    directory.display()
)]
pub struct NotEnoughSpace {
    /// The directory that was checked.
    pub directory: PathBuf,
    /// The bytes available to an unprivileged user.
    pub free_bytes: u64,
    /// The planned bytes, including the margin.
    pub needed_bytes: u64,
}

impl FilesystemFacts {
    /// Whether the file system is copy-on-write for new files in this directory, so that
    /// overwriting a block allocates another one.
    pub(super) fn copies_on_write(&self) -> bool {
        let mut options = self.mount.iter().flat_map(|mount| mount.options.split(','));
        matches!(self.kind, Some("btrfs" | "zfs" | "bcachefs"))
            && !options.any(|option| matches!(option, "nodatacow" | "nocow"))
            && !self.has_attribute(IFlags::NOCOW)
    }

    /// Whether chattr(1) has set `flag` on the directory, whose new files inherit it.
    fn has_attribute(&self, flag: IFlags) -> bool {
        let directory = std::fs::File::open(&self.directory).ok();
        let flags = directory.and_then(|directory| rustix::fs::ioctl_getflags(directory).ok());
        flags.is_some_and(|flags| flags.contains(flag))
    }

    /// Reads the facts about the file system of `directory`. Alignment and preallocation are tested
    /// on a small temporary file there, and stay unknown if that file cannot be created.
    pub fn capture(directory: &Path) -> FilesystemFacts {
        let directory = directory.canonicalize().unwrap_or_else(|_| directory.to_owned());
        let status = system_calls::file_system_status(&directory).ok();
        let magic = status.map(|status| status.magic);
        let (kind, storage_class) =
            magic.map_or((None, StorageClass::Unknown), |magic| match kind_of(magic) {
                Some((name, class)) => (Some(name), class),
                None => (None, StorageClass::Unknown),
            });
        let (alignment, preallocation) = trial_file(&directory).unwrap_or_default();
        let mounts = text::read(MOUNTS).unwrap_or_default();
        FilesystemFacts {
            magic,
            kind,
            storage_class,
            mount: mount_of(&mounts, &directory),
            total_bytes: status.map(|status| status.total_bytes),
            free_bytes: status.map(|status| status.free_bytes),
            free_inodes: status.map(|status| status.free_inodes),
            direct_memory_align_bytes: alignment.map(|alignment| alignment.memory_bytes),
            direct_offset_align_bytes: alignment.map(|alignment| alignment.offset_bytes),
            preallocation,
            directory,
        }
    }

    /// Returns the facts as a JSON object.
    pub fn to_json(&self) -> Value {
        let mount = self.mount.as_ref();
        json!({
            "directory": self.directory.display().to_string(),
            "kind": text::json(self.kind_name()),
            "magic": text::json(self.magic.map(|magic| format!("{magic:#x}"))),
            "storage_class": self.storage_class.name(),
            "mount_point": text::json(mount.map(|mount| mount.mount_point.display().to_string())),
            "mount_source": text::json(mount.map(|mount| mount.source.clone())),
            "mount_options": text::json(mount.map(|mount| mount.options.clone())),
            "total_bytes": text::json(self.total_bytes),
            "free_bytes": text::json(self.free_bytes),
            "free_inodes": text::json(self.free_inodes),
            "direct_memory_align_bytes": text::json(self.direct_memory_align_bytes),
            "direct_offset_align_bytes": text::json(self.direct_offset_align_bytes),
            "preallocation": text::json(self.preallocation),
            "has_journal": text::json(self.has_journal()),
            "has_sync_attribute": self.has_attribute(IFlags::SYNC),
        })
    }

    /// Whether the file system has a journal. Returns `None` unless the file system is XFS or is
    /// mounted by the ext4 driver.
    fn has_journal(&self) -> Option<bool> {
        if self.kind == Some("xfs") {
            return Some(true);
        }
        let (major, minor) = device_number(&self.directory)?;
        let device = block_device::by_number(Path::new("/sys"), major, minor)?;
        let task = Path::new("/sys/fs/ext4").join(device.file_name()?).join("journal_task");
        Some(text::read(task)? != "<none>")
    }

    /// Returns the file system type from the mount table, which distinguishes ext4 from ext2. Falls
    /// back to the name that the magic number gives.
    pub fn kind_name(&self) -> Option<String> {
        let by_mount = self.mount.as_ref().map(|mount| mount.kind.clone());
        by_mount.or_else(|| self.kind.map(str::to_owned))
    }
}

impl StorageClass {
    /// The class's name in reports.
    pub fn name(self) -> &'static str {
        match self {
            StorageClass::Device => "device",
            StorageClass::Memory => "memory",
            StorageClass::Overlay => "overlay",
            StorageClass::Remote => "remote",
            StorageClass::Unknown => "unknown",
        }
    }
}

/// Fails unless `directory` has at least `planned_bytes` plus 10 % free.
///
/// A file system that does not report its free space passes, and a write fails later if space runs
/// out.
pub fn require_free_space(directory: &Path, planned_bytes: u64) -> Result<(), NotEnoughSpace> {
    let needed_bytes = planned_bytes.saturating_add(planned_bytes / 10);
    match system_calls::file_system_status(directory) {
        Ok(status) if status.free_bytes < needed_bytes => Err(NotEnoughSpace {
            directory: directory.to_owned(),
            free_bytes: status.free_bytes,
            needed_bytes,
        }),
        _ => Ok(()),
    }
}

/// Writes back all dirty data of the file system of `directory` and waits for completion, so that
/// earlier writes do not disturb the next measurement.
///
/// # Errors
/// The directory cannot be opened, or its file system failed to write.
pub fn write_back(directory: &Path) -> std::io::Result<()> {
    system_calls::sync_file_system(&std::fs::File::open(directory)?)
}

/// Drops the files below `folder` from the page cache. This is only a hint: dirty pages stay.
///
/// # Errors
/// A file or directory cannot be opened.
pub fn drop_cached(folder: &Path) -> std::io::Result<()> {
    for_each_file(folder, &mut |path| system_calls::drop_page_cache(&std::fs::File::open(path)?))
}

/// Removes the files below `folder` from the page cache, dirty pages included.
pub(crate) fn evict(folder: &Path) -> std::io::Result<()> {
    write_back(folder)?;
    drop_cached(folder)
}

/// Visits the files below `folder`, which a running broker may rename or delete meanwhile. If an
/// entry has vanished, the folder is listed again to find it under its new name.
pub(super) fn for_each_file(
    folder: &Path,
    visit: &mut impl FnMut(&Path) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let mut seen = HashSet::new();
    loop {
        let mut has_changed = false;
        for entry in std::fs::read_dir(folder)? {
            let entry = entry?;
            if !seen.insert(entry.file_name()) {
                continue;
            }
            let visited = match entry.file_type() {
                Ok(kind) if kind.is_dir() => for_each_file(&entry.path(), visit),
                Ok(kind) if kind.is_file() => visit(&entry.path()),
                other => other.map(drop),
            };
            match visited {
                Err(error) if error.kind() == ErrorKind::NotFound => has_changed = true,
                other => other?,
            }
        }
        if !has_changed {
            return Ok(());
        }
    }
}

/// Returns the name and the storage class of the file system type with this statfs(2) magic number
/// (Linux `magic.h`).
pub(super) fn kind_of(magic: u64) -> Option<(&'static str, StorageClass)> {
    use StorageClass::{Device, Memory, Overlay, Remote};
    Some(match magic {
        0x0102_1994 => ("tmpfs", Memory),
        0x8584_58f6 => ("ramfs", Memory),
        0x794c_7630 => ("overlay", Overlay),
        0xef53 => ("ext2/ext3/ext4", Device),
        0x5846_5342 => ("xfs", Device),
        0x9123_683e => ("btrfs", Device),
        0xf2f5_2010 => ("f2fs", Device),
        0xca45_1a4e => ("bcachefs", Device),
        0x2fc1_2fc1 => ("zfs", Device),
        0x6573_5546 => ("fuse", Remote),
        0x0102_1997 => ("9p", Remote),
        0x6969 => ("nfs", Remote),
        0xff53_4d42 => ("cifs", Remote),
        0xfe53_4d42 => ("smb2", Remote),
        0x00c3_6400 => ("ceph", Remote),
        _ => return None,
    })
}

fn trial_file(directory: &Path) -> std::io::Result<(Option<DioAlignment>, Option<bool>)> {
    const TRIAL_BYTES: u64 = 1 << 20;
    let path = scratch::trial_path(directory);
    let file = OpenOptions::new().write(true).create_new(true).open(&path)?;
    std::fs::remove_file(&path)?;
    let alignment = system_calls::dio_alignment(&file)?;
    Ok((alignment, Some(system_calls::reserve(&file, TRIAL_BYTES).is_ok())))
}

/// Returns the major and minor device number of the file system that holds `path`.
pub(super) fn device_number(path: &Path) -> Option<(u32, u32)> {
    let number = std::fs::metadata(path).ok()?.dev();
    Some((libc::major(number), libc::minor(number)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_walk_follows_a_renamed_log_and_passes_over_a_deleted_segment() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("a-0");
        fs::create_dir(&log).unwrap();
        for name in ["0", "1", "2"] {
            fs::write(log.join(name), name).unwrap();
        }
        let mut read = Vec::new();
        for_each_file(folder.path(), &mut |path| {
            if log.exists() {
                fs::rename(&log, folder.path().join("a-0-delete")).unwrap();
            } else if path.ends_with("a-0-delete/1") {
                fs::remove_file(path).unwrap();
            }
            read.push(fs::read_to_string(path)?);
            Ok(())
        })
        .unwrap();
        read.sort();
        assert_eq!(read, ["0", "2"]);
        assert_eq!(drop_cached(&log).unwrap_err().kind(), ErrorKind::NotFound);
    }
}
