//! Combines the trials of a capacity search into a lower and an upper bound.
//!
//! A cloud volume earns burst credit while it is underused, and can then sustain a load above its
//! limit for a while. A trial that passed above the most recently measured throughput limit is
//! therefore discounted as being *on credit*. The limit stands until later trials have written more
//! than it allows, averaged over all their time.

use super::trial::Trial;
use crate::studies::shared::need::Outcome;

/// The factor by which a load may exceed a measured throughput limit before it counts as above it.
/// The judge uses the same tolerance to compare a load with its disk.
const LIMIT_ERROR: f64 = 1.05;

pub(crate) struct Bracket<'a> {
    /// The heaviest load that held in a full-length run, without relying on a cloud volume's burst
    /// credit.
    pub(crate) held: Option<&'a Trial>,
    /// The heaviest load that passed and is lighter than `upper`, the search's upper bound. A short
    /// run counts here, although it cannot give the outcome HOLDS.
    pub(crate) lower: Option<&'a Trial>,
    /// The lightest load above `held` that did not pass.
    pub(crate) upper: Option<&'a Trial>,
    pub(crate) failed: Option<&'a Trial>,
    /// The most recently measured throughput limit, as its trial's index and bytes per second,
    /// unless later trials refuted it.
    pub(super) limit: Option<(usize, f64)>,
}

impl<'a> Bracket<'a> {
    pub(crate) fn of(trials: &'a [Trial]) -> Bracket<'a> {
        // Prefer the latest limit: a later overload is milder, so its throughput was measured for
        // longer.
        let latest = trials
            .iter()
            .enumerate()
            .rev()
            .find_map(|(at, trial)| Some((at, trial.limit_bytes_per_s?)));
        let limit = latest.filter(|(at, limit)| !refutes(&trials[at + 1..], *limit));
        let bracket = Bracket { held: None, lower: None, upper: None, failed: None, limit };
        let mut passed = Vec::new();
        let mut others = Vec::new();
        for (at, trial) in trials.iter().enumerate() {
            // Short runs that passed above the throughput limit after it was measured still guide
            // the search. Otherwise one bad second would cap the search for good.
            let is_later = limit.is_some_and(|(met_at, _)| met_at < at);
            match bracket.is_on_credit(trial) {
                true if trial.is_whole => others.push(trial),
                true if !is_later => {}
                _ if trial.passes => passed.push(trial),
                _ => others.push(trial),
            }
        }
        let by_rate = |a: &&Trial, b: &&Trial| a.bytes_per_s.total_cmp(&b.bytes_per_s);
        let is_below = |trial: &Trial, other: Option<&Trial>| {
            other.is_none_or(|other| trial.bytes_per_s < other.bytes_per_s)
        };
        let failed = trials.iter().filter(|trial| trial.outcome == Outcome::Fails).min_by(by_rate);
        let whole =
            passed.iter().copied().filter(|trial| trial.is_whole && is_below(trial, failed));
        let held = whole.max_by(by_rate);
        // If a short run was inconclusive at a lighter load than one that held in a full-length
        // run, inconclusive short runs mean nothing on this system. Ignore them all.
        let is_doubt = |trial: &Trial| {
            !trial.is_whole && trial.outcome != Outcome::Fails && !trial.is_driver_bound
        };
        if held.is_some() && others.iter().any(|trial| is_doubt(trial) && is_below(trial, held)) {
            others.retain(|trial| !is_doubt(trial));
        }
        let above =
            others.into_iter().filter(|trial| held.is_none_or(|held| is_below(held, Some(trial))));
        let upper = above.rev().min_by(by_rate);
        let lower = passed.into_iter().filter(|trial| is_below(trial, upper)).max_by(by_rate);
        Bracket { held, lower, upper, failed, limit }
    }

    /// Returns whether `trial` passed at a load above the measured throughput limit in
    /// `self.limit`, presumably on a cloud volume's burst credit.
    pub(crate) fn is_on_credit(&self, trial: &Trial) -> bool {
        trial.passes && self.limit.is_some_and(|(_, limit)| trial.bytes_per_s > LIMIT_ERROR * limit)
    }
}

/// Returns whether the `later` trials, at any point, had more bytes acknowledged than `limit`
/// allows for their elapsed time, including the pauses between them.
fn refutes(later: &[Trial], limit: f64) -> bool {
    let mut credit_bytes = 0.0;
    later.iter().any(|trial| {
        credit_bytes += LIMIT_ERROR * limit * trial.took_s - trial.acknowledged_bytes;
        credit_bytes < 0.0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(bytes_per_s: f64, idle_s: f64) -> Trial {
        Trial {
            bytes_per_s,
            is_whole: true,
            passes: true,
            outcome: Outcome::Holds,
            took_s: 100.0 + idle_s,
            acknowledged_bytes: 100.0 * bytes_per_s,
            ..Trial::default()
        }
    }

    #[test]
    fn a_load_above_a_limit_holds_only_if_credit_cannot_explain_it() {
        let limit_bytes_per_s = Some(100.0);
        let met = || Trial {
            bytes_per_s: 200.0,
            outcome: Outcome::Fails,
            limit_bytes_per_s,
            ..Trial::default()
        };
        for (trials, expected) in [
            (vec![holds(150.0, 0.0), met()], None),
            (vec![met(), holds(120.0, 30.0)], None),
            (
                vec![met(), Trial { limit_bytes_per_s: Some(130.0), ..met() }, holds(120.0, 30.0)],
                Some(120.0),
            ),
            (vec![met(), holds(70.0, 0.0), holds(120.0, 0.0)], Some(70.0)),
            (vec![met(), holds(150.0, 30.0)], Some(150.0)),
        ] {
            assert_eq!(
                Bracket::of(&trials).held.map(|trial| trial.bytes_per_s),
                expected,
                "{trials:?}"
            );
        }
    }
}
