//! Medians of small samples.

/// The middle value, or the mean of the two middle values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    middle_pair(values).map(|(lower, upper)| lower.midpoint(upper))
}

/// The [`median`] of a benchmark's rounds, of which there is at least one.
pub(crate) fn median_of_rounds(values: impl IntoIterator<Item = f64>) -> f64 {
    median(values).expect("at least one round")
}

/// The middle value, or the lower of two: the nearest-rank p50, as a histogram reports it.
pub(crate) fn lower_median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    middle_pair(values).map(|(lower, _)| lower)
}

/// The two middle values, which are one value for an odd count.
pub(crate) fn middle_pair(values: impl IntoIterator<Item = f64>) -> Option<(f64, f64)> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable_by(f64::total_cmp);
    Some((values[values.len().checked_sub(1)? / 2], values[values.len() / 2]))
}

#[cfg(test)]
mod tests {
    use super::*;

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
