//! Keeps free memory in a virtual machine whose hypervisor would otherwise take it back.
//!
//! With free page reporting, the hypervisor takes back free blocks of 2 MiB or more, and the first
//! write to such a page is slow. A broker that has run for a while does not pay for that, because
//! its page cache has filled the memory and is recycled. A new cluster pays by chance, depending on
//! what was freed before it. Holding one page in every stride of touched memory keeps all its free
//! blocks too small to be reported, and the kernel hands out small blocks first.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};
use rustix::process::{Resource, getrlimit};

use super::aftermath::unlimited_free_bytes;
use super::balloon::reports_free_pages;
use super::text;

const STRIDE_BYTES: u64 = 512 << 10;
/// The bytes that stay allocated in each stride. Larger pages keep one whole page.
const HELD_BYTES: u64 = 4096;
/// The bytes that are touched between two looks at the free memory and the time.
const STEP_BYTES: u64 = 32 * STRIDE_BYTES;
/// The fraction of the free memory that stays untouched, so that other processes can still allocate
/// meanwhile.
const FREE_FRACTION_LEFT: f64 = 0.25;

/// The number of [`WarmMemory`] values that exist.
static KEPT: AtomicUsize = AtomicUsize::new(0);

/// Free memory that the hypervisor cannot take back until this value is dropped.
#[derive(Debug)]
pub(crate) struct WarmMemory {
    #[cfg_attr(not(test), expect(dead_code, reason = "closing it frees the held pages"))]
    held: File,
    pub(crate) bytes: u64,
}

impl WarmMemory {
    /// Keeps up to `wanted_bytes`, or as much as can be touched within `allowed`. Returns `None` if
    /// the hypervisor takes no memory back, if a limit may restrict this process's memory, or if
    /// nothing could be kept.
    pub(crate) fn keep(
        wanted_bytes: u64,
        allowed: Duration,
        stop: &AtomicBool,
    ) -> Option<WarmMemory> {
        let free_bytes = unlimited_free_bytes().filter(|_| reports_free_pages())?;
        if may_have_hidden_limit(Path::new("/")) {
            return None;
        }
        // A write beyond the limit on a file's size would end this process with SIGXFSZ.
        let bytes = wanted_bytes.min(getrlimit(Resource::Fsize).current.unwrap_or(u64::MAX));
        let (began, left_bytes) = (Instant::now(), (FREE_FRACTION_LEFT * free_bytes as f64) as u64);
        let may_continue = || {
            began.elapsed() < allowed
                && !stop.load(Ordering::Relaxed)
                && unlimited_free_bytes() > Some(left_bytes + STEP_BYTES)
        };
        WarmMemory::touch(bytes, may_continue).ok().filter(|warm| warm.bytes > 0)
    }

    fn touch(wanted_bytes: u64, mut may_continue: impl FnMut() -> bool) -> io::Result<WarmMemory> {
        let mut held = File::from(memfd_create("ackmark-warm-memory", MemfdFlags::CLOEXEC)?);
        let (step, mut bytes) = (vec![0; STEP_BYTES as usize], 0);
        while bytes + STEP_BYTES <= wanted_bytes && may_continue() {
            held.write_all(&step)?;
            bytes += STEP_BYTES;
        }
        // Nothing is freed before everything is touched, since freed pages would be touched again.
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        for start in (0..bytes).step_by(STRIDE_BYTES as usize) {
            fallocate(&held, hole, start + HELD_BYTES, STRIDE_BYTES - HELD_BYTES)?;
        }
        KEPT.fetch_add(1, Ordering::Relaxed);
        Ok(WarmMemory { held, bytes })
    }
}

impl Drop for WarmMemory {
    fn drop(&mut self) {
        KEPT.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns whether this process may get less memory than the machine has free, for a reason that the
/// visible limits do not show: a control group above its container's, strict overcommit, or a
/// binding to one of several NUMA nodes. `root` is the root of the file system.
fn may_have_hidden_limit(root: &Path) -> bool {
    let exists = |path: &str| root.join(path).exists();
    // Only the topmost control group lacks `cgroup.type`, or has `release_agent` in version 1.
    let sees_all_groups = exists("sys/fs/cgroup/memory/release_agent")
        || exists("sys/fs/cgroup/cgroup.controllers") && !exists("sys/fs/cgroup/cgroup.type");
    let is_strict = text::read(root.join("proc/sys/vm/overcommit_memory")).as_deref() == Some("2");
    !sees_all_groups || is_strict || exists("sys/devices/system/node/node1")
}

/// Returns whether this process keeps any memory from the hypervisor.
pub(super) fn is_kept() -> bool {
    KEPT.load(Ordering::Relaxed) > 0
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::harness::machine::tests::sysfs_tree;

    #[test]
    fn touched_memory_is_freed_but_for_a_page_of_each_stride() {
        let warm = WarmMemory::touch(STEP_BYTES + 1, || true).unwrap();
        let held_bytes = 512 * warm.held.metadata().unwrap().blocks();
        assert_eq!(warm.bytes, STEP_BYTES);
        assert!((32 * HELD_BYTES..=warm.bytes / 8).contains(&held_bytes), "{held_bytes}");
        assert!(is_kept());
    }

    #[test]
    fn touching_ends_when_its_time_is_over() {
        let mut steps = 0..2;
        let warm = WarmMemory::touch(u64::MAX / 2, || steps.next().is_some()).unwrap();
        assert_eq!(warm.bytes, 2 * STEP_BYTES);
    }

    #[test]
    fn only_the_topmost_control_group_of_a_plain_machine_hides_no_limit() {
        let topmost = "sys/fs/cgroup/cgroup.controllers = memory";
        for (files, is_hidden) in [
            (topmost.to_owned(), false),
            ("sys/fs/cgroup/memory/release_agent = none".to_owned(), false),
            (format!("{topmost}\nproc/sys/vm/overcommit_memory = 1"), false),
            (format!("{topmost}\nproc/sys/vm/overcommit_memory = 2"), true),
            (format!("{topmost}\nsys/fs/cgroup/cgroup.type = domain"), true),
            (format!("{topmost}\nsys/devices/system/node/node1/cpulist = 1"), true),
            ("sys/fs/cgroup/memory/tasks = 1".to_owned(), true),
        ] {
            assert_eq!(may_have_hidden_limit(sysfs_tree(&files).path()), is_hidden, "{files}");
        }
    }
}
