//! What a run is about: nodes that it starts itself, or a cluster that is there already; and
//! whether the workload can run on it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::client::access::Access;
use crate::client::blocking::ClientError;
use crate::client::run_topics::RunTopics;
use crate::config::hosts::HostFile;
use crate::config::workload::{Fault, Workload};
use crate::environment::{
    DirectIoUnavailable, LimitFacts, NotEnoughSpace, UringUnavailable, direct_io,
    require_locked_memory, uring_available,
};
use crate::object_storage::StoreError;
use crate::system::external::External;
use crate::system::kafka::Jars;
use crate::types::{EngineKind, SystemKind};

use super::cell;

/// Which system.
#[derive(Clone, Debug)]
pub enum Subject {
    /// Nodes that are started for it, anew for each block.
    Embedded(LaunchOptions),
    /// The cluster at this address, which somebody else started, and how it is spoken to.
    External(SocketAddr, Access),
}

/// Where and how nodes are started.
#[derive(Clone, Debug)]
pub struct LaunchOptions {
    /// Holds the brokers' data; a folder is made in it and removed again.
    pub data_dir: PathBuf,
    /// This program, started again for each node.
    pub executable: PathBuf,
    /// Whether the least this machine allows is measured before and after.
    pub floors: bool,
    /// The nodes serve metrics on the ports that follow, if it is there.
    pub metrics: Option<SocketAddr>,
    /// Apache Kafka, for workloads that start it.
    pub kafka: Option<Jars>,
    /// Where nodes run, if not on this machine.
    pub hosts: Option<HostFile>,
}

/// Why a workload cannot run on its subject.
#[derive(Debug, thiserror::Error)]
pub enum UnfitError {
    /// The data directory is too small.
    #[error(transparent)]
    Space(#[from] NotEnoughSpace),
    /// A direct mode was asked for where there is none.
    #[error("durability {mode} is asked for, but {source}")]
    Direct {
        /// The first such mode.
        mode: &'static str,
        /// Why.
        source: DirectIoUnavailable,
    },
    /// There is no object store where one should be.
    #[error("cluster.buckets: {0}")]
    Buckets(#[from] StoreError),
    /// The driver needs io_uring.
    #[error(transparent)]
    Uring(#[from] UringUnavailable),
    /// The cluster was started in one way; the workload lists several.
    #[error(
        "matrix.{key} lists {count} values: must list the one that the brokers at {bootstrap} run \
         with"
    )]
    SeveralClusters {
        /// What the nodes were started with, such as `engine`.
        key: &'static str,
        /// How many.
        count: usize,
        /// The cluster.
        bootstrap: String,
    },
    /// The values of a factor cannot be told apart there.
    #[error(
        "matrix.{key} lists {count} values: must list one, because the cluster at {bootstrap} does \
         not know the topic setting {setting}"
    )]
    Untold {
        /// The factor.
        key: &'static str,
        /// How many.
        count: usize,
        /// The setting that would tell them.
        setting: &'static str,
        /// The cluster.
        bootstrap: SocketAddr,
    },
    /// A group's measures need brokers that this one started.
    #[error("group: the cluster at {bootstrap} was started elsewhere; groups need `ackmark run`")]
    Group {
        /// The cluster.
        bootstrap: String,
    },
    /// Something needs all nodes on one machine.
    #[error("{what}: cannot be had with --hosts, {why}")]
    Hosts {
        /// The workload's key, and its value.
        what: &'static str,
        /// The reason.
        why: &'static str,
    },
    /// Faults need processes that this one started.
    #[error("fault: the cluster at {bootstrap} was started elsewhere; faults need `ackmark run`")]
    Faults {
        /// The cluster.
        bootstrap: String,
    },
}

#[doc(hidden)]
pub use self::LaunchOptions as Premises;

impl LaunchOptions {
    /// Checks that `workload` can run in the data directory, before anything is started.
    ///
    /// # Errors
    /// [`UnfitError`], naming the directory and what is missing.
    pub(super) fn check(&self, workload: &Workload) -> Result<(), UnfitError> {
        if self.hosts.is_some() {
            // Space is checked once the hosts are connected; a node reports what else it lacks.
            check_hosts(workload)?;
            uring_available(1)?;
            return Ok(());
        }
        uring_available(rings(workload))?;
        if workload.matrix.engines.contains(&EngineKind::Glommio) {
            require_locked_memory(LimitFacts::capture().locked_memory)?;
        }
        if let Some(mode) = workload.matrix.durabilities.iter().find(|mode| mode.is_direct()) {
            let direct = |source| UnfitError::Direct { mode: mode.name(), source };
            for directory in self.data_dirs(workload).into_iter().take(workload.cluster.brokers) {
                direct_io(directory).map_err(direct)?;
            }
        }
        Ok(super::space::require((self, None), workload, workload.planned_bytes())?)
    }

    /// All local data directories, in order.
    pub(super) fn data_dirs<'a>(&'a self, workload: &'a Workload) -> Vec<&'a Path> {
        let all = [&self.data_dir].into_iter().chain(&workload.cluster.more_data_dirs);
        all.map(PathBuf::as_path).collect()
    }
}

/// Whether `workload` can run on several hosts.
fn check_hosts(workload: &Workload) -> Result<(), UnfitError> {
    let matrix = &workload.matrix;
    let has_store = matrix.replications.iter().any(|it| it.has_store());
    let refused = [
        (
            matrix.systems.contains(&SystemKind::Kafka),
            "matrix.system = \"kafka\"",
            "which copies this program only",
        ),
        (
            workload.cluster.journal_directory.is_some(),
            "cluster.journal_directory",
            "which keeps all files of a node in its host's data directory",
        ),
        (
            !workload.cluster.more_data_dirs.is_empty(),
            "a second --data",
            "whose file lists each host's directories: data = [\"/mnt/a\", \"/mnt/b\"]",
        ),
        (workload.has_distance(), "zone_rtt or controller_rtt", "whose network is real"),
        (workload.group.is_some(), "group", "whose members are measured by one clock"),
        (
            workload.faults.iter().any(Fault::is_of_network),
            "fault.kind of a link",
            "whose connections do not run through this machine",
        ),
        (
            workload.faults.iter().any(Fault::is_page_cache_loss),
            "fault.kind = \"page-cache-loss\"",
            "which would have to mount loop devices there",
        ),
        (
            has_store && workload.cluster.buckets.is_none(),
            "matrix.replication",
            "whose brokers share no folder: set cluster.buckets to an S3-compatible store",
        ),
    ];
    match refused.into_iter().find(|(is_asked, ..)| *is_asked) {
        Some((_, what, why)) => Err(UnfitError::Hosts { what, why }),
        None => Ok(()),
    }
}

/// Rings there are at once: one a shard (glommio's are told of by itself), and the driver's.
fn rings(workload: &Workload) -> usize {
    let shards = workload.matrix.shards.iter().max();
    workload.cluster.brokers * shards.copied().unwrap_or(1) + 1
}

/// Whether `workload` can be driven at all against a cluster that was started elsewhere, here
/// `bootstrap`.
///
/// # Errors
/// [`UnfitError::SeveralClusters`], [`UnfitError::Group`], [`UnfitError::Faults`].
pub fn check_external(workload: &Workload, bootstrap: &str) -> Result<(), UnfitError> {
    let matrix = &workload.matrix;
    let bootstrap = || bootstrap.to_owned();
    for (key, count) in [
        ("system", matrix.systems.len()),
        ("engine", matrix.engines.len()),
        ("durability", matrix.durabilities.len()),
        ("fetch_pipeline", matrix.fetch_pipelines.len()),
        ("serve_followers", matrix.serve_followers.len()),
        ("commit_pipeline_depth", matrix.commit_pipeline_depths.len()),
        ("commit_delay", matrix.commit_delays.len()),
        ("shards", matrix.shards.len()),
        ("idle", matrix.idles.len()),
        ("idle_partitions", matrix.idle_partitions.len()),
        ("log_layout", matrix.log_layouts.len()),
    ] {
        if count > 1 {
            return Err(UnfitError::SeveralClusters { key, count, bootstrap: bootstrap() });
        }
    }
    if workload.group.is_some() {
        return Err(UnfitError::Group { bootstrap: bootstrap() });
    }
    if workload.faults.is_empty() {
        return Ok(());
    }
    Err(UnfitError::Faults { bootstrap: bootstrap() })
}

/// Connects to the brokers of the cluster at `bootstrap`, and validates the workload's topic settings
/// there. `run_id` makes the names unique.
pub(super) fn ask(
    bootstrap: (SocketAddr, &Access),
    workload: &Workload,
    run_id: &str,
    topics: &RunTopics,
) -> Result<External, ClientError> {
    let cells = workload.cells();
    let first = cells.first();
    let settings = first.map(|cell| cell::topic_configs(workload, cell)).unwrap_or_default();
    let name = format!("{}asks-{run_id}", topics.prefix());
    let mut external = External::ask(bootstrap, &name, &settings)?.with_topics(topics);
    if let Some(cell) = first.filter(|_| !external.knows(cell::HWM_GATE)) {
        external = external.with_flushes(cell.durability);
    }
    let partitions = first.map_or(1, |cell| cell.partitions as i32);
    let shape = (partitions, workload.cluster.replication_factor as i16);
    external.with_brokers()?.within_policy(&name, shape, &settings)
}

/// Whether every factor that a topic's setting tells can be told.
///
/// # Errors
/// [`UnfitError::Untold`].
pub(super) fn check_factors(workload: &Workload, external: &External) -> Result<(), UnfitError> {
    let matrix = &workload.matrix;
    for (key, setting, count) in [
        ("hwm_gate", cell::HWM_GATE, matrix.hwm_gates.len()),
        ("isr_wait", cell::ISR_WAIT, matrix.isr_waits.len()),
        ("isr_expand", cell::ISR_EXPAND, matrix.isr_expands.len()),
    ] {
        if count > 1 && !external.knows(setting) {
            let bootstrap = external.bootstrap();
            return Err(UnfitError::Untold { key, count, setting, bootstrap });
        }
    }
    Ok(())
}

/// What a reader must know of a run on it.
pub(super) fn warnings(external: &External) -> Vec<String> {
    let bootstrap = external.bootstrap();
    let elsewhere = format!(
        "the cluster at {bootstrap} was started elsewhere: settings that a cell's `observed` \
         does not confirm are as this workload says, not as checked; the environment is the driver's"
    );
    let encrypted = external.access().tls.as_ref().map(|_| {
        format!("connections to {bootstrap} are encrypted (TLS), which is part of every latency")
    });
    [elsewhere].into_iter().chain(encrypted).chain(left_out(external)).collect()
}

/// Which settings it was not told, if any.
pub(super) fn left_out(external: &External) -> Option<String> {
    let settings: Vec<String> =
        external.left_out().iter().map(|(key, value)| format!("{key} = {value}")).collect();
    let bootstrap = external.bootstrap();
    (!settings.is_empty()).then(|| {
        format!(
            "the cluster at {bootstrap} does not accept these topic settings, so they were left \
             out and its defaults apply: {}",
            settings.join(", ")
        )
    })
}

/// The run's own folder in the data directory, removed when the run is over.
pub struct RunFolder(PathBuf);

impl RunFolder {
    /// Makes it in `data_dir`.
    ///
    /// # Errors
    /// The system's.
    pub fn create(data_dir: &Path, run_id: &str) -> std::io::Result<RunFolder> {
        RunFolder::at(data_dir.join(format!("ackmark-run-{run_id}")))
    }

    pub(super) fn at(path: PathBuf) -> std::io::Result<RunFolder> {
        std::fs::create_dir(&path).map(|()| RunFolder(path))
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for RunFolder {
    fn drop(&mut self) {
        // Its name says whose it is, if it cannot be removed.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
