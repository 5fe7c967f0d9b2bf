//! A whole workload: floors, then block by block a system and its cells, then floors again. Whether
//! the system is started here or was there before makes no other path.
//!
//! What was measured is kept whatever happens later: an interrupt or a failed node makes cells
//! partial, never the run empty. Only what this run created is removed.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use crate::client::blocking::ClientError;
use crate::client::run_topics::RunTopics;
use crate::config::workload::Workload;
use crate::driver::error::DriverError;
use crate::driver::schedule::RateError;
use crate::environment::{Environment, FloorError};
use crate::measure::clock::BothClocks;
use crate::results::schema;
use crate::system::embedded::ClusterError;
use crate::system::hosts::{HostError, Hosts};

use super::block::Run;
use super::book::{Book, Origin};
use super::deployment::Deployment;
#[allow(deprecated, reason = "keeps a released path")]
pub use super::deprecated::preflight;
use super::devices;
use super::floors::RunFloors;
use super::identity;
use super::member_hosts::MemberHostError;
use super::objects::RunObjects;
use super::progress::Progress;
use super::reason::with_sources;
use super::remote;
use super::space;
use super::subject::{self, LaunchOptions, RunFolder, Subject, UnfitError};

/// What to run on what.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The experiment.
    pub workload: Workload,
    /// The system under test.
    pub subject: Subject,
    /// A random UUID.
    pub run_id: String,
}

/// Why nothing could be measured.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The data directory cannot be used.
    #[error("data directory {}: cannot create a folder in it", directory.display())]
    DataDirectory {
        /// Which.
        directory: PathBuf,
        /// The system's reason.
        #[source]
        source: std::io::Error,
    },
    /// The workload cannot run there.
    #[error(transparent)]
    Unfit(#[from] UnfitError),
    /// The cluster does not say what it knows.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The floors could not be measured.
    #[error(transparent)]
    Floor(#[from] FloorError),
    /// A host cannot be used.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The first cluster failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The first cell failed.
    #[error(transparent)]
    Driver(#[from] DriverError),
    /// Members of a consumer group cannot be started, or what they saw is lost.
    #[error(transparent)]
    Crew(#[from] MemberHostError),
    /// A rate cannot be kept.
    #[error(transparent)]
    Rate(#[from] RateError),
    /// Brokers do not get to know what was created beside the load.
    #[error("idle partitions: not every broker knew all of topic {topic} after {waited:?}")]
    Idle {
        /// The first such topic.
        topic: String,
        /// How long that was.
        waited: Duration,
    },
    /// The system gives no thread.
    #[error(transparent)]
    Thread(std::io::Error),
}

impl RunError {
    /// Whether a node ended only because the connection to its host did.
    pub(super) fn is_connection_lost(&self) -> bool {
        matches!(self, RunError::Cluster(ClusterError::Child(it)) if it.is_connection_lost())
    }
}

/// Runs the workload until it is over or `stop` is set.
///
/// Call it on the main thread: the kernel kills the nodes when the calling thread ends.
///
/// # Errors
/// [`RunError`] if not even one cell could be measured.
pub fn run(
    settings: &Settings,
    stop: &AtomicBool,
    progress: &mut Progress,
) -> Result<schema::RunResult, RunError> {
    run_with_topics(settings, &RunTopics::default(), stop, progress)
}

/// As [`run`]; `topics` names and records the topics created on an external cluster.
pub(crate) fn run_with_topics(
    settings: &Settings,
    topics: &RunTopics,
    stop: &AtomicBool,
    progress: &mut Progress,
) -> Result<schema::RunResult, RunError> {
    let hosts = connect(settings, stop, progress)?;
    let hosts = hosts.as_ref();
    let settings = &space::with_retention(settings, hosts, progress);
    let workload = &settings.workload;
    let origin = Origin {
        workload,
        run_id: &settings.run_id,
        processes: processes(settings),
        started: (SystemTime::now(), Instant::now()),
        clocks: BothClocks::read(),
    };
    let mut book = Book::new(workload);
    let mut cluster = None;
    let (environment, floors) = match &settings.subject {
        Subject::Embedded(launch) => {
            run_in_folder(settings, (launch, hosts), stop, progress, &mut book)?
        }
        Subject::External(bootstrap, access) => {
            subject::check_external(workload, &bootstrap.to_string())?;
            let external = subject::ask((*bootstrap, access), workload, &settings.run_id, topics)?;
            subject::check_factors(workload, &external)?;
            cluster = Some(identity::of(*bootstrap, access)?);
            subject::left_out(&external).iter().for_each(|words| progress.note(words));
            book.power_loss_doubt =
                Some("the cluster's flushes cannot be counted from here".to_owned());
            let environment = Environment::capture(Path::new("."));
            let deployment = Deployment::External(&external);
            let book = &mut book;
            run_rounds(&mut Run::new(settings, deployment, stop, progress, book))?;
            book.warnings.extend(subject::warnings(&external));
            (environment, RunFloors::default())
        }
    };
    let mut result = book.result(&origin, &environment, &floors, stop.load(Ordering::Relaxed));
    if let Some(cluster) = cluster {
        result.environment["cluster"] = cluster;
    }
    if let Some(hosts) = hosts {
        remote::describe(&mut result, hosts, &environment, &workload.cluster);
        result.warnings.extend(hosts.clear());
    }
    Ok(result)
}

/// The hosts of a run, if it has any, once their nodes are shown to reach each other.
fn connect(
    settings: &Settings,
    stop: &AtomicBool,
    progress: &Progress,
) -> Result<Option<Hosts>, RunError> {
    let Subject::Embedded(launch) = &settings.subject else { return Ok(None) };
    let Some(file) = &launch.hosts else { return Ok(None) };
    launch.check(&settings.workload)?;
    progress.note(&format!("copying this program to {} hosts", file.hosts.len()));
    let hosts = Hosts::prepare(file, &launch.executable, &settings.run_id)?;
    hosts.reserve(&settings.workload.cluster, stop)?;
    Ok(Some(hosts))
}

/// On this host: nodes, and this one too.
fn processes(settings: &Settings) -> usize {
    let cluster = &settings.workload.cluster;
    match &settings.subject {
        Subject::Embedded(launch) if launch.hosts.is_none() => {
            cluster.controllers + cluster.brokers + 1
        }
        Subject::Embedded(_) | Subject::External(..) => 1,
    }
}

fn run_in_folder(
    settings: &Settings,
    (launch, hosts): (&LaunchOptions, Option<&Hosts>),
    stop: &AtomicBool,
    progress: &mut Progress,
    book: &mut Book,
) -> Result<(Environment, RunFloors), RunError> {
    let workload = &settings.workload;
    let folder = RunFolder::create(&launch.data_dir, &settings.run_id)
        .map_err(|source| RunError::DataDirectory { directory: launch.data_dir.clone(), source })?;
    launch.check(workload)?;
    let _journals = space::journal_folder(settings)?;
    let objects = RunObjects::of(workload, folder.path()).map_err(UnfitError::from)?;
    let outcome = in_folder(settings, (launch, hosts), &folder, stop, progress, book);
    let mut leftovers = objects.map(|mut objects| objects.clear()).unwrap_or_default();
    if let Err(error) = std::fs::remove_dir_all(folder.path())
        && folder.path().exists()
    {
        leftovers.push(format!("clean-up failed, {} remains: {error}", folder.path().display()));
    }
    // Also without a result to carry them.
    leftovers.iter().for_each(|warning| progress.note(warning));
    book.warnings.extend(leftovers);
    outcome
}

fn in_folder(
    settings: &Settings,
    (launch, hosts): (&LaunchOptions, Option<&Hosts>),
    folder: &RunFolder,
    stop: &AtomicBool,
    progress: &mut Progress,
    book: &mut Book,
) -> Result<(Environment, RunFloors), RunError> {
    let workload = &settings.workload;
    let environment = Environment::capture(&launch.data_dir);
    if hosts.is_some() {
        let bytes = workload.planned_bytes();
        space::require((launch, hosts), workload, bytes).map_err(UnfitError::from)?;
    }
    let deployment = Deployment::Managed { launch, folder: folder.path(), hosts };
    devices::attach(&mut Run::new(settings, deployment, stop, progress, book))?;
    let wants_floors = launch.floors && hosts.is_none();
    let before = match wants_floors {
        true => floors_before(workload, folder.path(), stop, progress)?,
        false => RunFloors::default(),
    };
    run_rounds(&mut Run::new(settings, deployment, stop, progress, book))?;
    if stop.load(Ordering::Relaxed) || !wants_floors {
        return Ok((environment, before));
    }
    progress.note("measuring the floor again");
    let floors = match RunFloors::measure_observed(workload, &book.repeats, folder.path(), stop) {
        Ok(after) => before.merged(after),
        Err(FloorError::Stopped) => before,
        // The cells are measured; this is no reason to lose them.
        Err(error) => {
            let reason = with_sources(&error);
            book.warnings.push(format!("the floor is of before the cells only: {reason}"));
            before
        }
    };
    Ok((environment, floors))
}

/// Nothing if the run is stopped meanwhile.
fn floors_before(
    workload: &Workload,
    folder: &Path,
    stop: &AtomicBool,
    progress: &Progress,
) -> Result<RunFloors, FloorError> {
    progress.note("measuring the floor of this machine");
    match RunFloors::measure(workload, folder, stop) {
        Err(_) if stop.load(Ordering::Relaxed) => Ok(RunFloors::default()),
        measured => measured,
    }
}

fn run_rounds(run: &mut Run<'_>) -> Result<(), RunError> {
    devices::precondition(run)?;
    let mut lost = None;
    for round in run.settings.workload.rounds() {
        for (index, block) in run.deployment.blocks(round.blocks).iter().enumerate() {
            if run.is_stopped() {
                return Ok(());
            }
            let Err(error) = run.block(block, index, round.repeat) else { continue };
            // With nothing measured yet the failure is the run's, unless it is transient; later it is
            // the block's. Whoever stops the run may have stopped its nodes with the same signal.
            if run.book.is_empty() && !run.is_stopped() && !error.is_connection_lost() {
                return Err(error);
            }
            let reason = with_sources(&error);
            for cell in &block.cells {
                if run.book.repeats[cell.index].iter().all(|done| done.repeat != round.repeat) {
                    run.book.failures[cell.index] = Some(reason.clone());
                }
            }
            lost = lost.or(error.is_connection_lost().then_some(error));
        }
    }
    lost.filter(|_| run.book.is_empty()).map_or(Ok(()), Err)
}
