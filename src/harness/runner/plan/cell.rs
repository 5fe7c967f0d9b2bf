//! Converts a cell (one combination of the workload's matrix values) to a specification for the
//! load generator, and the load generator's outcome to a result.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::analysis::results::clocks::Link;
use crate::analysis::results::group::Watched;
use crate::analysis::results::measured::Measured;
use crate::analysis::results::schema;
use crate::analysis::results::traffic::Flow;
use crate::config::cells::Cell;
use crate::config::workload::{Arrival, ConsumerThread, Pacing, Retry as RetryChoice, Workload};
use crate::harness::deployment::kafka::RETENTION_KEY;
use crate::kafka::types::{Acks, MonotonicTime, SystemKind, UncleanRecovery};
use crate::load::checker::verdict::{Promise, Verdict};
use crate::load::client::access::Access;
use crate::load::driver::load::LoadMode;
use crate::load::driver::outcome::{CellOutcome, Counts, FailureCount, Interval};
use crate::load::driver::producer_settings::ProducerSettings;
use crate::load::driver::schedule::{Arrivals, Rate, RateError};
use crate::load::driver::spec::{CellSpec, Retry};
use crate::runtime::measure::clocks::Clocks;
use crate::runtime::measure::failover::{Failover, Interval as FailoverInterval};

/// How long to wait for outstanding responses after the measured period.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new topic may take to have full ISRs. This allows for brokers that zero-fill the
/// topic's segments first.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long each producer thread may spend on preparing reusable batch bodies.
const PREPARATION_MAX: Duration = Duration::from_millis(1_500);

/// Returns the load generator's specification for repeat `repeat` of `cell`. The fields that depend
/// on the cluster or on this machine's CPUs are set when the load is about to run.
///
/// # Errors
/// [`RateError`] if the rate is invalid, which cannot happen for a validated workload.
pub fn spec(workload: &Workload, cell: &Cell, repeat: usize) -> Result<CellSpec, RateError> {
    let load = &workload.load;
    Ok(CellSpec {
        topic: topic(cell, repeat),
        partitions: cell.partitions,
        replication_factor: workload.cluster.replication_factor as i16,
        topic_configs: topic_configs(workload, cell),
        acks: cell.acks,
        load: load_mode(cell)?,
        record_bytes: cell.record_bytes,
        batch_bytes: load.batch_bytes,
        linger: load.linger,
        in_flight_max: load.in_flight_max,
        connections: cell.connections,
        compressible: load.compressibility,
        // Repeats must not send the same bytes twice: a deduplicating device would notice.
        seed: load.seed.wrapping_add(repeat as u64),
        warmup: load.warmup,
        duration: load.duration,
        drain_timeout: drain_timeout(workload),
        // In a cell with a consumer group, do not run the load generator's own consumer, which
        // would disturb the group's measurement. With faults it always runs, because the check for
        // lost records needs it.
        consume: (cell.group.is_none() && load.subscriptions > 0) || !workload.faults.is_empty(),
        keep_history: !workload.faults.is_empty(),
        retry: match load.retry {
            RetryChoice::Never => Retry::Never,
            RetryChoice::IfRefused => Retry::IfRefused,
            RetryChoice::UntilAcknowledged => Retry::UntilAcknowledged,
        },
        idempotent: cell.idempotent,
        request_timeout: load.request_timeout,
        setup_timeout: SETUP_TIMEOUT,
        access: Access::default(),
        clocks: Clocks::default(),
        injected_slowdown: load.injected_slowdown,
        threads: load.threads,
        separate_consumers: load.consumer_thread == ConsumerThread::Separate,
        pin: false,
        brokers: 1,
        producers: ProducerSettings::of(load),
        partitioner: load.partitioner,
        linger_scope: load.linger_scope,
        other_brokers: Vec::new(),
        assignment: Vec::new(),
        key_count: load.key_count,
        key_seed: None,
        default_retention_bytes: default_retention_bytes(workload, cell),
        late_limit: None,
        backs_off: false,
        fetch_connections: load.consumers,
        subscriber_connections: load.consumers,
        may_reuse_bodies: false,
        preparation_max: PREPARATION_MAX,
        start_at: None,
        measured_records_max: (load.write_bytes_max > 0).then(|| {
            let replicated_bytes = cell.record_bytes * workload.cluster.replication_factor;
            load.write_bytes_max.div_ceil(replicated_bytes as u64)
        }),
    })
}

/// Returns how long to wait for outstanding responses. The wait is longer in a workload with
/// faults, where responses may be delayed by a session timeout and an election.
fn drain_timeout(workload: &Workload) -> Duration {
    match workload.faults.is_empty() {
        true => DRAIN_TIMEOUT,
        false => DRAIN_TIMEOUT + 2 * workload.cluster.session_timeout,
    }
}

/// Returns the load generator's specification for trial load `number` of the search for the highest
/// rate that `cell` sustains (its saturation rate).
///
/// # Errors
/// As [`spec`].
pub(crate) fn probe_spec(
    workload: &Workload,
    cell: &Cell,
    pacing: Pacing,
    number: usize,
) -> Result<CellSpec, RateError> {
    let duration = workload.load.saturation_probe;
    let spec = spec(workload, &Cell { pacing, ..*cell }, 0)?;
    Ok(CellSpec {
        topic: format!("saturation-{}-{number}", cell.index),
        warmup: spec.warmup.min(duration),
        duration,
        ..spec
    })
}

/// Returns the name of the topic for repeat `repeat` of `cell`.
pub(crate) fn topic(cell: &Cell, repeat: usize) -> String {
    format!("cell-{}-{repeat}", cell.index)
}

fn load_mode(cell: &Cell) -> Result<LoadMode, RateError> {
    Ok(match cell.pacing {
        Pacing::Open { arrival, .. } | Pacing::Share { arrival, .. } => LoadMode::OpenLoop {
            // If the rate is a percentage of a saturation rate that is not known yet, this passes
            // 0, which `Rate::per_second` rejects.
            rate: Rate::per_second(cell.pacing.rate_per_s().unwrap_or(0) as f64)?,
            arrivals: match arrival {
                Arrival::Uniform => Arrivals::Uniform,
                Arrival::Poisson => Arrivals::Poisson,
            },
        },
        Pacing::Closed => LoadMode::ClosedLoop { in_flight: cell.connections },
        Pacing::Max => LoadMode::MaxThroughput,
    })
}

/// The topic setting for the min-ISR gate, which stops the high watermark from advancing while the
/// ISR is below min ISR.
pub(crate) const HWM_GATE: &str = "ackmark.hwm.gate";
/// The topic setting for whether a leader waits until the controller has committed an ISR change.
pub(crate) const ISR_WAIT: &str = "ackmark.isr.wait";
/// The topic setting for the rule by which followers rejoin the ISR.
pub(crate) const ISR_EXPAND: &str = "ackmark.isr.expand";

/// The topic setting for which records a new leader uploads to the object store again.
const REPUBLISH: &str = "ackmark.remote.wal.republish";
const LOCAL_RETENTION: &str = "local.retention.ms";

/// The settings of the cell's topic.
pub(crate) fn topic_configs(workload: &Workload, cell: &Cell) -> Vec<(String, String)> {
    // Set `unclean.leader.election.enable` as well as the unclean recovery strategy, because a
    // cluster whose feature level predates recovery strategies reads only that older key.
    let strategy = workload.cluster.unclean_recovery;
    let elects_uncleanly = strategy == UncleanRecovery::Proactive;
    let republish = (REPUBLISH, cell.republish.name().to_owned());
    let local_retention = workload.cluster.local_retention;
    let local_retention =
        local_retention.map(|time| (LOCAL_RETENTION, time.as_millis().to_string()));
    let has_store = cell.cluster.replication.has_store();
    let of_store = [Some(republish), local_retention].into_iter().flatten().filter(|_| has_store);
    let min_isr = ("min.insync.replicas", workload.cluster.min_isr.to_string());
    let min_isr = Some(min_isr).filter(|_| !workload.cluster.inherits_min_isr);
    min_isr
        .into_iter()
        .chain([
            ("unclean.leader.election.enable", elects_uncleanly.to_string()),
            ("unclean.recovery.strategy", strategy.name().to_owned()),
            (HWM_GATE, cell.hwm_gate.name().to_owned()),
            (ISR_WAIT, cell.isr_wait.name().to_owned()),
            (ISR_EXPAND, cell.isr_expand.name().to_owned()),
        ])
        .chain(of_store)
        .chain(workload.cluster.retention_bytes.map(|bytes| (RETENTION_KEY, bytes.to_string())))
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

/// The fewest device flushes that could have covered the acknowledged batches in a synced mode.
/// However syncs are merged, one flush covers at most the batches in flight when it begins.
pub(crate) fn flushes_needed(workload: &Workload, cell: &Cell, counts: &Counts) -> u64 {
    if cell.acks == Acks::None {
        return 0;
    }
    let Workload { cluster, load, .. } = workload;
    let of_request = cell.partitions as usize;
    let producers = load.threads.max(load.producers as usize);
    let in_flight =
        cluster.brokers * producers * cell.connections * load.in_flight_max * of_request;
    counts.batches_acknowledged.div_ceil(in_flight.max(1) as u64)
}

/// The observations of one repeat that come from outside the load generator.
pub struct CellObservations {
    /// The resource use of each process.
    pub nodes: Vec<schema::Node>,
    /// The increase of the data disk's I/O counters during the repeat.
    pub device: serde_json::Value,
    /// Why the cell's syncs may not have reached stable storage, if there is doubt.
    pub power_loss_doubt: Option<String>,
    /// Interference from other processes.
    pub contamination: serde_json::Value,
    /// The injected faults.
    pub events: Vec<schema::Event>,
    /// The failover after each lost leader.
    pub failovers: Vec<Failover>,
    /// The findings of the check for lost, duplicated and reordered records, if it ran.
    pub check: Option<schema::Check>,
    /// The consumer group's measurements.
    pub group: Option<Watched>,
    /// The network traffic between processes.
    pub traffic: Vec<Flow>,
    /// The round trips to remote brokers.
    pub links: Vec<Link>,
}

/// Returns the `retention.bytes` that `cluster.kafka_properties` gives the topics of a Kafka that
/// the run starts.
fn default_retention_bytes(workload: &Workload, cell: &Cell) -> Option<u64> {
    let mut properties = workload.cluster.kafka_properties.iter();
    let (_, limit) = properties.find(|(name, _)| name == "log.retention.bytes")?;
    limit.parse().ok().filter(|_| cell.system == SystemKind::Kafka)
}

/// Converts the load generator's outcome and the other observations to the result of one repeat.
pub fn measured(
    repeat: usize,
    duration: Duration,
    outcome: CellOutcome,
    surroundings: CellObservations,
) -> Measured {
    let zero = outcome.measured_from;
    Measured {
        repeat,
        cut_short: outcome
            .interrupted
            .then(|| schema::StatusReason::Other(schema::INTERRUPTED.to_owned())),
        measured_from_ns: Some(outcome.measured_from.0),
        ended_ns: Some(outcome.measured_from.plus(outcome.wall).0),
        spans: outcome.spans,
        isr_events: Vec::new(),
        measured_s: outcome.wall.min(duration).as_secs_f64(),
        achieved_per_s: outcome.achieved_records_per_s,
        counts: counts(&outcome.counts),
        errors: errors(&outcome.failures),
        acknowledged: outcome.acknowledged_latency.response,
        committed: outcome.committed_latency.response,
        consumed: outcome.consumed_latency.response,
        is_commit_a_consumers: outcome.is_commit_a_consumers,
        acknowledged_service: outcome.acknowledged_latency.service,
        schedule_lag: outcome.schedule_lag,
        failed: outcome.failed_latency,
        stages: outcome.stages,
        intervals: outcome.intervals.iter().map(interval).collect(),
        events: surroundings.events,
        failovers: surroundings.failovers.iter().map(|one| failover(one, zero)).collect(),
        check: surroundings.check,
        group: surroundings.group,
        traffic: surroundings.traffic,
        links: surroundings.links,
        nodes: surroundings.nodes,
        device: surroundings.device,
        power_loss_doubt: surroundings.power_loss_doubt,
        contamination: surroundings.contamination,
    }
}

fn failover(failover: &Failover, zero: MonotonicTime) -> schema::Failover {
    let took = |interval: FailoverInterval| {
        let took_ns = u64::try_from(interval.of(failover)?.as_nanos()).ok()?;
        Some((interval.name().to_owned(), took_ns))
    };
    schema::Failover {
        at_us: failover.injected.0.saturating_sub(zero.0) / 1_000,
        lost_broker: failover.lost.0,
        next_broker: failover.successor.map(|(broker, _)| broker.0),
        successor: failover.successor.map(|(_, from)| from.name().to_owned()),
        took_ns: FailoverInterval::ALL.into_iter().filter_map(took).collect(),
    }
}

/// Converts the verdict of the check for lost, duplicated and reordered records to its form in a
/// result. `promise` lists the guarantees that had to hold.
pub fn check(promise: Promise, verdict: Verdict) -> schema::Check {
    let named = [
        ("acknowledged", promise.acknowledged),
        ("visible", promise.visible),
        ("order", promise.order),
    ];
    let promised = named.iter().filter(|(_, holds)| *holds).map(|(name, _)| (*name).to_owned());
    schema::Check {
        promised: promised.collect(),
        violations: verdict.violations,
        acknowledged: verdict.acknowledged,
        lost: verdict.lost,
        moved: verdict.moved,
        duplicated: verdict.duplicated,
        duplicated_by_retries: verdict.duplicated_by_retries,
        reordered: verdict.reordered,
        reordered_by_retries: verdict.reordered_by_retries,
        visible_lost: verdict.visible_lost,
        high_watermark_steps_back: verdict.high_watermark_steps_back,
        high_watermark_lower_at_next_leader: verdict.high_watermark_lower_at_next_leader,
        phantom: verdict.phantom,
        damaged: verdict.damaged,
        divergent_partitions: verdict.divergent_partitions,
        unknown_kept: verdict.unknown_kept,
        unknown_lost: verdict.unknown_lost,
        expired: 0,
    }
}

fn counts(counts: &Counts) -> schema::Counts {
    schema::Counts {
        due_records: counts.records_due,
        sent_records: counts.records_sent,
        sent_batches: counts.batches_sent,
        sent_batch_bytes: counts.batch_bytes_sent,
        acknowledged_records: counts.records_acknowledged,
        acknowledged_batches: counts.batches_acknowledged,
        acknowledged_value_bytes: counts.value_bytes_acknowledged,
        failed_records: counts.records_failed,
        unanswered_records: counts.records_unanswered,
        unsent_records: counts.records_unsent,
        resent_batches: counts.batches_resent,
        consumed_records: counts.records_consumed,
    }
}

fn errors(failures: &[FailureCount]) -> BTreeMap<String, schema::ErrorCount> {
    let count = |failure: &FailureCount| schema::ErrorCount {
        batches: failure.batches,
        records: failure.records,
    };
    failures.iter().map(|failure| (failure.failure.to_string(), count(failure))).collect()
}

pub(crate) fn interval(interval: &Interval) -> schema::Interval {
    schema::Interval {
        second: interval.second,
        records: interval.records,
        p50_ns: interval.p50_ns,
        p99_ns: interval.p99_ns,
        max_ns: interval.max_ns,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_retention_in_kafkas_properties_is_the_default_of_its_topics_only() {
        let text = "name = 'n'\ncluster.kafka_properties = 'log.retention.bytes=9000'\n\
                    matrix.system = ['ackmark', 'kafka']";
        let workload = Workload::from_text(Path::new("n.toml"), text).unwrap();
        for cell in workload.cells() {
            let limit = spec(&workload, &cell, 0).unwrap().default_retention_bytes;
            assert_eq!(limit, (cell.system == SystemKind::Kafka).then_some(9_000));
        }
    }

    #[test]
    fn local_retention_reaches_the_topics_of_the_remote_wal() {
        let setting = |replication: &str, value: &str| {
            let text = format!(
                "name = 'n'\n[cluster]\nzones = 'a,b,c'\nreplication = '{replication}'\n\
                 local_retention = {value}"
            );
            let workload = Workload::from_text(Path::new("n.toml"), &text);
            let workload = workload.map_err(|error| error.to_string())?;
            let mut configs = topic_configs(&workload, &workload.cells()[0]).into_iter();
            Ok::<_, String>(
                configs.find(|(key, _)| key == "local.retention.ms").map(|setting| setting.1),
            )
        };
        assert_eq!(setting("remote-wal-topic", "'1.5s'"), Ok(Some("1500".to_owned())));
        assert_eq!(setting("remote-wal-topic", "0"), Ok(Some("0".to_owned())));
        assert_eq!(setting("remote-wal-topic", "-1"), Ok(None));
        assert_eq!(setting("direct", "'1s'"), Ok(None));
        for wrong in ["-2", "500", "'1us'"] {
            let error = setting("remote-wal-topic", wrong).unwrap_err();
            assert!(
                error.contains("cluster.local_retention") && error.contains("or -1"),
                "{error}"
            );
        }
    }
}
