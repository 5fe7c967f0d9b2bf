//! Keeps transparent huge pages out of this process's heap.
//!
//! The allocator requests huge pages, and the first touch of one stalls the thread while 2 MiB are
//! zeroed. That takes 4 ms on a virtual machine whose host has not backed the memory yet.
//! `PR_SET_THP_DISABLE` cannot be used instead, because brokers started afterwards would inherit
//! it.

use std::ops::Range;

/// The size in bytes from which an anonymous mapping counts as one of the allocator's arenas.
/// Smaller mappings are stacks and buffers.
const ARENA_BYTES_MIN: usize = 32 << 20;

/// Advises the kernel to use only small pages from now on in the allocator's arenas that are mapped
/// so far. Failures are ignored, since any resulting stall is reported as lateness of the load
/// generator (schedule lag).
pub(crate) fn avoid_huge_pages() {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    for range in maps.lines().filter_map(arena) {
        // SAFETY: this advice changes neither contents nor access; an unmapped range is an error.
        unsafe { libc::madvise(range.start as *mut _, range.len(), libc::MADV_NOHUGEPAGE) };
    }
}

/// The addresses in a line of `/proc/self/maps`, if it is a large anonymous mapping.
fn arena(line: &str) -> Option<Range<usize>> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [addresses, "rw-p", _, _, "0", ..] = fields[..] else { return None };
    let (start, end) = addresses.split_once('-')?;
    let range = usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?;
    (range.len() >= ARENA_BYTES_MIN).then_some(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_anonymous_mappings_are_arenas() {
        let named = "1000-40001000 rw-p 00000000 00:00 0    [anon:mimalloc]";
        assert_eq!(arena(named), Some(0x1000..0x4000_1000));
        assert_eq!(arena("1000-40001000 rw-p 00000000 fe:00 17 /data/file"), None);
        assert_eq!(arena("1000-201000 rw-p 00000000 00:00 0"), None);
    }
}
