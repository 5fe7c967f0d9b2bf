//! Builds a [`schema::Cell`], the result for one combination of a workload's settings, from the
//! histograms that were recorded during its repeats.
//!
//! Histograms are merged, and percentiles are never averaged (spec/measurement.md M18). A value
//! that the samples cannot support is left out, and the reason is stored (M15, M20).

mod power_loss;

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use crate::config::cells::Cell as Planned;
use crate::config::workload::Workload;
use crate::kafka::types::Acks;
use crate::runtime::measure::around::Spans;
use crate::runtime::measure::failover::Interval as FailoverInterval;
use crate::runtime::measure::histogram::{LatencyHistogram, PERCENTILES};
use crate::runtime::measure::isr::IsrEvent;
use crate::runtime::measure::stage::composition::Composition;
use crate::runtime::measure::stage::{Stage, StageHistograms};

pub(super) use self::power_loss::is_synced;
pub use self::power_loss::power_loss_doubts;
use super::clocks::{self, Link};
use super::described::{cell_name, factors};
use super::group::{self, Watched};
use super::isr::isr;
use super::schema;
use super::traffic::{Flow, traffic};
use super::warnings::CellWarning;
use super::warnings::warnings;

/// The largest relative difference at p50 between the sum of a record's stages and its latency that
/// still counts as agreement.
pub const RECONCILIATION_TOLERANCE: f64 = 0.05;

/// The bands of [`schema::StageBand`]. Each has a percentile's name, and the lower and upper
/// quantile of the records whose stages are averaged for that percentile.
const STAGE_BANDS: [(&str, f64, f64); 2] = [("p50", 0.45, 0.55), ("p99", 0.985, 0.995)];

/// What one repeat of one cell measured.
pub struct Measured {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The reason why the repeat ended early; `None` if it ran to completion.
    pub cut_short: Option<schema::StatusReason>,
    /// The start of the measured period, in nanoseconds on the load generator's monotonic clock.
    pub measured_from_ns: Option<u64>,
    /// The actual length of the measured period, in seconds.
    pub measured_s: f64,
    /// The records acknowledged per second in the measured period.
    pub achieved_per_s: f64,
    /// The counts of the measured records that were sent, acknowledged, failed and so on.
    pub counts: schema::Counts,
    /// The counts of failures, by the error's name.
    pub errors: BTreeMap<String, schema::ErrorCount>,
    /// The latency from the intended send time to the acknowledgement.
    pub acknowledged: LatencyHistogram,
    /// The latency from the intended send time to the commit.
    pub committed: LatencyHistogram,
    /// Whether a consumer's receipt stands in for the commit, because the system reports no commit
    /// times.
    pub is_commit_a_consumers: bool,
    /// The latency from the intended send time until a consumer read the record.
    pub consumed: LatencyHistogram,
    /// The latency from the actual send time to the acknowledgement.
    pub acknowledged_service: LatencyHistogram,
    /// The delay from the intended to the actual send time.
    pub schedule_lag: LatencyHistogram,
    /// The time from the intended send time until a record failed.
    pub failed: LatencyHistogram,
    /// The stages of the acknowledgement latency.
    pub stages: StageHistograms,
    /// The time at which the load generator received its last response or gave up, in nanoseconds
    /// on its monotonic clock.
    pub ended_ns: Option<u64>,
    /// The times at which each batch was due and completed. They are recorded only if faults were
    /// planned.
    pub spans: Spans,
    /// The ISR events that the brokers reported up to `ended_ns`, ordered by their end times.
    pub isr_events: Vec<IsrEvent>,
    /// The throughput and latency of each second.
    pub intervals: Vec<schema::Interval>,
    /// The faults and other events that happened to the cluster during the repeat.
    pub events: Vec<schema::Event>,
    /// The failover that followed each loss of a leader.
    pub failovers: Vec<schema::Failover>,
    /// The checker's findings about lost, duplicated and reordered records.
    pub check: Option<schema::Check>,
    /// The observations of the consumer group, in a cell that has one.
    pub group: Option<Watched>,
    /// The traffic between the cluster's processes; empty if it was not counted.
    pub traffic: Vec<Flow>,
    /// The network paths to brokers on other hosts.
    pub links: Vec<Link>,
    /// The resource usage of the cluster's processes.
    pub nodes: Vec<schema::Node>,
    /// The device's counters over the repeat.
    pub device: Value,
    /// The reason, if any, to doubt that syncs reach stable storage.
    pub power_loss_doubt: Option<String>,
    /// The interference that was seen during the repeat, such as CPU steal.
    pub contamination: Value,
}

/// Merges the repeats of one planned cell. `floor` is the lower bound of its acknowledgement
/// latency, whose ratio this function fills in. A cell without repeats is partial and has no
/// samples.
pub fn cell(
    workload: &Workload,
    planned: &Planned,
    repeats: &[Measured],
    floor: Option<schema::Floor>,
) -> schema::Cell {
    let acknowledged = merged(repeats, |repeat| &repeat.acknowledged);
    let links = clocks::merged(repeats.iter().flat_map(|repeat| &repeat.links));
    let stages = stages(repeats, planned.acks, &links);
    let reconciliation = reconciliation(&acknowledged, &stages, repeats);
    let status_reason = status_reason(workload, repeats);
    let service = merged(repeats, |repeat| &repeat.acknowledged_service);
    let service_p50 = service.percentile_ns(&PERCENTILES[0]);
    let ratio = |bound_ns: u64| service_p50.map(|p50| rounded(p50 as f64 / bound_ns.max(1) as f64));
    let mut cell = schema::Cell {
        index: planned.index,
        name: cell_name(workload, planned),
        factors: factors(workload, planned),
        guarantee: planned.durability.guarantee().to_owned(),
        power_loss_doubt: repeats
            .iter()
            .filter(|_| planned.durability.is_synced())
            .find_map(|repeat| repeat.power_loss_doubt.clone()),
        status: status(status_reason.is_some()),
        status_reason,
        counts: total_counts(repeats.iter().map(|repeat| repeat.counts)),
        errors: total_errors(repeats.iter().flat_map(|repeat| &repeat.errors)),
        rate: rate(workload, planned, repeats),
        samples: schema::Samples::Records,
        latency: schema::CellLatency {
            acknowledged: latency(&acknowledged),
            committed: latency(&merged(repeats, |repeat| &repeat.committed)),
            consumed: latency(&merged(repeats, |repeat| &repeat.consumed)),
            acknowledged_service: latency(&service),
            schedule_lag: latency(&merged(repeats, |repeat| &repeat.schedule_lag)),
            failed: latency(&merged(repeats, |repeat| &repeat.failed)),
        },
        stages,
        stage_bands: stage_bands(repeats),
        reconciliation,
        acknowledged_p50_to_page_cache: None,
        floor: floor.map(|floor| schema::Floor { ratio: ratio(floor.floor_ns), ..floor }),
        isr: isr(repeats),
        failover: failover(repeats),
        group: group::cell(repeats.iter().filter_map(|repeat| repeat.group.as_ref())),
        traffic: traffic(repeats),
        storage: None,
        readers: None,
        periods: Vec::new(),
        links,
        repeats: repeats.iter().map(repeat).collect(),
        warnings: Vec::new(),
        observed: Vec::new(),
        devices: Vec::new(),
        timeline: Vec::new(),
        steady_state: None,
    };
    cell.warnings = warnings(&cell);
    let of_group = group::warnings(repeats.iter().filter_map(|one| one.group.as_ref()));
    cell.warnings.extend(of_group.into_iter().map(CellWarning::Other));
    if repeats.iter().any(|repeat| repeat.is_commit_a_consumers) {
        let words = "the leader does not report when it commits, so a record counts as committed once a \
             consumer has it";
        cell.warnings.push(CellWarning::Other(words.to_owned()));
    }
    cell
}

/// Stores in each cell (combination of settings) its median acknowledgement latency divided by that
/// of the matching cell with the durability mode `page-cache`.
pub fn compare_to_page_cache(cells: &mut [schema::Cell]) {
    let p50 = |cell: &schema::Cell| cell.latency.acknowledged.percentiles_ns.get("p50").copied();
    let twin = |factors: &schema::Factors| schema::Factors {
        durability: "page-cache".to_owned(),
        commit_route: String::new(),
        ..factors.without_preset_choices()
    };
    let base: Vec<(schema::Factors, Option<u64>)> = cells
        .iter()
        .filter(|cell| cell.factors.durability == "page-cache")
        .map(|cell| (twin(&cell.factors), p50(cell)))
        .collect();
    for cell in cells {
        let base = base.iter().find(|(factors, _)| *factors == twin(&cell.factors));
        let sides = base.and_then(|(_, p50)| *p50).zip(p50(cell));
        cell.acknowledged_p50_to_page_cache =
            sides.map(|(base, own)| rounded(own as f64 / base.max(1) as f64));
    }
}

/// Summarises `histogram`, with the percentiles that its sample size supports.
pub fn latency(histogram: &LatencyHistogram) -> schema::Latency {
    let count = histogram.count();
    let mut supported = BTreeMap::new();
    let mut absent = BTreeMap::new();
    for percentile in &PERCENTILES {
        let name = percentile.name.to_owned();
        match histogram.percentile_ns(percentile) {
            Some(value_ns) => drop(supported.insert(name, value_ns)),
            None => drop(
                absent.insert(name, format!("needs {} independent events", percentile.samples_min)),
            ),
        }
    }
    schema::Latency {
        count,
        event_count: Some(histogram.event_count()).filter(|events| *events != count),
        overflow_count: histogram.overflow_count(),
        clock_anomaly_count: histogram.clock_anomaly_count(),
        absent_reason: histogram.is_empty().then(|| "no samples".to_owned()),
        min_ns: histogram.min_ns(),
        mean_ns: histogram.mean_ns().map(f64::round),
        max_ns: histogram.max_ns(),
        percentiles_ns: supported,
        percentiles_absent: absent,
        histogram_v2_deflate_base64: (!histogram.is_empty()).then(|| histogram.to_base64()),
    }
}

fn merged(repeats: &[Measured], of: impl Fn(&Measured) -> &LatencyHistogram) -> LatencyHistogram {
    let mut all = LatencyHistogram::new();
    for repeat in repeats {
        all.merge(of(repeat));
    }
    all
}

fn stages(repeats: &[Measured], acks: Acks, links: &[Link]) -> Vec<schema::Stage> {
    let all = |stage: Stage| merged(repeats, |repeat| repeat.stages.get(stage));
    let followers = !all(Stage::FetchWait).is_empty();
    let beside_the_path = |stage| stage == Stage::LeaderSync && acks == Acks::All && followers;
    Stage::in_path_order()
        .into_iter()
        .map(|stage| (stage, all(stage)))
        .filter(|(_, histogram)| !histogram.is_empty())
        .map(|(stage, histogram)| schema::Stage {
            name: stage.name().to_owned(),
            meaning: stage.meaning().to_owned(),
            on_path: !beside_the_path(stage),
            uncertainty_ns: clocks::uncertainty_ns(links, stage),
            latency: latency(&histogram),
        })
        .collect()
}

/// Returns the mean time per stage of the records around p50 and p99, if the sample supports those
/// percentiles.
fn stage_bands(repeats: &[Measured]) -> Vec<schema::StageBand> {
    let mut all = Composition::new();
    for repeat in repeats {
        all.merge(&repeat.stages.composition);
    }
    let events = merged(repeats, |repeat| &repeat.stages.sum).event_count();
    let band = |(name, from, to): &(&str, f64, f64)| {
        let percentile = PERCENTILES.iter().find(|percentile| percentile.name == *name)?;
        let enough = events >= percentile.samples_min;
        let band = enough.then(|| all.band(*from, *to)).flatten()?;
        let mean_ns =
            |(stage, mean_ns): &(Stage, f64)| (stage.name().to_owned(), mean_ns.round() as u64);
        Some(schema::StageBand {
            percentile: (*name).to_owned(),
            from_ns: band.from_ns,
            to_ns: band.to_ns,
            count: band.count,
            mean_ns: band.mean_ns.iter().map(mean_ns).collect(),
        })
    };
    STAGE_BANDS.iter().filter_map(band).collect()
}

fn reconciliation(
    acknowledged: &LatencyHistogram,
    stages: &[schema::Stage],
    repeats: &[Measured],
) -> schema::Reconciliation {
    let on_path = stages.iter().filter(|stage| stage.on_path);
    let p50s: Option<Vec<u64>> =
        on_path.map(|stage| stage.latency.percentiles_ns.get("p50").copied()).collect();
    let p50_sum = p50s.filter(|p50s| !p50s.is_empty()).map(|p50s| p50s.iter().sum::<u64>());
    let sums = merged(repeats, |repeat| &repeat.stages.sum);
    let sum_p50 = sums.percentile_ns(&PERCENTILES[0]);
    let p50 = acknowledged.percentile_ns(&PERCENTILES[0]);
    let agrees =
        |(sum, p50): (u64, u64)| sum.abs_diff(p50) as f64 <= RECONCILIATION_TOLERANCE * p50 as f64;
    schema::Reconciliation {
        stage_sum_p50_ns: sum_p50,
        acknowledged_p50_ns: p50,
        tolerance: RECONCILIATION_TOLERANCE,
        agrees: sum_p50.zip(p50).map(agrees),
        stage_p50_sum_ns: p50_sum,
        anomaly_count: repeats.iter().map(|repeat| repeat.stages.anomaly_count).sum(),
        untraced_count: repeats.iter().map(|repeat| repeat.stages.untraced_count).sum(),
    }
}

fn rate(workload: &Workload, planned: &Planned, repeats: &[Measured]) -> schema::Rate {
    let measured_s: f64 = repeats.iter().map(|repeat| repeat.measured_s).sum();
    let records: f64 = repeats.iter().map(|repeat| repeat.achieved_per_s * repeat.measured_s).sum();
    let achieved_per_s = if measured_s > 0.0 { records / measured_s } else { 0.0 };
    let bytes_per_s = achieved_per_s * planned.record_bytes as f64;
    schema::Rate {
        asked_per_s: planned.pacing.rate_per_s().map(|rate| rate as f64),
        achieved_per_s: rounded(achieved_per_s),
        achieved_value_bytes_per_s: rounded(bytes_per_s),
        replicated_value_bytes_per_s: rounded(
            bytes_per_s * workload.cluster.replication_factor as f64,
        ),
    }
}

/// Returns the distribution of each failover interval that was seen at least once.
fn failover(repeats: &[Measured]) -> Vec<schema::FailoverInterval> {
    let losses = || repeats.iter().flat_map(|repeat| &repeat.failovers);
    let interval = |interval: FailoverInterval| {
        let mut histogram = LatencyHistogram::new();
        for took_ns in losses().filter_map(|loss| loss.took_ns.get(interval.name())) {
            histogram.record(Duration::from_nanos(*took_ns));
        }
        (!histogram.is_empty()).then(|| schema::FailoverInterval {
            name: interval.name().to_owned(),
            meaning: interval.meaning().to_owned(),
            latency: latency(&histogram),
        })
    };
    FailoverInterval::ALL.into_iter().filter_map(interval).collect()
}

pub(super) fn total_counts(all: impl Iterator<Item = schema::Counts>) -> schema::Counts {
    all.fold(schema::Counts::default(), |sum, one| schema::Counts {
        due_records: sum.due_records + one.due_records,
        sent_records: sum.sent_records + one.sent_records,
        sent_batches: sum.sent_batches + one.sent_batches,
        sent_batch_bytes: sum.sent_batch_bytes + one.sent_batch_bytes,
        acknowledged_records: sum.acknowledged_records + one.acknowledged_records,
        acknowledged_batches: sum.acknowledged_batches + one.acknowledged_batches,
        acknowledged_value_bytes: sum.acknowledged_value_bytes + one.acknowledged_value_bytes,
        failed_records: sum.failed_records + one.failed_records,
        unanswered_records: sum.unanswered_records + one.unanswered_records,
        unsent_records: sum.unsent_records + one.unsent_records,
        resent_batches: sum.resent_batches + one.resent_batches,
        consumed_records: sum.consumed_records + one.consumed_records,
    })
}

pub(super) fn total_errors<'a>(
    all: impl Iterator<Item = (&'a String, &'a schema::ErrorCount)>,
) -> BTreeMap<String, schema::ErrorCount> {
    let mut errors: BTreeMap<String, schema::ErrorCount> = BTreeMap::new();
    for (name, count) in all {
        let sum = errors.entry(name.clone()).or_default();
        sum.batches += count.batches;
        sum.records += count.records;
    }
    errors
}

fn status_reason(workload: &Workload, repeats: &[Measured]) -> Option<schema::StatusReason> {
    let planned = workload.load.repeats;
    match repeats.iter().find_map(|repeat| repeat.cut_short.clone()) {
        Some(reason) => Some(reason),
        None if repeats.is_empty() => Some(schema::StatusReason::Other("not run".to_owned())),
        None if repeats.len() < planned => {
            let text = format!("{} of {planned} repeats were run", repeats.len());
            Some(schema::StatusReason::Other(text))
        }
        None => None,
    }
}

fn status(cut_short: bool) -> schema::Status {
    if cut_short { schema::Status::Partial } else { schema::Status::Complete }
}

fn repeat(measured: &Measured) -> schema::Repeat {
    schema::Repeat {
        repeat: measured.repeat,
        status: status(measured.cut_short.is_some()),
        status_reason: measured.cut_short.clone(),
        measured_from_ns: measured.measured_from_ns,
        measured_s: measured.measured_s,
        achieved_per_s: rounded(measured.achieved_per_s),
        counts: measured.counts,
        errors: measured.errors.clone(),
        acknowledged: latency(&measured.acknowledged),
        committed: latency(&measured.committed),
        consumed: latency(&measured.consumed),
        intervals: measured.intervals.clone(),
        events: measured.events.clone(),
        failovers: measured.failovers.clone(),
        longest_write: None,
        longest_read: None,
        check: measured.check.clone(),
        group: measured.group.as_ref().map(|watched| {
            let from_ns = measured.measured_from_ns.unwrap_or(0);
            group::repeat(watched, from_ns, from_ns + (measured.measured_s * 1e9) as u64)
        }),
        nodes: measured.nodes.clone(),
        device: measured.device.clone(),
        contamination: measured.contamination.clone(),
    }
}

/// Rounds to three decimals.
pub(crate) fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

#[cfg(test)]
pub(super) mod tests;
