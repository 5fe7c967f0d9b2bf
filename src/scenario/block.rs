//! One block of a run: a system, its cells one after the other, its end.

mod cluster;
mod deletion;
mod driving;
pub(super) mod machine;
pub(super) mod slices;
mod storage;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::client::clocks::DriftTracker;
use crate::client::traffic::traffic;
use crate::config::cells::{Block, Cell};
use crate::config::workload::Pacing;
use crate::driver::error::DriverError;
use crate::driver::spec::CellSpec;
use crate::driver::standing_topic::StandingTopic;
use crate::environment::cpu::topology::Affinities;
use crate::environment::{DeviceCounters, ProcessUse};
use crate::measure::clocks::ClockHistory;
use crate::measure::histogram::PERCENTILES;
use crate::results::clocks::Link;
use crate::results::measured::Measured;
use crate::results::observed::evidence::PlacementEvidence;
use crate::results::{described, schema};
use crate::system::System;
use crate::system::embedded::{Cluster, ClusterError};
use crate::system::hosts::prefix;
use crate::system::monitor::agent::HostRequest;
use crate::system::rest::Rest;
use crate::types::DurabilityMode;

use self::machine::Watch;
use self::slices::Slices;
use super::audit;
use super::book::Book;
use super::cell::{self, CellObservations};
use super::cpu_use::CpuUse;
use super::deployment::Deployment;
use super::evidence::{Baseline, remote_placement};
use super::faulted::Driven;
use super::links;
use super::progress::Progress;
use super::reason::with_sources;
use super::replica_log::Logs;
use super::run::{RunError, Settings};
use super::saturation;
use super::steady::Judge;
use super::traffic::flows;

/// How long each broker may take to tell what it has exchanged; hosts can be busy.
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(5);

/// A run on its way.
pub(super) struct Run<'a> {
    pub(super) settings: &'a Settings,
    pub(super) deployment: Deployment<'a>,
    pub(super) stop: &'a AtomicBool,
    pub(super) progress: &'a mut Progress,
    pub(super) book: &'a mut Book,
    /// Kafka's cluster, while this program's is measured.
    pub(super) rest: Rest,
    /// Folders of clusters that are over.
    pub(super) over: Vec<PathBuf>,
    /// Set if the run is one repeat of a session.
    pub(super) slices: Option<&'a mut Slices>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        deployment: Deployment<'a>,
        stop: &'a AtomicBool,
        progress: &'a mut Progress,
        book: &'a mut Book,
    ) -> Run<'a> {
        Run {
            settings,
            deployment,
            stop,
            progress,
            book,
            rest: Rest::default(),
            over: Vec::new(),
            slices: None,
        }
    }

    /// Whether it was told to stop.
    pub(super) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// The cells of a block on their system.
pub(super) struct Cells<'a, 'b> {
    pub(super) run: &'a mut Run<'b>,
    pub(super) system: System,
    pub(super) repeat: usize,
    /// Whether the system was loaded in an earlier round.
    pub(super) is_warm: bool,
    /// Of the cell at hand.
    cpu: CpuUse,
    watch: Option<Watch<'b>>,
    /// The ways between brokers on hosts of their own.
    between: Vec<Link>,
    clock_history: ClockHistory,
    /// Set if the cell at hand continues on an existing topic.
    topic: Option<Arc<StandingTopic>>,
}

impl<'a, 'b> Cells<'a, 'b> {
    fn new(run: &'a mut Run<'b>, system: System, repeat: usize, is_warm: bool) -> Cells<'a, 'b> {
        Cells {
            run,
            system,
            repeat,
            is_warm,
            cpu: CpuUse::default(),
            watch: None,
            between: Vec::new(),
            clock_history: ClockHistory::default(),
            topic: None,
        }
    }

    /// All cells of the block. Gives the system back.
    fn run(mut self, block: &Block) -> (System, Result<(), RunError>) {
        let outcome = self
            .create_idle(block.cluster.idle_partitions)
            .and_then(|()| self.level(block))
            .and_then(|()| self.warm_up(block))
            .and_then(|()| block.cells.iter().try_for_each(|planned| self.run_next(planned)));
        (self.system, outcome)
    }

    /// Nothing if the run is stopped, or was before its load began.
    fn run_next(&mut self, planned: &Cell) -> Result<(), RunError> {
        if self.run.is_stopped() || !self.find_saturation(planned)? {
            return Ok(());
        }
        let planned = &self.run.book.resolved(planned);
        let Some(mut measured) = self.run_one(planned)? else { return Ok(()) };
        // The driver only saw connections go; a node that ended is the reason.
        let running = self.system.check_running();
        if let Err(error) = &running {
            measured.cut_short = Some(with_sources(error));
        }
        self.run.book.repeats[planned.index].push(measured);
        Ok(running.map_err(ClusterError::from)?)
    }

    /// Makes sure that the rate of `planned` is known. Unset if it cannot be, or the run was
    /// stopped.
    fn find_saturation(&mut self, planned: &Cell) -> Result<bool, RunError> {
        let Pacing::Share { arrival, .. } = planned.pacing else { return Ok(true) };
        let workload = &self.run.settings.workload;
        if self.run.book.saturation(planned).is_none() {
            let name = described::cell_name(workload, planned);
            let mut number = 0;
            let probe = (arrival, workload.load.saturation_probe);
            let found = saturation::search(probe, |pacing| {
                number += 1;
                self.run.progress.note(&saturation::describe(&name, pacing));
                let spec = cell::probe_spec(workload, planned, pacing, number)?;
                let spec = self.fit(spec, planned.durability);
                // Nobody knows yet how much it will write.
                let most = workload.planned_cell_bytes(&Cell { pacing: Pacing::Max, ..*planned });
                self.run.make_room(most)?;
                self.settle();
                let probed = self.drive_probe(&spec);
                self.delete_kafka_topic(&spec.topic);
                match probed {
                    Ok(outcome) => Ok(Some(outcome)),
                    Err(RunError::Driver(DriverError::Stopped)) => Ok(None),
                    Err(error) => Err(error),
                }
            })?;
            let Some(found) = found else { return Ok(false) };
            if found.rate_per_s.is_none() {
                let words = format!("{name}: no rate was sustained: its shares are not run");
                self.run.progress.note(&words);
            }
            self.run.book.add_saturation(planned, found);
        }
        let resolved = self.run.book.resolved(planned);
        let failure = match resolved.pacing.rate_per_s() {
            None => Some(saturation::NOT_FOUND.to_owned()),
            Some(_) => {
                let bytes = workload.planned_cell_bytes(&resolved);
                self.run.make_room(bytes).err().map(|error| error.to_string())
            }
        };
        let may_run = failure.is_none();
        if !may_run {
            self.run.book.failures[planned.index] = failure;
        }
        Ok(may_run)
    }

    /// What was written before must not be written during the next cell. If that fails, the cell
    /// shows it: its brokers write to the same file system.
    fn settle(&self) {
        match self.run.deployment.hosts() {
            Some(hosts) => drop(hosts.each::<()>(&HostRequest::WriteBack)),
            None => self.run.book.devices.write_back(),
        }
    }

    /// `spec` as this system can be told it.
    pub(super) fn fit(&self, mut spec: CellSpec, durability: DurabilityMode) -> CellSpec {
        spec.access = self.system.access();
        if let System::External(external) = &self.system {
            spec.topic = external.topic(&spec.topic, &self.run.settings.run_id);
        }
        spec.topic_configs.retain(|(key, _)| self.system.knows(key));
        let cluster = self.system.seen();
        spec.topic_configs.extend(cluster.and_then(|it| it.durability_settings(durability)));
        spec
    }

    /// `None` if it was stopped before its load began.
    fn run_one(&mut self, planned: &Cell) -> Result<Option<Measured>, RunError> {
        let workload = &self.run.settings.workload;
        let repeat = self.repeat;
        let spec = self.begin_cell(planned)?;
        let name = described::cell_name(workload, planned);
        self.run.progress.cell_begins(&name, repeat);
        self.run.progress.watch_partitions(self.system.bootstrap(), &spec);
        self.settle();
        let storage = self.sample_storage(None);
        let sample =
            |deployment: &Deployment<'_>| deployment.data_dir().and_then(DeviceCounters::sample);
        let before = sample(&self.run.deployment);
        let used = self.system.seen().map(usage).unwrap_or_default();
        let access = self.system.access();
        let baseline = Baseline::take(&self.system, planned.cluster.shards);
        let exchanged = traffic(&access, self.system.bootstrap(), TRAFFIC_TIMEOUT);
        self.cpu = CpuUse::new(self.run.book.samples_threads, self.run.deployment.hosts());
        let bootstrap = self.system.bootstrap();
        let drift = DriftTracker::start(&access, bootstrap, TRAFFIC_TIMEOUT, &self.clock_history)
            .map_err(RunError::Thread)?;
        let spec = CellSpec { clocks: drift.clocks.clone(), ..spec };
        let judge = Judge::new(workload, planned);
        let spec = CellSpec { warmup: judge.warmup, duration: judge.window, ..spec };
        let (recording, samplers) = self.run.book.devices.record().map_err(RunError::Thread)?;
        self.watch = Some(Watch { judge, recording: recording.clone(), stalls: None });
        let (interference, flushers) = (self.run.watch_hosts()?, self.start_flushers()?);
        let driven = self.drive_cell(&spec, planned.group);
        let written_back = self.finish_write_back(flushers, planned);
        drop(samplers);
        let contamination = interference.finish();
        self.cpu.finish();
        let watch = self.watch.take();
        let Driven { mut outcome, load, events, failovers, group, readers } = match driven {
            Ok(driven) => driven,
            Err(RunError::Driver(DriverError::Stopped)) => return Ok(None),
            Err(error) => return Err(error),
        };
        if let (Some(at), Some(slices)) = (written_back, &mut self.run.slices) {
            let load_end = outcome.measured_from.plus(spec.duration.min(outcome.wall));
            slices.write_backs.push(at.since(load_end));
        }
        self.run.book.clocks.clone_from(&drift.first);
        let offsets = drift.finish();
        let exchanged = exchanged.zip(traffic(&access, self.system.bootstrap(), TRAFFIC_TIMEOUT));
        let zones = &workload.cluster.zones;
        let controllers = zones.of_controllers(workload.cluster.controllers);
        let unnamed = (zones.home(), controllers);
        let sent = sample(&self.run.deployment).zip(before).map(|(now, then)| now.since(&then));
        let needed = cell::flushes_needed(workload, planned, &outcome.counts);
        let surroundings = CellObservations {
            nodes: self.system.seen().map(|it| self.nodes(it, &used)).unwrap_or_default(),
            power_loss_doubt: recording.power_loss_doubt(workload, planned, needed),
            device: sent.map_or_else(|| "unknown".into(), |sent| sent.to_json()),
            contamination,
            events,
            failovers,
            check: None,
            group,
            links: links::seen(&offsets, &self.between),
            traffic: exchanged.map_or_else(Vec::new, |(then, now)| flows(&then, &now, unnamed)),
        };
        self.record_storage(planned, &storage, &mut outcome);
        if let Some(watch) = watch {
            watch.finish(repeat, &outcome, &mut self.run.book.machine[planned.index]);
        }
        let mut evidence =
            baseline.evidence(&self.system, &spec.topic, load, self.cpu.cpus("driver"));
        evidence.placement = evidence.placement.or_else(|| self.remote_placement(planned));
        self.run.book.evidence[planned.index].push(evidence);
        self.run.book.readers[planned.index].push(readers);
        let history = outcome.history.clone();
        let mut measured = cell::measured(repeat, spec.duration, outcome, surroundings);
        if measured.cut_short.is_some() && self.method().cutoff.is_some() {
            slices::end_early(&mut measured, planned, self.run.is_stopped());
        }
        if let (Some(history), Some(cluster)) = (history, self.system.audited()) {
            self.run.progress.note(&format!("{name}: reading every replica back"));
            let promise = audit::promise(workload, planned);
            let logs = Logs { cluster, hosts: self.run.deployment.hosts() };
            match audit::audit(logs, &spec, &history, promise) {
                Ok((verdict, expired)) => {
                    measured.check.insert(cell::check(promise, verdict)).expired = expired;
                }
                Err(error) => measured.cut_short = Some(with_sources(&error)),
            }
        }
        let p50 = measured.acknowledged.percentile_ns(&PERCENTILES[0]).map(Duration::from_nanos);
        self.run.progress.cell_is_over(&name, repeat, p50);
        self.delete_kafka_topic(&spec.topic);
        Ok(Some(measured))
    }

    /// `None` if the nodes are local, or a host does not respond.
    fn remote_placement(&self, planned: &Cell) -> Option<PlacementEvidence> {
        let hosts = self.run.deployment.hosts()?;
        let request = HostRequest::Affinities { prefix: prefix(self.system.seen()?.folder()) };
        let each: Option<Vec<Affinities>> = hosts.each(&request).into_iter().collect();
        let names = Vec::from_iter(hosts.machines().iter().map(|it| it.host().address.to_string()));
        let each = Vec::from_iter(names.iter().map(String::as_str).zip(each?));
        remote_placement(&each, planned.cluster.shards, self.run.settings.workload.cluster.pin)
    }

    /// The processes now, with the CPU time since `before`, and how busy they were while the cell was
    /// measured.
    fn nodes(&self, cluster: &Cluster, before: &[(String, ProcessUse)]) -> Vec<schema::Node> {
        let node = |(name, used): (String, ProcessUse)| {
            let before = before.iter().find(|(known, _)| *known == name).map(|(_, before)| before);
            let mut process = used.to_json_since(before);
            self.cpu.add_to(&name, &mut process);
            schema::Node { process, name }
        };
        usage(cluster).into_iter().map(node).collect()
    }
}

/// Every node and this process, by name.
fn usage(cluster: &Cluster) -> Vec<(String, ProcessUse)> {
    let driver = ("driver".to_owned(), ProcessUse::of(std::process::id()));
    cluster.usage().into_iter().chain([driver]).collect()
}
