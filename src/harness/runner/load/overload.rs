//! Ends a fixed-rate load early once it has clearly failed, so that a cluster is overloaded for
//! only a few seconds.
//!
//! A single pause must not end a run, so each sign of failure has to last for several consecutive
//! seconds.

use std::time::Duration;

use crate::analysis::results::culprit::LATE_FRACTION_MAX;
use crate::analysis::results::observed::keeps_up;
use crate::load::driver::load::LoadMode;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::{Phase, Progress};

/// The number of consecutive seconds of too few or too late acknowledgements that can end a load.
/// The value is a convention: a pause of three seconds affects at most four one-second intervals,
/// and so is not enough.
const SECONDS_IN_A_ROW: u32 = 5;
/// The backlog, in seconds of load, above which a load that keeps falling behind is ended,
/// unless `stall_max` allows more. It is twice the backlog that `survey::judge` still treats as a
/// temporary stall.
const BACKLOG_S_MIN: f64 = 1.0;
/// The fraction of a second's records that must exceed the latency limit for that second to count
/// as late. The value is a convention.
const LATE_SECOND_FRACTION: f64 = 0.1;

/// The cumulative progress of a load. Record counts are divided by the offered rate, and so are in
/// seconds of load.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reading {
    pub(crate) due_s: f64,
    pub(crate) acknowledged_s: f64,
    /// The records whose acknowledgement latency exceeded the limit, in seconds of load.
    pub(crate) late_s: f64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Overload {
    pub(crate) limit: Option<Duration>,
    stall_max: Duration,
    last: Reading,
    short_seconds: u32,
    late_seconds: u32,
    is_clear: bool,
}

impl Overload {
    pub(crate) fn new(limit: Option<Duration>) -> Overload {
        Overload { limit, ..Overload::default() }
    }

    /// Returns this detector, changed so that a backlog of up to `stall_max` of load never counts
    /// as a failure.
    pub(crate) fn allowing(self, stall_max: Duration) -> Overload {
        Overload { stall_max, ..self }
    }

    /// Processes the reading `now`, and returns whether a run that is planned for `planned_s`
    /// seconds has clearly failed. Call it once a second.
    pub(crate) fn read(&mut self, now: Reading, planned_s: f64) -> bool {
        let last = std::mem::replace(&mut self.last, now);
        let due_s = now.due_s - last.due_s;
        let is_short = !keeps_up((now.acknowledged_s - last.acknowledged_s) / due_s);
        let is_late = now.late_s - last.late_s > LATE_SECOND_FRACTION * due_s;
        self.short_seconds = if is_short { self.short_seconds + 1 } else { 0 };
        self.late_seconds = if is_late { self.late_seconds + 1 } else { 0 };
        let is_behind =
            now.due_s - now.acknowledged_s > BACKLOG_S_MIN.max(self.stall_max.as_secs_f64());
        // Treat the run as failed once the records above the latency limit are twice as many as
        // `LATE_FRACTION_MAX` allows for its whole planned duration.
        let is_lost = now.late_s > 2.0 * LATE_FRACTION_MAX * planned_s;
        self.is_clear |= (is_behind && self.short_seconds >= SECONDS_IN_A_ROW)
            || (is_lost && self.late_seconds >= SECONDS_IN_A_ROW);
        self.is_clear
    }

    /// Processes one of the load generator's progress reports, calling [`Overload::read`] at most
    /// once a second. Returns whether the run has clearly failed.
    pub(super) fn watch(&mut self, spec: &CellSpec, now: &Progress<'_>) -> bool {
        let (LoadMode::OpenLoop { rate, .. }, Phase::Measuring) = (spec.load, now.phase) else {
            return false;
        };
        let due_s = now.elapsed.saturating_sub(spec.warmup).as_secs_f64();
        if due_s < self.last.due_s + 1.0 {
            return self.is_clear;
        }
        let acknowledged_s = now.records_acknowledged as f64 / rate.records_per_s();
        let late_s =
            acknowledged_s * self.limit.map_or(0.0, |limit| now.acknowledged.share_above(limit));
        self.read(Reading { due_s, acknowledged_s, late_s }, spec.duration.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a load of 120 s, and returns the second in which it is ended, if any. `each`
    /// returns the seconds of load that are acknowledged, and that are late, in a given second.
    fn ends_at(each: impl Fn(u32) -> (f64, f64)) -> Option<u32> {
        let (mut overload, mut now) = (Overload::default(), Reading::default());
        (1..=120).find(|second| {
            let (acknowledged_s, late_s) = each(*second);
            now.due_s += 1.0;
            now.acknowledged_s += acknowledged_s;
            now.late_s += late_s;
            overload.read(now, 120.0)
        })
    }

    #[test]
    fn a_lasting_backlog_or_lateness_ends_a_run_within_seconds() {
        assert_eq!(ends_at(|_| (0.5, 0.0)), Some(5));
        assert_eq!(ends_at(|second| (if second > 100 { 0.85 } else { 1.0 }, 0.0)), Some(107));
        assert_eq!(ends_at(|_| (1.0, 1.0)), Some(5));
        assert_eq!(ends_at(|_| (1.0, 0.25)), Some(10));
    }

    #[test]
    fn a_pause_or_a_few_late_records_do_not() {
        let paused = |second| match second {
            10..=12 => (0.0, 0.0),
            13..=15 => (2.0, 2.0),
            _ => (1.0, 0.0),
        };
        assert_eq!(ends_at(paused), None);
        assert_eq!(ends_at(|_| (1.0, 0.02)), None);
    }
}
