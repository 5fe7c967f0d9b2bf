//! Periods in which records were acknowledged much later than usual (stalls), and their causes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::injected::Origin;
use super::measured::Measured;
use super::schema::{Cell, Repeat};
use super::steady::SteadyWindow;
use crate::kafka::types::{Acks, LogLayout, MonotonicTime};
use crate::runtime::measure::around;
use crate::runtime::measure::failover::Interval;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::isr::IsrEventKind;
use crate::runtime::measure::stalls::attribution::Attribution;
pub(crate) use crate::runtime::measure::stalls::cause::Cause;
use crate::runtime::measure::stalls::finder::{Episode, SAMPLED_MIN_NS};

/// The fraction of the time for which the machine must have paused for this to be reported. Pauses
/// begin to move a p99 when they affect a tenth of the 1 % of records above it.
const PAUSED_FRACTION_MIN: f64 = 0.001;
/// The minimum number of batches for a p99, which puts ten batches above it.
const P99_BATCHES_MIN: f64 = 1_000.0;

/// A latency stall: a group of records whose waits overlapped in time and each exceeded
/// `stall_threshold_ns`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
#[cfg_attr(test, schemars(rename = "LatencyStall"))]
pub struct Stall {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The time at which the stall's first record was due, in microseconds since the measured
    /// period began.
    pub at_us: u64,
    /// The nanoseconds from `at_us` until the stall's last record was acknowledged or given up.
    pub duration_ns: u64,
    /// The longest wait of a record in nanoseconds, not counting linger.
    pub worst_ns: u64,
    /// The number of records that waited longer than the threshold.
    pub records: u64,
    /// The id of a broker that delayed the records; absent if none is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broker: Option<i32>,
    /// The latency stage in which the records waited; absent without stage timestamps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<String>,
    /// The stall's cause, as listed in `docs/reference/stalls.md`, or `unknown`. Later releases may
    /// add causes.
    pub cause: String,
    /// The kernel function in which a thread was blocked, if one was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kernel_wait: Option<String>,
}

/// The time for which the load generator's machine was not running, during the measured period of
/// a repeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
#[cfg_attr(test, schemars(rename = "MachinePauses"))]
pub struct Pauses {
    /// The length of the measured period, in nanoseconds.
    pub watched_ns: u64,
    /// The total length of the pauses, in nanoseconds. On a machine with up to four CPUs, a pause
    /// of any one CPU counts.
    pub paused_ns: u64,
    /// The latency of the records that neither a pause nor its backlog delayed, estimated from a
    /// sample, as an HdrHistogram (V2 encoding, deflate, base64).
    pub unpaused_histogram_v2_deflate_base64: String,
}

/// The effect of the machine's pauses on a cell: the fraction of the time that they took, and how
/// they moved the p99.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct PauseCost {
    pub(crate) time_share: f64,
    /// The p99 of all records and that of the records that no pause delayed, in nanoseconds. It is
    /// `None` if too few records are left, or if some were never acknowledged.
    pub(crate) p99_ns: Option<[u64; 2]>,
}

/// The fraction of the late records that each cause accounts for, largest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Shares(pub(crate) Vec<(Cause, f64)>);

impl Shares {
    /// Returns, for each cause, its fraction of all the records that stalls delayed in `cells`.
    pub(crate) fn of(cells: &[&Cell]) -> Shares {
        let groups = cells.iter().flat_map(|cell| cell.windows()).flat_map(late_groups);
        Shares::new(groups.map(|(cause, records, _)| (cause, records as f64)).collect(), 1.0)
    }

    /// Sums `records` by cause, and scales the sums so that they add up to `whole`.
    fn new(records: Vec<(Cause, f64)>, whole: f64) -> Shares {
        let total: f64 = records.iter().map(|(_, count)| count).sum();
        let mut sums = BTreeMap::<Cause, f64>::new();
        for (cause, count) in records.into_iter().filter(|(_, count)| *count > 0.0) {
            *sums.entry(cause).or_default() += whole * count / total;
        }
        let mut shares: Vec<_> = sums.into_iter().collect();
        // The bits of positive numbers sort as the numbers do.
        shares.sort_by_key(|(_, share)| Reverse(share.to_bits()));
        Shares(shares)
    }

    pub(crate) fn main_cause(&self) -> Option<Cause> {
        self.0.first().map(|(cause, _)| *cause)
    }
}

/// Yields the cause, the record count and the longest wait of each stall. Stalls that were not
/// stored individually are given a wait halfway between the threshold and the shortest stored
/// stall.
fn late_groups(window: &SteadyWindow) -> impl Iterator<Item = (Cause, u64, u64)> {
    let least_ns = window.stalls.iter().map(|stall| stall.worst_ns).min().unwrap_or(0);
    let worst_ns = least_ns.midpoint(window.stall_threshold_ns.unwrap_or(0));
    let unlisted = window.unlisted_late_records.iter();
    let listed = window.stalls.iter().map(|stall| (stall.cause(), stall.records, stall.worst_ns));
    listed.chain(unlisted.map(move |(name, records)| (Cause::named(name), *records, worst_ns)))
}

impl Stall {
    pub(crate) fn new(
        repeat: usize,
        measured_from: MonotonicTime,
        episode: &Episode,
        attribution: Attribution,
    ) -> Stall {
        Stall {
            repeat,
            at_us: episode.span_ns.start.saturating_sub(measured_from.0) / 1_000,
            duration_ns: episode.span_ns.end - episode.span_ns.start,
            worst_ns: episode.latency_ns(),
            records: episode.records,
            broker: attribution.broker.map(|broker| broker.0),
            stage: attribution.stage.map(|stage| stage.name().to_owned()),
            cause: attribution.cause.name().to_owned(),
            kernel_wait: attribution.kernel_wait,
        }
    }

    pub(crate) fn cause(&self) -> Cause {
        Cause::named(&self.cause)
    }

    /// Returns whether a fault of `repeat` caused this stall.
    pub(crate) fn is_injected(&self, repeat: &Repeat) -> bool {
        let calm_ns = repeat.longest_write.and_then(|wait| wait.calm_ns);
        matches!(repeat.origin(self.at_us, self.worst_ns, calm_ns), Origin::Caused(_))
    }

    /// Returns whether `outage` covers at least half of the stall's longest wait. `outage` is in
    /// nanoseconds since the measured period began, and `load_ns` is the length of the measured
    /// period.
    fn is_explained_by(&self, outage: &Range<u64>, load_ns: u64) -> bool {
        let from_ns = self.at_us * 1_000;
        let until_ns = outage.end.min(from_ns + self.duration_ns);
        let slack_ns = self.worst_ns / 10;
        let lasts_until = |at_ns: u64| at_ns <= from_ns + self.duration_ns + slack_ns;
        // Records that were acknowledged before the outage ended did not wait for it. If the outage
        // outlasts the load, its records are given up instead, so the stall must reach from the
        // outage's start to the load's end.
        let has_waited =
            lasts_until(outage.end) || lasts_until(load_ns) && from_ns <= outage.start + slack_ns;
        has_waited && until_ns.saturating_sub(outage.start.max(from_ns)) >= self.worst_ns / 2
    }
}

/// Refines the causes of the cell's stalls with what is known only once the cluster has stopped:
/// its log layout, failovers, ISR changes and injected faults.
pub(crate) fn complete(cell: &mut Cell, acks: Acks, repeats: &[Measured]) {
    let layout = cell.storage.as_ref().map(|storage| storage.log_layout.as_str());
    let has_journal = layout == Some(LogLayout::Journal.name());
    for window in cell.steady_state.iter_mut().flat_map(|state| &mut state.windows) {
        let measured = repeats.iter().find(|measured| measured.repeat == window.repeat);
        let outages = measured.map(|measured| outages(measured, acks)).unwrap_or_default();
        let load_ns = measured.map_or(0, |measured| (measured.measured_s * 1e9) as u64);
        let repeat = cell.repeats.iter().find(|repeat| repeat.repeat == window.repeat);
        let unlisted = &mut window.unlisted_late_records;
        if has_journal && let Some(records) = unlisted.remove(Cause::RollFlush.name()) {
            *unlisted.entry(Cause::Checkpoint.name().to_owned()).or_default() += records;
        }
        for stall in &mut window.stalls {
            let outage = outages.iter().find(|(span, _, _)| stall.is_explained_by(span, load_ns));
            let (cause, broker) = match (stall.cause(), outage) {
                (Cause::RollFlush, _) if has_journal => (Cause::Checkpoint, stall.broker),
                (Cause::Unknown, Some((_, cause, broker))) => (*cause, *broker),
                (Cause::Unknown, None)
                    if repeat.is_some_and(|repeat| stall.is_injected(repeat)) =>
                {
                    (Cause::InjectedFault, stall.broker)
                }
                _ => continue,
            };
            (stall.cause, stall.broker) = (cause.name().to_owned(), broker);
        }
    }
}

/// Returns the periods in which a failover or an ISR change held acknowledgements back, each with
/// its cause and its broker, if known. An outage whose end was not seen is open-ended.
fn outages(measured: &Measured, acks: Acks) -> Vec<(Range<u64>, Cause, Option<i32>)> {
    let failovers = measured.failovers.iter().enumerate().map(|(index, failover)| {
        let from_ns = failover.at_us * 1_000;
        let next_ns = measured.failovers.get(index + 1).map_or(u64::MAX, |next| next.at_us * 1_000);
        let took_ns = failover.took_ns.get(Interval::Acknowledged.name());
        let until_ns = took_ns.map_or(next_ns, |took_ns| from_ns + took_ns);
        (from_ns..until_ns, Cause::Failover, Some(failover.lost_broker))
    });
    let spans = measured.isr_events.iter().filter_map(|event| match event.kind {
        IsrEventKind::Stall { since_ns, until_ns, .. } => Some((since_ns, until_ns)),
        IsrEventKind::UnderMinIsr { since_ns, until_ns } => {
            Some((since_ns, until_ns.unwrap_or(u64::MAX)))
        }
        _ => None,
    });
    // High watermark stalls are candidates too, because a record may wait through several of them
    // in a row.
    let spans = spans.chain(around::stalls(&measured.isr_events));
    let changes = spans.filter(|_| acks == Acks::All).filter_map(|(since_ns, until_ns)| {
        let zero_ns = measured.measured_from_ns?;
        let span = since_ns.saturating_sub(zero_ns)..until_ns.saturating_sub(zero_ns);
        Some((span, Cause::IsrChange, None))
    });
    failovers.chain(changes).collect()
}

impl Cell {
    pub(super) fn windows(&self) -> &[SteadyWindow] {
        self.steady_state.as_ref().map_or(&[], |state| &state.windows)
    }

    /// Yields the stalls of all repeats that were stored individually.
    pub(crate) fn stalls(&self) -> impl Iterator<Item = &Stall> {
        self.windows().iter().flat_map(|window| &window.stalls)
    }

    /// Returns the number of stalls in all repeats, including those that were not stored
    /// individually.
    pub(crate) fn stall_count(&self) -> u64 {
        self.windows().iter().filter_map(|window| window.stall_count).fold(0, u64::saturating_add)
    }

    /// Returns the cause that made the most records exceed `limit`, or `None` if no record did or
    /// most of them were in no stall.
    pub(crate) fn cause_of_late(&self, limit: Duration) -> Option<Cause> {
        self.shares_of_late(limit)?.main_cause()
    }

    /// Returns the fractions by cause of the records that exceeded `limit`, or `None` if most of
    /// them were in no stall.
    pub(crate) fn shares_of_late(&self, limit: Duration) -> Option<Shares> {
        let encoded = self.latency.acknowledged.histogram_v2_deflate_base64.as_deref();
        let histogram = encoded.and_then(|text| LatencyHistogram::from_base64(text).ok());
        let limit_ns = u64::try_from(limit.as_nanos()).ok()?;
        shares_over(
            self.windows(),
            &histogram.map(|histogram| histogram.buckets()).unwrap_or_default(),
            limit_ns,
        )
    }

    /// Returns the effect of the machine's pauses on this cell, or `None` if it hardly paused or
    /// was not monitored.
    pub(crate) fn pause_cost(&self) -> Option<PauseCost> {
        let (mut paused_ns, mut watched_ns, mut rest) = (0.0, 0.0, LatencyHistogram::new());
        for window in self.windows() {
            let pauses = window.pauses.as_ref()?;
            paused_ns += pauses.paused_ns as f64;
            watched_ns += pauses.watched_ns as f64;
            let encoded = &pauses.unpaused_histogram_v2_deflate_base64;
            rest.merge(&LatencyHistogram::from_base64(encoded).ok()?);
        }
        let time_share =
            Some(paused_ns / watched_ns).filter(|share| *share >= PAUSED_FRACTION_MIN)?;
        let (all, counts) = (&self.latency.acknowledged, &self.counts);
        let batches = all.events() as f64 * rest.count() as f64 / all.count.max(1) as f64;
        let missing = [counts.unanswered_records, counts.unsent_records, counts.failed_records];
        let both = all.percentiles_ns.get("p99").copied().zip(rest.value_at_quantile(0.99));
        let both = both.filter(|_| batches >= P99_BATCHES_MIN && missing == [0; 3]);
        Some(PauseCost { time_share, p99_ns: both.map(Into::into) })
    }
}

/// Estimates the fractions by cause of the records that exceeded `limit_ns`. `latencies` are the
/// histogram's buckets, as values in nanoseconds with their record counts.
fn shares_over(
    windows: &[SteadyWindow],
    latencies: &[(u64, u64)],
    limit_ns: u64,
) -> Option<Shares> {
    let over = |ns: u64| {
        latencies.iter().filter(|bucket| bucket.0 > ns).map(|bucket| bucket.1 as f64).sum::<f64>()
    };
    let threshold_ns = windows.iter().filter_map(|window| window.stall_threshold_ns).min()?;
    // Records arrive evenly during a stall, so their latencies are spread evenly up to the worst.
    let late = |(cause, records, worst_ns): (Cause, u64, u64)| {
        let spread_ns = worst_ns.saturating_sub(threshold_ns).max(worst_ns / 4).max(1);
        (cause, records as f64 * worst_ns.saturating_sub(limit_ns) as f64 / spread_ns as f64)
    };
    let by_cause: Vec<_> = windows.iter().flat_map(late_groups).map(late).collect();
    let in_stalls =
        by_cause.iter().map(|(_, records)| records).sum::<f64>().max(over(threshold_ns));
    let whole = (in_stalls / over(limit_ns)).min(1.0);
    let shares = Shares::new(by_cause, whole);
    // Short delays without a known cause are jitter, which the breakdown by stage explains better.
    let is_jitter =
        shares.main_cause() == Some(Cause::Unknown) && over(SAMPLED_MIN_NS) < over(limit_ns) / 2.0;
    (whole >= 0.5 && !is_jitter).then_some(shares)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::results::folder;
    use crate::analysis::results::injected::tests::fault;

    const MS: u64 = 1_000_000;

    fn stall(cause: Cause, worst_ms: u64, records: u64) -> Stall {
        let (worst_ns, cause) = (worst_ms * MS, cause.name().to_owned());
        Stall {
            at_us: 1_000_000,
            duration_ns: worst_ns,
            worst_ns,
            records,
            cause,
            ..Stall::default()
        }
    }

    #[test]
    fn the_cause_of_late_records_depends_on_the_limit() {
        let mut stalls = vec![stall(Cause::CpuQuota, 30, 20); 10];
        stalls.push(stall(Cause::Device, 100, 90));
        let windows =
            [SteadyWindow { stalls, stall_threshold_ns: Some(10 * MS), ..Default::default() }];
        let latencies = [(2 * MS, 100_000), (20 * MS, 220), (70 * MS, 70)];
        let causes =
            [1, 12, 40, 200].map(|ms| shares_over(&windows, &latencies, ms * MS)?.main_cause());
        assert_eq!(causes, [None, Some(Cause::CpuQuota), Some(Cause::Device), None]);
    }

    #[test]
    fn an_outage_explains_only_a_stall_that_waited_for_its_end() {
        let stall = stall(Cause::Unknown, 100, 1);
        let explains =
            |(from, until): (u64, u64)| stall.is_explained_by(&(from * MS..until * MS), 9_000 * MS);
        assert_eq!([(990, 1099), (1080, 1099), (0, 5000)].map(explains), [true, false, false]);
    }

    #[test]
    fn an_outage_that_outlasts_the_load_explains_only_a_stall_that_does_too() {
        let stall = stall(Cause::Unknown, 100, 1);
        let explains = |(from_ms, load_ms): (u64, u64)| {
            stall.is_explained_by(&(from_ms * MS..u64::MAX), load_ms * MS)
        };
        let cases = [(995, 1_020), (1_030, 1_100), (995, 2_000), (100, 1_100)];
        assert_eq!(cases.map(explains), [true, true, false, false]);
    }

    #[test]
    fn an_injected_fault_explains_only_its_own_stall_of_unknown_cause() {
        let result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        let mut cell = result.cells[0].clone();
        cell.repeats[0].events = vec![fault("kill", 1_000..3_000)];
        let stalls = vec![
            stall(Cause::Unknown, 900, 1),
            stall(Cause::MachinePaused, 900, 1),
            Stall { at_us: 2_500_000, ..stall(Cause::Unknown, 3, 1) },
            Stall { at_us: 5_000_000, ..stall(Cause::Unknown, 900, 1) },
        ];
        let window = SteadyWindow { repeat: cell.repeats[0].repeat, stalls, ..Default::default() };
        cell.steady_state.get_or_insert_default().windows = vec![window];
        complete(&mut cell, Acks::All, &[]);
        assert_eq!(
            cell.stalls().map(Stall::cause).collect::<Vec<_>>(),
            [Cause::InjectedFault, Cause::MachinePaused, Cause::Unknown, Cause::Unknown]
        );
    }

    #[test]
    fn short_stalls_explain_a_tight_limit_only_if_their_cause_is_known() {
        let named = |cause| {
            let windows = [SteadyWindow {
                stalls: vec![stall(cause, 4, 2); 100],
                stall_threshold_ns: Some(MS),
                ..Default::default()
            }];
            shares_over(&windows, &[(MS / 10, 5_000), (3 * MS, 200)], MS)?.main_cause()
        };
        assert_eq!([Cause::Device, Cause::Unknown].map(named), [Some(Cause::Device), None]);
    }
}
