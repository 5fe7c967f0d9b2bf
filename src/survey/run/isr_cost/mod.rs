//! Measures the workloads of `isr-cost` within its budget: for each durability mode, rounds of
//! outages and then rounds with all replicas in sync.

mod schedule;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use self::schedule::{ModeWork, Schedule, Work};
use super::machine::{Machine, Result};
use super::probes::{ALL_REPLICAS, Probes};
use super::real::RealMachine;
use super::{OVERRUN_MAX, Request, SurveyError, preview, progress, write_cap};
use crate::analysis::report::document::{self, Block};
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::time;
use crate::harness::deployment::layout;
use crate::harness::runner::session::Repeats;
use crate::kafka::types::DurabilityMode;
use crate::survey::isr_cost::findings::{self, ModeResults};
use crate::survey::isr_cost::plan::{Choices, Kind, Plan, SyncTimes};
use crate::survey::isr_cost::stored::{IsrCost, Record, VERSION};
use crate::survey::questions::mode_label;
use crate::survey::schedule::Cost;

/// The most rounds of a workload. More would hardly narrow an interval, and make the result large.
const ROUNDS_MAX: usize = 200;
/// The fraction of each mode's time that is spent with all replicas in sync. Outages get the larger
/// part, because each gives only one sample.
const HEALTHY_FRACTION: f64 = 0.25;

/// What was measured, even if the run ended early.
pub(crate) struct IsrCostRun {
    pub(crate) answer: IsrCost,
    pub(crate) error: Option<SurveyError>,
}

/// Returns the text that `--dry-run` prints, without writing anything.
pub(crate) fn preview(request: &Request, choices: &Choices) -> Result<String> {
    preview::require_directories(request)?;
    let machine = preview::writable_machine(request)?;
    let schedule = checked_schedule(request, choices, &machine)?;
    let mut blocks = vec![Block::paragraph(schedule.plan.describe())];
    blocks.extend(schedule.plan.impossible().into_iter().map(Block::paragraph));
    blocks.extend(schedule.notes.iter().map(Block::paragraph));
    blocks.push(Block::paragraph(schedule.announcement()));
    blocks.push(Block::paragraph(
        "Nothing was written or probed: this assumes that a sync takes less than 10 ms.",
    ));
    Ok(document::text(&blocks, 80))
}

/// Plans on the assumption of fast disks, and refuses what cannot run on this machine before
/// anything is written.
fn checked_schedule(
    request: &Request,
    choices: &Choices,
    machine: &RealMachine,
) -> Result<Schedule> {
    let cap_bytes = write_cap(&request.options, machine.devices()?.len())?;
    let free_bytes = machine.free_bytes_without_leftovers();
    let schedule = Schedule::new(request, choices, SyncTimes::default(), cap_bytes, free_bytes)?;
    // Skip the direct modes, because only a trial write can check `O_DIRECT`.
    for work in
        schedule.modes.iter().filter(|mode| !mode.mode.is_direct()).flat_map(|mode| mode.works())
    {
        machine.check(&work.workload)?;
    }
    Ok(schedule)
}

/// Runs `isr-cost`, and passes lines of progress to `say`. Call this on the main thread, because
/// the node processes die with the thread that started them.
pub(crate) fn run(
    request: &Request,
    choices: &Choices,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<IsrCostRun> {
    let started_at = time::rfc3339(SystemTime::now());
    if request.options.hosts.is_none() {
        checked_schedule(request, choices, &preview::writable_machine(request)?)?;
    }
    let machine = &RealMachine::prepare(request)?;
    let direct = choices.modes.iter().find(|mode| mode.is_direct());
    if let Some((mode, why)) = direct.zip(machine.no_direct()) {
        return Err(SurveyError::NoDirect(mode.name().to_owned(), why.to_owned()));
    }
    let cap_bytes = write_cap(&request.options, machine.devices()?.len())?;
    let mut probes = Probes::new(machine, cap_bytes);
    let syncs = probe(request, choices, &mut probes)?;
    let schedule = Schedule::new(request, choices, syncs, cap_bytes, machine.free_bytes())?;
    schedule
        .modes
        .iter()
        .flat_map(|mode| mode.works())
        .try_for_each(|work| machine.check(&work.workload))?;
    say(&format!("{} Ctrl-C ends it early.", schedule.announcement()));

    let mut runner = Runner {
        machine,
        schedule: &schedule,
        interrupt,
        say,
        free_bytes: machine.free_bytes(),
        written_bytes: probes.written_bytes,
        modes: Vec::new(),
        results: Vec::new(),
        notes: schedule.notes.clone(),
    };
    let error = runner.measure_modes().err();
    let Runner { modes, results, mut notes, .. } = runner;
    // The signal that interrupted the run may have killed its nodes too, which is then no error.
    let error = error.filter(|_| !interrupt.load(Ordering::Relaxed));
    notes.extend(error.iter().map(|_| "The run ended early with an error.".to_owned()));
    if interrupt.load(Ordering::Relaxed) {
        notes.push("The run was interrupted, so only its finished rounds count.".to_owned());
    }
    notes.extend(doubts(&results));
    let record = Record {
        isr_cost_version: VERSION,
        started_at,
        findings: findings::of(&schedule.plan, &modes, &results, syncs.controller),
        modes,
        plan: schedule.plan.clone(),
        notes,
        results: Vec::new(),
    };
    Ok(IsrCostRun { answer: IsrCost { record, results }, error })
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

/// Returns sentences on what makes the measured values doubtful.
fn doubts(results: &[RunResult]) -> Vec<String> {
    let cells = || results.iter().flat_map(|result| &result.cells);
    let mut windows = cells().flat_map(|cell| &cell.steady_state).flat_map(|state| &state.windows);
    let is_in_memory =
        |result: &RunResult| result.environment["filesystem"]["storage_class"] == "memory";
    let sentences = [
        (results.iter().any(is_in_memory), "The data directory is in memory."),
        (
            windows.any(|window| window.pauses.is_none()),
            "Pauses of the machine could not be detected.",
        ),
    ];
    sentences.iter().filter(|(holds, _)| *holds).map(|(_, text)| (*text).to_owned()).collect()
}

struct Runner<'a> {
    machine: &'a dyn Machine,
    schedule: &'a Schedule,
    interrupt: &'a AtomicBool,
    say: &'a dyn Fn(&str),
    /// The free space before the first round.
    free_bytes: u64,
    written_bytes: f64,
    /// The modes that have a result.
    modes: Vec<String>,
    results: Vec<RunResult>,
    notes: Vec<String>,
}

impl Runner<'_> {
    fn measure_modes(&mut self) -> Result<()> {
        let schedule = self.schedule;
        for (index, mode) in schedule.modes.iter().enumerate() {
            let (left, name) = (self.left(), mode.mode.name());
            let is_dispensable = index > 0 && schedule.are_modes_optional;
            if self.is_interrupted() {
                break;
            }
            if is_dispensable && !mode.least().fits(left) {
                self.notes.push(format!("The budget left no room for {}.", mode_label(name)));
                break;
            }
            // Reserve time and bytes for the later modes: normally an equal part each, but only
            // their minimum if this mode has too few outages.
            let later = &schedule.modes[index + 1..];
            let usual = left.times(later.len() as f64 / (later.len() + 1) as f64);
            let needed =
                later.iter().filter(|_| !schedule.are_modes_optional).map(|mode| mode.least());
            let least = needed.fold(Cost::default(), Cost::plus);

            let results_before = self.results.len();
            let measured = self.measure_mode(mode, usual, least);
            if self.results.len() > results_before {
                self.modes.push(name.to_owned());
            }
            measured?;
        }
        Ok(())
    }

    fn measure_mode(&mut self, mode: &ModeWork, usual: Cost, least: Cost) -> Result<()> {
        let plan = &self.schedule.plan;
        let healthy = mode.healthy.least();
        let part = self.left().less(usual).times(HEALTHY_FRACTION);
        let usual_healthy = if healthy.fits(part) { part } else { healthy };
        if let Some(outages) = &mode.outages {
            let has_enough = |session: &mut dyn Repeats| {
                let results: Vec<RunResult> = session.result().into_iter().collect();
                ModeResults::new(plan, mode.mode.name(), &results).has_enough_events()
            };
            self.measure(outages, &|session, _, left| {
                usual.plus(usual_healthy).fits(left)
                    || (least.plus(healthy).fits(left) && !has_enough(session))
            })?;
        }
        self.measure(&mode.healthy, &|_, rounds, left| {
            usual.fits(left) || (rounds < mode.healthy.rounds_min && least.fits(left))
        })
    }

    /// Repeats `work` while `goes_on` returns true. `goes_on` gets the session, the number of
    /// rounds so far, and the budget that one more round would leave.
    fn measure(
        &mut self,
        work: &Work,
        goes_on: &dyn Fn(&mut dyn Repeats, usize, Cost) -> bool,
    ) -> Result<()> {
        let method = self.schedule.plan.method(work.kind);
        let mut session = self.machine.open(work.workload.clone(), method)?;
        let measured = self.run_rounds(work, session.as_mut(), goes_on);
        self.results.extend(session.result());
        let death = session.death().map(|how| SurveyError::Node(how.to_owned()));
        death.map_or(measured, Err)
    }

    fn run_rounds(
        &mut self,
        work: &Work,
        session: &mut dyn Repeats,
        goes_on: &dyn Fn(&mut dyn Repeats, usize, Cost) -> bool,
    ) -> Result<()> {
        let mut round = work.round;
        let (written_before, mut measuring) = (self.written_bytes, Duration::ZERO);
        for done in 0..ROUNDS_MAX {
            if self.is_interrupted() || !goes_on(session, done, self.left().less(round)) {
                break;
            }
            let began = self.machine.elapsed();
            if work.kind == Kind::Outages || done == 0 {
                let left = self.schedule.budget.saturating_sub(began);
                (self.say)(&progress(left, &work.label(done + 1)));
            }
            let time = self.schedule.budget.mul_f64(OVERRUN_MAX).saturating_sub(began);
            let mut repeat =
                |stop: &AtomicBool| Ok(session.repeat(stop, self.say).map(|()| true)?);
            if self.machine.within(time, self.interrupt, &mut repeat)?.is_none() {
                break;
            }
            measuring += self.machine.elapsed() - began;
            self.written_bytes = written_before + work.written_bytes(session);
            round = Cost {
                seconds: measuring.as_secs_f64(),
                bytes: self.written_bytes - written_before,
            }
            .times(1.0 / (done + 1) as f64);
            // A deletion can stall the disk, so the files stay until space is short.
            if work.kind == Kind::Outages && self.machine.free_bytes() < self.free_bytes / 2 {
                self.machine.delete(session.folders())?;
            }
        }
        Ok(())
    }

    /// Returns the time and the writes that remain for measuring.
    fn left(&self) -> Cost {
        let spent =
            Cost { seconds: self.machine.elapsed().as_secs_f64(), bytes: self.written_bytes };
        self.schedule.allowed.less(spent)
    }

    fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }
}
