//! Derives warnings, such as of overload, from the record counts of one cell (combination of
//! settings).

use super::measured::RECONCILIATION_TOLERANCE;
use super::schema;

/// A cell counts as overloaded if it achieved less than this fraction of its target rate.
pub(super) const ACHIEVED_FRACTION_MIN: f64 = 0.98;
/// The overload warning. It omits the rates, so that several cells can share it.
pub(super) const OVERLOADED: &str =
    "overloaded, less was achieved than offered: latencies grow with the run's length";

pub(super) fn warnings(cell: &schema::Cell) -> Vec<String> {
    let mut warnings = Vec::new();
    let (rate, counts) = (&cell.rate, &cell.counts);
    let measured_s = cell.repeats.iter().map(|repeat| repeat.measured_s).sum();
    if let Some(asked) = rate.asked_per_s
        && cell.status == schema::Status::Complete
        && rate.achieved_per_s + counts.failed_per_s(measured_s) < ACHIEVED_FRACTION_MIN * asked
    {
        warnings.push(OVERLOADED.to_owned());
    }
    if counts.unanswered_records + counts.unsent_records > 0 {
        warnings.push(format!(
            "{} records without a response and {} never sent by the end: their latencies are missing",
            counts.unanswered_records, counts.unsent_records
        ));
    }
    for (name, count) in &cell.errors {
        warnings.push(count.describe(name));
    }
    if let Some(lost) = cell.isr.as_ref().map(|isr| isr.lost_events).filter(|&lost| lost > 0) {
        warnings
            .push(format!("{lost} ISR events were lost, so the ISR counts and times are too low"));
    }
    if cell.reconciliation.agrees == Some(false) {
        warnings.push(format!(
            "the stages do not account for the latency within {:.0} % at p50",
            100.0 * RECONCILIATION_TOLERANCE
        ));
    }
    if cell.factors.load_mode == "closed" {
        warnings.push(
            "closed loop: a slow response delays the load, so the tail is understated".to_owned(),
        );
    }
    warnings
}

impl schema::Cell {
    /// Returns whether the cell has the warning that it did not sustain its target rate.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.warnings.iter().any(|warning| warning == OVERLOADED)
    }
}

impl schema::Counts {
    /// Returns the failed records per second. They lower the achieved rate but build no backlog, so
    /// they are not counted as overload.
    fn failed_per_s(&self, measured_s: f64) -> f64 {
        if measured_s > 0.0 { self.failed_records as f64 / measured_s } else { 0.0 }
    }
}

impl schema::ErrorCount {
    pub(crate) fn describe(&self, error: &str) -> String {
        let noun = if self.batches == 1 { "batch" } else { "batches" };
        format!("{} {noun} failed with {error}", self.batches)
    }
}
