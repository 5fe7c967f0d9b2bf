//! Names the work that keeps a directory's disks busy.

use std::fs;
use std::path::{Path, PathBuf};

use super::counters::{Activity, Disks};
use crate::harness::machine::kernel::has_thread;
use crate::harness::machine::text;
use crate::runtime::measure::block_device::stack::{Sysfs, file_name, whole_device};

/// A process is named if its reads and writes are at least this fraction of the disks'. The fraction
/// is small because mirrors and journals multiply a process's writes.
const PROCESS_FRACTION_MIN: f64 = 0.1;
const LAZY_INITIALISATION: &str = "ext4's lazy initialisation of inode tables";

/// Describes the maintenance that sysfs reports for an md array or a btrfs file system on any of
/// `disks`. That need not be the array or the file system that holds the directory.
pub(super) fn maintenance(sysfs: Sysfs<'_>, disks: &Disks) -> Option<String> {
    let arrays = entries(&sysfs.0.join("class/block")).filter_map(|node| {
        let name = file_name(&node);
        let action = raid_action(&node.join("md")).filter(|_| lies_on(sysfs, &name, disks))?;
        let array = if name == disks.name { String::new() } else { format!(" of {name}") };
        let progress = raid_progress(&node.join("md")).unwrap_or_default();
        Some(format!("a RAID {action}{array}{progress}"))
    });
    let pools = entries(&sysfs.0.join("fs/btrfs")).filter_map(|pool| {
        let operation = text::read(pool.join("exclusive_operation"))?;
        let is_running = operation != "none" && !operation.ends_with("paused");
        let mut members = entries(&pool.join("devices"));
        (is_running && members.any(|member| lies_on(sysfs, &file_name(&member), disks)))
            .then(|| format!("a btrfs {operation}"))
    });
    let mut all: Vec<String> = arrays.chain(pools).collect();
    all.sort_unstable();
    (!all.is_empty()).then(|| all.join("; "))
}

fn raid_action(md: &Path) -> Option<String> {
    match text::read(md.join("sync_action"))?.as_str() {
        "idle" | "frozen" => None,
        "recover" => Some("recovery".to_owned()),
        action => Some(action.to_owned()),
    }
}

/// Formats `sync_completed`, which is `DONE / TOTAL` unless the action waits for another array's.
fn raid_progress(md: &Path) -> Option<String> {
    let completed = text::read(md.join("sync_completed"))?;
    let (done, total) = completed.split_once(" / ")?;
    let percent = (100 * done.parse::<u64>().ok()?).checked_div(total.parse().ok()?)?;
    Some(format!(", {percent} % done"))
}

/// Returns whether the kernel may be zeroing the inode tables of a new ext4 file system on `disks`.
/// One thread does that for all file systems, and nothing shows which one it is working on.
pub(super) fn may_be_lazy(sysfs: Sysfs<'_>, disks: &Disks) -> bool {
    let mut mounted = entries(&sysfs.0.join("fs/ext4"));
    mounted.any(|device| lies_on(sysfs, &file_name(&device), disks)) && has_thread("ext4lazyinit")
}

/// Names the likely causes of `activity`. `process` has the name of the process that read and wrote
/// most, and the bytes per second of all processes, on any of the machine's disks.
pub(super) fn probable(
    activity: &Activity,
    process: Option<&(String, f64)>,
    may_be_lazy: bool,
) -> Option<String> {
    let named = process
        .filter(|(_, bytes_per_s)| *bytes_per_s >= PROCESS_FRACTION_MIN * activity.bytes_per_s());
    let is_mostly_written = activity.written_bytes_per_s > activity.read_bytes_per_s;
    let lazy = (may_be_lazy && is_mostly_written).then(|| LAZY_INITIALISATION.to_owned());
    let causes: Vec<String> =
        named.map(|(name, _)| format!("the process `{name}`")).into_iter().chain(lazy).collect();
    (!causes.is_empty()).then(|| format!("probably {}", causes.join(" or ")))
}

/// Returns whether the device or partition `name` uses any of `disks`.
fn lies_on(sysfs: Sysfs<'_>, name: &str, disks: &Disks) -> bool {
    let drives = sysfs.by_name(name).and_then(|node| sysfs.drives(&whole_device(&node).0));
    drives.is_some_and(|drives| disks.nodes.iter().any(|node| drives.contains(node)))
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
