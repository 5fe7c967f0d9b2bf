//! How much of its budget a survey spends on rests, which keep one measurement from disturbing the next.
//!
//! A single stall decides the tail of an unbroken run, so those runs come first. Slices yield medians
//! and take turns, and rest only after a deletion.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::WIND_DOWN;
use super::steps::Steps;
use crate::survey::schedule::Step;

/// The rests before a step's unbroken runs take at most this share of the runs' own time, and half as
/// much is kept for them from the start. Both are conventions.
const RUN_SHARE: f64 = 2.0 / 3.0;
const RESERVED_SHARE: f64 = RUN_SHARE / 2.0;
/// Derived: a stall comes halfway through the quiet time on average, and starts it over.
const QUIET_TIMES_PER_REST: f64 = 1.5;
/// A rest before anything else takes at most this share of the budget. The value is a convention.
const BUDGET_SHARE: f64 = 0.03;

impl Steps<'_> {
    /// The seconds that the rounds leave for the rests of `step`.
    pub(super) fn reserved_rest_s(&self, step: Step) -> f64 {
        let (runs, _) = self.planner.size(step);
        let quiet_s = self.machine.quiet_time().as_secs_f64();
        let each_s = (QUIET_TIMES_PER_REST * quiet_s).min(RESERVED_SHARE * self.unbroken_s(step));
        // Shorter runs free too little to disturb each other, so only the first of them rests.
        if each_s < quiet_s { quiet_s.min(runs as f64 * each_s) } else { runs as f64 * each_s }
    }

    /// How long one repeat of `step` may rest before each of its runs, on average.
    pub(super) fn rest_per_run(&self, step: Step) -> Duration {
        let run_s = self.unbroken_s(step);
        if run_s == 0.0 {
            return Duration::ZERO;
        }
        let planner = &self.planner;
        let next = Step::LAST.iter().position(|last| *last == step).map_or(0, |index| index + 1);
        let later = Step::LAST[next..].iter().copied();
        let later = later.filter(|it| planner.budget.has(*it) && planner.run_s(*it).is_some());
        let needed_s: f64 = later.chain([step]).map(|it| planner.guess(it).seconds).sum();
        let spare_s = (self.time_left().as_secs_f64() - needed_s).max(0.0);
        let (runs, _) = planner.size(step);
        Duration::from_secs_f64((spare_s / runs.max(1) as f64).min(RUN_SHARE * run_s))
    }

    /// Rests before slices or plain writes, or before the next command.
    pub(super) fn rest(&self, stop: &AtomicBool) {
        let allowed = Duration::from_secs_f64(BUDGET_SHARE * self.planner.budget.total.seconds);
        self.machine.rest(allowed.min(self.time_left()), stop);
    }

    /// The length of each unbroken run of `step`; zero if it has slices.
    fn unbroken_s(&self, step: Step) -> f64 {
        let has_slices = step.parts().iter().any(|part| part.method(0.0).keeps_clusters);
        if has_slices { 0.0 } else { self.planner.run_s(step).unwrap_or(0.0) }
    }

    fn time_left(&self) -> Duration {
        let spent = self.machine.elapsed() + self.closing_time() + WIND_DOWN;
        self.planner.request.budget.saturating_sub(spent)
    }
}
