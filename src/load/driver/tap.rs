//! State that the load generator's threads share with the additional subscribers (consumers of the
//! whole topic): the progress of the load, and the times at which a backlog was read.
//!
//! Hot path: a few atomic operations per batch, and only in a cell with a backlog or a long outage.
//! A lock is taken at the end, and for each batch of a long outage's light clients.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use crate::kafka::types::{MonotonicTime, PartitionId};
use crate::load::driver::backpressure::Backpressure;
use crate::load::driver::outcome::{CellOutcome, Interval};
use crate::load::driver::timeline::Slicer;
use crate::load::driver::trackers::Inbox;
use crate::runtime::measure::catch_up::{Impact, NEVER, Window};
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::periods::{PERIOD, PeriodSamples, buckets};
use crate::runtime::measure::stalls::finder::Finders;

#[derive(Debug, Default)]
pub(crate) struct Tap {
    has_backlog: bool,
    /// The number of measured records that were acknowledged, or sent under `acks=0`. They are
    /// counted only in a cell whose subscribers build up a backlog.
    produced_records: AtomicU64,
    /// The start of the measured period on the monotonic clock, or 0 before the load begins.
    /// Waiting for a steady state postpones it.
    measured_from_ns: AtomicU64,
    pub(crate) evicted_from: OnceLock<MonotonicTime>,
    pub(crate) drained_from: OnceLock<MonotonicTime>,
    pub(crate) drained_until: OnceLock<MonotonicTime>,
    pub(crate) stalls: Arc<Finders>,
    collected: Mutex<Collected>,
    /// One queue for each subscriber, through which the producers describe the batches that they
    /// send. The queues are used only if the cell sends the same compressed batch bodies
    /// repeatedly.
    inboxes: OnceLock<Vec<Inbox>>,
    /// The limit on how far the producers may run ahead of the consumers, if the load has one.
    pub(super) backpressure: OnceLock<Arc<Backpressure>>,
    /// The consumers' latency in each second, if that is to be collected. Each thread appends its
    /// own intervals.
    pub(crate) consumed_seconds: Option<Mutex<Vec<Interval>>>,
    /// The highest latency, in nanoseconds, of the batches that were consumed since it was last
    /// taken, if that is to be watched.
    pub(crate) longest_read_ns: Option<AtomicU64>,
    /// The light clients' batches that the consumers have received, if such clients write to the
    /// load's partitions. Those of one partition are in the order of its log.
    pub(crate) light_reads: Option<Mutex<Vec<LightRead>>>,
}

/// The delivery of a light client's batch to the load's consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LightRead {
    pub(crate) partition: PartitionId,
    /// The intended send time of the batch's first record.
    pub(crate) oldest: MonotonicTime,
    pub(crate) records: u64,
    pub(crate) at: MonotonicTime,
}

/// The latencies of each ten-second reporting interval, and the effect of reading a backlog on the
/// producers, merged over all threads.
#[derive(Debug, Default)]
pub(crate) struct Collected {
    pub(crate) periods: Vec<PeriodSamples>,
    pub(crate) backlog: Option<Impact>,
}

impl Tap {
    pub(crate) fn new(has_backlog: bool) -> Tap {
        Tap { has_backlog, ..Tap::default() }
    }

    /// Creates a queue for each of `count` subscribers, through which the producers describe their
    /// batches. Call this before the load and the subscribers start.
    pub(crate) fn expect_subscribers(&self, count: usize) {
        self.inboxes.get_or_init(|| (0..count).map(|_| Inbox::new()).collect());
    }

    pub(super) fn inboxes(&self) -> &[Inbox] {
        self.inboxes.get().map_or(&[], Vec::as_slice)
    }

    /// Returns the start of the measured period, or [`NEVER`] before the load begins.
    pub(crate) fn measured_from(&self) -> MonotonicTime {
        match self.measured_from_ns.load(Ordering::Relaxed) {
            0 => NEVER,
            ns => MonotonicTime(ns),
        }
    }

    pub(crate) fn produced_records(&self) -> u64 {
        self.produced_records.load(Ordering::Relaxed)
    }

    /// Takes the highest latency of the batches that were consumed since the last call. Returns
    /// `None` if there were none.
    pub(crate) fn take_longest_read(&self) -> Option<Duration> {
        let longest_ns = self.longest_read_ns.as_ref()?.swap(0, Ordering::Relaxed);
        (longest_ns > 0).then(|| Duration::from_nanos(longest_ns))
    }

    /// Takes the deliveries of the light clients' batches.
    pub(crate) fn take_light_reads(&self) -> Vec<LightRead> {
        let Some(reads) = &self.light_reads else { return Vec::new() };
        std::mem::take(&mut *reads.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Takes the collected samples, which are complete once the cell has ended.
    pub(crate) fn take(&self) -> Collected {
        std::mem::take(&mut *self.collected.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Takes the consumers' per-second latencies. If several threads consume, a second's percentile
    /// is the highest of the threads' percentiles.
    pub(crate) fn take_consumed_seconds(&self) -> Vec<Interval> {
        let Some(all) = &self.consumed_seconds else { return Vec::new() };
        let mut seconds = std::mem::take(&mut *all.lock().unwrap_or_else(PoisonError::into_inner));
        seconds.sort_by_key(|interval| interval.second);
        seconds.dedup_by(|next, kept| {
            if next.second != kept.second {
                return false;
            }
            kept.batches += next.batches;
            kept.records += next.records;
            kept.p50_ns = kept.p50_ns.max(next.p50_ns);
            kept.p99_ns = kept.p99_ns.max(next.p99_ns);
            kept.max_ns = kept.max_ns.max(next.max_ns);
            true
        });
        seconds
    }

    pub(super) fn add(&self, part: Collected) {
        let mut all = self.collected.lock().unwrap_or_else(PoisonError::into_inner);
        let periods = all.periods.len().max(part.periods.len());
        all.periods.resize_with(periods, PeriodSamples::default);
        all.periods.iter_mut().zip(part.periods).for_each(|(all, part)| all.merge(part));
        if let Some(impact) = part.backlog {
            all.backlog.get_or_insert_default().merge(&impact);
        }
    }

    fn window(&self) -> Window {
        let [prepared_from, from, until] =
            [&self.evicted_from, &self.drained_from, &self.drained_until]
                .map(|time| time.get().copied().unwrap_or(NEVER));
        Window { prepared_from, from, until }
    }
}

/// Collects one thread's latency samples for the reporting intervals and for the reading of a
/// backlog, and adds them to the shared [`Tap`] at the end.
pub(super) struct TapWriter {
    tap: Arc<Tap>,
    own: Collected,
    period_ends: MonotonicTime,
    /// The samples from the start of the measurement to the end of the previous ten-second
    /// reporting interval.
    earlier: PeriodSamples,
    reads: Option<Slicer>,
}

impl TapWriter {
    pub(super) fn new(tap: Arc<Tap>) -> TapWriter {
        let own = Collected { periods: Vec::new(), backlog: tap.has_backlog.then(Impact::default) };
        let reads = tap.consumed_seconds.is_some().then(|| Slicer::new(0));
        TapWriter { tap, own, period_ends: NEVER, earlier: PeriodSamples::default(), reads }
    }

    /// Starts the measured period at `measured_from`, and drops what was collected before.
    pub(super) fn begin(&mut self, measured_from: MonotonicTime) {
        self.tap.measured_from_ns.fetch_max(measured_from.0, Ordering::Relaxed);
        let period_ends = measured_from.plus(PERIOD);
        *self = TapWriter { period_ends, ..TapWriter::new(Arc::clone(&self.tap)) };
        if let Some(reads) = &mut self.reads {
            reads.from = measured_from;
        }
    }

    /// Closes every reporting interval (`PERIOD`) that has ended by `now`. Call this before a
    /// sample that was taken at `now` is added to `outcome`.
    pub(super) fn advance(&mut self, now: MonotonicTime, outcome: &CellOutcome) {
        while now >= self.period_ends {
            self.close_period(outcome);
            self.period_ends = self.period_ends.plus(PERIOD);
        }
    }

    pub(super) fn produced(&self, dues: &Dues) {
        if self.own.backlog.is_some() {
            self.tap.produced_records.fetch_add(dues.records().into(), Ordering::Relaxed);
        }
    }

    pub(super) fn acknowledged(&mut self, dues: &Dues, at: MonotonicTime) {
        self.produced(dues);
        if let Some(impact) = &mut self.own.backlog {
            impact.record(&[self.tap.window()], dues, at);
        }
    }

    pub(super) fn consumed(&mut self, dues: &Dues, at: MonotonicTime) {
        if let Some(longest_ns) = &self.tap.longest_read_ns {
            longest_ns.fetch_max(at.0.saturating_sub(dues.oldest().0), Ordering::Relaxed);
        }
        if let Some(reads) = &mut self.reads {
            let slice = reads.at(at);
            slice.batches += 1;
            slice.records += u64::from(dues.records());
            slice.acknowledged.record_batch(dues.iter(), at);
        }
    }

    pub(super) fn read_light(&self, read: LightRead) {
        if let Some(reads) = &self.tap.light_reads {
            reads.lock().unwrap_or_else(PoisonError::into_inner).push(read);
        }
    }

    pub(super) fn finish(&mut self, outcome: &CellOutcome) {
        if let Some((mut reads, all)) = self.reads.take().zip(self.tap.consumed_seconds.as_ref()) {
            reads.cut();
            all.lock().unwrap_or_else(PoisonError::into_inner).extend(reads.intervals);
        }
        self.close_period(outcome);
        self.tap.add(std::mem::take(&mut self.own));
    }

    fn close_period(&mut self, outcome: &CellOutcome) {
        let now = PeriodSamples {
            acknowledged: buckets(&outcome.acknowledged_latency.response),
            schedule_lag: buckets(&outcome.schedule_lag),
            consumed: buckets(&outcome.consumed_latency.response),
            failed_records: outcome.counts.records_failed,
            consumed_records: outcome.counts.records_consumed,
        };
        self.own.periods.push(now.since(&self.earlier));
        self.earlier = now;
    }
}
