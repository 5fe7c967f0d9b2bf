//! Medians of small samples, and their confidence intervals.

use statrs::distribution::{Binomial, DiscreteCDF};

use super::bootstrap::CONFIDENCE;
use super::in_quadrature;

/// Returns the middle value, or the mean of the two middle values. Returns `None` without values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    middle_pair(values).map(|(lower, upper)| lower.midpoint(upper))
}

/// Returns the [`median`] of a benchmark's rounds, of which there must be at least one.
pub(crate) fn median_of_rounds(values: impl IntoIterator<Item = f64>) -> f64 {
    median(values).expect("at least one round")
}

/// Returns the middle value, or the lower of the two middle values. This is the nearest-rank p50,
/// as a histogram reports it.
pub(crate) fn lower_median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    middle_pair(values).map(|(lower, _)| lower)
}

/// Returns the two middle values, which are the same value for an odd count.
fn middle_pair(values: impl IntoIterator<Item = f64>) -> Option<(f64, f64)> {
    let mut values: Vec<_> = values.into_iter().collect();
    values.sort_unstable_by(f64::total_cmp);
    Some((values[values.len().checked_sub(1)? / 2], values[values.len() / 2]))
}

/// Returns the distribution-free 95 % confidence interval of the median, or `None` for fewer than
/// six values. The ends are interpolated between order statistics by the method of Hettmansperger
/// and Sheather.
pub(crate) fn median_interval(values: &[f64]) -> Option<(f64, f64)> {
    let mut sorted = values.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    let count = sorted.len();
    let below_median = Binomial::new(0.5, count as u64).ok()?;
    // The probability that the median lies between the values of this rank from either end.
    let coverage = |rank: usize| 1.0 - 2.0 * below_median.cdf(rank as u64 - 1);
    let rank = (1..=count / 2).take_while(|rank| coverage(*rank) >= CONFIDENCE).last()?;
    let excess = (coverage(rank) - CONFIDENCE) / (coverage(rank) - coverage(rank + 1));
    let inward =
        (count - rank) as f64 * excess / (rank as f64 + (count - 2 * rank) as f64 * excess);
    let between = |outer: f64, inner: f64| outer + inward * (inner - outer);
    Some((
        between(sorted[rank - 1], sorted[rank]),
        between(sorted[count - rank], sorted[count - rank - 1]),
    ))
}

/// Returns the 95 % confidence interval of the median of `minuend` minus the median of
/// `subtrahend`, for independent samples. Each end combines the half-widths of the two medians' own
/// intervals in quadrature.
pub(crate) fn median_difference_interval(
    minuend: &[f64],
    subtrahend: &[f64],
) -> Option<(f64, f64)> {
    let reaches = |values: &[f64]| {
        let (middle, (low, high)) = (median(values.iter().copied())?, median_interval(values)?);
        Some((middle, middle - low, high - middle))
    };
    let (first, first_down, first_up) = reaches(minuend)?;
    let (second, second_down, second_up) = reaches(subtrahend)?;
    let difference = first - second;
    Some((
        difference - in_quadrature(first_down, second_up),
        difference + in_quadrature(first_up, second_down),
    ))
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn five_values_give_no_interval_and_six_do() {
        assert_eq!(median_interval(&[]), None);
        assert_eq!(median_interval(&[1.0, 2.0, 3.0, 4.0, 5.0]), None);
        let (low, high) = median_interval(&[1.0, 2.0, 3.0, 4.0, 5.0, 6.0]).unwrap();
        assert!((1.0..2.0).contains(&low) && (low + high - 7.0).abs() < 1e-9, "{low} {high}");
    }

    #[test]
    fn intervals_cover_the_true_difference_about_as_often_as_they_claim() {
        let mut random = ChaCha8Rng::seed_from_u64(7);
        // The quantile functions of a narrow, a wide and a heavy-tailed distribution.
        let shapes: [fn(f64) -> f64; 3] =
            [|rank| 0.2 * rank, |rank| 40.0 * rank, |rank| 1.0 / (1.0 - rank)];
        for (first, second, count) in [(0, 0, 10), (1, 0, 14), (2, 2, 12), (2, 0, 30)] {
            let truth = shapes[first](0.5) - shapes[second](0.5);
            let mut draw = |shape: usize| -> Vec<f64> {
                (0..count).map(|_| shapes[shape](random.random())).collect()
            };
            let covers = |_: &u32| {
                let (low, high) = median_difference_interval(&draw(first), &draw(second)).unwrap();
                (low..=high).contains(&truth)
            };
            let covered = (0..1_000).filter(covers).count();
            assert!((925..=985).contains(&covered), "{first} {second} {count}: {covered}");
        }
    }

    #[test]
    fn the_two_medians_differ_only_for_an_even_count() {
        let both = |values: &[f64]| (median(values.to_vec()), lower_median(values.to_vec()));
        assert_eq!(both(&[]), (None, None));
        assert_eq!(both(&[3.0]), (Some(3.0), Some(3.0)));
        assert_eq!(both(&[9.0, 1.0, 5.0]), (Some(5.0), Some(5.0)));
        assert_eq!(both(&[4.0, 1.0]), (Some(2.5), Some(1.0)));
        assert_eq!(both(&[4.0, 1.0, 2.0, 3.0]), (Some(2.5), Some(2.0)));
    }
}
