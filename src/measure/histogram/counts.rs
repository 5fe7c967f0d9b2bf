//! The buckets of a histogram: laid out for recording, or packed for keeping.

use std::borrow::Cow;

use hdrhistogram::Histogram;

use super::{LatencyHistogram, SIGNIFICANT_DIGITS};

#[derive(Clone, Debug)]
pub(super) enum Counts {
    /// A quarter of a megabyte, whatever it holds.
    Dense(Histogram<u64>),
    /// Value and count of each bucket with samples.
    Packed(Vec<(u64, u64)>),
}

impl Counts {
    pub(super) fn new() -> Counts {
        Counts::Dense(laid_out(&[]))
    }

    pub(super) fn dense(&self) -> Cow<'_, Histogram<u64>> {
        match self {
            Counts::Dense(dense) => Cow::Borrowed(dense),
            Counts::Packed(buckets) => Cow::Owned(laid_out(buckets)),
        }
    }

    #[inline]
    pub(super) fn dense_mut(&mut self) -> &mut Histogram<u64> {
        if let Counts::Packed(buckets) = self {
            *self = Counts::Dense(laid_out(buckets));
        }
        match self {
            Counts::Dense(dense) => dense,
            Counts::Packed(_) => unreachable!("it was just unpacked"),
        }
    }

    pub(super) fn len(&self) -> u64 {
        match self {
            Counts::Dense(dense) => dense.len(),
            Counts::Packed(buckets) => buckets.iter().map(|(_, count)| count).sum(),
        }
    }

    /// The largest value of each bucket with samples, ascending, and its count.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        let (dense, packed) = match self {
            Counts::Dense(dense) => (Some(dense.iter_recorded()), &[][..]),
            Counts::Packed(buckets) => (None, &buckets[..]),
        };
        let dense = dense.into_iter().flatten();
        dense.map(|it| (it.value_iterated_to(), it.count_at_value())).chain(packed.iter().copied())
    }

    pub(super) fn add(&mut self, other: &Counts) {
        let own = self.dense_mut();
        match other {
            Counts::Dense(dense) => own.add(dense).expect("both have the same bounds"),
            Counts::Packed(buckets) => {
                buckets.iter().for_each(|(value_ns, n)| own.saturating_record_n(*value_ns, *n));
            }
        }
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
