//! Compares the acknowledgement latency while a consumer or a follower catches up with the latency
//! at other times.

use super::dues::Dues;
use super::histogram::LatencyHistogram;
use crate::kafka::types::MonotonicTime;

/// A time later than any real one, which stands for an event that has not happened yet.
pub(crate) const NEVER: MonotonicTime = MonotonicTime(u64::MAX);

/// The period, from `from` to `until`, in which a lagging consumer or follower catches up with the
/// log end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The start of the cache eviction or outage that precedes the catch-up. Records in flight
    /// during that preparation count neither as during nor as outside the catch-up.
    pub(crate) prepared_from: MonotonicTime,
    pub(crate) from: MonotonicTime,
    pub(crate) until: MonotonicTime,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Impact {
    /// The acknowledgement latency of the batches whose oldest record was due while a consumer or
    /// follower was catching up.
    pub(crate) during: LatencyHistogram,
    /// The acknowledgement latency of the batches that overlapped neither a catch-up nor the cache
    /// eviction or outage that prepared it.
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
