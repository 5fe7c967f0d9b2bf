//! The cluster of a block: started for it or kept from an earlier repeat, and stopped or kept.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, thread};

use super::{Cells, Run};
use crate::config::cells::Block;
use crate::config::workload::{Fault, GroupExperiment};
use crate::environment::{drop_cached, write_back};
use crate::measure::clocks::ClockHistory;
use crate::results::clocks::Link;
use crate::scenario::deployment::Deployment;
use crate::scenario::isr_events::IsrEvents;
use crate::scenario::run::RunError;
use crate::scenario::subject::{LaunchOptions, UnfitError};
use crate::scenario::{cell, links, space};
use crate::system::System;
use crate::system::embedded::{Cluster, Plan};
use crate::system::hosts::{Hosts, prefix};
use crate::system::layout::mirrored;
use crate::system::monitor::agent::HostRequest;
use crate::types::SystemKind;

/// What a loop disk holds beside the planned bytes: its file system's own, and recovery's segments.
const LOOP_DISK_SPARE_BYTES: u64 = 256 << 20;
/// A virtual disk may stall for up to 0.3 s, twice in the four seconds after a discard.
const REMOVAL_REST: Duration = Duration::from_secs(5);

/// A running cluster, and what it was used for.
pub(in crate::scenario) struct Standing {
    system: System,
    block: Block,
    repeats: RangeInclusive<usize>,
    folder: PathBuf,
    events_files: Vec<PathBuf>,
    /// Reserves its ports there.
    hosts: Option<Hosts>,
    clock_history: ClockHistory,
}

impl<'a> Run<'a> {
    /// Runs a block, the `index`th of round `repeat`.
    pub(in crate::scenario) fn block(
        &mut self,
        block: &Block,
        index: usize,
        repeat: usize,
    ) -> Result<(), RunError> {
        let (launch, folder) = match self.deployment {
            Deployment::External(external) => {
                let system = System::External(external.clone());
                return Cells::new(self, system, repeat, false).run(block).1;
            }
            Deployment::Managed { launch, folder, .. } => (launch, folder),
        };
        let name = format!("repeat-{repeat}-block-{index}");
        self.progress.note(&format!("starting {name} ({})", describe(block)));
        let plan = self.plan(launch, folder.join(name), block);
        // What there is not is told before each cell.
        let _ = self.make_room(2 * self.settings.workload.planned_bytes());
        let (mut standing, is_warm) = match self.take_standing(block) {
            Some(standing) => (standing, true),
            None => self.start(&plan, block, repeat)?,
        };
        standing.repeats = *standing.repeats.start()..=repeat;
        let _confined = standing.system.seen().map(Cluster::confine_driver).transpose()?;
        let (between, clock_history) = (self.between(&standing)?, standing.clock_history.clone());
        let cells =
            Cells { between, clock_history, ..Cells::new(self, standing.system, repeat, is_warm) };
        let outcome;
        (standing.system, outcome) = cells.run(block);
        let (folder, comes_again) = (standing.folder.clone(), self.comes_again(block, repeat));
        match (standing.system, &mut self.slices) {
            (system, Some(slices)) if outcome.is_ok() && slices.method.keeps_clusters => {
                slices.standing.push(Standing { system, ..standing });
            }
            (System::Embedded(cluster), _) if outcome.is_ok() && comes_again => {
                self.rest.put(cluster);
                return Ok(());
            }
            (system, _) => self.stop_cluster(Standing { system, ..standing }),
        }
        // The next block gets the same memory: pages never used before are slow in a virtual machine.
        if let Some(hosts) = plan.hosts {
            let prefix = prefix(&folder);
            hosts.each::<()>(&match outcome {
                Ok(()) => HostRequest::DropCached { prefix },
                Err(_) => HostRequest::Remove { prefix },
            });
        }
        if outcome.is_ok() {
            let more = plan.settings.more_data_dirs.iter().map(|it| mirrored(&folder, it));
            for folder in more.chain([folder.clone()]) {
                let _ = write_back(&folder).and_then(|()| drop_cached(&folder));
                if self.slices.is_none() {
                    self.over.push(folder);
                }
            }
        }
        outcome
    }

    /// The round trips between the hosts of a cluster.
    fn between(&mut self, cluster: &Standing) -> Result<Vec<Link>, RunError> {
        let Some(hosts) = &cluster.hosts else { return Ok(Vec::new()) };
        if let Some(known) = self.slices.as_ref().and_then(|it| it.between.clone()) {
            return Ok(known);
        }
        let brokers = self.settings.workload.cluster.brokers;
        let measured = links::between(hosts, cluster.system.bootstrap(), brokers)?;
        if let Some(slices) = &mut self.slices {
            slices.between = Some(measured.clone());
        }
        Ok(measured)
    }

    fn take_standing(&mut self, block: &Block) -> Option<Standing> {
        let standing = &mut self.slices.as_mut()?.standing;
        let is_it =
            |it: &Standing| it.block.cells.iter().any(|it| it.index == block.cells[0].index);
        Some(standing.swap_remove(standing.iter().position(is_it)?))
    }

    /// A new cluster, or Kafka's of the previous round; and whether it was loaded before.
    fn start(
        &mut self,
        plan: &Plan<'_>,
        block: &Block,
        repeat: usize,
    ) -> Result<(Standing, bool), RunError> {
        let hosts = plan.hosts.map(|it| it.reserve(plan.settings, self.stop)).transpose()?;
        let plan = &Plan { hosts: hosts.as_ref(), ..plan.clone() };
        let rested = match block.system {
            SystemKind::Ackmark => None,
            SystemKind::Kafka => self.rest.take()?,
        };
        let is_warm = rested.is_some();
        let load = &self.settings.workload.load;
        let drains = if load.backlog_bytes > 0 { load.backlog_subscriptions } else { 0 };
        // A driver thread counts as two cores: its producer's and its consumer's.
        let driver_threads =
            load.threads + (load.subscriptions.saturating_sub(1) + drains).div_ceil(2);
        let cluster = rested.map_or_else(|| Cluster::start_beside(plan, driver_threads), Ok)?;
        let standing = Standing {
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

    /// Stops it and adds its ISR events to the book.
    pub(in crate::scenario) fn stop_cluster(&mut self, it: Standing) {
        let mut complaints = it.system.stop();
        if let Some(hosts) = &it.hosts {
            complaints
                .extend(hosts.fetch_events(&it.folder, self.settings.workload.cluster.brokers));
        }
        let files = it.events_files.iter().map(PathBuf::as_path);
        let mut events = IsrEvents::read(files, &self.book.clocks, &it.clock_history);
        complaints.append(&mut events.complaints);
        for cell in &it.block.cells {
            let mut of_standing_topic = events.take(&super::slices::standing_topic(cell));
            for repeat in it.repeats.clone() {
                self.book.add_events(cell, repeat, &mut events.take(&cell::topic(cell, repeat)));
                self.book.add_events(cell, repeat, &mut of_standing_topic);
            }
        }
        let what = describe(&it.block);
        self.book
            .warnings
            .extend(complaints.iter().map(|complaint| format!("{what}: {complaint}")));
    }

    /// Makes room for `bytes`. The files of stopped clusters are deleted only if they are in the
    /// way, or with the run's folder: the disk would stall over them in the next cell.
    pub(super) fn make_room(&mut self, bytes: u64) -> Result<(), UnfitError> {
        let Deployment::Managed { launch, hosts, .. } = self.deployment else {
            return Ok(());
        };
        let workload = &self.settings.workload;
        if !self.over.is_empty() && space::require((launch, hosts), workload, bytes).is_err() {
            for folder in self.over.drain(..) {
                // What stays shows as missing space.
                let _ = hosts.map(|hosts| hosts.remove(&folder));
                let _ = fs::remove_dir_all(folder);
            }
            self.book.devices.write_back();
            thread::sleep(REMOVAL_REST);
        }
        Ok(space::require((launch, hosts), workload, bytes)?)
    }

    /// Whether the next round goes on with the cluster of `block`: Kafka's, if nothing broke it.
    fn comes_again(&self, block: &Block, repeat: usize) -> bool {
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
            engine: block.engine,
            durability: block.durability,
            variant: block.cluster,
            relayed: workload.faults.iter().any(Fault::is_of_network),
            fault_control: workload.faults.iter().any(|fault| fault.kind.is_ordered()),
            reconciles: workload.group.as_ref().is_some_and(GroupExperiment::reconciles),
            loop_disk_bytes: loses_page_cache.then_some(loop_disk_bytes),
            metrics: launch.metrics,
            kafka: launch.kafka.as_ref().filter(|_| block.system == SystemKind::Kafka),
            hosts: self.deployment.hosts(),
        }
    }
}

fn describe(block: &Block) -> String {
    match block.system {
        SystemKind::Ackmark => format!("{}, {}", block.durability, block.engine.name()),
        SystemKind::Kafka => "Apache Kafka".to_owned(),
    }
}
