//! Counts the disk work of a process's logs, and how often its event loops stalled.

pub(crate) mod stalls;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use self::stalls::StalledRead;
use super::clock;
use crate::kafka::types::{LogLayout, MonotonicTime, Preparation};

/// The most entries in each of three lists: the times of segment rolls, checkpoints and deletions;
/// the logs' waits for a segment or a journal's file; and background flushes. Older entries are
/// dropped, but stay in the counters.
const MARKS_MAX: usize = 1 << 14;
/// The most entries in the list of socket reads that closely followed a stall of their event loop.
/// Older entries are dropped.
const STALLED_READS_MAX: usize = 1 << 16;
/// The shortest background job, in nanoseconds, that is recorded as a flush. Even a disk of 13 GB/s
/// takes this long to flush a segment of 64 MiB.
const FLUSH_MIN_NS: u64 = 5_000_000;

/// The start of the log line with which a broker declares its disk hung. The harness searches the
/// brokers' logs for this text.
pub(crate) const DISK_HUNG: &str = "drive: hung";

macro_rules! counters {
    ($(#[doc = $help:literal] $variant:ident = $name:literal,)*) => {
        /// A count that only grows.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Counter {
            $(#[doc = $help] $variant,)*
        }

        impl Counter {
            pub(crate) const ALL: &[Counter] = &[$(Counter::$variant,)*];

            /// Returns the counter's name in results and metrics.
            pub(crate) fn name(self) -> &'static str {
                [$($name,)*][self as usize]
            }

            /// Returns a description of what the counter counts, without a full stop.
            pub(crate) fn help(self) -> &'static str {
                [$($help,)*][self as usize].trim_matches([' ', '.'])
            }
        }
    };
}

counters! {
    /// Syncs and synced writes of commit groups.
    Syncs = "syncs",
    /// Records in commit groups.
    Records = "records",
    /// Bytes of batches written to segments.
    PayloadBytes = "payload_bytes",
    /// Bytes that align writes to segments with the block.
    PaddingBytes = "padding_bytes",
    /// Bytes written to journals, headers and padding included.
    JournalBytes = "journal_bytes",
    /// Zeros written to prepare segments.
    ZeroFillBytes = "zero_fill_bytes",
    /// Writes of commit groups over written blocks: recycled, zero-filled or reused by a journal.
    Overwrites = "overwrites",
    /// Writes of commit groups that extend a file or fill reserved space.
    AllocatingWrites = "allocating_writes",
    /// Segments rolled.
    Rolls = "rolls",
    /// Journal checkpoints completed.
    Checkpoints = "checkpoints",
    /// Segments deleted by retention.
    Deletions = "deletions",
    /// Segments whose file was not ready, or whose writes were slowed to the drive's rate.
    SegmentWaits = "segment_waits",
    /// Times that appends waited for a journal's next file.
    JournalWaits = "journal_waits",
    /// Bytes of batches that a new leader queued for another upload to the remote WAL.
    RepublishedBytes = "republished_bytes",
    /// Time in which a shard had batches left to republish.
    RepublishNs = "republish_ns",
    /// Event-loop iterations that took 1 ms or longer.
    Stalls = "event_loop_stalls",
    /// Time in event-loop iterations of 1 ms or longer.
    StallNs = "event_loop_stall_ns",
}

/// What a log's writes can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Awaited {
    /// The next segment's file, or the sealing of earlier segments.
    Segment,
    /// A journal's next file.
    Journal,
}

/// A period in which a log held its writes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogWait {
    pub(crate) awaited: Awaited,
    pub(crate) from_ns: u64,
    pub(crate) until_ns: u64,
}

/// A broker's counters as it reports them. Times are on its own clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StorageReport {
    /// The broker's process id. A change shows a restart, which resets the counters.
    pub(crate) process: u32,
    pub(crate) at_ns: u64,
    pub(crate) layout: String,
    pub(crate) preparation: String,
    /// The value of each counter since the process started, by [`Counter::name`].
    pub(crate) counts: BTreeMap<String, u64>,
    /// When the last of [`Counter::AllocatingWrites`] was issued.
    #[serde(default)]
    pub(crate) last_allocation_ns: Option<u64>,
    pub(crate) marks: Vec<(u64, String)>,
    pub(crate) stalled_reads: Vec<StalledRead>,
    #[serde(default)]
    pub(crate) waits: Vec<LogWait>,
    /// The start and end of background jobs, which flush and prepare segments.
    #[serde(default)]
    pub(crate) flushes_ns: Vec<(u64, u64)>,
    /// How often the broker has declared its disk hung since the process started.
    #[serde(default)]
    pub(crate) disk_hangs: u64,
    /// Whether some events of the requested period may have been dropped, because `marks`,
    /// `flushes_ns`, `waits` or `stalled_reads` is at its size limit.
    pub(crate) is_truncated: bool,
}

/// Counters, and when the rare events among them happened.
#[derive(Debug, Default)]
pub(crate) struct StorageCounters {
    counts: [AtomicU64; Counter::ALL.len()],
    last_allocation_ns: AtomicU64,
    disk_hangs: AtomicU64,
    marks: Mutex<VecDeque<(MonotonicTime, Counter)>>,
    stalled_reads: Mutex<VecDeque<StalledRead>>,
    waits: Mutex<VecDeque<LogWait>>,
    flushes_ns: Mutex<VecDeque<(u64, u64)>>,
}

impl StorageCounters {
    /// Returns the counters of this process.
    pub(crate) fn global() -> &'static StorageCounters {
        static GLOBAL: LazyLock<StorageCounters> = LazyLock::new(StorageCounters::default);
        &GLOBAL
    }

    pub(crate) fn add(&self, counter: Counter, amount: u64) {
        self.counts[counter as usize].fetch_add(amount, Ordering::Relaxed);
    }

    /// Counts one write of a group of batches. `overwrites` says whether it goes over blocks that
    /// were written before, rather than allocating new ones.
    #[inline]
    pub(crate) fn count_write(&self, overwrites: bool) {
        if overwrites {
            self.add(Counter::Overwrites, 1);
        } else {
            self.add(Counter::AllocatingWrites, 1);
            self.last_allocation_ns.store(clock::now().0, Ordering::Relaxed);
        }
    }

    /// Counts that the broker has declared its disk hung.
    pub(crate) fn count_disk_hang(&self) {
        self.disk_hangs.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a roll, checkpoint or deletion, and notes its time.
    pub(crate) fn mark(&self, counter: Counter) {
        self.add(counter, 1);
        push_bounded(&self.marks, (clock::now(), counter), MARKS_MAX);
    }

    /// Records that a log waited for `awaited` (a segment, or a journal's file) from `since` until
    /// now.
    pub(crate) fn waited(&self, awaited: Awaited, since: MonotonicTime) {
        let wait = LogWait { awaited, from_ns: since.0, until_ns: clock::now().0 };
        push_bounded(&self.waits, wait, MARKS_MAX);
    }

    /// Runs a background job, and records its start and end if it took at least `FLUSH_MIN_NS`.
    pub(crate) fn time_flush(&self, job: impl FnOnce()) {
        let from_ns = clock::now().0;
        job();
        let until_ns = clock::now().0;
        if until_ns >= from_ns + FLUSH_MIN_NS {
            push_bounded(&self.flushes_ns, (from_ns, until_ns), MARKS_MAX);
        }
    }

    pub(crate) fn get(&self, counter: Counter) -> u64 {
        self.counts[counter as usize].load(Ordering::Relaxed)
    }

    fn add_stalled_read(&self, read: StalledRead) {
        push_bounded(&self.stalled_reads, read, STALLED_READS_MAX);
    }

    /// Returns a report of all storage counters, and of the timed events (such as segment rolls,
    /// waits and flushes) from `since` on.
    pub(crate) fn report(
        &self,
        since: MonotonicTime,
        layout: LogLayout,
        preparation: Preparation,
    ) -> StorageReport {
        let marks = selected(&self.marks, |(at, _)| *at >= since);
        let stalled_reads = selected(&self.stalled_reads, |read| read.read_ns >= since.0);
        let waits = selected(&self.waits, |wait| wait.until_ns >= since.0);
        let flushes_ns = selected(&self.flushes_ns, |(_, until_ns)| *until_ns >= since.0);
        let count = |counter: &Counter| (counter.name().to_owned(), self.get(*counter));
        StorageReport {
            process: std::process::id(),
            at_ns: clock::now().0,
            layout: layout.name().to_owned(),
            preparation: preparation.name().to_owned(),
            counts: Counter::ALL.iter().map(count).collect(),
            last_allocation_ns: Some(self.last_allocation_ns.load(Ordering::Relaxed))
                .filter(|ns| *ns > 0),
            is_truncated: marks.len() == MARKS_MAX
                || flushes_ns.len() == MARKS_MAX
                || waits.len() == MARKS_MAX
                || stalled_reads.len() == STALLED_READS_MAX,
            marks: marks.iter().map(|(at, counter)| (at.0, counter.name().to_owned())).collect(),
            stalled_reads,
            waits,
            flushes_ns,
            disk_hangs: self.disk_hangs.load(Ordering::Relaxed),
        }
    }
}

fn push_bounded<T>(queue: &Mutex<VecDeque<T>>, item: T, limit: usize) {
    let mut queue = queue.lock().unwrap_or_else(PoisonError::into_inner);
    if queue.len() == limit {
        queue.pop_front();
    }
    queue.push_back(item);
}

fn selected<T: Copy>(queue: &Mutex<VecDeque<T>>, is_wanted: impl Fn(&T) -> bool) -> Vec<T> {
    let queue = queue.lock().unwrap_or_else(PoisonError::into_inner);
    queue.iter().copied().filter(is_wanted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_says_that_it_has_dropped_waits() {
        let (counters, start) = (StorageCounters::default(), clock::now());
        let report = || counters.report(start, LogLayout::Segments, Preparation::Fallocate);
        counters.waited(Awaited::Segment, start);
        assert!(!report().is_truncated);
        (0..MARKS_MAX).for_each(|_| counters.waited(Awaited::Segment, start));
        assert!(report().is_truncated);
    }
}
