//! Finds the longest wait of the producers and of the consumers in each repeat with faults.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::injected::{Origin, overlap};
use super::measured::Measured;
use super::observed::evidence::Evidence;
use super::outages::{LATE_NS, Outage, Side};
use super::schema::{Cell, Event, Repeat};
use super::stalls::{Cause, Stall};
use super::steady::SteadyWindow;
use crate::runtime::measure::failover::Interval;
use crate::runtime::measure::stalls::spans::Spans;

/// The longest time for which the producers waited for an acknowledgement, or the consumers for a
/// record, in a repeat with faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LongestWait {
    /// The time at which the record was due, in microseconds since the measured period began.
    pub(crate) at_us: u64,
    /// The length of the wait, in nanoseconds.
    pub(crate) length_ns: u64,
    /// Whether the record was given up or still awaited at the end, so that `length_ns` is a lower
    /// bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unfinished: bool,
    /// The longest wait outside the faults and the backlogs that they left, in nanoseconds; absent
    /// if there was no such wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) calm_ns: Option<u64>,
}

fn length(span: &Range<u64>) -> u64 {
    span.end.saturating_sub(span.start)
}

impl LongestWait {
    /// Finds the longest of the `finished` and the `unfinished` waits. Their times are on the clock
    /// on which the measured period began at `zero_ns`.
    fn of(
        finished: &(impl Iterator<Item = Range<u64>> + Clone),
        unfinished: &[Range<u64>],
        events: &[Event],
        zero_ns: u64,
    ) -> Option<LongestWait> {
        let reaches = events.iter().filter_map(Event::reach_ns);
        let faults: Spans = reaches.map(|ns| zero_ns + ns.start..zero_ns + ns.end).collect();
        let first_ns = faults.iter().next()?.start;
        let all = || finished.clone().chain(unfinished.iter().cloned());
        let longest = all().max_by_key(length)?;
        // A backlog outlasts its fault, as an unbroken chain of late records.
        let chains: Spans =
            all().filter(|wait| length(wait) >= LATE_NS).chain(faults.iter()).collect();
        let disturbed: Spans =
            chains.iter().filter(|chain| !faults.touching(chain).is_empty()).collect();
        let calm = all().filter(|wait| wait.end <= first_ns || disturbed.touching(wait).is_empty());
        Some(LongestWait {
            at_us: longest.start.saturating_sub(zero_ns) / 1_000,
            length_ns: length(&longest),
            unfinished: unfinished.contains(&longest),
            calm_ns: calm.map(|wait| length(&wait)).max(),
        })
    }
}

/// Adds the longest waits of those `repeats` that had faults to `cell`. `evidence` has one entry
/// for each repeat.
pub(crate) fn apply(cell: &mut Cell, repeats: &[Measured], evidence: &[Evidence]) {
    for repeat in &mut cell.repeats {
        let own =
            repeats.iter().zip(evidence).find(|(measured, _)| measured.repeat == repeat.repeat);
        let Some((measured, evidence)) = own else { continue };
        let Some(zero_ns) = measured.measured_from_ns else { continue };
        let (waits, events) = (&evidence.load.waits, &measured.events);
        let acknowledged =
            measured.spans.acknowledged.iter().map(|span| span.dues.oldest().0..span.until.0);
        repeat.longest_write = LongestWait::of(&acknowledged, &waits.given_up, events, zero_ns);
        repeat.longest_read =
            LongestWait::of(&waits.consumed.iter().cloned(), &waits.unread, events, zero_ns);
    }
}

/// The longest wait of a cell's producers or consumers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait<'a> {
    pub(crate) side: Side,
    pub(crate) repeat: &'a Repeat,
    pub(crate) length_ns: u64,
    /// Whether the wait had not ended, so that `length_ns` is a lower bound.
    pub(crate) is_unfinished: bool,
    /// The time at which the wait began, in microseconds since the measured period began. A result
    /// of an earlier release may not show it.
    pub(crate) at_us: Option<u64>,
    pub(crate) calm_ns: Option<u64>,
    window: Option<&'a SteadyWindow>,
}

impl<'a> Wait<'a> {
    /// Relates the wait to the faults. Returns `None` if that needs its start, which is unknown.
    pub(crate) fn origin(&self) -> Option<Origin<'a>> {
        if self.length_ns < LATE_NS {
            return Some(Origin::Short);
        }
        Some(self.repeat.origin(self.at_us?, self.length_ns, self.calm_ns))
    }

    /// Returns whether the whole machine was paused for at least half of the wait.
    pub(crate) fn is_of_a_pause(&self) -> bool {
        let span = |at_us: u64, length_ns: u64| at_us..at_us.saturating_add(length_ns / 1_000);
        let Some(wait) = self.at_us.map(|at_us| span(at_us, self.length_ns)) else { return false };
        self.window.iter().flat_map(|window| &window.stalls).any(|stall| {
            stall.cause() == Cause::MachinePaused
                && stall.worst_ns >= self.length_ns / 2
                && overlap(&span(stall.at_us, stall.duration_ns), &wait)
        })
    }

    /// Estimates the start of a wait that an earlier release stored only as a maximum latency. It
    /// is that of the stall, outage or failover whose length is closest, if within a tenth.
    fn estimated_at_us(&self) -> Option<u64> {
        let of_stall = |stall: &Stall| (stall.at_us, stall.worst_ns);
        let of_outage = |outage: &Outage| {
            let hold_up = self.side.of(outage).filter(|hold_up| hold_up.held_ns > 0)?;
            Some((outage.at_us, hold_up.worst_ns))
        };
        let stalls = self.window.iter().flat_map(|window| &window.stalls).map(of_stall);
        let outages = self.window.iter().flat_map(|window| &window.outages).filter_map(of_outage);
        let interval = match self.side {
            Side::Writes => Interval::Acknowledged,
            Side::Reads => Interval::HighWatermarkMoved,
        };
        let failovers =
            self.repeat.failovers.iter().filter_map(|failover| {
                Some((failover.at_us, *failover.took_ns.get(interval.name())?))
            });
        let all = stalls.chain(outages).chain(failovers);
        let errors = all.map(|(at_us, length_ns)| (length_ns.abs_diff(self.length_ns), at_us));
        errors
            .min()
            .filter(|(error_ns, _)| *error_ns <= self.length_ns / 10)
            .map(|(_, at_us)| at_us)
    }
}

impl Cell {
    /// Returns the longest wait of `side` in any repeat, or `None` if those clients awaited nothing.
    pub(crate) fn longest_wait(&self, side: Side) -> Option<Wait<'_>> {
        let waits = self.repeats.iter().flat_map(|repeat| {
            let window = self.windows().iter().find(|window| window.repeat == repeat.repeat);
            let wait = |length_ns, is_unfinished, at_us, calm_ns| Wait {
                side,
                repeat,
                length_ns,
                is_unfinished,
                at_us,
                calm_ns,
                window,
            };
            let (stored, max_ns) = match side {
                Side::Writes => (repeat.longest_write, repeat.acknowledged.max_ns),
                Side::Reads => (repeat.longest_read, repeat.consumed.max_ns),
            };
            let sent = match stored {
                Some(LongestWait { at_us, length_ns, unfinished, calm_ns }) => {
                    Some(wait(length_ns, unfinished, Some(at_us), calm_ns))
                }
                None => max_ns.map(|max_ns| {
                    let untimed = wait(max_ns, false, None, None);
                    Wait { at_us: untimed.estimated_at_us(), ..untimed }
                }),
            };
            let unsent = self.unsent_ns(repeat).filter(|_| side == Side::Writes).map(|ns| {
                let calm_ns = stored.and_then(|stored| stored.calm_ns);
                wait(length(&ns), true, Some(ns.start / 1_000), calm_ns)
            });
            sent.into_iter().chain(unsent)
        });
        waits.max_by_key(|wait| wait.length_ns)
    }

    /// Returns the end of the measured period in which as many records were due as `repeat` never
    /// sent. The oldest of them waited at least that long. Returns `None` if all were sent.
    fn unsent_ns(&self, repeat: &Repeat) -> Option<Range<u64>> {
        let asked_per_s = self.rate.asked_per_s.filter(|_| repeat.counts.unsent_records > 0)?;
        let from_s = repeat.measured_s - repeat.counts.unsent_records as f64 / asked_per_s;
        Some((from_s * 1e9) as u64..(repeat.measured_s * 1e9) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::results::injected::tests::fault;

    const MS: u64 = 1_000_000;
    const ZERO_NS: u64 = 7_000 * MS;

    /// Finds the longest wait of records that are due every 5 ms for 4 s, and take `latency_ms`.
    fn longest(latency_ms: fn(u64) -> u64, unfinished: &[Range<u64>]) -> LongestWait {
        let wait = |due: u64| ZERO_NS + due * MS..ZERO_NS + (due + latency_ms(due)) * MS;
        let waits = (0..4_000).step_by(5).map(wait);
        assert_eq!(LongestWait::of(&waits, unfinished, &[], ZERO_NS), None);
        LongestWait::of(&waits, unfinished, &[fault("slow-sync", 1_000..2_000)], ZERO_NS).unwrap()
    }

    #[test]
    fn the_backlog_of_a_fault_is_not_calm_but_a_later_stall_is() {
        let latency_ms = |due: u64| match due {
            1_900 => 450,
            1_000..2_300 => 400,
            3_500 => 30,
            _ => 1,
        };
        let expected = LongestWait {
            at_us: 1_900_000,
            length_ns: 450 * MS,
            unfinished: false,
            calm_ns: Some(30 * MS),
        };
        assert_eq!(longest(latency_ms, &[]), expected);
    }

    #[test]
    fn a_distant_cluster_is_calm_before_the_first_fault() {
        assert_eq!(longest(|_| 50, &[]).calm_ns, Some(50 * MS));
    }

    #[test]
    fn a_wait_that_never_ended_counts() {
        let unfinished = ZERO_NS + 1_000 * MS..ZERO_NS + 6_000 * MS;
        let found = longest(|_| 1, &[unfinished]);
        assert_eq!((found.length_ns, found.unfinished), (5_000 * MS, true));
    }
}
