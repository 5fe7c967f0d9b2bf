//! Attributes the bytes that a disk wrote to ackmark's processes ("ours") or to others, for a
//! single latency stall or a whole repeat of a benchmark.
//!
//! The kernel charges a process when it dirties a page, which may be long before the disk writes
//! it. The bytes that our processes have dirtied and that are not yet written are therefore a
//! *credit*. What the disks write beyond that credit is attributed to other processes, except for
//! an allowance for the file system's own metadata.

use super::stalls::sample::Drives;

/// The most bytes of metadata that a file system writes to commit one append. The value was fitted
/// to ext4 and XFS.
const COMMIT_BYTES: u64 = 48 << 10;
const PAGE_BYTES: u64 = 4 << 10;

/// The bytes that the disks wrote for our processes and for others. Bytes of unknown origin count
/// for neither.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Written {
    pub(crate) own: u64,
    pub(crate) others: u64,
}

impl Written {
    /// Splits the bytes that the disks wrote between the counter readings `then` and `now` into
    /// those of ackmark's processes and those of others. `credit` is the bytes that ackmark's
    /// processes have dirtied, and `witnessed` is the bytes that other processes are known to have
    /// written to these disks.
    ///
    /// An allowance for file system metadata is made per journal commit. The number of commits is
    /// estimated from the fact that each takes at least one of ackmark's pages and one write
    /// request. Flushes cannot be used to count them, because a disk without a volatile cache is
    /// sent none.
    pub(crate) fn between(then: &Drives, now: &Drives, credit: u64, witnessed: u64) -> Written {
        let bytes = now.volume_bytes.saturating_sub(then.volume_bytes);
        let own = bytes.min(credit);
        let commits = (own / PAGE_BYTES).min(now.writes.saturating_sub(then.writes));
        let rest = bytes - own;
        Written {
            own,
            others: rest.saturating_sub(commits * COMMIT_BYTES).max(witnessed.min(rest)),
        }
    }
}
