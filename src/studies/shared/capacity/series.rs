//! Runs the verdicts of a capacity search one after another, and keeps the one that answers it.

use std::sync::Arc;
use std::time::Duration;

use super::bracket::Bracket;
use super::plateau::{Looser, NARROW_SPAN, Plateau, WIDE_SPAN};
pub(crate) use super::search::Attempt;
use super::search::{NARROW, Search};
use super::trial::Trial;
use super::{Capacity, End, Goal, Stop};
use crate::analysis::results::schema::StatusReason;
use crate::studies::drive::harm::Sign;
use crate::studies::shared::cost::Cost;
use crate::studies::shared::findings::verdict::{self, ModeVerdict};
use crate::studies::shared::judge::advice::LIMIT_MS_MAX;
use crate::studies::shared::judge::evidence::Flaw;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::questions::capacity::{megabytes, outcome_word};
use crate::studies::shared::request::{SurveyRun, progress};

/// The cool-down after a load that a quota throttled. By default Kafka measures a client against
/// its quota over eleven windows of one second, and this outlasts them.
const QUOTA_MEMORY: Duration = Duration::from_secs(12);

/// The longest time to wait for an unhealthy cluster to recover, within the budget. A broker can
/// restart and catch up in this time.
const RECOVERY_MAX: Duration = Duration::from_secs(120);
const RECOVERY_POLL: Duration = Duration::from_secs(2);

/// The machine or the cluster that the loads run on.
pub(crate) trait Rig {
    fn elapsed(&self) -> Duration;
    /// Returns the bytes per second that all replicas together are planned to write under `need`.
    fn written_per_s(&self, need: &Need) -> f64;
    /// Returns the bytes that each load writes regardless of its length.
    fn fixed_bytes(&self) -> f64 {
        0.0
    }

    /// Runs the load on a new topic. Returns once its backlog has drained or was deleted.
    fn run(&mut self, attempt: &Attempt) -> Result<SurveyRun, End>;
    fn cool_down(&self, time: Duration);
    /// Returns the way in which a running cluster is less healthy than before the first load, if it
    /// is.
    fn trouble(&self) -> Option<Sign> {
        None
    }
    /// Returns the reason why no further load may run, if there is one.
    fn halted(&self) -> Option<End>;
}

pub(crate) struct Series<'a> {
    /// The load of the first step. Later loads differ only in their rate.
    pub(crate) first: Need,
    pub(crate) goal: Goal,
    pub(crate) budget: Duration,
    /// The part of the budget that went to an earlier search, under a tighter latency limit.
    pub(crate) began_at: Duration,
    /// The bytes that all replicas together may write, and the reason to report if that bound ends
    /// the search.
    pub(crate) bytes_max: (f64, End),
    /// Whether the series may run loads above one that has failed, to find the capacity under a
    /// looser latency limit.
    pub(crate) may_loosen: bool,
    pub(crate) say: &'a dyn Fn(&str),
}

/// What a series has run so far.
#[derive(Default)]
struct Tried {
    trials: Vec<Trial>,
    /// The run of each trial.
    runs: Vec<SurveyRun>,
    stops: Vec<Stop>,
    /// The last run, if it does not count as a trial: either it measured nothing, or a safety check
    /// stopped it and its load gets a second try.
    set_aside: Option<(Option<Trial>, SurveyRun)>,
    /// A run that failed or stalled, and that counts only if a second run of the same load confirms
    /// it.
    suspect: Option<(Attempt, Trial, SurveyRun)>,
    events: Vec<Trial>,
    /// The lightest load that was stopped twice to protect other clients.
    harmful_bytes_per_s: Option<f64>,
    written_bytes: u64,
    ended_at: Duration,
    /// The cool-down before the next load.
    cool_down: Duration,
}

impl Series<'_> {
    /// Runs the search, and returns the run that answers it. Returns an error only if no load was
    /// run.
    pub(crate) fn run(&self, rig: &mut dyn Rig) -> Result<SurveyRun, End> {
        let (tried, end) = self.search(rig);
        let Tried {
            mut trials,
            mut runs,
            stops,
            set_aside,
            suspect,
            events,
            mut written_bytes,
            ..
        } = tried;
        let unconfirmed = suspect.as_ref().map(|(_, trial, _)| trial.clone());
        let only_run =
            suspect.filter(|_| trials.is_empty()).map(|(_, trial, run)| (Some(trial), run));
        match set_aside.or(only_run) {
            Some((Some(mut trial), measured)) => {
                if trial.needs_repeat {
                    trial.outcome = Outcome::Inconclusive;
                    trial.limit_bytes_per_s = None;
                }
                trials.push(trial);
                runs.push(measured);
            }
            Some((None, measured)) if trials.is_empty() && !measured.survey.is_empty() => {
                return Ok(measured);
            }
            _ => {}
        }
        let span_min = if end == End::Lightest { NARROW_SPAN } else { WIDE_SPAN };
        let mut plateau = Plateau::of(&trials, self.first.p99_ms, span_min);
        if let (Some(plateau), End::Lightest | End::Trickle, true) =
            (&mut plateau, end, self.may_loosen)
        {
            plateau.looser = self.loosen(rig, plateau, &mut written_bytes);
        }
        let mut capacity = Capacity {
            stops,
            events,
            unconfirmed,
            plateau,
            ..Capacity::of(self.goal, trials, end)
        };
        let index =
            |wanted: &Trial| capacity.trials.iter().position(|trial| std::ptr::eq(trial, wanted));
        let stored = capacity.stored_trial().and_then(index).ok_or(end)?;
        let failed = Bracket::of(&capacity.trials).failed.and_then(index);
        capacity.failing_run =
            failed.and_then(|at| runs[at].survey.results.first().cloned()).map(Arc::new);
        let mut measured = runs.swap_remove(stored);
        let record = &mut measured.survey.record;
        record.budget_s = self.budget.as_secs_f64();
        record.written_bytes = Some(written_bytes);
        record.capacity = Some(capacity);
        Ok(measured)
    }

    fn search(&self, rig: &mut dyn Rig) -> (Tried, End) {
        let mut tried = Tried { ended_at: rig.elapsed(), ..Tried::default() };
        loop {
            if let Err(end) = self.step(rig, &mut tried) {
                let end = self.unless_broken(rig, &mut tried, end);
                return (tried, end);
            }
        }
    }

    /// Returns `end`, unless a broker has died during the last load, after which no further load
    /// would notice it.
    fn unless_broken(&self, rig: &dyn Rig, tried: &mut Tried, end: End) -> End {
        let last = tried.stops.last().map(|stop| stop.bytes_per_s);
        let Some(bytes_per_s) = tried.trials.last().map(|trial| trial.bytes_per_s).or(last) else {
            return end;
        };
        if matches!(end, End::Interrupt | End::Error | End::Unhealthy) {
            return end;
        }
        match rig.trouble() {
            Some(sign @ Sign::Silent { .. }) if !self.recovers(rig) => {
                if tried.stops.last().is_none_or(|stop| stop.sign != sign) {
                    tried.stops.push(Stop { bytes_per_s, sign });
                }
                rig.halted().unwrap_or(End::Unhealthy)
            }
            _ => end,
        }
    }

    /// Spends the remaining budget on a second search, with a p99 limit above the nearly constant
    /// p99 that `plateau` records.
    fn loosen(
        &self,
        rig: &mut dyn Rig,
        plateau: &Plateau,
        written_bytes: &mut u64,
    ) -> Option<Looser> {
        let p99_ms = Some(plateau.looser_limit_ms()).filter(|ms| *ms <= LIMIT_MS_MAX)?;
        (self.say)(&format!(
            "a lighter load hardly lowers the p99, so the search continues with a p99 limit of \
             {p99_ms} ms"
        ));
        let series = Series {
            first: Need {
                p99_ms: Some(p99_ms),
                bytes_per_s: plateau.bytes_per_s.1,
                ..self.first.clone()
            },
            bytes_max: (self.bytes_max.0 - *written_bytes as f64, self.bytes_max.1),
            began_at: rig.elapsed(),
            ..*self
        };
        let (tried, end) = series.search(rig);
        *written_bytes += tried.written_bytes;
        let Capacity { holds_bytes_per_s, fails_bytes_per_s, trials, .. } =
            Capacity::of(self.goal, tried.trials, end);
        (!trials.is_empty()).then_some(Looser {
            p99_ms,
            holds_bytes_per_s,
            fails_bytes_per_s,
            trials,
        })
    }

    /// Runs the next load, unless the search has ended.
    fn step(&self, rig: &mut dyn Rig, tried: &mut Tried) -> Result<(), End> {
        let mut attempt = self.next(rig, tried)?;
        rig.cool_down(std::mem::take(&mut tried.cool_down));
        if let Some(sign) = rig.trouble() {
            (self.say)(&format!("waiting for the cluster to recover: {sign}"));
            if !self.recovers(rig) {
                tried.stops.push(Stop { bytes_per_s: attempt.need.bytes_per_s, sign });
                return Err(rig.halted().unwrap_or(End::Unhealthy));
            }
            attempt = self.next(rig, tried)?;
        }
        if let Some(end) = rig.halted() {
            return Err(end);
        }
        let what =
            format!("{} MB/s for up to {} s", megabytes(attempt.need.bytes_per_s), attempt.run_s);
        (self.say)(&progress(self.budget.saturating_sub(rig.elapsed()), &what));
        let counted = match rig.run(&attempt) {
            Ok(measured) => self.count(tried, &attempt, measured, rig.elapsed()),
            Err(End::Unhealthy) => Ok(()),
            Err(end) => Err(end),
        };
        counted.map_err(|end| rig.halted().unwrap_or(end))
    }

    fn next(&self, rig: &dyn Rig, tried: &Tried) -> Result<Attempt, End> {
        let total = Cost {
            seconds: self.budget.saturating_sub(self.began_at).as_secs_f64(),
            bytes: self.bytes_max.0,
        };
        let harmless = tried.harmful_bytes_per_s.map(|load| load / NARROW);
        let search = Search {
            first: &self.first,
            up_to_bytes_per_s: harmless.or(self.goal.up_to_bytes_per_s).unwrap_or(f64::INFINITY),
            total,
            written_per_s: &|need| rig.written_per_s(need),
        };
        let left = Cost {
            seconds: self.budget.saturating_sub(rig.elapsed() + tried.cool_down).as_secs_f64(),
            bytes: total.bytes - tried.written_bytes as f64 - rig.fixed_bytes(),
        };
        let next = match &tried.suspect {
            Some((attempt, first, _)) => {
                search.repeat(attempt.clone(), first, left).map_err(|end| {
                    // No budget is left to repeat the failed run. If the search had already found
                    // its bounds and was only narrowing them, report it as finished and not as out
                    // of budget.
                    let settled = search.next(&tried.trials, Cost::default()).err();
                    settled
                        .filter(|end| matches!(end, End::Settled | End::Undecided))
                        .unwrap_or(end)
                })
            }
            None => search.next(&tried.trials, left),
        };
        next.map_err(|end| match end {
            End::MaxWrite => self.bytes_max.1,
            End::UpTo if harmless.is_some() => End::OtherClients,
            end => end,
        })
    }

    fn recovers(&self, rig: &dyn Rig) -> bool {
        let deadline = self.budget.min(rig.elapsed() + RECOVERY_MAX);
        while rig.elapsed() < deadline && rig.halted().is_none() {
            rig.cool_down(RECOVERY_POLL);
            if rig.trouble().is_none() {
                return true;
            }
        }
        false
    }

    /// Judges the run of `attempt`, which ended at `now`, and adds it to `tried`.
    fn count(
        &self,
        tried: &mut Tried,
        attempt: &Attempt,
        measured: SurveyRun,
        now: Duration,
    ) -> Result<(), End> {
        let record = &measured.survey.record;
        let bytes_per_s = attempt.need.bytes_per_s;
        let mode = verdict::of_step(&measured.survey);
        let took = now.saturating_sub(std::mem::replace(&mut tried.ended_at, now));
        let trial = Trial::of(&attempt.need, &mode, attempt.is_whole, took.as_secs_f64());
        tried.written_bytes += record.written_bytes.unwrap_or(0);
        tried.cool_down = cool_down_after(&mode);
        let follows_stop = tried.set_aside.take().is_some();

        // A load that failed because of a quota would only fail again, so it counts as a trial and
        // is not repeated.
        let is_decided = |sign: &Sign| *sign == Sign::Throttled && trial.is_some();
        if let Some(sign) = record.stop().filter(|sign| !is_decided(sign)) {
            (self.say)(&format!("            stopped: {sign}"));
            let is_second =
                follows_stop || tried.stops.iter().any(|stop| stop.bytes_per_s == bytes_per_s);
            tried.stops.push(Stop { bytes_per_s, sign: sign.clone() });
            tried.cool_down = tried.cool_down.max(RECOVERY_POLL);
            if is_second {
                tried.harmful_bytes_per_s = Some(bytes_per_s);
            }
            if !is_second || trial.is_none() {
                tried.set_aside = Some((trial, measured));
                // A load that twice could not even start would not start at a lower rate either, so
                // end the search.
                return if is_second { Err(End::OtherClients) } else { Ok(()) };
            }
        }
        let was_stopped_twice = tried.harmful_bytes_per_s == Some(bytes_per_s);
        let Some(trial) = trial else {
            measured.survey.foregone_reason().iter().for_each(|reason| (self.say)(reason));
            tried.set_aside = Some((None, measured));
            return Err(End::Error);
        };
        let has_ended_early = mode
            .run
            .as_ref()
            .is_some_and(|run| matches!(run.evidence.flaw, Some(Flaw::EndedEarly(_))));
        match tried.suspect.take() {
            Some((_, first, _)) if trial.outcome < first.outcome || trial.passes => {
                tried.events.push(first)
            }
            Some(_) => {}
            None if trial.needs_repeat && !has_ended_early && !was_stopped_twice => {
                (self.say)(
                    "            did not pass; repeating it to rule out a temporary disturbance",
                );
                tried.suspect = Some((attempt.clone(), trial, measured));
                return Ok(());
            }
            None => {}
        }
        (self.say)(&format!("            {}", outcome_word(&trial)));
        tried.trials.push(trial);
        tried.runs.push(measured);
        match mode.run.and_then(|run| run.evidence.flaw) {
            Some(Flaw::EndedEarly(StatusReason::WriteCap)) => Err(End::MaxWrite),
            Some(Flaw::EndedEarly(_)) => Err(End::Error),
            _ => Ok(()),
        }
    }
}

/// Returns the cool-down that must follow a run. Kafka keeps throttling a client for a while after
/// it exceeded its quota, whatever its next load is.
fn cool_down_after(mode: &ModeVerdict) -> Duration {
    match mode.run.as_ref().and_then(|run| run.client_view.as_ref()) {
        Some(view) if view.throttled_responses + view.throttled_fetches > 0 => QUOTA_MEMORY,
        _ => Duration::ZERO,
    }
}
