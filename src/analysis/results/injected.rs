//! Decides whether an injected fault caused a client's wait.
//!
//! Times are nanoseconds since the measured period began.

use std::ops::Range;

use super::outages::LATE_NS;
use super::schema::{Cell, Event, Repeat};

/// The time around a fault's injection within which a wait counts as beginning with that fault. A
/// longer wait is allowed a tenth of its length.
const ONSET_NS: u64 = 100_000_000;
/// The time after a broker is unfenced in which it rejoins its ISRs. That takes one fetch, whose
/// retry backoff is 1 s in Kafka.
const REJOIN_NS: u64 = 1_000_000_000;

/// How a wait relates to the injected faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin<'a> {
    /// The wait is shorter than [`LATE_NS`], which the machine's own jitter can explain.
    Short,
    /// The wait began with this fault or with its broker's return, or it was far longer than any
    /// wait outside the faults.
    Caused(&'a Event),
    /// This fault was in effect, but nothing else links it to the wait.
    During(&'a Event),
    /// No fault was in effect during the first half of the wait.
    Outside,
}

impl Event {
    /// Returns the period from the injection of this fault until it had ended and its broker was
    /// unfenced. Returns `None` if the event is no fault, in which case it has no end.
    pub(crate) fn fault_ns(&self) -> Option<Range<u64>> {
        let over_us = self.until_us?.max(self.back_us.unwrap_or(0));
        Some(self.at_us.saturating_mul(1_000)..over_us.saturating_mul(1_000))
    }

    /// Returns [`Event::fault_ns`], extended by the time that a fenced broker needs to rejoin.
    pub(super) fn reach_ns(&self) -> Option<Range<u64>> {
        let Range { start, end } = self.fault_ns()?;
        Some(start..end.saturating_add(self.back_us.map_or(0, |_| REJOIN_NS)))
    }
}

impl Repeat {
    pub(crate) fn faults(&self) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(|event| event.fault_ns().is_some())
    }

    /// Relates a wait of `length_ns` that began at `at_us` to the faults. Of several faults, the one
    /// that was injected closest to that time is named. `calm_ns` is the longest wait of the same
    /// clients outside the faults, if it is known.
    pub(crate) fn origin(&self, at_us: u64, length_ns: u64, calm_ns: Option<u64>) -> Origin<'_> {
        if length_ns < LATE_NS {
            return Origin::Short;
        }
        let from_ns = at_us.saturating_mul(1_000);
        let first_half = from_ns..from_ns.saturating_add(length_ns / 2);
        let in_effect = |period: fn(&Event) -> Option<Range<u64>>| {
            let overlaps =
                |fault: &&Event| period(fault).is_some_and(|ns| overlap(&ns, &first_half));
            self.events.iter().filter(overlaps).min_by_key(|fault| fault.at_us.abs_diff(at_us))
        };
        let Some(fault) = in_effect(Event::fault_ns).or_else(|| in_effect(Event::reach_ns)) else {
            return Origin::Outside;
        };
        let is_at_onset = fault.at_us.abs_diff(at_us) <= ONSET_NS.max(length_ns / 10) / 1_000;
        let is_at_return = fault.back_us.is_some() && fault.until_us <= Some(at_us);
        let stands_out = calm_ns.is_some_and(|calm_ns| (length_ns - LATE_NS) / 2 > calm_ns);
        match is_at_onset || is_at_return || stands_out {
            true => Origin::Caused(fault),
            false => Origin::During(fault),
        }
    }

    /// Yields the faults that were in effect during a wait of `length_ns` that began at `at_us`.
    pub(crate) fn faults_during(&self, at_us: u64, length_ns: u64) -> impl Iterator<Item = &Event> {
        let from_ns = at_us.saturating_mul(1_000);
        let wait = from_ns..from_ns.saturating_add(length_ns);
        self.events
            .iter()
            .filter(move |event| event.fault_ns().is_some_and(|ns| overlap(&ns, &wait)))
    }
}

impl Cell {
    /// Returns whether a fault was injected in any repeat. The cells of one result may differ in
    /// this.
    pub(crate) fn has_faults(&self) -> bool {
        self.repeats.iter().any(|repeat| repeat.faults().next().is_some())
    }
}

pub(super) fn overlap(one: &Range<u64>, other: &Range<u64>) -> bool {
    one.start < other.end && other.start < one.end
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::analysis::results::folder;

    /// Returns a fault on broker 2 that lasted for `span_ms`.
    pub(crate) fn fault(kind: &str, span_ms: Range<u64>) -> Event {
        Event {
            at_us: 1_000 * span_ms.start,
            kind: kind.to_owned(),
            what: format!("broker-2 got {kind}"),
            until_us: Some(1_000 * span_ms.end),
            back_us: None,
        }
    }

    #[test]
    fn a_fault_is_blamed_only_for_a_wait_that_begins_with_it_or_stands_out() {
        let result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        let mut repeat = result.cells[0].repeats[0].clone();
        repeat.events = vec![
            Event { back_us: Some(4_200_000), ..fault("stop", 1_000..4_000) },
            fault("kill", 4_500..6_000),
            fault("slow-sync", 10_000..20_000),
            fault("pause", 15_000..16_000),
            Event { until_us: None, ..fault("kill of a group member", 30_000..30_000) },
        ];
        let [stop, kill, slow_sync, pause, _] = &repeat.events[..] else { unreachable!() };
        for (at_ms, length_ms, calm_ms, expected) in [
            (1_020, 3_200, None, Origin::Caused(stop)),
            (995, 30, Some(25), Origin::Caused(stop)),
            (1_000, 9, Some(1), Origin::Short),
            (2_500, 30, Some(25), Origin::During(stop)),
            (2_500, 30, None, Origin::During(stop)),
            (4_300, 30, Some(25), Origin::Caused(stop)),
            (4_499, 9_000, None, Origin::Caused(kill)),
            (12_000, 400, Some(25), Origin::Caused(slow_sync)),
            (15_000, 1_000, None, Origin::Caused(pause)),
            (9_000, 1_500, Some(1), Origin::Outside),
            (6_100, 400, Some(1), Origin::Outside),
            (30_000, 400, Some(1), Origin::Outside),
        ] {
            let calm_ns = calm_ms.map(|ms: u64| ms * 1_000_000);
            let origin = repeat.origin(at_ms * 1_000, length_ms * 1_000_000, calm_ns);
            assert_eq!(origin, expected, "at {at_ms} ms");
        }
    }
}
