//! `ackmark drive --need max`: raises the load from below, on one new topic after another.
//!
//! Kafka frees a deleted topic's files only after a delay, so all loads together keep to the space that
//! one verdict may take, and one guard watches it throughout.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use super::DriveCommand;
use super::guard::SpaceGuard;
use super::space::size;
use super::target::{Plan, Target};
use crate::analysis::results::time;
use crate::cli::exit::{Exit, Failure};
use crate::cli::{say, survey};
use crate::config::units::show_duration;
use crate::load::client::write_limit::WriteLimit;
use crate::survey::capacity::series::{Attempt, Rig, Series};
use crate::survey::capacity::{End, Goal};
use crate::survey::need::Need;
use crate::survey::questions::capacity::megabytes;
use crate::survey::run::existing::PlannedVerdict;
use crate::survey::run::{Options, SurveyRun};

/// Derived: the load reaches `--up-to` with its fourth doubling.
const FIRST_SHARE: f64 = 1.0 / 16.0;
const STOP_POLL: Duration = Duration::from_millis(50);

struct ClusterRig<'a> {
    command: &'a DriveCommand<'a>,
    target: &'a Target,
    options: &'a Options,
    /// The plan for a light load on the same topic.
    sample: &'a PlannedVerdict,
    limit: Arc<WriteLimit>,
    started: Instant,
    failure: Option<Failure>,
}

impl DriveCommand<'_> {
    /// `sample` and `plan` show that the cluster takes a topic for `need`.
    pub(super) fn search(
        &self,
        target: &Target,
        (need, goal, options): (&Need, Goal, &Options),
        (sample, plan): (&PlannedVerdict, &Plan),
    ) -> Result<Exit, Failure> {
        let out = &self.arguments.out;
        let budget = self.arguments.budget;
        let up_to = goal.up_to_bytes_per_s.unwrap_or(need.bytes_per_s);
        let (bytes_max, bound) = match options.cluster_write_bytes_max() {
            cap if cap <= plan.room_bytes => ((cap, End::MaxWrite), "--max-write"),
            _ => ((plan.room_bytes, End::Space), "half of the free space"),
        };
        let first = Need { bytes_per_s: FIRST_SHARE * up_to, ..need.clone() };
        self.tell([format!(
            "The load doubles from about {} MB/s up to {} MB/s, and stops within seconds where the cluster \
             falls behind. This takes up to {} and writes up to {} over all replicas ({bound}), to a new \
             topic for each load. Ctrl-C ends it early.",
            megabytes(first.bytes_per_s),
            megabytes(up_to),
            show_duration(budget),
            size(bytes_max.0),
        )])?;
        self.tell(plan.topic_notes.clone())?;
        if self.arguments.dry_run {
            return plan
                .external
                .refusal()
                .map_or(Ok(Exit::Done), |error| Err(Failure::failed(&error)));
        }
        let time = time::folder_name(SystemTime::now());
        let guard = SpaceGuard::start(
            &target.access,
            &target.found.brokers,
            &plan.volumes,
            Arc::clone(&self.stop),
        )
        .map_err(|error| Failure::failed(&error))?;
        let limit = guard.limit();
        let started = Instant::now();
        let mut rig =
            ClusterRig { command: self, target, options, sample, limit, started, failure: None };
        let found = Series { first, goal, budget, bytes_max, say: &say }.run(&mut rig);
        guard.finish().iter().for_each(|reason| say(&format!("ackmark: {reason}")));
        let is_interrupted = rig.halted() == Some(End::Interrupt);
        let exit = match found {
            Ok(measured) => survey::conclude(measured, out, &time, budget, is_interrupted),
            Err(End::MaxWrite | End::Space) => Err(Failure::unusable(format!(
                "{bound} is {}: too little for one load",
                size(bytes_max.0)
            ))),
            Err(_) => Err(survey::nothing_measured(budget, is_interrupted)),
        };
        self.clean_up(target);
        rig.failure.map_or(exit, Err)
    }
}

impl ClusterRig<'_> {
    fn measure(&self, attempt: &Attempt) -> Result<SurveyRun, Failure> {
        let ClusterRig { command, target, options, .. } = *self;
        let arguments = command.arguments;
        let length = (arguments.budget, Some(attempt.run_s));
        let (verdict, plan) =
            target.plan_verdict(&arguments.topic, &attempt.need, options, length)?;
        let Some(plan) = plan else {
            let measured = verdict.finish(None);
            return Err(Failure::invalid(
                measured.survey.foregone_reason().unwrap_or_default().to_owned(),
            ));
        };
        let run_id = uuid::Uuid::new_v4().to_string();
        let result = command.load(target, plan, run_id, Arc::clone(&self.limit))?;
        // A topic that is left is tried again, and named, at the end.
        if !arguments.keep_topics && self.halted().is_none() {
            command.topics.delete(&target.access, &target.servers());
        }
        Ok(verdict.finish(Some(result)))
    }
}

impl Rig for ClusterRig<'_> {
    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn written_per_s(&self, need: &Need) -> f64 {
        self.sample.written_per_s(need)
    }

    fn run(&mut self, attempt: &Attempt) -> Result<SurveyRun, End> {
        self.measure(attempt).map_err(|failure| {
            self.failure = Some(failure);
            End::Error
        })
    }

    fn rest(&self, time: Duration) {
        let end = Instant::now() + time;
        while Instant::now() < end && self.halted().is_none() {
            thread::sleep(STOP_POLL);
        }
    }

    fn halted(&self) -> Option<End> {
        if self.limit.is_reached() {
            return Some(End::Space);
        }
        self.command.stop.load(Ordering::Relaxed).then_some(End::Interrupt)
    }
}
