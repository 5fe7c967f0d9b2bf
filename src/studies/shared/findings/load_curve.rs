//! Computes the latency of `acks=all` at each load, with the producer's linger subtracted.
//!
//! Light load has no linger and the heavier loads have one, so their latencies are comparable only
//! without it.

use super::latency::Load;
use super::{Findings, find, has};
use crate::analysis::results::schema::Cell;
use crate::config::units::duration_from_str;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::studies::shared::estimate::Estimate;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::stored::{Method, Survey};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Percentile {
    P50,
    P99,
}

impl Percentile {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Percentile::P50 => "p50",
            Percentile::P99 => "p99",
        }
    }
}

/// Returns each load at which `percentile` was measured, in MB/s and in ascending order, with the
/// latency in ms. Each value keeps the uncertainty marks that it has in the tables.
pub(crate) fn of(
    survey: &Survey,
    findings: &Findings,
    mode: DurabilityMode,
    percentile: Percentile,
) -> Vec<(f64, Figure)> {
    let point = |load: Load| {
        let latency = findings.latency(load, mode, Acks::All)?;
        let (figure, part) = match (percentile, survey.record.method) {
            (Percentile::P50, _) => (latency.p50?, load.slices()),
            (Percentile::P99, Method::Slices) => (latency.tail.p99?, load.slices()),
            (Percentile::P99, Method::UnbrokenRuns) => (latency.tail.p99?, load.unbroken_runs()?),
        };
        let cell = find(survey, part, |factors| has(factors, mode, Acks::All))?;
        let linger = survey.result(part)?.workload.load.get("linger")?.as_str()?;
        let linger_ms = 1e3 * duration_from_str(linger).ok()?.as_secs_f64();
        let estimate = without_linger(figure.estimate, linger_ms, from_send_ms(cell, percentile))?;
        Some((survey.record.megabytes(cell.rate.asked_per_s?), Figure { estimate, ..figure }))
    };
    [Load::Light, Load::Half, Load::Heavy].into_iter().filter_map(point).collect()
}

/// Returns `percentile` of the time from sending a batch to its acknowledgement.
fn from_send_ms(cell: &Cell, percentile: Percentile) -> Option<f64> {
    let ns = cell.latency.acknowledged_service.percentiles_ns.get(percentile.name())?;
    Some(*ns as f64 / 1e6)
}

/// Subtracts the linger from `total`, which is measured from a record's scheduled send time. The
/// range is shifted by the same amount.
///
/// `from_send_ms` excludes the linger, but also the time for which a stall kept batches from being
/// sent. So at most `linger_ms` is subtracted, and stalls still count.
fn without_linger(total: Estimate, linger_ms: f64, from_send_ms: Option<f64>) -> Option<Estimate> {
    if linger_ms == 0.0 {
        return Some(total);
    }
    let removed_ms = (total.value - from_send_ms?).clamp(0.0, linger_ms);
    let range = total.range.map(|(low, high)| (low - removed_ms, high - removed_ms));
    Some(Estimate { value: total.value - removed_ms, range, ..total })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remainder(total_ms: f64, linger_ms: f64, from_send_ms: Option<f64>) -> Option<f64> {
        let total =
            Estimate { value: total_ms, range: Some((total_ms, total_ms + 1.0)), rounds: 9 };
        let estimate = without_linger(total, linger_ms, from_send_ms)?;
        assert_eq!(estimate.range, Some((estimate.value, estimate.value + 1.0)));
        Some(estimate.value)
    }

    #[test]
    fn the_linger_is_removed_and_the_wait_behind_a_stall_is_not() {
        assert_eq!(remainder(4.0, 6.0, Some(1.0)), Some(1.0));
        assert_eq!(remainder(300.0, 6.0, Some(2.0)), Some(294.0));
        assert_eq!(remainder(0.5, 0.0, Some(0.25)), Some(0.5));
        assert_eq!(remainder(4.0, 6.0, None), None);
    }

    #[test]
    fn disturbed_slices_cannot_raise_a_point_above_the_tables_value() {
        assert_eq!(remainder(4.0, 6.0, Some(50.0)), Some(4.0));
    }
}
