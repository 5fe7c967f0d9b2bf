//! The search for the highest rate at which a mode stays within the limit.
//!
//! Its trials are slices, which miss rare stalls. So it finds an upper bound, and decides no verdict.

use std::collections::BTreeMap;

use super::estimate::Estimate;
use super::need::Need;
use super::pool::Pool;
use super::slices::{Slice, undisturbed};
use crate::results::observed::keeps_up;
use crate::types::cold::ColdCollect;

/// A stall at the end of a slice makes it fall short. This much of the load is enough where the
/// mode's throughput is known to be a rung above it. Fitted on a virtual disk.
const SHARE_WITH_HEADROOM_MIN: f64 = 0.8;
/// The ratio between consecutive rates of the search, and so its resolution.
const RUNG_FACTOR: f64 = 1.25;
/// The search goes down to about a fifteenth of the need, or of the throughput.
const RUNGS_BELOW: i32 = 12;

impl Need {
    fn rate(&self, rung: i32) -> u64 {
        ((self.records_per_s() as f64 * RUNG_FACTOR.powi(rung)).round() as u64).max(1)
    }

    fn rung(&self, rate_per_s: f64) -> f64 {
        (rate_per_s / self.records_per_s() as f64).log(RUNG_FACTOR)
    }
}

/// Whether a mode that achieved `share` of `rate_per_s` keeps up with it.
fn carries(share: f64, rate_per_s: f64, peak_per_s: f64) -> bool {
    keeps_up(share) || (share >= SHARE_WITH_HEADROOM_MIN && has_headroom(rate_per_s, peak_per_s))
}

fn has_headroom(rate_per_s: f64, peak_per_s: f64) -> bool {
    peak_per_s >= RUNG_FACTOR * rate_per_s
}

fn achieved_share(slices: &[&Slice]) -> Option<Estimate> {
    Estimate::of(&Vec::from_iter(
        slices.iter().map(|slice| Some(slice.achieved_per_s / slice.rate_per_s)),
    ))
}

/// The slices of one mode by rate, on rungs above and below the need, which is rung 0.
///
/// The search bisects between the highest rung that passed and the next that did not. Once they are
/// neighbours it measures them in turn, so that a lucky or unlucky slice is outweighed.
pub(super) struct Ladder<'a> {
    need: &'a Need,
    rungs: BTreeMap<i32, Rung>,
    /// Just beyond the rungs that are searched.
    floor: i32,
    ceiling: i32,
}

pub(super) struct Rung {
    pub(super) rate_per_s: f64,
    /// The undisturbed ones.
    pub(super) slices: Vec<Slice>,
    pub(super) keeps_up: bool,
    passes: bool,
    /// Disturbed ones too.
    trials: usize,
}

impl<'a> Ladder<'a> {
    /// No rate above `peak_per_s` is tried.
    pub(super) fn new(need: &'a Need, slices: Vec<Slice>, peak_per_s: f64) -> Ladder<'a> {
        let mut by_rung: BTreeMap<i32, Vec<Option<Slice>>> = BTreeMap::new();
        for slice in slices {
            by_rung
                .entry(need.rung(slice.rate_per_s).round() as i32)
                .or_default()
                .push(Some(slice));
        }
        let rung = |(number, all): (i32, Vec<Option<Slice>>)| {
            let kept = Vec::from_iter(undisturbed(&all).into_iter().flatten());
            let rate_per_s = need.rate(number) as f64;
            let keeps_up = achieved_share(&kept)
                .is_some_and(|share| carries(share.value, rate_per_s, peak_per_s));
            let records = Pool::of(kept.iter().copied());
            let p99_ms = records.quantile_ms(0.99).filter(|_| !records.is_unanswered_at(0.99));
            let rung = Rung {
                rate_per_s,
                slices: kept.into_iter().cloned().collect(),
                keeps_up,
                passes: keeps_up && p99_ms.is_some_and(|ms| need.allows(ms)),
                trials: all.len(),
            };
            (number, rung)
        };
        let rungs: BTreeMap<i32, Rung> = by_rung.into_iter().map(rung).cold_collect();
        let top = need.rung(peak_per_s.max(1.0)).floor() as i32;
        // The need has the longest run, so its side decides.
        let (floor, ceiling) = match rungs.get(&0).is_some_and(|rung| rung.passes) && top >= 0 {
            true => (-1, top + 1),
            false => (top.min(0) - RUNGS_BELOW - 1, top.min(0) + 1),
        };
        Ladder { need, rungs, floor, ceiling }
    }

    /// The highest rung that passed, and the next one above it that was tried.
    fn bracket(&self) -> (i32, i32) {
        let mut searched = self.rungs.range(self.floor + 1..self.ceiling);
        let low = searched.clone().rfind(|(_, rung)| rung.passes).map_or(self.floor, |(at, _)| *at);
        (low, searched.find(|(at, _)| **at > low).map_or(self.ceiling, |(at, _)| *at))
    }

    /// The rate to try next; `None` if only the need itself is left.
    pub(super) fn next_per_s(&self) -> Option<u64> {
        let (low, high) = self.bracket();
        if high - low > 1 {
            return Some(self.need.rate(low.midpoint(high)));
        }
        let ends = [high, low].into_iter().filter(|at| ![0, self.floor, self.ceiling].contains(at));
        let fewest = ends.min_by_key(|at| self.rungs.get(at).map_or(0, |rung| rung.trials))?;
        Some(self.need.rate(fewest))
    }

    /// The highest rate that passed and the lowest above it that did not.
    pub(super) fn found(&self) -> (Option<&Rung>, Option<&Rung>) {
        let (low, high) = self.bracket();
        (
            self.rungs.get(&low).filter(|rung| rung.passes),
            self.rungs.get(&high).filter(|rung| !rung.passes),
        )
    }

    /// Whether no rung is left between what passed and what did not.
    pub(super) fn is_settled(&self) -> bool {
        let (low, high) = self.bracket();
        high - low <= 1
    }

    pub(super) fn rungs(&self) -> impl Iterator<Item = &Rung> {
        self.rungs.values()
    }
}
