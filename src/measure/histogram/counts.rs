//! The buckets of a histogram: laid out for recording, or packed for keeping.

use std::borrow::Cow;

use hdrhistogram::Histogram;

use super::{LatencyHistogram, SIGNIFICANT_DIGITS};

/// Samples that enter their buckets together. A bucket is seldom in the CPU cache, and the misses
/// of so many overlap.
const PENDING_MAX: usize = 8;

#[derive(Clone, Debug)]
pub(super) struct Counts {
    buckets: Buckets,
    /// Value and count of the latest samples, which are in no bucket yet.
    pending: [(u64, u64); PENDING_MAX],
    pending_count: usize,
}

#[derive(Clone, Debug)]
enum Buckets {
    /// A quarter of a megabyte, whatever it holds.
    Dense(Histogram<u64>),
    /// Value and count of each bucket with samples.
    Packed(Vec<(u64, u64)>),
}

impl Counts {
    pub(super) fn new() -> Counts {
        let buckets = Buckets::Dense(laid_out(&[]));
        Counts { buckets, pending: [(0, 0); PENDING_MAX], pending_count: 0 }
    }

    /// Counts `n` samples of a value in the tracked range.
    #[inline]
    pub(super) fn record(&mut self, value_ns: u64, n: u64) {
        self.pending[self.pending_count] = (value_ns, n);
        self.pending_count += 1;
        if self.pending_count == PENDING_MAX {
            self.dense_mut();
        }
    }

    pub(super) fn dense(&self) -> Cow<'_, Histogram<u64>> {
        let mut dense = match &self.buckets {
            Buckets::Dense(dense) => Cow::Borrowed(dense),
            Buckets::Packed(buckets) => Cow::Owned(laid_out(buckets)),
        };
        for (value_ns, n) in self.pending() {
            dense.to_mut().saturating_record_n(*value_ns, *n);
        }
        dense
    }

    /// The buckets, with all samples in them.
    #[inline(never)]
    pub(super) fn dense_mut(&mut self) -> &mut Histogram<u64> {
        if let Buckets::Packed(buckets) = &self.buckets {
            self.buckets = Buckets::Dense(laid_out(buckets));
        }
        let Buckets::Dense(dense) = &mut self.buckets else { unreachable!("it was just unpacked") };
        for (value_ns, n) in &self.pending[..std::mem::take(&mut self.pending_count)] {
            dense.saturating_record_n(*value_ns, *n);
        }
        dense
    }

    pub(super) fn pack(&mut self) {
        self.buckets = Buckets::Packed(self.buckets().into_owned());
        self.pending_count = 0;
    }

    pub(super) fn len(&self) -> u64 {
        let sum = |samples: &[(u64, u64)]| samples.iter().map(|(_, count)| count).sum::<u64>();
        sum(self.pending())
            + match &self.buckets {
                Buckets::Dense(dense) => dense.len(),
                Buckets::Packed(buckets) => sum(buckets),
            }
    }

    /// The largest value of each bucket with samples, ascending, and its count.
    pub(super) fn buckets(&self) -> Cow<'_, [(u64, u64)]> {
        if let (Buckets::Packed(buckets), []) = (&self.buckets, self.pending()) {
            return Cow::Borrowed(buckets);
        }
        let dense = self.dense();
        dense.iter_recorded().map(|it| (it.value_iterated_to(), it.count_at_value())).collect()
    }

    pub(super) fn add(&mut self, other: &Counts) {
        let own = self.dense_mut();
        let packed = match &other.buckets {
            Buckets::Dense(dense) => {
                own.add(dense).expect("both have the same bounds");
                &[][..]
            }
            Buckets::Packed(buckets) => buckets,
        };
        for (value_ns, n) in packed.iter().chain(other.pending()) {
            own.saturating_record_n(*value_ns, *n);
        }
    }

    fn pending(&self) -> &[(u64, u64)] {
        &self.pending[..self.pending_count]
    }
}

#[cold]
fn laid_out(buckets: &[(u64, u64)]) -> Histogram<u64> {
    let mut dense =
        Histogram::new_with_bounds(1, LatencyHistogram::TRACKED_MAX_NS, SIGNIFICANT_DIGITS)
            .expect("the bounds are constants that HdrHistogram accepts");
    for (value_ns, count) in buckets {
        dense.saturating_record_n(*value_ns, *count);
    }
    dense
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_changes_no_figure_and_recording_goes_on() {
        let mut dense = LatencyHistogram::new();
        (1..2_000).for_each(|step| dense.record_n_ns(step * step * 977, step % 3));
        dense.record_ns(LatencyHistogram::TRACKED_MAX_NS);
        let mut packed = dense.clone();
        packed.pack();
        assert_eq!(packed.to_base64(), dense.to_base64());
        assert_eq!(packed.value_at_quantile(0.99), dense.value_at_quantile(0.99));
        dense.record_ns(5);
        packed.record_ns(5);
        assert_eq!((packed.count(), packed.buckets()), (dense.count(), dense.buckets()));
    }
}
