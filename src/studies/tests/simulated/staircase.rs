//! Implements a survey's staircase with the queueing model.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::RngExt;

use super::machine::{DRAIN_S, Session, Simulated, pieces, write_back};
use super::model::{Cluster, Load, World};
use super::observers::Trace;
use crate::analysis::results::measured::Measured;
use crate::analysis::results::schema::RunResult;
use crate::config::workload::Workload;
use crate::harness::runner::run::RunError;
use crate::harness::runner::session::staircase::{Loaded, Stairs, TopLimits, Workloads};
use crate::harness::runner::session::{Cutoff, Method, Repeats};
use crate::kafka::types::Acks;

/// The seconds for connecting the producers of a load to a running cluster.
const CONNECT_S: f64 = 0.05;

pub(super) struct Staircase {
    machine: Simulated,
    steps: Option<Session>,
    top: Option<Session>,
    /// The bytes that each replica keeps in its logs, or `None` while the cluster is stopped.
    stored_bytes: Option<f64>,
    /// The bytes that the steps of this climb have appended to each replica.
    logged_bytes: f64,
    kept: Vec<RunResult>,
}

impl Staircase {
    pub(super) fn new(machine: &Simulated, workloads: Workloads) -> Staircase {
        let cutoff = Some(Cutoff { stall_max: Duration::ZERO });
        let open = |workload: Option<Workload>, cutoff| {
            workload.map(|own| Session::new(machine, own, Method { cutoff, ..Method::default() }))
        };
        Staircase {
            machine: machine.clone(),
            steps: open(workloads.steps, None),
            top: open(workloads.top, cutoff),
            stored_bytes: None,
            logged_bytes: 0.0,
            kept: Vec::new(),
        }
    }

    /// Starts the cluster unless it runs, and returns its world.
    fn connect(&mut self, session: &Session) -> World {
        let world = session.world(&session.cells[0].0);
        let is_running = self.stored_bytes.is_some();
        self.machine.start(if is_running { CONNECT_S } else { world.start_s() });
        self.stored_bytes.get_or_insert(0.0);
        world
    }

    /// Adds `load_s` seconds of `load` to the logs, as far as their retention keeps them.
    fn store(&mut self, session: &Session, load: &Load, load_s: f64) {
        let before = self.stored_bytes.unwrap();
        let after = (before + load_s * load.bytes_per_s).min(session.retained_bytes(load));
        self.machine.occupy(after - before);
        self.stored_bytes = Some(after);
    }

    /// Models each half of a step at the whole load, because the two share the disk and the CPUs.
    fn run_step(&mut self, session: &mut Session, index: usize, length: Duration) -> [Loaded; 2] {
        let world = self.connect(session);
        let (warmup_s, measured_s) =
            (session.workload.load.warmup.as_secs_f64(), length.as_secs_f64());
        let drive = self.machine.state.borrow().drive;
        [Acks::Leader, Acks::All].map(|acks| {
            let key = (session.workload.matrix.pacings[index], acks);
            let at = session.cells.iter().position(|(cell, ..)| (cell.pacing, cell.acks) == key);
            let at = at.unwrap();
            let half = session.load(&session.cells[at].0);
            let whole = Load { bytes_per_s: 2.0 * half.bytes_per_s, ..half };
            let mut cluster = Cluster::new(&world, whole, drive, warmup_s + measured_s);
            pieces(&mut cluster, warmup_s, |_| false);
            let mut seconds = Vec::new();
            while (seconds.len() as f64) < measured_s {
                let left_s = measured_s - seconds.len() as f64;
                let mut second = pieces(&mut cluster, left_s.min(1.0), |_| false);
                let noise = self.machine.state.borrow_mut().random.random_range(0.95..1.05);
                second.iter_mut().for_each(|piece| piece.usual_s *= noise);
                seconds.push(second);
            }
            seconds.push(pieces(&mut cluster, DRAIN_S, is_acknowledged));
            write_back(&mut cluster);
            if acks == Acks::All {
                self.machine.state.borrow_mut().drive = cluster.drive;
                self.store(session, &whole, cluster.load_s);
                self.logged_bytes += cluster.load_s * whole.bytes_per_s;
            }
            let trace = Trace { warmup_s, seconds, ..Trace::of(world, &half, measured_s) };
            let measured = trace.measured(session.cells[at].1.len(), half.record_bytes as u64);
            let loaded = loaded(&measured, measured_s, 0.0);
            session.record(at, &trace, measured);
            loaded
        })
    }

    fn run_top(&mut self, session: &mut Session, length: Duration, bytes_max: u64) -> Loaded {
        let mut world = self.connect(session);
        // No two runs find the machine equally fast.
        let noise = self.machine.state.borrow_mut().random.random_range(0.96..1.0);
        (world.bytes_per_s, world.cpus) = (noise * world.bytes_per_s, noise * world.cpus);
        let load = session.load(&session.cells[0].0);
        let length_s = length.as_secs_f64();
        let load_s = length_s.min(bytes_max as f64 / 3.0 / load.bytes_per_s);
        let mut cluster = Cluster::new(&world, load, self.machine.state.borrow().drive, load_s);
        let mut seconds = Vec::new();
        while (seconds.len() as f64) < length_s && !is_acknowledged(&mut cluster) {
            let left_s = length_s - seconds.len() as f64;
            seconds.push(pieces(&mut cluster, left_s.min(1.0), is_acknowledged));
        }
        let measured_s = cluster.at.time.min(seconds.len() as f64);
        // The producers send no more than their windows hold, and those drain after the load.
        let own = &session.workload.load;
        let batches = f64::from(own.producers) * own.in_flight_max as f64 * load.partitions;
        let window_s = batches * own.batch_bytes as f64 / load.bytes_per_s;
        cluster.load_s = load_s.min(cluster.at.acknowledged + window_s);
        seconds.push(pieces(&mut cluster, DRAIN_S, is_acknowledged));
        let sending_s = cluster.at.time;
        let write_back = Some(write_back(&mut cluster)).filter(|_| !load.is_synced);
        self.machine.state.borrow_mut().drive = cluster.drive;
        self.store(session, &load, cluster.load_s);

        let trace = Trace { seconds, write_back, ..Trace::of(world, &load, measured_s) };
        let mut measured = trace.measured(session.cells[0].1.len(), load.record_bytes as u64);
        // Without a schedule, a record is due only once it is sent.
        let counts = &mut measured.counts;
        counts.due_records = counts.sent_records;
        (counts.unanswered_records, counts.unsent_records) = (0, 0);
        // The model begins with empty segments. Those that the steps have left roll sooner, so the
        // disk can write their new bytes while the model's is still idle.
        let segments_bytes = load.partitions * load.segment_bytes;
        let (filled_bytes, sent_bytes) =
            (self.logged_bytes % segments_bytes, cluster.load_s * load.bytes_per_s);
        let busy_s = cluster.at.time - sending_s * (segments_bytes / sent_bytes).min(1.0);
        let new_bytes = segments_bytes - filled_bytes;
        let earlier_s =
            (sending_s * filled_bytes).min(busy_s * new_bytes - sending_s * new_bytes).max(0.0)
                / sent_bytes;
        let write_back_s = (cluster.at.time - sending_s - earlier_s).max(0.0);
        let loaded = loaded(&measured, sending_s, write_back_s);
        session.record(0, &trace, measured);
        loaded
    }
}

fn is_acknowledged(cluster: &mut Cluster<'_>) -> bool {
    cluster.at.acknowledged > cluster.load_s - 1e-6
}

fn loaded(measured: &Measured, sending_s: f64, write_back_s: f64) -> Loaded {
    Loaded {
        batches: measured.counts.sent_batches,
        batch_bytes: measured.counts.sent_batch_bytes,
        acknowledged_records: measured.counts.acknowledged_records,
        p50: measured.acknowledged.value_at_quantile(0.5).map(Duration::from_nanos),
        sending: Duration::from_secs_f64(sending_s),
        write_back: Duration::from_secs_f64(write_back_s),
    }
}

impl Stairs for Staircase {
    fn step(
        &mut self,
        index: usize,
        length: Duration,
        stop: &AtomicBool,
    ) -> Result<Option<[Loaded; 2]>, RunError> {
        let mut session = self.steps.take().unwrap();
        let is_stopped = stop.load(Ordering::Relaxed);
        let halves = (!is_stopped).then(|| self.run_step(&mut session, index, length));
        self.steps = Some(session);
        Ok(halves)
    }

    fn top(&mut self, limits: TopLimits, stop: &AtomicBool) -> Result<Option<Loaded>, RunError> {
        let mut session = self.top.take().unwrap();
        let is_stopped = stop.load(Ordering::Relaxed);
        let top =
            (!is_stopped).then(|| self.run_top(&mut session, limits.length, limits.record_bytes));
        self.top = Some(session);
        Ok(top)
    }

    fn descend(&mut self) -> Vec<PathBuf> {
        (self.stored_bytes, self.logged_bytes) = (None, 0.0);
        Vec::new()
    }

    fn keep_round(&mut self) {
        self.kept =
            self.steps.iter_mut().chain(&mut self.top).filter_map(Session::result).collect();
    }

    fn death(&self) -> Option<&str> {
        None
    }

    fn results(&mut self) -> Vec<RunResult> {
        self.kept.clone()
    }
}
