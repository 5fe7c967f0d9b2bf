//! The procedure of a survey:
//!
//! 1. Probe the disks, and choose the load and the sides.
//! 2. Run each side briefly at its maximum (the *pilot*), to choose its steps and the segments.
//! 3. Let the sides climb their staircases in rounds. Each round begins with another side.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::experiment::Held;
use super::findings::Findings;
use super::lengths::{Expected, HEADROOM, Lengths, ROUNDS_MIN, STEP_OVERHEAD_S, WARM_UP};
use super::planning::PROBES_MAX;
use super::runner::{Runner, milliseconds};
use super::setup::{self, Only};
use super::{steady, summary};
use crate::analysis::report::document;
use crate::harness::runner::reason::with_sources;
use crate::harness::runner::session::staircase::{Loaded, Stairs, TopLimits, Workloads};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::cost::OVERRUN_MAX;
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::request::{Request, SurveyError, SurveyRun};
use crate::studies::shared::start::Start;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::mode_named;

/// The fraction of the remaining bytes that any maximum in a synced mode may write.
const SPARE_FRACTION: f64 = 0.02;

/// What comes before a maximum on its cluster.
#[derive(Clone, Copy)]
pub(super) struct Before {
    /// The bytes of the steps' batches, without their copies.
    pub(super) logged_bytes: f64,
    /// The bytes that starting the cluster writes, if no step has started it.
    pub(super) fixed_bytes: f64,
}

pub(crate) fn run_on(
    machine: &dyn Machine,
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<SurveyRun> {
    let wishes = &request.options.survey;
    wishes.check_modes(machine)?;
    let mut runner =
        Runner::new(request, Start::probed(machine, request, interrupt)?, interrupt, say)?;
    for side in &runner.experiment.sides {
        machine.check(&runner.builder().maximum(side)?.workload)?;
    }
    runner.start.introduce(&runner.cost(), say);
    let mut measured = if wishes.has_staircase() { runner.run_rounds() } else { Ok(()) };
    let mut steady = None;
    if measured.is_ok() && wishes.has(Only::Steady) && !runner.is_interrupted() {
        measured = steady::run(&mut runner).map(|run| steady = run);
    }
    let mut run = runner.so_far()?;
    if let Some((result, text)) = steady {
        run.workloads.push((result.workload.name.clone(), text));
        run.survey.results.push(result);
    }
    // The signal that interrupted the survey may have killed its nodes too, which is then no error.
    let death = runner.stairs.iter().find_map(|stairs| stairs.death());
    let death = death.map(|how| SurveyError::Node(how.to_owned()));
    run.error = death.or(measured.err()).filter(|_| !runner.is_interrupted());
    if let Some(error) = run.error.take_if(|_| run.survey.results.is_empty()) {
        return Err(error);
    }
    if let Some(error) = &run.error {
        run.survey.record.note_ending(&with_sources(error));
    }
    Ok(run)
}

impl Runner<'_> {
    fn run_rounds(&mut self) -> Result<()> {
        let mut modes: Vec<_> =
            self.experiment.sides.iter().filter_map(|side| mode_named(&side.durability)).collect();
        modes.dedup();
        for mode in modes.into_iter().filter(|mode| mode.is_synced()) {
            self.start.probe_synced(mode, self.left().bytes)?;
        }
        if self.has_pilot() {
            self.announce("a pilot run of each side, to choose its loads");
            for side in 0..self.expected.len() {
                self.pilot(side)?;
            }
        }
        let Some(mut rounds) = self.plan()?.map(|(rounds, _)| rounds) else { return Ok(()) };
        for side in &self.experiment.sides {
            let [steps, top] = self.files(side)?.map(|file| Some(file?.workload));
            self.stairs.push(self.machine().staircase(Workloads { steps, top })?);
        }
        while let Some((further, lengths)) = self.next_round(rounds) {
            rounds = self.experiment.rounds + further;
            self.announce(&format!("round {} of {rounds}", self.experiment.rounds + 1));
            if !self.run_round(lengths, self.cool_down_s(further))? {
                break;
            }
            if self.experiment.rounds == 1 && rounds > 1 {
                let survey = self.so_far()?.survey;
                let table = Findings::of(&survey).map(|found| summary::table(&found).into());
                (self.say)(&document::text(table.as_slice(), document::WIDTH));
            }
            let is_due = self.experiment.rounds.is_multiple_of(rounds.div_ceil(PROBES_MAX));
            if is_due && self.left().seconds > 0.0 {
                self.start.watch_drive(self.written_bytes(), self.left().bytes)?;
            }
            let record = &mut self.start.record;
            record.disk_bytes_per_s.extend(record.drive.probes.last().map(|last| last.bytes_per_s));
        }
        if (1..ROUNDS_MIN).contains(&self.experiment.rounds) && !self.is_interrupted() {
            let text = "--budget or --max-write allowed fewer than three rounds";
            self.start.record.note(Warning::new(Severity::Distortion, text));
        }
        if self.experiment.misses_retention() {
            let text = "some maxima ended before retention began: raise --budget or --max-write";
            self.start.record.note(Warning::new(Severity::Omission, text));
        }
        Ok(())
    }

    /// Lets every side climb once, and returns whether the round was finished.
    fn run_round(&mut self, lengths: Lengths, cool_down_s: f64) -> Result<bool> {
        let (machine, interrupt) = (self.machine(), self.interrupt);
        let (count, round) = (self.stairs.len(), self.experiment.rounds);
        let overrun = if round == 0 { 2.0 } else { OVERRUN_MAX };
        let allowed = self.request.budget.mul_f64(overrun).saturating_sub(machine.elapsed());
        let mut stairs = std::mem::take(&mut self.stairs);
        let mut maxima = vec![None; count];
        let finished = machine.within(allowed, interrupt, &mut |stop| {
            for index in (0..count).map(|turn| (round + turn) % count) {
                let began = machine.elapsed();
                machine.cool_down(Duration::from_secs_f64(cool_down_s), stop);
                let climbed = self.climb(&mut *stairs[index], index, lengths, stop);
                machine.delete(stairs[index].descend())?;
                let Some((held, planned_s)) = climbed? else { return Ok(false) };
                maxima[index] = held;
                let took_s = (machine.elapsed() - began).as_secs_f64();
                self.expected[index].fixed.seconds = took_s - planned_s;
            }
            Ok(true)
        });
        self.stairs = stairs;
        if finished? != Some(true) {
            return Ok(false);
        }
        self.stairs.iter_mut().for_each(|stairs| stairs.keep_round());
        self.experiment
            .sides
            .iter_mut()
            .zip(maxima)
            .for_each(|(side, held)| side.maxima.extend(held));
        self.experiment.rounds += 1;
        self.lengths = Some(lengths);
        Ok(true)
    }

    /// Climbs the staircase of side `index`. Returns its maximum and the seconds that the plan gave
    /// its loads, or `None` if it was stopped or the write cap was reached.
    fn climb(
        &mut self,
        stairs: &mut dyn Stairs,
        index: usize,
        lengths: Lengths,
        stop: &AtomicBool,
    ) -> Result<Option<(Option<Held>, f64)>> {
        let label = self.experiment.sides[index].label();
        let mut fixed_bytes = self.expected[index].fixed.bytes;
        let (mut planned_s, mut logged_bytes) = (lengths.hold_s, 0.0);
        for (number, step) in self.expected[index].steps.clone().into_iter().enumerate() {
            let seconds = lengths.of_step(&step);
            let (before, loaded_s) = (self.written_bytes(), seconds + WARM_UP.as_secs_f64());
            if !self.affords(fixed_bytes + step.written_per_s * loaded_s) {
                return Ok(None);
            }
            let Some(halves) = stairs.step(number, milliseconds(seconds), stop)? else {
                return Ok(None);
            };
            logged_bytes += self.estimate(index, &halves, loaded_s / seconds, fixed_bytes);
            let written = self.written_bytes() - before - std::mem::take(&mut fixed_bytes);
            self.expected[index].steps[number].written_per_s =
                (written / loaded_s).max(f64::from(REPLICAS) * step.bytes_per_s);
            planned_s += seconds + STEP_OVERHEAD_S;
            let [leader, all] = halves.map(p50);
            self.announce(&format!(
                "{label}, {} MB/s: p50 {leader} with acks=1, {all} with acks=all",
                step.bytes_per_s / 1e6
            ));
        }
        if lengths.hold_s == 0.0 {
            return Ok(Some((None, planned_s)));
        }
        let Expected { maximum_bytes_per_s, written_per_byte, .. } = self.expected[index];
        let bytes = HEADROOM * maximum_bytes_per_s * lengths.hold_s;
        if !self.affords(fixed_bytes + bytes * written_per_byte) {
            return Ok(None);
        }
        let limits =
            (milliseconds(lengths.hold_s), bytes.max(self.spare_bytes(index) / written_per_byte));
        let held = self.hold(stairs, index, limits, Before { logged_bytes, fixed_bytes }, stop)?;
        // A maximum that its bytes ended early must not pass for a cheaper start of the cluster.
        Ok(held.map(|held| (Some(held), planned_s + (held.seconds - lengths.hold_s).min(0.0))))
    }

    /// Returns the bytes that a maximum of side `index` may write however little was expected, so
    /// that one slow run does not shorten the next. The page cache has none, because the disk would
    /// need too long to write them back.
    fn spare_bytes(&self, index: usize) -> f64 {
        let mode = mode_named(&self.experiment.sides[index].durability);
        let has_space = setup::bytes_within_space(&self.start, &self.experiment).is_infinite();
        let has_spare = has_space && mode.is_some_and(|mode| mode.is_synced());
        if has_spare { SPARE_FRACTION * self.left().bytes } else { 0.0 }
    }

    /// Holds side `index` at its maximum for at most `length` and `bytes` of load.
    pub(super) fn hold(
        &mut self,
        stairs: &mut dyn Stairs,
        index: usize,
        (length, bytes): (Duration, f64),
        Before { logged_bytes, fixed_bytes }: Before,
        stop: &AtomicBool,
    ) -> Result<Option<Held>> {
        let before = self.written_bytes();
        let limits = TopLimits {
            length,
            record_bytes: (f64::from(REPLICAS) * bytes) as u64,
            written_bytes: self.start.cap_bytes - before,
        };
        let Some(top) = stairs.top(limits, stop)? else { return Ok(None) };
        self.estimate(index, &[top], 1.0, fixed_bytes);
        let write_back_s = self.experiment.lasting_write_back_s(&top, logged_bytes);
        let held = Held {
            bytes: top.acknowledged_records as f64 * f64::from(self.experiment.record_bytes),
            seconds: top.sending.as_secs_f64() + write_back_s,
            write_back_s,
        };
        let label = self.experiment.sides[index].label();
        if held.bytes == 0.0 {
            return Err(SurveyError::Node(format!("{label}: no record was acknowledged")));
        }
        let written = (self.written_bytes() - before - fixed_bytes)
            .max(f64::from(REPLICAS) * top.batch_bytes as f64);
        let expected = &mut self.expected[index];
        expected.maximum_bytes_per_s = held.bytes_per_s();
        expected.written_per_byte = written / held.bytes;
        let rate = number(held.bytes_per_s() / 1e6);
        self.announce(&format!("{label}, maximum: {rate} MB/s, p50 {} with acks=all", p50(top)));
        Ok(Some(held))
    }
}

fn p50(loaded: Loaded) -> String {
    loaded.p50.map_or("unknown".to_owned(), |time| number(1e3 * time.as_secs_f64()) + " ms")
}
