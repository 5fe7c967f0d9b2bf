//! A run that is advanced one repeat at a time, so that the repeats of several workloads can
//! be interleaved and their number can follow a time budget. Floors are not measured.

pub(crate) mod staircase;

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use crate::analysis::results::measured::Measured;
use crate::analysis::results::procedure::Procedure;
use crate::analysis::results::schema::RunResult;
use crate::config::cells::{Block, Cell};
use crate::config::workload::Workload;
use crate::harness::deployment::embedded::ClusterError;
use crate::harness::deployment::hosts::Hosts;
pub(crate) use crate::harness::deployment::kafka::Jars;
use crate::harness::machine::owned_folder::remove_tree;
use crate::harness::machine::samplers::interference::WriteMeter;
use crate::harness::machine::{Environment, aftermath};
use crate::runtime::measure::clock::BothClocks;
use crate::runtime::measure::warning::Warning;

use super::deploy::deployment::Deployment;
use super::deploy::remote::{self, SharedHosts};
use super::load::Run;
pub(crate) use super::load::overload::Overload;
#[cfg(test)]
pub(crate) use super::load::overload::Reading;
use super::load::resting::CoolDownBudget;
use super::load::slices::Slices;
pub(crate) use super::load::slices::{Cutoff, Method};
use super::observe::floors::RunFloors;
use super::observe::machine::MachineUse;
use super::plan::subject::{LaunchOptions, RunFolder, Subject, UnfitError};
use super::plan::{engines, open_files};
use super::progress::Progress;
use super::reason::with_sources;
use super::result::{Measurements, Origin};
use super::run::{RunError, Settings, run_block};

/// The operations with which `crate::studies::shared` advances a run one repeat at a time. The survey's
/// tests implement this trait with a simulation.
pub(crate) trait Repeats {
    /// Measures one more repeat of every cell. Call it on the main thread, and not again after a
    /// stop or an error.
    ///
    /// A repeat that `stop` interrupts is discarded, unless the check for lost records has found a
    /// violation or `Method::keeps_partial` is set. `say` is called with a message about each long
    /// wait.
    fn repeat(&mut self, stop: &AtomicBool, say: &dyn Fn(&str)) -> Result<(), RunError>;

    /// Allows the next repeat to wait for disk stalls to end (a cool-down) before each cell, for
    /// `_time` on average. The time is used only if the disk is still stalling.
    fn allow_cool_down(&mut self, _time: Duration) {}

    /// Discards the measurements and switches to `workload` and `method`, while keeping the running
    /// clusters.
    fn renew(&mut self, workload: Workload, method: Method);

    /// Stops the clusters that were kept running between repeats. The next repeat starts new ones.
    fn stop_clusters(&mut self);

    /// Returns a description of the first unexpected exit of a node, if there was one.
    fn death(&self) -> Option<&str>;

    /// Returns each cell with its repeats so far.
    fn cells(&self) -> Vec<(Cell, &[Measured])>;

    /// Returns the time from the end of the load until its data was on disk, for each page-cache
    /// cell that was measured in one long run.
    fn write_backs(&self) -> &[Duration];

    /// Returns the bytes that all replicas together wrote during Kafka's warm-up.
    fn warm_up_bytes(&self) -> f64;

    /// Returns the session's folder in each data directory. Their contents may be deleted while no
    /// cluster is running.
    fn folders(&self) -> Vec<PathBuf>;

    /// Stops the clusters, unless `Method::stays_warm` is set, and returns the result so far.
    /// Returns `None` if nothing was measured.
    fn result(&mut self) -> Option<RunResult>;
}

/// A run that is advanced one repeat at a time. Dropping it removes its data from this machine.
pub(crate) struct Session {
    /// The state that lasts across repeats, including the running clusters. This field comes first,
    /// so that the clusters are dropped before their folders are removed.
    slices: Slices,
    settings: Settings,
    launch: LaunchOptions,
    hosts: Option<Hosts>,
    folder: RunFolder,
    environment: Environment,
    measurements: Measurements,
    started: (SystemTime, Instant),
    clocks: BothClocks,
    repeats: usize,
}

impl Session {
    /// Checks that `workload` can run here or on `hosts`, without starting anything. Free space is
    /// not checked, because the caller manages it by deleting its sessions' data.
    pub(crate) fn check(
        workload: &Workload,
        launch: &LaunchOptions,
        hosts: Option<&SharedHosts>,
    ) -> Result<(), RunError> {
        let Some(SharedHosts { file, hosts, .. }) = hosts else {
            return Ok(launch.check_support(workload)?);
        };
        LaunchOptions { hosts: Some(file.clone()), ..launch.clone() }.check(workload)?;
        open_files::check(workload, Some(hosts)).map_err(UnfitError::from)?;
        hosts.reserve(&workload.cluster, &AtomicBool::new(false))?;
        Ok(())
    }

    pub(crate) fn open(
        mut workload: Workload,
        launch: LaunchOptions,
        method: Method,
        hosts: Option<&SharedHosts>,
    ) -> Result<Session, RunError> {
        if let Some(hosts) = hosts {
            workload.cluster.zones = hosts.file.zones();
        }
        engines::resolve(&mut workload, hosts.map(|shared| &shared.hosts), None);
        let run_id = uuid::Uuid::new_v4().to_string();
        let directory = &launch.data_dir;
        let folder = RunFolder::create(directory, &run_id)
            .map_err(|source| RunError::DataDirectory { directory: directory.clone(), source })?;
        Session::check(&workload, &launch, hosts)?;
        let mut measurements = Measurements::new(&workload);
        let procedure =
            if method.cutoff.is_some() { Procedure::UnbrokenRun } else { Procedure::StandingTopic };
        measurements.procedure = method.warms_topics.then_some(procedure);
        measurements.samples_threads = method.samples_threads;
        let skipped = workload.cells().into_iter().filter(|cell| !method.measures(cell));
        measurements.skipped_cells = skipped.map(|cell| cell.index).collect();
        let settings = Settings { workload, subject: Subject::Embedded(launch.clone()), run_id };
        Ok(Session {
            slices: Slices { method, ..Slices::default() },
            environment: Environment::capture(directory),
            settings,
            launch,
            hosts: hosts.map(|shared| shared.hosts.clone()),
            folder,
            measurements,
            started: (SystemTime::now(), Instant::now()),
            clocks: BothClocks::read(),
            repeats: 0,
        })
    }

    fn has_wrong_data(&self) -> bool {
        let is_wrong =
            |measured: &Measured| measured.check.iter().any(|check| !check.violations.is_empty());
        self.measurements.repeats.iter().flatten().any(is_wrong)
    }

    /// Discards the measurements of the current repeat. `machine` is the cells' machine usage from
    /// before that repeat, which is restored.
    fn discard(&mut self, machine: Vec<MachineUse>) {
        let (measurements, repeat) = (&mut self.measurements, self.repeats);
        measurements
            .repeats
            .iter_mut()
            .for_each(|cell| cell.retain(|measured| measured.repeat < repeat));
        measurements.storage.iter_mut().for_each(|cell| cell.truncate(repeat));
        measurements.evidence.iter_mut().for_each(|cell| cell.truncate(repeat));
        measurements.readers.iter_mut().for_each(|cell| cell.truncate(repeat));
        measurements.machine = machine;
    }

    fn run_blocks(&mut self, stop: &AtomicBool, say: &dyn Fn(&str)) -> Result<(), RunError> {
        if self.slices.method.write_bytes_max.is_some() && self.hosts.is_none() {
            let directories = self.launch.data_dirs(&self.settings.workload);
            self.slices.meter.get_or_insert_with(|| WriteMeter::start(&directories));
        }
        self.settings.workload.load.repeats = self.repeats + 1;
        let Some(mut round) = self.settings.workload.rounds().pop() else { return Ok(()) };
        for block in &mut round.blocks {
            block.cells.retain(|cell| self.slices.method.measures(cell));
        }
        self.run(&round.blocks, stop, say)
    }

    /// Runs one repeat of `blocks`. If the connection to a host is lost, the repeat is measured
    /// once more on new clusters.
    fn run(
        &mut self,
        blocks: &[Block],
        stop: &AtomicBool,
        say: &dyn Fn(&str),
    ) -> Result<(), RunError> {
        let (machine, write_backs) =
            (self.measurements.machine.clone(), self.slices.write_backs.len());
        match self.attempt(blocks, stop, say) {
            Err(error) if error.is_connection_lost() && !self.has_wrong_data() => {
                self.discard(machine);
                self.slices.write_backs.truncate(write_backs);
                self.start_over(&error);
                self.attempt(blocks, stop, say)
            }
            outcome => outcome,
        }
    }

    /// Removes the clusters after the lost connection `error`, so that new ones can be started.
    fn start_over(&mut self, error: &RunError) {
        let warning = Warning::background(format!("a repeat was measured again: {error}"));
        self.measurements.warnings.push(warning);
        self.stop_clusters();
        // The new clusters reuse these folder names, and fail to start if old data remains.
        for cluster in fs::read_dir(self.folder.path()).into_iter().flatten().flatten() {
            let _ = self.hosts.as_ref().map(|hosts| hosts.remove(&cluster.path()));
            let _ = remove_tree(cluster.path());
        }
    }

    fn attempt(
        &mut self,
        blocks: &[Block],
        stop: &AtomicBool,
        say: &dyn Fn(&str),
    ) -> Result<(), RunError> {
        let repeat = self.repeats;
        let outcome = self.with_run(stop, say, |run| {
            if repeat == 0 {
                super::observe::devices::attach(run)?;
            }
            for (index, block) in blocks.iter().enumerate() {
                if !run.is_stopped() {
                    run_block(run, block, index, repeat)?;
                }
            }
            Ok(())
        });
        self.measurements.repeats.iter_mut().filter_map(|cell| cell.last_mut()).for_each(pack);
        outcome
    }

    fn with_run<T>(
        &mut self,
        stop: &AtomicBool,
        say: &dyn Fn(&str),
        act: impl FnOnce(&mut Run<'_>) -> T,
    ) -> T {
        let mut progress = Progress::new(crossbeam::channel::unbounded().0, false);
        let deployment = Deployment::Managed {
            launch: &self.launch,
            folder: self.folder.path(),
            hosts: self.hosts.as_ref(),
        };
        let run = Run::new(&self.settings, deployment, stop, &mut progress, &mut self.measurements);
        act(&mut Run { slices: Some(&mut self.slices), say, ..run })
    }
}

impl Repeats for Session {
    fn repeat(&mut self, stop: &AtomicBool, say: &dyn Fn(&str)) -> Result<(), RunError> {
        let repeat = self.repeats;
        let machine = self.measurements.machine.clone();
        let outcome = self.run_blocks(stop, say);
        if let Err(RunError::Cluster(ClusterError::Child(error))) = &outcome {
            self.measurements.note_death(error);
        }
        let is_kept = self.has_wrong_data() || self.slices.method.keeps_partial;
        if stop.load(Ordering::Relaxed) && !is_kept {
            self.discard(machine);
            return Ok(());
        }
        self.repeats += 1;
        if let Err(error) = &outcome {
            let cells = self.measurements.repeats.iter().zip(&mut self.measurements.failures);
            for (_, failure) in cells.filter(|(done, _)| done.len() <= repeat) {
                *failure = Some(with_sources(error));
            }
        }
        outcome
    }

    fn allow_cool_down(&mut self, time: Duration) {
        self.slices.rests = CoolDownBudget::new(time, self.settings.workload.cells().len() as u32);
    }

    fn renew(&mut self, mut workload: Workload, method: Method) {
        engines::resolve(&mut workload, self.hosts.as_ref(), None);
        let earlier = std::mem::replace(&mut self.measurements, Measurements::new(&workload));
        // Keep the previous workload's warnings, because one that says Kafka's warm-up ended too
        // early also applies to every later load on the same clusters.
        (self.measurements.procedure, self.measurements.warnings) =
            (earlier.procedure, earlier.warnings);
        let standing = std::mem::take(&mut self.slices.standing);
        self.slices = Slices { method, standing, ..Slices::default() };
        (self.settings.workload, self.repeats) = (workload, 0);
        self.started = (SystemTime::now(), Instant::now());
    }

    fn stop_clusters(&mut self) {
        let standing = std::mem::take(&mut self.slices.standing);
        let settings = &self.settings.workload.cluster;
        let memory_bytes =
            standing.len() * settings.brokers * settings.shards * settings.memory_bytes_max;
        self.with_run(&AtomicBool::new(false), &|_| {}, |run| {
            standing.into_iter().for_each(|cluster| run.stop_cluster(cluster));
        });
        aftermath::note(memory_bytes as u64);
    }

    fn death(&self) -> Option<&str> {
        self.measurements.death.as_deref()
    }

    fn cells(&self) -> Vec<(Cell, &[Measured])> {
        self.settings
            .workload
            .cells()
            .into_iter()
            .zip(self.measurements.repeats.iter().map(Vec::as_slice))
            .collect()
    }

    fn write_backs(&self) -> &[Duration] {
        &self.slices.write_backs
    }

    fn warm_up_bytes(&self) -> f64 {
        self.slices.warm_up_bytes
    }

    fn folders(&self) -> Vec<PathBuf> {
        let name = self.folder.path().file_name().unwrap_or_default();
        let others = self.settings.workload.cluster.more_data_dirs.iter();
        others.chain([&self.launch.data_dir]).map(|directory| directory.join(name)).collect()
    }

    fn result(&mut self) -> Option<RunResult> {
        if !self.slices.method.stays_warm {
            self.stop_clusters();
        }
        if self.measurements.is_empty() {
            return None;
        }
        self.settings.workload.load.repeats = self.repeats;
        let workload = &self.settings.workload;
        let nodes = workload.cluster.controllers + workload.cluster.brokers;
        let origin = Origin {
            workload,
            run_id: &self.settings.run_id,
            processes: if self.hosts.is_some() { 1 } else { nodes + 1 },
            started: self.started,
            clocks: self.clocks,
        };
        let mut result =
            self.measurements.result(&origin, &self.environment, &RunFloors::default(), false);
        if let Some(hosts) = &self.hosts {
            remote::describe(&mut result, hosts, &self.environment, &workload.cluster);
        }
        Some(result)
    }
}

/// Compacts a repeat's histograms to save memory, since a session keeps hundreds of repeats with
/// about twenty histograms each.
fn pack(measured: &mut Measured) {
    measured.stages.pack();
    measured.acknowledged.pack();
    measured.committed.pack();
    measured.consumed.pack();
    measured.acknowledged_service.pack();
    measured.schedule_lag.pack();
    measured.failed.pack();
}
