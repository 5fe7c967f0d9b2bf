//! A bar on a measured ratio is met only if the ratio's whole 95 % interval meets it.

use std::ops::RangeBounds;

use statrs::distribution::{ContinuousCDF, StudentsT};
use statrs::statistics::Statistics;

use super::bars::Bar;
use super::numbers;
use crate::results::schema::Cell;

/// An interval whose ends are further apart than this factor says less than the single values.
const WIDTH_MAX: f64 = 10.0;

/// Whether the interval of a ratio is worth printing.
pub(crate) fn is_informative((low, high): (f64, f64)) -> bool {
    high <= WIDTH_MAX * low
}

/// `1.02, 3.40`.
pub(crate) fn listed(ratios: &[f64]) -> String {
    ratios.iter().copied().map(numbers::significant).collect::<Vec<_>>().join(", ")
}

/// `figure` of `cell` over that of `twin`, for each pair of repeats. `figure` is given a cell reduced
/// to one repeat and its acknowledgement latency.
pub(crate) fn ratios(cell: &Cell, twin: &Cell, figure: impl Fn(&Cell) -> Option<f64>) -> Vec<f64> {
    let singles = |cell: &Cell| {
        let mut single = cell.clone();
        let repeats = std::mem::take(&mut single.repeats).into_iter();
        let figures = repeats.map(|repeat| {
            single.latency.acknowledged = repeat.acknowledged.clone();
            single.repeats = vec![repeat];
            figure(&single)
        });
        figures.collect::<Vec<_>>()
    };
    singles(cell)
        .into_iter()
        .zip(singles(twin))
        .filter_map(|(own, base)| Some(own? / base?))
        .collect()
}

/// Student's interval of the geometric mean; `None` for fewer than two ratios.
fn interval(ratios: &[f64]) -> Option<(f64, f64)> {
    let logs: Vec<f64> = ratios.iter().map(|it| it.ln()).filter(|it| it.is_finite()).collect();
    let count = logs.len() as f64;
    let student = StudentsT::new(0.0, 1.0, count - 1.0).ok()?;
    let reach = student.inverse_cdf(0.975) * logs.iter().std_dev() / count.sqrt();
    let mean = logs.iter().mean();
    Some(((mean - reach).exp(), (mean + reach).exp()))
}

impl Bar {
    /// No longer met if the interval of `ratios`, one per repeat, reaches beyond `allowed`.
    pub(crate) fn unless_crossed(self, ratios: &[f64], allowed: impl RangeBounds<f64>) -> Bar {
        let crosses = |(low, high): &(f64, f64)| !allowed.contains(low) || !allowed.contains(high);
        let Some((low, high)) = interval(ratios).filter(|ends| self.is_met && crosses(ends)) else {
            return self;
        };
        let why = match is_informative((low, high)) {
            true => format!("the 95 % interval is {low:.2}x to {high:.2}x"),
            false => format!("too few repeats ({})", listed(ratios)),
        };
        Bar { measured: format!("{}; not shown: {why}", self.measured), is_met: false, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_does_not_hold_if_its_interval_crosses_the_limit() {
        let met = Bar {
            of: String::new(),
            expected: String::new(),
            measured: "1.2x".to_owned(),
            is_met: true,
        };
        let judged = |ratios: &[f64]| met.clone().unless_crossed(ratios, ..=1.5);
        assert_eq!((judged(&[1.19, 1.2, 1.21]), judged(&[1.2])), (met.clone(), met.clone()));
        let crossed = judged(&[1.0, 1.2, 1.44]);
        assert!(!crossed.is_met && crossed.measured.ends_with("0.76x to 1.89x"), "{crossed:?}");
        assert!(judged(&[1.0, 1.44]).measured.ends_with("too few repeats (1.00, 1.44)"));
        assert!(!met.clone().unless_crossed(&[1.0, 1.2, 1.44], 1.0..).is_met);
    }
}
