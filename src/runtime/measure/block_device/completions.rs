//! Counts the requests that the devices below a directory have completed, for any process.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::stack::{Sysfs, read};
use crate::runtime::measure::mounts::{MOUNTS, mount_of};

/// The zero-based fields of a device's `stat` file that grow when a request completes: reads,
/// writes and discards, each with its sectors, and flushes. Older kernels lack the last three.
const COMPLETION_FIELDS: [usize; 7] = [0, 2, 4, 6, 11, 13, 15];

/// The completion counters of the lowest devices under a file system.
///
/// Whole devices are counted, since another partition's requests can be the reason for a long wait.
/// The md and dm layers above them are not, because some kernels count a request there when it
/// begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CompletionCounters {
    devices: BTreeSet<PathBuf>,
}

impl CompletionCounters {
    /// Finds the devices under `directory`. Returns `None` if there is no block device, as for
    /// tmpfs, NFS and most FUSE file systems.
    pub(crate) fn of(directory: &Path) -> Option<CompletionCounters> {
        let mounts = read(MOUNTS).unwrap_or_default();
        CompletionCounters::find(Sysfs::mounted(), &mounts, directory)
    }

    fn find(sysfs: Sysfs<'_>, mounts: &str, directory: &Path) -> Option<CompletionCounters> {
        let node = device_of(sysfs, mounts, directory)
            .or_else(|| device_of(sysfs, mounts, &upper_directory(mounts, directory)?))?;
        Some(CompletionCounters { devices: sysfs.pool_drives(&sysfs.pool(&node))? })
    }

    /// Returns a number that changes whenever a request completes, or `None` if a device keeps no
    /// statistics. It reads only sysfs, so it does not wait for the devices.
    pub(crate) fn read(&self) -> Option<u64> {
        let counts = self.devices.iter().map(|device| completions(device));
        // Mounting a device reads from it, so a sum of zero means that its driver keeps no counts.
        counts.sum::<Option<u64>>().filter(|sum| *sum > 0)
    }
}

fn completions(device: &Path) -> Option<u64> {
    if read(device.join("queue/iostats")).as_deref() == Some("0") {
        return None;
    }
    let stat = read(device.join("stat"))?;
    let fields = stat.split_whitespace().enumerate();
    let counted = fields.filter(|(index, _)| COMPLETION_FIELDS.contains(index));
    counted.map(|(_, field)| field.parse::<u64>().ok()).sum()
}

/// Returns the sysfs directory of the device that holds `directory`, found by its device number. On
/// btrfs that number is anonymous, so the device that the mount names is used instead.
fn device_of(sysfs: Sysfs<'_>, mounts: &str, directory: &Path) -> Option<PathBuf> {
    let number = fs::metadata(directory).ok()?.dev();
    sysfs
        .by_number(libc::major(number), libc::minor(number))
        .or_else(|| sysfs.by_source(&mount_of(mounts, &directory.canonicalize().ok()?)?.source))
}

/// Returns the upper directory of the overlayfs that `directory` is on, which takes its writes. A
/// container cannot usually see that directory.
fn upper_directory(mounts: &str, directory: &Path) -> Option<PathBuf> {
    let mount = mount_of(mounts, &directory.canonicalize().ok()?)?;
    let upper = mount.options.split(',').find_map(|option| option.strip_prefix("upperdir="));
    upper.map(PathBuf::from).filter(|upper| upper.is_absolute())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use tempfile::TempDir;

    use super::*;

    /// A sysfs tree with two disks, a partition of each, and a mapped device on both partitions.
    fn tree() -> TempDir {
        let tree = tempfile::tempdir().unwrap();
        let class = tree.path().join("class/block");
        fs::create_dir_all(&class).unwrap();
        for (name, reads) in
            [("sda", 1), ("sda/sda1", 10), ("sdb", 100), ("sdb/sdb1", 1000), ("dm-0", 10_000)]
        {
            let node = tree.path().join("devices").join(name);
            fs::create_dir_all(node.join("queue")).unwrap();
            fs::write(node.join("stat"), format!("{reads} 0 0 0 0 0 0 0 0 0 0\n")).unwrap();
            if name.contains('/') {
                fs::write(node.join("partition"), "1").unwrap();
            }
            symlink(&node, class.join(node.file_name().unwrap())).unwrap();
        }
        for member in ["sda1", "sdb1"] {
            fs::create_dir_all(tree.path().join("devices/dm-0/slaves").join(member)).unwrap();
        }
        tree
    }

    /// Returns the count of completed requests below the fake sysfs `tree`, as if its directory
    /// were mounted with the type, source and options in `mount`.
    fn count(tree: &TempDir, mount: &str) -> Option<u64> {
        let root = tree.path().canonicalize().unwrap();
        let mounts = format!(
            "1 0 0:1 / {0} rw - {mount}\n2 0 0:2 / {0}/class rw - ext4 /dev/sdb1 rw",
            root.display()
        );
        CompletionCounters::find(Sysfs(&root), &mounts, &root)?.read()
    }

    #[test]
    fn the_whole_devices_at_the_bottom_of_a_stack_are_counted() {
        let tree = tree();
        assert_eq!(count(&tree, "xfs /dev/sda1 rw"), Some(1));
        assert_eq!(count(&tree, "xfs /dev/dm-0 rw"), Some(101));
        for member in ["sda1", "sdb1"] {
            fs::create_dir_all(tree.path().join("fs/btrfs/uuid/devices").join(member)).unwrap();
        }
        assert_eq!(count(&tree, "btrfs /dev/sda1 rw"), Some(101));
    }

    #[test]
    fn an_overlay_is_counted_only_if_its_upper_directory_is_visible() {
        let tree = tree();
        let upper = tree.path().join("class");
        let mount = format!("overlay overlay rw,lowerdir=/a,upperdir={}", upper.display());
        assert_eq!(count(&tree, &mount), Some(100));
        assert_eq!(count(&tree, &format!("{mount}/absent")), None);
    }

    #[test]
    fn file_systems_without_a_device_and_devices_without_statistics_have_no_count() {
        let tree = tree();
        for mount in ["tmpfs tmpfs rw", "fuse /dev/fuse rw", "nfs4 host:/export rw"] {
            assert_eq!(count(&tree, mount), None, "{mount}");
        }
        fs::write(tree.path().join("devices/sdb/queue/iostats"), "0\n").unwrap();
        assert_eq!(count(&tree, "xfs /dev/dm-0 rw"), None);
        fs::write(tree.path().join("devices/sda/stat"), "0 0 0 0 0 0 0 0 0 0 0\n").unwrap();
        assert_eq!(count(&tree, "xfs /dev/sda1 rw"), None);
    }

    #[test]
    fn requests_that_are_only_queued_merged_or_in_flight_do_not_count() {
        let tree = tree();
        let stat = "1 900 2 900 4 900 8 900 900 900 900 16 900 32 900 64 900\n";
        fs::write(tree.path().join("devices/sda/stat"), stat).unwrap();
        assert_eq!(count(&tree, "xfs /dev/sda rw"), Some(127));
    }
}
