//! Chooses the next load of a capacity search, and its length, from the trials so far.
//!
//! Short steps double the load until one does not pass, and then bisect the gap. Full-length
//! (*whole*) runs go down from there until one holds, then up until one fails, and further ones
//! bisect the gap. The ratios and fractions are conventions, which `make sim-capacities` checks.

use super::bracket::Bracket;
use super::plateau::{Plateau, WIDE_SPAN};
use super::trial::Trial;
use super::{End, LOWER_BOUND_ONLY_FACTOR};
use crate::studies::shared::budget::{VERDICT_S_MIN, warm_up_s};
use crate::studies::shared::cost::Cost;
use crate::studies::shared::judge::LATE_FRACTION_MAX;
use crate::studies::shared::need::{Need, Outcome, RECORDS_PER_S_MIN};

/// A search is settled once the load that fails is within this factor of the load that holds.
pub(crate) const SETTLED: f64 = 1.3;
/// A settled search uses its remaining budget to bring the load that fails within this factor of
/// the load that holds.
const NARROWED_FACTOR: f64 = 1.1;
/// The factor between the loads of consecutive full-length runs. The value is below `SETTLED`, so
/// that two such runs can settle a search.
const WHOLE_RUN_STEP_FACTOR: f64 = 1.25;
/// The least factor between two loads that are worth running separately.
const DISTINCT_LOAD_FACTOR: f64 = 1.03;
/// A search is settled once its failing load is within the factor `SETTLED` of its holding load. A
/// load that is meant to achieve that aims at this fraction of `SETTLED`, so that rounding cannot
/// push it too far.
const WITHIN_ROUNDING: f64 = 0.98;
/// The factor by which the load is lowered while no trial has passed.
const DESCENT: f64 = 4.0;
/// The largest factor by which the load is first lowered after an inconclusive full-length run. The
/// step is small, because such a load is close to the limit and a far lighter one needs a long run
/// to include segment rolls.
const UNDECIDED_DESCENT: f64 = 1.6;
/// The short runs that guide the search end once the load that did not pass is within this factor
/// of the one that did, because a load near the limit is inconclusive anyway.
pub(super) const NARROW: f64 = 1.15;
/// The most trials in one search. The number is bounded because every run is kept in memory until
/// the search ends.
pub(crate) const TRIALS_MAX: usize = 18;
const SHORT_STEPS_MAX: usize = 9;
/// The shortest and the longest length, in seconds, of a short run that only guides the search.
/// Even the longest is too short for the outcome HOLDS.
pub(crate) const SHORT_S_MIN: f64 = 3.0;
const SHORT_S_MAX: f64 = VERDICT_S_MIN - 1.0;
/// The fractions of the search's time and bytes for one short guiding run, for all such runs
/// together, and for one full-length run.
const SHORT_FRACTION: f64 = 0.04;
const ALL_SHORT_FRACTION: f64 = 0.4;
const WHOLE_FRACTION: f64 = 0.15;
/// The fraction of the search's time and bytes that one full-length run may use if it needs that
/// much to include segment rolls.
const ROLLS_FRACTION: f64 = 0.4;
/// The length of a default verdict, in seconds. With a large budget, a full-length run's fraction
/// of the budget shrinks towards `WHOLE_FRACTION_MIN` so that it stays near this length, which
/// leaves time for more runs.
const AMPLE_S: f64 = 120.0;
const WHOLE_FRACTION_MIN: f64 = 0.1;
/// The fraction of the write cap that is reserved for indexes, checkpoints and errors in the
/// estimate.
const UNCOUNTED_FRACTION: f64 = 0.03;
/// The seconds that each run needs for starting, draining and storing its result.
const OVERHEAD_S: f64 = 5.0;
/// The lightest load that a search normally tries, in records per second. At this rate, the
/// shortest verdict still has enough batches for a p99.
const LIGHTEST_PER_S: f64 = 200.0;

#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) need: Need,
    pub(crate) run_s: f64,
    pub(crate) is_whole: bool,
}

pub(crate) struct Search<'a> {
    /// The load of the first step. Later loads differ only in their rate.
    pub(crate) first: &'a Need,
    pub(crate) up_to_bytes_per_s: f64,
    pub(crate) total: Cost,
    /// Gives the bytes per second that all replicas together write under a load.
    pub(crate) written_per_s: &'a dyn Fn(&Need) -> f64,
}

fn rate(trial: Option<&Trial>) -> Option<f64> {
    trial.map(|trial| trial.bytes_per_s)
}

/// Returns the lightest and the heaviest load of the full-length runs between `held` and `failed`.
/// Returns `(failed, held)` if there is no such run.
fn undecided(trials: &[Trial], held: f64, failed: f64) -> (f64, f64) {
    let whole = trials.iter().filter(|trial| trial.is_whole).map(|trial| trial.bytes_per_s);
    let between = whole.filter(|rate| held < *rate && *rate < failed);
    (between.clone().fold(failed, f64::min), between.fold(held, f64::max))
}

impl Search<'_> {
    pub(super) fn next(&self, trials: &[Trial], left: Cost) -> Result<Attempt, End> {
        let bracket = Bracket::of(trials);
        let is_lightest = |trial: &Trial| trial.bytes_per_s <= self.at(0.0).bytes_per_s;
        if bracket.upper.is_some_and(|trial| {
            is_lightest(trial) && (trial.is_whole || trial.outcome == Outcome::Fails)
        }) {
            return Err(End::Lightest);
        }
        if Plateau::of(trials, self.first.p99_ms, WIDE_SPAN).is_some() {
            return self.below_plateau(trials, &bracket, left);
        }
        let has_share = |left: f64, total: f64| left > (1.0 - ALL_SHORT_FRACTION) * total;
        let may_step = trials.len() < SHORT_STEPS_MAX
            && trials.iter().all(|trial| !trial.is_whole)
            && has_share(left.seconds, self.total.seconds)
            && has_share(left.bytes, self.total.bytes);
        if may_step && let Some(need) = self.short_step(trials) {
            let run_s = self.share_s(&need, SHORT_FRACTION).clamp(SHORT_S_MIN, SHORT_S_MAX);
            return self.fitted(Attempt { need, run_s, is_whole: false }, SHORT_S_MIN, left);
        }
        let need = match bracket.held {
            Some(held) => match self.above(trials, &bracket, held.bytes_per_s) {
                Err(end @ (End::Settled | End::Undecided)) => {
                    let closer = self.between(trials, &bracket).ok_or(end)?;
                    return self
                        .whole_run(trials, closer, left)
                        .ok()
                        .filter(|attempt| attempt.is_whole)
                        .ok_or(end);
                }
                need => need?,
            },
            None => self.at(self.below(trials, &bracket)),
        };
        self.whole_run(trials, need, left)
    }

    /// Plans a second run of `attempt`, shortened to the time and bytes that are `left`. Fails if
    /// that is too short to confirm the outcome of the `first` run.
    pub(super) fn repeat(
        &self,
        attempt: Attempt,
        first: &Trial,
        left: Cost,
    ) -> Result<Attempt, End> {
        let least_s = if attempt.is_whole {
            (first.measured_s / 2.0).max(attempt.need.run_s_min())
        } else {
            SHORT_S_MIN
        };
        self.fitted(attempt, least_s, left)
    }

    /// Plans a brief run at a much lower load, after very different loads have all missed the limit
    /// with about the same p99 (a plateau). The capacity is then very low at best, so any load that
    /// holds is a good enough answer.
    fn below_plateau(
        &self,
        trials: &[Trial],
        bracket: &Bracket<'_>,
        left: Cost,
    ) -> Result<Attempt, End> {
        if bracket.held.is_some() {
            return Err(End::Trickle);
        }
        if trials.len() >= TRIALS_MAX {
            return Err(End::Budget);
        }
        let need = self.at(rate(bracket.upper).unwrap_or(0.0) / DESCENT);
        let least_s = need.run_s_min();
        let run_s = self.share_s(&need, SHORT_FRACTION).max(least_s);
        self.fitted(Attempt { need, run_s, is_whole: true }, least_s, left)
    }

    /// Returns the next load between the one that held and the one that failed, or `None` if those
    /// are close enough. If loads between them were inconclusive, the wider of the gaps below and
    /// above those loads is bisected.
    fn between(&self, trials: &[Trial], bracket: &Bracket<'_>) -> Option<Need> {
        let held = rate(bracket.held)?;
        let failed = rate(bracket.failed).filter(|failed| *failed > NARROWED_FACTOR * held)?;
        let (lowest, highest) = undecided(trials, held, failed);
        let (from, until) =
            if lowest / held >= failed / highest { (held, lowest) } else { (highest, failed) };
        let need = self.at((from * until).sqrt());
        (until > DISTINCT_LOAD_FACTOR * from && from < need.bytes_per_s && need.bytes_per_s < until)
            .then_some(need)
    }

    fn whole_run(&self, trials: &[Trial], need: Need, left: Cost) -> Result<Attempt, End> {
        if trials.len() >= TRIALS_MAX {
            return Err(End::Budget);
        }
        let share = (AMPLE_S / self.total.seconds).clamp(WHOLE_FRACTION_MIN, WHOLE_FRACTION);
        let usual_s = self.share_s(&need, share).max(need.run_s_min());
        let rolls_bytes = trials.iter().map(|trial| trial.rolls_bytes).fold(0.0, f64::max);
        let run_s =
            (rolls_bytes / need.bytes_per_s).min(self.share_s(&need, ROLLS_FRACTION)).max(usual_s);
        let least_s = (usual_s / 2.0).max(need.run_s_min());
        let is_new = trials.iter().all(|trial| trial.bytes_per_s != need.bytes_per_s);
        match self.fitted(Attempt { need: need.clone(), run_s, is_whole: true }, least_s, left) {
            // Too little budget is left for a full-length run, but a short run may still show that
            // the load fails.
            Err(_) if Bracket::of(trials).held.is_some() && is_new => {
                self.fitted(Attempt { need, run_s, is_whole: false }, SHORT_S_MIN, left)
            }
            whole => whole,
        }
    }

    /// Returns the load of the next short guiding run, or `None` once those runs have bracketed the
    /// capacity.
    pub(crate) fn short_step(&self, trials: &[Trial]) -> Option<Need> {
        let Bracket { lower, upper, .. } = Bracket::of(trials);
        let limit = upper.and_then(|trial| trial.limit_bytes_per_s);
        let wanted = match (rate(lower), rate(upper), limit) {
            (None, None, _) => self.first.bytes_per_s,
            (Some(lower), None, _) => 2.0 * lower,
            (Some(lower), Some(upper), _) if upper <= NARROW * lower => return None,
            // An overloaded run has measured the throughput limit, so try loads just above and
            // below that limit.
            (lower, Some(upper), Some(limit)) if lower.is_none_or(|lower| lower < limit) => {
                if upper > DISTINCT_LOAD_FACTOR * NARROW * limit {
                    NARROW * limit
                } else if lower.is_none_or(|lower| SETTLED * lower < upper) {
                    upper / WHOLE_RUN_STEP_FACTOR
                } else {
                    return None;
                }
            }
            (None, Some(upper), _) => upper / DESCENT,
            (Some(lower), Some(upper), _) => (lower * upper).sqrt(),
        };
        let need = self.at(wanted);
        trials.iter().all(|trial| trial.bytes_per_s != need.bytes_per_s).then_some(need)
    }

    /// Returns the load of the next full-length run, while no such run has held.
    fn below(&self, trials: &[Trial], bracket: &Bracket<'_>) -> f64 {
        let Some(upper) = bracket.upper else {
            return rate(bracket.lower).unwrap_or(self.first.bytes_per_s);
        };
        let misses = trials.iter().filter(|trial| trial.is_whole).count();
        let divisor = match upper.stalled_share {
            // The fraction of records that stalls make late grows at least as fast as the load, so
            // lower the load in proportion.
            Some(share) if upper.is_whole => {
                let alike = trials
                    .iter()
                    .filter(|trial| trial.is_whole && trial.outcome == upper.outcome)
                    .count();
                let step = if upper.outcome == Outcome::Fails { 2.0 } else { UNDECIDED_DESCENT };
                (share / LATE_FRACTION_MAX).clamp(WHOLE_RUN_STEP_FACTOR, step.powi(alike as i32))
            }
            // A short run is inconclusive only near the limit, so a small step down is enough.
            _ if misses == 0 && upper.outcome != Outcome::Fails => NARROW,
            _ => WHOLE_RUN_STEP_FACTOR.powi(misses.max(1) as i32),
        };
        let known = match bracket.limit {
            Some((_, limit)) if misses > 0 => limit / WHOLE_RUN_STEP_FACTOR.sqrt(),
            _ if misses > 0 => f64::INFINITY,
            _ => rate(bracket.lower).unwrap_or(upper.bytes_per_s / DESCENT),
        };
        known.min(upper.bytes_per_s / divisor)
    }

    /// Returns the load of the next full-length run, given that a load of `held` bytes per second
    /// has held.
    fn above(&self, trials: &[Trial], bracket: &Bracket<'_>, held: f64) -> Result<Need, End> {
        let failed = rate(bracket.failed).unwrap_or(f64::INFINITY);
        if failed <= SETTLED * held {
            return Err(End::Settled);
        }
        if bracket
            .upper
            .is_some_and(|trial| trial.is_driver_bound && trial.bytes_per_s <= SETTLED * held)
        {
            return Err(End::Driver);
        }
        let (lowest, highest) = undecided(trials, held, failed);
        let (from, wanted) = if lowest > SETTLED * held {
            let middle = rate(bracket.upper).map_or(2.0 * held, |upper| (held * upper).sqrt());
            (held, middle.max(WITHIN_ROUNDING * SETTLED * held))
        } else if failed > (SETTLED * highest).max(LOWER_BOUND_ONLY_FACTOR * held) {
            (highest, WHOLE_RUN_STEP_FACTOR * highest)
        } else {
            return Err(End::Undecided);
        };
        match self.at(wanted) {
            need if need.bytes_per_s > from => Ok(need),
            _ if from >= self.up_to_bytes_per_s => Err(End::UpTo),
            _ => Err(End::MaxWrite),
        }
    }

    /// Returns the allowed load that is nearest to `bytes_per_s`, rounded to three significant
    /// digits unless it is at the `--up-to` bound.
    fn at(&self, bytes_per_s: f64) -> Need {
        let record_bytes = f64::from(self.first.record_bytes);
        let lightest = (LIGHTEST_PER_S * record_bytes).min(self.first.bytes_per_s / DESCENT);
        let mut need = Need { bytes_per_s: bytes_per_s.max(lightest), ..self.first.clone() };
        // Lower the load until the shortest full-length run fits into the write cap beside the
        // short runs.
        need.bytes_per_s *=
            (self.share_s_of_bytes(&need, ALL_SHORT_FRACTION) / VERDICT_S_MIN).min(1.0);
        let unit = 10_f64.powf(need.bytes_per_s.log10().floor() - 2.0);
        // Do not round a load at the `--up-to` bound, or the search would run both the bound and
        // its rounded value.
        let is_at_bound = need.bytes_per_s >= self.up_to_bytes_per_s;
        let rounded =
            if is_at_bound { need.bytes_per_s } else { (need.bytes_per_s / unit).round() * unit };
        need.bytes_per_s =
            rounded.max(RECORDS_PER_S_MIN * record_bytes).min(self.up_to_bytes_per_s);
        need
    }

    fn share_s_of_bytes(&self, need: &Need, share: f64) -> f64 {
        share * self.total.bytes / (self.written_per_s)(need)
    }

    fn share_s(&self, need: &Need, share: f64) -> f64 {
        self.share_s_of_bytes(need, share).min(share * self.total.seconds)
    }

    /// Shortens `attempt` to what is `left`, but not below `least_s`.
    fn fitted(&self, attempt: Attempt, least_s: f64, left: Cost) -> Result<Attempt, End> {
        let by_bytes = (left.bytes - UNCOUNTED_FRACTION * self.total.bytes)
            / (self.written_per_s)(&attempt.need);
        let load_s = by_bytes.min(left.seconds - OVERHEAD_S);
        let run_s = attempt.run_s.min(load_s - warm_up_s(load_s)).floor();
        if run_s >= least_s.floor() {
            Ok(Attempt { run_s, ..attempt })
        } else if load_s < by_bytes {
            Err(End::Budget)
        } else {
            Err(End::MaxWrite)
        }
    }
}
