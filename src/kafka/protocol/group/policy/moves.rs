//! Rate limits on moving partitions between live members: a few per rebalance, and a
//! back-off between consecutive revocations. Source: spec/rebalancing.md 5.4 "coop-incremental",
//! 5.5.

use std::time::Duration;

use super::Pace;
use super::balance::Loads;
use super::claims::Claim;
use crate::kafka::types::MonotonicTime;

/// The first pause between consecutive revoking rebalances, in milliseconds, and also the factor by
/// which each further pause grows.
const BACKOFF_BASE_MS: u64 = 40;

/// The state of the incremental policy, which moves only a few partitions between members in each
/// rebalance.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moves {
    /// Whether the previous rebalance revoked partitions, which this one assigns.
    moved: bool,
    /// The earliest time of the next move.
    next: Option<MonotonicTime>,
}

impl Moves {
    /// Assigns the partitions that have no owner in `kept`, then makes the moves that `pace` allows
    /// now. Returns each partition's target member. `outcomes` shows which partitions are owned and
    /// would need a revocation.
    pub(super) fn place(
        &mut self,
        now: MonotonicTime,
        pace: &Pace,
        outcomes: &[Claim],
        kept: &[Option<usize>],
        member_count: usize,
    ) -> Vec<usize> {
        let mut loads = Loads::count(kept, member_count);
        let mut targets = place_unowned(outcomes, kept, &mut loads);
        let next = if self.moved { Some(now.plus(pace.interval)) } else { self.next };
        *self = if loads.are_even() {
            Moves::default()
        } else if next.is_some_and(|next| now < next) {
            Moves { moved: false, next }
        } else {
            take_from_the_most_loaded(pace.moves_max, outcomes, &mut targets, &mut loads);
            Moves { moved: true, next: None }
        };
        targets
    }

    /// Returns when members should rejoin for the next move.
    pub(super) fn deadline(self) -> Option<MonotonicTime> {
        self.next
    }
}

/// Assigns unowned partitions to the least loaded members. A partition reserved for a returning
/// member also goes to the least loaded member, if the returning one has at least two partitions
/// more.
fn place_unowned(outcomes: &[Claim], kept: &[Option<usize>], loads: &mut Loads) -> Vec<usize> {
    let place = |target: &Option<usize>| target.unwrap_or_else(|| loads.place());
    let mut targets: Vec<usize> = kept.iter().map(place).collect();
    for (target, _) in targets.iter_mut().zip(outcomes).rev().filter(|(_, claim)| is_free(claim)) {
        let least = loads.least();
        if loads.of(*target) >= loads.of(least) + 2 {
            loads.shift(*target, least);
            *target = least;
        }
    }
    targets
}

fn is_free(claim: &Claim) -> bool {
    !matches!(claim, Claim::Valid(_))
}

/// Moves the most loaded member's last partition to the least loaded, up to `moves_max` times or
/// until loads differ by at most one.
fn take_from_the_most_loaded(
    moves_max: usize,
    outcomes: &[Claim],
    targets: &mut [usize],
    loads: &mut Loads,
) {
    let mut owned: Vec<Vec<usize>> = Vec::new();
    for (partition, claim) in outcomes.iter().enumerate() {
        if let Claim::Valid(member) = *claim {
            owned.resize_with(owned.len().max(member + 1), Vec::new);
            owned[member].push(partition);
        }
    }
    for _ in 0..moves_max {
        if loads.are_even() {
            return;
        }
        let (most, least) = (loads.most(), loads.least());
        let Some(partition) = owned.get_mut(most).and_then(Vec::pop) else { return };
        targets[partition] = least;
        loads.shift(most, least);
    }
}

/// The back-off between consecutive revoking rebalances.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    revoked: bool,
    /// How many consecutive revocations have been delayed.
    count: u32,
    until: Option<MonotonicTime>,
}

/// Whether a rebalance may revoke.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pause {
    /// The rebalance may revoke now.
    Over,
    /// No rebalance may revoke before this time.
    Until(MonotonicTime),
}

impl Backoff {
    /// Resets the growing pause that separates consecutive rebalances which revoke partitions. It
    /// is called after a rebalance that revokes none.
    pub(super) fn reset(&mut self) {
        *self = Backoff::default();
    }

    /// Decides whether this rebalance may revoke partitions, or must pause because the previous one
    /// did. The pause grows exponentially, up to `pause_max`.
    pub(super) fn ask(&mut self, now: MonotonicTime, pause_max: Duration) -> Pause {
        if self.until.is_none() && self.revoked && !pause_max.is_zero() {
            self.count += 1;
            let pause = Duration::from_millis(BACKOFF_BASE_MS.saturating_pow(self.count));
            self.until = Some(now.plus(pause.min(pause_max)));
        }
        match self.until {
            Some(until) if now < until => {
                self.revoked = false;
                Pause::Until(until)
            }
            Some(_) | None => {
                self.revoked = true;
                self.until = None;
                Pause::Over
            }
        }
    }
}
