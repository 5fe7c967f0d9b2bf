//! Finds the periods in which producers or consumers were delayed, from their own timestamps.

use std::ops::Range;

use super::{HoldUp, LATE_NS, TIMELINE_STEPS};

/// The waits of one kind of client. A batch's wait lasts from the due time of its oldest record
/// until the batch arrived or was given up.
pub(super) struct Waits {
    /// The waits, sorted by start time.
    all: Vec<Range<u64>>,
    /// The continuous periods in which late records were waiting, in order of time.
    periods: Vec<Range<u64>>,
    threshold_ns: u64,
    longest_ns: u64,
}

pub(super) fn length(span: &Range<u64>) -> u64 {
    span.end.saturating_sub(span.start)
}

fn decile(mut values: Vec<u64>, tenths: usize) -> Option<u64> {
    let index = values.len().checked_sub(1)? * tenths / 10;
    Some(*values.select_nth_unstable(index).1)
}

/// Returns the latency above which a record counts as late during a fault of `fault_ns`, or `None`
/// if nothing arrived. Lateness is judged against the usual latency, which is the p90 of the waits
/// in `arrived` that lie within one of the sorted `calm` periods.
pub(super) fn threshold_ns(
    arrived: &[Range<u64>],
    calm: &[Range<u64>],
    fault_ns: u64,
) -> Option<u64> {
    let is_calm = |wait: &&Range<u64>| {
        let period = calm.get(calm.partition_point(|period| period.end < wait.end));
        period.is_some_and(|period| period.start <= wait.start)
    };
    let calm_ns = decile(arrived.iter().filter(is_calm).map(length).collect(), 9);
    // Records may take longer than a fault-free (`calm`) period lasts, and then no wait lies within
    // one. The usual latency is therefore never taken to be below the p10 of all waits.
    let usual_ns = calm_ns.max(decile(arrived.iter().map(length).collect(), 1))?;
    // The latency above which a record counts as late is capped by the fault's duration, so that an
    // overloaded cluster shows as never recovering and not as unaffected by its faults.
    Some(LATE_NS + (2 * usual_ns).min(fault_ns / 2))
}

impl Waits {
    /// Finds the periods in which records waited for longer than `threshold_ns`. Returns `None` if
    /// there are no waits.
    pub(super) fn new(
        arrived: Vec<Range<u64>>,
        given_up: &[Range<u64>],
        threshold_ns: u64,
    ) -> Option<Waits> {
        let mut all = arrived;
        all.extend_from_slice(given_up);
        all.sort_unstable_by_key(|wait| wait.start);
        let mut periods: Vec<Range<u64>> = Vec::new();
        for wait in all.iter().filter(|wait| length(wait) > threshold_ns) {
            match periods.last_mut() {
                Some(last) if wait.start <= last.end => last.end = last.end.max(wait.end),
                _ => periods.push(wait.clone()),
            }
        }
        let longest_ns = all.iter().map(length).max()?;
        Some(Waits { all, periods, threshold_ns, longest_ns })
    }

    /// Yields the periods of late records that overlap `outage`, clipped to the outage's start and
    /// to `limit_ns`.
    pub(super) fn late(
        &self,
        outage: &Range<u64>,
        limit_ns: u64,
    ) -> impl Iterator<Item = Range<u64>> + use<'_> {
        let Range { start, end } = *outage;
        let first = self.periods.partition_point(|period| period.end <= start);
        let periods = self.periods[first..].iter().take_while(move |period| period.start < end);
        periods.map(move |period| period.start.max(start)..period.end.min(limit_ns))
    }

    /// Returns the longest of the [`late`](Waits::late) periods.
    pub(super) fn held(&self, outage: &Range<u64>, limit_ns: u64) -> Option<Range<u64>> {
        self.late(outage, limit_ns).max_by_key(length)
    }

    /// Returns the end of the period in which late records were waiting at `at_ns`, if any were.
    pub(super) fn held_until(&self, at_ns: u64) -> Option<u64> {
        let period =
            self.periods.get(self.periods.partition_point(|period| period.end <= at_ns))?;
        (period.start <= at_ns).then_some(period.end)
    }

    /// Returns the wait of the first batch that was due at or after `at_ns`.
    pub(super) fn next_wait_ns(&self, at_ns: u64) -> Option<u64> {
        self.all.get(self.all.partition_point(|wait| wait.start < at_ns)).map(length)
    }

    /// Returns the longest wait during `outage` and the [`late`](Waits::late) periods that outlast it.
    pub(super) fn worst(&self, outage: &Range<u64>, limit_ns: u64) -> Option<&Range<u64>> {
        let ends = self.late(outage, limit_ns).map(|period| period.end);
        self.during(outage.start..ends.fold(outage.end, u64::max)).max_by_key(|wait| length(wait))
    }

    /// Summarises how long these clients were delayed by `outage`, whose first fault ended at
    /// `return_ns`. The period of delay is cut off at `limit_ns`.
    pub(super) fn hold_up(&self, outage: &Range<u64>, return_ns: u64, limit_ns: u64) -> HoldUp {
        let held = self.held(outage, limit_ns).unwrap_or(0..0);
        let late_ns: u64 = self.late(outage, limit_ns).map(|period| length(&period)).sum();
        HoldUp {
            held_ns: length(&held),
            held_again_ns: Some(late_ns - length(&held)).filter(|ns| *ns > 0),
            after_return_ns: length(&(held.start.max(return_ns)..held.end)),
            worst_ns: self.worst(outage, limit_ns).map_or(0, length),
            controller_ns: None,
            threshold_ns: self.threshold_ns,
            timeline_us: Vec::new(),
        }
    }

    /// Computes [`HoldUp::timeline_us`], up to `limit_ns` and for at most `lengths` times the length
    /// of `fault`.
    pub(super) fn timeline_us(&self, fault: &Range<u64>, lengths: u64, limit_ns: u64) -> Vec<u64> {
        let step_ns = length(fault) / TIMELINE_STEPS;
        let ends = (1..=lengths * TIMELINE_STEPS).map(|step| fault.start + step * step_ns);
        let oldest_us = |end: u64| {
            let ages = self.during(end - step_ns..end).map(|wait| wait.start..wait.end.min(end));
            ages.map(|age| length(&age) / 1_000).max().unwrap_or(0)
        };
        ends.take_while(|end| *end <= limit_ns).map(oldest_us).collect()
    }

    fn during(&self, span: Range<u64>) -> impl Iterator<Item = &Range<u64>> {
        let Range { start, end } = span;
        let first = self.all.partition_point(|wait| wait.start + self.longest_ns < start);
        let begun = self.all[first..].iter().take_while(move |wait| wait.start < end);
        begun.filter(move |wait| wait.end > start)
    }
}
