//! The buckets of a histogram, either as a dense array for recording or packed to save memory.
//!
//! The buckets are HdrHistogram's. They are counted here rather than by the library, because the
//! library costs a function call per sample and the load generator records several samples per
//! record.

use hdrhistogram::Histogram;

use super::{LatencyHistogram, SIGNIFICANT_DIGITS};

/// The base-2 logarithm of the number of buckets for each doubling of the value.
const DOUBLING_BITS: u32 = 10_u32.pow(SIGNIFICANT_DIGITS as u32).next_power_of_two().ilog2();
const BUCKETS: usize = index_of(LatencyHistogram::TRACKED_MAX_NS) + 1;

#[inline]
pub(super) const fn index_of(value_ns: u64) -> usize {
    let shift = (value_ns | 1 << DOUBLING_BITS).ilog2() - DOUBLING_BITS;
    ((shift as usize) << DOUBLING_BITS) + (value_ns >> shift) as usize
}

fn largest_of(index: usize) -> u64 {
    let shift = (index >> DOUBLING_BITS).saturating_sub(1);
    (((index - (shift << DOUBLING_BITS)) as u64 + 1) << shift) - 1
}

#[derive(Clone, Debug)]
pub(super) struct Counts {
    /// The count of every bucket, which takes about 270 KiB regardless of the samples. Empty while
    /// the counts are packed.
    all: Vec<u64>,
    /// The index from which all buckets of `all` are empty.
    end: usize,
    /// The value and the count of each bucket that has samples, while the counts are packed.
    packed: Vec<(u64, u64)>,
    total: u64,
}

impl Counts {
    pub(super) fn new() -> Counts {
        Counts { all: vec![0; BUCKETS], end: 0, packed: Vec::new(), total: 0 }
    }

    pub(super) fn to_hdr(&self) -> Histogram<u64> {
        let mut hdr =
            Histogram::new_with_bounds(1, LatencyHistogram::TRACKED_MAX_NS, SIGNIFICANT_DIGITS)
                .expect("the bounds are constants that HdrHistogram accepts");
        self.iter().for_each(|(value_ns, count)| hdr.saturating_record_n(value_ns, count));
        hdr
    }

    /// Returns the dense counts, indexed by [`index_of`], unpacking them first if necessary. A
    /// caller that adds to them must then call [`Counts::added`].
    #[inline]
    pub(super) fn laid_out(&mut self) -> &mut [u64] {
        if self.all.is_empty() {
            self.unpack();
        }
        &mut self.all
    }

    /// Updates the totals after `count` samples of at most `max_ns` were added.
    #[inline]
    pub(super) fn added(&mut self, count: u64, max_ns: u64) {
        self.total += count;
        self.end = self.end.max(index_of(max_ns) + 1).min(BUCKETS);
    }

    #[cold]
    fn unpack(&mut self) {
        let packed = std::mem::replace(self, Counts::new());
        self.add(&packed);
    }

    pub(super) fn pack(&mut self) {
        *self =
            Counts { all: Vec::new(), end: 0, packed: self.iter().collect(), total: self.total };
    }

    pub(super) fn clear(&mut self) {
        self.laid_out();
        self.all[..self.end].fill(0);
        (self.end, self.total) = (0, 0);
    }

    pub(super) fn len(&self) -> u64 {
        self.total
    }

    /// The largest value of each bucket with samples, ascending, and its count.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        let used = self.all[..self.end].iter().enumerate().filter(|(_, count)| **count > 0);
        used.map(|(index, count)| (largest_of(index), *count)).chain(self.packed.iter().copied())
    }

    pub(super) fn add(&mut self, other: &Counts) {
        other.iter().for_each(|(value_ns, count)| {
            self.laid_out()[index_of(value_ns)] += count;
            self.added(count, value_ns);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buckets_are_those_of_the_library() {
        let (mut own, mut hdr) = (LatencyHistogram::new(), Counts::new().to_hdr());
        for index in 0..BUCKETS - 1 {
            for (value_ns, count) in [(largest_of(index), 1), (largest_of(index) + 1, 2)] {
                own.record_n_ns(value_ns, count);
                hdr.record_n(value_ns, count).unwrap();
            }
        }
        let expected =
            hdr.iter_recorded().map(|bucket| (bucket.value_iterated_to(), bucket.count_at_value()));
        assert!(expected.eq(own.counts.iter()) && own.counts.to_hdr() == hdr);
        let share = own.share_above(std::time::Duration::from_millis(7));
        assert!((share + hdr.quantile_below(7_000_000) - 1.0).abs() < 1e-12);
    }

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
