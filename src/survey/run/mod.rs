//! Measures a survey: rounds until the budget is spent, then the long run if there is one.

mod cost;
mod disks;
mod machines;
mod steps;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use self::disks::Disks;
use self::steps::Steps;
use super::need::Need;
use super::outage::Outage;
use super::plan::{Plan, REPLICAS, Sizes};
use super::schedule::{Cost, Schedule, Step, steady_share};
use super::stored::{Record, Survey};
use super::summary::number;
use super::workloads::{ALL_MODES, MODES, Site};
use crate::config::ConfigError;
use crate::config::hosts::HostFile;
use crate::config::units::show_duration;
use crate::environment::scratch::ScratchError;
use crate::measure::threads;
use crate::results::time;
use crate::scenario::reason::with_sources;
use crate::scenario::run::RunError;

/// The budgets that are allowed.
pub(crate) const BUDGETS: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(7_200);
/// For each device. A 1 TB drive is rated for some 2,400 times as much.
const WRITE_BYTES_MAX: f64 = 250e9;
const WATCH_INTERVAL: Duration = Duration::from_millis(20);
/// For stopping the clusters and storing the results.
const WIND_DOWN: Duration = Duration::from_millis(800);
/// Of the long run's time, for starting, warming up and deleting.
const STEADY_OVERHEAD_S: u64 = 5;
const STEADY_S_MIN: u64 = 5;
/// An announcement that was off by this factor is corrected.
const CORRECTED_FROM: f64 = 1.5;

/// What was asked for.
#[derive(Debug)]
pub(crate) struct Request {
    /// At least one. With hosts, it only holds the nodes' error output.
    pub(crate) directories: Vec<PathBuf>,
    pub(crate) budget: Duration,
    pub(crate) steps: Vec<Step>,
    /// An earlier survey's path and plan.
    pub(crate) earlier: Option<(PathBuf, Plan)>,
    pub(crate) executable: PathBuf,
    pub(crate) options: Options,
}

/// What a request may leave to the survey.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub(crate) need: Option<Need>,
    pub(crate) sizes: Sizes,
    pub(crate) write_bytes_max: Option<u64>,
    /// How long the followers are paused, at least.
    pub(crate) outage: Duration,
    /// Keys of `[cluster]`.
    pub(crate) settings: BTreeMap<String, String>,
    /// Where the nodes run, if not on this machine.
    pub(crate) hosts: Option<HostFile>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SurveyError {
    #[error(transparent)]
    Directory(#[from] ScratchError),
    #[error(transparent)]
    Workload(#[from] ConfigError),
    #[error(transparent)]
    Run(#[from] RunError),
    #[error("--durability {0}: {1}")]
    NoDirect(String, String),
    #[error("--max-write: {} GB is too little for this disk; the least is about {} GB", number(.0 / 1e9), number(1.1 * .1 / 1e9))]
    Wear(f64, f64),
    #[error("cannot write to the data directories")]
    Probe(#[source] io::Error),
    #[error("cannot delete {}", .0.display())]
    Delete(PathBuf, #[source] io::Error),
}

/// What was measured, even if the survey ended early.
pub(crate) struct Outcome {
    pub(crate) survey: Survey,
    /// Name and TOML of each workload that has a result.
    pub(crate) workloads: Vec<(&'static str, String)>,
    pub(crate) error: Option<SurveyError>,
}

struct Runner<'a> {
    request: &'a Request,
    interrupt: &'a AtomicBool,
    say: &'a dyn Fn(&str),
    started: Instant,
    write_bytes_max: f64,
    steps: Steps<'a>,
}

/// Call it on the main thread, which the nodes do not outlive. `say` gets lines of progress.
pub(crate) fn run(
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<Outcome, SurveyError> {
    let (started, started_at) = (Instant::now(), time::rfc3339(SystemTime::now()));
    let Request { budget, options, .. } = request;
    let mut disks = Disks::open(request)?;
    let modes = modes(options.need.as_ref(), &disks)?;
    let host = machines::host(&request.directories[0], &mut disks)?;
    let own_plan = || {
        let plan = Plan::new(&host, *budget, options.sizes);
        machines::beside_driver(plan, options.sizes, &request.directories[0], &disks)
    };
    let plan = request.earlier.as_ref().map_or_else(own_plan, |it| it.1);
    let no_direct = disks.no_direct.iter().map(|why| format!("O_DIRECT was not measured: {why}"));
    let record = Record {
        devices: disks.device_count()?,
        disk_bytes_per_s: vec![host.disk_bytes_per_s],
        notes: no_direct.collect(),
        settings: options.settings.clone(),
        need: options.need.clone(),
        outage: Some(Outage::new(&plan, options.outage)),
        ..Record::new(started_at, budget.as_secs_f64(), plan)
    };
    let own_max = WRITE_BYTES_MAX * record.devices as f64;
    let write_bytes_max = options.write_bytes_max.map_or(own_max, |bytes| bytes as f64);
    let site = Site { modes, free_bytes: host.free_bytes, steady_s: STEADY_S_MIN };
    let steps = Steps::new(request, disks, site, record, host.peak(plan.shards));
    let mut runner = Runner { request, interrupt, say, started, write_bytes_max, steps };
    let schedule = runner.prepare()?;
    let measured = runner.measure(schedule);
    let error = measured.and(runner.steps.delete()).err();
    let notes = &mut runner.steps.record.notes;
    notes.extend(error.iter().map(|it| format!("ended early: {}", with_sources(it))));
    if interrupt.load(Ordering::Relaxed) {
        notes.push("interrupted: only finished rounds are included".to_owned());
    }
    let (survey, workloads) = runner.steps.finish();
    Ok(Outcome { survey, workloads, error })
}

/// The usual modes that these disks have, and those that the need names.
fn modes(need: Option<&Need>, disks: &Disks) -> Result<Vec<&'static str>, SurveyError> {
    let mut modes = Vec::new();
    for mode in ALL_MODES {
        let name = mode.name();
        let is_named = need.is_some_and(|need| need.durability.iter().any(|it| it == name));
        match disks.no_direct.as_ref().filter(|_| mode.is_direct()) {
            Some(why) if is_named => return Err(SurveyError::NoDirect(name.into(), why.clone())),
            None if is_named || MODES.contains(&name) => modes.push(name),
            _ => {}
        }
    }
    Ok(modes)
}

impl Runner<'_> {
    /// Checks that every step fits the disks and the cap on writes, and announces the survey.
    fn prepare(&mut self) -> Result<Schedule, SurveyError> {
        let Request { steps, budget, .. } = self.request;
        self.steps.site.steady_s = self.steady_s(steady_share(steps) * self.write_bytes_max);
        let allowed = Cost {
            seconds: (1.0 - steady_share(steps)) * budget.as_secs_f64(),
            bytes: self.write_bytes_max - self.steps.disks.written_bytes - self.steady_bytes(),
        };
        let has_rates = self.steps.record.plan.half_per_s.is_some();
        let schedule = Schedule::new(steps, has_rates, allowed, |step| self.steps.guess(step));
        let steady = steps.iter().copied().filter(|step| *step == Step::Steady);
        schedule.steps().chain(steady).try_for_each(|step| self.steps.check(step))?;
        if schedule.least_bytes() > allowed.bytes {
            let least = self.write_bytes_max - allowed.bytes + schedule.least_bytes();
            return Err(SurveyError::Wear(self.write_bytes_max, least));
        }
        (self.say)(&format!(
            "This takes {} and writes about {} GB (--max-write: {} GB), which is deleted again. \
             Ctrl-C ends it early.",
            show_duration(*budget),
            number(self.expected_bytes(&schedule) / 1e9),
            number(self.write_bytes_max / 1e9),
        ));
        Ok(schedule)
    }

    /// The length of the long run if it may write so much.
    fn steady_s(&self, bytes: f64) -> u64 {
        let share_s = steady_share(&self.request.steps) * self.request.budget.as_secs_f64();
        let worn_s = bytes / (f64::from(REPLICAS) * self.steps.peak_bytes_per_s());
        let timed_s = ((0.95 * share_s) as u64).saturating_sub(STEADY_OVERHEAD_S);
        timed_s.min(worn_s as u64).max(STEADY_S_MIN)
    }

    fn steady_bytes(&self) -> f64 {
        let per_s = f64::from(REPLICAS) * self.steps.peak_bytes_per_s();
        let is_planned = self.request.steps.contains(&Step::Steady);
        if is_planned { self.steps.site.steady_s as f64 * per_s } else { 0.0 }
    }

    fn expected_bytes(&self, schedule: &Schedule) -> f64 {
        (schedule.expected_bytes() + self.steady_bytes()).min(self.write_bytes_max)
    }

    fn measure(&mut self, mut schedule: Schedule) -> Result<(), SurveyError> {
        let Request { steps, budget, .. } = self.request;
        let end = budget.mul_f64(1.0 - steady_share(steps));
        let mut announced_bytes = Some(self.expected_bytes(&schedule));
        let mut turn = None;
        while let Some((round, step)) = schedule.next(self.left(end)) {
            if step != Step::Throughput
                && let Some(announced) = announced_bytes.take()
            {
                self.steps.calibrate();
                schedule.revise(|step| self.steps.guess(step));
                let expected = self.expected_bytes(&schedule);
                if (expected / announced).max(announced / expected) > CORRECTED_FROM {
                    let expected = number(expected / 1e9);
                    (self.say)(&format!("At the measured rates it writes about {expected} GB."));
                }
                continue;
            }
            // Deleting can stall a disk for seconds. So it is done after the first round, to learn how
            // long it takes, and then only when space is short.
            let is_short = self.steps.disks.free_bytes() < self.steps.site.free_bytes / 2;
            if is_short || (round > 1 && turn.is_some_and(|(last, _)| last == 1)) {
                self.steps.delete()?;
            }
            let (started, written) = (Instant::now(), self.steps.written_bytes());
            if turn.replace((round, step)) != Some((round, step)) {
                self.steps.stop_clusters();
                self.announce(&format!("round {round}: {}", step.label()));
            }
            match self.step_within(step, self.left(end))? {
                None => break,
                Some(false) => schedule.end(step),
                Some(true) => {
                    let bytes = self.steps.written_bytes() - written;
                    schedule.record(step, Cost { seconds: started.elapsed().as_secs_f64(), bytes });
                }
            }
        }
        if schedule.is_short_of_bytes() {
            self.steps.record.notes.push("--max-write left some figures fewer rounds".to_owned());
        }
        if steps.contains(&Step::Steady) && !self.interrupt.load(Ordering::Relaxed) {
            self.steps.delete()?;
            self.steps.site.steady_s =
                self.steady_s(self.write_bytes_max - self.steps.written_bytes());
            self.announce(Step::Steady.label());
            self.step_within(Step::Steady, budget.saturating_sub(self.started.elapsed()))?;
        }
        Ok(())
    }

    /// The time for measuring if everything is to be cleaned up by `end`.
    fn left(&self, end: Duration) -> Duration {
        end.saturating_sub(self.started.elapsed() + self.steps.closing_time() + WIND_DOWN)
    }

    fn announce(&self, what: &str) {
        let left = self.request.budget.saturating_sub(self.started.elapsed()).as_secs();
        (self.say)(&format!("[{}:{:02} left] {what}", left / 60, left % 60));
    }

    /// Whether the step had anything to measure; `None` if `time` was up or the user interrupted.
    fn step_within(&mut self, step: Step, time: Duration) -> Result<Option<bool>, SurveyError> {
        let interrupt = self.interrupt;
        let stop = &AtomicBool::new(interrupt.load(Ordering::Relaxed));
        let deadline = Instant::now() + time;
        let has_measured = thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            let watch = move || {
                while ended.recv_timeout(WATCH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    if interrupt.load(Ordering::Relaxed) || Instant::now() >= deadline {
                        stop.store(true, Ordering::Relaxed);
                    }
                }
            };
            threads::start_in(scope, "budget", watch).map_err(RunError::Thread)?;
            self.steps.repeat(step, stop)
        })?;
        Ok((!stop.load(Ordering::Relaxed)).then_some(has_measured))
    }
}
