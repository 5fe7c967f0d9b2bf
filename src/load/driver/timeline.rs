//! A cell's acknowledgements by the second.
//!
//! Percentiles of threads cannot be combined, so with several threads each hands its histograms to
//! the coordinating thread and continues with empty ones.

use crossbeam::channel::{Receiver, Sender};

use crate::kafka::types::MonotonicTime;
use crate::load::driver::outcome::Interval;
use crate::runtime::measure::histogram::{LatencyHistogram, PERCENTILES};

/// Samples that ended within one second of the measured part.
pub(super) struct Slice {
    pub(super) second: u64,
    pub(super) batches: u64,
    pub(super) records: u64,
    pub(super) acknowledged: LatencyHistogram,
}

impl Slice {
    pub(super) fn new(second: u64) -> Slice {
        Slice { second, batches: 0, records: 0, acknowledged: LatencyHistogram::new() }
    }

    pub(super) fn merge(&mut self, other: &Slice) {
        self.batches += other.batches;
        self.records += other.records;
        self.acknowledged.merge(&other.acknowledged);
    }

    pub(super) fn clear(&mut self) {
        (self.batches, self.records) = (0, 0);
        self.acknowledged.clear();
    }

    /// Summarises a slice that holds all samples of its second; `None` if it is empty.
    pub(super) fn interval(&self) -> Option<Interval> {
        let (p50, p99) = (PERCENTILES[0], PERCENTILES[3]);
        let values = self.acknowledged.values_at_quantiles(&[p50.quantile, p99.quantile]);
        let [p50_ns, p99_ns] = values[..] else { return None };
        let events = self.acknowledged.event_count();
        Some(Interval {
            second: self.second,
            batches: self.batches,
            records: self.records,
            p50_ns: (events >= p50.samples_min).then_some(p50_ns),
            p99_ns: (events >= p99.samples_min).then_some(p99_ns),
            max_ns: self.acknowledged.max_ns(),
        })
    }
}

/// Where a thread trades filled slices for empty ones.
#[derive(Clone)]
pub(super) struct Exchange {
    /// Filled slices, each with the start time of its measured part.
    pub(super) filled: Sender<(MonotonicTime, Slice)>,
    pub(super) empty: Receiver<Slice>,
}

/// Cuts one thread's samples into slices.
pub(super) struct Slicer {
    /// Start of the measured part.
    pub(super) from: MonotonicTime,
    current: Slice,
    /// Stays empty if there is an exchange.
    pub(super) intervals: Vec<Interval>,
    pub(super) exchange: Option<Exchange>,
}

impl Slicer {
    /// Preallocates `seconds` intervals.
    pub(super) fn new(seconds: usize) -> Slicer {
        let intervals = Vec::with_capacity(seconds);
        Slicer { from: MonotonicTime(u64::MAX), current: Slice::new(0), intervals, exchange: None }
    }

    /// The slice for a sample that ends at `time`. Seconds that are over are not reopened.
    #[inline]
    pub(super) fn at(&mut self, time: MonotonicTime) -> &mut Slice {
        let second = time.since(self.from).as_secs();
        if second > self.current.second {
            self.cut();
            self.current.second = second;
        }
        &mut self.current
    }

    /// Hands over all seconds before `now`, and the current one if an empty slice is at hand.
    pub(super) fn publish(&mut self, now: MonotonicTime) {
        let Some(has_spare) = self.exchange.as_ref().map(|it| !it.empty.is_empty()) else { return };
        self.at(now);
        if has_spare {
            self.cut();
        }
    }

    /// Ends the current slice.
    pub(super) fn cut(&mut self) {
        if self.current.batches == 0 {
            return;
        }
        let Some(Exchange { filled, empty }) = &self.exchange else {
            self.intervals.extend(self.current.interval());
            return self.current.clear();
        };
        let mut next = empty.try_recv().unwrap_or_else(|_| Slice::new(0));
        next.second = self.current.second;
        // The receiver outlives the threads.
        let _ = filled.send((self.from, std::mem::replace(&mut self.current, next)));
    }
}
