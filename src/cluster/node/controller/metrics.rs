//! A controller's metrics. Events are counted as they happen, and gauges are computed from the
//! metadata on each scrape.
//!
//! Only the active controller reports partition gauges, so that summing over voters is correct.

use std::cell::{Cell, OnceCell};
use std::fmt;
use std::time::Duration;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use crate::kafka::protocol::controller::{Settings, paused_count};
use crate::kafka::protocol::metadata::{ClusterMetadata, Record};

type Stages = Family<[(&'static str, &'static str); 1], Histogram, fn() -> Histogram>;

/// Returns a latency histogram in seconds, whose 18 buckets double from 16 us.
fn latency() -> Histogram {
    Histogram::new(exponential_buckets(16e-6, 2.0, 18))
}

/// A stage of handling an AlterPartition request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The time from entering the queue to the controller's decision.
    Queue,
    /// The time from the controller's decision to its commit, which covers any wait to batch it
    /// with other decisions, the sync and replication to the other voters.
    Commit,
    /// The time from entering the queue to the commit.
    Total,
}

impl Stage {
    const ALL: [Stage; 3] = [Stage::Queue, Stage::Commit, Stage::Total];

    fn label(self) -> [(&'static str, &'static str); 1] {
        let name = match self {
            Stage::Queue => "queue",
            Stage::Commit => "commit",
            Stage::Total => "total",
        };
        [("stage", name)]
    }
}

#[derive(Debug)]
pub(super) struct Metrics {
    event_queue_time: Histogram,
    metadata_commit: Histogram,
    alter_partition: Stages,
    isr_shrinks: Cell<u64>,
    isr_expands: Cell<u64>,
    /// The number of unclean recoveries in progress, valid while this voter is active.
    recoveries: Cell<usize>,
    /// The controller's settings, set when this voter first becomes active.
    settings: OnceCell<Settings>,
}

impl Default for Metrics {
    fn default() -> Metrics {
        let alter_partition: Stages = Family::new_with_constructor(latency);
        // Create the histogram of every AlterPartition stage now, because a metric family without
        // members is not exported.
        for stage in Stage::ALL {
            drop(alter_partition.get_or_create(&stage.label()));
        }
        Metrics {
            event_queue_time: latency(),
            metadata_commit: latency(),
            alter_partition,
            isr_shrinks: Cell::new(0),
            isr_expands: Cell::new(0),
            recoveries: Cell::new(0),
            settings: OnceCell::new(),
        }
    }
}

/// The values that are read at scrape time.
pub(super) struct Now<'a> {
    /// The committed metadata.
    pub(super) metadata: &'a ClusterMetadata,
    pub(super) is_active: bool,
    pub(super) queue_length: usize,
    pub(super) term: i32,
    pub(super) log_end: i64,
    pub(super) committed: i64,
}

impl Metrics {
    /// Records that this voter has become the active controller, with `settings`.
    pub(super) fn activated(&self, settings: &Settings) {
        self.settings.get_or_init(|| settings.clone());
    }

    /// Records how long a request waited in the queue.
    pub(super) fn taken(&self, waited: Duration) {
        self.event_queue_time.observe(waited.as_secs_f64());
    }

    /// Records how long a proposal took to be committed.
    pub(super) fn committed(&self, took: Duration) {
        self.metadata_commit.observe(took.as_secs_f64());
    }

    /// Records how long an AlterPartition request spent in `stage`.
    pub(super) fn alter_partition(&self, stage: Stage, took: Duration) {
        self.alter_partition.get_or_create(&stage.label()).observe(took.as_secs_f64());
    }

    /// Sets the number of partitions under unclean recovery.
    pub(super) fn recovering(&self, count: usize) {
        self.recoveries.set(count);
    }

    /// Counts an ISR shrink or expansion in a committed `record`. Call it before the record is
    /// applied to `metadata`.
    pub(super) fn applying(&self, metadata: &ClusterMetadata, record: &Record) {
        let Record::PartitionChange(change) = record else { return };
        let Some(isr) = &change.isr else { return };
        let before = metadata.partition(change.id).map_or(0, |partition| partition.isr.len());
        if isr.len() < before {
            self.isr_shrinks.set(self.isr_shrinks.get() + 1);
        } else if isr.len() > before {
            self.isr_expands.set(self.isr_expands.get() + 1);
        }
    }

    /// Renders all metrics in Prometheus's text format.
    ///
    /// # Errors
    /// Not expected, since it writes to a string.
    pub(super) fn render(&self, now: &Now<'_>) -> Result<String, fmt::Error> {
        let mut registry = Registry::default();
        let partitions = match self.settings.get() {
            Some(settings) if now.is_active => Partitions::of(settings, now.metadata),
            _ => Partitions::default(),
        };
        partitions.register(&mut registry, if now.is_active { self.recoveries.get() } else { 0 });
        self.register(&mut registry, now);
        let mut text = String::new();
        encode(&mut text, &registry)?;
        Ok(text)
    }

    fn register(&self, registry: &mut Registry, now: &Now<'_>) {
        let active = i64::from(now.is_active);
        for (name, help, value) in [
            ("active_controller", "Whether this voter is the active controller", active),
            ("event_queue_length", "Requests waiting for the controller", now.queue_length as i64),
            ("metadata_leader_epoch", "Term of the metadata log's leader", i64::from(now.term)),
            ("metadata_log_end_offset", "End offset of this voter's metadata log", now.log_end),
            (
                "metadata_committed_offset",
                "Offset up to which this voter has applied the metadata log",
                now.committed,
            ),
        ] {
            registry.register(format!("ackmark_controller_{name}"), help, ConstGauge::new(value));
        }
        for (name, help, value) in [
            ("isr_shrinks", "Committed ISR shrinks", &self.isr_shrinks),
            ("isr_expands", "Committed ISR expansions", &self.isr_expands),
        ] {
            let counter = ConstCounter::new(value.get());
            registry.register(format!("ackmark_controller_{name}"), help, counter);
        }
        registry.register_with_unit(
            "ackmark_controller_event_queue_time",
            "Time a request waited for the controller",
            Unit::Seconds,
            self.event_queue_time.clone(),
        );
        registry.register_with_unit(
            "ackmark_controller_metadata_commit",
            "Time from the proposal of records to their commit",
            Unit::Seconds,
            self.metadata_commit.clone(),
        );
        registry.register_with_unit(
            "ackmark_controller_alter_partition",
            "Time of AlterPartition in the controller, by stage",
            Unit::Seconds,
            self.alter_partition.clone(),
        );
    }
}

/// Counts over all partitions and brokers.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Partitions {
    electable_replicas: usize,
    paused: usize,
    offline: usize,
    under_min_isr: usize,
    brokers_active: usize,
    brokers_fenced: usize,
}

impl Partitions {
    pub(super) fn of(settings: &Settings, metadata: &ClusterMetadata) -> Partitions {
        let mut counts =
            Partitions { paused: paused_count(settings, metadata), ..Partitions::default() };
        for broker in metadata.brokers() {
            counts.brokers_active += usize::from(broker.is_active());
            counts.brokers_fenced += usize::from(broker.fenced);
        }
        for topic in metadata.topics() {
            let configured = metadata.topic_config(&topic.name).min_isr;
            for partition in topic.partitions.values() {
                let min_isr = partition.effective_min_isr(configured);
                counts.electable_replicas += partition.isr.len() + partition.elr.len();
                counts.offline += usize::from(partition.leader.is_none());
                counts.under_min_isr += usize::from(partition.isr.len() < min_isr);
            }
        }
        counts
    }

    fn register(&self, registry: &mut Registry, recoveries: usize) {
        for (name, help, value) in [
            (
                "kafka_replication_electable_replicas",
                "Members of ISR and ELR of all partitions",
                self.electable_replicas,
            ),
            (
                "kafka_replication_unclean_recovery_partitions",
                "Partitions being recovered from their replicas' logs",
                recoveries,
            ),
            (
                "kafka_replication_paused_partitions",
                "Partitions without leader, ISR and ELR that wait for an operator",
                self.paused,
            ),
            ("kafka_controller_offline_partitions", "Partitions without leader", self.offline),
            (
                "kafka_controller_under_min_isr_partitions",
                "Partitions whose ISR is under the effective min ISR",
                self.under_min_isr,
            ),
            ("kafka_controller_active_brokers", "Active brokers", self.brokers_active),
            ("kafka_controller_fenced_brokers", "Fenced brokers", self.brokers_fenced),
        ] {
            registry.register(name, help, ConstGauge::new(value as i64));
        }
    }
}
