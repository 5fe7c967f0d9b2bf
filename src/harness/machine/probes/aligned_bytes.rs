//! Page-aligned buffers for the probes' writes.
//!
//! A direct write from scattered 4 KiB pages can be half as fast as one from a huge page, and the
//! kind of page that the heap provides changes while the process runs. Each buffer is therefore a
//! separate mapping that requests huge pages, as a broker's buffers do.

use std::alloc::{Layout, handle_alloc_error};
use std::{ptr, slice};

const HUGE_PAGE_BYTES: usize = 2 << 20;
/// The smallest buffer size, in bytes, for which huge pages are requested. Smaller buffers span too
/// few pages to benefit.
const HUGE_FROM_BYTES: usize = 64 << 10;

/// A buffer that begins on a page boundary.
#[derive(Debug)]
pub(crate) struct AlignedBytes {
    mapping: *mut u8,
    mapped_bytes: usize,
    start: usize,
    length: usize,
}

// SAFETY: an `AlignedBytes` owns its mapping exclusively, as a `Vec` owns its allocation.
unsafe impl Send for AlignedBytes {}

impl AlignedBytes {
    pub(crate) fn zeroed(length: usize) -> AlignedBytes {
        let rounded = length.next_multiple_of(HUGE_PAGE_BYTES);
        let mapped_bytes = rounded + HUGE_PAGE_BYTES;
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: a new anonymous mapping at an address of the kernel's choice aliases nothing.
        let mapping =
            unsafe { libc::mmap(ptr::null_mut(), mapped_bytes, protection, flags, -1, 0) };
        if mapping == libc::MAP_FAILED {
            handle_alloc_error(Layout::array::<u8>(length).unwrap_or(Layout::new::<u8>()));
        }
        let start = mapping.addr().next_multiple_of(HUGE_PAGE_BYTES) - mapping.addr();
        if length >= HUGE_FROM_BYTES {
            // SAFETY: the range is within the mapping, and the advice changes no contents. It fails
            // where the kernel has no huge pages; then the brokers have none either.
            unsafe { libc::madvise(mapping.byte_add(start), rounded, libc::MADV_HUGEPAGE) };
        }
        AlignedBytes { mapping: mapping.cast(), mapped_bytes, start, length }
    }

    /// Returns a buffer filled with a xorshift sequence from `seed`, which a device cannot compress
    /// (spec/measurement.md M35).
    pub(crate) fn random(length: usize, seed: u64) -> AlignedBytes {
        let mut bytes = AlignedBytes::zeroed(length);
        let mut state = seed | 1;
        for word in bytes.as_mut_slice().chunks_mut(8) {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            word.copy_from_slice(&state.to_le_bytes()[..word.len()]);
        }
        bytes
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        // SAFETY: the range is within the mapping, which is initialised and lives as long as `self`.
        unsafe { slice::from_raw_parts(self.mapping.add(self.start), self.length) }
    }

    pub(crate) fn as_mut_slice(&mut self) -> &mut [u8] {
        // SAFETY: as in `as_slice`, and `self` is borrowed exclusively.
        unsafe { slice::from_raw_parts_mut(self.mapping.add(self.start), self.length) }
    }
}

impl Drop for AlignedBytes {
    fn drop(&mut self) {
        // SAFETY: this is the mapping that `zeroed` made, and no borrow of it is left.
        unsafe { libc::munmap(self.mapping.cast(), self.mapped_bytes) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_advised_huge(bytes: &AlignedBytes) -> bool {
        let maps = std::fs::read_to_string("/proc/self/smaps").expect("smaps");
        let holds = |line: &&str| {
            let range = line.split(' ').next().and_then(|range| range.split_once('-'));
            let address = |text| usize::from_str_radix(text, 16).ok();
            let range = range.and_then(|(from, to)| Some(address(from)?..address(to)?));
            range.is_some_and(|range| range.contains(&bytes.as_slice().as_ptr().addr()))
        };
        let mut lines = maps.lines().skip_while(|line| !holds(line));
        lines.find(|line| line.starts_with("VmFlags")).expect("flags").contains(" hg")
    }

    #[test]
    fn a_large_buffer_asks_for_huge_pages_after_the_heap_gave_them_up() {
        crate::runtime::measure::pages::avoid_huge_pages();
        let bytes = AlignedBytes::random((1 << 20) + 3, 7);
        assert!(bytes.as_slice().as_ptr().addr().is_multiple_of(HUGE_PAGE_BYTES));
        let has_huge_pages = std::path::Path::new("/sys/kernel/mm/transparent_hugepage").exists();
        assert_eq!(is_advised_huge(&bytes), has_huge_pages);
    }
}
