//! Runs one verdict after another until the search ends, and keeps the one that is its answer.

use std::time::Duration;

pub(crate) use super::search::Attempt;
use super::search::Search;
use super::trial::Trial;
use super::{Capacity, End, Goal};
use crate::survey::findings::verdict::{self, ModeVerdict};
use crate::survey::judge::evidence::Flaw;
use crate::survey::need::Need;
use crate::survey::questions::capacity::{megabytes, outcome_word};
use crate::survey::run::SurveyRun;
use crate::survey::schedule::Cost;

/// Cited: by default Kafka measures a client against its quota over eleven windows of a second.
const QUOTA_MEMORY: Duration = Duration::from_secs(12);

/// The machine or the cluster that the loads run on.
pub(crate) trait Rig {
    fn elapsed(&self) -> Duration;
    /// What all replicas are planned to write in a second of `need`.
    fn written_per_s(&self, need: &Need) -> f64;
    /// Runs the load on a new topic, and ends once its backlog has drained or was deleted.
    fn run(&mut self, attempt: &Attempt) -> Result<SurveyRun, End>;
    fn rest(&self, time: Duration);
    /// Set once no further load may run.
    fn halted(&self) -> Option<End>;
}

pub(crate) struct Series<'a> {
    /// It has the rate of the first step.
    pub(crate) first: Need,
    pub(crate) goal: Goal,
    pub(crate) budget: Duration,
    /// What all replicas may write, and what sets that bound.
    pub(crate) bytes_max: (f64, End),
    pub(crate) say: &'a dyn Fn(&str),
}

impl Series<'_> {
    /// Fails only if no load was run.
    pub(crate) fn run(&self, rig: &mut dyn Rig) -> Result<SurveyRun, End> {
        let total = Cost { seconds: self.budget.as_secs_f64(), bytes: self.bytes_max.0 };
        let mut trials = Vec::new();
        let mut runs = Vec::new();
        let mut ended_at = rig.elapsed();
        let mut written_bytes = 0;
        let mut rest = Duration::ZERO;
        let end = loop {
            let search = Search {
                first: &self.first,
                up_to_bytes_per_s: self.goal.up_to_bytes_per_s.unwrap_or(f64::INFINITY),
                total,
                written_per_s: &|need| rig.written_per_s(need),
            };
            let time = self.budget.saturating_sub(rig.elapsed() + rest);
            let left =
                Cost { seconds: time.as_secs_f64(), bytes: total.bytes - written_bytes as f64 };
            let attempt = match search.next(&trials, left) {
                Ok(attempt) => attempt,
                Err(End::MaxWrite) => break self.bytes_max.1,
                Err(end) => break end,
            };
            rig.rest(rest);
            if let Some(end) = rig.halted() {
                break end;
            }
            let seconds = time.as_secs();
            let load = megabytes(attempt.need.bytes_per_s);
            (self.say)(&format!(
                "[{}:{:02} left] {load} MB/s for up to {} s",
                seconds / 60,
                seconds % 60,
                attempt.run_s
            ));
            let measured = match rig.run(&attempt) {
                Ok(measured) => measured,
                Err(end) => break rig.halted().unwrap_or(end),
            };
            written_bytes += measured.survey.record.written_bytes.unwrap_or(0);
            let mode = verdict::of_step(&measured.survey);
            let took_s = rig
                .elapsed()
                .saturating_sub(std::mem::replace(&mut ended_at, rig.elapsed()))
                .as_secs_f64();
            let Some(trial) = Trial::of(&attempt.need, &mode, attempt.is_whole, took_s) else {
                break rig.halted().unwrap_or(End::Error);
            };
            let has_ended_early = mode
                .run
                .as_ref()
                .is_some_and(|run| matches!(run.evidence.flaw, Some(Flaw::EndedEarly(_))));
            (self.say)(&format!("            {}", outcome_word(&trial)));
            trials.push(trial);
            runs.push(measured);
            if has_ended_early {
                break rig.halted().unwrap_or(End::Error);
            }
            rest = rest_after(&mode);
        };
        let capacity = Capacity::of(self.goal, trials, end);
        let stored = capacity.stored_trial().ok_or(end)?;
        let mut both = runs.into_iter().zip(&capacity.trials);
        let (mut measured, _) = both.find(|(_, trial)| std::ptr::eq(*trial, stored)).ok_or(end)?;
        let record = &mut measured.survey.record;
        record.budget_s = total.seconds;
        record.written_bytes = Some(written_bytes);
        record.capacity = Some(capacity);
        Ok(measured)
    }
}

/// A client that exceeded its quota is throttled for that, whatever its next load is.
fn rest_after(mode: &ModeVerdict) -> Duration {
    match mode.run.as_ref().and_then(|run| run.client_view.as_ref()) {
        Some(view) if view.throttled_responses + view.throttled_fetches > 0 => QUOTA_MEMORY,
        _ => Duration::ZERO,
    }
}
