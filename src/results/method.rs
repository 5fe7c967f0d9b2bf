//! How a cell was measured, where its workload does not say: a survey reuses topics and runs
//! through retention. It is stored as the observation `method`.

use super::observed::{Observation, Verdict};
use super::schema::{Cell, RunResult};

const FACTOR: &str = "method";

/// Slices on one topic whose logs existed before the first.
pub(crate) const STANDING_TOPIC: &str = "standing topic";
/// One run without a break, with retention and the segment size that the user would run.
pub(crate) const UNBROKEN_RUN: &str = "full-size unbroken run";
/// The same in release 5c88aec4, which shrank the segments until every log rolled.
pub(crate) const SHRUNKEN_RUN: &str = "unbroken run";

impl RunResult {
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
        matches!(self.method(), Some(UNBROKEN_RUN | SHRUNKEN_RUN))
    }

    pub(crate) fn set_method(&mut self, method: &str) {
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
