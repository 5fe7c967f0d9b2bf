//! Names the work that keeps a directory's disks busy.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::counters::{Activity, Disks};
use crate::harness::machine::kernel::has_thread;
use crate::harness::machine::samplers::cpu_ticks::TICKS_PER_S;
use crate::harness::machine::text;
use crate::runtime::measure::block_device::stack::{Sysfs, file_name, whole_device};

/// A process is named if its reads and writes are at least this fraction of the disks'. The fraction
/// is small because mirrors and journals multiply a process's writes.
const PROCESS_FRACTION_MIN: f64 = 0.1;
const LAZY_INITIALISATION: &str = "ext4's lazy initialisation of inode tables";
/// ext4 begins its lazy initialisation at a random time up to five seconds after the mount. One more
/// second allows for the block bitmaps, which it reads first.
const LAZY_START_MAX: Duration = Duration::from_secs(6);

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
    !ext4_on(sysfs, disks).is_empty() && has_thread("ext4lazyinit")
}

/// Returns whether an ext4 file system on `disks` was mounted so recently that its lazy
/// initialisation may not have begun. The thread of its journal is as old as the mount.
pub(super) fn is_newly_mounted(sysfs: Sysfs<'_>, procfs: &Path, disks: &Disks) -> bool {
    let age_s = |file_system: &PathBuf| {
        let thread = text::read(file_system.join("journal_task"))?;
        let stat = text::read(procfs.join(thread).join("stat"))?;
        // The start time is the twentieth field after the thread's name.
        let started: f64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
        let uptime = text::read(procfs.join("uptime"))?;
        Some(uptime.split_whitespace().next()?.parse::<f64>().ok()? - started / TICKS_PER_S)
    };
    ext4_on(sysfs, disks).iter().filter_map(age_s).any(|age_s| age_s < LAZY_START_MAX.as_secs_f64())
}

/// Returns the directory in sysfs of each mounted ext4 file system on `disks`.
fn ext4_on(sysfs: Sysfs<'_>, disks: &Disks) -> Vec<PathBuf> {
    let mounted = entries(&sysfs.0.join("fs/ext4"));
    mounted.filter(|device| lies_on(sysfs, &file_name(device), disks)).collect()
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
