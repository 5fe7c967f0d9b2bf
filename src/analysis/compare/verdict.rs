//! Verdicts on estimates, and corrections for multiple comparisons.
//!
//! A change is better or worse only if its whole confidence interval lies beyond the smallest
//! change that matters. Where many metrics are judged at once, the p-values are corrected for their
//! number (spec/measurement.md M22).

use serde::Serialize;

use crate::analysis::statistics::bootstrap::{CONFIDENCE, Estimate};

/// The verdict on a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Significantly better, by more than the smallest change that matters.
    Better,
    /// Significantly worse, by more than the smallest change that matters.
    Worse,
    /// The whole interval is within the smallest change that matters.
    Same,
    /// The data support none of the other verdicts.
    TooNoisy,
}

impl Verdict {
    /// Returns the verdict's label in tables.
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Better => "better",
            Verdict::Worse => "WORSE",
            Verdict::Same => "same",
            Verdict::TooNoisy => "noisy",
        }
    }
}

/// The correction for multiple comparisons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Correction {
    /// Holm's method, which limits the family-wise error rate to 5 %. It suits the regression gate,
    /// where one false alarm fails the whole run.
    Holm,
    /// Benjamini-Hochberg: limits the false discovery rate to 5 %. Suits an exploratory table.
    FalseDiscovery,
}

impl Correction {
    /// Adjusts the p-values for multiple comparisons, keeping their order.
    pub fn adjust(self, probabilities: &[f64]) -> Vec<f64> {
        let count = probabilities.len();
        let mut order: Vec<usize> = (0..count).collect();
        order.sort_by(|a, b| probabilities[*a].total_cmp(&probabilities[*b]));
        let mut adjusted = vec![1.0; count];
        match self {
            Correction::Holm => {
                let mut least: f64 = 0.0;
                for (rank, index) in order.into_iter().enumerate() {
                    least = least.max(probabilities[index] * (count - rank) as f64);
                    adjusted[index] = least.min(1.0);
                }
            }
            Correction::FalseDiscovery => {
                let mut most: f64 = 1.0;
                for (rank, index) in order.into_iter().enumerate().rev() {
                    most = most.min(probabilities[index] * count as f64 / (rank + 1) as f64);
                    adjusted[index] = most;
                }
            }
        }
        adjusted
    }
}

/// Returns the two-sided p-value of `estimate` under the hypothesis that the true change is no
/// larger than the fraction `same_within`.
pub fn probability(estimate: &Estimate, same_within: f64) -> f64 {
    let reach = same_within.ln_1p();
    let mirrored = Estimate { log: -estimate.log, ..*estimate };
    let nearer = estimate.probability_above(reach).min(mirrored.probability_above(reach));
    (2.0 * nearer).min(1.0)
}

/// Returns the verdict on a metric for which lower is better. `adjusted` is the [`probability`]
/// after correction for multiple comparisons.
pub fn verdict(estimate: &Estimate, adjusted: f64, same_within: f64) -> Verdict {
    let reach = same_within.ln_1p();
    let (low, high) = estimate.interval();
    if adjusted < 1.0 - CONFIDENCE {
        if estimate.log > 0.0 { Verdict::Worse } else { Verdict::Better }
    } else if -reach <= low && high <= reach {
        Verdict::Same
    } else {
        Verdict::TooNoisy
    }
}
