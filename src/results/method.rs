//! How a cell was measured, where its workload does not say: a survey reuses topics and runs
//! through retention. It is stored as the observation `method`.

use serde_json::Value;

use super::observed::{Observation, Verdict};
use super::schema::{Cell, RunResult, Workload};

const FACTOR: &str = "method";

/// Slices on one topic whose logs existed before the first.
pub(crate) const STANDING_TOPIC: &str = "standing topic";
/// One run without a break, with retention and the segment size that the user would run.
pub(crate) const UNBROKEN_RUN: &str = "full-size unbroken run";
/// The same in release 5c88aec4, which shrank the segments until every log rolled.
pub(crate) const SHRUNKEN_RUN: &str = "unbroken run";
/// As [`UNBROKEN_RUN`], with larger logs than a third of the free space allows. Release e33e8d28 kept a
/// verdict to that third.
const WIDENED_RUN: &str = "unbroken run with larger logs";

/// The key of `environment` for the settings by which a result is matched with others, where it ran with
/// different ones.
const SERIES_SETTINGS: &str = "series_settings";
/// The keys of `[cluster]` that a survey fits to the free space.
const LOG_SIZES: [&str; 3] = ["segment_bytes", "retention_bytes", "message_bytes_max"];

impl RunResult {
    /// Keeps this result in the series of `narrow`, which differs from its workload only in sizes that the
    /// survey chose. Any such difference is a change of method.
    pub(crate) fn continue_series_of(&mut self, narrow: &Workload) {
        let mut sizes = narrow.cluster.clone();
        sizes.retain(|key, size| {
            LOG_SIZES.contains(&key.as_str()) && self.workload.cluster.get(key) != Some(size)
        });
        if !sizes.is_empty() {
            self.environment[SERIES_SETTINGS] = Value::from_iter(sizes);
            self.cells.iter_mut().for_each(|cell| cell.set_method(WIDENED_RUN));
        }
    }

    /// The value by which `key` of `[cluster]` is matched, if that is not the one that it ran with.
    pub(crate) fn series_setting(&self, key: &str) -> Option<&Value> {
        self.environment.get(SERIES_SETTINGS)?.get(key)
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
        matches!(self.method(), Some(UNBROKEN_RUN | SHRUNKEN_RUN | WIDENED_RUN))
    }

    pub(crate) fn set_method(&mut self, method: &str) {
        self.observed.retain(|it| it.factor != FACTOR);
        self.observed.push(Observation {
            factor: FACTOR.to_owned(),
            asked: method.to_owned(),
            observed: Some(method.to_owned()),
            observed_ns: None,
            verdict: Verdict::Confirmed,
            detail: "the topic was created and loaded before the measurement".to_owned(),
        });
    }
}
