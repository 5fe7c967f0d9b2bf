//! Starts, reuses and stops the cluster of a block (the cells of a workload that share a cluster).

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::deployment::Deployment;
use crate::analysis::results::clocks::Link;
use crate::config::cells::Block;
use crate::config::workload::{Fault, GroupExperiment, Preset};
use crate::harness::deployment::System;
use crate::harness::deployment::child::Ending;
use crate::harness::deployment::embedded::{Cluster, Plan};
use crate::harness::deployment::hosts::{Hosts, prefix};
use crate::harness::deployment::layout::mirrored;
use crate::harness::deployment::monitor::agent::HostRequest;
use crate::harness::machine::aftermath;
use crate::harness::machine::filesystem::evict;
use crate::harness::machine::owned_folder::remove_tree;
use crate::harness::runner::load::{BlockRun, Run, slices};
use crate::harness::runner::observe::isr_events::IsrEvents;
use crate::harness::runner::observe::{hung_disks, links};
use crate::harness::runner::plan::subject::{LaunchOptions, UnfitError};
use crate::harness::runner::plan::{cell, open_files, space};
use crate::harness::runner::run::RunError;
use crate::kafka::types::SystemKind;
use crate::runtime::measure::clocks::ClockHistory;
use crate::runtime::measure::warning::Warning;

/// The extra space on a loop disk, in bytes, for file system metadata and for the segments that
/// recovery creates.
const LOOP_DISK_SPARE_BYTES: u64 = 256 << 20;
/// How long the run pauses after deleting files to make room. A virtual disk may stall twice, for
/// up to 0.3 s each, in the four seconds after a discard.
const PAUSE_AFTER_DELETION: Duration = Duration::from_secs(5);

/// A running cluster, with the block and the repeats that it has served.
pub(crate) struct RunningCluster {
    system: System,
    block: Block,
    repeats: RangeInclusive<usize>,
    folder: PathBuf,
    events_files: Vec<PathBuf>,
    /// The remote hosts, if any. This handle keeps the cluster's ports on them reserved.
    hosts: Option<Hosts>,
    clock_history: ClockHistory,
}

impl<'a> Run<'a> {
    /// Starts or reuses the cluster of `block`, calls `load`, and then stops or keeps the cluster.
    pub(crate) fn with_cluster(
        &mut self,
        block: &Block,
        index: usize,
        repeat: usize,
        load: impl FnOnce(&mut BlockRun<'_, '_>) -> Result<(), RunError>,
    ) -> Result<(), RunError> {
        let (launch, folder) = match self.deployment {
            Deployment::External(external) => {
                let system = System::External(external.clone());
                return load(&mut BlockRun::new(self, system, repeat, false));
            }
            Deployment::Managed { launch, folder, .. } => (launch, folder),
        };
        let name = format!("repeat-{repeat}-block-{index}");
        self.progress.note(&format!("starting a new cluster ({})", describe(block)));
        let plan = self.plan(launch, folder.join(name), block);
        // Ignore a lack of space here. It is reported later, before a load that needs the space.
        let _ = self.make_room(2 * self.settings.workload.planned_bytes());
        let (mut standing, is_warm) = match self.take_standing(block) {
            Some(standing) => (standing, true),
            None => self
                .start(&plan, block, repeat)
                .inspect_err(|_| self.retire(&plan, &plan.folder))?,
        };
        standing.repeats = *standing.repeats.start()..=repeat;
        // The top of a staircase takes over the cluster of its steps, whose cells are other ones.
        standing.block = block.clone();
        let _confined = standing.system.seen().map(Cluster::confine_load_generator).transpose()?;
        let (between, clock_history) = (self.between(&standing)?, standing.clock_history.clone());
        let mut cells = BlockRun {
            between,
            clock_history,
            ..BlockRun::new(self, standing.system, repeat, is_warm)
        };
        let outcome = load(&mut cells);
        standing.system = cells.system;
        let (folder, is_reused) = (standing.folder.clone(), self.is_reused(block, repeat));
        match (standing.system, &mut self.slices) {
            (system, Some(slices)) if outcome.is_ok() && slices.method.keeps_clusters => {
                slices.standing.push(RunningCluster { system, ..standing });
            }
            (System::Embedded(cluster), _) if outcome.is_ok() && is_reused => {
                self.rest.put(cluster);
                return Ok(());
            }
            (system, _) => self.stop_cluster(RunningCluster { system, ..standing }),
        }
        let is_deleted = self.slices.as_ref().is_some_and(|slices| slices.method.deletes_clusters);
        let is_kept = !self.abandons_logs(block.durability) && !is_deleted;
        if let Some(hosts) = plan.hosts {
            let prefix = prefix(&folder);
            hosts.each::<()>(&match outcome {
                Ok(()) if is_kept => HostRequest::DropCached { prefix },
                _ => HostRequest::Remove { prefix },
            });
        }
        if outcome.is_ok() && is_deleted {
            // If a deletion fails, the next load reports the lack of space.
            on_each_device(&plan, &folder).iter().for_each(|folder| _ = remove_tree(folder));
            aftermath::note(self.settings.workload.planned_bytes());
        }
        if outcome.is_ok() && is_kept {
            let folders = on_each_device(&plan, &folder);
            if self.slices.as_ref().is_some_and(|slices| slices.method.keeps_clusters) {
                // Drop the logs from the page cache without waiting for disk stalls afterwards. One
                // short repeat frees little memory, and the next repeat reuses that memory at once.
                folders.iter().for_each(|folder| _ = evict(folder));
            } else if !block.durability.is_direct() {
                aftermath::release_cache(&folders);
            }
        }
        self.retire(&plan, &folder);
        outcome
    }

    /// Marks a stopped cluster's files as deletable by [`Run::make_room`]. Does nothing in a
    /// `Session` (a run advanced one repeat at a time), which deletes its files itself.
    fn retire(&mut self, plan: &Plan<'_>, folder: &Path) {
        if self.slices.is_none() {
            self.stopped_folders.extend(on_each_device(plan, folder));
        }
    }

    /// Returns the round-trip times between a cluster's remote hosts. A `Session` measures them
    /// once and reuses them. The list is empty for a local cluster.
    fn between(&mut self, cluster: &RunningCluster) -> Result<Vec<Link>, RunError> {
        let Some(hosts) = &cluster.hosts else { return Ok(Vec::new()) };
        if let Some(known) = self.slices.as_ref().and_then(|slices| slices.between.clone()) {
            return Ok(known);
        }
        let brokers = self.settings.workload.cluster.brokers;
        let measured = links::between(hosts, cluster.system.bootstrap(), brokers)?;
        if let Some(slices) = &mut self.slices {
            slices.between = Some(measured.clone());
        }
        Ok(measured)
    }

    fn take_standing(&mut self, block: &Block) -> Option<RunningCluster> {
        let standing = &mut self.slices.as_mut()?.standing;
        let is_it = |running: &RunningCluster| {
            running.block.cells.iter().any(|cell| cell.index == block.cells[0].index)
        };
        Some(standing.swap_remove(standing.iter().position(is_it)?))
    }

    /// Starts a cluster, or resumes the paused Kafka cluster of the previous round. Also returns
    /// whether it was resumed, and so is already warm.
    fn start(
        &mut self,
        plan: &Plan<'_>,
        block: &Block,
        repeat: usize,
    ) -> Result<(RunningCluster, bool), RunError> {
        let hosts = plan.hosts.map(|hosts| hosts.reserve(plan.settings, self.stop)).transpose()?;
        let plan = &Plan { hosts: hosts.as_ref(), ..plan.clone() };
        let rested = match block.system {
            SystemKind::Ackmark => None,
            SystemKind::Kafka => self.rest.take()?,
        };
        let is_warm = rested.is_some();
        let load = &self.settings.workload.load;
        let drains = if load.backlog_bytes > 0 { load.backlog_subscriptions } else { 0 };
        // Each load generator thread is given two cores, for its producer and its consumer. Every
        // two additional consumers therefore count as one more thread.
        let driver_threads =
            load.threads + (load.subscriptions.saturating_sub(1) + drains).div_ceil(2);
        let cluster = rested.map_or_else(|| Cluster::start(plan, driver_threads), Ok)?;
        if block.system == SystemKind::Kafka {
            self.measurements.kafka_version = plan.kafka.map(|jars| jars.version().to_owned());
            let brokers = cluster.brokers().iter();
            self.deleted_logs.data_dirs =
                brokers.map(|broker| cluster.data_dir(broker.id)).collect();
        }
        let standing = RunningCluster {
            folder: cluster.folder().to_owned(),
            system: System::Embedded(cluster),
            block: block.clone(),
            repeats: repeat..=repeat,
            events_files: Cluster::events_files(plan),
            hosts: hosts.clone(),
            clock_history: ClockHistory::default(),
        };
        Ok((standing, is_warm))
    }

    /// Stops a cluster and adds its ISR events to the measurements.
    pub(crate) fn stop_cluster(&mut self, mut running: RunningCluster) {
        if let Err(error) = running.system.check_running() {
            self.measurements.note_death(&error);
        }
        if self.abandons_logs(running.block.durability)
            && let Some(cluster) = running.system.seen_mut()
        {
            cluster.kill_brokers();
        }
        let unclean_exits = running.system.stop();
        let mut complaints: Vec<String> = unclean_exits.iter().map(ToString::to_string).collect();
        // A node may also be killed from outside while it stops. Ignore that in a workload with
        // faults, which may have killed it on purpose.
        if self.settings.workload.faults.is_empty() && self.measurements.death.is_none() {
            let killed =
                unclean_exits.iter().find(|exit| exit.ending() == Some(Ending::KilledFromOutside));
            self.measurements.death = killed.map(ToString::to_string);
        }
        if let Some(hosts) = &running.hosts {
            complaints.extend(
                hosts.fetch_events(&running.folder, self.settings.workload.cluster.brokers),
            );
        }
        let hung_disk = match running.block.system {
            SystemKind::Ackmark => hung_disks::in_logs(&running.folder),
            SystemKind::Kafka => None,
        };
        let files = running.events_files.iter().map(PathBuf::as_path);
        let mut events = IsrEvents::read(files, &self.measurements.clocks, &running.clock_history);
        complaints.append(&mut events.complaints);
        for cell in &running.block.cells {
            let mut of_standing_topic = events.take(&slices::standing_topic(cell));
            for repeat in running.repeats.clone() {
                self.measurements.add_events(
                    cell,
                    repeat,
                    &mut events.take(&cell::topic(cell, repeat)),
                );
                self.measurements.add_events(cell, repeat, &mut of_standing_topic);
            }
        }
        let what = describe(&running.block);
        let warnings = complaints.into_iter().map(Warning::background).chain(hung_disk);
        self.measurements.warnings.extend(warnings.map(|warning| warning.about(&what)));
    }

    /// Ensures that `bytes` are free, deleting old files if necessary. Deleting can stall the disk
    /// during the next cell, so the files of stopped clusters and deleted topics stay until their
    /// space is needed or the run ends.
    pub(crate) fn make_room(&mut self, bytes: u64) -> Result<(), UnfitError> {
        let Deployment::Managed { launch, hosts, .. } = self.deployment else {
            return Ok(());
        };
        let workload = &self.settings.workload;
        // For a load at maximum throughput `bytes` is only a guess, so delete old files unless the
        // free space also covers the size of Kafka's deleted logs, which earlier loads wrote.
        let deleted_bytes = self.deleted_logs.bytes();
        if (deleted_bytes > 0 || !self.stopped_folders.is_empty())
            && space::require((launch, hosts), workload, bytes.max(deleted_bytes)).is_err()
        {
            self.deleted_logs.free();
            for folder in self.stopped_folders.drain(..) {
                // If a removal fails, the space check below reports it.
                let _ = hosts.map(|hosts| hosts.remove(&folder));
                let _ = remove_tree(folder);
            }
            self.measurements.devices.write_back();
            aftermath::note(bytes.max(deleted_bytes));
            thread::sleep(PAUSE_AFTER_DELETION);
        }
        Ok(space::require((launch, hosts), workload, bytes)?)
    }

    /// Returns whether the next repeat reuses the cluster of `block`. Only a Kafka cluster is
    /// reused, and only if the workload has no faults and does not vary `zone_rtt`.
    fn is_reused(&self, block: &Block, repeat: usize) -> bool {
        let workload = &self.settings.workload;
        let is_last = repeat + 1 == workload.load.repeats || self.is_stopped();
        let is_reusable = workload.faults.is_empty() && !workload.varies("zone_rtt");
        block.system == SystemKind::Kafka && is_reusable && !is_last
    }

    fn plan(&self, launch: &'a LaunchOptions, folder: PathBuf, block: &Block) -> Plan<'a> {
        let workload = &self.settings.workload;
        let loses_page_cache = workload.faults.iter().any(Fault::is_page_cache_loss);
        let loop_disk_bytes = workload.planned_bytes() + LOOP_DISK_SPARE_BYTES;
        Plan {
            executable: &launch.executable,
            folder,
            settings: &workload.cluster,
            preset: block.preset,
            engine: block.engine,
            durability: block.durability,
            variant: block.cluster,
            relayed: workload.faults.iter().any(Fault::is_of_network),
            fault_control: workload.faults.iter().any(|fault| fault.kind.is_ordered()),
            reconciles: workload.group.as_ref().is_some_and(GroupExperiment::reconciles),
            connections_max: open_files::raised_connections_max(
                workload,
                block,
                self.deployment.hosts(),
            ),
            loop_disk_bytes: loses_page_cache.then_some(loop_disk_bytes),
            metrics: launch.metrics,
            kafka: launch.kafka.as_ref().filter(|_| block.system == SystemKind::Kafka),
            hosts: self.deployment.hosts(),
        }
    }
}

/// Returns a cluster's `folder` and the corresponding folders in the other data directories.
fn on_each_device(plan: &Plan<'_>, folder: &Path) -> Vec<PathBuf> {
    let more = plan.settings.more_data_dirs.iter().map(|directory| mirrored(folder, directory));
    more.chain([folder.to_owned()]).collect()
}

fn describe(block: &Block) -> String {
    match block.system {
        SystemKind::Ackmark => {
            let engine = block.engine.name();
            match block.preset {
                Preset::Default => format!("{}, I/O engine {engine}", block.durability),
                preset => {
                    format!("{}, I/O engine {engine}, preset {}", block.durability, preset.name())
                }
            }
        }
        SystemKind::Kafka => "Apache Kafka".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use super::*;
    use crate::config::workload::Workload;
    use crate::harness::runner::plan::subject::Subject;
    use crate::harness::runner::progress::Progress;
    use crate::harness::runner::result::Measurements;
    use crate::harness::runner::run::Settings;

    #[test]
    fn the_files_of_a_failed_cluster_are_deleted_when_space_runs_out() {
        let data = tempfile::tempdir().unwrap();
        let workload = Workload::from_text(Path::new("w.toml"), "name = 'w'").unwrap();
        let block = workload.rounds().remove(0).blocks.remove(0);
        let launch = LaunchOptions {
            data_dir: data.path().into(),
            executable: "/bin/false".into(),
            floors: false,
            metrics: None,
            kafka: None,
            hosts: None,
        };
        let mut measurements = Measurements::new(&workload);
        let subject = Subject::Embedded(launch.clone());
        let settings = Settings { workload, subject, run_id: "run".into() };
        let deployment = Deployment::Managed { launch: &launch, folder: data.path(), hosts: None };
        let mut progress = Progress::new(crossbeam::channel::unbounded().0, false);
        let stop = AtomicBool::new(false);
        let mut run = Run::new(&settings, deployment, &stop, &mut progress, &mut measurements);

        run.with_cluster(&block, 0, 0, |_| Ok(())).unwrap_err();
        let folder = data.path().join("repeat-0-block-0");
        run.make_room(1).unwrap();
        assert!(folder.exists());
        run.make_room(1 << 56).unwrap_err();
        assert!(!folder.exists());
    }
}
