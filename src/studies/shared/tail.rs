//! Analyses the tail latency of a long continuous run: the fraction of its records that exceeded a
//! limit, and the confidence bounds of that fraction.
//!
//! Late records come in bursts, each caused by one stall. The statistics therefore treat stalls,
//! not records, as the independent events.

use std::time::Duration;

use super::estimate::Estimate;
use super::pool::Pool;
use super::slices::Slice;
use super::stored::Record;
use crate::analysis::results::schema::{Cell, Interval, Repeat};
use crate::analysis::statistics::poisson_sum;

/// The most stalls, starting with the largest, that `Late::at_least` leaves out while it looks for
/// the highest lower bound.
const DROPPED_MAX: usize = 3;
/// The factor between consecutive latencies that are tried in the search for the ends of a
/// quantile's range.
const STEP: f64 = 1.03;
/// A quantile is marked as decided by few stalls if one or two stalls can change it by this factor.
/// The value is a convention.
const DECIDING_FACTOR: f64 = 2.0;
/// The most seconds of a run that are analysed. No workload runs longer, whatever a stored result
/// claims.
pub(crate) const SECONDS_MAX: u64 = 86_400;

pub(crate) struct Tail<'a> {
    pub(crate) records: Pool,
    seconds: &'a [Interval],
    pub(crate) length_s: f64,
}

/// The records of a run that exceeded a limit or were never acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct Late {
    /// The late records of each stall as a fraction of all records, largest first.
    stalls: Vec<f64>,
    /// One batch as a fraction of all records, which is the smallest possible stall.
    batch: f64,
}

impl<'a> Tail<'a> {
    /// Builds the tail of the acknowledgement latency, from the first repeat of a fixed-rate cell.
    pub(crate) fn of(cell: &'a Cell) -> Option<Tail<'a>> {
        let repeat = cell.repeats.first().filter(|repeat| repeat.counts.due_records > 0)?;
        let records = Pool::of_run(&Slice::of_repeat(cell, repeat), repeat.counts.failed_records);
        Some(Tail { records, seconds: &repeat.intervals, length_s: repeat.measured_s })
    }

    /// Builds the tail of the end-to-end latency. Returns `None` if no record was consumed.
    pub(crate) fn of_reads(cell: &'a Cell) -> Option<Tail<'a>> {
        let repeat = cell.repeats.first().filter(|repeat| repeat.counts.consumed_records > 0)?;
        let counts = &repeat.counts;
        let mut slice =
            Slice { latency: repeat.consumed.clone(), ..Slice::of_repeat(cell, repeat) };
        slice.missing_records += cell.unread_records(counts);
        let records = Pool::of_run(&slice, counts.failed_records);
        let seconds = &cell.steady_state.as_ref()?.windows.first()?.consumed_intervals;
        Some(Tail { records, seconds, length_s: repeat.measured_s })
    }

    /// Returns whether, in each third of the run, more than the fraction `share` of the records
    /// exceeded `limit_ms`.
    pub(crate) fn is_late_throughout(&self, limit_ms: f64, share: f64) -> bool {
        (0..3).all(|third| {
            let seconds = self
                .seconds
                .iter()
                .filter(|interval| (3.0 * interval.second as f64 / self.length_s) as u32 == third);
            let records: u64 = seconds.clone().map(|interval| interval.records).sum();
            let late: f64 = seconds
                .map(|interval| interval.records as f64 * late_share(interval, limit_ms * 1e6))
                .sum();
            late > share * records as f64
        })
    }

    pub(crate) fn worst_ms(&self) -> f64 {
        self.records.quantile_ms(1.0).unwrap_or(0.0)
    }

    /// Returns the records that exceeded `limit_ms`. Their total is counted exactly, and their
    /// split into stalls is estimated from each second's percentiles.
    pub(crate) fn late(&self, limit_ms: f64) -> Late {
        self.late_in_stalls(limit_ms, limit_ms)
    }

    /// Groups the records that exceeded `limit_ms` into stalls. Each second is a stall of its own,
    /// except that a second whose median exceeds `backlog_ms` is merged with its neighbours.
    fn late_in_stalls(&self, limit_ms: f64, backlog_ms: f64) -> Late {
        let limit_ns = limit_ms * 1e6;
        let mut stalls = Vec::new();
        let mut is_backlogged = false;
        for second in self.seconds {
            let late = second.records as f64 * late_share(second, limit_ns);
            let is_mostly_late = second.p50_ns.is_some_and(|ns| ns as f64 > backlog_ms * 1e6);
            match stalls.last_mut() {
                Some(stall) if is_backlogged || is_mostly_late => *stall += late,
                _ => stalls.push(late),
            }
            is_backlogged = is_mostly_late;
        }
        let missing = self.records.missing_share();
        let counted = self.records.share_above(limit_ms) - missing;
        let estimated = stalls.iter().sum::<f64>();
        match estimated > 0.0 {
            true => stalls.iter_mut().for_each(|stall| *stall *= counted / estimated),
            false => stalls = vec![counted],
        }
        stalls.push(missing);
        stalls.retain(|share| *share > 0.0);
        stalls.sort_by(|a, b| b.total_cmp(a));
        Late { stalls, batch: 1.0 / self.records.batches().max(1) as f64 }
    }

    /// Returns whether the quantile would halve without the two largest stalls, or double if the
    /// largest had come twice.
    pub(crate) fn is_decided_by_few_stalls(&self, quantile: f64) -> bool {
        let Some(ms) = self.records.quantile_ms(quantile) else { return false };
        let [lower, higher] = [ms / DECIDING_FACTOR, ms * DECIDING_FACTOR]
            .map(|limit_ms| self.late_in_stalls(limit_ms, ms));
        let is_usual = self.records.quantile_ms(0.5).is_some_and(|p50| p50 > ms / DECIDING_FACTOR);
        let without = lower.stalls.iter().skip(2).sum::<f64>();
        let with = higher.share() + higher.stalls.first().unwrap_or(&0.0);
        (!is_usual && without <= 1.0 - quantile) || with > 1.0 - quantile
    }

    /// Estimates the latency at `quantile`, in milliseconds. The range covers the latency limits
    /// that this run can neither confirm nor refute.
    pub(crate) fn bounded(&self, quantile: f64) -> Option<Estimate> {
        if !self.records.supports(quantile) {
            return None;
        }
        let value = self.records.quantile_ms(quantile)?;
        let allowed = 1.0 - quantile;
        let fastest = self.records.quantile_ms(0.5)?;
        let slowest = self.worst_ms();
        let mut low = value;
        let mut high = value;
        while low > fastest && self.late(low).at_least(1.0) <= allowed {
            low = (low / STEP).max(fastest);
        }
        while high > 0.0 && high < slowest && self.late(high).at_most(1.0) > allowed {
            high = (high * STEP).min(slowest);
        }
        Some(Estimate { value, range: Some((low, high)), rounds: self.seconds.len() })
    }
}

pub(crate) fn p99_limit(record: &Record) -> Option<Duration> {
    Duration::try_from_secs_f64(record.need.as_ref()?.limit_ms()? / 1e3).ok()
}

/// Yields the number of records that were acknowledged in each whole second of a run.
pub(crate) fn records_by_second(repeat: &Repeat) -> impl Iterator<Item = f64> {
    (0..(repeat.measured_s as u64).min(SECONDS_MAX)).map(|second| {
        let found = repeat.intervals.binary_search_by_key(&second, |second| second.second);
        found.map_or(0.0, |at| repeat.intervals[at].records as f64)
    })
}

/// Estimates the fraction of one second's records that exceeded `limit_ns`, by interpolating
/// between its percentiles.
pub(crate) fn late_share(second: &Interval, limit_ns: f64) -> f64 {
    let Some(worst) = second.max_ns.map(|ns| ns as f64).filter(|ns| *ns > limit_ns) else {
        return 0.0;
    };
    let known = [(second.p50_ns, 0.5_f64), (second.p99_ns, 0.01)];
    let mut known = known.into_iter().filter_map(|(ns, share)| Some((ns? as f64, share)));
    let Some(below) = known.clone().rfind(|(ns, _)| *ns <= limit_ns) else {
        return if second.p50_ns.is_some() { 1.0 } else { (worst / 1e9).min(1.0) };
    };
    let slowest = (worst, 1.0 / second.records.max(1) as f64);
    let above = known.find(|(ns, _)| *ns > limit_ns).unwrap_or(slowest);
    let position = (limit_ns / below.0).ln() / (above.0 / below.0).ln();
    // A pause of `worst` makes every record late, except those that are scheduled in its last
    // `limit_ns`.
    let paused = (worst - limit_ns) / 1e9;
    (below.1 * (above.1 / below.1).powf(position)).max(paused).min(below.1)
}

impl Late {
    /// Builds a test value in which half of the records are late, in many stalls.
    #[cfg(test)]
    pub(crate) fn often() -> Late {
        Late { stalls: vec![0.005; 100], batch: 1e-4 }
    }

    pub(crate) fn share(&self) -> f64 {
        self.stalls.iter().fold(0.0, |sum, share| sum + share)
    }

    pub(crate) fn share_without_largest(&self) -> f64 {
        self.stalls.iter().skip(1).sum()
    }

    /// Returns the upper confidence bound of the late fraction, had the run been `scale` times as
    /// long. The bound allows for one more stall of the largest size.
    pub(crate) fn at_most(&self, scale: f64) -> f64 {
        let largest = self.stalls.first().map_or(self.batch, |stall| stall.max(self.batch));
        poisson_sum::upper_bound(&self.stalls, largest, scale).min(1.0)
    }

    /// Returns the lower confidence bound of the late fraction, had the run been `scale` times as
    /// long.
    ///
    /// The bound is also computed without the largest stalls, and the highest result is used. One
    /// huge stall widens the interval, and must not hide that the other stalls already exceed a
    /// limit.
    pub(crate) fn at_least(&self, scale: f64) -> f64 {
        let subsets = (0..=DROPPED_MAX).filter_map(|dropped| self.stalls.get(dropped..));
        subsets.map(|stalls| poisson_sum::lower_bound(stalls, scale)).fold(0.0, f64::max)
    }
}
