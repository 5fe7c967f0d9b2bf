//! Records the thread count, linger and partitions that a run really used. They show whether a
//! change in how ackmark measures also changed the load.
//!
//! They are kept apart because results are matched by substitute values for the threads and the
//! linger (see `method`), so that a history series continues when ackmark's choice of them changes.

use serde::{Deserialize, Serialize};

use super::client_marks::HELD_BACK;
use super::schema::{Cell, RunResult};
use crate::config::units::duration_from_str;

/// The load settings that a run really used. A value is `None` if the release that measured the run
/// did not record it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SentLoad {
    /// The number of load generator threads.
    pub(crate) threads: Option<u64>,
    /// The producers' linger, in nanoseconds.
    pub(crate) linger_ns: Option<u64>,
    /// The number of partitions that the producers wrote to.
    pub(crate) partitions: Option<u64>,
    /// Whether the producers had to wait for a consumer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_held_back: bool,
    /// Whether the load ran at maximum throughput until it had written `load.write_bytes_max`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_burst: bool,
}

impl SentLoad {
    pub(crate) fn of(result: &RunResult, cell: &Cell) -> SentLoad {
        let load = &result.workload_of(cell).load;
        SentLoad {
            threads: load.get("threads").and_then(|count| count.as_u64()),
            linger_ns: load.get("linger").and_then(|linger| nanoseconds(linger.as_str()?)),
            partitions: Some(cell.factors.partitions.into()),
            was_held_back: cell.observation(HELD_BACK).is_some(),
            is_burst: result.is_burst(cell),
        }
    }

    /// Reads the values of `load.threads` and `load.linger` as a history stores them.
    pub(crate) fn parse(threads: Option<&str>, linger: Option<&str>) -> SentLoad {
        SentLoad {
            threads: threads.and_then(|count| count.parse().ok()),
            linger_ns: linger.and_then(nanoseconds),
            ..SentLoad::default()
        }
    }
}

fn nanoseconds(duration: &str) -> Option<u64> {
    duration_from_str(duration).ok()?.as_nanos().try_into().ok()
}
