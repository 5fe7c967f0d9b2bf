//! Runs a whole workload: each block of cells in turn, with the floors (lower bounds on latency)
//! optionally measured before and after. Clusters that the run starts and external ones take the
//! same path.
//!
//! An interrupt or a failed node leaves partial cells but never discards earlier measurements. Only
//! files that this run created are removed.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use crate::analysis::results::method::Procedure;
use crate::analysis::results::schema;
use crate::config::cells::Block;
use crate::config::workload::Workload;
use crate::harness::deployment::child::Ending;
use crate::harness::deployment::embedded::ClusterError;
use crate::harness::deployment::hosts::{HostError, Hosts};
use crate::harness::machine::aftermath;
use crate::harness::machine::{Environment, FloorError, owned_folder};
use crate::load::client::blocking::ClientError;
use crate::load::driver::error::DriverError;
use crate::load::driver::schedule::RateError;
use crate::runtime::measure::clock::BothClocks;
use crate::runtime::measure::warning::Warning;

use super::deploy::deployment::Deployment;
use super::deploy::identity;
use super::deploy::objects::RunObjects;
use super::deploy::remote;
use super::load::Run;
use super::load::member_hosts::MemberHostError;
use super::load::resting::cool_down_max;
use super::load::slices::{Method, Slices};
use super::observe::devices;
use super::observe::floors::RunFloors;
use super::plan::subject::{self, LaunchOptions, RunFolder, Subject, UnfitError};
use super::plan::{differences, engines, space};
use super::progress::Progress;
use super::reason::with_sources;
use super::result::{Measurements, Origin};

/// The workload and the system to run it on.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The workload that describes the experiment.
    pub workload: Workload,
    /// The system under test.
    pub subject: Subject,
    /// The run's id, which is a random UUID.
    pub run_id: String,
}

/// An error that ended a run before it had measured anything.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The data directory cannot be used.
    #[error("data directory {}: cannot create a folder in it", directory.display())]
    DataDirectory {
        /// The data directory.
        directory: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The workload cannot run on this system.
    #[error(transparent)]
    Unfit(#[from] UnfitError),
    /// An admin request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The floors (lower bounds on latency) could not be measured.
    #[error(transparent)]
    Floor(#[from] FloorError),
    /// A remote host cannot be used.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The first cluster could not be started, or one of its nodes failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The load generator failed in the first cell.
    #[error(transparent)]
    Driver(#[from] DriverError),
    /// Group members could not be started, or their observations could not be read.
    #[error(transparent)]
    Crew(#[from] MemberHostError),
    /// A cell's rate is invalid.
    #[error(transparent)]
    Rate(#[from] RateError),
    /// Not every broker learned of the idle partitions in time.
    #[error(
        "idle partitions: not every broker knew all partitions of topic {topic} after {waited:?}"
    )]
    Idle {
        /// The first topic that a broker did not know.
        topic: String,
        /// How long the run waited.
        waited: Duration,
    },
    /// A thread could not be started.
    #[error(transparent)]
    Thread(std::io::Error),
}

impl RunError {
    /// Whether a node exited only because the ssh connection to its host was lost.
    pub(crate) fn is_connection_lost(&self) -> bool {
        let RunError::Cluster(ClusterError::Child(error)) = self else { return false };
        error.ending() == Some(Ending::ConnectionLost)
    }
}

/// Runs one block (the cells that share a cluster), from deploying its cluster to recording the
/// results. `index` is the block's position in round `repeat`.
pub(super) fn run_block(
    run: &mut Run<'_>,
    block: &Block,
    index: usize,
    repeat: usize,
) -> Result<(), RunError> {
    run.with_cluster(block, index, repeat, |cells| {
        cells.prepare(block)?;
        for cell in &block.cells {
            let Some((cell, spec)) = cells.plan(cell)? else { continue };
            let observed = cells.observe(&cell, spec.clone(), |cells, spec| {
                cells.load_and_inject(spec, cell.group)
            })?;
            let Some((mut measured, history)) = observed else { continue };
            cells.audit(&cell, &spec, history, &mut measured);
            cells.record(&cell, &spec, measured)?;
        }
        Ok(())
    })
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
    run_on(settings, None, stop, progress)
}

/// Runs the workload like [`run`]. A verdict (`--need`) sets `unbroken` to measure each cell on an
/// external cluster in one uninterrupted run.
pub(crate) fn run_on(
    settings: &Settings,
    unbroken: Option<Method>,
    stop: &AtomicBool,
    progress: &mut Progress,
) -> Result<schema::RunResult, RunError> {
    settings.workload.differences.admit().map_err(UnfitError::from)?;
    let hosts = connect(settings, stop, progress)?;
    let hosts = hosts.as_ref();
    let mut fitted = space::with_retention(settings, hosts, progress);
    let external = match &settings.subject {
        Subject::Embedded(_) => None,
        Subject::External(external) => Some(&**external),
    };
    assert!(
        external.is_none_or(|external| external.load.write_limit.is_some()),
        "a load on a running cluster runs under the safety checks of `drive`"
    );
    if let Some(note) = engines::resolve(&mut fitted.workload, hosts, external) {
        progress.note(&note);
    }
    if let Some(external) = external {
        subject::check_factors(&fitted.workload, external)?;
        let mut found = differences::of_topics(&fitted.workload, external);
        if unbroken.is_none() {
            found.extend(differences::of_brokers(&fitted.workload, external));
        }
        fitted.workload.differences.extend(found);
        fitted.workload.differences.admit().map_err(UnfitError::from)?;
    }
    let settings = &fitted;
    let workload = &settings.workload;
    let origin = Origin {
        workload,
        run_id: &settings.run_id,
        processes: processes(settings),
        started: (SystemTime::now(), Instant::now()),
        clocks: BothClocks::read(),
    };
    let mut measurements = Measurements::new(workload);
    let mut cluster = None;
    let (environment, floors) = match &settings.subject {
        Subject::Embedded(launch) => {
            run_in_folder(settings, (launch, hosts), stop, progress, &mut measurements)?
        }
        Subject::External(external) => {
            cluster = Some(identity::of(external.bootstrap(), external.access())?);
            // Report the topic settings that the cluster rejected. A verdict (`--need`), which
            // sets `unbroken`, needs no ackmark-specific setting, so it reports them only if a
            // standard Kafka setting is among them.
            if unbroken.is_none() || external.has_topic_policy() {
                subject::left_out(external).iter().for_each(|words| progress.note(words));
            }
            measurements.power_loss_doubt =
                Some("the cluster's flushes cannot be counted from here".to_owned());
            let environment = Environment::capture(Path::new("."));
            let deployment = Deployment::External(external);
            let measurements = &mut measurements;
            measurements.procedure = unbroken.map(|_| Procedure::UnbrokenRun);
            let mut slices = unbroken.map(|method| Slices { method, ..Slices::default() });
            let run = Run::new(settings, deployment, stop, progress, measurements);
            run_rounds(&mut Run { slices: slices.as_mut(), ..run })?;
            measurements.warnings.extend(subject::warnings(external));
            (environment, RunFloors::default())
        }
    };
    let mut result =
        measurements.result(&origin, &environment, &floors, stop.load(Ordering::Relaxed));
    if let Some(cluster) = cluster {
        result.environment.cluster = cluster;
    }
    let unsteady = differences::of_steady_state(workload, &result);
    let missed_faults = differences::of_faults(workload, &result);
    result.differences.extend(unsteady.into_iter().chain(missed_faults));
    if let Some(external) = external {
        let found = differences::of_result(&result, external, unbroken.is_some());
        result.differences.extend(found);
    }
    if let Some(hosts) = hosts {
        remote::describe(&mut result, hosts, &environment, &workload.cluster);
        result.add_warnings(hosts.clear().into_iter().map(Warning::background));
    }
    Ok(result)
}

/// Prepares the run's remote hosts, if any, and checks that they can reach each other.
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

/// Returns the number of the run's processes on this host, including the load generator.
fn processes(settings: &Settings) -> usize {
    let cluster = &settings.workload.cluster;
    match &settings.subject {
        Subject::Embedded(launch) if launch.hosts.is_none() => {
            cluster.controllers + cluster.brokers + 1
        }
        Subject::Embedded(_) | Subject::External(_) => 1,
    }
}

fn run_in_folder(
    settings: &Settings,
    (launch, hosts): (&LaunchOptions, Option<&Hosts>),
    stop: &AtomicBool,
    progress: &mut Progress,
    measurements: &mut Measurements,
) -> Result<(Environment, RunFloors), RunError> {
    let workload = &settings.workload;
    let folder = RunFolder::create(&launch.data_dir, &settings.run_id)
        .map_err(|source| RunError::DataDirectory { directory: launch.data_dir.clone(), source })?;
    launch.check(workload)?;
    let _journals = space::journal_folder(settings)?;
    let objects = RunObjects::of(workload, folder.path()).map_err(UnfitError::from)?;
    let outcome = in_folder(settings, (launch, hosts), &folder, stop, progress, measurements);
    let mut leftovers = objects.map(|mut objects| objects.clear()).unwrap_or_default();
    let deleted_bytes = aftermath::file_bytes(folder.path());
    if let Err(error) = owned_folder::clear(folder.path()) {
        leftovers.push(format!("clean-up failed, {} remains: {error}", folder.path().display()));
    }
    aftermath::note(deleted_bytes);
    if outcome.is_ok() && hosts.is_none() {
        // Wait for the disk stalls that the deletion causes to end, because the next command may
        // measure this disk immediately.
        aftermath::cool_down_after_deletion(
            &launch.data_dirs(workload),
            cool_down_max(workload),
            stop,
        );
    }
    // Show the warnings now, since a failed run has no result to carry them.
    leftovers.iter().for_each(|warning| progress.note(warning));
    measurements.warnings.extend(leftovers.into_iter().map(Warning::background));
    outcome
}

fn in_folder(
    settings: &Settings,
    (launch, hosts): (&LaunchOptions, Option<&Hosts>),
    folder: &RunFolder,
    stop: &AtomicBool,
    progress: &mut Progress,
    measurements: &mut Measurements,
) -> Result<(Environment, RunFloors), RunError> {
    let workload = &settings.workload;
    let environment = Environment::capture(&launch.data_dir);
    if hosts.is_some() {
        let bytes = workload.planned_bytes();
        space::require((launch, hosts), workload, bytes).map_err(UnfitError::from)?;
    }
    let deployment = Deployment::Managed { launch, folder: folder.path(), hosts };
    devices::attach(&mut Run::new(settings, deployment, stop, progress, measurements))?;
    devices::look_for_other_work(&mut Run::new(settings, deployment, stop, progress, measurements));
    let wants_floors = launch.floors && hosts.is_none();
    let before = match wants_floors {
        true => floors_before(workload, folder.path(), stop, progress)?,
        false => RunFloors::default(),
    };
    run_rounds(&mut Run::new(settings, deployment, stop, progress, measurements))?;
    if stop.load(Ordering::Relaxed) || !wants_floors {
        return Ok((environment, before));
    }
    progress.note("measuring the floor again");
    Run::new(settings, deployment, stop, progress, measurements).settle();
    let floors = match RunFloors::measure(workload, &measurements.repeats, folder.path(), stop) {
        Ok(after) => before.merged(after),
        Err(FloorError::Stopped) => before,
        // Keep the measured cells, even though the lower bounds on latency (floors) could not
        // be measured again after them.
        Err(error) => {
            let reason = with_sources(&error);
            measurements.warnings.push(Warning::background(format!(
                "the floor was measured only before the cells: {reason}"
            )));
            before
        }
    };
    Ok((environment, floors))
}

/// Measures the floors (lower bounds on latency) before the first cell. They are empty if the run
/// is stopped meanwhile.
fn floors_before(
    workload: &Workload,
    folder: &Path,
    stop: &AtomicBool,
    progress: &Progress,
) -> Result<RunFloors, FloorError> {
    progress.note("measuring the floor of this machine: disk and network latency without a broker");
    match RunFloors::measure(workload, &[], folder, stop) {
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
            let Err(error) = run_block(run, block, index, round.repeat) else { continue };
            // Before the first measurement, an error fails the whole run, unless it is a lost ssh
            // connection or the run was stopped (whose signal may also have killed the nodes).
            // Otherwise the error fails only this block.
            if run.measurements.is_empty() && !run.is_stopped() && !error.is_connection_lost() {
                return Err(error);
            }
            let reason = with_sources(&error);
            for cell in &block.cells {
                if run.measurements.repeats[cell.index]
                    .iter()
                    .all(|done| done.repeat != round.repeat)
                {
                    run.measurements.failures[cell.index] = Some(reason.clone());
                }
            }
            lost = lost.or(error.is_connection_lost().then_some(error));
        }
    }
    lost.filter(|_| run.measurements.is_empty()).map_or(Ok(()), Err)
}
