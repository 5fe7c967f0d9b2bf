//! Runs a cell under faults. The load generator gets its own thread, and the calling thread injects
//! the faults.
//!
//! The caller must be the main thread: it restarts nodes, and the kernel kills a node when the
//! thread that started it exits.

mod coordinators;
pub(super) mod injector;
mod operator;
mod roles;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::protocol::StrBytes;

use crate::analysis::results::group::Watched;
use crate::analysis::results::readers::ReadersMeasured;
use crate::analysis::results::schema;
use crate::config::workload::{Group, Workload};
use crate::harness::deployment::embedded::{Cluster, ClusterError};
use crate::harness::deployment::member::Member;
use crate::kafka::types::{MonotonicTime, PartitionId, SystemKind, UncleanRecovery};
use crate::kafka::wire::{ElectLeadersRequest, ElectLeadersTopic, Request, Response, millis};
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::cluster_view::PartitionDescription;
use crate::load::client::groups::OFFSETS_TOPIC;
use crate::load::driver::controls::Controls;
use crate::load::driver::error::DriverError;
use crate::load::driver::outcome::CellOutcome;
use crate::load::driver::run::run_cell;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::{self, Phase};
use crate::runtime::measure::evidence::LoadEvidence;
use crate::runtime::measure::failover::{Failover, Marks};
use crate::runtime::measure::{clock, threads};

use self::injector::Injector;
use super::load::group_run::GroupRun;
use super::load::member_hosts::LaunchPaths;
use super::load::slices::Method;
use super::observe::leader_watch;
use super::progress::Progress;
use super::run::RunError;

/// How often to check whether the load generator has finished or a node has exited.
const POLL: Duration = Duration::from_millis(20);
/// How long to retry manual leader elections.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const ELECT_LEADERS_VERSION: i16 = 3;
const PREFERRED: i8 = 0;
const LONGEST_LOG_BALANCED: i8 = 2;
/// How long to wait for all brokers to join, before a cell and after its faults.
const COMPLETE_TIMEOUT: Duration = Duration::from_secs(60);

/// Everything that the load and the faults of one cell produced.
pub(crate) struct LoadOutcome {
    pub(crate) outcome: CellOutcome,
    /// The load generator's observations of its own load.
    pub(crate) load: LoadEvidence,
    /// The injected faults and other cluster events.
    pub(crate) events: Vec<schema::Event>,
    pub(crate) failovers: Vec<Failover>,
    /// The consumer group's measurements, if the cell has a group.
    pub(crate) group: Option<Watched>,
    pub(crate) readers: ReadersMeasured,
}

impl LoadOutcome {
    /// Wraps the outcome of a cell without faults.
    pub(crate) fn undisturbed((outcome, load): (CellOutcome, LoadEvidence)) -> LoadOutcome {
        LoadOutcome {
            outcome,
            load,
            events: Vec::new(),
            failovers: Vec::new(),
            group: None,
            readers: ReadersMeasured::default(),
        }
    }
}

/// Runs a cell with the workload's faults. Afterwards every node is up again, and every partition
/// has a leader if the recovery strategy permits one.
///
/// # Errors
/// [`RunError`] if the cell could not be run, or if a node does not rejoin.
pub(crate) fn drive(
    cluster: &mut Cluster,
    (spec, controls): (&CellSpec, &Controls),
    (workload, group): (&Workload, Option<Group>),
    method: Method,
    executable: &Path,
    stop: &AtomicBool,
    progress: &Progress,
) -> Result<LoadOutcome, RunError> {
    cluster.await_complete(COMPLETE_TIMEOUT)?;
    let group_run = workload.group.as_ref().zip(group);
    let folder = cluster.folder().to_owned();
    let paths = LaunchPaths { executable, folder: &folder };
    let mut group_run =
        group_run.map(|(experiment, group)| GroupRun::new(experiment, group, spec, paths));
    let mut injector = Injector::new(workload, spec, progress);
    injector.add_jitter(method.fault_jitter);
    injector.starts_ahead = method.follows_long_outage && cluster.system() == SystemKind::Kafka;
    let controllers: Vec<SocketAddr> =
        cluster.controllers().iter().filter_map(Member::address).collect();
    let is_over = AtomicBool::new(false);
    let ((outcome, load), watched) = thread::scope(|scope| {
        // With a consumer group, watch the leader of the offsets topic, which is the group's
        // coordinator, instead of the leader of the topic under load.
        let topic = if group_run.is_some() { OFFSETS_TOPIC } else { &spec.topic };
        let watch = || leader_watch::watch(&controllers, topic, &is_over);
        let watch = threads::start_in(scope, "leader watch", watch).map_err(RunError::Thread)?;
        let outcome =
            load(cluster, (spec, controls), (&mut injector, group_run.as_mut()), stop, progress);
        let needs_operator = workload.cluster.unclean_recovery == UncleanRecovery::Manual;
        if outcome.is_ok() && needs_operator {
            elect_manually(cluster, spec, &mut injector);
        }
        is_over.store(true, Ordering::Relaxed);
        let watched = watch.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok::<_, RunError>((outcome?, watched))
    })?;
    watched.notes.into_iter().for_each(|words| injector.note("metadata-log", words));
    let decisions = &watched.decisions;
    // The load generator observes only leader changes of the topic under load. Ignore them with a
    // consumer group, where the offsets topic is watched instead.
    let marks = if group_run.is_some() { &Marks::default() } else { &outcome.leaders };
    let failovers = leader_watch::failovers(injector.losses(), decisions, marks);
    let group = match group_run {
        Some(group_run) => {
            let until = outcome.measured_from.plus(spec.duration);
            group_run.end(cluster, injector.happenings(), until)?
        }
        None => None,
    };
    if group.is_some()
        && !workload.faults.is_empty()
        && let Err(reason) = coordinators::restore(cluster, stop)
    {
        injector.note("elect-leaders", reason);
    }
    let readers = injector.rebuilds.measured(&outcome);
    let events = injector.into_events(outcome.measured_from, decisions);
    Ok(LoadOutcome { outcome, load, events, failovers, group, readers })
}

/// Runs the load and the faults, then waits for all brokers to rejoin.
fn load(
    cluster: &mut Cluster,
    (spec, controls): (&CellSpec, &Controls),
    (injector, mut group_run): (&mut Injector<'_>, Option<&mut GroupRun<'_>>),
    stop: &AtomicBool,
    progress: &Progress,
) -> Result<(CellOutcome, LoadEvidence), RunError> {
    let halt = AtomicBool::new(false);
    let bootstrap = cluster.bootstrap();
    let (outcome, failure) = thread::scope(|scope| {
        let (start_sender, told) = mpsc::channel();
        let halt = &halt;
        let run = move || run_driver(bootstrap, spec, controls, halt, progress, &start_sender);
        let cell = threads::start_in(scope, "driver", run).map_err(RunError::Thread)?;
        let mut failure = None;
        let mut measured_from = None;
        while !cell.is_finished() {
            let step = match measured_from {
                Some(from) => {
                    if let Some(group_run) = &mut group_run {
                        progress.group(|| group_run.look(Instant::now()));
                    }
                    injector.rebuilds.poll(cluster, &spec.topic);
                    act(injector, group_run.as_deref_mut(), cluster, from)
                }
                None => {
                    measured_from = told.recv_timeout(POLL).ok();
                    if let (Some(group_run), Some(_)) = (&mut group_run, measured_from) {
                        group_run.begin(bootstrap)?;
                    }
                    cluster.check_running().map_err(|error| ClusterError::from(error).into())
                }
            };
            if let Err(error) = step {
                failure.get_or_insert(error);
            }
            halt.store(failure.is_some() || stop.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        let outcome = cell.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok::<_, RunError>((outcome, failure))
    })?;
    injector.end(cluster)?;
    if let Some(error) = failure {
        return Err(error);
    }
    let outcome = outcome?;
    cluster.await_complete(COMPLETE_TIMEOUT)?;
    injector.restore_settings(cluster);
    Ok(outcome)
}

/// Acts as the operator that `unclean_recovery = "manual"` waits for: elects the replica with the
/// longest log in every leaderless partition. Call it once all brokers are back.
fn elect_manually(cluster: &Cluster, spec: &CellSpec, injector: &mut Injector<'_>) {
    let deadline = Instant::now() + OPERATOR_TIMEOUT;
    let leaderless = || {
        let partitions = cluster.ask(Some(&spec.topic)).unwrap_or_default().partitions;
        let is_leaderless = |(_, one): &(i32, PartitionDescription)| one.leader.is_none();
        let found = (0..).zip(partitions).filter(is_leaderless);
        found.map(|(index, _)| PartitionId(index)).collect::<Vec<_>>()
    };
    let mut is_reported = false;
    while let waiting = leaderless()
        && !waiting.is_empty()
        && Instant::now() < deadline
    {
        if !is_reported {
            let what = "the operator elects the longest log, as the Manual strategy requires";
            injector.note("elect-leaders", what.to_owned());
            is_reported = true;
        }
        // The loop retries a failed request.
        let _ = elect(cluster, LONGEST_LOG_BALANCED, &spec.topic, waiting);
        thread::sleep(POLL);
    }
}

fn elect(
    cluster: &Cluster,
    election_type: i8,
    topic: &str,
    partitions: Vec<PartitionId>,
) -> Result<Response, ClientError> {
    let topic = StrBytes::from_string(topic.to_owned());
    let request = Request::ElectLeaders(ElectLeadersRequest {
        election_type,
        topics: Some(vec![ElectLeadersTopic { name: topic, partitions, desired_leaders: None }]),
        timeout_ms: millis(REQUEST_TIMEOUT),
    });
    let mut client = Client::connect(&cluster.bootstrap().to_string(), REQUEST_TIMEOUT)?;
    client.ask(ELECT_LEADERS_VERSION, &request)
}

/// Runs the cell's load, and sends the start time of its measured period to `start_sender` as soon
/// as that is known.
fn run_driver(
    bootstrap: SocketAddr,
    spec: &CellSpec,
    controls: &Controls,
    halt: &AtomicBool,
    progress: &Progress,
    start_sender: &mpsc::Sender<MonotonicTime>,
) -> Result<(CellOutcome, LoadEvidence), DriverError> {
    let mut is_reported = false;
    let mut hear = |now: driver::Progress| {
        progress.cell_goes_on(now);
        if !is_reported && !matches!(now.phase, Phase::Describing | Phase::Connecting) {
            let elapsed_ns = u64::try_from(now.elapsed.as_nanos()).unwrap_or(u64::MAX);
            let began = MonotonicTime(clock::now().0.saturating_sub(elapsed_ns));
            // The receiver is gone if injecting a fault failed.
            let _ = start_sender.send(began.plus(spec.warmup));
            is_reported = true;
        }
    };
    run_cell(bootstrap, spec, controls, halt, &mut hear)
}

/// Performs the fault and consumer group steps that are due, then sleeps until the next step or
/// poll.
fn act(
    injector: &mut Injector<'_>,
    mut group_run: Option<&mut GroupRun<'_>>,
    cluster: &mut Cluster,
    measured_from: MonotonicTime,
) -> Result<(), RunError> {
    let due_in = |at: Option<Duration>| at.map(|at| measured_from.plus(at).since(clock::now()));
    while due_in(injector.next_at()).is_some_and(|left| left.is_zero()) {
        injector.step(cluster, measured_from)?;
    }
    let mut group_due_in = None;
    if let Some(group_run) = &mut group_run {
        while due_in(group_run.next_at()).is_some_and(|left| left.is_zero()) {
            if let Some((kind, what)) = group_run.step()? {
                injector.note(kind, what);
            }
        }
        group_due_in = due_in(group_run.next_at());
    }
    cluster.look()?;
    cluster.check_running().map_err(ClusterError::from)?;
    let next = [due_in(injector.next_at()), group_due_in, Some(POLL)];
    thread::sleep(next.into_iter().flatten().min().unwrap_or(POLL));
    Ok(())
}
