//! Divides a survey's time and bytes among its rounds, steps and maxima.
//!
//! Every side holds its maximum equally long. If time or bytes are short, the maxima are served
//! first, and the steps that write most are shortened first. The constants are conventions.

use std::time::Duration;

use crate::studies::shared::cost::Cost;

/// The unmeasured start of each step, in which its queues fill.
pub(super) const WARM_UP: Duration = Duration::from_millis(200);
/// The seconds that a step takes beyond its length: its warm-up, and connecting its producers.
pub(super) const STEP_OVERHEAD_S: f64 = WARM_UP.as_secs_f64() + 0.1;
/// A maximum may write this multiple of what its side is expected to. The limit keeps the page
/// cache from taking in more than the disk can write back in time.
pub(super) const HEADROOM: f64 = 1.2;
/// The fewest rounds that give a useful interval.
pub(super) const ROUNDS_MIN: usize = 3;
/// The rounds that are planned if they leave ample lengths. Four halve the interval of three.
const ROUNDS_WANTED: usize = 4;
const ROUNDS_MAX: usize = 100;
const HOLD_S: Limits = Limits { least: 0.5, ample: 3.5, most: 30.0 };
const STEP_S: Limits = Limits { least: 0.4, ample: 1.4, most: 10.0 };
/// A curve gives up the steps beyond this number before it gives up a round.
pub(super) const STEPS_ENOUGH: usize = 4;
/// The shortest step if its bytes are scarce. So heavy a step has many batches even in this time.
const HEAVY_STEP_S_MIN: f64 = 0.2;
/// Steps are removed until three rounds fit this fraction of the room, so that an error in the
/// expected costs does not take a round away.
const SAFE_FRACTION: f64 = 0.85;
/// The fraction of the budget by which the last of three rounds may overrun it, if the earlier ones
/// took longer than planned.
const OVERTIME_FRACTION: f64 = 0.05;
/// The fraction of a round's time that goes to the maxima, once they are held for an ample time.
const HOLD_TIME_FRACTION: f64 = 0.42;
/// The fraction of a round's bytes that the steps get if the maxima want the remainder.
const STEP_BYTES_FRACTION: f64 = 0.2;
/// A step is not shortened while it writes less than this fraction of a round's bytes.
const CHEAP_STEP_FRACTION: f64 = 0.002;

struct Limits {
    least: f64,
    ample: f64,
    most: f64,
}

/// What one side's staircase is expected to cost. Each climb corrects these values.
#[derive(Clone, Debug)]
pub(super) struct Expected {
    pub(super) maximum_bytes_per_s: f64,
    /// The bytes that all disks together write for each byte of load at the maximum.
    pub(super) written_per_byte: f64,
    /// The cost of starting and stopping the cluster, and of the cool-down.
    pub(super) fixed: Cost,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) bytes_per_s: f64,
    /// The bytes per second that all disks together write under this load.
    pub(super) written_per_s: f64,
}

/// The lengths of one round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lengths {
    /// The seconds for which each maximum is held, or zero if none is measured.
    pub(super) hold_s: f64,
    /// The seconds of a step that writes less than `step_bytes`.
    pub(super) step_s: f64,
    step_bytes: f64,
}

/// The time and the bytes that are left, and whether maxima are measured in them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) left: Cost,
    /// The most bytes that one round may write, whatever is left.
    pub(super) round_bytes_max: f64,
    pub(super) has_maxima: bool,
}

impl Step {
    fn bytes(&self, seconds: f64) -> f64 {
        self.written_per_s * (seconds + WARM_UP.as_secs_f64())
    }
}

impl Lengths {
    pub(super) fn of_step(&self, step: &Step) -> f64 {
        let affordable = self.step_bytes / step.written_per_s - WARM_UP.as_secs_f64();
        affordable.min(self.step_s).max(HEAVY_STEP_S_MIN)
    }

    /// Returns the lengths with which `rounds` rounds of `sides` fill `room`, if they fit at all.
    fn fit(sides: &[Expected], room: Room, rounds: usize) -> Option<Lengths> {
        Lengths::fit_with_hold(sides, room, rounds, HOLD_S.least)
    }

    fn fit_with_hold(
        sides: &[Expected],
        room: Room,
        rounds: usize,
        hold_s_min: f64,
    ) -> Option<Lengths> {
        let steps = || sides.iter().flat_map(|side| &side.steps);
        let (count, holds) = (steps().count() as f64, sides.len() as f64);
        let each = room.left.times(1.0 / rounds as f64);
        let each = Cost { bytes: each.bytes.min(room.round_bytes_max), ..each };
        let Cost { seconds, bytes } = sides.iter().fold(each, |left, side| left.less(side.fixed));
        let seconds = seconds - count * STEP_OVERHEAD_S;
        let step_bytes =
            |lengths: &Lengths| steps().map(|s| s.bytes(lengths.of_step(s))).sum::<f64>();
        let with_hold = |hold_s: f64, step_bytes: f64| {
            let step_s = ((seconds - holds * hold_s) / count.max(1.0)).min(STEP_S.most);
            Lengths { hold_s, step_s, step_bytes }
        };
        let at_maximum = |side: &Expected| side.maximum_bytes_per_s * side.written_per_byte;
        let held_per_s = HEADROOM * sides.iter().map(at_maximum).sum::<f64>();

        let mut hold_s = 0.0;
        if room.has_maxima {
            let fraction = if count == 0.0 { 1.0 } else { HOLD_TIME_FRACTION };
            let first = HOLD_S.ample.min((seconds - count * STEP_S.least) / holds);
            hold_s = (fraction * seconds / holds).max(first).min(HOLD_S.most);
            let [least, wanted] = [CHEAP_STEP_FRACTION * bytes, f64::MAX]
                .map(|most| step_bytes(&with_hold(hold_s, most)));
            let for_steps = wanted.min(STEP_BYTES_FRACTION * bytes).max(least);
            hold_s = hold_s.min((bytes - for_steps) / held_per_s);
        }
        let for_steps = bytes - hold_s * held_per_s;
        let fits = |most: f64| step_bytes(&with_hold(hold_s, most)) <= for_steps + 1.0;
        // Lower the bytes of the dearest steps by a twentieth at a time, until all fit together.
        let most = (0..200).map(|cuts| for_steps * 0.95_f64.powi(cuts)).find(|most| fits(*most))?;
        let lengths = with_hold(hold_s, most);
        let has_steps = count == 0.0 || lengths.step_s >= STEP_S.least - 1e-9;
        (has_steps && (!room.has_maxima || hold_s >= hold_s_min)).then_some(lengths)
    }

    /// Returns the lengths of the next of `rounds` further rounds, and how many of those fit.
    fn of_next(sides: &[Expected], room: Room, rounds: usize) -> Option<(usize, Lengths)> {
        (1..=rounds).rev().find_map(|rounds| Some((rounds, Lengths::fit(sides, room, rounds)?)))
    }

    /// Like `of_next`, for the `further` of the `planned` rounds of a survey with `budget`.
    pub(super) fn of_round(
        sides: &[Expected],
        room: Room,
        budget: Duration,
        further: usize,
        planned: usize,
    ) -> Option<(usize, Lengths)> {
        let overtime = Cost { seconds: OVERTIME_FRACTION * budget.as_secs_f64(), bytes: 0.0 };
        let longer = Room { left: room.left.plus(overtime), ..room };
        // If the steps wrote more than expected, shorter maxima are better than a lost round.
        let is_needed = planned == ROUNDS_MIN && further > 0;
        is_needed
            .then(|| Lengths::fit_with_hold(sides, room, further, HOLD_S.least / 2.0))
            .flatten()
            .map(|lengths| (further, lengths))
            .or_else(|| Lengths::of_next(sides, room, further))
            .or_else(|| Lengths::of_next(sides, longer, further).filter(|_| planned == ROUNDS_MIN))
    }

    fn is_at(&self, sides: &[Expected], level: fn(&Limits) -> f64) -> bool {
        let has_steps = sides.iter().any(|side| !side.steps.is_empty());
        (self.hold_s == 0.0 || self.hold_s >= level(&HOLD_S))
            && (!has_steps || self.step_s >= level(&STEP_S))
    }
}

/// Chooses the number of rounds, and returns it with the lengths of the first. If three rounds of
/// all steps do not fit, removes steps from `sides`, and only then plans fewer rounds.
pub(super) fn plan(sides: &mut [Expected], room: Room) -> Option<(usize, Lengths)> {
    let at = |sides: &[Expected], rounds: usize, level| {
        let lengths = Lengths::fit(sides, room, rounds)?;
        lengths.is_at(sides, level).then_some((rounds, lengths))
    };
    let longest =
        (ROUNDS_WANTED..=ROUNDS_MAX).rev().find_map(|rounds| at(sides, rounds, |s| s.most));
    if let Some(planned) = longest.or_else(|| at(sides, ROUNDS_WANTED, |limits| limits.ample)) {
        return Some(planned);
    }
    let mut fewer = sides.to_vec();
    for side in fewer.iter_mut().filter(|side| side.steps.len() > STEPS_ENOUGH) {
        side.steps.remove(1);
    }
    if let Some(planned) = at(&fewer, ROUNDS_WANTED, |limits| limits.ample) {
        sides.clone_from_slice(&fewer);
        return Some(planned);
    }
    let safe = Room { left: room.left.times(SAFE_FRACTION), ..room };
    while sides.iter().any(|side| side.steps.len() > 1)
        && Lengths::fit(sides, safe, ROUNDS_MIN).is_none()
    {
        // For lack of bytes the heaviest step goes. For lack of time the curve keeps its two ends.
        let in_time = Room { left: Cost { bytes: f64::MAX, ..safe.left }, ..room };
        let lacks_bytes = Lengths::fit(sides, in_time, ROUNDS_MIN).is_some();
        for side in sides.iter_mut().filter(|side| side.steps.len() > 1) {
            side.steps.remove(if lacks_bytes { side.steps.len() - 1 } else { 1 });
        }
    }
    Lengths::of_next(sides, room, ROUNDS_MIN).or_else(|| {
        sides.iter_mut().for_each(|side| side.steps.clear());
        Lengths::of_next(sides, room, ROUNDS_MIN).filter(|_| room.has_maxima)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns four sides that saturate a disk of `disk_bytes_per_s`, with five steps each.
    fn sides(disk_bytes_per_s: f64) -> Vec<Expected> {
        let maximum_bytes_per_s = disk_bytes_per_s / 3.0;
        let loads =
            [1e6].into_iter().chain([0.05, 0.12, 0.25, 0.5].map(|f| f * maximum_bytes_per_s));
        let step = |bytes_per_s| Step { bytes_per_s, written_per_s: 3.0 * bytes_per_s };
        let fixed = Cost { seconds: 1.5, bytes: 0.0 };
        let steps = loads.map(step).collect();
        vec![Expected { maximum_bytes_per_s, written_per_byte: 3.0, fixed, steps }; 4]
    }

    fn room(seconds: f64, bytes: f64) -> Room {
        Room { left: Cost { seconds, bytes }, round_bytes_max: f64::INFINITY, has_maxima: true }
    }

    fn cost(sides: &[Expected], (rounds, lengths): (usize, Lengths)) -> Cost {
        let mut round = Cost::default();
        for side in sides {
            let bytes =
                HEADROOM * side.maximum_bytes_per_s * side.written_per_byte * lengths.hold_s;
            round = round.plus(side.fixed).plus(Cost { seconds: lengths.hold_s, bytes });
            for step in &side.steps {
                let seconds = lengths.of_step(step);
                round = round
                    .plus(Cost { seconds: seconds + STEP_OVERHEAD_S, bytes: step.bytes(seconds) });
            }
        }
        round.times(rounds as f64)
    }

    #[test]
    fn every_plan_fits_its_time_and_its_bytes() {
        let mut planned = 0;
        for disk in [1e7, 125e6, 1e9, 12e9] {
            for seconds in [8.0, 30.0, 90.0, 280.0, 7_000.0] {
                for bytes in [1e9, 2e10, 2.3e11] {
                    let mut sides = sides(disk);
                    let Some(found) = plan(&mut sides, room(seconds, bytes)) else { continue };
                    let cost = cost(&sides, found);
                    let allowed = Cost { seconds, bytes }.times(1.000_1);
                    assert!(cost.fits(allowed), "{cost:?} of {allowed:?} on {disk}");
                    planned += 1;
                }
            }
        }
        assert!(planned >= 45, "{planned}");
    }

    #[test]
    fn the_default_budget_measures_each_point_for_five_seconds() {
        let mut sides = sides(500e6);
        let (rounds, lengths) = plan(&mut sides, room(280.0, 230e9)).unwrap();
        assert_eq!((rounds, sides[0].steps.len()), (4, 5));
        assert!(sides[0].steps.iter().all(|step| 4.0 * lengths.of_step(step) >= 5.0));
        assert!(lengths.hold_s >= 6.0, "{lengths:?}");
    }

    #[test]
    fn long_cool_downs_cost_a_step_instead_of_a_round_or_of_the_five_seconds() {
        let mut sides = sides(500e6);
        sides.iter_mut().for_each(|side| side.fixed.seconds = 5.0);
        let (rounds, lengths) = plan(&mut sides, room(280.0, 230e9)).unwrap();
        assert_eq!((rounds, sides[0].steps.len()), (4, 4));
        assert!(lengths.step_s >= 1.6 && lengths.hold_s >= 4.5, "{lengths:?}");
    }

    #[test]
    fn scarce_bytes_shorten_the_heaviest_steps_and_keep_three_rounds() {
        let mut sides = sides(12e9);
        let (rounds, lengths) = plan(&mut sides, room(280.0, 220e9)).unwrap();
        let steps: Vec<f64> = sides[0].steps.iter().map(|step| lengths.of_step(step)).collect();
        assert_eq!((rounds, steps.len()), (3, 5));
        assert!(steps[0] > 2.0 && steps[4] == HEAVY_STEP_S_MIN, "{steps:?}");
    }

    #[test]
    fn scarce_time_removes_the_middle_steps_before_any_round() {
        let mut sides = sides(500e6);
        let heaviest = sides[0].steps[4].bytes_per_s;
        let (rounds, _) = plan(&mut sides, room(52.0, 230e9)).unwrap();
        let loads: Vec<f64> = sides[0].steps.iter().map(|step| step.bytes_per_s).collect();
        assert_eq!((rounds, loads), (3, vec![1e6, heaviest]));
        assert!(plan(&mut sides, room(5.0, 230e9)).is_none());
    }

    #[test]
    fn only_the_third_round_may_overrun_the_budget_and_only_a_little() {
        // The shortest round of these sides takes 26 s.
        let runs = |left_s, planned| {
            let budget = Duration::from_secs(100);
            Lengths::of_round(&sides(500e6), room(left_s, 230e9), budget, 1, planned).is_some()
        };
        assert_eq!([runs(23.0, 3), runs(20.0, 3), runs(23.0, 4)], [true, false, false]);
    }

    #[test]
    fn a_long_budget_gives_more_rounds_once_the_lengths_are_at_their_longest() {
        let (rounds, lengths) = plan(&mut sides(50e6), room(7_000.0, 230e9)).unwrap();
        assert!(rounds > 15 && lengths.hold_s == HOLD_S.most, "{rounds} {lengths:?}");
    }
}
