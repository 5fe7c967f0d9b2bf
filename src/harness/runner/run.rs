//! Runs each block of a workload's cells in turn. Clusters that the run starts (`managed`) and
//! external ones take this same path.
//!
//! An interrupt or a failed node leaves partial cells but never discards earlier measurements. Only
//! files that this run created are removed.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use crate::analysis::results::procedure::Procedure;
use crate::analysis::results::revision;
use crate::analysis::results::schema;
use crate::config::cells::Block;
use crate::config::workload::Workload;
use crate::harness::deployment::child::Ending;
use crate::harness::deployment::embedded::ClusterError;
use crate::harness::deployment::hosts::HostError;
use crate::harness::machine::{Environment, FloorError};
use crate::load::client::blocking::ClientError;
use crate::load::driver::error::DriverError;
use crate::load::driver::schedule::RateError;
use crate::runtime::measure::clock::BothClocks;

use super::deploy::deployment::Deployment;
use super::deploy::identity;
use super::load::Run;
use super::load::member_hosts::MemberHostError;
use super::load::slices::{Method, Slices};
use super::observe::floors::RunFloors;
use super::plan::subject::{self, Subject, UnfitError};
use super::plan::{differences, engines};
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
    /// A later part or workload of the command cannot run.
    #[error("{name}")]
    Later {
        /// What cannot run, such as `part maximum`.
        name: String,
        /// The reason.
        #[source]
        source: Box<RunError>,
    },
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

/// Runs the workload on an external cluster until it is over or `stop` is set. A verdict (`--need`)
/// sets `unbroken` to measure each cell in one uninterrupted run.
///
/// # Errors
/// [`RunError`] if not even one cell could be measured.
pub(crate) fn run_on(
    settings: &Settings,
    unbroken: Option<Method>,
    stop: &AtomicBool,
    progress: &mut Progress,
) -> Result<schema::RunResult, RunError> {
    let Subject::External(external) = &settings.subject else {
        panic!("a run that starts its clusters is part of a sequence");
    };
    let external = &**external;
    assert!(
        external.load.write_limit.is_some(),
        "a load on a running cluster runs under the safety checks of `drive`"
    );
    settings.workload.differences.admit().map_err(UnfitError::from)?;
    let mut fitted = settings.clone();
    if let Some(note) = engines::resolve(&mut fitted.workload, None, Some(external)) {
        progress.note(&note);
    }
    subject::check_factors(&fitted.workload, external)?;
    let mut found = differences::of_topics(&fitted.workload, external);
    if unbroken.is_none() {
        found.extend(differences::of_brokers(&fitted.workload, external));
    }
    fitted.workload.differences.extend(found);
    fitted.workload.differences.admit().map_err(UnfitError::from)?;

    let settings = &fitted;
    let origin = origin(settings);
    let cluster = identity::of(external.bootstrap(), external.access())?;
    // Report the topic settings that the cluster rejected. A verdict (`--need`), which sets
    // `unbroken`, needs no ackmark-specific setting, so it reports them only if a standard Kafka
    // setting is among them.
    if unbroken.is_none() || external.has_topic_policy() {
        subject::left_out(external).iter().for_each(|words| progress.note(words));
    }
    let environment = Environment::capture(Path::new("."));
    let mut measurements = Measurements::new(&settings.workload);
    measurements.power_loss_doubt =
        Some("the cluster's flushes cannot be counted from here".to_owned());
    measurements.procedure = unbroken.map(|_| Procedure::UnbrokenRun);
    {
        let mut slices = unbroken.map(|method| Slices { method, ..Slices::default() });
        let deployment = Deployment::External(external);
        let run = Run::new(settings, deployment, stop, progress, &mut measurements);
        run_rounds(&mut Run { slices: slices.as_mut(), ..run })?;
    }
    measurements.warnings.extend(subject::warnings(external));

    let mut result = conclude(&measurements, &origin, &environment, &RunFloors::default(), stop);
    result.environment.cluster = cluster;
    result.revision = revision::Method::Drive.current();
    let found = differences::of_result(&result, external, unbroken.is_some());
    result.differences.extend(found);
    Ok(result)
}

/// Returns the starting conditions of a run of `settings` that begins now.
pub(super) fn origin(settings: &Settings) -> Origin<'_> {
    Origin {
        workload: &settings.workload,
        run_id: &settings.run_id,
        processes: processes(settings),
        started: (SystemTime::now(), Instant::now()),
        clocks: BothClocks::read(),
    }
}

/// Builds the result, with the differences from the workload that only the measurements show.
pub(super) fn conclude(
    measurements: &Measurements,
    origin: &Origin<'_>,
    environment: &Environment,
    floors: &RunFloors,
    stop: &AtomicBool,
) -> schema::RunResult {
    let mut result = measurements.result(origin, environment, floors, stop.load(Ordering::Relaxed));
    let unsteady = differences::of_steady_state(origin.workload, &result);
    let missed_faults = differences::of_faults(origin.workload, &result);
    result.differences.extend(unsteady.into_iter().chain(missed_faults));
    result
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

pub(super) fn run_rounds(run: &mut Run<'_>) -> Result<(), RunError> {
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
