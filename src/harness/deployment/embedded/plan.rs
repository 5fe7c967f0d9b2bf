//! A cluster's launch parameters and its nodes' addresses.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::ClusterError;
use crate::config::cells::ClusterVariant;
use crate::config::log_dirs;
use crate::config::workload::{Cluster as Settings, GroupExperiment, Preset, Workload};
use crate::harness::deployment::child::reserve_addresses;
use crate::harness::deployment::hosts::Hosts;
use crate::harness::deployment::kafka::Jars;
use crate::harness::deployment::layout;
use crate::harness::deployment::node_files::{BROKER_ADDRESS, CONTROLLER_ADDRESS};
use crate::kafka::types::{DurabilityMode, Engine};

/// A cluster's launch parameters.
#[derive(Clone, Debug)]
pub struct Plan<'a> {
    /// The path of the ackmark executable that the nodes run.
    pub executable: &'a Path,
    /// The cluster's folder, which must not exist yet and is created at the start.
    pub folder: PathBuf,
    /// The workload's cluster settings.
    pub settings: &'a Settings,
    /// The preset that is applied to `settings`.
    pub preset: Preset,
    /// The brokers' I/O engine.
    pub engine: Engine,
    /// Durability mode of the brokers.
    pub durability: DurabilityMode,
    /// The cluster settings that the workload's matrix can vary besides the system, the engine and
    /// the durability mode, such as the number of shards and the log layout.
    pub variant: ClusterVariant,
    /// Whether connections run through the harness's relay, so that links can be cut.
    pub relayed: bool,
    /// Whether brokers accept commands that make their disks fail.
    pub fault_control: bool,
    /// Whether brokers serve consumer groups that use the KIP-848 rebalance protocol.
    pub reconciles: bool,
    /// The brokers' limit on connections, if the load needs more than their default.
    pub connections_max: Option<usize>,
    /// The size of each broker's loop disk, in bytes, or `None` for no loop disks. A loop disk
    /// allows the loss of the page cache to be simulated.
    pub loop_disk_bytes: Option<u64>,
    /// The run's own metrics address, if any. The nodes then serve their metrics on the ports that
    /// follow its port.
    pub metrics: Option<SocketAddr>,
    /// If set, Kafka's nodes are started from these jars instead of ackmark's. They use the plan's
    /// folder and settings.
    pub kafka: Option<&'a Jars>,
    /// The remote hosts on which the nodes run, if any. The local folder then holds the nodes'
    /// logs.
    pub hosts: Option<&'a Hosts>,
}

impl<'a> Plan<'a> {
    /// Returns the plan for a workload's first cell, without fault injection or metrics.
    pub fn plain(workload: &'a Workload, executable: &'a Path, folder: PathBuf) -> Plan<'a> {
        let cell = workload.cells()[0];
        Plan {
            executable,
            folder,
            settings: &workload.cluster,
            preset: cell.preset,
            engine: cell.engine,
            durability: cell.durability,
            variant: cell.cluster,
            relayed: false,
            fault_control: false,
            reconciles: workload.group.as_ref().is_some_and(GroupExperiment::reconciles),
            connections_max: None,
            loop_disk_bytes: None,
            metrics: None,
            kafka: None,
            hosts: None,
        }
    }

    /// Returns the data directory of node `name` as it appears in the node's configuration: an
    /// absolute path, or one relative to the cluster's folder.
    pub(in crate::harness::deployment) fn data_dir(&self, name: &str) -> PathBuf {
        layout::data_dir(self.settings, &self.folder, name)
    }

    /// Creates the cluster's folder, and a corresponding folder in each additional data directory.
    /// Returns the brokers' data directories.
    pub(super) fn create_folders(&self) -> Result<Box<[PathBuf]>, ClusterError> {
        log_dirs::create_outside(&self.folder)
            .map_err(|source| ClusterError::Files { path: self.folder.clone(), source })?;
        for directory in &self.settings.more_data_dirs {
            let path = layout::mirrored(&self.folder, directory);
            log_dirs::create_all_outside(&path)
                .map_err(|source| ClusterError::Files { path, source })?;
        }
        Ok((1..=self.settings.brokers).map(|id| self.data_dir(&format!("broker-{id}"))).collect())
    }

    /// Chooses and returns the brokers' listen addresses.
    pub(in crate::harness::deployment) fn broker_listen_addresses(
        &self,
    ) -> io::Result<Vec<SocketAddr>> {
        let count = self.settings.brokers;
        match self.hosts {
            Some(hosts) => Ok(hosts.broker_listen_addresses(count)),
            None => reserve_addresses(BROKER_ADDRESS, count),
        }
    }

    /// Chooses and returns the controllers' listen addresses.
    pub(in crate::harness::deployment) fn controller_listen_addresses(
        &self,
    ) -> io::Result<Vec<SocketAddr>> {
        let count = self.settings.controllers;
        match self.hosts {
            Some(hosts) => Ok(hosts.controller_listen_addresses(count)),
            None => reserve_addresses(CONTROLLER_ADDRESS, count),
        }
    }

    /// Returns the metrics address of the node that listens at `seat`, if metrics are enabled.
    /// `number` is added to the run's metrics port: it is a broker's id, and the controllers'
    /// numbers follow the brokers'.
    pub fn metrics_of(&self, number: usize, seat: SocketAddr) -> Option<SocketAddr> {
        let run = self.metrics?;
        let port = u16::try_from(number).ok().and_then(|number| run.port().checked_add(number))?;
        // The run's metrics address belongs to this machine, so a remote node uses its own IP
        // address.
        let ip = if self.hosts.is_some() { seat.ip() } else { run.ip() };
        Some(SocketAddr::new(ip, port))
    }
}
