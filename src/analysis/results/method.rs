//! Records how a cell was measured where its workload does not say, and keeps a result comparable
//! with earlier ones when ackmark's own choice of settings changes.
//!
//! A survey, for example, reuses topics and runs long enough for retention to delete segments. Such
//! a [`Procedure`] is stored as the observation `method`.

use std::time::Duration;

use serde_json::Value;

use super::client_marks::SIZED_THREADS;
use super::observed::Observation;
use super::schema::{Cell, RunResult, Workload};
use crate::config::units::show_duration;

const FACTOR: &str = "method";
/// The observation that marks a cell whose linger a survey chose to suit the number of CPUs.
pub(crate) const SIZED_LINGER: &str = "sized_linger";

/// How a cell's repeats were run, if not each on a topic of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Procedure {
    /// Many short repeats (slices) on one topic, whose logs already existed before the first of
    /// them.
    StandingTopic,
    /// One uninterrupted run, with retention and the segment size that the user would use.
    UnbrokenRun,
    /// The procedure of release 5c88aec4: one uninterrupted run, with segments shrunk until every
    /// log rolled.
    ShrunkenRun,
    /// An unbroken run whose logs take more than a third of the free disk space. Release e33e8d28
    /// limited the logs of a `--need` test to that third.
    WidenedRun,
    /// An unbroken run whose replication settings are an existing cluster's own, higher defaults.
    /// Release e33e8d28 ignored those defaults.
    ReplicatedRun,
}

impl Procedure {
    const ALL: [Procedure; 5] = [
        Procedure::StandingTopic,
        Procedure::UnbrokenRun,
        Procedure::ShrunkenRun,
        Procedure::WidenedRun,
        Procedure::ReplicatedRun,
    ];

    /// Returns the name that results and histories store.
    fn name(self) -> &'static str {
        match self {
            Procedure::StandingTopic => "standing topic",
            Procedure::UnbrokenRun => "full-size unbroken run",
            Procedure::ShrunkenRun => "unbroken run",
            Procedure::WidenedRun => "unbroken run with larger logs",
            Procedure::ReplicatedRun => "unbroken run with the cluster's default replication",
        }
    }
}

/// The key in a result's `[load]` for the digest of its sample records, by which results are
/// matched instead of by the file's path.
pub(crate) const PAYLOAD_DIGEST: &str = "payload_digest";
/// The keys of `[cluster]` whose values a survey adapts to the free disk space.
const LOG_SIZES: [&str; 3] = ["segment_bytes", "retention_bytes", "message_bytes_max"];

/// The workload keys that a `--need` test of an existing cluster takes from that cluster's
/// defaults.
const REPLICATION: [&str; 3] = ["brokers", "replication_factor", "min_isr"];
/// The workload keys that a `--need` test adapts to its cap on the bytes that it may write.
const LENGTHS: [&str; 3] = ["duration", "warmup", "retention_bytes"];

impl RunResult {
    /// Keeps this result in the history series of the workload `narrow`, which differs only in log
    /// sizes that the survey chose. Any such difference is recorded as a change of method.
    pub(crate) fn continue_series_of(&mut self, narrow: &Workload) {
        if self.match_by(narrow, &LOG_SIZES) {
            self.cells.iter_mut().for_each(|cell| cell.set_procedure(Procedure::WidenedRun));
        }
    }

    /// Keeps this result, of a `--need` test on an existing cluster, in the history series of
    /// `usual`, the workload with ackmark's usual replication. A difference in replication is
    /// recorded as a change of method.
    pub(crate) fn continue_cluster_series_of(&mut self, usual: &Workload) {
        self.match_by(usual, &LENGTHS);
        if self.match_by(usual, &REPLICATION) {
            self.cells.iter_mut().for_each(|cell| cell.set_procedure(Procedure::ReplicatedRun));
        }
    }

    /// Keeps this result, whose `linger` the survey adapted to the number of CPUs, in the history
    /// series of `short`, the same workload with the linger that a large machine gets. If the two
    /// lingers differ, that is recorded as a change of method.
    pub(crate) fn continue_linger_series_of(&mut self, short: &Workload, linger: Duration) {
        if !self.match_by(short, &["linger"]) {
            return;
        }
        self.match_by(short, &LOG_SIZES);
        for cell in &mut self.cells {
            cell.observed.push(Observation::confirmed(
                SIZED_LINGER,
                &show_duration(linger),
                "the survey sized the batches to the CPUs",
            ));
        }
    }

    /// Keeps a run without a warm-up in the history series of the runs that had the warm-up of
    /// `warmed`.
    pub(crate) fn continue_warmed_series_of(&mut self, warmed: &Workload) {
        self.match_by(warmed, &["warmup"]);
    }

    /// Keeps a result with independent producers in the history series of the runs that used
    /// `threads` threads and no such producers. The result's `producers` observation marks the
    /// change of method.
    pub(crate) fn continue_series_of_threads(&mut self, threads: u32) {
        self.environment.set_series_setting("producers", Value::Null);
        self.environment.set_series_setting("threads", threads.into());
    }

    /// Keeps a result whose thread count was derived from its load in the history series of the
    /// runs that used `threads` threads, and marks the change of method.
    pub(crate) fn continue_series_of_unsized_threads(&mut self, threads: u32) {
        let Some(own) = self.workload.load.get("threads") else { return };
        if *own != threads {
            self.environment.set_series_setting("threads", threads.into());
        }
        for cell in &mut self.cells {
            cell.observed.push(Observation::confirmed(
                SIZED_THREADS,
                &own.to_string(),
                "their number follows from the load, the codec and the CPUs",
            ));
        }
    }

    /// Records the topic's `description`, so that this result is matched only with those that have
    /// the same one.
    pub(crate) fn mark_topic(&mut self, description: String) {
        self.environment.topic = description.into();
    }

    pub(crate) fn topic(&self) -> Option<&str> {
        self.environment.topic.text()
    }

    pub(crate) fn mark_producer_file(&mut self) {
        self.environment.has_producer_file = true.into();
    }

    pub(crate) fn has_producer_file(&self) -> bool {
        self.environment.has_producer_file.is_true()
    }

    /// Makes comparisons and histories match this result with others by the values that `other` has
    /// for `keys`, instead of its own. Returns whether any value differs.
    fn match_by(&mut self, other: &Workload, keys: &[&str]) -> bool {
        let mut differs = false;
        for &key in keys {
            let [own, other] = [&self.workload, other]
                .map(|workload| workload.cluster.get(key).or(workload.load.get(key)));
            if let Some(value) = other
                && own != other
            {
                self.environment.set_series_setting(key, value.clone());
                differs = true;
            }
        }
        differs
    }

    /// Returns the value of `key` by which comparisons and histories match this result with others,
    /// if that is not the value that it ran with. Null means that they ignore the key.
    pub(crate) fn series_setting(&self, key: &str) -> Option<&Value> {
        match key {
            PAYLOAD_DIGEST => Some(&Value::Null),
            "payload_file" => self.workload.load.get(PAYLOAD_DIGEST),
            _ => self.environment.series_settings.get()?.get(key),
        }
    }

    /// Returns the workload with each setting replaced by the value by which comparisons and
    /// histories match this result with others.
    pub(crate) fn series_workload(&self) -> Workload {
        self.series_part(&self.workload)
    }

    /// Works like [`RunResult::series_workload`] for `part`, which is a part of this result.
    pub(crate) fn series_part(&self, part: &Workload) -> Workload {
        let mut workload = part.clone();
        for (key, value) in workload.cluster.iter_mut().chain(&mut workload.load) {
            if let Some(matched) = self.series_setting(key) {
                value.clone_from(matched);
            }
        }
        workload
    }

    /// Returns whether the load generator used epoll because its machine denied io_uring.
    pub(crate) fn has_epoll_driver(&self) -> bool {
        self.environment.of_load_generator().io_uring.denied.is_true()
    }
}

impl Cell {
    /// Returns the stored name of the cell's procedure, which may be one of a later release, or
    /// `None` if each repeat created its own topic.
    pub(crate) fn procedure_name(&self) -> Option<&str> {
        self.observation(FACTOR).map(|seen| seen.asked.as_str())
    }

    pub(crate) fn procedure(&self) -> Option<Procedure> {
        let name = self.procedure_name()?;
        Procedure::ALL.into_iter().find(|procedure| procedure.name() == name)
    }

    pub(crate) fn is_unbroken_run(&self) -> bool {
        self.procedure().is_some_and(|procedure| procedure != Procedure::StandingTopic)
    }

    pub(crate) fn set_procedure(&mut self, procedure: Procedure) {
        self.observed.retain(|seen| seen.factor != FACTOR);
        self.observed.push(Observation::confirmed(
            FACTOR,
            procedure.name(),
            "the topic was created and loaded before the measurement",
        ));
    }
}
