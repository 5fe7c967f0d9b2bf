//! Runs the short measurement of `isr-cost`: for each durability mode, rounds of outages and then
//! rounds with all replicas in sync.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::schedule::{ModeWork, OVERRUN_MAX, Schedule, Work};
use crate::analysis::results::schema::RunResult;
use crate::harness::runner::session::Repeats;
use crate::studies::isr_cost::findings::ModeResults;
use crate::studies::isr_cost::plan::Kind;
use crate::studies::shared::cost::Cost;
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::questions::mode_label;
use crate::studies::shared::request::{SurveyError, progress};

/// The most rounds of a workload. More would hardly narrow an interval, and make the result large.
const ROUNDS_MAX: usize = 200;
/// The fraction of each mode's time that is spent with all replicas in sync. Outages get the larger
/// part, because each gives only one sample.
const HEALTHY_FRACTION: f64 = 0.25;

pub(super) struct ShortRunner<'a> {
    pub(super) machine: &'a dyn Machine,
    pub(super) schedule: &'a Schedule,
    /// The time limit of the whole command, which the lines of progress count down.
    pub(super) budget: Duration,
    pub(super) interrupt: &'a AtomicBool,
    pub(super) say: &'a dyn Fn(&str),
    /// The free space before the first round.
    pub(super) free_bytes: u64,
    pub(super) written_bytes: f64,
    /// The modes that have a result.
    pub(super) modes: Vec<String>,
    pub(super) results: Vec<RunResult>,
    pub(super) notes: Vec<String>,
}

impl ShortRunner<'_> {
    pub(super) fn measure_modes(&mut self) -> Result<()> {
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
                let left = self.budget.saturating_sub(began);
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
