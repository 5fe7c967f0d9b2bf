//! Extra steps for the cells of a session: warming topics, monitoring hosts, write-back and
//! cutoffs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::overload::Overload;
use super::resting::Rests;
use super::{BlockRun, Run};
use crate::analysis::results::clocks::Link;
use crate::analysis::results::measured::Measured;
use crate::config::cells::{Block, Cell};
use crate::config::workload::{Arrival, Pacing};
use crate::harness::deployment::System;
use crate::harness::deployment::hosts::prefix;
use crate::harness::deployment::monitor::agent::HostRequest;
use crate::harness::machine::flushers;
use crate::harness::machine::samplers::interference::WriteMeter;
use crate::harness::runner::deploy::cluster::RunningCluster;
use crate::harness::runner::deploy::deployment::Deployment;
use crate::harness::runner::observe::client_watch::ClientWatch;
use crate::harness::runner::observe::interference::Interference;
use crate::harness::runner::plan::cell;
use crate::harness::runner::run::RunError;
use crate::kafka::types::{Acks, DurabilityMode, HwmGate, IsrWait};
use crate::load::driver::error::DriverError;
use crate::load::driver::load::LoadMode;
use crate::load::driver::mark;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::standing_topic::StandingTopic;
use crate::load::driver::{Phase, Progress};
use crate::runtime::measure::threads::Periodic;

/// How long a new topic is loaded before it is measured.
const WARM_UP: Duration = Duration::from_millis(50);
const WARM_UP_MAX: Duration = Duration::from_secs(2);
/// The minimum number of warm-up records per partition. The first one creates the logs.
const WARM_UP_RECORDS: f64 = 2.0;
/// A paced load is abandoned once it lags by this much and by 5 % of its duration.
const BACKLOG_MAX: Duration = Duration::from_secs(8);
/// A run that is written back all along is offered more than it can take, and only its rate counts.
/// Its backlog gets this long to drain.
pub(crate) const WRITTEN_BACK_DRAIN: Duration = Duration::from_millis(500);

/// Why a repeat is partial that met [`Method::write_bytes_max`]. Stored results are searched for it.
pub(crate) const WRITE_CAP_REACHED: &str = "the drive had written all of --max-write";

/// How a session measures.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Method {
    /// Clusters keep running between repeats.
    pub(crate) keeps_clusters: bool,
    /// Each cell has one topic for the life of its cluster, which is loaded before it is measured.
    /// Not with faults: the audit expects a log to hold only the records of one repeat.
    pub(crate) warms_topics: bool,
    /// Set for a single long run, as opposed to short slices.
    pub(crate) cutoff: Option<Cutoff>,
    /// Set if such a run ends as soon as it has clearly failed.
    pub(crate) overload: Option<Overload>,
    /// Kafka's cluster keeps running after the result, for the session's next workload.
    pub(crate) stays_warm: bool,
    /// A repeat that is stopped is kept as a partial one.
    pub(crate) keeps_partial: bool,
    /// Records how busy the busiest thread of each process is.
    pub(crate) samples_threads: bool,
    /// Writes the brokers' files back all along, as the kernel would under a lasting load.
    pub(crate) writes_back: bool,
    /// The latency from which a record counts against its leader. If it is set, the cluster is also
    /// watched from the client's side.
    pub(crate) late_limit: Option<Duration>,
    /// The user's limit, to which the threshold of stalls is scaled.
    pub(crate) p99_limit: Option<Duration>,
    /// Records the consumers' latency by the second too.
    pub(crate) times_reads: bool,
    /// The consumer runs on the producers' thread even if CPUs are free, unless the workload chooses.
    pub(crate) has_one_thread: bool,
    /// The most that all replicas may write while Kafka is warmed up.
    pub(crate) warm_up_bytes_max: Option<f64>,
    /// A load ends early once this machine's drives have written so much for the session.
    pub(crate) write_bytes_max: Option<f64>,
    /// Each fault begins later than planned by a random time below this.
    pub(crate) fault_jitter: Duration,
    /// Cells that lack both the min-ISR gate and the wait for the controller are not measured.
    pub(crate) drops_one_rule_at_a_time: bool,
    /// Every topic keeps KIP-966's rules, whatever its cell says. That makes a null test.
    pub(crate) keeps_all_rules: bool,
}

impl Method {
    /// Returns whether `cell` is measured.
    pub(crate) fn measures(&self, cell: &Cell) -> bool {
        let lacks_both = cell.hwm_gate == HwmGate::Legacy && cell.isr_wait == IsrWait::None;
        !(self.drops_one_rule_at_a_time && lacks_both)
    }
}

/// Ends a run that has fallen too far behind its schedule, or has written too much.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cutoff {
    /// The most records that a cell may send, including its warm-up.
    pub(crate) records_max: f64,
    /// A backlog of up to this length ends no run in the page cache.
    pub(crate) stall_max: Duration,
}

impl Cutoff {
    /// The cutoff for a cell in `mode`.
    pub(crate) fn under(self, mode: DurabilityMode) -> Cutoff {
        match mode {
            DurabilityMode::PageCache => self,
            _ => Cutoff { stall_max: Duration::ZERO, ..self },
        }
    }

    /// The backlog that ends a run of `duration`.
    pub(crate) fn backlog_max(self, duration: Duration) -> Duration {
        BACKLOG_MAX.max(duration / 20).max(self.stall_max)
    }

    pub(crate) fn is_reached(self, spec: &CellSpec, now: &Progress<'_>) -> bool {
        let measured = now.elapsed.saturating_sub(spec.warmup);
        let is_behind = match spec.load {
            LoadMode::OpenLoop { rate, .. } => {
                let allowed = self.backlog_max(spec.duration);
                let due = rate.records_per_s() * measured.saturating_sub(allowed).as_secs_f64();
                due > now.records_acknowledged as f64
            }
            LoadMode::ClosedLoop { .. } | LoadMode::MaxThroughput => false,
        };
        // The warm-up's records are not counted, so they are taken to have come at the same rate.
        let sent =
            now.records_sent as f64 * now.elapsed.div_duration_f64(measured.max(spec.warmup));
        now.phase == Phase::Measuring && (is_behind || sent > self.records_max)
    }
}

/// Treats a stopped run as a shorter one: records scheduled after the stop do not count as unsent.
pub(crate) fn end_early(measured: &mut Measured, cell: &Cell, is_interrupted: bool) {
    let counts = &mut measured.counts;
    let due = cell.pacing.rate_per_s().unwrap_or(0) as f64 * measured.measured_s;
    counts.due_records = counts.sent_records.max(due as u64);
    counts.unsent_records = counts.due_records - counts.sent_records;
    measured.cut_short.take_if(|_| !is_interrupted);
}

/// The name of the topic that `cell` has under [`Method::warms_topics`].
pub(crate) fn standing_topic(cell: &Cell) -> String {
    format!("cell-{}-standing", cell.index)
}

/// What a session keeps between its repeats.
#[derive(Default)]
pub(crate) struct Slices {
    pub(crate) method: Method,
    pub(crate) standing: Vec<RunningCluster>,
    pub(crate) rests: Rests,
    /// Each cell's topic, by cell index.
    pub(crate) topics: BTreeMap<usize, Arc<StandingTopic>>,
    /// For each long page-cache run, the time from the end of its load until its data was on disk.
    pub(crate) write_backs: Vec<Duration>,
    /// The round trips between hosts, which a session measures once.
    pub(crate) between: Option<Vec<Link>>,
    /// What all replicas wrote while Kafka was warmed up.
    pub(crate) warm_up_bytes: f64,
    /// Set if the method has a cap on writes.
    pub(crate) meter: Option<WriteMeter>,
    /// Whether a load was ended for that cap.
    pub(crate) is_capped: bool,
}

impl Slices {
    /// Whether the drives have written all that the method allows.
    pub(crate) fn check_cap(&mut self) -> bool {
        let both = self.meter.as_ref().zip(self.method.write_bytes_max);
        self.is_capped = self.is_capped || both.is_some_and(|(meter, bytes)| meter.exceeds(bytes));
        self.is_capped
    }
}

impl<'a> Run<'a> {
    /// Whether the logs of a stopped run in `mode` are given up. Syncing them could take minutes.
    pub(crate) fn abandons_logs(&self, mode: DurabilityMode) -> bool {
        let is_unbroken = self.slices.as_ref().is_some_and(|it| it.method.cutoff.is_some());
        is_unbroken && mode == DurabilityMode::PageCache && self.is_stopped()
    }

    pub(crate) fn watch_hosts(&self, load: LoadMode) -> Result<Interference<'a>, RunError> {
        let directories = match self.deployment {
            Deployment::Managed { launch, .. } => launch.data_dirs(&self.settings.workload),
            Deployment::External(_) => Vec::new(),
        };
        let (hosts, is_flat_out) =
            (self.deployment.hosts(), matches!(load, LoadMode::MaxThroughput));
        Interference::start(&directories, hosts, self.slices.is_some(), is_flat_out)
            .map_err(RunError::Thread)
    }
}

impl BlockRun<'_, '_> {
    pub(crate) fn method(&self) -> Method {
        self.run.slices.as_ref().map(|it| it.method).unwrap_or_default()
    }

    pub(crate) fn watch_as_client(&self, spec: &CellSpec) -> Result<Option<ClientWatch>, RunError> {
        let watch =
            self.method().late_limit.map(|limit| ClientWatch::start(&self.system, spec, limit));
        watch.transpose().map_err(RunError::Thread)
    }

    /// Selects the topic of `cell`, and returns what the driver is to do on it.
    pub(crate) fn begin_cell(&mut self, cell: &Cell) -> Result<CellSpec, RunError> {
        let cell = &match self.method().keeps_all_rules {
            true => Cell { hwm_gate: HwmGate::Kip966, isr_wait: IsrWait::Controller, ..*cell },
            false => *cell,
        };
        let mut spec = cell::spec(&self.run.settings.workload, cell, self.repeat)?;
        self.topic = self.run.slices.as_ref().and_then(|it| it.topics.get(&cell.index).cloned());
        self.cutoff = self.method().cutoff.map(|cutoff| cutoff.under(cell.durability));
        if self.topic.is_some() {
            spec.topic = standing_topic(cell);
        }
        if let Some(cutoff) = self.cutoff {
            // A roll at the end of the load must not leave records unanswered.
            spec.drain_timeout = spec.drain_timeout.max(cutoff.stall_max);
        }
        if self.method().writes_back && cell.pacing.rate_per_s().is_some() {
            spec.drain_timeout = WRITTEN_BACK_DRAIN;
        }
        Ok(self.fit(spec, cell.durability))
    }

    /// Creates the topics of a new cluster, and waits until every replica has stored a record.
    pub(crate) fn warm_up(&mut self, block: &Block) -> Result<(), RunError> {
        if (self.is_warm && !self.method().stays_warm) || !self.method().warms_topics {
            return Ok(());
        }
        for cell in &block.cells {
            let external = match &self.system {
                System::External(external) => Some(&external.load),
                _ => None,
            };
            if let Some(slices) = &mut self.run.slices {
                let existing = external.and_then(|load| {
                    Some(StandingTopic::ending_at(load.end_offsets.as_ref()?, load.read_partitions))
                });
                let topic = existing.unwrap_or_else(|| StandingTopic::new(cell.partitions));
                slices.topics.insert(cell.index, Arc::new(topic));
            }
            // Such a cell creates its topic itself, and the replicas find it during the wait.
            if external.is_some_and(|load| load.start_at.is_some()) {
                continue;
            }
            let least = WARM_UP_RECORDS * f64::from(cell.partitions) / WARM_UP.as_secs_f64();
            let (rate_per_s, duration) = match (self.system.audited(), cell.pacing.rate_per_s()) {
                // Other brokers may be in use or far too slow for the cell. They get only the first records,
                // and never more than its rate.
                (None, Some(rate)) => (
                    rate.min(least as u64),
                    WARM_UP.mul_f64(least / rate as f64).clamp(WARM_UP, WARM_UP_MAX),
                ),
                (_, rate) => (rate.unwrap_or(0).max(least as u64), WARM_UP),
            };
            let pacing = Pacing::Open { rate_per_s, arrival: Arrival::Uniform };
            let spec = self.begin_cell(&Cell { pacing, acks: Acks::All, ..*cell })?;
            let spec = CellSpec {
                warmup: Duration::ZERO,
                duration,
                drain_timeout: spec.setup_timeout,
                seed: mark::sibling_seed(spec.seed),
                ..spec
            };
            match self.drive_every_partition(&spec) {
                Ok(_) | Err(RunError::Driver(DriverError::Stopped)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Starts continuous write-back. On remote hosts it runs until the logs are synced.
    pub(crate) fn start_flushers(&self) -> Result<Option<Periodic>, RunError> {
        let Some(cluster) = self.system.seen().filter(|_| self.method().writes_back) else {
            return Ok(None);
        };
        if let Some(hosts) = self.run.deployment.hosts() {
            let request = HostRequest::Flush { prefix: prefix(cluster.folder()) };
            hosts.all("write the brokers' files back", &request)?;
            return Ok(Some(Periodic::default()));
        }
        let folders = cluster.brokers().iter().map(|it| cluster.data_dir(it.id));
        flushers::start(folders).map(Some).map_err(RunError::Thread)
    }
}
