//! The results of readers other than the first subscription and the in-sync followers: further
//! subscriptions, consumers that drain a backlog, and brokers that rebuild their replicas on an
//! empty disk.

use serde::{Deserialize, Serialize};

use super::measured::latency;
use super::observed::{Observation, Verdict};
use super::periods;
use super::schema::{Cell, Latency, Status};
use super::warnings::CellWarning;
use crate::config::workload::Load;
use crate::runtime::measure::catch_up::Impact;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::periods::PeriodSamples;

/// The reading of a backlog (a drain) counts as cold, meaning not served from a cache, if the
/// brokers read at least this fraction of the backlog from disk.
const COLD_FRACTION_MIN: f64 = 0.8;

/// What a cell's additional readers received, and how they affected the producers' latency.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Readers {
    /// The latency from the intended send time to receipt, for each subscription after the first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub subscriptions: Vec<Latency>,
    /// The drain (consumers reading a backlog until they catch up) of each repeat that built up its
    /// backlog.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drains: Vec<Drain>,
    /// The producers' latency during and outside the drains, merged over all repeats.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_latency: Option<CatchUpLatency>,
    /// The rebuild that followed each `replace-disk` fault.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rebuilds: Vec<Rebuild>,
    /// The producers' latency during and outside the rebuilds, merged over all repeats.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuild_latency: Option<CatchUpLatency>,
}

/// The acknowledgement latency, split by whether a reader was catching up. Records that were
/// affected by the preceding cache eviction or outage are in neither part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct CatchUpLatency {
    /// The latency of the records that were due while a reader was catching up.
    pub during: Latency,
    /// The latency of the records that were due before or after the catching up.
    pub outside: Latency,
}

/// One drain, in which consumers read a backlog until they catch up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Drain {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The time at which the drain began, in seconds since the measured period began.
    pub at_s: f64,
    /// The seconds spent before the drain on writing back the logs and evicting them from the page
    /// cache.
    pub eviction_s: f64,
    /// The seconds until the drain reached every partition's high watermark, or until the load
    /// ended.
    pub took_s: f64,
    /// Whether the drain reached every partition's high watermark.
    pub caught_up: bool,
    /// The size of the backlog: the bytes that one subscription received and that were committed
    /// before the drain began.
    pub backlog_bytes: u64,
    /// The bytes that all draining subscriptions received, including those produced during the
    /// drain.
    pub drained_bytes: u64,
    /// The bytes that the kernel read from storage for the brokers during the drain; null if
    /// unknown.
    pub disk_read_bytes: Option<u64>,
    /// The number of records of the measured period that the draining subscriptions received in
    /// the whole repeat.
    pub consumed_records: u64,
    /// The number of records that retention deleted before they were read.
    pub expired_records: u64,
}

/// One broker's rebuild of its replicas after it restarted with an empty disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Rebuild {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The broker's id.
    pub broker: i32,
    /// The time at which the broker's process was started, in seconds since the measured period
    /// began.
    pub at_s: f64,
    /// The seconds from the start of the process until the broker listened for connections.
    pub startup_s: Option<f64>,
    /// The seconds from the start of the process until the broker was in all its ISRs; null if the
    /// load ended first.
    pub took_s: Option<f64>,
    /// The size of the broker's replicas when it had rejoined its ISRs, in bytes.
    pub copied_bytes: Option<u64>,
}

/// What the additional readers measured in one repeat.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadersMeasured {
    /// The number of records that each subscription should have received.
    pub(crate) expected_records: u64,
    pub(crate) subscriptions: Vec<LatencyHistogram>,
    pub(crate) drain: Option<Drain>,
    pub(crate) drain_impact: Option<Impact>,
    pub(crate) rebuilds: Vec<Rebuild>,
    pub(crate) rebuild_impact: Option<Impact>,
    pub(crate) periods: Vec<PeriodSamples>,
}

/// Adds readers, periods and their observations to `cell`. `repeats` is parallel to `cell.repeats`.
pub(crate) fn apply(load: &Load, cell: &mut Cell, repeats: &[ReadersMeasured]) {
    let subscription = |index: usize| {
        let mut all = LatencyHistogram::new();
        repeats
            .iter()
            .filter_map(|repeat| repeat.subscriptions.get(index))
            .for_each(|histogram| all.merge(histogram));
        latency(&all)
    };
    let mut readers = Readers {
        subscriptions: (0..load.subscriptions.saturating_sub(1)).map(subscription).collect(),
        drain_latency: merged(repeats.iter().filter_map(|repeat| repeat.drain_impact.as_ref())),
        rebuild_latency: merged(repeats.iter().filter_map(|repeat| repeat.rebuild_impact.as_ref())),
        ..Readers::default()
    };
    let (mut of_subscriptions, mut of_backlog) = (Vec::new(), Vec::new());
    let is_unbroken = cell.is_unbroken_run();
    for (stored, measured) in cell.repeats.iter().zip(repeats) {
        let repeat = stored.repeat;
        cell.periods.extend(periods::summarised(
            repeat,
            stored.measured_s,
            &measured.periods,
            is_unbroken,
        ));
        readers.drains.extend(measured.drain.iter().map(|drain| Drain { repeat, ..*drain }));
        readers
            .rebuilds
            .extend(measured.rebuilds.iter().map(|rebuild| Rebuild { repeat, ..*rebuild }));
        if stored.status == Status::Complete {
            of_subscriptions.extend(observe_subscriptions(measured));
            of_backlog
                .extend((load.backlog_bytes > 0).then(|| observe_backlog(measured.drain.as_ref())));
        }
    }
    for found in [of_subscriptions, of_backlog] {
        let worst = found.into_iter().max_by_key(|seen| seen.verdict);
        cell.warnings.extend(
            worst
                .iter()
                .filter(|seen| seen.is_marked())
                .map(Observation::warning)
                .map(CellWarning::Other),
        );
        cell.observed.extend(worst);
    }
    cell.readers = (readers != Readers::default()).then_some(readers);
}

fn merged<'a>(mut impacts: impl Iterator<Item = &'a Impact>) -> Option<CatchUpLatency> {
    let mut all = impacts.next()?.clone();
    impacts.for_each(|impact| all.merge(impact));
    Some(CatchUpLatency { during: latency(&all.during), outside: latency(&all.outside) })
}

fn observation(factor: &str, asked: &str, observed: &str, detail: String) -> Observation {
    Observation {
        observed_ns: None,
        factor: factor.to_owned(),
        asked: asked.to_owned(),
        observed: Some(observed.to_owned()),
        verdict: if observed == asked { Verdict::Confirmed } else { Verdict::Differs },
        detail,
    }
}

fn observe_subscriptions(measured: &ReadersMeasured) -> Option<Observation> {
    const ASKED: &str = "every record in each";
    let fewest = measured.subscriptions.iter().map(LatencyHistogram::count).min()?;
    let expected = measured.expected_records;
    let observed = if fewest >= expected { ASKED } else { "missing records" };
    let detail = format!("the slowest subscription received {fewest} of {expected} records");
    Some(observation("subscriptions", ASKED, observed, detail))
}

fn observe_backlog(drain: Option<&Drain>) -> Observation {
    const ASKED: &str = "a cold drain";
    const TOO_SHORT: &str = "the load ended first; raise load.duration";
    let (observed, detail) = match drain {
        None => ("no drain", TOO_SHORT.to_owned()),
        Some(Drain { expired_records: expired @ 1.., .. }) => (
            "missing records",
            format!("retention deleted {expired} records before they were read"),
        ),
        Some(Drain { caught_up: false, .. }) => ("an unfinished drain", TOO_SHORT.to_owned()),
        Some(Drain { disk_read_bytes: None, .. }) => (
            "a drain that may have been cached",
            "files are evicted and disk reads counted only for brokers started on this host that \
             keep running"
                .to_owned(),
        ),
        Some(Drain { disk_read_bytes: Some(read), backlog_bytes, .. }) => {
            let [read, backlog] = [read, backlog_bytes].map(|bytes| *bytes as f64 / 1e6);
            let detail =
                format!("brokers read {read:.1} MB from disk for a backlog of {backlog:.1} MB");
            match read >= COLD_FRACTION_MIN * backlog && backlog > 0.0 {
                true => (ASKED, detail),
                false => (
                    "a cached drain",
                    format!("{detail}; raise load.backlog_bytes or lower cluster.memory_bytes"),
                ),
            }
        }
    };
    observation("backlog_bytes", ASKED, observed, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_drain_that_read_the_disk_is_confirmed() {
        let cold = Drain {
            caught_up: true,
            backlog_bytes: 100,
            disk_read_bytes: Some(90),
            ..Drain::default()
        };
        assert_eq!(observe_backlog(Some(&cold)).verdict, Verdict::Confirmed);
        for (drain, observed) in [
            (None, "no drain"),
            (Some(Drain { disk_read_bytes: Some(70), ..cold }), "a cached drain"),
            (Some(Drain { disk_read_bytes: None, ..cold }), "a drain that may have been cached"),
            (Some(Drain { caught_up: false, ..cold }), "an unfinished drain"),
            (Some(Drain { expired_records: 1, ..cold }), "missing records"),
        ] {
            let found = observe_backlog(drain.as_ref());
            assert_eq!(
                (found.verdict, found.observed.as_deref()),
                (Verdict::Differs, Some(observed))
            );
        }
    }

    #[test]
    fn one_slow_subscription_marks_the_cell() {
        let mut whole = LatencyHistogram::new();
        whole.record_n_ns(1, 5);
        let subscriptions = vec![whole, LatencyHistogram::new()];
        let measured = ReadersMeasured { expected_records: 5, subscriptions, ..Default::default() };
        assert!(observe_subscriptions(&measured).is_some_and(|seen| seen.is_marked()));
    }
}
