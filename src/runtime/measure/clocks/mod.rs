//! Offsets of other hosts' clocks from this host's clock, so that their timestamps can be compared.
//!
//! A remote clock is read between two readings of the local one, so the offset is known to within
//! half the round trip. Clocks drift apart, so offsets are measured again while a benchmark runs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::kafka::types::{BrokerStamps, ClockId, MonotonicTime};

/// The elapsed time, in nanoseconds, over which a clock is assumed to drift by one nanosecond. That
/// is 100 ppm, the tolerance of a common oscillator.
const NS_PER_DRIFTED_NS: u128 = 10_000;
/// The tolerance when two clocks measure the same duration: even while being slewed, they agree to
/// one part in 1,000.
const RATE_TOLERANCE_ONE_IN: u64 = 1_000;

/// One reading of a remote clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The clock that was read.
    pub clock: ClockId,
    /// The clock's offset from this host's clock in nanoseconds; positive if it is ahead.
    pub ahead_ns: i64,
    /// The round-trip time of the reading.
    pub round_trip_ns: u64,
}

impl Sighting {
    /// Estimates the offset of the remote `clock` from its reading `shown`, which was taken between
    /// the local times `asked` and `answered`.
    pub fn new(
        clock: ClockId,
        shown: MonotonicTime,
        (asked, answered): (MonotonicTime, MonotonicTime),
    ) -> Sighting {
        let round_trip_ns = answered.0.saturating_sub(asked.0);
        let middle = asked.0 + round_trip_ns / 2;
        Sighting { clock, ahead_ns: shown.0.wrapping_sub(middle).cast_signed(), round_trip_ns }
    }

    /// Returns the largest possible error of `ahead_ns`, which is half of the round trip.
    pub fn uncertainty_ns(&self) -> u64 {
        self.round_trip_ns.div_ceil(2)
    }

    /// Returns whether the offset measurement `next`, taken `age` later, should replace this one.
    /// That is so if `next` is at least as precise after allowing for drift, or if the two
    /// contradict each other.
    pub(crate) fn is_superseded_by(&self, next: &Sighting, age: Duration) -> bool {
        let drifted_ns = (age.as_nanos() / NS_PER_DRIFTED_NS) as u64;
        next.uncertainty_ns() <= self.uncertainty_ns() + drifted_ns
            || next.ahead_ns.abs_diff(self.ahead_ns) > self.uncertainty_ns() + next.uncertainty_ns()
    }
}

/// The current offsets of other hosts' clocks. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Clocks(Vec<(ClockId, Arc<AtomicI64>)>);

impl PartialEq for Clocks {
    fn eq(&self, other: &Clocks) -> bool {
        self.0.len() == other.0.len()
            && self.0.iter().all(|(clock, _)| self.ahead_ns(*clock) == other.ahead_ns(*clock))
    }
}

impl Eq for Clocks {}

impl Clocks {
    /// Keeps, for each remote clock, the offset that was measured with the shortest round trip.
    pub fn new(sightings: impl IntoIterator<Item = Sighting>) -> Clocks {
        let mut known: Vec<Sighting> = sightings.into_iter().collect();
        known.sort_by_key(|one| (one.clock.0, one.round_trip_ns));
        known.dedup_by_key(|one| one.clock);
        Clocks(
            known
                .iter()
                .map(|sighting| (sighting.clock, Arc::new(AtomicI64::new(sighting.ahead_ns))))
                .collect(),
        )
    }

    /// Renews the offset of a known clock, also in every clone.
    pub(crate) fn update(&self, sighting: &Sighting) {
        if let Some(offset) = self.offset(sighting.clock) {
            offset.store(sighting.ahead_ns, Ordering::Relaxed);
        }
    }

    fn offset(&self, clock: ClockId) -> Option<&AtomicI64> {
        self.0.iter().find(|(known, _)| *known == clock).map(|(_, offset)| &**offset)
    }

    fn ahead_ns(&self, clock: ClockId) -> Option<i64> {
        self.offset(clock).map(|offset| offset.load(Ordering::Relaxed))
    }

    /// Converts `at` from `clock` to this host's clock; `None` if `clock` is unknown.
    /// [`MonotonicTime::ZERO`] stays zero.
    pub fn here(&self, clock: ClockId, at: MonotonicTime) -> Option<MonotonicTime> {
        Some(set_back(at, self.ahead_ns(clock)?))
    }

    /// Converts `stamps` to this host's clock, `own`. They are returned unchanged if the leader's
    /// clock is unknown.
    ///
    /// The follower's timestamps are zeroed if its clock is unknown, or if they do not fit between
    /// the leader's times of serving that follower and receiving its acknowledgement.
    #[cfg(test)]
    pub fn told(&self, own: ClockId, stamps: BrokerStamps) -> BrokerStamps {
        self.aligned(own, stamps, (MonotonicTime::ZERO, MonotonicTime(u64::MAX)))
    }

    /// Converts a broker's `stamps` to the clock `own`, given the local times at which the request
    /// was `sent` and `acked`.
    ///
    /// Where a clock offset would put an effect before its cause, all timestamps of that host move
    /// by the least amount that restores the order. Intervals between timestamps of one clock keep
    /// their lengths.
    pub(crate) fn aligned(
        &self,
        own: ClockId,
        stamps: BrokerStamps,
        (sent, acked): (MonotonicTime, MonotonicTime),
    ) -> BrokerStamps {
        if (stamps.clock, stamps.follower_clock) == (own, own) {
            return stamps;
        }
        let leader = match self.ahead_ns(stamps.clock) {
            _ if stamps.clock == own => Conversion::exact(0),
            None => return stamps,
            Some(ahead_ns) => {
                Conversion::within(ahead_ns, (stamps.received, stamps.answered), (sent, acked))
                    .unwrap_or(Conversion::exact(ahead_ns))
            }
        };
        let round =
            (leader.apply(stamps.follower_served), leader.apply(stamps.follower_acknowledged));
        let span = (stamps.follower_received, stamps.follower_durable);
        let follower = match stamps.follower_clock {
            clock if clock == stamps.clock => {
                let is_within =
                    stamps.follower_served <= span.0 && span.1 <= stamps.follower_acknowledged;
                is_within.then_some(leader)
            }
            clock if clock == own => Conversion::within(0, span, round),
            clock => {
                self.ahead_ns(clock).and_then(|ahead_ns| Conversion::within(ahead_ns, span, round))
            }
        };
        let followers =
            |at| follower.map_or(MonotonicTime::ZERO, |conversion| conversion.apply(at));
        BrokerStamps {
            clock: own,
            received: leader.apply(stamps.received),
            append_started: leader.apply(stamps.append_started),
            appended: leader.apply(stamps.appended),
            durable: leader.apply(stamps.durable),
            follower_served: round.0,
            follower_clock: own,
            follower_received: followers(stamps.follower_received),
            follower_appended: followers(stamps.follower_appended),
            follower_durable: followers(stamps.follower_durable),
            follower_acknowledged: round.1,
            committed: leader.apply(stamps.committed),
            answered: leader.apply(stamps.answered),
        }
    }
}

/// Converts the timestamp `at` of a clock that is `ahead_ns` ahead to this host's clock. Zero
/// stands for an event that did not happen, and stays zero.
pub(crate) fn set_back(at: MonotonicTime, ahead_ns: i64) -> MonotonicTime {
    match at {
        MonotonicTime::ZERO => at,
        _ => MonotonicTime(at.0.wrapping_sub(ahead_ns.cast_unsigned())),
    }
}

/// Moves one host's timestamps of one batch to this host's clock.
#[derive(Clone, Copy)]
struct Conversion {
    ahead_ns: i64,
    /// The latest local time that a converted timestamp may have. Later ones, which a remote clock
    /// that runs fast can produce, are clamped to it.
    latest: MonotonicTime,
}

impl Conversion {
    fn exact(ahead_ns: i64) -> Conversion {
        Conversion { ahead_ns, latest: MonotonicTime(u64::MAX) }
    }

    /// Returns the conversion whose clock offset is closest to `ahead_ns` and that puts the remote
    /// times `first` to `last` within the local bounds `earliest` to `latest`. Returns `None` if a
    /// remote time is missing, or the span is too long to fit.
    fn within(
        ahead_ns: i64,
        (first, last): (MonotonicTime, MonotonicTime),
        (earliest, latest): (MonotonicTime, MonotonicTime),
    ) -> Option<Conversion> {
        let (length, room) = (last.0.checked_sub(first.0)?, latest.0.checked_sub(earliest.0)?);
        if first == MonotonicTime::ZERO || length - length / RATE_TOLERANCE_ONE_IN > room {
            return None;
        }
        let start = first.0.saturating_add_signed(ahead_ns.saturating_neg());
        let start = start.min(latest.0.saturating_sub(length)).max(earliest.0);
        Some(Conversion { ahead_ns: first.0.wrapping_sub(start).cast_signed(), latest })
    }

    fn apply(self, at: MonotonicTime) -> MonotonicTime {
        set_back(at, self.ahead_ns).min(self.latest)
    }
}

/// The history of all offsets that were in use, keyed by the clock and by the time on that clock
/// from which the offset applied. Clones share the history.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClockHistory(Arc<Mutex<BTreeMap<(u64, u64), Sighting>>>);

impl ClockHistory {
    /// Records that the clock offset in `sighting` applies from the local time `now` on. Returns
    /// that time on the remote clock.
    pub(crate) fn add(&self, now: MonotonicTime, sighting: Sighting) -> MonotonicTime {
        let from = now.0.wrapping_add_signed(sighting.ahead_ns);
        self.entries().insert((sighting.clock.0, from), sighting);
        MonotonicTime(from)
    }

    /// Returns the offset measurements of `clock` that applied during the `length` after it showed
    /// `from`, in order. A clock's first measurement also covers all earlier times.
    pub(crate) fn during(
        &self,
        clock: ClockId,
        from: MonotonicTime,
        length: Duration,
    ) -> Vec<Sighting> {
        let entries = self.entries();
        let before = entries.range((clock.0, 0)..=(clock.0, from.0)).next_back();
        let first = before.or_else(|| entries.range((clock.0, 0)..=(clock.0, u64::MAX)).next());
        let Some((&first, _)) = first else { return Vec::new() };
        let last = first.max((clock.0, from.plus(length).0));
        entries.range(first..=last).map(|(_, sighting)| *sighting).collect()
    }

    /// Returns how many nanoseconds `clock` was ahead of this host's clock when it showed `at`.
    /// Returns `None` for this host's own clock and for unknown clocks.
    pub(crate) fn ahead_ns(&self, clock: ClockId, at: MonotonicTime) -> Option<i64> {
        self.during(clock, at, Duration::ZERO).first().map(|sighting| sighting.ahead_ns)
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<(u64, u64), Sighting>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
