//! Helpers for benchmarks that measure several alternatives (sides) in interleaved rounds: the
//! order within a round, and the range of a ratio over the rounds.

use crate::analysis::statistics::median::median_of_rounds;

/// Yields `0..sides`, reversed in odd rounds so that no side always runs first.
pub(crate) fn interleaved(round: usize, sides: usize) -> impl Iterator<Item = usize> {
    (0..sides).map(move |side| if round % 2 == 1 { sides - 1 - side } else { side })
}

/// The ratio of ackmark's measurement to that of its reference, such as fio, in each round of a
/// benchmark.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ratios(pub(crate) Vec<f64>);

impl Ratios {
    pub(crate) fn of(ours: &[f64], reference: &[f64]) -> Ratios {
        Ratios(ours.iter().zip(reference).map(|(ours, reference)| ours / reference).collect())
    }

    pub(crate) fn median(&self) -> f64 {
        median_of_rounds(self.0.iter().copied())
    }

    /// Formats `median` with the range of the rounds, as in `1.26 (1.10-2.30, 3 rounds)`. Appends
    /// `undecided` if only some rounds meet the target.
    pub(crate) fn around(&self, median: f64, meets: impl Fn(f64) -> bool) -> String {
        let low = self.0.iter().copied().fold(f64::INFINITY, f64::min);
        let high = self.0.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let doubt = if meets(low) == meets(high) { "" } else { ", undecided" };
        match self.0.len() {
            1 => format!("{median:.2} (1 round)"),
            rounds => format!("{median:.2} ({low:.2}-{high:.2}, {rounds} rounds){doubt}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_that_spans_the_target_is_undecided() {
        let ratios = Ratios::of(&[2.2, 2.3, 1.26], &[2.0, 1.0, 1.0]);
        assert_eq!(
            ratios.around(1.26, |ratio| ratio <= 1.2),
            "1.26 (1.10-2.30, 3 rounds), undecided"
        );
        for target in [1.0, 2.3] {
            assert_eq!(ratios.around(1.26, |ratio| ratio <= target), "1.26 (1.10-2.30, 3 rounds)");
        }
    }

    #[test]
    fn the_order_alternates() {
        assert!((0..2).flat_map(|round| interleaved(round, 3)).eq([0, 1, 2, 2, 1, 0]));
    }
}
