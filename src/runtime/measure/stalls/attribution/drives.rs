//! Finds out why I/O was slow, once it is known that a record waited for it.
//!
//! A disk that was working hard is not slow: the cause is then whoever gave it the work. `make
//! stall-check` tests the fitted thresholds.

use super::Suspect;
use crate::runtime::measure::stalls::cause::Cause;
use crate::runtime::measure::stalls::sample::{Drives, Process};
use crate::runtime::measure::stalls::spans::Spans;

/// The fewest discarded bytes for which a stall is blamed on discards (TRIM). Smaller discards that
/// take long were themselves waiting for a slow disk. The value is fitted to stalls with known
/// causes.
pub(super) const DISCARD_BYTES_MIN: u64 = 32 << 20;
/// The fewest bytes beyond a disk's usual write rate that count as a burst of writes. A disk of 800
/// MB/s writes about this amount during the shortest stall that is sampled.
const BURST_BYTES_MIN: u64 = 8 << 20;
/// The fraction of its best observed speed from which a disk counts as working hard rather than
/// slow, so that a stall is blamed on whoever gave it the work. The value is fitted to stalls with
/// known causes.
const WORKING_HARD_FRACTION: f64 = 1.0 / 3.0;
/// The fewest bytes that count as real work for a disk when a stall's cause is sought. Less is
/// trivial for any disk, and may be the file system's own metadata. This value and
/// `WORK_REQUESTS_MIN`, the fewest requests that count, are fitted to stalls with known causes.
pub(super) const WORK_BYTES_MIN: u64 = 1 << 20;
const WORK_REQUESTS_MIN: u64 = 32;
/// The mean size in bytes of a disk's requests from which their duration is explained by their
/// size. The value is fitted to stalls with known causes.
const LARGE_REQUEST_BYTES: u64 = 64 << 10;
/// The number of disk requests that a record's wait must have had time for, at the disk's best
/// speed, before the disk's speed in that wait is judged. Given time for four, a working disk
/// completes more than a third of them.
const REQUESTS_TO_JUDGE: u64 = 4;
/// The shortest wait of a record, in nanoseconds, that has enough samples to show a busy disk. The
/// few samples of a shorter wait may all meet a request by chance, so the disk then counts as slow
/// only if it completed almost nothing. The value is fitted to stalls with known causes.
pub(super) const WELL_SAMPLED_NS: u64 = 50_000_000;
/// The fraction of a control group's write limit, or of the time that a disk can be busy, from
/// which that limit counts as reached. The value is fitted to stalls with known causes.
pub(super) const LIMIT_REACHED_FRACTION: f64 = 0.8;
/// The length of a record's wait, in nanoseconds, from which a disk that mostly wrote the brokers'
/// synced batches is blamed for not sustaining the load. The value is fitted to stalls with known
/// causes.
const OVERLOAD_NS: u64 = 500_000_000;

/// The most copies of a byte that the disks are assumed to write, as a mirror or RAID 6 does.
const COPIES_MAX: u64 = 3;

/// The I/O that the disks completed between two samples.
pub(super) struct Work {
    time_ns: u64,
    bytes: u64,
    requests: u64,
    pub(super) read_bytes: u64,
    pub(super) own_bytes: u64,
    pub(super) other_bytes: u64,
    /// The bytes that the disks wrote beyond `COPIES_MAX` times what was written to the volumes
    /// (such as RAID arrays) on them. They come, for example, from another process that writes to a
    /// mirror's disk outside the mirror, or from the mirror's resync.
    pub(super) stray_bytes: u64,
    /// The bytes that the brokers dirtied in the page cache or wrote with O_DIRECT between the two
    /// samples.
    charged_bytes: u64,
}

impl Work {
    pub(super) fn per_ns(&self, amount: u64) -> f64 {
        amount as f64 / self.time_ns.max(1) as f64
    }
}

impl Suspect<'_> {
    /// Returns the cause of a wait for the disks. Returns `None` if the disks were mostly idle and
    /// no cgroup limit held requests back.
    pub(super) fn drives(&self) -> Option<Cause> {
        let window = self.window;
        let increase = |of: fn(Drives) -> u64| self.increase(&|process| process.drives.map(of));
        let (first, last) = window.core()?;
        let (during, cell) = (self.work(first, last)?, self.work(0, window.all.len() - 1)?);
        // Before Linux 6.10 the kernel does not count a flush among the requests in flight, but it
        // adds the flush's time when it ends.
        let flush_ns = increase(|drives| drives.flush_ns).0.min(window.length_ns);
        let is_flushing = window.is_most(flush_ns);
        let own_per_ns = during.per_ns(during.own_bytes).max(cell.per_ns(cell.own_bytes));
        if self.mostly(&|process| is_limited(process, own_per_ns, is_flushing)) {
            return Some(Cause::DiskLimit);
        }
        let is_busy = |process: &Process| process.drives.is_some_and(|drives| drives.in_flight > 0);
        let busy_ns = self.time(&is_busy).max(flush_ns);
        if !window.is_most(busy_ns) {
            return None;
        }
        // The run's usual discard time is deducted from the time, but its usual discarded bytes are
        // not deducted from the bytes, because discards of free space are huge and take no time.
        let (discard_ns, usual_ns) = increase(|drives| drives.discard_ns);
        if window.is_most(discard_ns.saturating_sub(usual_ns))
            && increase(|drives| drives.discarded_bytes).0 >= DISCARD_BYTES_MIN
        {
            return Some(Cause::Discard);
        }
        // Look at the work from before the wait too: a disk's cache absorbs a burst at once, and
        // the flush that follows pays for it.
        let began_ns = self.own_flush_began().filter(|_| is_flushing).unwrap_or(u64::MAX);
        let lead = self.work(window.last_before(began_ns.min(window.wait.start)), last)?;
        let usual_bytes = cell.per_ns(cell.bytes) * (lead.time_ns + window.length_ns) as f64;
        let after = (window.last_before(window.wait.end) + 1).min(window.all.len() - 1);
        let around = self.work(window.last_before(window.wait.start), after)?;
        // A volume with a throughput cap serves a light load almost instantly, which overstates its
        // best speed. So a disk also counts as working hard, rather than as slow, if it wrote at
        // least at the run's average rate during the wait.
        let writes_more = during.per_ns(during.bytes) >= cell.per_ns(cell.bytes)
            && self.owner(&during) != Cause::Unknown;
        Some(if self.is_hard(&during) || writes_more {
            self.owner(&during)
        } else if lead.bytes >= usual_bytes as u64 + BURST_BYTES_MIN {
            self.owner(&lead)
        } else if self.is_too_short(&during, &around) {
            self.owner(&around)
        } else if window.is_most(busy_ns.saturating_sub(self.paused_ns()))
            && (window.length_ns >= WELL_SAMPLED_NS || during.requests <= REQUESTS_TO_JUDGE)
        {
            Cause::Device
        } else {
            Cause::Unknown
        })
    }

    pub(super) fn work(&self, from: usize, to: usize) -> Option<Work> {
        let (all, written) = (self.window.all, &self.rules.ledgers[self.index].written);
        let [then, now] = [from, to].map(|at| all[at].processes[self.index].drives);
        let (then, now) = then.zip(now)?;
        let since = |of: fn(&Drives) -> u64| of(&now).saturating_sub(of(&then));
        Some(Work {
            time_ns: all[to].at_ns - all[from].at_ns,
            bytes: since(Drives::bytes),
            requests: since(Drives::requests),
            read_bytes: since(|drives| drives.read_bytes),
            own_bytes: written[to].own - written[from].own,
            other_bytes: written[to].others - written[from].others,
            stray_bytes: since(|drives| drives.written_bytes)
                .saturating_sub(COPIES_MAX * since(|drives| drives.volume_bytes)),
            charged_bytes: since(|drives| drives.charged_bytes.unwrap_or(0)),
        })
    }

    fn is_hard(&self, work: &Work) -> bool {
        let best = &self.rules.ledgers[self.index];
        let reaches = |amount, least, best_per_ns: f64| {
            amount >= least && work.per_ns(amount) >= WORKING_HARD_FRACTION * best_per_ns
        };
        reaches(work.bytes, WORK_BYTES_MIN, best.bytes_per_ns)
            || reaches(work.requests, WORK_REQUESTS_MIN, best.requests_per_ns)
    }

    /// Returns whether a late record's wait is too short to judge the disks' speed, because even at
    /// their best they would have completed only a few requests in it. That happens when requests
    /// are large, since bytes are counted only when a request ends. `during` is the disks' I/O
    /// within the wait, and `around` their I/O from just before it to just after it.
    fn is_too_short(&self, during: &Work, around: &Work) -> bool {
        let request_bytes = around.bytes / around.requests.max(1);
        let most_bytes = self.rules.ledgers[self.index].bytes_per_ns * during.time_ns as f64;
        around.bytes >= WORK_BYTES_MIN / 2
            && request_bytes >= LARGE_REQUEST_BYTES
            && (most_bytes as u64) < REQUESTS_TO_JUDGE * request_bytes.max(WORK_BYTES_MIN)
    }

    /// Returns the nanoseconds of the record's wait in which the whole machine was paused. If
    /// pauses may have been missed, the CPU time that the hypervisor stole beyond the usual is
    /// returned instead, if it is longer.
    fn paused_ns(&self) -> u64 {
        let (window, evidence) = (self.window, self.rules.evidence);
        let is_unsure = evidence.misses_short_pauses || evidence.pauses.is_none();
        let stolen = window.increase(&|sample| sample.stolen_ns).filter(|_| is_unsure);
        window.paused_ns.max(stolen.map_or(0, |(ns, usual_ns)| ns.saturating_sub(usual_ns)))
    }

    /// Names the cause of a stall by who gave the disks at least two thirds of `work`: the brokers
    /// or another writer. Returns `Unknown` if no rule applies. A bare majority would not do,
    /// because some file systems write the brokers' bytes twice.
    pub(super) fn owner(&self, work: &Work) -> Cause {
        let all = work.own_bytes + work.other_bytes + work.read_bytes + work.stray_bytes;
        let prevails = |bytes: u64, least: u64| bytes >= least && 3 * bytes >= 2 * all;
        let is_own = prevails(work.own_bytes, WORK_BYTES_MIN / 2);
        let is_flush = self.own_flush_began().is_some();
        let is_unasked = is_own && !is_flush && self.rules.evidence.is_unsynced;
        Cause::first(&[
            (Cause::Memory, is_unasked && self.has_just_reclaimed()),
            (Cause::OtherWriter, prevails(work.other_bytes, WORK_BYTES_MIN)),
            (Cause::RollFlush, is_own && is_flush),
            (
                Cause::WriteBack,
                is_own && work.own_bytes >= 2 * work.charged_bytes + BURST_BYTES_MIN,
            ),
            (Cause::Device, is_own && self.is_syncing && self.window.length_ns >= OVERLOAD_NS),
        ])
    }

    /// Returns whether the disks had time to spare from the start of the wait on, and nothing else
    /// slowed them down.
    pub(super) fn drives_keep_up(&self) -> bool {
        let all = self.window.all;
        let busy = |index: usize| {
            Some((all.get(index)?.at_ns, all[index].processes[self.index].drives?.busy_ns))
        };
        let both = busy(self.window.last_before(self.window.wait.start)).zip(busy(all.len() - 1));
        let is_saturated = both.is_some_and(|(then, now)| {
            now.1.saturating_sub(then.1) as f64 >= LIMIT_REACHED_FRACTION * (now.0 - then.0) as f64
        });
        !is_saturated
            && !matches!(self.drives(), Some(Cause::OtherWriter | Cause::Discard | Cause::Device))
    }

    /// Returns when the brokers on these disks began to flush segments, if they were flushing for
    /// most of the wait.
    pub(super) fn own_flush_began(&self) -> Option<u64> {
        let (wait, evidence) = (&self.window.wait, self.rules.evidence);
        let sharing = evidence.drive_sharers.get(self.index)?.iter();
        let each = sharing.filter_map(|broker| evidence.flushes.get(broker));
        let flushes: Spans = each.flat_map(|own| own.touching(wait)).cloned().collect();
        let first = flushes.touching(wait).first()?;
        self.window.is_most(flushes.covered_ns(wait)).then_some(first.start)
    }
}

/// Returns whether a control group's I/O limit is holding the process back. The limit delays
/// requests before the disk counts them, so it is the cause if the disk has no write to work on, or
/// if the brokers write nearly as much as it allows.
fn is_limited(process: &Process, own_bytes_per_ns: f64, is_flushing: bool) -> bool {
    process.write_limit.is_some_and(|limit| {
        (limit.writes_in_flight == 0 && !is_flushing)
            || 1e9 * own_bytes_per_ns >= LIMIT_REACHED_FRACTION * limit.bytes_per_s as f64
    })
}
