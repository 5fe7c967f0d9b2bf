//! Estimates the confidence interval of a statistic, such as a p99, by a bootstrap over blocks of
//! samples.
//!
//! Blocks are drawn with replacement, and the statistic is recomputed from each draw. The standard
//! deviation of its logarithm over many draws is its standard error. Two corrections suit the three
//! to ten blocks that a run has: the bootstrap's variance, which is `(n - 1) / n` of the true one,
//! is scaled up, and the interval is Student's instead of the normal one. Ratios are handled as
//! logarithms, so that twice as fast and twice as slow are equally far from no change.

use rand::RngExt;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use statrs::distribution::{ContinuousCDF, StudentsT};

/// The number of resamples per statistic, which gives the standard error to within about 2 %.
const DRAWS: usize = 1_000;

/// The confidence level of all intervals, which is the conventional 95 %.
pub const CONFIDENCE: f64 = 0.95;

/// The lower limit of a statistic's relative standard error, which is half the width of a histogram
/// bucket.
const RESOLUTION: f64 = 0.0005;

/// The minimum number of blocks for an interval, because a variance needs two observations.
pub const BLOCKS_MIN: usize = 2;

/// The logarithm of a statistic or of a ratio, estimated from blocks, with its uncertainty.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The logarithm of the estimate.
    pub log: f64,
    /// The standard error of `log`.
    pub standard_error: f64,
    /// The degrees of freedom of the standard error.
    pub freedom: f64,
}

impl Estimate {
    /// Returns the lower and upper end of the interval that covers the true logarithm with the
    /// probability [`CONFIDENCE`].
    pub fn interval(&self) -> (f64, f64) {
        let reach = self.student().inverse_cdf(0.5 + CONFIDENCE / 2.0) * self.standard_error;
        (self.log - reach, self.log + reach)
    }

    /// Returns the one-sided p-value of the estimate, under the hypothesis that the true logarithm
    /// is at most `threshold`.
    pub fn probability_above(&self, threshold: f64) -> f64 {
        self.student().cdf(-(self.log - threshold) / self.standard_error)
    }

    /// Returns the number of blocks per side that would narrow the interval's half-width to
    /// `reach`, given that this estimate came from `blocks` blocks.
    pub fn blocks_needed(&self, blocks: usize, reach: f64) -> usize {
        let (low, high) = self.interval();
        let shrink = (high - low) / 2.0 / reach;
        ((blocks as f64 * shrink * shrink).ceil() as usize).max(blocks + 1)
    }

    fn student(&self) -> StudentsT {
        StudentsT::new(0.0, 1.0, self.freedom)
            .expect("freedom is at least 1: there are two blocks or more")
    }
}

/// A function that computes a statistic from the blocks whose indexes it is given.
pub type Figure<'a> = &'a dyn Fn(&[usize]) -> Option<f64>;

/// Estimates the ratio `new / base` from independent blocks. Each side is a number of blocks and
/// the statistic over them.
///
/// Returns `None` if a side has fewer than [`BLOCKS_MIN`] blocks, or if its statistic does not
/// exist or is not positive.
pub fn ratio(base: (usize, Figure<'_>), new: (usize, Figure<'_>), seed: u64) -> Option<Estimate> {
    let one = single(base.0, base.1, seed)?;
    let other = single(new.0, new.1, seed.wrapping_add(1))?;
    let (a, b) = (one.standard_error.powi(2), other.standard_error.powi(2));
    // The Welch-Satterthwaite degrees of freedom.
    let freedom = (a + b).powi(2) / (a * a / one.freedom + b * b / other.freedom);
    Some(Estimate { log: other.log - one.log, standard_error: (a + b).sqrt(), freedom })
}

/// Estimates `new / base` from paired blocks, such as those of alternating runs, so that shared
/// noise cancels. Returns `None` in the same cases as [`ratio`].
pub fn paired_ratio(
    blocks: usize,
    base: Figure<'_>,
    new: Figure<'_>,
    seed: u64,
) -> Option<Estimate> {
    single(blocks, &|picks| Some(new(picks)? / base(picks)?), seed)
}

/// Returns the interval in which another run's statistic lies with the probability [`CONFIDENCE`].
/// `figure` computes the statistic from how often each block was drawn.
pub(crate) fn prediction_interval(blocks: usize, figure: &dyn Fn(&[u64]) -> f64) -> (f64, f64) {
    const DRAWS: usize = 400;
    let mut random = ChaCha8Rng::seed_from_u64(blocks as u64);
    let draw = |_| {
        // Drawing only half the blocks doubles the variance, which accounts for the noise of both
        // this run and the run that is predicted.
        let mut counts = vec![0; blocks];
        (0..blocks.div_ceil(2)).for_each(|_| counts[random.random_range(0..blocks)] += 1);
        figure(&counts)
    };
    let mut draws: Vec<_> = (0..DRAWS).map(draw).collect();
    draws.sort_by(f64::total_cmp);
    (draws[DRAWS / 40], draws[DRAWS - 1 - DRAWS / 40])
}

/// Returns the statistic `figure` of each block by itself.
pub(crate) fn singles(blocks: usize, figure: Figure<'_>) -> Vec<f64> {
    (0..blocks).filter_map(|block| figure(&[block])).collect()
}

/// Estimates the logarithm of the statistic `figure` over `blocks` blocks. Returns `None` in the
/// same cases as [`ratio`].
pub fn single(blocks: usize, figure: Figure<'_>, seed: u64) -> Option<Estimate> {
    if blocks < BLOCKS_MIN {
        return None;
    }
    let log = |picks: &[usize]| figure(picks).filter(|value| *value > 0.0).map(f64::ln);
    let all: Vec<usize> = (0..blocks).collect();
    let estimate = log(&all)?;
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut picks = all;
    let mut draws = Vec::with_capacity(DRAWS);
    for _ in 0..DRAWS {
        picks.fill_with(|| random.random_range(0..blocks));
        draws.extend(log(&picks));
    }
    // If most resamples are empty, the rest give no reliable estimate.
    if draws.len() < DRAWS / 2 {
        return None;
    }
    let count = draws.len() as f64;
    let mean = draws.iter().sum::<f64>() / count;
    let variance = draws.iter().map(|draw| (draw - mean).powi(2)).sum::<f64>() / count;
    let corrected = variance * blocks as f64 / (blocks - 1) as f64;
    Some(Estimate {
        log: estimate,
        standard_error: corrected.sqrt().max(RESOLUTION),
        freedom: (blocks - 1) as f64,
    })
}
