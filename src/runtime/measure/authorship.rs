//! Decides whose bytes a drive wrote, for a stall and for a whole repeat alike.
//!
//! The kernel charges a process when it dirties a page, which may be long before the drive writes
//! it. We therefore have a credit of unwritten bytes. Only what the drives write beyond that credit,
//! and beyond the file system's own records, is another process's.

use super::stalls::sample::Drives;

/// Fitted to ext4 and XFS: the most that a file system writes to commit one append.
const COMMIT_BYTES: u64 = 48 << 10;
const PAGE_BYTES: u64 = 4 << 10;

/// Bytes that a drive wrote. Those of unknown origin count for neither side.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Written {
    pub(crate) own: u64,
    pub(crate) others: u64,
}

impl Written {
    /// `witnessed` is what other processes are known to have written to these drives.
    ///
    /// Each commit takes a page of ours and a write. Flushes cannot count them, because a drive
    /// without a volatile cache is sent none.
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
