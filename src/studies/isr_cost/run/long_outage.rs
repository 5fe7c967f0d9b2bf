//! Decides whether an incident of `isr-cost` fits the time, the free space and the write cap,
//! and measures it with and without the min-ISR gate.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::Duration;

use super::schedule::replica_factor;
use super::{Job, Runner, division, lowering};
use crate::analysis::results::schema::RunResult;
use crate::config::units::show_duration;
use crate::config::workload::Workload;
use crate::harness::runner::reason::with_sources;
use crate::kafka::types::DurabilityMode;
use crate::studies::isr_cost::long_outage::findings::{self, Event, Unusable};
use crate::studies::isr_cost::long_outage::incident::Incident;
use crate::studies::isr_cost::long_outage::plan::{
    Gate, LongChoices, LongPlan, SEGMENT_BYTES_MIN, Threads,
};
use crate::studies::isr_cost::long_outage::stored::LongOutage;
use crate::studies::shared::budget::DELETION_COOL_DOWN;
use crate::studies::shared::cost::{self, Cost};
use crate::studies::shared::disk_probes::{Drive, Sample};
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::need::RECORDS_PER_S_MIN;
use crate::studies::shared::plan::{Host, Plan, Sizes};
use crate::studies::shared::questions::mode_label;
use crate::studies::shared::request::{Request, SurveyError};
use crate::studies::shared::sizing;
use crate::studies::shared::start::ASSUMED_BYTES_PER_S;
use crate::studies::shared::summary::number;
use crate::studies::shared::system::System;

/// The seconds that one run needs to start and stop its cluster, and to delete its logs.
const OVERHEAD_S: f64 = 4.0;
const KAFKA_OVERHEAD_S: f64 = 35.0;
/// The seconds after the followers' return that a run needs besides the catching up itself: to see
/// that the cluster has settled, or that the followers are too slow.
const OBSERVING_S: f64 = 10.0;
/// The time for catching up as a multiple of the outage: the least that a run must have room for,
/// what the budget reserves, and the most that is awaited. Followers that copy three times as fast
/// as the load need the least.
const CATCH_UP_LEAST: f64 = 0.5;
const CATCH_UP_RESERVED: f64 = 3.0;
const CATCH_UP_MOST: f64 = 10.0;
/// The fraction of the free space that the logs may take.
const SPACE_FRACTION: f64 = 0.9;
/// The segments that each log of ackmark's brokers allocates ahead of its records.
const SEGMENTS_AHEAD: f64 = 2.0;

/// One incident, with what one run of it takes.
#[derive(Clone)]
pub(super) struct LongWork {
    pub(super) plan: LongPlan,
    directories: Vec<PathBuf>,
    /// The time and the bytes of one run up to the followers' return.
    until_return: Cost,
    /// The bytes that all replicas write in each second.
    bytes_per_s: f64,
    /// The fraction of all replicas that the fullest disk holds.
    disk_fraction: f64,
    /// The space that all replicas allocate ahead of their records.
    allocated_bytes: f64,
}

/// The outcome of an incident: its findings and results, or the reason why it has none.
type Measured = std::result::Result<(LongOutage, Vec<RunResult>), String>;

impl LongWork {
    /// Plans `incident`, or says why it cannot run on `machine` with these flags.
    pub(super) fn new(
        request: &Request,
        job: &Job,
        incident: Incident,
        machine: &dyn Machine,
    ) -> std::result::Result<LongWork, String> {
        let host = host(machine);
        let plan = LongPlan::new(incident, &job.choices, job.long, threads(machine, &host))?;
        let described = |error: SurveyError| with_sources(&error);
        let devices = machine.devices().map_err(described)?.len() as u32;
        let replicas = plan.cluster.replication_factor;
        let disk_fraction = f64::from(replicas.div_ceil(devices.max(1))) / f64::from(replicas);
        let directories = request.directories[1..].to_vec();
        let work = LongWork::estimated(plan, directories, disk_fraction).map_err(described)?;
        let workload = work.workload(Gate::With, OBSERVING_S).map_err(described)?;
        // Only a trial write can check `O_DIRECT`, and a dry run makes none. The other checks, such
        // as that of the locked memory for all shards, do not depend on the mode.
        let mut buffered = workload.clone();
        if work.plan.mode.is_direct() {
            buffered.matrix.durabilities = vec![DurabilityMode::Fsync];
        }
        machine.check(&buffered).map_err(described)?;
        let needed_bytes = replica_factor(&workload) * cost::memory_bytes(&workload) as f64;
        if needed_bytes > host.memory_bytes as f64 {
            return Err(format!(
                "it needs {} GB of memory, but the brokers have {} GB",
                number(needed_bytes / 1e9),
                number(host.memory_bytes as f64 / 1e9)
            ));
        }
        Ok(work)
    }

    /// Estimates the time, the writes and the space that one run of `plan` takes.
    fn estimated(
        plan: LongPlan,
        directories: Vec<PathBuf>,
        disk_fraction: f64,
    ) -> Result<LongWork> {
        let logs = f64::from(plan.cluster.replication_factor * plan.load.partitions);
        let (load_s, is_kafka) =
            (plan.until_return().as_secs_f64(), plan.load.system == System::Kafka);
        let mut work = LongWork {
            plan,
            directories,
            until_return: Cost::default(),
            bytes_per_s: 0.0,
            disk_fraction,
            allocated_bytes: 0.0,
        };
        let workload = work.workload(Gate::With, OBSERVING_S)?;
        let scale = replica_factor(&workload);
        let load = cost::of_cell(&workload, &workload.cells()[0], f64::INFINITY);
        work.bytes_per_s = scale * load.bytes / cost::load_s(&workload);
        let overhead_s = if is_kafka { KAFKA_OVERHEAD_S } else { OVERHEAD_S };
        work.until_return = Cost {
            seconds: load_s + overhead_s,
            bytes: load_s * work.bytes_per_s + scale * cost::fixed_bytes(&workload),
        };
        if !is_kafka {
            work.allocated_bytes = logs * SEGMENTS_AHEAD * workload.cluster.segment_bytes as f64;
        }
        Ok(work)
    }

    /// Returns the same incident with another `load`.
    pub(super) fn at(&self, load: LongChoices) -> Result<LongWork> {
        let mut plan = self.plan.clone();
        plan.load = load;
        LongWork::estimated(plan, self.directories.clone(), self.disk_fraction)
    }

    pub(super) fn incident(&self) -> Incident {
        self.plan.incident
    }

    /// Returns a workload with the cluster of all runs.
    pub(super) fn example(&self) -> Option<Workload> {
        self.workload(Gate::With, OBSERVING_S).ok()
    }

    fn workload(&self, gate: Gate, after_return_s: f64) -> Result<Workload> {
        let mut workload = self.plan.workload(gate, Duration::from_secs_f64(after_return_s))?;
        workload.cluster.more_data_dirs.clone_from(&self.directories);
        Ok(workload)
    }

    /// Returns the seconds after the followers' return that allow for catching up during `outages`
    /// times the length of the outage.
    fn after_return_s(&self, outages: f64) -> f64 {
        OBSERVING_S + outages * self.plan.load.outage.as_secs_f64()
    }

    /// Returns the cost of one run that allows for catching up during `outages` times the length of
    /// the outage.
    fn run_cost(&self, outages: f64) -> Cost {
        let seconds = self.after_return_s(outages);
        self.until_return.plus(Cost { seconds, bytes: seconds * self.bytes_per_s })
    }

    /// Returns the number of runs that the incident is expected to need.
    fn runs(&self) -> f64 {
        if self.plan.expects_gate() && !self.plan.expects_overload() { 2.0 } else { 1.0 }
    }

    /// Returns the least that one run needs. Except in a freeze, the leaders share the work of
    /// serving a single follower, which can usually catch up within the time for observing.
    fn least_run(&self) -> Cost {
        self.run_cost(if self.plan.incident == Incident::Freeze { CATCH_UP_LEAST } else { 0.0 })
    }

    /// Returns the least that the expected runs together need.
    pub(super) fn least(&self) -> Cost {
        self.least_run().times(self.runs())
    }

    /// Returns the least that all of `works` need.
    pub(super) fn total<'a>(works: impl IntoIterator<Item = &'a LongWork>) -> Cost {
        works.into_iter().map(LongWork::least).fold(Cost::default(), Cost::plus)
    }

    /// Returns the seconds that the budget reserves for the expected runs, if it can.
    pub(super) fn reserved_s(&self) -> f64 {
        self.runs() * self.run_cost(CATCH_UP_RESERVED).seconds
    }

    /// Checks that the runs fit into what is `left` once `spent` is used, and that one run fits
    /// into `free_bytes`. Otherwise says what the user can change.
    pub(super) fn check(
        &self,
        spent: Cost,
        left: Cost,
        free_bytes: u64,
    ) -> std::result::Result<(), String> {
        let (least, load) = (self.least(), self.plan.load);
        if least.seconds > left.seconds {
            return Err(format!(
                "an outage of {} needs a --budget of at least {:.0}s",
                show_duration(load.outage),
                (spent.seconds + least.seconds).ceil()
            ));
        }
        let lower_rate =
            |fraction: f64| self.rate_advice(fraction * load.bytes_per_s, left.bytes, free_bytes);
        if least.bytes > left.bytes {
            return Err(format!(
                "it needs a --max-write of about {}GB{}",
                number(1.1 * (spent.bytes + least.bytes) / 1e9),
                lower_rate(0.5 * left.bytes / least.bytes)
            ));
        }
        let space_bytes = self.space_bytes(self.after_return_s(CATCH_UP_LEAST));
        if space_bytes > free_bytes as f64 {
            // Each log allocates its segments ahead, whatever the rate.
            let least_bytes = f64::from(self.plan.cluster.replication_factor * load.partitions)
                * SEGMENTS_AHEAD
                * SEGMENT_BYTES_MIN as f64;
            let advice = match 2.0 * self.disk_fraction * least_bytes > free_bytes as f64 {
                true => "; try fewer --partitions and a lower --rate".to_owned(),
                false => lower_rate(0.5 * free_bytes as f64 / space_bytes),
            };
            return Err(format!(
                "it needs {} GB of free space, but DIR has {} GB{advice}",
                number(space_bytes / 1e9),
                number(free_bytes as f64 / 1e9),
            ));
        }
        Ok(())
    }

    /// Advises a rate of at most `bytes_per_s` at which the runs fit into `cap_bytes` of writes and
    /// into `free_bytes`. Padding and allocation do not shrink in proportion to the rate, so the rate
    /// is halved until its estimate fits. The text is empty if no rate does.
    fn rate_advice(&self, bytes_per_s: f64, cap_bytes: f64, free_bytes: u64) -> String {
        let fits = |rate: &f64| {
            self.at(LongChoices { bytes_per_s: *rate, ..self.plan.load })
                .is_ok_and(|work| work.least().bytes <= cap_bytes && work.fits_space(free_bytes))
        };
        let least = RECORDS_PER_S_MIN * f64::from(self.plan.load.record_bytes);
        let halved = std::iter::successors(Some(bytes_per_s), |rate| Some(rate / 2.0));
        let rate = halved.take_while(|rate| *rate >= least).find(fits);
        rate.map(|rate| findings::rate_advice(&self.plan, rate)).unwrap_or_default()
    }

    /// Returns whether the shortest run fits into `free_bytes`.
    pub(super) fn fits_space(&self, free_bytes: u64) -> bool {
        self.space_bytes(self.after_return_s(CATCH_UP_LEAST)) <= free_bytes as f64
    }

    /// Returns the free space that the fullest disk needs for a run that lasts for `after_return_s`
    /// after the followers' return.
    fn space_bytes(&self, after_return_s: f64) -> f64 {
        let written = self.until_return.bytes + after_return_s * self.bytes_per_s;
        self.disk_fraction * (written + self.allocated_bytes) / SPACE_FRACTION
    }

    /// Returns the seconds after the followers' return for which `free_bytes` suffice.
    fn seconds_within_space(&self, free_bytes: u64) -> f64 {
        let fixed = self.space_bytes(0.0);
        (free_bytes as f64 - fixed) / (self.space_bytes(1.0) - fixed)
    }

    /// Returns the seconds after the followers' return for which a run may use `allowed`.
    fn seconds_within(&self, allowed: Cost) -> f64 {
        let left = allowed.less(self.until_return);
        left.seconds.min(left.bytes / self.bytes_per_s).min(self.after_return_s(CATCH_UP_MOST))
    }

    /// Describes the measurement in a sentence.
    pub(super) fn describe(&self) -> String {
        let load = self.plan.load;
        format!(
            "In an outage of {}, {} while {} partitions get {} MB/s with acks=1 and {}.",
            show_duration(load.outage),
            self.plan.incident.clause(self.plan.faulty_brokers()),
            load.partitions,
            (load.bytes_per_s / 1e3).round() / 1e3,
            mode_label(self.plan.mode.name()),
        )
    }
}

/// Describes `machine` without probing its disks, on whose speed no size of the long outage depends.
fn host(machine: &dyn Machine) -> Host {
    let probes = vec![Sample { written_bytes: 0.0, bytes_per_s: ASSUMED_BYTES_PER_S }];
    let drive = Drive { probes, ..Drive::default() };
    sizing::describe(&machine.facts(), machine.free_bytes(), &drive)
}

/// Returns the threads that a survey of `host` would use.
fn threads(machine: &dyn Machine, host: &Host) -> Threads {
    let plan = Plan::new(host, Sizes::default());
    let plan = sizing::beside_driver(plan, Sizes::default(), machine);
    Threads { shards: plan.shards, producers: plan.driver_threads, are_pinned: plan.pin }
}

impl Runner<'_> {
    /// Measures the incidents of `works` within what is left of the budget and the write cap.
    pub(super) fn measure_incidents(&mut self, job: &Job, mut works: Vec<LongWork>) -> Result<()> {
        let mut missing = Vec::new();
        for index in 0..works.len() {
            match self.measure_first(&mut works[index..])? {
                Ok((found, results)) => {
                    self.incidents.push(found);
                    self.results.extend(results);
                }
                Err(reason) => missing.push((works[index].incident(), reason)),
            }
        }
        // The note on an interruption says why incidents are missing.
        if !self.is_interrupted() {
            self.notes.extend(division::left_out(job, &missing, self.incidents.is_empty())?);
        }
        Ok(())
    }

    /// Measures the first of `works`, and leaves room for the others. If the cluster does not sustain
    /// a load that the user left open, lowers that of all `works` and adds a note.
    fn measure_first(&mut self, works: &mut [LongWork]) -> Result<Measured> {
        loop {
            let work = &works[0];
            let (unusable, result) = match self.attempt(work, LongWork::total(&works[1..]))? {
                ControlFlow::Break(measured) => return Ok(measured),
                ControlFlow::Continue(failed) => failed,
            };
            let Unusable::NotSustained { read_bytes_per_s, .. } = unusable else {
                return Ok(Err(unusable.reason().to_owned()));
            };
            let Some(load) = lowering::after_shortfall(work.plan.load, read_bytes_per_s) else {
                let workload = work.workload(Gate::With, OBSERVING_S)?;
                let found = findings::of_overload(&work.plan, &workload, &result, read_bytes_per_s);
                let found = found.map(|found| (found, vec![result]));
                return Ok(found.ok_or_else(|| unusable.reason().to_owned()));
            };
            let reason =
                format!("only {} MB/s reached the readers", number(read_bytes_per_s / 1e6));
            let is_heavier = |work: &&mut LongWork| work.plan.load.bytes_per_s > load.bytes_per_s;
            let mut heavier: Vec<&mut LongWork> = works.iter_mut().filter(is_heavier).collect();
            let note = lowering::replace(&mut heavier, load, &reason)?;
            (self.say)(&note);
            self.notes.push(note);
        }
    }

    /// Measures the incident of `work`, and leaves room for the `later` ones, which need that much.
    /// Continues with the result of a run that gave no values.
    fn attempt(
        &mut self,
        work: &LongWork,
        later: Cost,
    ) -> Result<ControlFlow<Measured, (Unusable, RunResult)>> {
        let plan = &work.plan;
        let mut results: Vec<RunResult> = Vec::new();
        let mut is_repeated = false;
        while let Some(gate) = Gate::BOTH.get(results.len()).copied() {
            let first = results.first().and_then(|result| Event::usable(plan, result).ok());
            if first.is_some_and(|event| !event.fell_below_min_isr(plan)) {
                break;
            }
            let own = work.least_run();
            let least = if gate == Gate::With { work.least() } else { own }.plus(later);
            // Each run gets its least, and the same multiple of it as the others if more is left.
            let left = self.left(self.allowed);
            let share = Cost {
                seconds: own.seconds * (left.seconds / least.seconds).max(1.0),
                bytes: own.bytes * (left.bytes / least.bytes).max(1.0),
            };
            let mut after_return_s = work.seconds_within(share).max(OBSERVING_S);
            if first.is_some_and(|event| !event.has_recovered()) {
                // These followers will not rejoin without the gate either. The readers stall for
                // them only until the lag limit has passed.
                after_return_s = after_return_s.min(work.after_return_s(1.0));
            }
            let Some(result) = self.run(work, gate, after_return_s)? else {
                let reason = "--budget, --max-write or the free space ran out";
                return Ok(ControlFlow::Break(Err(reason.to_owned())));
            };
            let can_repeat = !is_repeated && least.less(later).fits(self.left(self.allowed));
            match Event::usable(plan, &result) {
                Ok(_) => results.push(result),
                Err(Unusable::MachinePaused) if can_repeat => is_repeated = true,
                Err(unusable) => return Ok(ControlFlow::Continue((unusable, result))),
            }
        }
        let workload = work.workload(Gate::With, OBSERVING_S)?;
        let mut events = results.iter().filter_map(|result| Event::usable(plan, result).ok());
        let with = events.next().expect("only usable runs are kept, and the first has the gate");
        let found = findings::of(plan, &workload, with, events.next());
        Ok(ControlFlow::Break(Ok((found, results))))
    }

    /// Runs one variant. Returns `None` if it was interrupted, or had no time or space.
    fn run(&mut self, work: &LongWork, gate: Gate, wanted_s: f64) -> Result<Option<RunResult>> {
        let machine = self.machine;
        if self.is_interrupted() {
            return Ok(None);
        }
        if work.seconds_within_space(machine.free_bytes()) < wanted_s {
            machine.delete(self.sessions.iter().flat_map(|session| session.folders()).collect())?;
            machine.cool_down(DELETION_COOL_DOWN, self.interrupt);
        }
        let within_space_s = work.seconds_within_space(machine.free_bytes());
        let within_budget_s = work.seconds_within(self.left(self.allowed));
        let after_return_s = wanted_s.min(within_space_s).min(within_budget_s);
        if after_return_s < OBSERVING_S || self.is_interrupted() {
            return Ok(None);
        }
        self.announce(&format!("{} {}", work.incident().noun(), gate.label()));
        let method = work.plan.method(self.left(self.allowed).bytes);
        let mut session = machine.open(work.workload(gate, after_return_s)?, method)?;
        let has_run = self.repeat(session.as_mut(), self.allowed)?;
        let result = if has_run { session.result() } else { None };
        let repeats = session.cells().into_iter().flat_map(|(_, repeats)| repeats);
        let load_s: f64 = repeats.map(|repeat| repeat.measured_s).sum();
        let after_return_s = load_s - work.plan.until_return().as_secs_f64();
        self.written_bytes += work.until_return.bytes + after_return_s * work.bytes_per_s;
        self.sessions.push(session);
        Ok(result)
    }
}
