//! Keeps free memory in a virtual machine whose hypervisor would otherwise take it back.
//!
//! With free page reporting, the hypervisor takes back free blocks of 2 MiB or more, and the first
//! write to such a page is slow. A broker that has run for a while does not pay for that, because
//! its page cache has filled the memory and is recycled. A new cluster pays by chance, depending on
//! what was freed before it. Holding one page in every stride of touched memory keeps all its free
//! blocks too small to be reported, and the kernel hands out small blocks first.

use std::fs::File;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};

use super::aftermath::unlimited_free_bytes;
use super::balloon::reports_free_pages;

/// The key under which a result's environment has the bytes that were kept.
pub(crate) const KEY: &str = "warm_memory_bytes";

const STRIDE_BYTES: u64 = 512 << 10;
/// The bytes that stay allocated in each stride. Larger pages keep one whole page.
const HELD_BYTES: u64 = 4096;
/// The largest fraction of the free memory that is touched, so that other processes can still
/// allocate meanwhile.
const FREE_FRACTION_MAX: f64 = 0.75;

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
    /// the hypervisor takes no memory back, if a limit restricts this process's memory, or if the
    /// kernel refuses.
    pub(crate) fn keep(
        wanted_bytes: u64,
        allowed: Duration,
        stop: &AtomicBool,
    ) -> Option<WarmMemory> {
        let free_bytes = unlimited_free_bytes().filter(|_| reports_free_pages())?;
        let bytes = wanted_bytes.min((FREE_FRACTION_MAX * free_bytes as f64) as u64);
        let began = Instant::now();
        let may_continue = || began.elapsed() < allowed && !stop.load(Ordering::Relaxed);
        WarmMemory::touch(bytes, may_continue).ok()
    }

    fn touch(wanted_bytes: u64, mut may_continue: impl FnMut() -> bool) -> io::Result<WarmMemory> {
        let mut held = File::from(memfd_create("ackmark-warm-memory", MemfdFlags::CLOEXEC)?);
        let (stride, mut bytes) = (vec![0; STRIDE_BYTES as usize], 0);
        while bytes + STRIDE_BYTES <= wanted_bytes && may_continue() {
            held.write_all(&stride)?;
            bytes += STRIDE_BYTES;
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

/// Returns whether this process keeps any memory from the hypervisor.
pub(super) fn is_kept() -> bool {
    KEPT.load(Ordering::Relaxed) > 0
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn touched_memory_is_freed_but_for_a_page_of_each_stride() {
        let warm = WarmMemory::touch(8 * STRIDE_BYTES + 1, || true).unwrap();
        let held_bytes = 512 * warm.held.metadata().unwrap().blocks();
        assert_eq!(warm.bytes, 8 * STRIDE_BYTES);
        assert!((8 * HELD_BYTES..=warm.bytes / 8).contains(&held_bytes), "{held_bytes}");
        assert!(is_kept());
    }

    #[test]
    fn touching_ends_when_its_time_is_over() {
        let mut strides = 0..3;
        let warm = WarmMemory::touch(u64::MAX / 2, || strides.next().is_some()).unwrap();
        assert_eq!(warm.bytes, 3 * STRIDE_BYTES);
    }
}
