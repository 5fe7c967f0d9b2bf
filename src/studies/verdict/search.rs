//! Searches for the highest load that the brokers sustain (`--need max`).

use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::planner::Planner;
use super::runner::{Purpose, Runner};
use crate::config::units::show_duration;
use crate::harness::runner::reason::with_sources;
use crate::studies::shared::budget::{DELETION_COOL_DOWN, VERDICT_S_MIN};
use crate::studies::shared::capacity::search::{Attempt, TRIALS_MAX};
use crate::studies::shared::capacity::series::{Rig, Series};
use crate::studies::shared::capacity::{End, Goal};
use crate::studies::shared::need::Need;
use crate::studies::shared::request::{SurveyError, SurveyRun};
use crate::studies::shared::stored::Record;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::Part;

/// The first load of a search, as a fraction of the guessed maximum throughput. The value is a
/// convention.
const FIRST_FRACTION: f64 = 0.25;

struct OwnRig<'a> {
    runner: Runner<'a>,
    /// The time that Kafka took to start and warm up, which does not count against the budget.
    warm_up: Option<Duration>,
    error: Option<SurveyError>,
}

pub(super) fn run(runner: Runner<'_>, goal: Goal) -> Result<SurveyRun, SurveyError> {
    runner.planner().check(Part::Need, VERDICT_S_MIN)?;
    runner.start.introduce(&cost(&runner, goal), runner.say);
    let mut probed_bytes = runner.written_bytes();
    let series = Series {
        first: Need { bytes_per_s: first_bytes_per_s(&runner), ..runner.need() },
        goal,
        budget: runner.request.budget,
        bytes_max: (runner.bytes_left(), End::MaxWrite),
        began_at: Duration::ZERO,
        may_loosen: true,
        say: runner.say,
    };
    let mut rig = OwnRig { runner, warm_up: None, error: None };
    let found = series.run(&mut rig);
    let OwnRig { mut runner, mut error, .. } = rig;
    runner.stop_warm();
    if found.is_ok() && error.is_none() {
        let before = runner.written_bytes();
        error = runner.probe_modes().err();
        probed_bytes += runner.written_bytes() - before;
    }
    let mut error = error.or(runner.delete().err());
    if matches!(found, Err(End::MaxWrite)) {
        let cap = runner.start.cap_bytes;
        error.get_or_insert(SurveyError::Wear(cap, 2.0 * cap.max(fixed_bytes(&runner))));
    }
    let Ok(mut measured) = found else {
        return error.map_or_else(|| Ok(runner.so_far()), Err);
    };
    // A lack of space is no error here. It only ends the search, and the summary says so.
    error.take_if(|error| matches!(error, SurveyError::Room(_)));
    let record = &mut measured.survey.record;
    record.drive.synced_bytes_per_s = runner.start.record.drive.synced_bytes_per_s.clone();
    record.written_bytes = record.written_bytes.map(|bytes| bytes + probed_bytes as u64);
    if let Some(error) = &error {
        record.note_ending(&with_sources(error));
    }
    Ok(SurveyRun { error, ..measured })
}

/// Tells the user the most that the search takes and writes.
pub(super) fn cost(runner: &Runner<'_>, goal: Goal) -> String {
    let warm_up = match runner.request.options.kafka {
        Some(_) => " Kafka's warm-up takes up to 5 minutes more.",
        None => "",
    };
    let in_time = goal.up_to_bytes_per_s.map(|bytes_per_s| {
        let highest = Need { bytes_per_s, ..runner.need() };
        written_per_s(runner, &highest) * runner.start.record.budget_s
            + TRIALS_MAX as f64 * fixed_bytes(runner)
    });
    let loads = in_time.filter(|bytes| *bytes < runner.start.cap_bytes).map(|bytes| {
        format!(" With --up-to, its loads need no more than about {} GB.", number(bytes / 1e9))
    });
    format!(
        "The search takes up to {} and {}.{}{warm_up}",
        show_duration(runner.request.budget),
        runner.start.write_bound(),
        loads.unwrap_or_default(),
    )
}

pub(super) fn first_bytes_per_s(runner: &Runner<'_>) -> f64 {
    FIRST_FRACTION * runner.planner().peak_bytes_per_s()
}

/// Returns the record of a verdict of its own on `need`.
fn record_for(runner: &Runner<'_>, need: &Need) -> Record {
    Record {
        need: Some(need.clone()),
        modes: need.durability.clone(),
        control_writes: None,
        ..runner.start.record.clone()
    }
}

/// Returns the bytes per second that all replicas are planned to write under `need`. A load whose
/// workload is invalid writes nothing, and is refused when it is to run.
pub(super) fn written_per_s(runner: &Runner<'_>, need: &Need) -> f64 {
    let record = &record_for(runner, need);
    let planner = Planner { record, ..runner.planner() };
    planner.writes(Part::Need).map_or(0.0, |(bytes_per_s, _)| bytes_per_s)
}

/// Returns the most bytes that a load writes regardless of its length.
pub(super) fn fixed_bytes(runner: &Runner<'_>) -> f64 {
    runner.planner().writes(Part::Need).map_or(0.0, |(_, bytes)| bytes)
}

/// Runs `attempt` as a verdict of its own, and leaves the record and the results of `runner` as they
/// were. Its files stay until space is short.
pub(super) fn attempt(
    runner: &mut Runner<'_>,
    attempt: &Attempt,
    stop: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<SurveyRun, SurveyError> {
    let (own, earlier_bytes) = (record_for(runner, &attempt.need), runner.written_bytes());
    let outer = (mem::replace(&mut runner.start.record, own), mem::take(&mut runner.results));
    let ended = measure(runner, attempt.run_s, stop, say);
    let mut measured = runner.so_far();
    measured.survey.record.written_bytes = Some((runner.written_bytes() - earlier_bytes) as u64);
    (runner.start.record, runner.results) = outer;
    ended.map(|()| measured)
}

fn measure(
    runner: &mut Runner<'_>,
    run_s: f64,
    stop: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<(), SurveyError> {
    let planner = runner.planner();
    let run_s = planner.fitting_s(Part::Need, run_s)?;
    let cuts = planner.cuts(&planner.workload(Part::Need, run_s)?);
    runner.start.record.notes.extend(cuts);
    runner.measure(Part::Need, run_s, Purpose::Search, stop, say)?;
    if runner.request.options.goal.is_some() && !stop.load(Ordering::Relaxed) {
        runner.run_control(false)?;
    }
    Ok(())
}

impl Rig for OwnRig<'_> {
    fn elapsed(&self) -> Duration {
        self.runner.machine().elapsed() - self.warm_up.unwrap_or_default()
    }

    fn written_per_s(&self, need: &Need) -> f64 {
        written_per_s(&self.runner, need) / self.runner.estimated_fraction()
    }

    fn fixed_bytes(&self) -> f64 {
        fixed_bytes(&self.runner)
    }

    fn run(&mut self, attempt: &Attempt) -> Result<SurveyRun, End> {
        let began = self.runner.machine().elapsed();
        let runner = &mut self.runner;
        let (stop, say) = (runner.interrupt, runner.say);
        let measured = self::attempt(runner, attempt, stop, say);
        if runner.warm.is_some() {
            let took = runner.machine().elapsed() - began;
            self.warm_up.get_or_insert(took.saturating_sub(Duration::from_secs_f64(attempt.run_s)));
        }
        measured.map_err(|error| {
            let end = if matches!(error, SurveyError::Room(_)) { End::Space } else { End::Error };
            // The signal that interrupted the survey may have killed its nodes too, which is then
            // no error.
            self.error = (!self.runner.is_interrupted()).then_some(error);
            end
        })
    }

    fn cool_down(&self, time: Duration) {
        // With Kafka, also wait while it deletes the previous topic.
        let deletion = self.warm_up.map_or(Duration::ZERO, |_| DELETION_COOL_DOWN);
        self.runner.machine().sleep(time.max(deletion));
    }

    fn halted(&self) -> Option<End> {
        self.runner.is_interrupted().then_some(End::Interrupt)
    }
}
