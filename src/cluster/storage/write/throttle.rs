//! Slows the writes of a page-cache log that outruns its disk, so that it does not stall for a
//! whole segment at the limit on queued seals. A seal is the background task that syncs and indexes
//! a rolled segment, and the headroom is the number of segments that may still be written before
//! that limit.
//!
//! Near that limit a pause follows each write. The resulting write rate is the disk's rate,
//! estimated from the duration of seals, times a factor that falls with the headroom. The backlog
//! settles where the factor is one. A seal that is overdue lowers the rate while it runs, so that
//! the headroom lasts.

use std::time::Duration;

use crate::kafka::types::MonotonicTime;

/// In the moving average of the time to seal (sync and index) a rolled segment, the latest time has
/// a weight of one over this. A seal that takes five times the usual time then only halves the
/// write rate of the next segment.
const SEALS_AVERAGED: u32 = 4;

/// Writes are slowed once the headroom (the segments that may be written before the log stalls)
/// falls below this fraction of its maximum, so that a short burst is not. Linux likewise begins to
/// throttle a writer halfway between its two limits on dirty pages.
const SLOW_BELOW_HEADROOM: f64 = 0.5;
/// Writes stop being slowed once the headroom (the segments that may be written before the log
/// stalls) is back at this fraction of its maximum. While writes are slowed, the headroom settles
/// at half of this fraction, or at one segment if that is more.
///
/// The value was fitted to nine logs at maximum throughput on a virtual disk, whose slowest
/// acknowledgement took three times as long with 0.5. Rerun `scripts/bench_stream.py --only max
/// --modes page-cache` after a change.
const RELEASE_AT_HEADROOM: f64 = 0.9;

/// How far a log's writes are ahead of the background syncs of its rolled segments.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct Backlog {
    pub(in crate::cluster::storage) segment_bytes: u64,
    /// The number of segments that may still be written before the log has to stall.
    pub(in crate::cluster::storage) headroom: f64,
    /// The value of `headroom` just after a roll, when one rolled segment waits for its sync.
    pub(in crate::cluster::storage) headroom_max: f64,
}

#[derive(Debug, Default)]
pub(in crate::cluster::storage) struct Throttle {
    /// The time at which the oldest queued seal (the sync and indexing of a rolled segment) reached
    /// the front of the queue.
    sealing_since: Option<MonotonicTime>,
    /// The number of rolled segments that had been synced and indexed at the last observation.
    finished: u64,
    mean_seal: Option<Duration>,
    is_slowing: bool,
    /// The end of the pause after the last write.
    pub(in crate::cluster::storage) resumes_at: Option<MonotonicTime>,
}

impl Throttle {
    /// Returns whether no rolled segment was waiting to be synced at the last observation.
    pub(in crate::cluster::storage) fn is_idle(&self) -> bool {
        self.sealing_since.is_none()
    }

    /// Updates the throttle with the numbers of `queued` and `finished` seals (syncs of rolled
    /// segments) at `now`. A newly finished seal ends the pause in writes early.
    pub(in crate::cluster::storage) fn observe(
        &mut self,
        now: MonotonicTime,
        queued: usize,
        finished: u64,
    ) {
        let count = finished - std::mem::replace(&mut self.finished, finished);
        if let Some(since) = self.sealing_since.take_if(|_| count > 0) {
            let latest = now.since(since) / count as u32;
            let earlier = self.mean_seal.unwrap_or(latest);
            self.mean_seal = Some((earlier * (SEALS_AVERAGED - 1) + latest) / SEALS_AVERAGED);
        }
        self.resumes_at.take_if(|at| *at <= now || count > 0);
        if queued > 0 {
            self.sealing_since.get_or_insert(now);
        } else {
            self.is_slowing = false;
        }
    }

    /// Records a write of `bytes`, and starts a pause after it if too many rolled segments wait for
    /// their sync.
    pub(in crate::cluster::storage) fn wrote(
        &mut self,
        now: MonotonicTime,
        bytes: usize,
        backlog: Backlog,
    ) {
        let Backlog { segment_bytes, headroom, headroom_max } = backlog;
        let threshold = if self.is_slowing { RELEASE_AT_HEADROOM } else { SLOW_BELOW_HEADROOM };
        self.is_slowing = headroom < threshold * headroom_max;
        let Some(since) = self.sealing_since.filter(|_| self.is_slowing) else { return };
        let seal = now.since(since).max(self.mean_seal.unwrap_or_default());
        // The room for further segments is freed one whole segment at a time, so that room cannot
        // settle at less than one segment.
        let factor = headroom.max(0.0) / (RELEASE_AT_HEADROOM * headroom_max / 2.0).max(1.0);
        let pause = seal.mul_f64((bytes as f64 / segment_bytes as f64 / factor).min(1.0));
        self.resumes_at = (!pause.is_zero()).then(|| now.plus(pause));
    }
}
