//! Collects a cell's acknowledgement latencies for each second.
//!
//! Percentiles of different threads cannot be combined. If there are several threads, each
//! therefore hands its histograms to the coordinating thread and continues with empty ones.

use crossbeam::channel::{Receiver, Sender};

use crate::kafka::types::MonotonicTime;
use crate::load::driver::outcome::Interval;
use crate::runtime::measure::histogram::{LatencyHistogram, PERCENTILES};

/// The latency samples that ended during one particular second of the measured period.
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

    /// Summarises a slice that holds all samples of its second. Returns `None` if the slice is
    /// empty.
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

/// The channels through which a thread hands filled slices to the coordinating thread, and gets
/// empty ones back.
#[derive(Clone)]
pub(super) struct Exchange {
    /// The channel for filled slices, each with the start of the measured period from which its
    /// second is counted.
    pub(super) filled: Sender<(MonotonicTime, Slice)>,
    pub(super) empty: Receiver<Slice>,
}

/// Divides one thread's samples into per-second slices.
pub(super) struct Slicer {
    /// The start of the measured period.
    pub(super) from: MonotonicTime,
    current: Slice,
    /// The summaries of the finished seconds. The list stays empty if the slices are handed over
    /// through `exchange`.
    pub(super) intervals: Vec<Interval>,
    pub(super) exchange: Option<Exchange>,
}

impl Slicer {
    /// Creates a slicer with memory preallocated for `seconds` intervals.
    pub(super) fn new(seconds: usize) -> Slicer {
        let intervals = Vec::with_capacity(seconds);
        Slicer { from: MonotonicTime(u64::MAX), current: Slice::new(0), intervals, exchange: None }
    }

    /// Returns the slice for a sample that ends at `time`. A sample from a second that is already
    /// closed goes into the current one.
    #[inline]
    pub(super) fn at(&mut self, time: MonotonicTime) -> &mut Slice {
        let second = time.since(self.from).as_secs();
        if second > self.current.second {
            self.cut();
            self.current.second = second;
        }
        &mut self.current
    }

    /// Hands the slices of all seconds before `now` to the coordinating thread. The current slice
    /// is handed over too if an empty one is available to replace it.
    pub(super) fn publish(&mut self, now: MonotonicTime) {
        let Some(has_spare) = self.exchange.as_ref().map(|exchange| !exchange.empty.is_empty())
        else {
            return;
        };
        self.at(now);
        if has_spare {
            self.cut();
        }
    }

    /// Ends the current slice, by handing it to the coordinating thread or, without one, by adding
    /// its summary to `intervals`.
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
        // The send cannot fail, because the receiver outlives the threads.
        let _ = filled.send((self.from, std::mem::replace(&mut self.current, next)));
    }
}
