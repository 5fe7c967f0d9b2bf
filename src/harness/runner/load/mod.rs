//! Runs a block (the cells of a workload that share a cluster) on its running cluster, one cell
//! after another.

mod assignment;
mod driving;
pub(super) mod group_run;
mod idle;
mod long_outage;
pub mod member_hosts;
pub(super) mod overload;
pub(super) mod resting;
mod saturation;
mod shared_step;
pub(super) mod slices;
pub(super) mod steady;
mod subscribers;
mod warm_up;
mod write_back;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::analysis::results::clocks::Link;
use crate::analysis::results::measured::Measured;
use crate::analysis::results::observed::evidence::PlacementEvidence;
use crate::analysis::results::schema::StatusReason;
use crate::analysis::results::{described, schema};
use crate::config::cells::{Block, Cell};
use crate::config::setup::brokers::SEGMENT_PROPERTY;
use crate::config::workload::Pacing;
use crate::harness::deployment::System;
use crate::harness::deployment::embedded::{Cluster, ClusterError};
use crate::harness::deployment::hosts::prefix;
use crate::harness::deployment::member::Member;
use crate::harness::deployment::monitor::agent::HostRequest;
use crate::harness::deployment::rest::Rest;
use crate::harness::machine::aftermath;
use crate::harness::machine::cpu::topology::Affinities;
use crate::harness::machine::{DeviceCounters, ProcessUse};
use crate::kafka::types::{DurabilityMode, SystemKind};
use crate::load::checker::history::History;
use crate::load::client::blocking::Client;
use crate::load::client::clocks::DriftTracker;
use crate::load::client::traffic::traffic;
use crate::load::driver::error::DriverError;
use crate::load::driver::mark;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::standing_topic::StandingTopic;
use crate::runtime::measure::clocks::ClockHistory;
use crate::runtime::measure::histogram::PERCENTILES;
use crate::runtime::measure::warning::Warning;

use self::slices::Slices;
use self::steady::Judge;
use super::audit;
use super::audit::replica_log::Logs;
use super::deploy::deleted_logs::DeletedLogs;
use super::deploy::deployment::Deployment;
use super::inject::LoadOutcome;
use super::observe::cpu_use::{AroundLoad, CpuUse};
use super::observe::evidence::{Baseline, remote_placement};
use super::observe::links;
use super::observe::machine::Watch;
use super::observe::traffic::flows;
use super::plan::cell::{self, CellObservations};
use super::progress::Progress;
use super::reason::with_sources;
use super::result::Measurements;
use super::run::{RunError, Settings};

/// The timeout for each broker's traffic counters. It is generous because hosts may be busy.
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a request that deletes a topic. It is longer than the controller may take for the
/// deletion.
const DELETE_TIMEOUT: Duration = Duration::from_secs(20);

/// The state of a run in progress.
pub(crate) struct Run<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) deployment: Deployment<'a>,
    pub(crate) stop: &'a AtomicBool,
    pub(crate) progress: &'a mut Progress,
    pub(crate) measurements: &'a mut Measurements,
    /// The paused Kafka cluster, which is kept here while ackmark's cluster is measured.
    pub(crate) rest: Rest,
    /// The folders of stopped clusters, which have not been deleted yet.
    pub(crate) stopped_folders: Vec<PathBuf>,
    pub(crate) deleted_logs: DeletedLogs,
    /// The state that lasts across repeats, if this run is one repeat of a `Session`.
    pub(crate) slices: Option<&'a mut Slices>,
    /// The callback that tells a session's user about a long wait.
    pub(crate) say: &'a dyn Fn(&str),
}

impl<'a> Run<'a> {
    pub(crate) fn new(
        settings: &'a Settings,
        deployment: Deployment<'a>,
        stop: &'a AtomicBool,
        progress: &'a mut Progress,
        measurements: &'a mut Measurements,
    ) -> Run<'a> {
        Run {
            settings,
            deployment,
            stop,
            progress,
            measurements,
            rest: Rest::default(),
            stopped_folders: Vec::new(),
            deleted_logs: DeletedLogs::default(),
            slices: None,
            say: &|_| {},
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Runs the cells of one block on its cluster.
pub(crate) struct BlockRun<'a, 'b> {
    pub(crate) run: &'a mut Run<'b>,
    pub(crate) system: System,
    pub(crate) repeat: usize,
    /// Whether the cluster has already been under load, because it was kept from an earlier repeat.
    pub(crate) is_warm: bool,
    /// The CPU samples of the current cell.
    pub(crate) cpu: CpuUse,
    pub(crate) watch: Option<Watch<'b>>,
    /// The round trips between brokers on different hosts.
    pub(crate) between: Vec<Link>,
    pub(crate) clock_history: ClockHistory,
    /// The topic that is kept across repeats, if the current cell reuses one.
    pub(crate) topic: Option<Arc<StandingTopic>>,
    /// The limits on backlog and records at which the current cell's load is ended early, if it has
    /// any.
    pub(crate) cutoff: Option<slices::Cutoff>,
}

impl<'a, 'b> BlockRun<'a, 'b> {
    pub(crate) fn new(
        run: &'a mut Run<'b>,
        system: System,
        repeat: usize,
        is_warm: bool,
    ) -> BlockRun<'a, 'b> {
        BlockRun {
            run,
            system,
            repeat,
            is_warm,
            cpu: CpuUse::default(),
            watch: None,
            between: Vec::new(),
            clock_history: ClockHistory::default(),
            topic: None,
            cutoff: None,
        }
    }

    /// Creates the idle partitions, and warms up the cluster and its topics.
    pub(crate) fn prepare(&mut self, block: &Block) -> Result<(), RunError> {
        self.create_idle(block.cluster.idle_partitions)?;
        self.warm_up_jvm(block)?;
        self.warm_up(block)
    }

    /// Resolves the cell's rate and builds its specification for the load generator. Returns `None`
    /// if the run was stopped. For a rate that is a percentage of the saturation rate, also returns
    /// `None` if the search found no sustained rate, or if the disk lacks room for the load.
    pub(crate) fn plan(&mut self, cell: &Cell) -> Result<Option<(Cell, CellSpec)>, RunError> {
        if self.run.is_stopped() || !self.find_saturation(cell)? {
            return Ok(None);
        }
        let cell = self.run.measurements.resolved(cell);
        let spec = self.begin_cell(&cell)?;
        Ok(Some((cell, spec)))
    }

    /// Searches for the saturation rate if `planned` needs it. Returns whether the cell can run.
    fn find_saturation(&mut self, planned: &Cell) -> Result<bool, RunError> {
        let Pacing::Share { arrival, .. } = planned.pacing else { return Ok(true) };
        let workload = &self.run.settings.workload;
        if self.run.measurements.saturation(planned).is_none() {
            let name = described::cell_name(workload, planned);
            let mut number = 0;
            let probe = (arrival, workload.load.saturation_probe);
            let found = saturation::search(probe, |pacing| {
                number += 1;
                self.run.progress.note(&saturation::describe(&name, pacing));
                let spec = cell::probe_spec(workload, planned, pacing, number)?;
                let spec = self.fit(spec, planned.durability);
                // The throughput of the saturation search's trial load is unknown, so reserve space
                // for a load at maximum throughput.
                let most = workload.planned_cell_bytes(&Cell { pacing: Pacing::Max, ..*planned });
                self.run.make_room(most)?;
                self.run.settle();
                let probed = self.drive_probe(&spec);
                self.delete_finished_topic(&spec.topic);
                match probed {
                    Ok(outcome) => Ok(Some(outcome)),
                    Err(RunError::Driver(DriverError::Stopped)) => Ok(None),
                    Err(error) => Err(error),
                }
            })?;
            let Some(found) = found else { return Ok(false) };
            if found.rate_per_s.is_none() {
                let words =
                    format!("{name}: no rate was sustained, so percentage rates are skipped");
                self.run.progress.note(&words);
            }
            self.run.measurements.add_saturation(planned, found);
        }
        let resolved = self.run.measurements.resolved(planned);
        let failure = match resolved.pacing.rate_per_s() {
            None => Some(saturation::NOT_FOUND.to_owned()),
            Some(_) => {
                let bytes = workload.planned_cell_bytes(&resolved);
                self.run.make_room(bytes).err().map(|error| error.to_string())
            }
        };
        let may_run = failure.is_none();
        if !may_run {
            self.run.measurements.failures[planned.index] = failure;
        }
        Ok(may_run)
    }

    /// Adapts `spec` to this cluster's credentials, topic prefix and supported settings.
    pub(crate) fn fit(&self, mut spec: CellSpec, durability: DurabilityMode) -> CellSpec {
        spec.access = self.system.access();
        if let System::External(external) = &self.system {
            spec.topic = external.topic(&spec.topic, &self.run.settings.run_id);
            spec.seed = spec.seed.wrapping_add(external.load.seed_offset);
            if external.load.is_among_others {
                spec.seed = mark::among_others(spec.seed);
            }
            spec.consume &= !external.load.skips_reads;
            spec.default_retention_bytes = external.load.default_retention_bytes;
        }
        spec.topic_configs.retain(|(key, _)| self.system.knows(key));
        let cluster = self.system.seen();
        spec.topic_configs
            .extend(cluster.and_then(|cluster| cluster.durability_settings(durability)));
        let settings = &self.run.settings.workload.cluster;
        let is_set = settings.kafka_properties.iter().any(|(name, _)| name == SEGMENT_PROPERTY);
        if self.method().stays_warm && !is_set {
            // Set the segment size on the topic, because the reused brokers were started with an
            // earlier workload's segment size.
            spec.topic_configs.push(("segment.bytes".into(), settings.segment_bytes.to_string()));
        }
        spec
    }

    /// Calls `load` while sampling hosts, devices and brokers. Returns the measurement and the
    /// clients' history for the audit, or `None` if the run was stopped before the load began.
    pub(crate) fn observe(
        &mut self,
        planned: &Cell,
        spec: CellSpec,
        load: impl FnOnce(&mut Self, &CellSpec) -> Result<LoadOutcome, RunError>,
    ) -> Result<Option<(Measured, Option<History>)>, RunError> {
        let workload = &self.run.settings.workload;
        let repeat = self.repeat;
        let name = described::cell_name(workload, planned);
        self.run.progress.cell_begins(&name, repeat);
        self.run.progress.watch_partitions(self.system.bootstrap(), &spec);
        self.run.settle();
        let storage = self.sample_storage(planned, None);
        let sample =
            |deployment: &Deployment<'_>| deployment.data_dir().and_then(DeviceCounters::sample);
        let before = sample(&self.run.deployment);
        let used = self.system.seen().map(usage).unwrap_or_default();
        let access = self.system.access();
        let baseline = Baseline::take(&self.system, planned.cluster.shards);
        let exchanged = traffic(&access, self.system.bootstrap(), TRAFFIC_TIMEOUT);
        self.cpu = CpuUse::new(self.run.measurements.samples_threads, self.run.deployment.hosts());
        let bootstrap = self.system.bootstrap();
        let drift = DriftTracker::start(&access, bootstrap, TRAFFIC_TIMEOUT, &self.clock_history)
            .map_err(RunError::Thread)?;
        let spec = CellSpec { clocks: drift.clocks.clone(), ..spec };
        let judge = Judge::new(workload, planned);
        let spec = CellSpec { warmup: judge.warmup, duration: judge.window, ..spec };
        let (recording, samplers) =
            self.run.measurements.devices.record().map_err(RunError::Thread)?;
        self.watch = Some(Watch {
            judge,
            recording: recording.clone(),
            stalls: None,
            consumed_intervals: Vec::new(),
        });
        let interference = self.run.watch_hosts(spec.load)?;
        let client_watch = self.watch_as_client(&spec)?;
        let is_paced_run = self.method().cutoff.is_some() && !self.run.measurements.samples_threads;
        let around = is_paced_run.then(|| AroundLoad::begin(self.system.seen()));
        let driven = load(self, &spec);
        if let Some(around) = around {
            around.end(self.system.seen(), &mut self.cpu);
        }
        let (mut logs, written_back) = self.finish_write_back(planned)?;
        drop(samplers);
        let contamination = interference.finish();
        self.cpu.finish();
        let mut watch = self.watch.take();
        let LoadOutcome { mut outcome, load, events, failovers, group, readers } = match driven {
            Ok(driven) => driven,
            Err(RunError::Driver(DriverError::Stopped)) => return Ok(None),
            Err(error) => return Err(error),
        };
        if let Some(slices) =
            self.run.slices.as_mut().filter(|slices| slices.method.cutoff.is_some())
        {
            let loaded =
                outcome.measured_from..outcome.measured_from.plus(spec.duration.min(outcome.wall));
            slices
                .write_backs
                .extend(written_back.as_ref().map(|period| period.end.since(loaded.end)));
            let machine = &mut self.run.measurements.machine[planned.index];
            machine.add_limits(&recording, repeat, &loaded, written_back.as_ref());
        }
        self.run.measurements.clocks.clone_from(&drift.first);
        let offsets = drift.finish();
        let exchanged = exchanged.zip(traffic(&access, self.system.bootstrap(), TRAFFIC_TIMEOUT));
        let unnamed = (workload.cluster.home_zone(), workload.cluster.controllers_zone());
        let sent = sample(&self.run.deployment).zip(before).map(|(now, then)| now.since(&then));
        let needed = cell::flushes_needed(workload, planned, &outcome.counts);
        let mut surroundings = CellObservations {
            nodes: self.system.seen().map(|cluster| self.nodes(cluster, &used)).unwrap_or_default(),
            power_loss_doubt: None,
            device: sent.map_or_else(|| "unknown".into(), |sent| sent.to_json()),
            contamination,
            events,
            failovers,
            check: None,
            group,
            links: links::seen(&offsets, &self.between),
            traffic: exchanged.map_or_else(Vec::new, |(then, now)| flows(&then, &now, unnamed)),
        };
        if !self.run.abandons_logs(planned.durability) {
            logs.error = logs.error.or(self.run.measurements.devices.write_error());
        }
        let overwrites = self.record_storage(planned, &storage, &mut outcome, watch.as_mut());
        surroundings.power_loss_doubt =
            recording.power_loss_doubt(workload, planned, needed, overwrites);
        if let Some(watch) = watch {
            watch.finish(repeat, &outcome, &mut self.run.measurements.machine[planned.index]);
        }
        if let Some(watch) = client_watch {
            let from = outcome.measured_from;
            let view = watch.finish(&(from..from.plus(spec.duration.min(outcome.wall))), &load);
            if let Some(window) = self.run.measurements.machine[planned.index].latest_window() {
                window.client_view = Some(view);
            }
        }
        let mut evidence =
            baseline.evidence(&self.system, &spec.topic, load, self.cpu.cpus("driver"));
        evidence.placement = evidence.placement.or_else(|| self.remote_placement(planned));
        self.run.measurements.evidence[planned.index].push(evidence);
        self.run.measurements.readers[planned.index].push(readers);
        let follows_long_outage = self.method().follows_long_outage;
        let history = if follows_long_outage { None } else { outcome.history.clone() };
        let mut measured = cell::measured(repeat, spec.duration, outcome, surroundings);
        if measured.cut_short.is_some() {
            if self.method().cutoff.is_some() || follows_long_outage {
                slices::end_early(&mut measured, planned, self.run.is_stopped());
            }
            if self.run.slices.as_ref().is_some_and(|slices| slices.is_capped) {
                measured.cut_short = Some(StatusReason::WriteCap);
            }
        }
        if let Some(error) = &logs.error {
            measured.cut_short =
                Some(StatusReason::Other(format!("a drive failed to write: {error}")));
        }
        if self.method().cutoff.is_some()
            && self.system.seen().is_some()
            && let Some(window) = self.run.measurements.machine[planned.index].latest_window()
        {
            window.write_back = Some(logs);
        }
        Ok(Some((measured, history)))
    }

    /// Reads the replicas back and checks them against `history`, if the cell recorded one.
    pub(crate) fn audit(
        &self,
        planned: &Cell,
        spec: &CellSpec,
        history: Option<History>,
        measured: &mut Measured,
    ) {
        if let (Some(history), Some(cluster)) = (history, self.system.audited()) {
            let workload = &self.run.settings.workload;
            let name = described::cell_name(workload, planned);
            self.run.progress.note(&format!("{name}: reading every replica back"));
            let promise = audit::promise(workload, planned);
            let logs = Logs { cluster, hosts: self.run.deployment.hosts() };
            match audit::audit(logs, spec, &history, promise) {
                Ok((verdict, expired)) => {
                    measured.check.insert(cell::check(promise, verdict)).expired = expired;
                }
                Err(error) => measured.cut_short = Some(StatusReason::Other(with_sources(&error))),
            }
        }
    }

    /// Adds the repeat to the run's results. Fails if a node has exited.
    pub(crate) fn record(
        &mut self,
        planned: &Cell,
        spec: &CellSpec,
        mut measured: Measured,
    ) -> Result<(), RunError> {
        let name = described::cell_name(&self.run.settings.workload, planned);
        let p50 = measured.acknowledged.percentile_ns(&PERCENTILES[0]).map(Duration::from_nanos);
        self.run.progress.cell_is_over(&name, self.repeat, p50);
        self.note_freed(planned, &measured);
        self.delete_finished_topic(&spec.topic);
        // The load generator only sees connections close, so report the node's exit as the cause.
        let running = self.system.check_running();
        if let Err(error) = &running {
            measured.cut_short = Some(StatusReason::Other(with_sources(error)));
        }
        self.run.measurements.repeats[planned.index].push(measured);
        Ok(running.map_err(ClusterError::from)?)
    }

    /// Asks the remote hosts which CPUs their nodes may run on. Returns `None` if the nodes are
    /// local, or if a host does not respond.
    fn remote_placement(&self, planned: &Cell) -> Option<PlacementEvidence> {
        let hosts = self.run.deployment.hosts()?;
        let request = HostRequest::Affinities { prefix: prefix(self.system.seen()?.folder()) };
        let each: Option<Vec<Affinities>> = hosts.each(&request).into_iter().collect();
        let names: Vec<_> =
            hosts.machines().iter().map(|machine| machine.host().address.to_string()).collect();
        let each: Vec<_> = names.iter().map(String::as_str).zip(each?).collect();
        remote_placement(&each, planned.cluster.shards, self.run.settings.workload.cluster.pin)
    }

    /// Returns each process's resource usage since `before`, and its CPU load during the measured
    /// period.
    fn nodes(&self, cluster: &Cluster, before: &[(String, ProcessUse)]) -> Vec<schema::Node> {
        let node = |(name, used): (String, ProcessUse)| {
            let before = before.iter().find(|(known, _)| *known == name).map(|(_, before)| before);
            let mut process = used.to_json_since(before);
            self.cpu.add_to(&name, &mut process);
            schema::Node { process, name }
        };
        usage(cluster).into_iter().map(node).collect()
    }

    /// Deletes a finished cell's topic if it would disturb later cells. A failure to delete it is
    /// only a warning.
    ///
    /// Kafka's topics are deleted because a Kafka cluster lives for the whole run, to stay warm,
    /// and its leaders read every partition of a fetch session for each fetch. In a workload with
    /// faults, a topic whose new leader may upload its records to the object store again
    /// (`republish`) is deleted because a later cell's fault would repeat that upload, and add to
    /// that cell's traffic.
    fn delete_finished_topic(&mut self, topic: &str) {
        let workload = &self.run.settings.workload;
        let republishes = !workload.faults.is_empty()
            && workload.matrix.republishes.iter().any(|republish| republish.needs_topic());
        let cluster = self
            .system
            .seen()
            .filter(|cluster| republishes || cluster.system() == SystemKind::Kafka);
        let Some(cluster) = cluster else { return };
        let delete = |address: SocketAddr| {
            let client = Client::connect(&address.to_string(), DELETE_TIMEOUT);
            let results = client
                .and_then(|mut client| Ok(client.delete_topics(&[topic.to_owned()])?.responses));
            results.is_ok_and(|results| results.iter().all(|result| result.error_code == 0))
        };
        let mut addresses = cluster.brokers().iter().filter_map(Member::address);
        if !self.run.is_stopped() && !addresses.any(delete) {
            let words = format!("topic {topic} was not deleted, and may slow later cells");
            self.run.measurements.warnings.push(Warning::background(words));
        }
        if cluster.system() == SystemKind::Kafka && !self.run.is_stopped() {
            aftermath::release_cache(&self.run.deleted_logs.data_dirs);
        }
    }
}

/// Returns the resource usage of every node and of the load generator, by name.
fn usage(cluster: &Cluster) -> Vec<(String, ProcessUse)> {
    let driver = ("driver".to_owned(), ProcessUse::of(std::process::id()));
    cluster.usage().into_iter().chain([driver]).collect()
}
