//! Runs the load generator for one cell of a block, with or without faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::assignment::{across_fetchers, assignment};
use super::long_outage::{LongOutage, place_leaders};
use super::subscribers::Subscribers;
use super::{BlockRun, Run};
use crate::config::workload::{ConsumerThread, Group, Load, Partitioner};
use crate::harness::deployment::System;
use crate::harness::deployment::embedded::ClusterError;
use crate::harness::machine::samplers::stall_sampler::{Effort, LocalBroker, StallSampler};
use crate::harness::runner::deploy::deployment::Deployment;
use crate::harness::runner::inject::{self, LoadOutcome};
use crate::harness::runner::observe::stalls::ObservedStalls;
use crate::harness::runner::plan::cell;
use crate::harness::runner::reason::with_sources;
use crate::harness::runner::run::RunError;
use crate::kafka::types::striping::Stripe;
use crate::kafka::types::{Acks, ErrorCode, SystemKind};
use crate::load::client::cluster_view::unfenced;
use crate::load::client::current_load::{CurrentLoad, WatchedLoad};
use crate::load::client::gauges::LoadGauges;
use crate::load::driver::controls::Controls;
use crate::load::driver::error::DriverError;
use crate::load::driver::load::LoadMode;
use crate::load::driver::outcome::CellOutcome;
use crate::load::driver::run::run_cell;
use crate::load::driver::schedule::Arrivals;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::tap::Tap;
use crate::load::driver::{self, Phase};
use crate::runtime::engine::allowed_cpus;
use crate::runtime::measure::evidence::LoadEvidence;
use crate::runtime::measure::stalls::finder::Finders;

/// How long to retry topic creation while brokers are still registering.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(20);
const REGISTER_POLL: Duration = Duration::from_millis(20);
/// The timeout of one request for the unfenced brokers.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The standard deviations by which the number of Poisson arrivals may fall short of its mean
/// before the missing records count as waiting.
const POISSON_DEVIATIONS: f64 = 5.0;

impl BlockRun<'_, '_> {
    /// Completes `spec` for this block's cluster and this machine's CPUs, and returns it with the
    /// controls for one run of it.
    pub(super) fn complete_spec(&mut self, spec: &CellSpec) -> (CellSpec, Controls) {
        let workload = &self.run.settings.workload;
        let is_local = self.system.seen().is_some() && self.run.deployment.hosts().is_none();
        let pin = is_local && workload.cluster.pin;
        // Count the CPUs that local nodes leave unavailable to the load generator. With pinning
        // that is none, since this thread is already confined to its own CPUs. Use the highest
        // number of shards (event loops for each broker) of any cell, so that the load generator
        // has equally many threads in all cells.
        let shards = workload.matrix.shards.iter().copied().max().unwrap_or(1);
        let taken = if is_local && !pin { workload.cluster.brokers * shards + 1 } else { 0 };
        let cpus = allowed_cpus().map_or(1, |cpus| cpus.len());
        let free_cpus = if self.method().has_one_thread { 1 } else { cpus.saturating_sub(taken) };
        let mut spec = CellSpec { pin, late_limit: self.method().late_limit, ..spec.clone() };
        if workload.load.consumer_thread == ConsumerThread::Auto {
            spec.separate_consumers = free_cpus >= 2 * spec.threads;
        }
        let mut controls =
            Controls { topic: self.topic.clone().unwrap_or_default(), ..Controls::default() };
        if let System::External(external) = &self.system {
            spec.other_brokers = external.broker_addresses();
            spec.brokers = spec.other_brokers.len().max(1);
            spec.assignment = external.assignment().to_vec();
            spec.fetch_connections = spec.fetch_connections.max(external.load.fetch_connections);
            spec.backs_off = true;
            spec.may_reuse_bodies = true;
            spec.key_seed = external.load.key_seed;
            spec.start_at = external.load.start_at;
            controls.write_limit.clone_from(&external.load.write_limit);
            let planned = external.load.gauges.clone();
            controls.gauges = planned.or_else(|| Some(watch_anew(&external.load.current, &spec)));
        } else {
            spec.brokers = workload.cluster.brokers;
            let are_apart = workload.has_distance() || self.run.deployment.hosts().is_some();
            spec.assignment = assignment(&workload.cluster, are_apart);
            self.await_unfenced(spec.assignment.len());
            if self.method().follows_long_outage {
                place_leaders(&mut spec, &workload.faults);
            }
            if self.system.seen().is_some_and(|cluster| cluster.system() == SystemKind::Kafka) {
                let fetchers = workload.cluster.kafka_fetchers();
                spec.assignment = across_fetchers(&spec.assignment, spec.partitions, fetchers);
            }
        }
        (spec, controls)
    }

    /// Waits until `brokers` brokers are unfenced, since a fenced broker would not become the
    /// leader of its assigned partitions. Gives up silently, because the load generator reports a
    /// broker that has exited or never registers.
    fn await_unfenced(&mut self, brokers: usize) {
        let (bootstrap, deadline) = (self.system.bootstrap(), Instant::now() + REGISTER_TIMEOUT);
        while unfenced(bootstrap, DESCRIBE_TIMEOUT).is_none_or(|ids| ids.len() < brokers)
            && self.system.check_running().is_ok()
            && !self.run.stop.load(Ordering::Relaxed)
            && Instant::now() < deadline
        {
            thread::sleep(REGISTER_POLL);
        }
    }

    /// Runs a measured cell with all its consumers and faults.
    pub(crate) fn load_and_inject(
        &mut self,
        spec: &CellSpec,
        group: Option<Group>,
    ) -> Result<LoadOutcome, RunError> {
        let load = &self.run.settings.workload.load;
        let mut tap = Tap::new(load.backlog_bytes > 0);
        let wait_limit = self.method().p99_limit.map(|limit| limit.saturating_sub(load.linger));
        tap.stalls = Arc::new(Finders::new(wait_limit));
        tap.consumed_seconds = self.method().times_reads.then(Default::default);
        tap.longest_read_ns = self.method().follows_long_outage.then(Default::default);
        tap.light_reads = self.method().follows_long_outage.then(Default::default);
        let tap = Arc::new(tap);
        let (spec, mut controls) = self.complete_spec(spec);
        controls.tap = Arc::clone(&tap);
        let effort = match spec.load {
            LoadMode::OpenLoop { .. } | LoadMode::ClosedLoop { .. } => Effort::PACED,
            LoadMode::MaxThroughput => Effort::MAX_THROUGHPUT,
        };
        let start = || StallSampler::start(&self.local_brokers(), Arc::clone(&tap.stalls), effort);
        let sampler =
            (spec.acks != Acks::None).then(start).transpose().map_err(RunError::Thread)?;
        let driven = Subscribers::new(load, &spec, &tap, &self.system)
            .on(&controls.topic)
            .beside(|| self.drive_under_faults(&spec, controls, group))?;
        if let Some((sampler, watch)) = sampler.zip(self.watch.as_mut()) {
            let (evidence, episodes) = (sampler.finish(), tap.stalls.take());
            watch.stalls = Some(ObservedStalls { acks: spec.acks, episodes, evidence });
            watch.consumed_intervals =
                tap.take_consumed_seconds().iter().map(cell::interval).collect();
        }
        Ok(driven)
    }

    fn local_brokers(&self) -> Vec<LocalBroker> {
        let Some(cluster) = self.system.seen() else { return Vec::new() };
        let local = cluster.brokers().iter().filter_map(|broker| {
            let data_dir = cluster.data_dir(broker.id);
            Some(LocalBroker { id: broker.id, pid: broker.pid()?, data_dir })
        });
        local.collect()
    }

    /// Runs one trial load of the search for the saturation rate. The workload's additional
    /// consumers run too, except those that drain a backlog.
    pub(crate) fn drive_probe(
        &mut self,
        spec: &CellSpec,
    ) -> Result<(CellOutcome, LoadEvidence), RunError> {
        let load = Load { backlog_bytes: 0, ..self.run.settings.workload.load.clone() };
        let (spec, controls) = self.complete_spec(spec);
        let tap = Arc::clone(&controls.tap);
        Subscribers::new(&load, &spec, &tap, &self.system)
            .beside(|| self.drive_with(&spec, controls).map(LoadOutcome::undisturbed))
            .map(|driven| (driven.outcome, driven.load))
    }

    fn drive_under_faults(
        &mut self,
        spec: &CellSpec,
        controls: Controls,
        group: Option<Group>,
    ) -> Result<LoadOutcome, RunError> {
        let workload = &self.run.settings.workload;
        let method = self.method();
        if !(workload.faults.is_empty() && group.is_none())
            && let Some(cluster) = self.system.seen_mut()
        {
            let Run { deployment, stop, progress, slices, .. } = &mut *self.run;
            if let Deployment::Managed { launch, .. } = deployment {
                let (bootstrap, controls, executable) =
                    (cluster.bootstrap(), &controls, &launch.executable);
                let mut drive = |stop: &AtomicBool| {
                    let (load, experiment) = ((spec, controls), (workload, group));
                    inject::drive(cluster, load, experiment, method, executable, stop, progress)
                };
                let Some(slices) = slices.as_mut().filter(|_| method.follows_long_outage) else {
                    return drive(stop);
                };
                let driven = {
                    let is_capped = &slices.cap_check();
                    LongOutage { workload, spec, controls, bootstrap, stop, is_capped }
                        .beside(drive)
                };
                slices.check_cap();
                return driven;
            }
        }
        self.drive_with(spec, controls).map(LoadOutcome::undisturbed)
    }

    /// Runs the load generator. Retries topic creation while newly started brokers are registering.
    pub(crate) fn drive(
        &mut self,
        spec: &CellSpec,
    ) -> Result<(CellOutcome, LoadEvidence), RunError> {
        let (spec, controls) = self.complete_spec(spec);
        self.drive_with(&spec, controls)
    }

    /// Runs the load generator like [`BlockRun::drive`], but with round-robin partitioning, so that
    /// even a few records reach all partitions.
    pub(crate) fn drive_every_partition(
        &mut self,
        spec: &CellSpec,
    ) -> Result<(CellOutcome, LoadEvidence), RunError> {
        let mut spec = CellSpec { partitioner: Partitioner::RoundRobin, ..spec.clone() };
        spec.producers.count = 0;
        self.drive(&spec)
    }

    fn drive_with(
        &mut self,
        spec: &CellSpec,
        controls: Controls,
    ) -> Result<(CellOutcome, LoadEvidence), RunError> {
        let mut cutoff = self.cutoff.or(self.method().cutoff);
        let mut overload = self.method().overload;
        let BlockRun { run: Run { progress, stop, slices, .. }, system, cpu, watch, .. } = self;
        let deadline = Instant::now() + REGISTER_TIMEOUT;
        let bootstrap = system.bootstrap();
        let mut spec = spec.clone();
        if let System::External(external) = &*system {
            spec.topic_configs = external.topic_settings(&spec.topic_configs);
            cutoff.take_if(|_| external.load.outlasts_backlog);
        }
        if controls.gauges.as_ref().is_some_and(|gauges| gauges.take_stop()) {
            return Err(DriverError::Stopped.into());
        }
        let mut is_reported = false;
        loop {
            let halt = AtomicBool::new(false);
            let mut show = |now: driver::Progress| {
                cpu.look(system.seen(), &now);
                if let Some((warmup, note)) = watch.as_mut().and_then(|watch| watch.observe(&now)) {
                    controls.warmup_ns.store(warmup.as_nanos() as u64, Ordering::Relaxed);
                    progress.event(&note);
                }
                if now.phase == Phase::WarmUp {
                    // Restart the CPU samples during every warm-up. This drops the samples of a
                    // measured period that was not steady and so became part of the warm-up.
                    cpu.restart();
                }
                progress.cell_goes_on(now);
                // Stop the load if a node exits during setup, because the topic would never become
                // ready. If a node exits under load, continue and measure the effect.
                let setting_up = matches!(now.phase, Phase::Describing | Phase::Connecting);
                let running = system.check_running();
                if let (Err(error), false) = (&running, is_reported) {
                    progress.event(&with_sources(error));
                    is_reported = true;
                }
                let lost = setting_up && running.is_err();
                let is_cut_off = cutoff.is_some_and(|cutoff| cutoff.is_reached(&spec, &now))
                    || (now.phase == Phase::Measuring
                        && slices.as_mut().is_some_and(|slices| slices.check_cap()))
                    || overload.as_mut().is_some_and(|overload| overload.watch(&spec, &now))
                    || controls
                        .gauges
                        .as_ref()
                        .is_some_and(|gauges| report_to(gauges, &spec, &now));
                halt.store(lost || is_cut_off || stop.load(Ordering::Relaxed), Ordering::Relaxed);
            };
            let error = match run_cell(bootstrap, &spec, &controls, &halt, &mut show) {
                Ok(outcome) => return Ok(outcome),
                Err(error) => error,
            };
            system.check_running().map_err(ClusterError::from)?;
            let registering = matches!(
                error,
                DriverError::TopicRefused { code: ErrorCode::InvalidReplicationFactor, .. }
            );
            let is_over = Instant::now() > deadline || stop.load(Ordering::Relaxed);
            if system.seen().is_none() || !registering || is_over {
                return Err(error.into());
            }
            thread::sleep(REGISTER_POLL);
        }
    }
}

/// Makes the load of `spec` the one that the safety checks watch, and returns its new counters.
fn watch_anew(current: &CurrentLoad, spec: &CellSpec) -> Arc<LoadGauges> {
    let gauges = Arc::new(LoadGauges::new(spec.partitions, Stripe::default(), false, None));
    let scheduled_per_s = match spec.load {
        LoadMode::OpenLoop { rate, .. } => Some(rate.records_per_s()),
        LoadMode::ClosedLoop { .. } | LoadMode::MaxThroughput => None,
    };
    current.set(WatchedLoad {
        gauges: Arc::clone(&gauges),
        scheduled_per_s,
        duration: spec.duration,
    });
    gauges
}

/// Publishes the load's topic and backlog in `gauges`, for the safety checks that protect an
/// existing cluster. Returns whether those checks have asked for the load to stop.
fn report_to(gauges: &LoadGauges, spec: &CellSpec, now: &driver::Progress) -> bool {
    gauges.topic.get_or_init(|| spec.topic.clone());
    gauges.sent_ms.store(now.elapsed.min(now.load_length).as_millis() as u64, Ordering::Relaxed);
    let is_overdue = now.phase == Phase::Draining && now.in_flight_batches > 0;
    let overdue =
        if is_overdue { now.elapsed.saturating_sub(now.load_length) } else { Duration::ZERO };
    gauges.overdue_ms.store(overdue.as_millis() as u64, Ordering::Relaxed);
    if let (LoadMode::OpenLoop { rate, arrivals }, Phase::Measuring) = (spec.load, now.phase) {
        // The warm-up may have been extended beyond `spec.warmup`.
        let measured = (now.elapsed + spec.duration).saturating_sub(now.load_length);
        let mean = rate.records_per_s() * measured.as_secs_f64();
        let due = match arrivals {
            Arrivals::Uniform => mean,
            Arrivals::Poisson => mean - POISSON_DEVIATIONS * mean.sqrt(),
        };
        let done =
            if spec.acks == Acks::None { now.records_sent } else { now.records_acknowledged };
        gauges.waiting_records.store((due as u64).saturating_sub(done), Ordering::Relaxed);
    }
    gauges.take_stop()
}
