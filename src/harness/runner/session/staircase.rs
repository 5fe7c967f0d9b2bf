//! Runs a *staircase*: rising loads, and then the maximum throughput, on one cluster and one topic.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{Cutoff, Method, Repeats, Session, pack};
use crate::analysis::results::measured::Measured;
use crate::analysis::results::schema::RunResult;
use crate::config::workload::Workload;
use crate::harness::deployment::embedded::ClusterError;
use crate::harness::runner::deploy::remote::SharedHosts;
use crate::harness::runner::observe::devices;
use crate::harness::runner::observe::machine::MachineUse;
use crate::harness::runner::plan::subject::LaunchOptions;
use crate::harness::runner::run::RunError;
use crate::kafka::types::Acks;

/// The workloads of a staircase, which must start equal clusters. Either may be absent.
#[derive(Clone, Debug)]
pub(crate) struct Workloads {
    /// The steps: rising rates, each with `acks=1` and with `acks=all`. The two cells of a rate
    /// run together.
    pub(crate) steps: Option<Workload>,
    /// One cell at maximum throughput.
    pub(crate) top: Option<Workload>,
}

/// What one kind of producer did on a step, or at the top.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loaded {
    pub(crate) batches: u64,
    pub(crate) batch_bytes: u64,
    pub(crate) acknowledged_records: u64,
    pub(crate) p50: Option<Duration>,
    /// The time from the first measured record until the last was acknowledged.
    pub(crate) sending: Duration,
    /// The further time until the page cache had been written back, at the top.
    pub(crate) write_back: Duration,
}

/// The limits of a load at maximum throughput, the first of which ends it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopLimits {
    pub(crate) length: Duration,
    /// The most bytes of records on all replicas together.
    pub(crate) record_bytes: u64,
    /// The most bytes by the counters of this machine's disks.
    pub(crate) written_bytes: f64,
}

/// The operations with which a survey climbs one staircase in each round. Its tests implement this
/// trait with a simulation. Call the methods on the main thread. Those that run a load return `None`
/// if `stop` ended it.
pub(crate) trait Stairs {
    /// Runs step number `index`, and returns the outcomes of `acks=1` and of `acks=all`.
    fn step(
        &mut self,
        index: usize,
        length: Duration,
        stop: &AtomicBool,
    ) -> Result<Option<[Loaded; 2]>, RunError>;

    /// Runs at maximum throughput.
    fn top(&mut self, limits: TopLimits, stop: &AtomicBool) -> Result<Option<Loaded>, RunError>;

    /// Stops the cluster, and returns the folders whose contents may now be deleted.
    fn descend(&mut self) -> Vec<PathBuf>;

    /// Makes the latest climb a part of the results.
    fn keep_round(&mut self);

    /// Returns a description of the first unexpected exit of a node, if there was one.
    fn death(&self) -> Option<&str>;

    /// Returns a result for each workload, with the rounds that were kept.
    fn results(&mut self) -> Vec<RunResult>;
}

pub(crate) struct Staircase {
    steps: Option<Session>,
    top: Option<Session>,
    rounds: usize,
    /// Each session's use of the machine in the rounds that were kept.
    kept: Vec<Vec<MachineUse>>,
}

impl Staircase {
    pub(crate) fn open(
        workloads: Workloads,
        launch: &LaunchOptions,
        hosts: Option<&SharedHosts>,
    ) -> Result<Staircase, RunError> {
        let open = |workload: Option<Workload>, method| {
            workload.map(|own| Session::open(own, launch.clone(), method, hosts)).transpose()
        };
        let warm = Method { warms_topics: true, ..Method::default() };
        let cutoff = Some(Cutoff { stall_max: Duration::ZERO });
        let mut staircase = Staircase {
            steps: open(workloads.steps, Method { keeps_clusters: true, ..warm })?,
            top: open(workloads.top, Method { cutoff, samples_threads: true, ..warm })?,
            rounds: 0,
            kept: Vec::new(),
        };
        staircase.kept = staircase.machine_use();
        Ok(staircase)
    }

    fn sessions(&mut self) -> impl Iterator<Item = &mut Session> {
        self.steps.iter_mut().chain(&mut self.top)
    }

    fn machine_use(&mut self) -> Vec<Vec<MachineUse>> {
        self.sessions().map(|session| session.measurements.machine.clone()).collect()
    }
}

impl Stairs for Staircase {
    fn step(
        &mut self,
        index: usize,
        length: Duration,
        stop: &AtomicBool,
    ) -> Result<Option<[Loaded; 2]>, RunError> {
        let session = self.steps.as_mut().expect("only a staircase with steps is asked for one");
        let workload = &mut session.settings.workload;
        workload.load.duration = length;
        let block = workload.blocks().swap_remove(0);
        let halves = [Acks::Leader, Acks::All].map(|acks| {
            let key = (workload.matrix.pacings[index], acks);
            let cell = block.cells.iter().find(|cell| (cell.pacing, cell.acks) == key);
            *cell.expect("every step has both kinds of producer")
        });
        let (round, is_first) = (self.rounds, session.measurements.is_empty());
        let attempt = |session: &mut Session| {
            session.with_run(stop, &|_| {}, |run| {
                if is_first {
                    devices::attach(run)?;
                }
                run.with_cluster(&block, 0, round, |cells| cells.share_step(&block, &halves))
            })
        };
        let machine = session.measurements.machine.clone();
        let outcome = match attempt(session) {
            Err(error) if error.is_connection_lost() && !stop.load(Ordering::Relaxed) => {
                let all = &mut session.measurements;
                for cell in &halves {
                    all.repeats[cell.index].truncate(round);
                    all.storage[cell.index].truncate(round);
                    all.evidence[cell.index].truncate(round);
                    all.readers[cell.index].truncate(round);
                }
                all.machine = machine;
                session.start_over(&error);
                attempt(session)
            }
            outcome => outcome,
        };
        if let Err(RunError::Cluster(ClusterError::Child(error))) = &outcome {
            session.measurements.note_death(error);
        }
        // The signal that stopped the load may have killed the nodes too.
        if stop.load(Ordering::Relaxed) {
            return Ok(None);
        }
        outcome?;
        Ok(Some(halves.map(|cell| {
            let repeats = &mut session.measurements.repeats[cell.index];
            let measured = repeats.last_mut().expect("a step that was not stopped is recorded");
            let loaded = Loaded::of(measured);
            pack(measured);
            loaded
        })))
    }

    fn top(&mut self, limits: TopLimits, stop: &AtomicBool) -> Result<Option<Loaded>, RunError> {
        let session = self.top.as_mut().expect("only a staircase with a top is asked for it");
        if let Some(steps) = &mut self.steps {
            session.slices.standing = std::mem::take(&mut steps.slices.standing);
            session.slices.topics = std::mem::take(&mut steps.slices.topics);
        }
        let load = &mut session.settings.workload.load;
        (load.duration, load.write_bytes_max) = (limits.length, limits.record_bytes.max(1));
        let slices = &mut session.slices;
        slices.method.write_bytes_max = Some(limits.written_bytes);
        (slices.meter, slices.is_capped) = (None, false);
        slices.write_backs.clear();
        session.repeat(stop, &|_| {})?;
        let measured = session.measurements.repeats[0].get(self.rounds);
        Ok(measured.map(|measured| {
            let loaded = Loaded::of(measured);
            // A session times the write-back from the end of the load, without the last responses.
            let draining =
                loaded.sending.saturating_sub(Duration::from_secs_f64(measured.measured_s));
            let write_back = session.slices.write_backs.last().copied().unwrap_or_default();
            Loaded { write_back: write_back.saturating_sub(draining), ..loaded }
        }))
    }

    fn descend(&mut self) -> Vec<PathBuf> {
        self.sessions().for_each(Session::stop_clusters);
        self.sessions().flat_map(|session| session.folders()).collect()
    }

    fn keep_round(&mut self) {
        self.rounds += 1;
        self.kept = self.machine_use();
    }

    fn death(&self) -> Option<&str> {
        self.steps.iter().chain(&self.top).find_map(Session::death)
    }

    fn results(&mut self) -> Vec<RunResult> {
        let (rounds, kept) = (self.rounds, self.kept.clone());
        let result = |(session, machine): (&mut Session, _)| {
            session.repeats = rounds;
            session.discard(machine);
            session.result()
        };
        self.sessions().zip(kept).filter_map(result).collect()
    }
}

impl Loaded {
    fn of(measured: &Measured) -> Loaded {
        let period = measured.ended_ns.zip(measured.measured_from_ns);
        Loaded {
            batches: measured.counts.sent_batches,
            batch_bytes: measured.counts.sent_batch_bytes,
            acknowledged_records: measured.counts.acknowledged_records,
            p50: measured.acknowledged.value_at_quantile(0.5).map(Duration::from_nanos),
            sending: Duration::from_nanos(period.map_or(0, |(end, start)| end - start)),
            write_back: Duration::ZERO,
        }
    }
}
