//! The measurement methods of a session, and the steps that they add to a cell: warming up topics,
//! monitoring hosts and ending a load early.
//!
//! A *slice* is one short repeat of a cell. A session either measures many interleaved slices, or
//! one long, unbroken run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::overload::Overload;
use super::resting::CoolDownBudget;
use super::{BlockRun, Run};
use crate::analysis::results::clocks::Link;
use crate::analysis::results::measured::Measured;
use crate::config::cells::{Block, Cell};
use crate::config::workload::{Arrival, Pacing};
use crate::harness::deployment::System;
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

/// The minimum time for which a new topic is loaded before it is measured.
const WARM_UP: Duration = Duration::from_millis(50);
const WARM_UP_MAX: Duration = Duration::from_secs(2);
/// The minimum number of warm-up records per partition. The first one creates the logs.
const WARM_UP_RECORDS: f64 = 2.0;
/// The backlog, in time behind the schedule, at which a fixed-rate load with a `Cutoff` is
/// abandoned. If 5 % of the load's duration or `Cutoff::stall_max` is longer, the longest of the
/// three applies.
const BACKLOG_MAX: Duration = Duration::from_secs(8);

/// The options that determine how a session measures its cells.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Method {
    /// Whether clusters keep running between repeats.
    pub(crate) keeps_clusters: bool,
    /// Whether each cell keeps one topic for the life of its cluster, and warms it up before the
    /// first measurement. This cannot be combined with faults, because the audit expects a log to
    /// hold only one repeat's records.
    pub(crate) warms_topics: bool,
    /// The limit on the backlog at which a load is abandoned. It is set if each cell is
    /// measured in one long run instead of many short repeats.
    pub(crate) cutoff: Option<Cutoff>,
    /// The detector that ends a long run as soon as it has clearly failed, if that is wanted.
    pub(crate) overload: Option<Overload>,
    /// Whether Kafka's cluster keeps running after the result is taken, for the session's next
    /// workload.
    pub(crate) stays_warm: bool,
    /// Whether an interrupted repeat is kept as a partial one instead of being discarded.
    pub(crate) keeps_partial: bool,
    /// Whether to record how busy the busiest thread of each process is.
    pub(crate) samples_threads: bool,
    /// Whether a cluster's data is deleted as soon as it has stopped, because the next cluster needs
    /// the space.
    pub(crate) deletes_clusters: bool,
    /// The latency above which a record counts as late, and is attributed to its partition's
    /// leader. If this is set, the harness also polls the cluster's leaders, ISRs and
    /// responsiveness as a client.
    pub(crate) late_limit: Option<Duration>,
    /// The user's p99 latency limit, from which the threshold for detecting stalls is derived.
    pub(crate) p99_limit: Option<Duration>,
    /// Whether the consumers' latency is also recorded for each second.
    pub(crate) times_reads: bool,
    /// Whether the consumer shares the producers' thread even if CPUs are free. The workload's own
    /// thread settings take precedence.
    pub(crate) has_one_thread: bool,
    /// The most bytes that all replicas together may write during Kafka's warm-up.
    pub(crate) warm_up_bytes_max: Option<f64>,
    /// The bytes that this machine's disks may write for the session. A load ends early once they
    /// are reached.
    pub(crate) write_bytes_max: Option<f64>,
    /// The upper bound of the random delay that is added to each fault's planned time.
    pub(crate) fault_jitter: Duration,
    /// Whether to skip the cells that disable two of KIP-966's rules at once: that the high
    /// watermark stops below min ISR, and that a leader waits for the controller to confirm an ISR
    /// change.
    pub(crate) drops_one_rule_at_a_time: bool,
    /// Whether every topic stops its high watermark below min ISR and waits for the controller's
    /// ISR confirmation (KIP-966), whatever its cell specifies. The cells then do not differ, which
    /// makes the comparison a null (A/A) test.
    pub(crate) keeps_all_rules: bool,
    /// Whether the workload's faults are one long outage, which the harness follows with light
    /// `acks=all` clients. The load ends as soon as the cluster has recovered. The replicas are not
    /// read back, since that would take as long as the outage.
    pub(crate) follows_long_outage: bool,
}

impl Method {
    /// Returns whether `cell` is measured.
    pub(crate) fn measures(&self, cell: &Cell) -> bool {
        let lacks_both = cell.hwm_gate == HwmGate::Legacy && cell.isr_wait == IsrWait::None;
        !(self.drops_one_rule_at_a_time && lacks_both)
    }
}

/// The limit that ends a long run which has fallen too far behind its schedule.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cutoff {
    /// The longest expected stall in the page-cache mode. A backlog of up to this much time does
    /// not end a run in that mode.
    pub(crate) stall_max: Duration,
}

impl Cutoff {
    /// Returns the limits for a cell in `mode`: unchanged for the page-cache mode, and with
    /// `stall_max` set to zero for every other mode.
    pub(crate) fn under(self, mode: DurabilityMode) -> Cutoff {
        match mode {
            DurabilityMode::PageCache => self,
            _ => Cutoff { stall_max: Duration::ZERO },
        }
    }

    /// Returns the backlog, in time behind the schedule, that ends a run of `duration`.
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
        now.phase == Phase::Measuring && is_behind
    }
}

/// Corrects the counts of a run that ended early, so that records scheduled after the end do not
/// count as unsent. The repeat stays marked as cut short only if the user interrupted it.
pub(crate) fn end_early(measured: &mut Measured, cell: &Cell, is_interrupted: bool) {
    let counts = &mut measured.counts;
    let due = cell.pacing.rate_per_s().unwrap_or(0) as f64 * measured.measured_s;
    counts.due_records = counts.sent_records.max(due as u64);
    counts.unsent_records = counts.due_records - counts.sent_records;
    measured.cut_short.take_if(|_| !is_interrupted);
}

/// Returns the name of the topic that `cell` keeps across repeats under [`Method::warms_topics`].
pub(crate) fn standing_topic(cell: &Cell) -> String {
    format!("cell-{}-standing", cell.index)
}

/// The state that a session keeps between its repeats.
#[derive(Default)]
pub(crate) struct Slices {
    pub(crate) method: Method,
    pub(crate) standing: Vec<RunningCluster>,
    pub(crate) rests: CoolDownBudget,
    /// Each cell's topic, by cell index.
    pub(crate) topics: BTreeMap<usize, Arc<StandingTopic>>,
    /// The time from the end of the load until its data was on disk, for each page-cache cell that
    /// was measured in one long run.
    pub(crate) write_backs: Vec<Duration>,
    /// The round trips between hosts, which a session measures once.
    pub(crate) between: Option<Vec<Link>>,
    /// The bytes that all replicas together wrote during Kafka's warm-up.
    pub(crate) warm_up_bytes: f64,
    /// The meter of the bytes written to this machine's disks, if the method limits them.
    pub(crate) meter: Option<WriteMeter>,
    /// Whether a load was ended because it reached the limit on written bytes.
    pub(crate) is_capped: bool,
}

impl Slices {
    /// Checks whether the disks have written more than `write_bytes_max`. Once true, the result
    /// stays true.
    pub(crate) fn check_cap(&mut self) -> bool {
        self.is_capped = self.is_capped || self.cap_check()();
        self.is_capped
    }

    /// Returns a check of `write_bytes_max` that another thread can call.
    pub(crate) fn cap_check(&self) -> impl Fn() -> bool + Sync {
        let both = self.meter.as_ref().zip(self.method.write_bytes_max);
        move || both.is_some_and(|(meter, bytes)| meter.exceeds(bytes))
    }
}

impl<'a> Run<'a> {
    /// Whether the logs are left unsynced because a long page-cache run was interrupted. Syncing
    /// them could take minutes.
    pub(crate) fn abandons_logs(&self, mode: DurabilityMode) -> bool {
        let is_unbroken = self.slices.as_ref().is_some_and(|slices| slices.method.cutoff.is_some());
        is_unbroken && mode == DurabilityMode::PageCache && self.is_stopped()
    }

    pub(crate) fn watch_hosts(&self, load: LoadMode) -> Result<Interference<'a>, RunError> {
        let directories = match self.deployment {
            Deployment::Managed { launch, .. } => launch.data_dirs(&self.settings.workload),
            Deployment::External(_) => Vec::new(),
        };
        let (hosts, is_max_throughput) =
            (self.deployment.hosts(), matches!(load, LoadMode::MaxThroughput));
        Interference::start(&directories, hosts, self.slices.is_some(), is_max_throughput)
            .map_err(RunError::Thread)
    }
}

impl BlockRun<'_, '_> {
    pub(crate) fn method(&self) -> Method {
        self.run.slices.as_ref().map(|slices| slices.method).unwrap_or_default()
    }

    pub(crate) fn watch_as_client(&self, spec: &CellSpec) -> Result<Option<ClientWatch>, RunError> {
        let watch =
            self.method().late_limit.map(|limit| ClientWatch::start(&self.system, spec, limit));
        watch.transpose().map_err(RunError::Thread)
    }

    /// Selects the topic of `cell`, and returns the specification of its load.
    pub(crate) fn begin_cell(&mut self, cell: &Cell) -> Result<CellSpec, RunError> {
        let cell = &match self.method().keeps_all_rules {
            true => Cell { hwm_gate: HwmGate::Kip966, isr_wait: IsrWait::Controller, ..*cell },
            false => *cell,
        };
        let mut spec = cell::spec(&self.run.settings.workload, cell, self.repeat)?;
        self.topic =
            self.run.slices.as_ref().and_then(|slices| slices.topics.get(&cell.index).cloned());
        self.cutoff = self.method().cutoff.map(|cutoff| cutoff.under(cell.durability));
        if self.topic.is_some() {
            spec.topic = standing_topic(cell);
        }
        if let Some(cutoff) = self.cutoff {
            // Wait at least as long as a stall may last, so that a segment roll at the end of the
            // load does not leave records unanswered.
            spec.drain_timeout = spec.drain_timeout.max(cutoff.stall_max);
        }
        Ok(self.fit(spec, cell.durability))
    }

    /// Creates each cell's topic and sends a short `acks=all` load to all its partitions, so that
    /// every replica has stored a record. Does nothing unless `Method::warms_topics` is set.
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
            // Skip the topic's warm-up if the load must begin at a fixed time (`start_at`). Such a
            // load creates its topic itself, and the replicas discover the topic while the load
            // waits to begin.
            if external.is_some_and(|load| load.start_at.is_some()) {
                continue;
            }
            let least = WARM_UP_RECORDS * f64::from(cell.partitions) / WARM_UP.as_secs_f64();
            let (rate_per_s, duration) = match (self.system.audited(), cell.pacing.rate_per_s()) {
                // Kafka or an external cluster may be far too slow for the cell's rate, and an
                // external one may have other users. Send only enough records to create the logs,
                // and never exceed the cell's rate.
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
}
