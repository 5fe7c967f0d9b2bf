//! Selects the system under test and checks that the workload can run on it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cluster::object_storage::StoreError;
use crate::config::difference::Refusal;
use crate::config::hosts::HostFile;
use crate::config::workload::{Fault, Workload};
use crate::harness::deployment::external::External;
use crate::harness::deployment::kafka::Jars;
use crate::harness::machine::owned_folder::OwnedFolder;
use crate::harness::machine::{
    DirectIoUnavailable, LimitFacts, NotEnoughSpace, UringUnavailable, direct_io,
    require_locked_memory, uring_available,
};
use crate::kafka::types::{BrokerId, Engine, SystemKind};
use crate::load::client::access::Access;
use crate::load::client::blocking::ClientError;
use crate::load::client::run_topics::RunTopics;
use crate::runtime::engine::uring;
use crate::runtime::measure::warning::Warning;

use super::open_files::{self, TooFewFiles};
use super::{cell, differences};

/// The system under test.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a run has only one")]
pub enum Subject {
    /// Clusters that the run starts itself, one for each block (a group of cells with the same
    /// cluster settings).
    Embedded(LaunchOptions),
    /// An existing cluster, which `ackmark drive` has probed and watches.
    External(Box<External>),
}

/// Where and how nodes are started.
#[derive(Clone, Debug)]
pub struct LaunchOptions {
    /// The directory for the brokers' data. The run creates a folder in it, and removes that folder
    /// afterwards.
    pub data_dir: PathBuf,
    /// The `ackmark` executable that runs each node.
    pub executable: PathBuf,
    /// Whether to measure the machine's latency floors before and after the cells.
    pub floors: bool,
    /// The run's own metrics address, if any. The nodes then serve their metrics on the ports that
    /// follow its port.
    pub metrics: Option<SocketAddr>,
    /// The jars of Apache Kafka, for workloads that start it.
    pub kafka: Option<Jars>,
    /// The remote hosts on which the nodes run, or `None` for this machine.
    pub hosts: Option<HostFile>,
}

/// The reason why a workload cannot run on the system under test.
#[derive(Debug, thiserror::Error)]
pub enum UnfitError {
    /// The run would not do what the workload asks for.
    #[error(transparent)]
    Differs(#[from] Refusal),
    /// The data directory is too small.
    #[error(transparent)]
    Space(#[from] NotEnoughSpace),
    /// The limit on open files is too low.
    #[error(transparent)]
    Files(#[from] TooFewFiles),
    /// The data directory does not support O_DIRECT.
    #[error("durability {mode} was requested, but {source}")]
    Direct {
        /// The first durability mode that needs O_DIRECT.
        mode: &'static str,
        /// Why O_DIRECT is unavailable.
        source: DirectIoUnavailable,
    },
    /// The configured object store is not usable.
    #[error("cluster.buckets: {0}")]
    Buckets(#[from] StoreError),
    /// The workload names an engine that needs io_uring, which is unavailable, or the rings do not
    /// fit into locked memory.
    #[error(transparent)]
    Uring(#[from] UringUnavailable),
    /// The workload's matrix lists several values for a setting that cannot be changed in a running
    /// external cluster.
    #[error(
        "matrix.{key} lists {count} values: must list the one that the brokers at {bootstrap} run \
         with"
    )]
    SeveralClusters {
        /// The factor, such as `engine`.
        key: &'static str,
        /// The number of values listed.
        count: usize,
        /// The cluster's bootstrap address.
        bootstrap: String,
    },
    /// The workload's matrix lists several values for a topic setting that the cluster does not
    /// support.
    #[error(
        "matrix.{key} lists {count} values: must list one, because the cluster at {bootstrap} does \
         not know the topic setting {setting}"
    )]
    Untold {
        /// The workload key of the factor, such as `hwm_gate`.
        key: &'static str,
        /// The number of values listed.
        count: usize,
        /// The unsupported topic setting.
        setting: &'static str,
        /// The cluster's bootstrap address.
        bootstrap: SocketAddr,
    },
    /// Consumer group experiments need a cluster that the run starts itself.
    #[error("group: the cluster at {bootstrap} was started elsewhere; groups need `ackmark run`")]
    Group {
        /// The cluster's bootstrap address.
        bootstrap: String,
    },
    /// The workload uses a feature that needs all nodes on one machine.
    #[error("{what}: not supported with --hosts, {why}")]
    Hosts {
        /// The workload key or the option that is not supported.
        what: &'static str,
        /// The reason, as a clause that continues the message.
        why: &'static str,
    },
    /// Faults need a cluster that the run starts itself.
    #[error("fault: the cluster at {bootstrap} was started elsewhere; faults need `ackmark run`")]
    Faults {
        /// The cluster's bootstrap address.
        bootstrap: String,
    },
}

impl LaunchOptions {
    /// Checks that `workload` can run in the data directory, before anything is started.
    ///
    /// # Errors
    /// [`UnfitError`], naming the directory and what is missing.
    pub(crate) fn check(&self, workload: &Workload) -> Result<(), UnfitError> {
        self.check_support(workload)?;
        // The space on remote hosts is checked later, once they are connected.
        if self.hosts.is_none() {
            super::space::require((self, None), workload, workload.planned_bytes())?;
        }
        Ok(())
    }

    /// Makes the checks of [`LaunchOptions::check`] other than for space.
    pub(crate) fn check_support(&self, workload: &Workload) -> Result<(), UnfitError> {
        if self.hosts.is_some() {
            // With remote hosts, do not check this machine for what the nodes need, such as
            // `O_DIRECT`. A remote node reports what it lacks when it starts.
            check_hosts(workload)?;
            if !uring::is_denied() {
                uring_available(1)?;
            }
            return Ok(());
        }
        open_files::check(workload, None)?;
        let names_rings = workload.names_engine && workload.matrix.engines != [Engine::Epoll];
        if names_rings || !uring::is_denied() {
            // Each producer thread may have a consumer thread beside it.
            uring_available(broker_rings(workload) + 2 * workload.load.threads)?;
        }
        if workload.matrix.engines.contains(&Engine::Glommio) {
            require_locked_memory(LimitFacts::capture().locked_memory)?;
        }
        if let Some(mode) = workload.matrix.durabilities.iter().find(|mode| mode.is_direct()) {
            let direct = |source| UnfitError::Direct { mode: mode.name(), source };
            for directory in self.data_dirs(workload).into_iter().take(workload.cluster.brokers) {
                direct_io(directory).map_err(direct)?;
            }
        }
        Ok(())
    }

    /// All local data directories, in order.
    pub(crate) fn data_dirs<'a>(&'a self, workload: &'a Workload) -> Vec<&'a Path> {
        let all = [&self.data_dir].into_iter().chain(&workload.cluster.more_data_dirs);
        all.map(PathBuf::as_path).collect()
    }
}

/// Checks that `workload` uses no feature that needs all nodes on this machine.
fn check_hosts(workload: &Workload) -> Result<(), UnfitError> {
    let matrix = &workload.matrix;
    let has_store = matrix.replications.iter().any(|replication| replication.has_store());
    let refused = [
        (
            matrix.systems.contains(&SystemKind::Kafka),
            "matrix.system = \"kafka\"",
            "which copies this program only",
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

/// Returns the number of io_uring instances that one cluster's brokers need: one per shard, or none
/// with only `epoll`. Glommio's needs are checked separately.
pub(crate) fn broker_rings(workload: &Workload) -> usize {
    if workload.matrix.engines == [Engine::Epoll] {
        return 0;
    }
    let shards = workload.matrix.shards.iter().max();
    workload.cluster.brokers * shards.copied().unwrap_or(1)
}

/// Checks that `workload` can run against an external cluster. `bootstrap` is used in messages.
///
/// # Errors
/// [`UnfitError::SeveralClusters`], [`UnfitError::Group`], [`UnfitError::Faults`].
pub fn check_external(workload: &Workload, bootstrap: &str) -> Result<(), UnfitError> {
    let matrix = &workload.matrix;
    let bootstrap = || bootstrap.to_owned();
    for (key, count) in [
        ("system", matrix.systems.len()),
        ("preset", matrix.presets.len()),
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

/// The options for a run's topics on an external cluster that do not come from the workload.
#[derive(Debug, Default)]
pub(crate) struct TopicWishes {
    /// The retention time of the topics, if one is to be set.
    pub(crate) expiry: Option<Duration>,
    /// Whether this is a dry run. No topic is created then, so the topic must be validated at its
    /// full size to show that the cluster accepts it.
    pub(crate) is_dry_run: bool,
    /// Whether to set `cleanup.policy=delete`, since the cluster's default may be compaction.
    pub(crate) avoids_compaction: bool,
    /// The replica lists that are assigned round-robin to the topics' partitions.
    pub(crate) assignment: Vec<Vec<BrokerId>>,
    /// The topic settings that the user gave.
    pub(crate) settings: BTreeMap<String, String>,
}

/// Connects to the brokers of the cluster at `bootstrap`, and validates the workload's topic
/// settings there. `run_id` makes the name of the validated topic unique.
pub(crate) fn probe_external(
    bootstrap: (SocketAddr, &Access),
    workload: &Workload,
    run_id: &str,
    topics: &RunTopics,
    wishes: TopicWishes,
) -> Result<External, ClientError> {
    let cells = workload.cells();
    let first = cells.first();
    let settings = first.map(|cell| cell::topic_configs(workload, cell)).unwrap_or_default();
    let name = topics.validated_name(run_id);
    let mut external =
        External::ask(bootstrap, &name, &settings)?.with_topics(topics).requiring(wishes.settings);
    if let Some(cell) = first.filter(|_| !external.knows(cell::HWM_GATE)) {
        external = external.with_flushes(cell.durability);
        if wishes.avoids_compaction {
            external = external.without_compaction();
        }
    }
    if let Some(time) = wishes.expiry {
        external = external.with_expiry(time);
    }
    let partitions = first.map_or(1, |cell| cell.partitions as i32);
    let shape = (partitions, workload.cluster.replication_factor as i16);
    let one_for_each_list = partitions.min(wishes.assignment.len().max(1) as i32);
    let sample = if wishes.is_dry_run { partitions } else { one_for_each_list };
    external.with_brokers()?.within_policy(&name, shape, sample, &settings, wishes.assignment)
}

/// Checks that the cluster supports every topic setting for which the workload's matrix lists
/// several values, and those that the cells' labels promise. Also checks that the load generator
/// may open its connections.
///
/// # Errors
/// [`UnfitError::Untold`], [`UnfitError::Differs`], [`UnfitError::Files`].
pub(crate) fn check_factors(workload: &Workload, external: &External) -> Result<(), UnfitError> {
    let matrix = &workload.matrix;
    open_files::check_generator(workload, external.broker_addresses().len())?;
    let counts = [matrix.hwm_gates.len(), matrix.isr_waits.len(), matrix.isr_expands.len()];
    for ((key, setting), count) in differences::RULES.into_iter().zip(counts) {
        if count > 1 && !external.knows(setting) {
            let bootstrap = external.bootstrap();
            return Err(UnfitError::Untold { key, count, setting, bootstrap });
        }
    }
    Ok(workload.differences.with(differences::of_topics(workload, external)).admit()?)
}

/// The warnings that a result from an external cluster carries.
pub(crate) fn warnings(external: &External) -> Vec<Warning> {
    let bootstrap = external.bootstrap();
    let elsewhere = format!(
        "the cluster at {bootstrap} was started elsewhere: settings that a cell's `observed` \
         does not confirm are taken from the workload unchecked; the environment is the load \
         generator's"
    );
    let encrypted = external.access().tls.as_ref().map(|_| {
        format!("connections to {bootstrap} are encrypted (TLS), which is part of every latency")
    });
    let all = [elsewhere].into_iter().chain(encrypted).chain(left_out(external));
    all.map(Warning::background).collect()
}

/// A warning that lists the topic settings the cluster rejected, if any.
pub(crate) fn left_out(external: &External) -> Option<String> {
    let settings: Vec<String> =
        external.left_out().iter().map(|(key, value)| format!("{key} = {value}")).collect();
    let bootstrap = external.bootstrap();
    (!settings.is_empty() && external.given_topic().is_none()).then(|| {
        format!(
            "the cluster at {bootstrap} does not accept these topic settings, so they were left \
             out and its defaults apply: {}",
            settings.join(", ")
        )
    })
}

/// The run's own folder in the data directory, removed when the run is over.
pub struct RunFolder(OwnedFolder);

impl RunFolder {
    /// Creates the folder in `data_dir`.
    ///
    /// # Errors
    /// The I/O error if it cannot be created.
    pub fn create(data_dir: &Path, run_id: &str) -> std::io::Result<RunFolder> {
        RunFolder::at(data_dir.join(format!("ackmark-run-{run_id}")))
    }

    pub(crate) fn at(path: PathBuf) -> std::io::Result<RunFolder> {
        OwnedFolder::create(path).map(RunFolder)
    }

    /// The folder's path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for RunFolder {
    fn drop(&mut self) {
        self.0.release();
    }
}
