//! Decides how much of its budget a survey spends on cool-downs, which keep one measurement from
//! disturbing the next.
//!
//! Long continuous (unbroken) runs have priority, because a single stall can decide their tail
//! latency. Short repeats (slices) are interleaved and give only medians, so they get a cool-down
//! only after a deletion.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::WIND_DOWN;
use super::steps::Steps;
use crate::studies::shared::schedule::Step;

/// The cool-down before a long continuous run takes at most `RUN_FRACTION` of the run's length.
/// `RESERVED_FRACTION` of that length is reserved for it in advance. Both are conventions.
const RUN_FRACTION: f64 = 2.0 / 3.0;
const RESERVED_FRACTION: f64 = RUN_FRACTION / 2.0;
/// The expected length of a cool-down, as a multiple of the stall-free time that it waits for. On
/// average, a stall comes halfway through that time and restarts it.
const QUIET_TIMES_PER_COOL_DOWN: f64 = 1.5;
/// The largest fraction of the budget that a cool-down may take, other than one before a long
/// continuous run. The value is a convention.
const BUDGET_FRACTION: f64 = 0.03;

impl Steps<'_> {
    /// Returns the seconds of the budget that are set aside for the cool-downs before the long
    /// continuous runs of `step`.
    pub(super) fn reserved_cool_down_s(&self, step: Step) -> f64 {
        let (runs, _) = self.planner.size(step);
        let quiet_s = self.machine.quiet_time().as_secs_f64();
        let each_s =
            (QUIET_TIMES_PER_COOL_DOWN * quiet_s).min(RESERVED_FRACTION * self.unbroken_s(step));
        // Short runs delete too little to disturb each other, so only the first of them needs a
        // cool-down.
        if each_s < quiet_s { quiet_s.min(runs as f64 * each_s) } else { runs as f64 * each_s }
    }

    /// Returns the mean time for which one repeat of `step` may cool down before each of its runs.
    pub(super) fn cool_down_per_run(&self, step: Step) -> Duration {
        let run_s = self.unbroken_s(step);
        if run_s == 0.0 {
            return Duration::ZERO;
        }
        let planner = &self.planner;
        let next = Step::LAST.iter().position(|last| *last == step).map_or(0, |index| index + 1);
        let later = Step::LAST[next..].iter().copied();
        let later =
            later.filter(|other| planner.budget.has(*other) && planner.run_s(*other).is_some());
        let needed_s: f64 = later.chain([step]).map(|other| planner.guess(other).seconds).sum();
        let spare_s = (self.time_left().as_secs_f64() - needed_s).max(0.0);
        let (runs, _) = planner.size(step);
        Duration::from_secs_f64((spare_s / runs.max(1) as f64).min(RUN_FRACTION * run_s))
    }

    /// Cools down before short repeats, before writes without brokers, or before the user's next
    /// command.
    pub(super) fn cool_down(&self, stop: &AtomicBool) {
        let allowed = Duration::from_secs_f64(BUDGET_FRACTION * self.planner.budget.total.seconds);
        self.machine.cool_down(allowed.min(self.time_left()), stop);
    }

    /// Returns the seconds of each long continuous run of `step`, or zero if it consists of short
    /// repeats.
    fn unbroken_s(&self, step: Step) -> f64 {
        let has_slices = step.parts().iter().any(|part| part.method(0.0).keeps_clusters);
        if has_slices { 0.0 } else { self.planner.run_s(step).unwrap_or(0.0) }
    }

    fn time_left(&self) -> Duration {
        let spent = self.machine.elapsed() + self.closing_time() + WIND_DOWN;
        self.planner.request.budget.saturating_sub(spent)
    }
}
