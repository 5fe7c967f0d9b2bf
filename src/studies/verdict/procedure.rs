//! Gives the verdict on one load (`--need RATE`).

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::runner::{Purpose, Runner};
use super::search;
use crate::config::units::show_duration;
use crate::harness::runner::reason::with_sources;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::budget::{RUN_OVERHEAD_S, trial_s, warm_up_s};
use crate::studies::shared::capacity::search::{Attempt, SHORT_S_MIN, Search};
use crate::studies::shared::capacity::trial::Trial;
use crate::studies::shared::cost::Cost;
use crate::studies::shared::feasible;
use crate::studies::shared::findings::verdict;
use crate::studies::shared::machine::Result;
use crate::studies::shared::need::Need;
use crate::studies::shared::request::{SurveyError, SurveyRun};
use crate::studies::shared::slices::Slice;
use crate::studies::shared::workloads::Part;

const KAFKA_WARM_UP: &str = " The load runs on ackmark's own brokers for comparison, and then on Kafka. \
    Kafka's warm-up, and one more comparison if both fail, take up to 5 minutes beyond the budget.";
const KAFKA_EXTRA_TIME: Duration = Duration::from_secs(300);

pub(super) fn run(mut runner: Runner<'_>) -> Result<SurveyRun> {
    let (need, cap) = (runner.need(), runner.planner().write_cap()?);
    let mode_s = cap.run_s(runner.start.record.budget_s, &need);
    let mut measured = Ok(());
    if feasible::admits(&mut runner.start.record, &need, mode_s, cap) {
        let runs = runner.planner().runs(mode_s)?;
        runs.parts.iter().try_for_each(|part| runner.planner().check(*part, runs.run_s))?;
        runner.start.record.notes.extend(runs.cuts);
        runner.start.introduce(&cost(&runner), runner.say);
        measured = measure(&mut runner, &runs.parts, runs.run_s);
    }
    let error = measured.and(runner.delete()).err();
    runner.cool_down_at_end();
    if let Some(error) = &error {
        runner.start.record.note_ending(&with_sources(error));
    }
    Ok(SurveyRun { error, ..runner.so_far() })
}

/// Tells the user the most that the verdict takes and writes.
pub(super) fn cost(runner: &Runner<'_>) -> String {
    let warm_up = runner.request.options.kafka.as_ref().map_or("", |_| KAFKA_WARM_UP);
    let time = show_duration(runner.request.budget);
    format!("This takes up to {time} and {}.{warm_up}", runner.start.write_bound())
}

pub(super) fn label(part: Part) -> &'static str {
    match part {
        Part::Need => "your load",
        Part::Again => "your load again, with the modes in the reverse order",
        Part::Control => "your load on ackmark's own brokers",
        Part::Fast => "the same load with --set preset=fast",
        Part::Lowered => "a lighter load",
    }
}

/// Runs everything in the order of its importance, since the time may not suffice for all.
fn measure(runner: &mut Runner<'_>, parts: &[Part], run_s: f64) -> Result<()> {
    // 1. The deciding runs. No deadline cuts them short, because that would waste them.
    for (index, part) in parts.iter().enumerate() {
        run_part(runner, *part, run_s, parts.len() - 1 - index)?;
    }
    if runner.is_interrupted() {
        return Ok(());
    }
    // 2. The disk's speed, before it can recover from a slowdown.
    runner.watch_drive()?;
    // 3. The control, on which the advice depends.
    runner.run_control(true)?;
    // 4. The tests of the advice.
    try_advice(runner)?;
    // 5. The disk's speed with each mode's syncs, which the search must not crowd out.
    runner.probe_modes()?;
    // 6. The search for the highest rate.
    if runner.start.record.profile().has_own_brokers {
        short_steps(runner)?;
    }
    // 7. The disk's speed again, since the search may have used up its burst credit.
    let record = &runner.start.record;
    let is_open = !record.trials.is_empty() && record.drive.slowdown().is_none();
    // A step that was stopped leaves its logs dirty, and a probe would first write them back.
    let has_ended_well = !runner.is_interrupted() && runner.left().seconds > 0.0;
    if is_open && has_ended_well { runner.watch_drive() } else { Ok(()) }
}

fn run_part(runner: &mut Runner<'_>, part: Part, run_s: f64, following: usize) -> Result<()> {
    if runner.is_interrupted() {
        return Ok(());
    }
    runner.announce(label(part));
    let (stop, say) = (runner.interrupt, runner.say);
    runner.measure(part, run_s, Purpose::Verdict { following }, stop, say)
}

/// Tests the advice of a failed verdict: the preset `fast`, and then a lighter load.
fn try_advice(runner: &mut Runner<'_>) -> Result<()> {
    if runner.judge().asks_for_fast() && !runner.start.record.is_fast() {
        let need = runner.need();
        try_change(runner, Part::Fast, &need)?;
    }
    let Some(lowered) = runner.judge().untested_need() else { return Ok(()) };
    runner.start.record.lowered = Some(lowered.clone());
    try_change(runner, Part::Lowered, &lowered)
}

/// Runs `need` as `part`, if the time, the bytes and the machine allow for it.
fn try_change(runner: &mut Runner<'_>, part: Part, need: &Need) -> Result<()> {
    let (planner, record) = (runner.planner(), &runner.start.record);
    // The user's settings may be invalid under the preset.
    let Ok((bytes_per_s, fixed_bytes)) = planner.writes(part) else { return Ok(()) };
    let extra = if record.profile().has_control { KAFKA_EXTRA_TIME } else { Duration::ZERO };
    let left = runner.left_until(runner.request.budget + extra);
    let left = Cost { bytes: left.bytes - fixed_bytes, ..left };
    let run_s = trial_s(need, record.budget_s, left, (need.durability.len(), bytes_per_s));
    let Some(run_s) = run_s.filter(|run_s| planner.check(part, *run_s).is_ok()) else {
        return Ok(());
    };
    let fitting_s = planner.fitting_s(part, run_s);
    match fitting_s.and_then(|run_s| run_part(runner, part, run_s, 0)) {
        Err(SurveyError::Room(shortage)) => {
            let text = format!("no room for {}: it {shortage}", label(part));
            runner.start.record.note(Warning::new(Severity::Omission, text));
            Ok(())
        }
        tried => tried,
    }
}

/// Runs short steps at other rates, until each mode's highest rate is known or nothing is left.
fn short_steps(runner: &mut Runner<'_>) -> Result<()> {
    let step_s = SHORT_S_MIN + warm_up_s(SHORT_S_MIN) + RUN_OVERHEAD_S;
    let (machine, interrupt, verdict) = (runner.machine(), runner.interrupt, runner.judge());
    while !runner.is_interrupted() && runner.left().seconds >= step_s {
        let Some(need) = next_load(runner, &verdict) else { break };
        if runner.start.record.trials.is_empty() {
            runner.announce("the highest rate within the limit");
        }
        let time = Duration::from_secs_f64(runner.left().seconds);
        let mut step = |stop: &AtomicBool| short_step(runner, &need, stop);
        if machine.within(time, interrupt, &mut step)? != Some(true) {
            break;
        }
    }
    Ok(())
}

/// Returns the next load of the mode that has had the fewest steps, among those with one left to try.
fn next_load(runner: &Runner<'_>, verdict: &verdict::Verdict) -> Option<Need> {
    let record = &runner.start.record;
    let fixed_bytes = search::fixed_bytes(runner);
    let loads = verdict.modes.iter().filter(|mode| mode.run.is_some()).filter_map(|mode| {
        let search = Search {
            first: &Need { durability: vec![mode.durability.clone()], ..verdict.need.clone() },
            up_to_bytes_per_s: f64::INFINITY,
            total: Cost { seconds: record.budget_s, bytes: runner.start.cap_bytes },
            written_per_s: &|need| search::written_per_s(runner, need),
        };
        let trials = verdict::trials(record, &verdict.need, mode);
        let mut need = search.short_step(&trials)?;
        // After a light load has held, start where a whole search would instead of doubling up to it.
        if let [own] = &trials[..]
            && own.passes
        {
            need.bytes_per_s = need.bytes_per_s.max(search::first_bytes_per_s(runner));
        }
        let bytes = 2.0 * SHORT_S_MIN * search::written_per_s(runner, &need) + fixed_bytes;
        (bytes < runner.bytes_left()).then_some((trials.len(), need))
    });
    loads.min_by_key(|(steps, _)| *steps).map(|(_, need)| need)
}

/// Runs one short step, and returns whether it could be judged.
fn short_step(runner: &mut Runner<'_>, need: &Need, stop: &AtomicBool) -> Result<bool> {
    let attempt = Attempt { need: need.clone(), run_s: SHORT_S_MIN, is_whole: false };
    let began = runner.machine().elapsed();
    let survey = match search::attempt(runner, &attempt, stop, &|_| {}) {
        Err(SurveyError::Room(_)) => return Ok(false),
        measured => measured?.survey,
    };
    if stop.load(Ordering::Relaxed) {
        return Ok(false);
    }
    let took_s = (runner.machine().elapsed() - began).as_secs_f64();
    let slice = Slice::all(survey.cells(Part::Need).first()).pop().flatten();
    let trial = Trial::of(need, &verdict::of_step(&survey), false, took_s);
    let (Some(slice), Some(trial)) = (slice, trial) else { return Ok(false) };
    runner.start.record.trials.push(slice);
    runner.start.record.short_steps.push(trial);
    Ok(true)
}
