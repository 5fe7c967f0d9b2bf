//! Runs the loads of a capacity search on the survey's own clusters: all loads of `--need max`, and
//! the short steps that follow a verdict.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::steps::Steps;
use super::{DELETION_COOL_DOWN, Runner};
use crate::config::units::show_duration;
use crate::harness::runner::reason::with_sources;
use crate::studies::shared::budget::VERDICT_S_MIN;
use crate::studies::shared::capacity::search::{Attempt, SHORT_S_MIN, Search, TRIALS_MAX};
use crate::studies::shared::capacity::series::{Rig, Series};
use crate::studies::shared::capacity::trial::Trial;
use crate::studies::shared::capacity::{End, Goal};
use crate::studies::shared::findings::verdict;
use crate::studies::shared::need::Need;
use crate::studies::shared::request::{Options, SurveyError, SurveyRun};
use crate::studies::shared::schedule::{Cost, Step};
use crate::studies::shared::slices::Slice;
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::Part;

/// The first load of a search, as a fraction of the guessed maximum throughput. The value is a
/// convention.
const FIRST_FRACTION: f64 = 0.25;
/// The factor by which a run that lacks disk space is repeatedly shortened until it fits. Two cuts
/// halve it.
const SHORTENING_FACTOR: f64 = 0.7;

struct OwnRig<'a> {
    runner: Runner<'a>,
    /// The time that Kafka took to start and warm up, which does not count against the budget.
    warm_up: Option<Duration>,
    error: Option<SurveyError>,
}

impl Runner<'_> {
    pub(super) fn search_cost(&self) -> String {
        let warm_up = match self.request.options.kafka {
            Some(_) => " Kafka's warm-up takes up to 5 minutes more.",
            None => "",
        };
        let Options { need, goal, .. } = &self.request.options;
        let planner = &self.steps.planner;
        let in_time = need.as_ref().zip(goal.and_then(|goal| goal.up_to_bytes_per_s)).map(
            |(need, bytes_per_s)| {
                let loads = self.steps.written_per_s(&Need { bytes_per_s, ..need.clone() })
                    * planner.budget.total.seconds;
                loads + TRIALS_MAX as f64 * planner.fixed_bytes(Step::Need)
            },
        );
        let loads = in_time.filter(|bytes| *bytes < planner.budget.total.bytes).map(|bytes| {
            format!(" With --up-to, its loads need no more than about {} GB.", number(bytes / 1e9))
        });
        format!(
            "The search takes up to {} and {}.{}{warm_up}",
            show_duration(self.request.budget),
            self.write_bound(),
            loads.unwrap_or_default(),
        )
    }

    /// Runs the capacity search of `--need max`.
    pub(super) fn search(self, need: &Need, goal: Goal) -> Result<SurveyRun, SurveyError> {
        self.steps.planner.check(Step::Need)?;
        self.steps.planner.check_locked_memory(&[Step::Need])?;
        self.introduce(&self.search_cost());
        let mut probed_bytes = self.steps.written_bytes();
        let series = Series {
            first: Need {
                bytes_per_s: FIRST_FRACTION * self.steps.planner.peak_bytes_per_s(),
                ..need.clone()
            },
            goal,
            budget: self.request.budget,
            bytes_max: (self.steps.bytes_left(), End::MaxWrite),
            began_at: Duration::ZERO,
            may_loosen: true,
            say: self.say,
        };
        let mut rig = OwnRig { runner: self, warm_up: None, error: None };
        let found = series.run(&mut rig);
        let OwnRig { runner: Runner { mut steps, interrupt, .. }, mut error, .. } = rig;
        if let Some(mut kafka) = steps.sessions.warm.take() {
            kafka.stop_clusters();
            steps.sessions.retired.push(kafka);
        }
        if found.is_ok() && error.is_none() && !interrupt.load(Ordering::Relaxed) {
            let before = steps.written_bytes();
            error = steps.probe_deciding_modes().err();
            probed_bytes += steps.written_bytes() - before;
        }
        let mut error = error.or(steps.delete().err());
        if matches!(found, Err(End::MaxWrite)) {
            let cap = steps.planner.budget.total.bytes;
            error.get_or_insert(SurveyError::Wear(
                cap,
                2.0 * cap.max(steps.planner.fixed_bytes(Step::Need)),
            ));
        }
        let Ok(mut measured) = found else {
            return error.map_or_else(|| Ok(steps.so_far()), Err);
        };
        // A lack of space is no error here. It only ends the search, and the summary says so.
        error.take_if(|error| matches!(error, SurveyError::Room(_)));
        let record = &mut measured.survey.record;
        record.drive.synced_bytes_per_s = steps.planner.record.drive.synced_bytes_per_s.clone();
        record.written_bytes = record.written_bytes.map(|bytes| bytes + probed_bytes as u64);
        if let Some(error) = &error {
            record.note_ending(&with_sources(error));
        }
        Ok(SurveyRun { error, ..measured })
    }
}

impl Rig for OwnRig<'_> {
    fn elapsed(&self) -> Duration {
        self.runner.elapsed() - self.warm_up.unwrap_or_default()
    }

    fn written_per_s(&self, need: &Need) -> f64 {
        self.runner.steps.written_per_s(need) / self.runner.steps.estimated_share()
    }

    fn fixed_bytes(&self) -> f64 {
        self.runner.steps.planner.fixed_bytes(Step::Need)
    }

    fn run(&mut self, attempt: &Attempt) -> Result<SurveyRun, End> {
        let began = self.runner.elapsed();
        let runner = &mut self.runner;
        let measured = runner.steps.attempt(attempt, runner.interrupt, runner.say);
        if runner.steps.sessions.warm.is_some() {
            let took = runner.elapsed() - began;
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
        self.runner.steps.machine.sleep(time.max(deletion));
    }

    fn halted(&self) -> Option<End> {
        self.runner.is_interrupted().then_some(End::Interrupt)
    }
}

impl Steps<'_> {
    fn written_per_s(&self, need: &Need) -> f64 {
        self.for_one_run(need, VERDICT_S_MIN).planner.size(Step::Need).1
    }

    /// Runs `attempt` as a verdict of its own. Its files stay until space is short.
    fn attempt(
        &mut self,
        attempt: &Attempt,
        stop: &AtomicBool,
        say: &dyn Fn(&str),
    ) -> Result<SurveyRun, SurveyError> {
        let mut run_s = attempt.run_s;
        let mut own = loop {
            let mut own = self.for_one_run(&attempt.need, run_s);
            own.planner.widen_for_verdict();
            run_s = (run_s * SHORTENING_FACTOR).floor();
            if own.planner.shortage(Step::Need).is_none() || run_s < attempt.need.run_s_min() {
                break own;
            }
        };
        if !own.has_free_space(Step::Need) {
            self.delete()?;
            self.machine.sleep(DELETION_COOL_DOWN);
        }
        own.sessions.warm = self.sessions.warm.take();
        let mut repeated = own.repeat(Step::Need, stop, say).map(drop);
        let request = self.planner.request;
        if repeated.is_ok() && request.options.goal.is_some() && !stop.load(Ordering::Relaxed) {
            let seconds = request.budget.saturating_sub(self.machine.elapsed()).as_secs_f64();
            repeated = own.run_control(Cost { seconds, bytes: own.bytes_left() }, stop, &|_| {});
        }
        let measured = own.so_far();
        let ended = repeated.and(own.sessions.check_nodes());
        self.take_over(own);
        ended.map(|()| measured)
    }

    /// Runs one short search step after a verdict. Returns `false` if no mode had a load left to
    /// try.
    pub(super) fn short_step(&mut self, stop: &AtomicBool) -> Result<bool, SurveyError> {
        let Some(mut verdict) = self.judge() else { return Ok(false) };
        verdict.modes.sort_by_key(|mode| !verdict.need.is_decided_by(&mode.durability));
        let next = verdict.modes.iter().filter(|mode| mode.run.is_some()).find_map(|mode| {
            let search = Search {
                first: &Need { durability: vec![mode.durability.clone()], ..verdict.need.clone() },
                up_to_bytes_per_s: f64::INFINITY,
                total: self.planner.budget.total,
                written_per_s: &|need| self.written_per_s(need),
            };
            let trials = verdict::trials(&self.planner.record, &verdict.need, mode);
            let mut need = search.short_step(&trials)?;
            // The maximum throughput is already known, so jump to half of it instead of doubling up
            // to it.
            if let ([own], Some(peak)) = (&trials[..], self.peak_of(&mode.durability))
                && own.passes
            {
                need.bytes_per_s = need.bytes_per_s.max(peak / 2.0);
            }
            (2.0 * SHORT_S_MIN * self.written_per_s(&need) + self.planner.fixed_bytes(Step::Need)
                < self.bytes_left())
            .then_some(need)
        });
        let Some(need) = next else { return Ok(false) };
        let attempt = Attempt { need, run_s: SHORT_S_MIN, is_whole: false };
        let began = self.machine.elapsed();
        let survey = match self.attempt(&attempt, stop, &|_| {}) {
            Err(SurveyError::Room(_)) => return Ok(false),
            measured => measured?.survey,
        };
        let Some(slice) = Slice::all(survey.cells(Part::Need).first()).pop().flatten() else {
            return Ok(false);
        };
        let took_s = (self.machine.elapsed() - began).as_secs_f64();
        self.planner.record.trials.push(slice);
        self.planner.record.short_steps.extend(Trial::of(
            &attempt.need,
            &verdict::of_step(&survey),
            false,
            took_s,
        ));
        Ok(true)
    }
}
