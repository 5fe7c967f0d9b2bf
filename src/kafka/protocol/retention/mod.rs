//! Retention: which segments of a log may be deleted, and when to check.
//!
//! As in Kafka, each replica deletes whole segments, oldest first, and only committed ones. Unlike
//! in Kafka, no periodic check visits every log: a log is checked when it has grown or a segment is
//! due to expire.

mod triggers;

use std::time::Duration;

use super::metadata::log_policy::LogPolicy;
use crate::kafka::types::{MonotonicTime, Offset};

/// The longest that a retention check is put off once a log's committed offset has advanced, and
/// the shortest timer for an expiring segment. A log is also checked after each roll.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The longest interval between checks of a log whose segments will expire, since the wall clock
/// may be changed.
const INTERVAL_MAX: Duration = Duration::from_secs(300);

/// One segment of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub(crate) end_offset: Offset,
    pub(crate) bytes: u64,
    pub(crate) largest_timestamp_ms: i64,
}

impl Segment {
    /// Returns the milliseconds until the segment is older than `limit_ms`, or 0 if it already is.
    /// `wall_ms` is the current Unix time.
    fn expires_in_ms(&self, limit_ms: u64, wall_ms: i64) -> u64 {
        let last_ms = self.largest_timestamp_ms.saturating_add_unsigned(limit_ms);
        u64::try_from(last_ms.saturating_sub(wall_ms)).map_or(0, |left| left + 1)
    }
}

/// Returns the end of the leading segments that are older than `limit_ms`, if there are any.
pub(crate) fn end_of_older(segments: &[Segment], limit_ms: u64, wall_ms: i64) -> Option<Offset> {
    let older = segments.iter().take_while(|segment| segment.expires_in_ms(limit_ms, wall_ms) == 0);
    older.last().map(|segment| segment.end_offset)
}

/// The offsets of a log that retention depends on: how far it is committed, and where its active
/// segment starts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// The lower of high watermark and durable offset.
    pub(crate) committed: Offset,
    pub(crate) active_segment_start: Offset,
}

/// The result of a retention check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decision {
    /// The new log start offset.
    pub(crate) delete_before: Option<Offset>,
    /// Whether to roll the active segment, because it is older than `segment.ms`.
    pub(crate) rolls: bool,
}

/// The retention policy of one log, and when to check it next.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schedule {
    policy: LogPolicy,
    check_at: Option<MonotonicTime>,
    /// The log's progress at the last call of `observe`.
    seen: Option<Progress>,
    /// The end offset of the oldest rolled segment that is not yet fully committed. A retention
    /// check is due as soon as the committed offset reaches it.
    sealed: Option<Offset>,
    /// When the active segment's first record was seen to be committed.
    active_since: Option<MonotonicTime>,
}

impl Schedule {
    pub(crate) fn policy(&self) -> &LogPolicy {
        &self.policy
    }

    /// Sets the policy. If it has a limit, a check is due at once.
    pub(crate) fn set_policy(&mut self, now: MonotonicTime, policy: LogPolicy) {
        self.policy = policy;
        self.check_at = self.has_limits().then_some(now);
    }

    /// Returns whether the policy limits retention time, retention size or segment age. Without a
    /// limit, no check is ever due.
    pub(crate) fn has_limits(&self) -> bool {
        let LogPolicy { retention_ms, retention_bytes, segment_ms, .. } = self.policy;
        retention_ms.or(retention_bytes).or(segment_ms).is_some()
    }

    pub(crate) fn deadline(&self) -> Option<MonotonicTime> {
        self.check_at
    }

    /// Notes the log's progress, and returns whether a check is due. On the hot path: constant time.
    pub(crate) fn observe(&mut self, now: MonotonicTime, progress: Progress) -> bool {
        let Progress { committed, active_segment_start: active } = progress;
        let before = self.seen.replace(progress).unwrap_or(progress);
        if before.active_segment_start != active {
            self.sealed = Some(self.sealed.map_or(active, |sealed| sealed.min(active)));
            self.active_since = None;
        }
        if committed > active {
            self.active_since.get_or_insert(now);
        }
        if before.committed != committed {
            let soon = now.plus(INTERVAL_MIN);
            self.check_at = Some(self.check_at.map_or(soon, |at| at.min(soon)));
        }
        self.sealed.is_some_and(|end| end <= committed) || self.check_at.is_some_and(|at| at <= now)
    }

    /// Decides what to delete and whether to roll, for the log as last observed, and schedules the
    /// next check. `segments` lists the segments with records above the log start offset.
    pub(crate) fn check(
        &mut self,
        now: MonotonicTime,
        wall_ms: i64,
        segments: &[Segment],
    ) -> Decision {
        let Some(Progress { committed, active_segment_start }) = self.seen else {
            return Decision::default();
        };
        let LogPolicy { retention_ms, retention_bytes, segment_ms, .. } = self.policy;
        let count = segments.partition_point(|segment| segment.end_offset <= committed);
        self.sealed = segments
            .get(count)
            .map(|segment| segment.end_offset)
            .filter(|end| *end <= active_segment_start);

        let mut left: u64 = segments.iter().map(|segment| segment.bytes).sum();
        let (mut delete_before, mut expires_in_ms) = (None, None);
        for segment in &segments[..count] {
            left -= segment.bytes;
            let in_ms = retention_ms.map(|limit| segment.expires_in_ms(limit, wall_ms));
            if retention_bytes.is_none_or(|limit| left < limit) && in_ms != Some(0) {
                expires_in_ms = in_ms;
                break;
            }
            delete_before = Some(segment.end_offset);
        }
        let wait = |ms| Duration::from_millis(ms).clamp(INTERVAL_MIN, INTERVAL_MAX);
        self.check_at = expires_in_ms.map(|ms| now.plus(wait(ms)));
        // `segment.ms` needs no timer of its own, because a segment's age matters only while it
        // grows.
        let age = self.active_since.map(|since| now.since(since));
        let rolls = age.zip(segment_ms).is_some_and(|(age, ms)| age >= Duration::from_millis(ms));
        Decision { delete_before, rolls }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: MonotonicTime = MonotonicTime(1);

    /// Builds segments of ten records and 100 bytes each.
    fn segments(timestamps_ms: &[i64]) -> Vec<Segment> {
        let segment = |(number, &largest_timestamp_ms): (i64, &i64)| Segment {
            end_offset: Offset(10 * number),
            bytes: 100,
            largest_timestamp_ms,
        };
        (1..).zip(timestamps_ms).map(segment).collect()
    }

    fn progress(committed: i64, active: i64) -> Progress {
        Progress { committed: Offset(committed), active_segment_start: Offset(active) }
    }

    fn schedule(retention_bytes: Option<u64>, retention_ms: Option<u64>) -> Schedule {
        let mut schedule = Schedule::default();
        schedule.set_policy(NOW, LogPolicy { retention_bytes, retention_ms, ..Default::default() });
        schedule
    }

    #[test]
    fn committed_segments_go_oldest_first_by_size_then_by_age() {
        let log = segments(&[100, 900, 300, 950]);
        for (bytes, ms, committed, start) in [
            (Some(301), None, 40, None),
            (Some(300), None, 40, Some(10)),
            (Some(1), None, 40, Some(30)),
            (Some(0), None, 40, Some(40)),
            (Some(0), Some(0), 19, Some(10)),
            (None, Some(900), 40, None),
            (None, Some(899), 40, Some(10)),
            (None, Some(500), 40, Some(10)),
            (Some(200), Some(500), 40, Some(30)),
            (None, Some(0), 40, Some(40)),
            (None, Some(u64::MAX), 40, None),
        ] {
            let mut schedule = schedule(bytes, ms);
            assert!(schedule.observe(NOW, progress(committed, 30)));
            let found = schedule.check(NOW, 1_000, &log).delete_before;
            assert_eq!(found, start.map(Offset), "{bytes:?} {ms:?} {committed}");
        }
        assert_eq!(end_of_older(&log, 500, 1_000), Some(Offset(10)));
    }

    #[test]
    fn a_roll_is_checked_once_it_is_committed_and_an_idle_log_never() {
        let (mut schedule, log) = (schedule(Some(100), None), segments(&[0; 3]));
        schedule.observe(NOW, progress(0, 0));
        schedule.check(NOW, 0, &[]);
        assert!(!schedule.observe(NOW, progress(5, 10)));
        for end in [10, 20] {
            assert!(!schedule.observe(NOW, progress(end - 1, 20)));
            assert_eq!(schedule.deadline(), Some(NOW.plus(INTERVAL_MIN)));
            assert!(schedule.observe(NOW, progress(end, 20)));
            assert_eq!(schedule.check(NOW, 0, &log).delete_before, Some(Offset(end)));
        }
        assert!(!schedule.observe(NOW, progress(20, 20)));
        assert_eq!(schedule.deadline(), None);
    }

    #[test]
    fn an_idle_log_is_checked_when_its_oldest_segment_expires() {
        for (retention_ms, wait) in [(9_999, Duration::from_secs(10)), (1 << 40, INTERVAL_MAX)] {
            let mut schedule = schedule(None, Some(retention_ms));
            schedule.observe(NOW, progress(10, 0));
            schedule.check(NOW, 0, &segments(&[0]));
            assert_eq!(schedule.deadline(), Some(NOW.plus(wait)));
        }
    }

    #[test]
    fn a_growing_segment_rolls_after_segment_ms() {
        let mut schedule = Schedule::default();
        schedule.set_policy(NOW, LogPolicy { segment_ms: Some(2_000), ..Default::default() });
        let rolls = [(0, 0), (1, 0), (2, 0), (3, 3)].map(|(second, active): (u32, i64)| {
            let now = NOW.plus(second * INTERVAL_MIN);
            schedule.observe(now, progress(i64::from(second) + 1, active));
            schedule.check(now, 0, &segments(&[0])).rolls
        });
        assert_eq!(rolls, [false, false, true, false]);
    }
}
