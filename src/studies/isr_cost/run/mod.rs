//! Runs `isr-cost` within its budget: first the short measurement, and then the incidents.

mod division;
mod long_outage;
mod lowering;
mod schedule;
mod short_outages;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use self::division::{Division, Room};
use self::long_outage::LongWork;
use self::schedule::Work;
use crate::analysis::report::document::{self, Block};
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::{revision, time};
use crate::harness::deployment::layout;
use crate::harness::machine::cpu::topology::Topology;
use crate::harness::runner::session::Repeats;
use crate::kafka::types::DurabilityMode;
use crate::runtime::measure::warning::Severity;
use crate::studies::isr_cost::long_outage::incident::Incident;
use crate::studies::isr_cost::long_outage::plan::LongChoices;
use crate::studies::isr_cost::long_outage::stored::LongOutage;
use crate::studies::isr_cost::plan::{Choices, Kind, Plan, SyncTimes};
use crate::studies::isr_cost::stored::{IsrCost, Record, VERSION};
use crate::studies::isr_cost::{cautions, short_findings};
use crate::studies::shared::cost::{Cost, OVERRUN_MAX};
use crate::studies::shared::disks::{self, LocalDisks};
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::preview;
use crate::studies::shared::probes::{ALL_REPLICAS, Probes};
use crate::studies::shared::real::RealMachine;
use crate::studies::shared::request::{Request, SurveyError, progress, write_cap};

/// One of the two measurements of `isr-cost`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Measurement {
    LongOutage,
    ShortOutages,
}

/// What the user asked `isr-cost` to measure.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) choices: Choices,
    pub(crate) long: LongChoices,
    /// The incidents that the user named. If there are none, the default ones are measured as far as
    /// they fit.
    pub(crate) incidents: Vec<Incident>,
    pub(crate) only: Option<Measurement>,
    /// Whether the user set the budget. Otherwise the short measurement does not grow to fill it.
    pub(crate) has_budget: bool,
}

impl Job {
    /// Returns whether the command fails without `incident`: the user named it, or selected the long
    /// outage, whose first answer is the freeze.
    fn requires(&self, incident: Incident) -> bool {
        let is_selected = self.only == Some(Measurement::LongOutage)
            && self.incidents.is_empty()
            && incident == Incident::Freeze
            && self.choices.min_isr > 1;
        is_selected || self.incidents.contains(&incident)
    }
}

/// What was measured, even if the run ended early.
pub(crate) struct IsrCostRun {
    pub(crate) answer: IsrCost,
    pub(crate) error: Option<SurveyError>,
}

/// Returns the text that `--dry-run` prints, without writing anything.
pub(crate) fn preview(request: &Request, job: &Job) -> Result<String> {
    preview::require_directories(request)?;
    let division = checked_division(request, job)?;
    let mut paragraphs = Vec::new();
    if division.short.is_some() {
        paragraphs.push(division.plan.describe());
        paragraphs.extend(division.plan.impossible().into_iter().map(str::to_owned));
    }
    paragraphs.extend(division.long.iter().map(LongWork::describe));
    paragraphs.extend(planned_disks(request, &division));
    paragraphs.extend(division.notes.iter().cloned());
    paragraphs.push(division.announcement(request.budget));
    paragraphs.push(
        "Nothing was written or probed: this assumes that a sync takes less than 10 ms.".to_owned(),
    );
    let blocks: Vec<Block> = paragraphs.into_iter().map(Block::paragraph).collect();
    Ok(document::text(&blocks, 80))
}

/// Says which disk each node gets, and warns if a broker would be pinned far from its disk.
fn planned_disks(request: &Request, division: &Division) -> Vec<String> {
    let long = division.long.first().and_then(LongWork::example);
    let short = division.short.iter().flat_map(|short| short.works());
    let Some(workload) = long.iter().chain(short.map(|work| &work.workload)).next() else {
        return Vec::new();
    };
    let disks = LocalDisks::of(&request.directories);
    let distant = disks.numa_warning(workload, &Topology::capture().cores);
    let warning = distant.map(|warning| format!("Warning: {}.", warning.text));
    [disks.assignments(workload).join("\n")].into_iter().chain(warning).collect()
}

/// Plans on the assumption of fast disks, and refuses what cannot run on this machine before
/// anything is written.
fn checked_division(request: &Request, job: &Job) -> Result<Division> {
    let machine = &preview::writable_machine(request)?;
    let cap_bytes = write_cap(&request.options, &machine.devices()?)?;
    let room = Room { cap_bytes, free_bytes: machine.free_bytes_without_leftovers() };
    let division = divide(request, job, SyncTimes::default(), room, machine)?;
    // Skip the direct modes, because only a trial write can check `O_DIRECT`.
    let buffered = division.short.iter().filter(|short| !short.mode.is_direct());
    buffered.flat_map(|short| short.works()).try_for_each(|work| machine.check(&work.workload))?;
    Ok(division)
}

fn divide(
    request: &Request,
    job: &Job,
    syncs: SyncTimes,
    room: Room,
    machine: &dyn Machine,
) -> Result<Division> {
    Plan::of_cluster(&job.choices).map_err(SurveyError::Unfit)?;
    let incidents = if job.incidents.is_empty() { &Incident::DEFAULT[..] } else { &job.incidents };
    let plan = |incident: &Incident| (*incident, LongWork::new(request, job, *incident, machine));
    Division::new(request, job, syncs, room, incidents.iter().map(plan).collect())
}

/// Runs `isr-cost`, and passes lines of progress to `say`. Call this on the main thread, because
/// the node processes die with the thread that started them.
pub(crate) fn run(
    request: &Request,
    job: &Job,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<IsrCostRun> {
    let started_at = time::rfc3339(SystemTime::now());
    if request.options.hosts.is_none() {
        checked_division(request, job)?;
    }
    let machine = &RealMachine::prepare(request)?;
    let study = || run_on(machine, request, job, started_at, interrupt, say);
    let (mut run, crowded) = machine.giving_way(interrupt, study)?;
    if let Some(crowded) = crowded {
        run.answer.record.notes.push(format!("The run {crowded}."));
        run.error = Some(crowded);
    } else if interrupt.load(Ordering::Relaxed) {
        let note = "The run was interrupted, so only its finished rounds count.";
        run.answer.record.notes.insert(0, note.to_owned());
    }
    Ok(run)
}

fn run_on(
    machine: &dyn Machine,
    request: &Request,
    job: &Job,
    started_at: String,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<IsrCostRun> {
    let direct = job.choices.mode.filter(|mode| mode.is_direct());
    if let Some((mode, why)) = direct.zip(machine.no_direct()) {
        return Err(SurveyError::NoDirect(mode.name().to_owned(), why.to_owned()));
    }
    let cap_bytes = write_cap(&request.options, &machine.devices()?)?;
    let other_work = machine.other_work(request.budget, interrupt);
    let mut probes = Probes::new(machine, cap_bytes);
    let syncs = match job.only {
        Some(Measurement::LongOutage) => SyncTimes::default(),
        _ => probe(request, &job.choices, &mut probes)?,
    };
    let room = Room { cap_bytes, free_bytes: machine.free_bytes() };
    let division = divide(request, job, syncs, room, machine)?;
    for work in division.short.iter().flat_map(|short| short.works()) {
        machine.check(&work.workload)?;
    }
    division.notes.iter().for_each(|note| say(note));
    say(&format!("{} Ctrl-C ends it early.", division.announcement(request.budget)));
    other_work.iter().for_each(|work| say(&work.announcement()));

    let mut runner = Runner {
        machine,
        interrupt,
        say,
        allowed: division.allowed,
        written_bytes: probes.written_bytes,
        sessions: Vec::new(),
        incidents: Vec::new(),
        results: Vec::new(),
        notes: division.notes.clone(),
    };
    let measured = division.short.iter().try_for_each(|short| runner.measure_short(short));
    let short = division.short.as_ref().filter(|_| !runner.results.is_empty());
    let mode = short.map(|short| short.mode.name());
    let measured = measured.and_then(|()| runner.measure_incidents(job, division.long.clone()));
    let Runner { mut results, incidents, mut notes, .. } = runner;
    for result in &mut results {
        result.revision = revision::Method::IsrCost.current();
        result.environment.record_other_work(&other_work);
    }
    // The signal that interrupted the run may have killed its nodes too, which is then no error.
    let error = measured.err().filter(|_| !interrupt.load(Ordering::Relaxed));
    notes.extend(error.iter().map(|_| "The run ended early with an error.".to_owned()));
    let of_disks = other_work.iter().map(|work| work.warning(Severity::Distortion)).collect();
    let record = Record {
        isr_cost_version: VERSION,
        started_at,
        findings: short_findings::of(&division.plan, mode, &results, syncs.controller),
        modes: mode.into_iter().map(str::to_owned).collect(),
        long_outage: None,
        incidents: Vec::new(),
        plan: division.plan,
        disks: results
            .first()
            .map(|result| disks::describe(&result.environment))
            .unwrap_or_default(),
        warnings: cautions::ranked(of_disks, &results),
        notes,
        results: Vec::new(),
    };
    Ok(IsrCostRun { answer: IsrCost { record: record.with_incidents(incidents), results }, error })
}

/// Runs the short outages and the incidents, and collects what they find.
struct Runner<'a> {
    machine: &'a dyn Machine,
    interrupt: &'a AtomicBool,
    say: &'a dyn Fn(&str),
    /// The time after the start at which all measuring ends, and the write cap.
    allowed: Cost,
    written_bytes: f64,
    /// The incidents' runs. A deletion can stall the disk, so their logs stay until space is short.
    sessions: Vec<Box<dyn Repeats>>,
    incidents: Vec<LongOutage>,
    results: Vec<RunResult>,
    notes: Vec<String>,
}

impl Runner<'_> {
    /// Returns the time and the writes that remain of `allowed`.
    fn left(&self, allowed: Cost) -> Cost {
        let seconds = self.machine.elapsed().as_secs_f64();
        allowed.less(Cost { seconds, bytes: self.written_bytes })
    }

    fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }

    fn announce(&self, what: &str) {
        let left = Duration::from_secs_f64(self.left(self.allowed).seconds.max(0.0));
        (self.say)(&progress(left, what));
    }

    /// Measures one more repeat of `session`. Returns `false` if the user interrupted it, or if it ran
    /// far beyond the time that is `allowed`.
    fn repeat(&self, session: &mut dyn Repeats, allowed: Cost) -> Result<bool> {
        let time = Duration::from_secs_f64(OVERRUN_MAX * allowed.seconds);
        let time = time.saturating_sub(self.machine.elapsed());
        let mut repeat = |stop: &AtomicBool| Ok(session.repeat(stop, self.say).map(|()| true)?);
        let ran = self.machine.within(time, self.interrupt, &mut repeat);
        match session.death() {
            Some(how) => Err(SurveyError::Node(how.to_owned())),
            None => Ok(ran?.is_some()),
        }
    }
}

/// Times a small synced append on the brokers' disks and on the controller's.
fn probe(request: &Request, choices: &Choices, probes: &mut Probes<'_>) -> Result<SyncTimes> {
    let mut slowest = |directories: &[usize]| -> Result<Option<Duration>> {
        let per_s = probes.syncs(directories)?.into_iter().reduce(f64::min);
        Ok(per_s.and_then(|per_s| Duration::try_from_secs_f64(1.0 / per_s).ok()))
    };
    let plan = Plan::new(choices, SyncTimes::default(), &[]).map_err(SurveyError::Unfit)?;
    let cluster =
        Work::new(request, &plan, Kind::Healthy, DurabilityMode::PageCache)?.workload.cluster;
    let hosts = request.options.hosts.as_ref().map(|file| &file.hosts[..]);
    let slots = layout::slots(&cluster, hosts.map_or(1, <[_]>::len));
    let directory = slots.iter().find(|slot| !slot.is_broker).and_then(|slot| match hosts {
        // With `--hosts`, only the brokers' directories can be probed, so the controller's disk is
        // probed only if it uses the first of them.
        Some(hosts) => {
            Some(slot.directory(hosts[0].directories().len())).filter(|index| *index == 0)
        }
        None => Some(slot.directory(request.directories.len())),
    });
    let controller = directory.map(|index| slowest(&[index])).transpose()?.flatten();
    let is_synced = choices.short_mode() != DurabilityMode::PageCache;
    let replicas = &ALL_REPLICAS[..ALL_REPLICAS.len().min(cluster.brokers)];
    let brokers = if is_synced { slowest(replicas)? } else { None };
    Ok(SyncTimes { brokers, controller })
}
