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
use self::long_outage::{LongRunner, LongWork};
use self::schedule::Work;
use self::short_outages::ShortRunner;
use crate::analysis::report::document::{self, Block};
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::{revision, time};
use crate::harness::deployment::layout;
use crate::harness::machine::cpu::topology::Topology;
use crate::kafka::types::DurabilityMode;
use crate::runtime::measure::warning::Severity;
use crate::studies::isr_cost::long_outage::incident::Incident;
use crate::studies::isr_cost::long_outage::plan::LongChoices;
use crate::studies::isr_cost::long_outage::stored::LongOutage;
use crate::studies::isr_cost::plan::{Choices, Kind, Plan, SyncTimes};
use crate::studies::isr_cost::stored::{IsrCost, Record, VERSION};
use crate::studies::isr_cost::{cautions, findings};
use crate::studies::shared::cost::Cost;
use crate::studies::shared::disks::{self, LocalDisks};
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::preview;
use crate::studies::shared::probes::{ALL_REPLICAS, Probes};
use crate::studies::shared::real::RealMachine;
use crate::studies::shared::request::{Request, SurveyError, write_cap};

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
    let short = division.short.iter().flat_map(|short| &short.modes).flat_map(|mode| mode.works());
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
    let modes = division.short.iter().flat_map(|short| &short.modes);
    for work in modes.filter(|mode| !mode.mode.is_direct()).flat_map(|mode| mode.works()) {
        machine.check(&work.workload)?;
    }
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
    let direct = job.choices.modes.iter().find(|mode| mode.is_direct());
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
    let modes = division.short.iter().flat_map(|short| &short.modes);
    modes.flat_map(|mode| mode.works()).try_for_each(|work| machine.check(&work.workload))?;
    division.notes.iter().for_each(|note| say(note));
    say(&format!("{} Ctrl-C ends it early.", division.announcement(request.budget)));
    other_work.iter().for_each(|work| say(&work.announcement()));

    let mut found = Found {
        written_bytes: probes.written_bytes,
        notes: division.notes.clone(),
        ..Found::default()
    };
    let measured = found
        .measure_short(&division, request.budget, machine, interrupt, say)
        .and_then(|()| found.measure_long(job, &division, machine, interrupt, say));
    let Found { modes, mut results, incidents, mut notes, .. } = found;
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
        findings: findings::of(&division.plan, &modes, &results, syncs.controller),
        modes,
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

/// What has been measured so far.
#[derive(Default)]
struct Found {
    written_bytes: f64,
    /// The modes for which the short measurement has a result.
    modes: Vec<String>,
    incidents: Vec<LongOutage>,
    results: Vec<RunResult>,
    notes: Vec<String>,
}

impl Found {
    fn measure_short(
        &mut self,
        division: &Division,
        budget: Duration,
        machine: &dyn Machine,
        interrupt: &AtomicBool,
        say: &dyn Fn(&str),
    ) -> Result<()> {
        let Some(schedule) = &division.short else { return Ok(()) };
        let mut runner = ShortRunner {
            machine,
            schedule,
            budget: if division.long.is_empty() { schedule.budget } else { budget },
            interrupt,
            say,
            free_bytes: machine.free_bytes(),
            written_bytes: self.written_bytes,
            modes: Vec::new(),
            results: Vec::new(),
            notes: Vec::new(),
        };
        let measured = runner.measure_modes();
        self.written_bytes = runner.written_bytes;
        (self.modes, self.results) = (runner.modes, runner.results);
        self.notes.extend(runner.notes);
        measured
    }

    fn measure_long(
        &mut self,
        job: &Job,
        division: &Division,
        machine: &dyn Machine,
        interrupt: &AtomicBool,
        say: &dyn Fn(&str),
    ) -> Result<()> {
        let allowed = division.allowed.less(Cost { seconds: 0.0, bytes: self.written_bytes });
        let mut runner = LongRunner { machine, interrupt, say, allowed, sessions: Vec::new() };
        let mut missing = Vec::new();
        let mut works = division.long.clone();
        for index in 0..works.len() {
            match runner.measure(&mut works[index..], &mut self.notes)? {
                Ok((found, results)) => {
                    self.incidents.push(found);
                    self.results.extend(results);
                }
                Err(reason) => missing.push((works[index].incident(), reason)),
            }
        }
        if self.results.is_empty()
            && let Some((_, reason)) = missing.first()
        {
            return Err(division::refusal("long outage", reason));
        }
        // The note on an interruption says why incidents are missing.
        if interrupt.load(Ordering::Relaxed) {
            return Ok(());
        }
        if let Some((incident, reason)) = missing.iter().find(|(one, _)| job.requires(*one)) {
            return Err(division::refusal(incident.noun(), reason));
        }
        self.notes.extend(division::left_out(&missing, self.incidents.is_empty()));
        Ok(())
    }
}

/// Times a small synced append on the brokers' disks and on the controller's.
fn probe(request: &Request, choices: &Choices, probes: &mut Probes<'_>) -> Result<SyncTimes> {
    let mut slowest = |directories: &[usize]| -> Result<Option<Duration>> {
        let per_s = probes.syncs(directories)?.into_iter().reduce(f64::min);
        Ok(per_s.and_then(|per_s| Duration::try_from_secs_f64(1.0 / per_s).ok()))
    };
    let plan = Plan::new(choices, SyncTimes::default()).map_err(SurveyError::Unfit)?;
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
    let is_synced = choices.modes.is_empty()
        || choices.modes.iter().any(|mode| *mode != DurabilityMode::PageCache);
    let replicas = &ALL_REPLICAS[..ALL_REPLICAS.len().min(cluster.brokers)];
    let brokers = if is_synced { slowest(replicas)? } else { None };
    Ok(SyncTimes { brokers, controller })
}
