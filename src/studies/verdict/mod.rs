//! Implements `ackmark survey`, which sizes ordinary workloads to the host and runs them
//! interleaved within a time budget. It runs a verdict first, then rounds of short repeats (slices),
//! and then the remaining long continuous (unbroken) runs.
//!
//! The output is one of three things: answers to four standard questions, a verdict on whether the
//! system sustains one load (`--need`), or the highest load that it sustains.

mod control;
mod cool_downs;
mod planner;
pub(crate) mod preview;
pub(crate) mod room;
mod searching;
mod sessions;
mod shards;
mod steps;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use self::planner::Planner;
use self::steps::{DELETION_FRACTION, Steps};
use crate::analysis::results::time;
use crate::config::units::show_duration;
use crate::harness::runner::reason::with_sources;
use crate::kafka::types::DurabilityMode;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::budget::{
    Budget, DELETION_COOL_DOWN, OVERRUN_MAX, VERDICT_S_MIN, WriteCap, max_write, trial_s,
};
use crate::studies::shared::capacity::End;
use crate::studies::shared::disk_probes::Drive;
use crate::studies::shared::machine::Machine;
use crate::studies::shared::need::Need;
use crate::studies::shared::outage::Outage;
use crate::studies::shared::plan::{Host, Plan, REPLICAS, Sizes};
use crate::studies::shared::probes::Probes;
use crate::studies::shared::real::RealMachine;
use crate::studies::shared::request::{
    Request, SurveyError, SurveyRun, WRITE_BYTES_MAX, progress, write_cap,
};
use crate::studies::shared::schedule::{Cost, Schedule, Step};
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::workloads::{ALL_MODES, MODES, Site};
use crate::studies::shared::{feasible, sizing};

/// The allowed range of `--budget`.
pub(crate) const BUDGETS: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(7_200);
/// The reason why a run ended early if the survey gave way to another writer.
const GAVE_WAY: &str = "another program needed the free space";
/// The time for stopping the clusters and storing the results.
const WIND_DOWN: Duration = Duration::from_millis(800);
/// The approximate number of probes that check the disk's speed between the steps.
const WATCHING_PROBES: f64 = 5.0;

const KAFKA_WARM_UP: &str = " The load runs on ackmark's own brokers for comparison, and then on Kafka. \
    Kafka's warm-up, and one more comparison if both fail, take up to 5 minutes beyond the budget.";
const KAFKA_EXTRA_TIME: Duration = Duration::from_secs(300);

struct Runner<'a> {
    request: &'a Request,
    interrupt: &'a AtomicBool,
    say: &'a dyn Fn(&str),
    steps: Steps<'a>,
}

/// Runs the survey of `request`, and passes lines of progress to `say`. Call this on the main
/// thread, because the node processes die with the thread that started them.
pub(crate) fn run(
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<SurveyRun, SurveyError> {
    preview::check(request)?;
    let machine = RealMachine::prepare(request)?;
    let (mut run, crowded) =
        machine.giving_way(interrupt, || run_on(&machine, request, interrupt, say))?;
    let Survey { record, results } = &mut run.survey;
    if let Some(crowded) = crowded {
        // The survey was stopped in the way of an interrupt, but the user sent none.
        record.note_ending(&crowded.to_string());
        results.iter_mut().for_each(|result| result.explain_interruption(GAVE_WAY));
        if let Some(search) =
            record.capacity.as_mut().filter(|search| search.ended_by == End::Interrupt)
        {
            search.ended_by = End::Error;
        }
        run.error = Some(crowded);
    } else if interrupt.load(Ordering::Relaxed) && record.capacity.is_none() {
        let text = "interrupted: only finished rounds are included";
        record.note(Warning::new(Severity::Distortion, text));
    }
    Ok(run)
}

pub(crate) fn run_on(
    machine: &dyn Machine,
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<SurveyRun, SurveyError> {
    let options = &request.options;
    let started_at = time::rfc3339(SystemTime::now());
    // Refuse an unavailable durability mode before the probes write anything.
    modes(options.need.as_ref(), machine)?;
    let drives = machine.devices()?;
    let devices = drives.len();
    let mut probes = Probes::new(machine, write_cap(options, devices)?);
    let other_work = machine.other_work(request.budget, interrupt);
    let (host, drive) = sizing::probe(options, &mut probes, drives)?;
    let drive = Drive { other_work, ..drive };
    let steps = plan(request, probes, (&host, &drive), devices, &started_at)?;
    let mut runner = Runner { request, interrupt, say, steps };
    if let (Some(need), Some(goal)) = (&options.need, options.goal)
        && !runner.steps.planner.record.drive.is_memory
    {
        return runner.search(need, goal);
    }
    let measured = runner.prepare()?.map_or(Ok(()), |schedule| runner.measure(schedule));
    let error = measured.and(runner.steps.delete()).err();
    runner.steps.cool_down(interrupt);
    // The signal that interrupted the survey may have killed its nodes too, which is then no error.
    let death = if interrupt.load(Ordering::Relaxed) {
        None
    } else {
        runner.steps.sessions.check_nodes().err()
    };
    let error = death.or(error);
    let record = &mut runner.steps.planner.record;
    if let Some(error) = &error {
        record.note_ending(&with_sources(error));
    }
    if error.is_some() || interrupt.load(Ordering::Relaxed) {
        record.limited_by_max_write = None;
    }
    Ok(SurveyRun { error, ..runner.steps.so_far() })
}

/// Plans the steps for a machine whose brokers use `devices` distinct disks.
fn plan<'a>(
    request: &'a Request,
    probes: Probes<'a>,
    (host, drive): (&Host, &Drive),
    devices: usize,
    started_at: &str,
) -> Result<Steps<'a>, SurveyError> {
    let earlier = request.earlier.as_ref().map(|(_, record)| record.plan.shards);
    let named = earlier.or(request.options.sizes.shards);
    let with_shards = |shards: Option<u8>| {
        new_planner(request, &probes, (host, drive.clone()), devices, started_at.into(), shards)
    };
    let mut planner = with_shards(named)?;
    if named.is_none() && probes.machine.hosts().is_none() {
        let available = |wanted| probes.machine.rings_available(wanted);
        planner = shards::within_locked_memory(planner, available, |n| with_shards(Some(n)))?;
    }
    Ok(Steps::new(planner, probes))
}

/// Returns the planner for brokers with `shards` shards, or else with as many as suit the host.
fn new_planner<'a>(
    request: &'a Request,
    probes: &Probes<'a>,
    (host, drive): (&Host, Drive),
    devices: usize,
    started_at: String,
    shards: Option<u8>,
) -> Result<Planner<'a>, SurveyError> {
    let options = &request.options;
    let modes = modes(options.need.as_ref(), probes.machine)?;
    let total = Cost { seconds: request.budget.as_secs_f64(), bytes: write_cap(options, devices)? };
    let mut budget = Budget::new(total, &request.steps);
    budget.sync_s = drive.sync_ms().unwrap_or(0.0) / 1e3;
    budget.cpu_share = host.cpus.min(1.0);
    let earlier = request.earlier.as_ref().map(|(_, record)| record);
    let sizes = Sizes { shards, ..options.sizes };
    let plan = sizing::beside_driver(Plan::new(host, &budget, sizes), sizes, probes.machine);
    let loads = earlier.map_or(plan, |record| record.plan);
    let expects_direct = !drive.is_memory && options.kafka.is_none();
    let no_direct = match probes.machine.no_direct() {
        Some(why) if expects_direct => Some(format!("O_DIRECT was not measured: {why}")),
        _ => None,
    };
    let mut record = Record {
        devices,
        disk_bytes_per_s: drive.bytes_per_s().into_iter().collect(),
        settings: options.settings.clone(),
        need: options.need.clone(),
        kafka_version: options.kafka.as_ref().map(|jars| jars.version().to_owned()),
        outage: Some(Outage::new(&loads, options.outage, host.round_trip)),
        modes: modes.iter().map(|mode| mode.name().to_owned()).collect(),
        drive,
        limited_by_max_write: options.need.is_none().then(BTreeSet::new),
        ..Record::new(started_at, total.seconds, plan)
    };
    // These notes get only the severity `Caveat`, because the summary has the line *Busy* for them.
    for work in record.drive.other_work.clone() {
        record.note(work.warning(Severity::Caveat));
    }
    // A disk that needs a deep queue may sustain the required load even though the probes were
    // slower.
    let peak =
        host.peak(plan.shards).max(options.need.as_ref().map_or(0.0, |need| need.bytes_per_s));
    let [default_bytes, cache_bytes] =
        [WRITE_BYTES_MAX, sizing::cache_bytes(options, &record.drive)]
            .map(|bytes| bytes * devices as f64);
    budget.favour_steady_state(default_bytes, cache_bytes, f64::from(REPLICAS) * peak);
    let steady_state =
        budget.cap_for_steady_state.map(|bytes| format!("steady state needs {}", max_write(bytes)));
    for text in options.question.iter().cloned().chain(no_direct).chain(steady_state) {
        record.note(Warning::new(Severity::Distortion, text));
    }
    if let Some(earlier) = earlier {
        // Adopt the earlier survey's loads, but keep this disk's own sizes for the runs at maximum
        // throughput if its speed differs.
        let speeds = record.drive.bytes_per_s().zip(earlier.drive.bytes_per_s());
        record.plan = record.plan.with_loads_of(loads, speeds.map(|(own, other)| own / other));
    }
    if let Some(earlier) = earlier.filter(|record| record.need.is_none() && options.need.is_none())
        && let Some(linger) = earlier.settings.get("linger")
    {
        record.settings.entry("linger".to_owned()).or_insert_with(|| linger.clone());
    }
    let site = Site {
        modes,
        free_bytes: host.free_bytes,
        memory_bytes: host.memory_bytes,
        run_s: VERDICT_S_MIN,
    };
    let mut planner = Planner::new(request, probes, site, record, budget, peak);
    planner.widen_for_verdict();
    Ok(planner)
}

/// Returns the modes to measure: the standard ones that these disks support, and those that `need`
/// names.
fn modes(need: Option<&Need>, machine: &dyn Machine) -> Result<Vec<DurabilityMode>, SurveyError> {
    let is_own = need.is_none_or(|need| need.system.profile().has_own_brokers);
    let mut modes = Vec::new();
    for mode in ALL_MODES {
        let name = mode.name();
        let is_named = need.is_some_and(|need| need.is_decided_by(name));
        let obstacle = if mode.is_direct() { machine.no_direct() } else { None };
        match obstacle {
            Some(why) if is_named => return Err(SurveyError::NoDirect(name.into(), why.into())),
            None if is_named || (is_own && MODES.contains(&mode)) => modes.push(mode),
            _ => {}
        }
    }
    Ok(modes)
}

impl Runner<'_> {
    /// Checks that every step fits the disks and the write cap, and announces the survey. Returns
    /// `None` if the verdict is already known without a run.
    fn prepare(&mut self) -> Result<Option<Schedule>, SurveyError> {
        let options = &self.request.options;
        let total = self.steps.planner.budget.total;
        self.steps
            .planner
            .budget
            .steps
            .iter()
            .try_for_each(|step| self.steps.planner.parse(*step))?;
        if let Some((need, run_s)) = options.need.as_ref().zip(self.steps.planner.run_s(Step::Need))
        {
            let (_, run_bytes_per_s) = self.steps.planner.size(Step::Need);
            let fixed_bytes = self.steps.planner.fixed_bytes(Step::Need);
            let cap = WriteCap { bytes: total.bytes, run_bytes_per_s, fixed_bytes };
            if !feasible::admits(&mut self.steps.planner.record, need, run_s, cap) {
                return Ok(None);
            }
        }
        let mut schedule = self.fit_writes();
        let singles = self.planned(&[&Step::FIRST[..], &Step::LAST].concat());

        let all: Vec<_> = singles.iter().copied().chain(schedule.steps()).collect();
        self.steps.planner.check_locked_memory(&all)?;
        self.steps.planner.check_room(&all).map_err(SurveyError::Room)?;
        if let Some(cuts) = self.steps.planner.cuts(&all) {
            self.steps.planner.record.note(cuts);
        }
        for &step in &all {
            match self.steps.planner.check(step) {
                // A verdict does not depend on the steps that are repeated in rounds, and nothing
                // depends on the further maxima. If one of those cannot run, leave it out instead
                // of failing the survey.
                Err(error)
                    if step.is_further_maximum()
                        || (options.need.is_some() && !singles.contains(&step)) =>
                {
                    self.steps.planner.record.note(Warning::new(
                        Severity::Omission,
                        format!("{} was left out: {error}", step.label()),
                    ));
                    schedule.end(step);
                }
                checked => checked?,
            }
        }
        if options.need.is_none() && schedule.missing_bytes() > 0.0 {
            // Advise twice the missing bytes, because the long runs and the probes also take their
            // fractions of a larger write cap.
            return Err(SurveyError::Wear(
                total.bytes,
                total.bytes + 2.0 * schedule.missing_bytes(),
            ));
        }
        self.introduce(&self.cost());
        Ok(Some(schedule))
    }

    /// Tells the user the survey's `cost`, and any reason to stop it early.
    fn introduce(&self, cost: &str) {
        (self.say)(&format!("{cost} Ctrl-C ends it early."));
        for work in &self.steps.planner.record.drive.other_work {
            (self.say)(&work.announcement());
        }
    }

    /// Schedules the rounds. If the write cap leaves too little for the first round, the long
    /// continuous runs are shortened, and if necessary left out.
    fn fit_writes(&mut self) -> Schedule {
        let mut schedule = self.schedule();
        if self.request.options.need.is_none() && schedule.missing_bytes() > 0.0 {
            while schedule.missing_bytes() > 0.0 && self.steps.planner.budget.shorten_runs() {
                schedule = self.schedule();
            }
            self.steps.planner.record.note(Warning::new(
                Severity::Distortion,
                "--max-write shortened the unbroken runs",
            ));
        }
        schedule
    }

    /// Schedules the rounds of repeated steps, within the time and bytes that remain beside the
    /// steps that run only once (`Step::FIRST` and `Step::LAST`).
    fn schedule(&self) -> Schedule {
        let planner = &self.steps.planner;
        let mut steps = self.request.steps.clone();
        steps.retain(|step| {
            step.parts().is_empty() || !planner.parts(*step, &planner.site).is_empty()
        });
        let total = self.steps.planner.budget.total;
        let reserved = self.reserved(&Step::FIRST).plus(self.reserved(&Step::LAST));
        let probe_bytes = self.steps.planner.probe_cost().bytes;
        let allowed = Cost {
            seconds: (total.seconds - reserved.seconds).max(1.0),
            bytes: self.steps.bytes_left() - reserved.bytes - WATCHING_PROBES * probe_bytes,
        };
        let has_rates = self.steps.planner.record.plan.half_per_s.is_some();
        Schedule::new(&steps, has_rates, allowed, |step| self.steps.planner.guess(step))
    }

    /// Tells the user how long the survey takes, and the most that it writes.
    fn cost(&self) -> String {
        if self.request.options.goal.is_some() {
            return self.search_cost();
        }
        let steady =
            self.steps.planner.budget.cap_for_steady_state.map_or(String::new(), |bytes| {
                format!(" To outlast the drive's cache, steady state needs {}.", max_write(bytes))
            });
        let warm_up = self.request.options.kafka.as_ref().map_or("", |_| KAFKA_WARM_UP);
        format!(
            "This takes {} and {}.{steady}{warm_up}",
            show_duration(self.request.budget),
            self.write_bound(),
        )
    }

    /// Formats the most that the survey writes, which is its write cap. Any smaller number would
    /// depend on the brokers' maximum throughput, which is not known before the survey.
    fn write_bound(&self) -> String {
        let gigabytes = (self.steps.planner.budget.total.bytes / 1e6).ceil() / 1e3;
        format!("writes at most {gigabytes} GB (--max-write)")
    }

    /// Returns those of the run-once `steps` for which the budget has room.
    fn planned(&self, steps: &[Step]) -> Vec<Step> {
        let is_planned = |step: &Step| {
            self.steps.planner.budget.has(*step) && self.steps.planner.run_s(*step).is_some()
        };
        steps.iter().copied().filter(is_planned).collect()
    }

    fn reserved(&self, steps: &[Step]) -> Cost {
        let cost = |step| {
            let cool_downs = Cost { seconds: self.steps.reserved_cool_down_s(step), bytes: 0.0 };
            self.steps.planner.guess(step).plus(self.steps.planner.probe_cost()).plus(cool_downs)
        };
        self.planned(steps).into_iter().map(cost).fold(Cost::default(), Cost::plus)
    }

    fn measure(&mut self, schedule: Schedule) -> Result<(), SurveyError> {
        self.run_once(&[Step::Need])?;
        if !self.is_interrupted() {
            let time = self.left(self.request.budget);
            let left = Cost { seconds: time.as_secs_f64(), bytes: self.steps.bytes_left() };
            self.steps
                .run_control(left, self.interrupt, &|what| (self.say)(&progress(time, what)))?;
        }
        self.try_advice()?;
        self.run_once(&[Step::OtherModes])?;
        self.run_rounds(schedule)?;
        self.run_once(&Step::LAST)?;
        if self.is_interrupted() { Ok(()) } else { self.steps.probe_deciding_modes() }
    }

    /// Tests the advice of a failed verdict (the preset `fast`, then a lighter load), until a run
    /// holds or the time or bytes run out.
    fn try_advice(&mut self) -> Result<(), SurveyError> {
        let mut verdict = self.steps.judge();
        for step in [Step::Fast, Step::Lowered] {
            let (Some(so_far), record) = (&verdict, &mut self.steps.planner.record) else { break };
            let need = match step {
                Step::Fast => {
                    (so_far.asks_for_fast() && !record.is_fast()).then(|| so_far.need.clone())
                }
                _ => so_far.untested_need().inspect(|need| record.lowered = Some(need.clone())),
            };
            let Some(need) = need else { continue };
            let extra =
                if record.profile().has_control { KAFKA_EXTRA_TIME } else { Duration::ZERO };
            let seconds = self.left(self.request.budget + extra).as_secs_f64();
            let left = Cost {
                seconds,
                bytes: self.steps.bytes_left() - self.steps.planner.fixed_bytes(step),
            };
            self.steps.planner.trial_s = trial_s(
                &need,
                self.steps.planner.record.budget_s,
                left,
                self.steps.planner.size(step),
            );
            if self.steps.planner.trial_s.is_some()
                && !self.is_interrupted()
                && self.steps.planner.check(step).is_ok()
            {
                self.announce(step.label());
                self.steps.repeat(step, self.interrupt, self.say)?;
                verdict = self.steps.judge();
            }
        }
        Ok(())
    }

    /// Runs each of `steps` once. These runs have a fixed length, and no deadline cuts them short,
    /// because that would waste them.
    fn run_once(&mut self, steps: &[Step]) -> Result<(), SurveyError> {
        self.steps.sessions.stop_clusters();
        for step in self.planned(steps) {
            if self.is_interrupted() {
                break;
            }
            if step == Step::Steady {
                self.steps.size_steady_run()?;
            }
            // The rounds may have written more than they were estimated to.
            while self.request.options.need.is_none()
                && self.steps.planner.guess(step).bytes > self.steps.bytes_left()
                && self.steps.planner.budget.shorten_runs()
            {}
            let Cost { seconds, bytes } = self.steps.planner.guess(step);
            let left = self.request.budget.saturating_sub(self.elapsed());
            let fits = self.steps.planner.run_s(step).is_some()
                && bytes <= self.steps.bytes_left()
                && seconds / 2.0 <= left.as_secs_f64();
            if !fits && step != Step::Need {
                let note = format!("--budget or --max-write left no room for {}", step.label());
                self.steps.planner.record.note(Warning::new(Severity::Omission, note));
                continue;
            }
            if step == Step::Steady || self.is_short_of_space() {
                self.steps.delete()?;
            }
            self.announce(step.label());
            self.steps.repeat(step, self.interrupt, self.say)?;
            self.watch_drive()?;
        }
        Ok(())
    }

    fn run_rounds(&mut self, mut schedule: Schedule) -> Result<(), SurveyError> {
        let mut last = self.reserved(&Step::LAST);
        let end = self
            .request
            .budget
            .saturating_sub(Duration::from_secs_f64((1.0 + DELETION_FRACTION) * last.seconds));
        let mut is_calibrated = false;
        let mut turn = None;
        while let Some((round, step)) = schedule.next(self.left(end)) {
            if step != Step::Throughput && !is_calibrated {
                is_calibrated = true;
                self.steps.calibrate();
                schedule.revise(|step| self.steps.planner.guess(step));
                last = self.reserved(&Step::LAST);
                continue;
            }
            let most = schedule.unit(step).bytes.max(self.steps.planner.fixed_bytes(step));
            if most + last.bytes > self.steps.bytes_left() {
                self.steps.planner.record.note_write_cap(step);
                schedule.end(step);
                continue;
            }
            // The maxima of a round follow each other without a deletion, which would disturb the
            // next one.
            let has_ended = |(before, its_step): (usize, Step)| {
                let follows = step.is_further_maximum() && step != its_step;
                before != round || (its_step.is_maximum() && !follows)
            };
            if self.is_short_of_space()
                || (turn.is_some_and(has_ended) && self.left(end) > DELETION_COOL_DOWN)
            {
                self.steps.delete()?;
                self.steps.cool_down(self.interrupt);
                // Deleting and cooling down took time, so the step may no longer fit.
                if schedule.unit(step).seconds > self.left(end).as_secs_f64() {
                    turn = None;
                    continue;
                }
            }
            let started = self.elapsed();
            let written = self.steps.written_bytes();
            if turn.replace((round, step)) != Some((round, step)) {
                self.steps.sessions.stop_clusters();
                self.announce(&format!("round {round}: {}", step.label()));
            }
            // The first throughput run may overrun the budget, because all other loads are derived
            // from it.
            let is_first =
                (round, step) == (1, Step::Throughput) && self.request.options.need.is_none();
            let until = if is_first { self.request.budget.mul_f64(OVERRUN_MAX) } else { end };
            let machine = self.steps.machine;
            let time = self.left(until);
            let mut work = |stop: &AtomicBool| self.steps.repeat(step, stop, self.say);
            let has_measured = machine.within(time, self.interrupt, &mut work)?;
            if step == Step::Throughput {
                self.watch_drive()?;
            }
            match has_measured {
                None => break,
                Some(false) => schedule.end(step),
                Some(true) => {
                    let bytes = self.steps.written_bytes() - written;
                    let seconds = (self.elapsed() - started).as_secs_f64();
                    schedule.record(step, Cost { seconds, bytes });
                }
            }
        }
        let missed = schedule.missed().map(Step::label).collect::<Vec<_>>().join(", ");
        let is_plain = self.request.options.need.is_none();
        if is_plain && !missed.is_empty() && !self.is_interrupted() {
            let cap = if schedule.is_short_of_bytes() { " or --max-write" } else { "" };
            self.steps.planner.record.note(Warning::new(
                Severity::Omission,
                format!("--budget{cap} left no room for {missed}"),
            ));
        }
        schedule.short_of_bytes().for_each(|step| self.steps.planner.record.note_write_cap(step));
        if schedule.is_short_of_bytes() {
            self.steps.planner.record.note(Warning::new(
                Severity::Caveat,
                "--max-write allowed fewer rounds for some measurements",
            ));
        }
        self.steps.calibrate();
        let needed = self.reserved(&Step::LAST).bytes + self.steps.planner.probe_cost().bytes;
        if turn.is_some_and(|(_, step)| step != Step::Throughput)
            && needed <= self.steps.bytes_left()
        {
            self.watch_drive()
        } else {
            Ok(())
        }
    }

    fn watch_drive(&mut self) -> Result<(), SurveyError> {
        if self.is_interrupted() { Ok(()) } else { self.steps.watch_drive() }
    }

    fn is_short_of_space(&self) -> bool {
        self.steps.machine.free_bytes() < self.steps.planner.site.free_bytes / 2
    }

    /// Returns the time that is left for measuring if everything must be cleaned up by `end`.
    fn left(&self, end: Duration) -> Duration {
        end.saturating_sub(self.elapsed() + self.steps.closing_time() + WIND_DOWN)
    }

    fn announce(&self, what: &str) {
        (self.say)(&progress(self.request.budget.saturating_sub(self.elapsed()), what));
    }

    fn elapsed(&self) -> Duration {
        self.steps.machine.elapsed()
    }

    fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }
}
