//! Implements `ackmark drive --need max`, which raises the load step by step, on a new topic each
//! time or on the user's existing topic.
//!
//! Kafka frees a deleted topic's files only after a delay, so all loads together stay within the
//! disk space that one verdict may use.

use std::time::Duration;

use super::harm::Sign;
use super::space::{headroom, size};
use super::target::{Plan, Prepared, Target};
use super::{DriveError, Question, briefing, topic_admission, verdict};
use crate::config::units::show_duration;
use crate::load::client::existing_topic::TopicFacts;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::drive::planned_verdict::{PlannedVerdict, RunLength};
use crate::studies::shared::capacity::series::{Attempt, Rig, Series};
use crate::studies::shared::capacity::{End, Goal};
use crate::studies::shared::need::Need;
use crate::studies::shared::questions::capacity::megabytes;
use crate::studies::shared::request::SurveyRun;

/// The first load as a fraction of `--up-to`, which the search thus reaches after four doublings.
const FIRST_FRACTION: f64 = 1.0 / 16.0;
const STOP_POLL: Duration = Duration::from_millis(50);

pub(crate) struct ClusterSearch<'a> {
    target: &'a Target<'a>,
    question: &'a Question<'a>,
    /// The plan for a one-second load on the kind of topic that the search uses. The bytes that
    /// each real load writes are estimated from it.
    sample: &'a PlannedVerdict,
    goal: Goal,
    given: Option<TopicFacts>,
    /// Whether a load was stopped for a reason that rules out any further load.
    is_topic_unusable: bool,
    has_loaded: bool,
    /// The bytes that all replicas together may write, and the reason to report if that bound ends
    /// the search.
    bytes_max: (f64, End),
    /// The error, if a load could not be run. The search still reports what it had found by then.
    pub(crate) error: Option<DriveError>,
}

impl<'a> ClusterSearch<'a> {
    /// Creates the search from the `sample` and `plan` of a one-second load, whose planning has
    /// shown that the cluster accepts a suitable topic.
    pub(crate) fn new(
        target: &'a Target<'a>,
        question: &'a Question<'a>,
        sample: &'a PlannedVerdict,
        plan: &Plan,
    ) -> ClusterSearch<'a> {
        let bytes_max = match question.options.cluster_write_bytes_max() {
            cap if cap <= plan.room_bytes => (cap, End::MaxWrite),
            _ => (plan.room_bytes, End::Space),
        };
        let goal = question.options.goal.unwrap_or_default();
        ClusterSearch {
            target,
            question,
            sample,
            goal,
            given: plan.given.clone(),
            is_topic_unusable: false,
            has_loaded: false,
            bytes_max,
            error: None,
        }
    }

    /// Returns the load at the fraction `share` of `--up-to`.
    fn need_at(&self, share: f64) -> Need {
        let need = self.question.need;
        let up_to = self.goal.up_to_bytes_per_s.unwrap_or(need.bytes_per_s);
        Need { bytes_per_s: share * up_to, ..need.clone() }
    }

    fn bound(&self) -> &'static str {
        if self.bytes_max.1 == End::Space { "half of the free space" } else { "--max-write" }
    }

    pub(crate) fn announcement(&self) -> String {
        let heaviest = self.need_at(1.0);
        let in_time = self.in_time_bytes();
        let bound =
            if in_time < self.bytes_max.0 { "--up-to for all of --budget" } else { self.bound() };
        let bytes = in_time.min(self.bytes_max.0);
        let topics = match (&self.given, self.target.found.undeletable) {
            (Some(topic), _) => {
                format!("the topic {}. {}", topic.name, topic_admission::remains(topic, bytes))
            }
            (None, Some(_)) => "one new topic".to_owned(),
            (None, None) => "a new topic for each load".to_owned(),
        };
        format!(
            "The load doubles from about {} MB/s up to {} MB/s, and stops within seconds where the cluster \
             falls behind. This takes up to {} and writes up to {} over all replicas ({bound}), to \
             {topics}. Ctrl-C ends it early.",
            megabytes(self.need_at(FIRST_FRACTION).bytes_per_s),
            megabytes(heaviest.bytes_per_s),
            show_duration(self.question.budget),
            size(bytes),
        )
    }

    /// Returns the details of a dry run, with the clients of the heaviest load and the disk space
    /// of all loads together.
    pub(crate) fn details(&self, plan: &Plan) -> Vec<String> {
        let scale =
            self.in_time_bytes().min(self.bytes_max.0) * headroom(&plan.volumes) / plan.room_bytes;
        let mut lines = briefing::details(plan, scale);
        // Skip the first line, which gives the cost of a single load.
        lines.extend(plan.announcement.iter().skip(1).cloned());
        lines
    }

    /// Returns the bytes that all replicas would write if the `--up-to` load ran for the whole
    /// budget.
    fn in_time_bytes(&self) -> f64 {
        self.sample.written_per_s(&self.need_at(1.0)) * self.question.budget.as_secs_f64()
    }

    /// Runs the search. Returns `None` if no load was run.
    pub(crate) fn find(&mut self, say: &dyn Fn(&str)) -> Option<SurveyRun> {
        let series = Series {
            first: self.need_at(FIRST_FRACTION),
            goal: self.goal,
            budget: self.question.budget,
            bytes_max: self.bytes_max,
            began_at: Duration::ZERO,
            may_loosen: false,
            say,
        };
        let found = series.run(self);
        match found {
            Err(End::MaxWrite | End::Space) => {
                let message = format!(
                    "{} is {}: too little for one load",
                    self.bound(),
                    size(self.bytes_max.0)
                );
                self.error.get_or_insert(DriveError::Unusable(message));
            }
            Err(End::Unhealthy) => {
                self.error = Some(DriveError::Failed(
                    "the cluster did not recover, so no load was run".to_owned(),
                ))
            }
            _ => {}
        }
        let mut found = found.ok()?;
        if !found.survey.results.is_empty() {
            found.survey.record.cluster.get_or_insert_default().blind_spots =
                self.target.remote.blind_spots();
        }
        Some(found)
    }

    fn measure(&mut self, attempt: &Attempt) -> Result<SurveyRun, DriveError> {
        let question = Question { need: &attempt.need, ..*self.question };
        let length = RunLength::Step { seconds: attempt.run_s };
        let measured = match self.target.plan_verdict(&question, length)? {
            Prepared::Known(mut known) => {
                // The record of another producer may lie among the last load's records, where a
                // later run would not look, so write a record that marks the topic as shared with
                // an application.
                if let Some(&Sign::ForeignRecord { partition }) = known.survey.record.stop()
                    && self.has_loaded
                    && let Some(failure) = self.target.mark_as_shared(partition..partition + 1)
                {
                    known.survey.record.note(Warning::new(Severity::Distortion, failure));
                }
                *known
            }
            Prepared::Planned(planned) => {
                let (verdict, plan) = *planned;
                self.has_loaded = true;
                verdict::run(self.target, verdict, plan)?
            }
        };
        if self.halted().is_none() {
            self.target.remote.delete_topics();
        }
        Ok(measured)
    }
}

impl Rig for ClusterSearch<'_> {
    fn elapsed(&self) -> Duration {
        self.target.remote.elapsed()
    }

    fn written_per_s(&self, need: &Need) -> f64 {
        self.sample.written_per_s(need)
    }

    fn run(&mut self, attempt: &Attempt) -> Result<SurveyRun, End> {
        let measured = self.measure(attempt);
        let stop = measured.as_ref().ok().and_then(|run| run.survey.record.stop());
        self.is_topic_unusable |= stop.is_some_and(Sign::is_final);
        let has_run =
            |run: &SurveyRun| !run.survey.results.is_empty() || run.survey.record.stop().is_some();
        if !measured.as_ref().is_ok_and(has_run) && self.trouble().is_some() {
            return Err(End::Unhealthy);
        }
        measured.map_err(|error| {
            self.error = Some(error);
            End::Error
        })
    }

    fn cool_down(&self, time: Duration) {
        let end = self.elapsed() + time;
        while self.elapsed() < end && self.halted().is_none() {
            self.target.remote.sleep(STOP_POLL);
        }
    }

    fn trouble(&self) -> Option<Sign> {
        self.target.remote.trouble()
    }

    fn halted(&self) -> Option<End> {
        self.target.remote.halted().or(self.is_topic_unusable.then_some(End::OtherClients))
    }
}
