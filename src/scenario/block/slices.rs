//! What a session adds to its cells: warm clusters, a watch on the host, and write-back.

use std::time::Duration;

use super::cluster::Standing;
use super::{Cells, Run};
use crate::config::cells::Block;
use crate::driver::error::DriverError;
use crate::driver::spec::CellSpec;
use crate::environment::flushers;
use crate::measure::threads::Periodic;
use crate::results::clocks::Link;
use crate::scenario::cell;
use crate::scenario::deployment::Deployment;
use crate::scenario::interference::Interference;
use crate::scenario::run::RunError;
use crate::system::hosts::prefix;
use crate::system::monitor::agent::HostRequest;

/// The load on a new cluster before its first slice.
const WARM_UP: Duration = Duration::from_millis(80);

/// How a session measures.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Method {
    /// Clusters keep running between repeats, each of which gets a new topic.
    pub(crate) keeps_clusters: bool,
    /// Records how busy the busiest thread of each process is.
    pub(crate) samples_threads: bool,
    /// Writes the brokers' files back all along, as the kernel would under a lasting load, and
    /// times the rest.
    pub(crate) writes_back: bool,
}

/// What a session keeps between its repeats.
#[derive(Default)]
pub(in crate::scenario) struct Slices {
    pub(in crate::scenario) method: Method,
    pub(in crate::scenario) standing: Vec<Standing>,
    /// From the end of each cell's load until its records were on disk.
    pub(in crate::scenario) write_backs: Vec<Duration>,
    /// The round trips between hosts, which a session measures once.
    pub(in crate::scenario) between: Option<Vec<Link>>,
}

impl<'a> Run<'a> {
    pub(super) fn watch_hosts(&self) -> Result<Interference<'a>, RunError> {
        let directories = match self.deployment {
            Deployment::Managed { launch, .. } => launch.data_dirs(&self.settings.workload),
            Deployment::External(_) => Vec::new(),
        };
        Interference::start(&directories, self.deployment.hosts(), self.slices.is_some())
            .map_err(RunError::Thread)
    }
}

impl Cells<'_, '_> {
    fn method(&self) -> Method {
        self.run.slices.as_ref().map(|it| it.method).unwrap_or_default()
    }

    /// Loads a new cluster once, so that its first slice is like the others.
    pub(super) fn warm_up(&mut self, block: &Block) -> Result<(), RunError> {
        if self.is_warm || !self.method().keeps_clusters {
            return Ok(());
        }
        let spec = cell::spec(&self.run.settings.workload, &block.cells[0], self.repeat)?;
        let topic = "warm-up".to_owned();
        let spec = CellSpec { topic, warmup: Duration::ZERO, duration: WARM_UP, ..spec };
        match self.drive(&self.fit(spec, block.durability)) {
            Ok(_) | Err(RunError::Driver(DriverError::Stopped)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Those on other hosts run until the next [`Cells::settle`].
    pub(super) fn start_flushers(&self) -> Result<Option<Periodic>, RunError> {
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
