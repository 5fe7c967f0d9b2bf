//! How a cell was measured, where its workload does not say: a survey reuses topics and runs
//! through retention. It is stored as the observation `method`.

use std::time::Duration;

use serde_json::Value;

use super::client_marks::SIZED_THREADS;
use super::observed::Observation;
use super::schema::{Cell, RunResult, Workload};
use crate::config::units::show_duration;

const FACTOR: &str = "method";
/// The observation of a cell whose linger a survey has sized to the CPUs.
pub(crate) const SIZED_LINGER: &str = "sized_linger";

/// Slices on one topic whose logs existed before the first.
pub(crate) const STANDING_TOPIC: &str = "standing topic";
/// One run without a break, with retention and the segment size that the user would run.
pub(crate) const UNBROKEN_RUN: &str = "full-size unbroken run";
/// The same in release 5c88aec4, which shrank the segments until every log rolled.
pub(crate) const SHRUNKEN_RUN: &str = "unbroken run";
/// As [`UNBROKEN_RUN`], with larger logs than a third of the free space allows. Release e33e8d28 kept a
/// verdict to that third.
const WIDENED_RUN: &str = "unbroken run with larger logs";
/// As [`UNBROKEN_RUN`], under a cluster's higher defaults, which release e33e8d28 did not follow.
const REPLICATED_RUN: &str = "unbroken run with the cluster's default replication";

/// The key of `environment` for the settings by which a result is matched with others, where it ran with
/// different ones.
const SERIES_SETTINGS: &str = "series_settings";
/// The key of `environment` that is true if a file described the producers.
const PRODUCER_FILE: &str = "has_producer_file";
/// The key of `environment` for the topic or the topic settings that the user gave.
const TOPIC: &str = "topic";
/// The key of `[load]` in a result by which its sample records are matched, in place of their path.
pub(crate) const PAYLOAD_DIGEST: &str = "payload_digest";
/// The keys of `[cluster]` that a survey fits to the free space.
const LOG_SIZES: [&str; 3] = ["segment_bytes", "retention_bytes", "message_bytes_max"];

/// The keys that a verdict takes from a cluster's defaults.
const REPLICATION: [&str; 3] = ["brokers", "replication_factor", "min_isr"];
/// The keys that it fits to the cap on writes.
const LENGTHS: [&str; 3] = ["duration", "warmup", "retention_bytes"];

impl RunResult {
    /// Keeps this result in the series of `narrow`, which differs from its workload only in sizes that the
    /// survey chose. Any such difference is a change of method.
    pub(crate) fn continue_series_of(&mut self, narrow: &Workload) {
        if self.match_by(narrow, &LOG_SIZES) {
            self.cells.iter_mut().for_each(|cell| cell.set_method(WIDENED_RUN));
        }
    }

    /// The same for a verdict on an existing cluster, and the workload that `usual` replication gives.
    pub(crate) fn continue_cluster_series_of(&mut self, usual: &Workload) {
        self.match_by(usual, &LENGTHS);
        if self.match_by(usual, &REPLICATION) {
            self.cells.iter_mut().for_each(|cell| cell.set_method(REPLICATED_RUN));
        }
    }

    /// Keeps a result with a `linger` that the survey chose in the series of `short`, which has the
    /// linger of a large machine. A difference is a change of method.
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

    /// Keeps a run without a warm-up in the series of those that had the warm-up of `warmed`.
    pub(crate) fn continue_warmed_series_of(&mut self, warmed: &Workload) {
        self.match_by(warmed, &["warmup"]);
    }

    /// Keeps a result with independent producers in the series of so many `threads` without them. Its
    /// observation of `producers` marks the change of method.
    pub(crate) fn continue_series_of_threads(&mut self, threads: u32) {
        self.environment[SERIES_SETTINGS]["producers"] = Value::Null;
        self.environment[SERIES_SETTINGS]["threads"] = threads.into();
    }

    /// Keeps a result whose threads were sized to its load in the series of so many `threads`, and
    /// marks the change of method.
    pub(crate) fn continue_series_of_unsized_threads(&mut self, threads: u32) {
        let Some(own) = self.workload.load.get("threads") else { return };
        if *own != threads {
            self.environment[SERIES_SETTINGS]["threads"] = threads.into();
        }
        for cell in &mut self.cells {
            cell.observed.push(Observation::confirmed(
                SIZED_THREADS,
                &own.to_string(),
                "their number follows from the load, the codec and the CPUs",
            ));
        }
    }

    /// Matches this result only with those whose topic has the same `description`.
    pub(crate) fn mark_topic(&mut self, description: String) {
        self.environment[TOPIC] = description.into();
    }

    pub(crate) fn topic(&self) -> Option<&str> {
        self.environment.get(TOPIC)?.as_str()
    }

    pub(crate) fn mark_producer_file(&mut self) {
        self.environment[PRODUCER_FILE] = true.into();
    }

    pub(crate) fn has_producer_file(&self) -> bool {
        self.environment[PRODUCER_FILE] == true
    }

    /// Has this result matched by the values that `other` has for `keys`. Returns whether any differs.
    fn match_by(&mut self, other: &Workload, keys: &[&str]) -> bool {
        let mut differs = false;
        for &key in keys {
            let [own, other] =
                [&self.workload, other].map(|it| it.cluster.get(key).or(it.load.get(key)));
            if let Some(value) = other
                && own != other
            {
                self.environment[SERIES_SETTINGS][key] = value.clone();
                differs = true;
            }
        }
        differs
    }

    /// The value by which `key` is matched, if that is not the one that it ran with. Null leaves it out.
    pub(crate) fn series_setting(&self, key: &str) -> Option<&Value> {
        match key {
            PAYLOAD_DIGEST => Some(&Value::Null),
            "payload_file" => self.workload.load.get(PAYLOAD_DIGEST),
            _ => self.environment.get(SERIES_SETTINGS)?.get(key),
        }
    }

    /// The workload with the values by which it is matched.
    pub(crate) fn series_workload(&self) -> Workload {
        let mut workload = self.workload.clone();
        for (key, value) in workload.cluster.iter_mut().chain(&mut workload.load) {
            if let Some(matched) = self.series_setting(key) {
                value.clone_from(matched);
            }
        }
        workload
    }

    /// Whether the driver's machine denied io_uring.
    pub(crate) fn has_epoll_driver(&self) -> bool {
        self.environment.get("driver").unwrap_or(&self.environment)["io_uring"]["denied"] == true
    }
}

impl Cell {
    /// `None` for a cell whose repeats each created a topic.
    pub(crate) fn method(&self) -> Option<&str> {
        self.observation(FACTOR).map(|it| it.asked.as_str())
    }

    pub(crate) fn is_unbroken_run(&self) -> bool {
        matches!(self.method(), Some(UNBROKEN_RUN | SHRUNKEN_RUN | WIDENED_RUN | REPLICATED_RUN))
    }

    pub(crate) fn set_method(&mut self, method: &str) {
        self.observed.retain(|it| it.factor != FACTOR);
        self.observed.push(Observation::confirmed(
            FACTOR,
            method,
            "the topic was created and loaded before the measurement",
        ));
    }
}
