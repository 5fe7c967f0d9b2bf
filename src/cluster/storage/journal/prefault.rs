//! Fills the page cache ahead of a busy journal's buffered writes to a new file.
//!
//! Such a write would first allocate and clear its pages, during which the device has nothing to
//! do. Reading fallocated space does that work on another thread, and needs no I/O.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::cluster::storage::background::queue::Job;

/// The bytes of each read. A journal with smaller writes gains too little to pay for the reads.
const PIECE_BYTES: usize = 256 << 10;
/// The number of writes, as large as the last, for which pages are kept ready.
const WRITES_AHEAD: u64 = 4;

pub(super) struct Prefault {
    pub(super) path: PathBuf,
    pub(super) bytes: Range<u64>,
}

/// Returns the bytes to prefault after a write of the bytes `written`, in a file of `limit` bytes
/// that is prefaulted up to `ready`.
pub(super) fn next_range(written: Range<u64>, ready: u64, limit: u64) -> Option<Range<u64>> {
    let length = written.end - written.start;
    let range = ready.max(written.end)..limit.min(written.end + WRITES_AHEAD * length);
    (length >= PIECE_BYTES as u64 && !range.is_empty()).then_some(range)
}

impl Job for Prefault {
    /// Errors are ignored, because the writes do not depend on these reads.
    fn run(self: Arc<Self>) {
        let Ok(file) = File::open(&self.path) else { return };
        let mut piece = vec![0; PIECE_BYTES];
        for position in self.bytes.clone().step_by(PIECE_BYTES) {
            let _ = file.read_at(&mut piece, position);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_writes_prefault_and_no_byte_twice() {
        const MIB: u64 = 1 << 20;
        assert_eq!(next_range(0..4096, 0, 64 * MIB), None);
        assert_eq!(next_range(0..MIB, 0, 64 * MIB), Some(MIB..5 * MIB));
        assert_eq!(next_range(MIB..2 * MIB, 5 * MIB, 64 * MIB), Some(5 * MIB..6 * MIB));
        assert_eq!(next_range(62 * MIB..63 * MIB, 64 * MIB, 64 * MIB), None);
    }
}
