//! Computes the latency of the records that no pause of the machine delayed.
//!
//! Pauses are known only afterwards, so each thread of the load generator keeps the times of an
//! evenly spread sample of its records.
//!
//! The hot path costs a subtraction per batch, with no lock or allocation.

use std::ops::Range;

use super::spans::Spans;
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::histogram::LatencyHistogram;

/// The most records in one thread's sample. The sample is halved when it is full, and half of this
/// number still leaves 160 records above the p99.
const RECORDS_MAX: usize = 1 << 15;
/// The number of significant bits kept of each latency. That rounds by less than 1 % and keeps the
/// stored histogram small.
const SIGNIFICANT_BITS: u32 = 8;
/// 2^64 divided by the golden ratio. Its multiples are spread evenly over the range of `u64`.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// A sample of the latencies of one record in every `stride`, on average. Each entry is the period
/// from the record's intended send time until it was acknowledged or given up.
#[derive(Debug)]
pub(crate) struct RecordSample {
    waits_ns: Vec<Range<u64>>,
    stride: u64,
    /// The number of records to skip before the next one is sampled.
    skip: u64,
}

impl Default for RecordSample {
    fn default() -> RecordSample {
        RecordSample { waits_ns: Vec::with_capacity(RECORDS_MAX), stride: 1, skip: 0 }
    }
}

impl RecordSample {
    pub(super) fn add(&mut self, dues: &Dues, ended: MonotonicTime) {
        if let Some(skip) = self.skip.checked_sub(dues.records().into()) {
            self.skip = skip;
            return;
        }
        for (due, records) in dues.iter() {
            while self.skip < records {
                self.waits_ns.push(due.0..ended.0.max(due.0));
                if self.waits_ns.len() == RECORDS_MAX {
                    self.halve();
                }
                self.skip += 1 + scattered(self.waits_ns.len(), 2 * self.stride - 1);
            }
            self.skip -= records;
        }
    }

    fn halve(&mut self) {
        for pair in 0..RECORDS_MAX / 2 {
            self.waits_ns.swap(pair, 2 * pair + scattered(pair, 2) as usize);
        }
        self.waits_ns.truncate(RECORDS_MAX / 2);
        self.stride *= 2;
    }

    pub(super) fn clear(&mut self) {
        self.waits_ns.clear();
        (self.stride, self.skip) = (1, 0);
    }
}

/// Returns a number below `limit` that varies evenly with `index`. A fixed step would always sample
/// the same position in batches of equal size.
fn scattered(index: usize, limit: u64) -> u64 {
    (((index as u64).wrapping_mul(GOLDEN) >> 32) * limit) >> 32
}

/// Returns the latencies of the sampled records that were not delayed by `pauses`, the periods in
/// which the whole machine did not run.
///
/// A record is left out if it was due during a pause, during an equal time after it (while the
/// backlog is worked off), or in one of the `stalls` that pauses caused. It is also left out if it
/// spent over a quarter of its wait in pauses. Nearly every long wait overlaps some short pause, so
/// leaving out all of those would hide a slow disk.
pub(crate) fn latencies(
    samples: &[RecordSample],
    pauses: &Spans,
    stalls: &Spans,
) -> LatencyHistogram {
    let backlogs = pauses.iter().map(|pause| pause.start..2 * pause.end - pause.start);
    let touched: Spans = backlogs.chain(stalls.iter()).collect();
    let mut histogram = LatencyHistogram::new();
    for sample in samples {
        for wait in sample.waits_ns.iter().filter(|wait| !touched.contains(wait.start)) {
            let latency_ns = wait.end - wait.start;
            if pauses.covered_ns(wait) <= latency_ns / 4 {
                let cut = (latency_ns.max(1).ilog2() + 1).saturating_sub(SIGNIFICANT_BITS);
                histogram.record_n_ns((latency_ns >> cut) << cut, sample.stride);
            }
        }
    }
    histogram
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn a_long_run_is_sampled_evenly_within_its_batches_and_without_allocation() {
        let mut sample = RecordSample::default();
        for batch in 0..100_000 {
            let at = |ms: u64| MonotonicTime((4 * batch + ms) * MS);
            sample.add(&Dues::of(&[0, 1, 2, 3].map(at)).expect("records"), at(4));
        }
        assert_eq!(sample.waits_ns.capacity(), RECORDS_MAX);
        let buckets = latencies(&[sample], &Spans::default(), &Spans::default()).buckets();
        assert_eq!(buckets.len(), 4);
        assert!(buckets.iter().all(|(_, count)| count.abs_diff(100_000) < 5_000), "{buckets:?}");
    }

    #[test]
    fn pauses_leave_the_tail_but_do_not_take_the_drives_stalls_with_them() {
        // In each second the machine pauses from 180 to 200 ms, and the disk from 0 to `drive_ms`.
        let p99_ms = |drive_ms: u64| {
            let mut sample = RecordSample::default();
            for due_ms in 0..10_000 {
                let phase_ms = due_ms % 1_000;
                let resumes_ms = drive_ms.max(if phase_ms >= 179 { 200 } else { 0 });
                let ended_ms = due_ms + resumes_ms.saturating_sub(phase_ms) + 2;
                let dues = Dues::together(MonotonicTime(due_ms * MS), 1);
                sample.add(&dues, MonotonicTime(ended_ms * MS));
            }
            let pause = |second: u64| (second * 1_000 + 180) * MS..(second * 1_000 + 200) * MS;
            let rest = latencies(&[sample], &(0..10).map(pause).collect(), &Spans::default());
            (rest.value_at_quantile(0.99).expect("records") + MS / 2) / MS
        };
        assert_eq!(p99_ms(0), 2);
        assert!((285..300).contains(&p99_ms(300)), "{}", p99_ms(300));
    }
}
