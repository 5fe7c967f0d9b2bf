//! The retention checks that appends trigger between two scheduled ones.

use std::time::Duration;

use super::{Schedule, Segment};
use crate::kafka::types::{MonotonicTime, Offset};

/// The maximum number of checks of `retention.bytes` while a log grows by one segment.
const CHECKS_PER_SEGMENT_MAX: u64 = 16;

impl Schedule {
    /// Returns whether the active segment is older than `segment.ms`, so that the next batch must
    /// begin a new one. Appending that batch to the old segment would keep the segment's earlier
    /// records from expiring.
    pub(crate) fn must_roll(&self, now: MonotonicTime) -> bool {
        let limit = self.policy.segment_ms.map(Duration::from_millis);
        self.active_since.zip(limit).is_some_and(|(since, limit)| now.since(since) >= limit)
    }

    /// Estimates the log end offset at which `retention.bytes` will allow deleting the oldest
    /// segment, if records keep their mean size. Waiting for the next roll instead would take one
    /// more segment of disk space.
    pub(crate) fn next_check_by_size(&self, segments: &[Segment], start: Offset) -> Option<Offset> {
        let limit = self.policy.retention_bytes?;
        let kept = &segments[segments.partition_point(|segment| segment.end_offset <= start)..];
        let (oldest, end) = (kept.first()?, kept.last()?.end_offset);
        let bytes: u64 = kept.iter().map(|segment| segment.bytes).sum();
        let missing = limit.saturating_sub(bytes - oldest.bytes);
        let missing = missing.max(oldest.bytes / CHECKS_PER_SEGMENT_MAX).max(1);
        let records = u128::from(end.0.abs_diff(start.0)) * u128::from(missing);
        let records = i64::try_from(records.div_ceil(bytes.max(1).into())).ok()?;
        end.0.checked_add(records).map(Offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::protocol::metadata::log_policy::LogPolicy;
    use crate::kafka::protocol::retention::Progress;

    const NOW: MonotonicTime = MonotonicTime(1);

    fn schedule(policy: LogPolicy) -> Schedule {
        let mut schedule = Schedule::default();
        schedule.set_policy(NOW, policy);
        schedule
    }

    #[test]
    fn a_segment_older_than_segment_ms_takes_no_more_batches() {
        let mut schedule = schedule(LogPolicy { segment_ms: Some(2_000), ..Default::default() });
        let after = |ms| NOW.plus(Duration::from_millis(ms));
        assert!(!schedule.must_roll(after(9_000)), "it is empty");
        schedule.observe(NOW, Progress { committed: Offset(1), active_segment_start: Offset(0) });
        assert_eq!([1_999, 2_000].map(|ms| schedule.must_roll(after(ms))), [false, true]);
    }

    #[test]
    fn a_growing_log_is_checked_when_its_oldest_segment_can_go() {
        // Each segment has 100 records of ten bytes.
        let segment = |number: i64| Segment {
            end_offset: Offset(100 * number),
            bytes: 1_000,
            largest_timestamp_ms: 0,
        };
        let log: Vec<_> = (1..=5).map(segment).collect();
        for (retention_bytes, start, next) in [
            (Some(4_300), 0, Some(530)),
            (Some(3_300), 100, Some(530)),
            (Some(4_001), 0, Some(507)),
            (Some(0), 500, None),
            (None, 0, None),
        ] {
            let schedule = schedule(LogPolicy { retention_bytes, ..Default::default() });
            assert_eq!(schedule.next_check_by_size(&log, Offset(start)), next.map(Offset));
        }
    }
}
