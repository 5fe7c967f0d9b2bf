//! The samples of threads and kernel counters around the wait of one late record, and how much
//! those counters grew during it.

use std::ops::Range;

use crate::runtime::measure::stalls::sample::Sample;

pub(super) struct Window<'a> {
    pub(super) wait: Range<u64>,
    /// The part of the wait in which the machine was paused.
    pub(super) paused_ns: u64,
    pub(super) length_ns: u64,
    pub(super) all: &'a [Sample],
    pub(super) before: Option<&'a Sample>,
    /// The samples taken during the wait, each with the nanoseconds of the wait that it stands for.
    pub(super) inside: Vec<(&'a Sample, u64)>,
    pub(super) after: Option<&'a Sample>,
    /// The sample whose counters are the starting values for an increase during the wait: one from
    /// early in the wait, or else the last before it. `after` gives the end values.
    pub(super) base: Option<&'a Sample>,
    /// The nanoseconds of the wait in which the thread that takes the samples was itself late.
    pub(super) late_ns: u64,
}

impl<'a> Window<'a> {
    pub(super) fn new(wait: Range<u64>, all: &'a [Sample], paused_ns: u64) -> Window<'a> {
        let [first, end] =
            [wait.start, wait.end].map(|ns| all.partition_point(|sample| sample.at_ns < ns));
        let (before, after) = (all[..first].last(), all.get(end));
        let late_since = |from_ns: u64, sample: &Sample| {
            let due_ns = sample.at_ns.saturating_sub(sample.late_ns);
            sample.at_ns.min(wait.end).saturating_sub(due_ns.max(from_ns))
        };
        let (mut inside, mut late_ns, mut from_ns) = (Vec::new(), 0, wait.start);
        for sample in all[first..end].iter().filter(|sample| !sample.is_baseline) {
            let missed_ns = late_since(from_ns, sample);
            inside.push((sample, sample.at_ns - from_ns - missed_ns));
            late_ns += missed_ns;
            from_ns = sample.at_ns;
        }
        let missed_ns = after.map_or(0, |sample| late_since(from_ns, sample));
        if let Some((_, weight_ns)) = inside.last_mut() {
            *weight_ns += (wait.end - from_ns - missed_ns).min(*weight_ns);
        }
        let length_ns = wait.end - wait.start;
        let early = all.get(first).filter(|sample| sample.at_ns < wait.start + length_ns / 3);
        // Use the wait's first sample for the counters' starting values only if the next sample was
        // not very late. Otherwise the sampling thread may have been held up in the middle of the
        // first one, and have read its counters much later.
        let is_whole = all.get(first + 1).is_none_or(|next| next.late_ns < length_ns / 4);
        let base = early.filter(|_| is_whole).or(before);
        Window {
            wait,
            paused_ns,
            length_ns,
            all,
            before,
            inside,
            after,
            base,
            late_ns: late_ns + missed_ns,
        }
    }

    pub(super) fn is_most(&self, time_ns: u64) -> bool {
        time_ns >= self.length_ns / 2
    }

    /// The index of the last sample before `at_ns`, or else of the first.
    pub(super) fn last_before(&self, at_ns: u64) -> usize {
        self.all.partition_point(|sample| sample.at_ns < at_ns).saturating_sub(1)
    }

    /// Returns the indexes of two samples whose counters show what happened during the late
    /// record's wait. If possible both lie within the wait, because the counters right after it
    /// also include working off the backlog.
    pub(super) fn core(&self) -> Option<(usize, usize)> {
        let [(first, _), (last, _)] = [self.inside.first()?, self.inside.last()?];
        let [from, to] = [first, last].map(|sample| self.last_before(sample.at_ns + 1));
        let is_enough = last.at_ns - first.at_ns >= self.length_ns / 4 || self.after.is_none();
        Some((from, if is_enough { to } else { to + 1 }))
    }

    /// Returns the increase of a counter during the wait, and the increase that its usual rate
    /// would have given. The two samples compared may lie outside the wait, and the time outside is
    /// deducted at the usual rate.
    pub(super) fn increase(&self, counter: &dyn Fn(&Sample) -> Option<u64>) -> Option<(u64, u64)> {
        let read = |sample: &Sample| Some((sample.at_ns, counter(sample)?));
        let since = |a: (u64, u64), b: (u64, u64)| Some((b.0 - a.0, b.1.checked_sub(a.1)?));
        let (near_ns, near) = since(read(self.base?)?, read(self.after?)?)?;
        let (all_ns, all) =
            since(self.all.iter().find_map(read)?, self.all.iter().rev().find_map(read)?)?;
        let rate = all.saturating_sub(near) as f64 / (all_ns - near_ns).max(1) as f64;
        let usual = |time_ns: u64| (rate * time_ns as f64) as u64;
        let outside = usual(near_ns.saturating_sub(self.length_ns));
        Some((near.saturating_sub(outside), usual(self.length_ns)))
    }
}
