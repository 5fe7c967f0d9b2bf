//! The values by which comparisons and histories match a result with others.
//!
//! They are those that the result ran with, unless ackmark chose a setting from a measurement, such
//! as the number of producers from the round-trip time. Such a setting may differ between two runs
//! of an unchanged job, which must still be compared.

use serde_json::Value;

use super::schema::{RunResult, Workload};

/// The key in a result's `[load]` for the digest of its sample records, by which results are
/// matched instead of by the file's path.
pub(crate) const PAYLOAD_DIGEST: &str = "payload_digest";
/// The workload keys that a verdict on a running cluster adapts to its cap on the bytes that it may
/// write.
const LENGTHS: [&str; 3] = ["duration", "warmup", "retention_bytes"];

impl RunResult {
    /// Makes comparisons and histories ignore `key`, whose value ackmark chose.
    pub(crate) fn ignore_setting(&mut self, key: &str) {
        self.environment.set_series_setting(key, Value::Null);
    }

    /// Makes comparisons and histories match this result by the lengths of the workload `other`.
    pub(crate) fn match_by_lengths_of(&mut self, other: &Workload) {
        for key in LENGTHS {
            let [own, other] = [&self.workload, other]
                .map(|workload| workload.cluster.get(key).or(workload.load.get(key)));
            if let Some(value) = other
                && own != other
            {
                self.environment.set_series_setting(key, value.clone());
            }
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

    /// Returns the value of `key` by which comparisons and histories match this result with others,
    /// if that is not the value that it ran with. Null means that they ignore the key.
    pub(crate) fn series_setting(&self, key: &str) -> Option<&Value> {
        match key {
            PAYLOAD_DIGEST => Some(&Value::Null),
            "payload_file" => self.workload.load.get(PAYLOAD_DIGEST),
            _ => self.environment.series_settings.get()?.get(key),
        }
    }

    /// Returns `part`, a workload of this result, with each setting replaced by the value by which
    /// comparisons and histories match this result with others.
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
