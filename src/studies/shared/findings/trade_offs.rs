//! Computes what fsync costs in throughput, and where `O_DIRECT` differs from fsync. Only what
//! exceeds the noise counts as a difference.

use super::Findings;
use super::latency::Load;
use super::maxima::Scenario;
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{self, DirectDsync, Fsync, PageCache};
use crate::studies::shared::estimate::Estimate;

/// The smallest ratio by which `O_DIRECT` is said to differ from fsync. Several metrics are
/// compared, so one of them may differ slightly by chance. The value is a convention.
const CONTRAST_MIN: f64 = 1.05;

/// The fraction of the page cache's maximum throughput that is lost with fsync.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ThroughputCost {
    Lost {
        fraction: f64,
        is_rough: bool,
    },
    /// The difference is within the noise, which allows for the loss of this fraction.
    AtMost(f64),
    /// fsync was significantly faster.
    Nothing,
    /// No loss was found, but the maxima are too uncertain to exclude one.
    Undecided,
}

impl ThroughputCost {
    /// Judges the `ratio` of fsync's maximum to the page cache's. Uncertain maxima give no upper
    /// bound, since whatever disturbed them may have hidden a loss.
    fn of(ratio: Estimate, is_rough: bool) -> ThroughputCost {
        match ratio.ratio_bounds() {
            (_, high) if high < 1.0 => {
                ThroughputCost::Lost { fraction: 1.0 - ratio.value, is_rough }
            }
            _ if is_rough => ThroughputCost::Undecided,
            (low, _) if low >= 1.0 => ThroughputCost::Nothing,
            (low, _) if ratio.range.is_some() => ThroughputCost::AtMost(1.0 - low),
            _ => ThroughputCost::Undecided,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aspect {
    /// The p50 of `acks=all`.
    Latency(Load),
    Throughput(Scenario),
}

/// One metric with `O_DIRECT`, compared with the same metric with fsync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contrast {
    pub(crate) aspect: Aspect,
    /// The value with `O_DIRECT`, divided by that with fsync.
    pub(crate) ratio: Estimate,
    /// Whether either value is uncertain.
    pub(crate) is_rough: bool,
}

impl Contrast {
    /// Returns the factor by which `O_DIRECT` is better, which is below 1 if it is worse. Returns
    /// `None` if the difference is slight or within the noise.
    pub(crate) fn advantage(&self) -> Option<f64> {
        let (low, high) = self.ratio.ratio_bounds();
        let advantage = match self.aspect {
            Aspect::Latency(_) => self.ratio.value.recip(),
            Aspect::Throughput(_) => self.ratio.value,
        };
        let is_large = advantage.max(advantage.recip()) >= CONTRAST_MIN;
        (is_large && (low > 1.0 || high < 1.0)).then_some(advantage)
    }
}

impl Findings {
    pub(crate) fn throughput_cost(&self, scenario: Scenario) -> Option<ThroughputCost> {
        let (ratio, is_rough) = self.ratio_of_maxima(scenario, Fsync, PageCache)?;
        Some(ThroughputCost::of(ratio, is_rough))
    }

    /// Returns every metric that was measured both with `O_DIRECT` and with fsync.
    pub(crate) fn direct_contrasts(&self) -> Vec<Contrast> {
        let latencies = Load::MAIN.into_iter().filter_map(|load| {
            let [direct, synced] =
                [DirectDsync, Fsync].map(|mode| self.latency(load, mode, Acks::All));
            let is_rough = direct?.p50?.is_uncertain() || synced?.p50?.is_uncertain();
            let ratio = direct?.ratio_to_fsync?.estimate;
            Some(Contrast { aspect: Aspect::Latency(load), ratio, is_rough })
        });
        let throughputs = Scenario::UNTUNED.into_iter().filter_map(|scenario| {
            let (ratio, is_rough) = self.ratio_of_maxima(scenario, DirectDsync, Fsync)?;
            Some(Contrast { aspect: Aspect::Throughput(scenario), ratio, is_rough })
        });
        latencies.chain(throughputs).collect()
    }

    /// Returns the maximum of `mode` divided by that of `base`, and whether either is uncertain.
    fn ratio_of_maxima(
        &self,
        scenario: Scenario,
        mode: DurabilityMode,
        base: DurabilityMode,
    ) -> Option<(Estimate, bool)> {
        let (own, base) = (self.maximum(scenario, mode)?, self.maximum(scenario, base)?);
        let is_rough = own.megabytes_per_s.is_uncertain() || base.megabytes_per_s.is_uncertain();
        Some((own.over(base)?, is_rough))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ratio(value: f64, factor: Option<f64>) -> Estimate {
        Estimate { value, range: factor.map(|factor| (value / factor, value * factor)), rounds: 3 }
    }

    #[test]
    fn a_loss_of_throughput_is_stated_only_beyond_its_noise() {
        let cost = |value, factor| ThroughputCost::of(ratio(value, factor), false);
        assert_eq!(cost(0.75, Some(1.2)), ThroughputCost::Lost { fraction: 0.25, is_rough: false });
        assert!(matches!(cost(0.75, Some(1.8)), ThroughputCost::AtMost(most) if most > 0.5));
        assert_eq!(cost(1.4, Some(1.2)), ThroughputCost::Nothing);
        assert_eq!(cost(0.75, None), ThroughputCost::Undecided);
        assert!(matches!(cost(0.4, None), ThroughputCost::Lost { .. }));
        let uncertain = |value, factor| ThroughputCost::of(ratio(value, Some(factor)), true);
        assert_eq!([uncertain(1.4, 1.5), uncertain(1.4, 1.2)], [ThroughputCost::Undecided; 2]);
        assert_eq!(uncertain(0.5, 1.5), ThroughputCost::Lost { fraction: 0.5, is_rough: true });
    }

    #[test]
    fn o_direct_is_better_with_less_latency_or_more_throughput_beyond_the_noise() {
        let (latency, throughput) =
            (Aspect::Latency(Load::Half), Aspect::Throughput(Scenario::Keyed));
        for (aspect, value, factor, expected) in [
            (latency, 0.5, 1.2, Some(2.0)),
            (throughput, 0.5, 1.2, Some(0.5)),
            (throughput, 1.3, 1.8, None),
            (latency, 1.02, 1.001, None),
        ] {
            let contrast = Contrast { aspect, ratio: ratio(value, Some(factor)), is_rough: false };
            assert_eq!(contrast.advantage(), expected, "{contrast:?}");
        }
    }
}
