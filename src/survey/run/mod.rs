//! Measures a survey: rounds until the budget is spent, then the long run if there is one.

mod disks;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use self::disks::Disks;
use super::plan::{Host, Plan, REPLICAS};
use super::schedule::{Schedule, Step, steady_time};
use super::stored::{Record, Survey, VERSION};
use super::summary::number;
use super::workloads::{Part, Site};
use crate::config::ConfigError;
use crate::config::units::show_duration;
use crate::config::workload::Workload;
use crate::environment::Environment;
use crate::environment::cpu::topology::allowed_cores;
use crate::environment::limits::Limit;
use crate::environment::scratch::ScratchError;
use crate::measure::threads;
use crate::results::time;
use crate::scenario::reason::with_sources;
use crate::scenario::run::RunError;
use crate::scenario::session::Session;
use crate::scenario::subject::Premises;

const PROBE_LENGTH: Duration = Duration::from_millis(400);
const WATCH_INTERVAL: Duration = Duration::from_millis(20);
/// For stopping a cluster and storing the results.
const WIND_DOWN: Duration = Duration::from_millis(500);
/// Of the long run's time, for starting, warming up and deleting.
const STEADY_OVERHEAD_S: u64 = 5;

/// What was asked for.
#[derive(Debug)]
pub(crate) struct Request {
    /// At least one.
    pub(crate) directories: Vec<PathBuf>,
    pub(crate) budget: Duration,
    pub(crate) steps: Vec<Step>,
    /// An earlier survey's path and plan.
    pub(crate) earlier: Option<(PathBuf, Plan)>,
    pub(crate) executable: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SurveyError {
    #[error(transparent)]
    Directory(#[from] ScratchError),
    #[error(transparent)]
    Workload(#[from] ConfigError),
    #[error(transparent)]
    Run(#[from] RunError),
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
    disks: Disks,
    site: Site,
    record: Record,
    sessions: BTreeMap<Part, Session>,
}

/// Call it on the main thread, which the nodes do not outlive. `say` gets lines of progress.
pub(crate) fn run(
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<Outcome, SurveyError> {
    let (started, started_at) = (Instant::now(), time::rfc3339(SystemTime::now()));
    let disks = Disks::open(&request.directories)?;
    let host = host(&request.directories[0], &disks)?;
    let steady_s = steady_time(&request.steps, request.budget).as_secs();
    let site = Site {
        direct: disks.no_direct.is_none(),
        free_bytes: host.free_bytes,
        steady_s: (steady_s * 19 / 20).saturating_sub(STEADY_OVERHEAD_S).max(5),
    };
    let plan = request.earlier.as_ref().map_or_else(|| Plan::new(&host, request.budget), |it| it.1);
    let most = host.disk_bytes_per_s * f64::from(REPLICAS) * request.budget.as_secs_f64();
    say(&format!(
        "This takes {} and writes up to about {} GB, which is deleted as it goes. Ctrl-C ends it early.",
        show_duration(request.budget),
        number(most / 1e9),
    ));
    let record = Record {
        survey_version: VERSION,
        started_at,
        budget_s: request.budget.as_secs_f64(),
        plan,
        devices: disks.device_count(),
        disk_bytes_per_s: vec![host.disk_bytes_per_s],
        notes: disks
            .no_direct
            .iter()
            .map(|why| format!("O_DIRECT was not measured: {why}"))
            .collect(),
        results: Vec::new(),
    };
    let sessions = BTreeMap::new();
    let mut runner = Runner { request, interrupt, say, started, disks, site, record, sessions };
    let measured = runner.measure();
    let error = measured.and(runner.delete()).err();
    Ok(runner.finish(error))
}

fn host(directory: &Path, disks: &Disks) -> Result<Host, SurveyError> {
    let environment = Environment::capture(directory);
    let limit = match environment.limits.cgroup_memory {
        Some(Limit::At(bytes)) => bytes,
        _ => u64::MAX,
    };
    Ok(Host {
        cores: allowed_cores().map_or(1, |cores| cores.len() as u32),
        cpus: environment.effective_cpus().unwrap_or(1.0),
        memory_bytes: environment.kernel.memory_bytes.unwrap_or(u64::MAX).min(limit),
        free_bytes: disks.free_bytes(),
        disk_bytes_per_s: disks.probe(PROBE_LENGTH)?,
    })
}

impl Runner<'_> {
    fn measure(&mut self) -> Result<(), SurveyError> {
        let Request { steps, budget, .. } = self.request;
        let steady = steady_time(steps, *budget);
        let end = *budget - steady;
        let mut schedule = Schedule::new(steps, self.record.plan.half_per_s.is_some(), *budget);
        let mut deleted_in = 1;
        while let Some((round, step)) = schedule.next(self.left(end)) {
            // Deleting can stall a disk afterwards, so it happens once a round if there is room.
            if round > deleted_in || self.disks.free_bytes() < self.site.free_bytes / 3 * 2 {
                self.delete()?;
                deleted_in = round;
            }
            self.announce(&format!("round {round}: {}", step.label()));
            let started = Instant::now();
            if !self.step_within(step, self.left(end))? {
                break;
            }
            schedule.record(step, started.elapsed());
        }
        if !steady.is_zero() && !self.interrupt.load(Ordering::Relaxed) {
            self.delete()?;
            self.announce(Step::Steady.label());
            self.step_within(Step::Steady, budget.saturating_sub(self.started.elapsed()))?;
        }
        Ok(())
    }

    /// The time for measuring if everything is to be cleaned up by `end`.
    fn left(&self, end: Duration) -> Duration {
        let deletion = match self.disks.deletion_time {
            // Thousands of small files can take longer to delete than to write.
            Duration::ZERO if self.request.steps.contains(&Step::Partitions) => end / 2,
            Duration::ZERO => end / 10,
            known => known,
        };
        end.saturating_sub(self.started.elapsed() + deletion + WIND_DOWN)
    }

    fn announce(&self, what: &str) {
        let left = self.request.budget.saturating_sub(self.started.elapsed()).as_secs();
        (self.say)(&format!("[{}:{:02} left] {what}", left / 60, left % 60));
    }

    /// Whether the step ended before `time` was up or the user interrupted.
    fn step_within(&mut self, step: Step, time: Duration) -> Result<bool, SurveyError> {
        let (stop, interrupt) = (&AtomicBool::new(false), self.interrupt);
        let deadline = Instant::now() + time;
        thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            let watch = move || {
                while ended.recv_timeout(WATCH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    if interrupt.load(Ordering::Relaxed) || Instant::now() >= deadline {
                        stop.store(true, Ordering::Relaxed);
                    }
                }
            };
            threads::start_in(scope, "budget", watch).map_err(RunError::Thread)?;
            self.step(step, stop)
        })?;
        Ok(!stop.load(Ordering::Relaxed))
    }

    fn step(&mut self, step: Step, stop: &AtomicBool) -> Result<(), SurveyError> {
        if step != Step::Throughput {
            self.calibrate();
        } else if self.sessions.contains_key(&Part::PeakSynced) {
            // The first round has the probe that sized the plan.
            self.record.disk_bytes_per_s.push(self.disks.probe(PROBE_LENGTH)?);
        }
        for &part in step.parts().iter().take_while(|_| !stop.load(Ordering::Relaxed)) {
            let session = match self.sessions.entry(part) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(open(self.request, &part.toml(&self.record.plan, &self.site, 1))?)
                }
            };
            if step == Step::Throughput {
                session.sample_threads();
            }
            session.repeat(stop)?;
        }
        Ok(())
    }

    fn calibrate(&mut self) {
        let peaks = Step::Throughput.parts().iter().filter_map(|part| self.sessions.get(part));
        if let Some(slowest) = peaks.flat_map(Session::best_rates).reduce(f64::min) {
            self.record.plan.calibrate(slowest);
        }
    }

    fn delete(&mut self) -> Result<(), SurveyError> {
        self.disks.delete(self.sessions.values().flat_map(Session::folders))
    }

    fn finish(mut self, error: Option<SurveyError>) -> Outcome {
        self.calibrate();
        let Runner { mut record, site, sessions, interrupt, .. } = self;
        record.notes.extend(error.iter().map(|it| format!("ended early: {}", with_sources(it))));
        if interrupt.load(Ordering::Relaxed) {
            record.notes.push("interrupted: only finished rounds are included".to_owned());
        }
        let finished = sessions.into_iter().filter_map(|(part, session)| {
            let result = session.finish()?;
            let repeats = result.cells.iter().map(|cell| cell.repeats.len()).max()?;
            Some((result, (part.name(), part.toml(&record.plan, &site, repeats))))
        });
        let (results, workloads) = finished.unzip();
        Outcome { survey: Survey { record, results }, workloads, error }
    }
}

fn open(request: &Request, toml: &str) -> Result<Session, SurveyError> {
    let origin = request.earlier.as_ref().map_or(Path::new("survey"), |(path, _)| path);
    let mut workload = Workload::from_text(origin, toml)?;
    workload.cluster.more_data_dirs = request.directories[1..].to_vec();
    let premises = Premises {
        data_dir: request.directories[0].clone(),
        executable: request.executable.clone(),
        floors: false,
        metrics: None,
        kafka: None,
        hosts: None,
    };
    Ok(Session::open(workload, premises)?)
}
