//! Computes the latency with many partitions under both log layouts, and the throughput of the long
//! steady-state run.

use super::latency::Series;
use super::{Rounds, find};
use crate::analysis::results::schema::Interval;
use crate::analysis::results::steady::BurstReason;
use crate::kafka::types::LogLayout;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::{MANY_PARTITIONS, Part};

/// The latency in `fsync` mode with `count` partitions, under each log layout.
#[derive(Debug)]
pub(crate) struct Partitions {
    pub(crate) count: u32,
    pub(crate) segments: Percentiles,
    pub(crate) journal: Percentiles,
}

/// The p50 and the p99 in milliseconds, both computed from short repeats (slices).
#[derive(Debug)]
pub(crate) struct Percentiles {
    pub(crate) p50: Option<Figure>,
    pub(crate) p99: Option<Figure>,
}

impl Partitions {
    pub(super) fn both(survey: &Survey, drift: f64) -> [Partitions; 2] {
        [survey.record.plan.partitions(), MANY_PARTITIONS].map(|count| {
            let [segments, journal] = [LogLayout::Segments, LogLayout::Journal].map(|layout| {
                let series = Series::of(find(survey, Part::Partitions, |factors| {
                    factors.partitions == count && factors.log_layout == layout.name()
                }));
                let [p50, p99] = [series.p50(), series.quantile(0.99)]
                    .map(|figure| Some(figure?.widened(drift)));
                Percentiles { p50, p99 }
            });
            Partitions { count, segments, journal }
        })
    }
}

/// The throughput in the second half of the long steady-state run.
#[derive(Debug)]
pub(crate) struct Steady {
    pub(crate) seconds: u64,
    pub(crate) gigabytes: f64,
    pub(crate) megabytes_per_s: Figure,
    /// The reasons why the run had not reached steady state, if it had not.
    pub(crate) doubt: Option<String>,
}

impl Steady {
    pub(super) fn of(survey: &Survey) -> Option<Steady> {
        let cell = survey.cells(Part::Steady).first()?;
        let repeat = cell.repeats.first()?;
        let seconds = repeat.measured_s as u64;
        let tenth = (seconds / 10).max(1);
        let rate = |back: u64| {
            let from = seconds.checked_sub(back * tenth)?;
            let within = |second: &&Interval| (from..from + tenth).contains(&second.second);
            let records: f64 =
                repeat.intervals.iter().filter(within).map(|second| second.records as f64).sum();
            Some(survey.record.megabytes(records / tenth as f64))
        };
        let megabytes_per_s = Figure::of(&(1..=5).map(rate).collect::<Rounds>())?;
        let state = cell.steady_state.as_ref()?;
        let doubt = (state.state != "steady").then(|| BurstReason::join(&state.reasons));
        let seconds = seconds + cell.warmup_s().unwrap_or(0.0) as u64;
        let written =
            cell.storage.as_ref().and_then(|repeat| repeat.counts.get("payload_bytes")).copied();
        let written = written.unwrap_or(cell.counts.acknowledged_value_bytes * u64::from(REPLICAS));
        Some(Steady { seconds, gigabytes: written as f64 / 1e9, megabytes_per_s, doubt })
    }
}
