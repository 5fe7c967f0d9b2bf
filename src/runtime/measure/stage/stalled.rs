//! Splits [`Stage::EventLoopStall`] off the stages in which a frame travels to a broker (the
//! *transfers*).
//!
//! Brokers report their event loop stalls only after the load has ended, so the batches with a slow
//! transfer are kept until then.

use std::iter::once;

use super::{Gaps, Stage, StageHistograms};
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::chunked::Chunked;
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::storage::stalls::StalledRead;

/// The stages that end when a broker reads a frame.
const TRANSFERS: [Stage; 3] = [Stage::Send, Stage::FetchTransfer, Stage::AcknowledgeTransfer];
/// The initial length in nanoseconds from which a frame's transfer to a broker is kept, to be
/// compared later with the stalls of that broker's event loop.
const SLOW_MIN_NS: u64 = 250_000;
/// Each time that the batches kept for their slow transfers have grown by this many bytes, the
/// threshold for a slow transfer doubles. This bounds the memory.
const KEPT_BYTES_PER_DOUBLING: usize = 8 << 20;

/// The transfer times of all batches, with the slow batches kept individually until the brokers'
/// stalls are known.
#[derive(Clone, Debug, Default)]
pub(super) struct Transfers {
    /// The histograms of the batches that were too fast to be kept individually: one for each stage
    /// in [`TRANSFERS`], and one for the event loop stall. Empty once `split_off_stalls` has run.
    histograms: Vec<LatencyHistogram>,
    slow: Chunked<SlowBatch>,
    kept_bytes: usize,
}

#[derive(Clone, Debug)]
struct SlowBatch {
    dues: Dues,
    sent: MonotonicTime,
    after_lag_ns: u64,
    /// Start and end of each of [`TRANSFERS`].
    spans: [Option<(u64, u64)>; 3],
}

impl Transfers {
    pub(super) fn new() -> Transfers {
        let histograms = vec![LatencyHistogram::new(); TRANSFERS.len() + 1];
        Transfers { histograms, slow: Chunked::default(), kept_bytes: 0 }
    }

    pub(super) fn merge(&mut self, other: Transfers) {
        self.histograms.iter_mut().zip(&other.histograms).for_each(|(own, other)| own.merge(other));
        self.slow.append(other.slow);
        // `kept_bytes` determines the threshold from which a transfer counts as slow. Use the
        // higher of the two merged thresholds, since only above it have both threads kept every
        // batch.
        self.kept_bytes = self.kept_bytes.max(other.kept_bytes);
    }

    fn threshold_ns(&self) -> u64 {
        SLOW_MIN_NS << (self.kept_bytes / KEPT_BYTES_PER_DOUBLING).min(32)
    }

    pub(super) fn record(&mut self, gaps: &Gaps, dues: &Dues, sent: MonotonicTime) {
        let (mut spans, mut at_ns) = ([None; 3], sent.0);
        for (stage, gap_ns) in gaps.after_lag() {
            if let Some(index) = TRANSFERS.iter().position(|transfer| transfer == stage) {
                spans[index] = Some((at_ns, at_ns + gap_ns));
            }
            at_ns += gap_ns;
        }
        if spans.iter().flatten().any(|(from, until)| until - from >= self.threshold_ns()) {
            self.kept_bytes +=
                size_of::<SlowBatch>() + dues.iter().count() * size_of::<MonotonicTime>();
            self.slow.push(SlowBatch {
                dues: dues.clone(),
                sent,
                after_lag_ns: at_ns - sent.0,
                spans,
            });
        } else {
            self.count(spans, [0; 3], dues);
        }
    }

    fn count(&mut self, spans: [Option<(u64, u64)>; 3], stalled_ns: [u64; 3], dues: &Dues) {
        let rest = |(span, stalled): (Option<(u64, u64)>, u64)| {
            span.map(|(from, until)| until - from - stalled)
        };
        let values =
            spans.into_iter().zip(stalled_ns).map(rest).chain([Some(stalled_ns.iter().sum())]);
        for (histogram, value_ns) in self.histograms.iter_mut().zip(values) {
            if let Some(value_ns) = value_ns {
                histogram.record_event_ns(once((value_ns, u64::from(dues.records()))));
            }
        }
    }
}

impl StageHistograms {
    /// Moves the time that frames on their way to a broker spent in stalls of its event loop to
    /// [`Stage::EventLoopStall`]. Call it once, after the last batch, with `reads` converted to the
    /// load generator's clock.
    ///
    /// Returns a length in nanoseconds. Every transfer at least that long was compared with the
    /// stalls, and shorter ones may not have been.
    pub(crate) fn split_off_stalls(&mut self, mut reads: Vec<StalledRead>) -> u64 {
        reads.sort_unstable();
        reads.dedup();
        let mut transfers = std::mem::take(&mut self.transfers);
        for batch in std::mem::take(&mut transfers.slow).into_vec() {
            let stalled = batch.spans.map(|span| span.map_or(0, |span| stalled_ns(&reads, span)));
            transfers.count(batch.spans, stalled, &batch.dues);
            for (due, records) in batch.dues.iter() {
                let latency_ns = batch.sent.0.saturating_sub(due.0) + batch.after_lag_ns;
                for (stage, stalled_ns) in TRANSFERS.into_iter().zip(stalled) {
                    self.composition.reassign(
                        latency_ns,
                        stage,
                        Stage::EventLoopStall,
                        stalled_ns * records,
                    );
                }
            }
        }
        let threshold_ns = transfers.threshold_ns();
        let stages = TRANSFERS.into_iter().chain([Stage::EventLoopStall]);
        for (stage, histogram) in stages.zip(transfers.histograms) {
            self.stages[stage as usize] = histogram;
        }
        threshold_ns
    }
}

/// Returns how many nanoseconds of a transfer overlap stalls of the event loop that read it at
/// `until_ns`.
fn stalled_ns(reads: &[StalledRead], (from_ns, until_ns): (u64, u64)) -> u64 {
    let first = reads.partition_point(|read| read.read_ns < until_ns);
    let own = reads[first..].iter().take_while(|read| read.read_ns == until_ns);
    let overlap =
        |read: &StalledRead| read.until_ns.min(until_ns).saturating_sub(read.from_ns.max(from_ns));
    own.map(overlap).fold(0, u64::saturating_add).min(until_ns - from_ns)
}
