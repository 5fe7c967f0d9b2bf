//! What a client saw of brokers that do not report their stages or their storage.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::Cell;

/// What the producers and the topic's metadata showed during one repeat.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct ClientView {
    /// One entry for each broker that acknowledged records.
    pub(crate) leaders: Vec<LeaderRecords>,
    /// The first time that each broker lost a leadership.
    pub(crate) leader_changes: Vec<BrokerEvent>,
    /// The first time that each broker left an ISR.
    pub(crate) isr_shrinks: Vec<BrokerEvent>,
    /// The produce responses with a positive `throttle_time_ms`.
    pub(crate) throttled_responses: u64,
    /// The highest such time.
    pub(crate) longest_throttle_ms: i32,
    /// The mean of the bytes that were on their way to a broker with room for them; null if the
    /// kernel does not report them.
    pub(crate) transit_bytes: Option<f64>,
}

/// The records that one broker acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LeaderRecords {
    pub(crate) broker: i32,
    pub(crate) records: u64,
    /// Those over the verdict's limit, or over 500 ms if it has none.
    pub(crate) late_records: u64,
}

/// A change in the topic's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct BrokerEvent {
    pub(crate) broker: i32,
    /// When it was seen, in seconds of the measured part.
    pub(crate) second: u64,
}

impl Cell {
    /// The view of the first repeat.
    pub(crate) fn client_view(&self) -> Option<&ClientView> {
        self.steady_state.as_ref()?.windows.first()?.client_view.as_ref()
    }
}
