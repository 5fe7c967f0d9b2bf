//! Computes a quantile of several histograms together, each of which may count any number of times.
//! A bootstrap does that for each of its draws.

/// Histograms on one grid of values, so that a binary search finds a quantile of any selection of
/// them.
#[derive(Clone, Debug)]
pub(crate) struct Pooled {
    /// The values of all histograms' buckets, in ascending order.
    values: Vec<u64>,
    /// For each histogram, the number of samples at or below each of `values`.
    cumulative: Vec<Vec<u64>>,
}

impl Pooled {
    /// Pools `histograms`, whose buckets are pairs of a value and a count, lowest value first.
    pub(crate) fn new(histograms: &[impl AsRef<[(u64, u64)]>]) -> Pooled {
        let histograms: Vec<&[(u64, u64)]> = histograms.iter().map(AsRef::as_ref).collect();
        let mut values: Vec<u64> =
            histograms.iter().copied().flatten().map(|(value, _)| *value).collect();
        values.sort_unstable();
        values.dedup();
        let cumulative = histograms.iter().map(|buckets| cumulate(&values, buckets)).collect();
        Pooled { values, cumulative }
    }

    /// Returns the number of histograms, including those without samples.
    pub(crate) fn histogram_count(&self) -> usize {
        self.cumulative.len()
    }

    /// Returns the number of samples in all histograms.
    pub(crate) fn sample_count(&self) -> u64 {
        self.cumulative.iter().filter_map(|counts| counts.last()).sum()
    }

    /// Returns the number of samples whose value is above a limit, which `is_above` tests.
    pub(crate) fn count_above(&self, is_above: impl Fn(u64) -> bool) -> u64 {
        let last_within = self.values.partition_point(|value| !is_above(*value)).checked_sub(1);
        let within = |index: usize| self.cumulative.iter().map(|counts| counts[index]).sum::<u64>();
        self.sample_count() - last_within.map_or(0, within)
    }

    /// Returns the nearest-rank `quantile` (0 to 1) when each histogram counts as many times as its
    /// entry in `weights`, or `None` if that leaves no sample.
    pub(crate) fn quantile(&self, quantile: f64, weights: &[u64]) -> Option<u64> {
        let up_to = |index: usize| -> u64 {
            self.cumulative.iter().zip(weights).map(|(counts, weight)| counts[index] * weight).sum()
        };
        let last = self.values.len().checked_sub(1)?;
        let count = Some(up_to(last)).filter(|count| *count > 0)?;
        // The factor keeps 0.9999 * 100_000 from being rounded up past its rank.
        let rank = ((quantile * count as f64 * (1.0 - 1e-12)).ceil() as u64).max(1);
        let (mut low, mut high) = (0, last);
        while low < high {
            let middle = low.midpoint(high);
            if up_to(middle) < rank { low = middle + 1 } else { high = middle }
        }
        Some(self.values[low])
    }
}

fn cumulate(values: &[u64], buckets: &[(u64, u64)]) -> Vec<u64> {
    let mut rest = buckets.iter().peekable();
    let mut total = 0;
    let up_to = |value: &u64| {
        while let Some((_, count)) = rest.next_if(|(at, _)| at <= value) {
            total += count;
        }
        total
    };
    values.iter().map(up_to).collect()
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn a_quantile_is_the_sample_at_the_rank_that_whole_numbers_give() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for _ in 0..200 {
            let histograms: [Vec<(u64, u64)>; 3] = [2, 3, 5].map(|step| {
                (0..6).map(|bucket| (bucket * step, random.random_range(0..12))).collect()
            });
            let weights: [u64; 3] = [(); 3].map(|()| random.random_range(0..3));
            let mut samples = Vec::new();
            for (buckets, weight) in histograms.iter().zip(weights) {
                for &(value, count) in buckets {
                    samples.extend(std::iter::repeat_n(value, (count * weight) as usize));
                }
            }
            samples.sort_unstable();
            let pooled = Pooled::new(&histograms);
            for percent in [1, 50, 90, 99, 100] {
                let rank = (percent * samples.len()).div_ceil(100);
                let expected = rank.checked_sub(1).map(|index| samples[index]);
                assert_eq!(pooled.quantile(percent as f64 / 100.0, &weights), expected);
            }
        }
    }

    #[test]
    fn rounding_does_not_move_a_quantile_that_ends_exactly_with_a_bucket() {
        for decades in 1..=6 {
            let beyond = 10_u64.pow(decades);
            let quantile = 1.0 - 1.0 / beyond as f64;
            for (slow_count, expected) in [(10, 1), (11, 2)] {
                let pooled = Pooled::new(&[[(1, 10 * beyond - slow_count), (2, slow_count)]]);
                assert_eq!(pooled.quantile(quantile, &[1]), Some(expected), "{quantile}");
            }
        }
    }

    #[test]
    fn the_samples_above_a_limit_are_counted_in_all_histograms() {
        let pooled = Pooled::new(&[[(1, 10), (3, 2)], [(2, 5), (3, 1)]]);
        let counts = [0, 1, 2, 3].map(|limit| pooled.count_above(|value| value > limit));
        assert_eq!(counts, [18, 8, 3, 0]);
    }
}
