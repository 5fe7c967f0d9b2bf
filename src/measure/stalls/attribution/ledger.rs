//! Whose bytes a broker's drives wrote, and how much the drives have shown that they can do.
//!
//! The kernel charges a process when it dirties a page, which may be long before the drive writes
//! it. The brokers therefore have a credit of unwritten bytes. Only what the drives write beyond
//! that credit, and beyond the file system's own records, is another process's.

use crate::measure::stalls::sample::{Drives, Sample};

/// Fitted to ext4 and XFS: the most that a file system writes to commit one append.
pub(crate) const COMMIT_BYTES: u64 = 48 << 10;
const PAGE_BYTES: u64 = 4 << 10;
/// Derived: a drive's speed is taken over this much busy time, in which one of 40 MB/s completes
/// several of the largest requests.
const SPEED_OVER_NS: u64 = 250_000_000;

/// The bytes written up to a sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Written {
    pub(super) own: u64,
    pub(super) others: u64,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// One for each sample. Bytes of unknown origin count for neither side.
    pub(super) written: Vec<Written>,
    /// The highest rates of the cell, per nanosecond of busy time.
    pub(super) bytes_per_ns: f64,
    pub(super) requests_per_ns: f64,
}

impl Ledger {
    pub(super) fn new(samples: &[Sample], process: usize) -> Ledger {
        let mut ledger = Ledger::default();
        let (mut total, mut credit, mut last) = (Written::default(), 0, None);
        for sample in samples {
            let drives = sample.processes[process].drives;
            if let Some((now, charged)) = drives.and_then(|now| Some((now, now.charged_bytes?))) {
                let (then, charged_then) = last.unwrap_or((now, 0));
                credit = (credit + charged).saturating_sub(charged_then);
                let bytes = now.volume_bytes.saturating_sub(then.volume_bytes);
                let own = bytes.min(credit);
                let commits = (own / PAGE_BYTES).min(now.writes.saturating_sub(then.writes));
                total.own += own;
                total.others += (bytes - own).saturating_sub(commits * COMMIT_BYTES);
                credit -= own;
                // A large folio is charged whole although only a part of it may be written.
                if now.in_flight == 0 || last.is_none() {
                    credit = credit.min(sample.dirty_bytes.unwrap_or(credit));
                }
                last = Some((now, charged));
            }
            ledger.written.push(total);
        }
        let all = samples.iter().filter_map(|sample| sample.processes[process].drives);
        ledger.find_speeds(&Vec::from_iter(all));
        ledger
    }

    fn find_speeds(&mut self, all: &[Drives]) {
        let Some((mut from, rest)) = all.split_first() else { return };
        for now in rest {
            let busy_ns = now.busy_ns.saturating_sub(from.busy_ns);
            let rate = |of: fn(&Drives) -> u64| {
                of(now).saturating_sub(of(from)) as f64 / busy_ns.max(SPEED_OVER_NS) as f64
            };
            self.bytes_per_ns = self.bytes_per_ns.max(rate(Drives::bytes));
            self.requests_per_ns = self.requests_per_ns.max(rate(Drives::requests));
            if busy_ns >= SPEED_OVER_NS {
                from = now;
            }
        }
    }
}
