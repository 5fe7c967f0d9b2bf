//! Implements the survey's `Machine` with the queueing model.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::model::{Cluster, DriveState, Load, Piece, SPREAD, UNLIMITED, World};
use super::observers::Trace;
use super::staircase::Staircase;
use crate::analysis::results::measured::{self, Measured};
use crate::analysis::results::procedure::Procedure;
use crate::analysis::results::schema::{self, RunResult, Status};
use crate::analysis::results::{described, folder};
use crate::config::cells::Cell;
use crate::config::workload::{Preset, Workload};
use crate::harness::machine::bare::writer::BareLoad;
use crate::harness::machine::cpu::examples::graviton;
use crate::harness::machine::cpu::topology::Topology;
use crate::harness::machine::host_facts::HostFacts;
use crate::harness::machine::probes::sequential::{Sequential, Written};
use crate::harness::machine::samplers::write_limit::WriteLimits;
use crate::harness::runner::remote::SharedHosts;
use crate::harness::runner::run::RunError;
use crate::harness::runner::session::staircase::{Stairs, Workloads};
use crate::harness::runner::session::{Method, Reading, Repeats};
use crate::kafka::types::{Acks, DurabilityMode, SystemKind};
use crate::runtime::measure::environment::{DiskIdentity, OtherWork};
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::studies::shared::disk_probes::Device;
use crate::studies::shared::machine::{Machine, Result, Work};
use crate::studies::shared::slices::Slice;

/// The seconds for which the load generator waits for its last responses.
pub(super) const DRAIN_S: f64 = 5.0;
const KAFKA_WARM_UP_S: f64 = 90.0;

#[derive(Clone)]
pub(super) struct Simulated {
    world: World,
    pub(super) other_work: Vec<OtherWork>,
    /// The seconds after which a safety check stops each load.
    pub(super) load_s_max: f64,
    pub(super) state: Rc<RefCell<State>>,
}

pub(super) struct State {
    pub(super) drive: DriveState,
    began_s: f64,
    occupied_bytes: f64,
    pub(super) random: ChaCha8Rng,
    pub(super) runs: Vec<Met>,
}

/// The rate of one judged run, and whether the run or its write-back met a pause of the modelled
/// disk or used up its burst credit.
#[derive(Clone, Copy)]
pub(super) struct Met {
    pub(super) bytes_per_s: f64,
    pub(super) is_of_search: bool,
    pub(super) has_met_pause: bool,
    pub(super) has_spent_credit: bool,
}

pub(super) struct Session {
    machine: Simulated,
    pub(super) workload: Workload,
    method: Method,
    pub(super) cells: Vec<(Cell, Vec<Measured>, schema::Cell)>,
    write_backs: Vec<Duration>,
    is_warm: bool,
}

impl Simulated {
    pub(super) fn new(mut world: World, seed: u64) -> Simulated {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let began_s = random.random_range(0.0..1e3);
        world.hang_at_s += began_s;
        let drive =
            DriveState { now_s: began_s, credit_bytes: world.burst_bytes, written_bytes: 0.0 };
        let state = State { drive, began_s, occupied_bytes: 0.0, random, runs: Vec::new() };
        let state = Rc::new(RefCell::new(state));
        Simulated { world, other_work: Vec::new(), load_s_max: UNLIMITED, state }
    }

    pub(super) fn disk(&self) -> DiskIdentity {
        DiskIdentity {
            device: Some("sim0".to_owned()),
            model: Some("simulated".to_owned()),
            capacity_bytes: Some(self.world.free_bytes as u64),
            mount_point: Some("/data".to_owned()),
            ..DiskIdentity::default()
        }
    }

    /// Lets a cluster take `seconds` to get ready, and longer if its disk hangs.
    pub(super) fn start(&self, seconds: f64) {
        self.sleep(Duration::from_secs_f64(seconds));
        let hang_s = self.world.hang_left_s(self.state.borrow().drive.now_s);
        self.sleep(Duration::from_secs_f64(hang_s));
    }

    /// Takes the space for `replica_bytes` of each replica.
    pub(super) fn occupy(&self, replica_bytes: f64) {
        let mut state = self.state.borrow_mut();
        state.occupied_bytes += self.world.copies * replica_bytes;
        assert!(state.occupied_bytes <= self.world.free_bytes, "the disk is full");
    }
}

impl Machine for Simulated {
    fn elapsed(&self) -> Duration {
        let state = self.state.borrow();
        Duration::from_secs_f64(state.drive.now_s - state.began_s)
    }

    fn sleep(&self, time: Duration) {
        self.state.borrow_mut().drive.spend(&self.world, time.as_secs_f64(), 0.0);
    }

    fn within(&self, time: Duration, interrupt: &AtomicBool, work: Work) -> Result<Option<bool>> {
        let deadline = self.elapsed() + time;
        let has_measured = work(interrupt)?;
        let is_whole = self.elapsed() < deadline && !interrupt.load(Ordering::Relaxed);
        Ok(is_whole.then_some(has_measured))
    }

    fn hosts(&self) -> Option<&SharedHosts> {
        None
    }

    fn facts(&self) -> Vec<HostFacts> {
        static LARGEST: LazyLock<Topology> = LazyLock::new(|| graviton(128));
        let (World { cpus, memory_bytes, free_bytes, .. }, mut topology) =
            (self.world, LARGEST.clone());
        topology.cores.truncate(cpus as usize);
        let environment = json!({
            "cpu": {"allowed_count": cpus as u32},
            "kernel": {"dirty_expire_centisecs": (100.0 * self.world.dirty_expiry_s) as u64},
            "limits": {"cgroup_cpus": finite(self.world.cpu_quota)},
            "device": {"name": "sim0", "model": "simulated"},
            "filesystem": {"kind": "xfs", "total_bytes": free_bytes as u64},
        });
        vec![HostFacts {
            topology,
            cpus: cpus.min(self.world.cpu_quota),
            memory_bytes: memory_bytes as u64,
            environment: environment.into(),
            ..HostFacts::default()
        }]
    }

    fn devices(&self) -> Result<Vec<Device>> {
        let each = [0, 1, 2].chunks(self.world.copies as usize);
        let bytes_per_s = finite(self.world.write_limit_bytes_per_s);
        let write_limits = WriteLimits { bytes_per_s, writes_per_s: None };
        Ok(each
            .map(|replicas| Device { replicas: replicas.into(), write_limits, ..Device::default() })
            .collect())
    }

    fn other_work(&self, _: Duration, _: &AtomicBool) -> Vec<OtherWork> {
        self.other_work.clone()
    }

    fn written_bytes(&self) -> Option<f64> {
        self.world.has_counters.then(|| self.state.borrow().drive.written_bytes)
    }

    fn no_direct(&self) -> Option<&str> {
        None
    }

    fn free_bytes(&self) -> u64 {
        (self.world.free_bytes - self.state.borrow().occupied_bytes) as u64
    }

    fn probe(&self, probe: Sequential, replicas: &[usize]) -> Result<Vec<Written>> {
        let (world, State { drive, random, .. }) = (&self.world, &mut *self.state.borrow_mut());
        let sharing = world.copies.min(replicas.len() as f64);
        let length_s = probe.length.as_secs_f64();
        let depth = sharing * probe.writers_per_replica as f64;
        let request_bytes = probe.write_bytes as f64;
        let mut most =
            world.by_requests(depth, request_bytes).min(world.burst_factor * world.bytes_per_s);
        if probe.mode.is_synced() {
            most = most
                .min(depth * request_bytes / world.sync_s.max(2.0 * depth / world.writes_per_s));
        }
        let in_time = (most * length_s).min(drive.credit_bytes + world.bytes_per_s * length_s);
        let bytes = in_time.min(sharing * probe.bytes_max as f64).max(depth * request_bytes);
        let mut took_s = (bytes / most).max((bytes - drive.credit_bytes) / world.bytes_per_s);
        took_s *= random.random_range(1.0..1.1);
        took_s += match world.pause_at(drive.now_s) {
            (true, left_s) => left_s,
            (false, left_s) if left_s < took_s => world.pause_s,
            _ => 0.0,
        };
        drive.spend(world, took_s, bytes);
        let written = |replica: &usize| {
            let factor = if *replica < 2 { world.others_faster as f64 } else { 1.0 };
            Written {
                bytes_per_s: factor * bytes / sharing / took_s,
                bytes: (bytes / sharing) as u64,
            }
        };
        Ok(replicas.iter().map(written).collect())
    }

    fn write_bare(&self, load: &BareLoad, _: bool) -> Result<Slice> {
        let seconds = (load.warmup + load.duration).as_secs_f64();
        let rate_per_s = f64::from(load.records_per_s);
        let world =
            World { cpus: UNLIMITED, cpu_quota: UNLIMITED, round_trip_s: 0.0, ..self.world };
        let writes = Load {
            bytes_per_s: rate_per_s * load.record_bytes as f64,
            record_bytes: load.record_bytes as f64,
            is_synced: load.mode.is_synced(),
            waits_for_all: false,
            is_fast: !load.mode.is_synced(),
            is_kafka: false,
            partitions: load.shards.into(),
            segment_bytes: UNLIMITED,
            linger_s: load.linger.as_secs_f64(),
        };
        let drive = &mut self.state.borrow_mut().drive;
        let mut writers = Cluster::new(&world, writes, *drive, seconds);
        let mut histogram = LatencyHistogram::new();
        for piece in pieces(&mut writers, seconds, |_| false) {
            let records = (piece.to.acknowledged - piece.from.acknowledged) * rate_per_s;
            let wait_s = piece.waits_s().iter().sum::<f64>() / 2.0;
            for (factor, share) in SPREAD {
                histogram.record_n_ns(
                    (1e9 * (wait_s + factor * piece.usual_s)) as u64,
                    (share * records) as u64,
                );
            }
        }
        *drive = writers.drive;
        Ok(Slice {
            durability: load.mode.name().to_owned(),
            rate_per_s,
            achieved_per_s: rate_per_s,
            missing_records: 0,
            latency: measured::latency(&histogram),
            slowest_stage: None,
            contamination: json!({}),
        })
    }

    fn delete(&self, _: Vec<PathBuf>) -> Result<()> {
        let bytes = std::mem::take(&mut self.state.borrow_mut().occupied_bytes);
        self.sleep(Duration::from_secs_f64(0.05 + bytes / 50e9));
        Ok(())
    }

    fn check_rings(&self, _: usize) -> Result<()> {
        Ok(())
    }

    fn check(&self, _: &Workload) -> Result<()> {
        Ok(())
    }

    fn open(&self, workload: Workload, method: Method) -> Result<Box<dyn Repeats>> {
        Ok(Box::new(Session::new(self, workload, method)))
    }

    fn staircase(&self, workloads: Workloads) -> Result<Box<dyn Stairs>> {
        Ok(Box::new(Staircase::new(self, workloads)))
    }
}

fn finite(limit: f64) -> Option<f64> {
    (limit < UNLIMITED).then_some(limit)
}

/// Advances by `seconds`, or until `is_done`.
pub(super) fn pieces(
    cluster: &mut Cluster<'_>,
    seconds: f64,
    is_done: fn(&mut Cluster<'_>) -> bool,
) -> Vec<Piece> {
    let end_s = cluster.at.time + seconds;
    let mut pieces = Vec::new();
    while cluster.at.time < end_s - 1e-8 && !is_done(cluster) {
        pieces.push(cluster.advance(end_s - cluster.at.time));
    }
    pieces
}

/// Ends the load and writes the page cache back. Returns the pieces of each second that this took.
pub(super) fn write_back(cluster: &mut Cluster<'_>) -> Vec<Vec<Piece>> {
    cluster.load_s = cluster.at.acknowledged;
    let mut seconds = Vec::new();
    while cluster.flush() {
        seconds.push(pieces(cluster, 1.0, |cluster| !cluster.flush()));
    }
    seconds
}

impl Session {
    pub(super) fn new(machine: &Simulated, workload: Workload, method: Method) -> Session {
        let cells = workload.cells().into_iter().map(|planned| {
            let mut cell = measured::cell(&workload, &planned, &[], None);
            cell.status = Status::Complete;
            cell.status_reason = None;
            cell.set_procedure(if method.cutoff.is_some() {
                Procedure::UnbrokenRun
            } else {
                Procedure::StandingTopic
            });
            (planned, Vec::new(), cell)
        });
        let machine = machine.clone();
        let cells = cells.collect();
        Session { machine, workload, method, cells, write_backs: Vec::new(), is_warm: false }
    }

    pub(super) fn world(&self, cell: &Cell) -> World {
        World { round_trip_s: cell.cluster.zone_rtt.as_secs_f64(), ..self.machine.world }
    }

    /// Returns the most bytes that retention leaves in one replica's logs.
    pub(super) fn retained_bytes(&self, load: &Load) -> f64 {
        let retention =
            self.workload.cluster.retention_bytes.map_or(f64::INFINITY, |bytes| bytes as f64);
        load.partitions * (retention + 2.0 * load.segment_bytes)
    }

    pub(super) fn record(&mut self, index: usize, trace: &Trace, measured: Measured) {
        let (planned, repeats, cell) = &mut self.cells[index];
        trace.add_to(cell, &measured, planned.system == SystemKind::Kafka);
        repeats.push(measured);
    }

    pub(super) fn load(&self, cell: &Cell) -> Load {
        let world = &self.machine.world;
        let workload = &self.workload;
        let mut load = Load {
            bytes_per_s: cell
                .pacing
                .rate_per_s()
                .map_or(1e11, |rate| rate as f64 * cell.record_bytes as f64),
            record_bytes: cell.record_bytes as f64,
            is_synced: cell.durability != DurabilityMode::PageCache,
            waits_for_all: cell.acks == Acks::All,
            is_fast: workload.matrix.presets == [Preset::Fast],
            is_kafka: cell.system == SystemKind::Kafka,
            partitions: cell.partitions.into(),
            segment_bytes: workload.cluster.segment_bytes as f64,
            linger_s: workload.load.linger.as_secs_f64(),
        };
        if cell.pacing.rate_per_s().is_none() {
            // A load without a fixed rate sends as much as the cluster accepts.
            let drive = DriveState { now_s: 0.0, ..self.machine.state.borrow().drive };
            let first = Cluster::new(world, load, drive, 1.0).advance(1e-3).to;
            load.bytes_per_s *= first.acknowledged / first.time;
            load.linger_s = load.partitions * workload.load.batch_bytes as f64 / load.bytes_per_s;
        }
        load
    }

    /// Returns the seconds after which a `load` at maximum throughput has written all that it may.
    /// A paced load is never ended that way, so that its plan alone must keep the write cap.
    fn affordable_s(&self, cell: &Cell, load: Load) -> f64 {
        let bytes_max = self.method.write_bytes_max.filter(|_| cell.pacing.rate_per_s().is_none());
        bytes_max.map_or(UNLIMITED, |bytes_max| {
            let world = self.world(cell);
            let mut cluster = Cluster::new(&world, load, DriveState::default(), 1.0);
            pieces(&mut cluster, 1.0, |_| false);
            write_back(&mut cluster);
            bytes_max / cluster.drive.written_bytes
        })
    }

    fn run(&mut self, cell: &Cell) -> Trace {
        let load = self.load(cell);
        let timing = &self.workload.load;
        let world = &self.world(cell);
        let start_s = if self.method.keeps_clusters { 0.05 } else { world.start_s() };
        self.machine.start(if load.is_kafka && !self.is_warm { KAFKA_WARM_UP_S } else { start_s });
        let warmup_s = timing.warmup.as_secs_f64();
        let load_s = (warmup_s + timing.duration.as_secs_f64())
            .min(self.machine.load_s_max.min(self.affordable_s(cell, load)).max(warmup_s + 0.05));
        let mut backlog_s_max = f64::INFINITY;
        if let Some(cutoff) = self.method.cutoff {
            backlog_s_max =
                cutoff.under(cell.durability).backlog_max(timing.duration).as_secs_f64();
        }
        let mut state = self.machine.state.borrow_mut();
        let mut cluster = Cluster::new(world, load, state.drive, load_s);
        pieces(&mut cluster, warmup_s, |_| false);
        let mut seconds = Vec::new();
        let mut measured_s = ((load_s - warmup_s) * 1e6).round() / 1e6;
        let mut overload = self.method.overload;
        let mut late_s = 0.0;
        while (seconds.len() as f64) < measured_s {
            let mut second =
                pieces(&mut cluster, (measured_s - seconds.len() as f64).min(1.0), |_| false);
            let noise = state.random.random_range(0.95..1.05);
            second.iter_mut().for_each(|piece| piece.usual_s *= noise);
            let has_failed = overload.as_mut().is_some_and(|overload| {
                let limit_s = overload.limit.map_or(f64::MAX, |limit| limit.as_secs_f64());
                late_s += second.iter().map(|piece| piece.late_s(limit_s)).sum::<f64>();
                let [due_s, acknowledged_s] =
                    [cluster.at.time, cluster.at.acknowledged].map(|at| (at - warmup_s).max(0.0));
                overload.read(Reading { due_s, acknowledged_s, late_s }, load_s - warmup_s)
            });
            seconds.push(second);
            if has_failed || cluster.at.time - cluster.at.acknowledged > backlog_s_max {
                measured_s = measured_s.min(seconds.len() as f64);
                cluster.load_s = cluster.at.time;
            }
        }
        let has_met_pause = seconds.iter().flatten().any(|piece| piece.is_paused);
        if cell.pacing.rate_per_s().is_some() {
            let stall_s = self
                .method
                .cutoff
                .map_or(0.0, |cutoff| cutoff.under(cell.durability).stall_max.as_secs_f64());
            seconds.push(pieces(&mut cluster, DRAIN_S.max(stall_s), |cluster| {
                cluster.at.consumed > cluster.load_s - 1e-6
            }));
        }
        let write_back = write_back(&mut cluster);
        if self.method.keeps_partial {
            let has_spent_credit =
                seconds.iter().chain(&write_back).flatten().any(|piece| piece.is_out_of_credit);
            state.runs.push(Met {
                bytes_per_s: load.bytes_per_s,
                is_of_search: overload.is_some(),
                has_met_pause,
                has_spent_credit,
            });
        }
        state.drive = cluster.drive;
        drop(state);

        self.machine.occupy(self.retained_bytes(&load).min(cluster.load_s * load.bytes_per_s));
        if self.method.stays_warm || self.method.deletes_clusters {
            // The load's topic or its whole cluster is deleted at once, which frees its space.
            self.machine.state.borrow_mut().occupied_bytes = 0.0;
        }
        let is_timed = self.method.cutoff.is_some() && !load.is_synced;
        let after_s = (cluster.at.time - warmup_s - measured_s).max(0.0);
        self.write_backs.extend(is_timed.then(|| Duration::from_secs_f64(after_s)));
        Trace {
            times_reads: self.method.times_reads,
            warmup_s,
            seconds,
            write_back: is_timed.then_some(write_back),
            ..Trace::of(*world, &load, measured_s)
        }
    }
}

impl Repeats for Session {
    fn repeat(&mut self, _: &AtomicBool, _: &dyn Fn(&str)) -> std::result::Result<(), RunError> {
        for index in 0..self.cells.len() {
            let planned = self.cells[index].0;
            let trace = self.run(&planned);
            let measured = trace.measured(self.cells[index].1.len(), planned.record_bytes as u64);
            self.record(index, &trace, measured);
        }
        Ok(())
    }

    fn renew(&mut self, workload: Workload, method: Method) {
        *self = Session { is_warm: true, ..Session::new(&self.machine, workload, method) };
    }

    fn stop_clusters(&mut self) {}

    fn death(&self) -> Option<&str> {
        None
    }

    fn cells(&self) -> Vec<(Cell, &[Measured])> {
        self.cells.iter().map(|(planned, repeats, _)| (*planned, &repeats[..])).collect()
    }

    fn write_backs(&self) -> &[Duration] {
        &self.write_backs
    }

    fn warm_up_bytes(&self) -> f64 {
        0.0
    }

    fn folders(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    fn result(&mut self) -> Option<RunResult> {
        static BLANK: LazyLock<RunResult> = LazyLock::new(|| {
            let stored = folder::load(Path::new("fixtures/results/v2/paced.json")).unwrap();
            RunResult {
                cells: Vec::new(),
                floors: Vec::new(),
                warnings: Vec::new(),
                environment: json!({}).into(),
                ..stored
            }
        });
        self.cells[0].1.first()?;
        Some(RunResult {
            environment: self.machine.facts().remove(0).environment,
            workload: described::workload(&self.workload),
            cells: self.cells.iter().map(|(.., cell)| cell.clone()).collect(),
            ..BLANK.clone()
        })
    }
}
