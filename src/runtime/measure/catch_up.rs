//! Acknowledgement latency while a consumer or a follower catches up, and at other times.

use super::dues::Dues;
use super::histogram::LatencyHistogram;
use crate::kafka::types::MonotonicTime;

/// An instant that has not come yet.
pub(crate) const NEVER: MonotonicTime = MonotonicTime(u64::MAX);

/// The times of one catch-up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// Start of the eviction or outage before it. Records that meet this count on neither side.
    pub(crate) prepared_from: MonotonicTime,
    pub(crate) from: MonotonicTime,
    pub(crate) until: MonotonicTime,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Impact {
    /// Records that were due in a window.
    pub(crate) during: LatencyHistogram,
    /// Records that met neither a window nor its preparation.
    pub(crate) outside: LatencyHistogram,
}

impl Impact {
    /// Counts a batch that was acknowledged at `at`.
    pub(crate) fn record(&mut self, windows: &[Window], dues: &Dues, at: MonotonicTime) {
        let due = dues.oldest();
        if windows.iter().any(|window| (window.from..window.until).contains(&due)) {
            self.during.record_batch(dues.iter(), at);
        } else if windows.iter().all(|window| at < window.prepared_from || due >= window.until) {
            self.outside.record_batch(dues.iter(), at);
        }
    }

    pub(crate) fn merge(&mut self, other: &Impact) {
        self.during.merge(&other.during);
        self.outside.merge(&other.outside);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_meet_the_preparation_count_on_neither_side() {
        let [prepared_from, from, until] = [100, 200, 300].map(MonotonicTime);
        for (due, at, expected) in [
            (10, 99, (0, 2)),
            (10, 100, (0, 0)),
            (199, 400, (0, 0)),
            (200, 210, (2, 0)),
            (299, 400, (2, 0)),
            (300, 400, (0, 2)),
        ] {
            let mut impact = Impact::default();
            let dues = Dues::together(MonotonicTime(due), 2);
            impact.record(&[Window { prepared_from, from, until }], &dues, MonotonicTime(at));
            assert_eq!((impact.during.count(), impact.outside.count()), expected, "{due}");
        }
    }
}
