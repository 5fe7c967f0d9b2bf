//! What a client saw of brokers that do not report their stages or their storage.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::{Cell, Counts};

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
    /// The fetch responses with a positive `throttle_time_ms`.
    pub(crate) throttled_fetches: u64,
    /// The latency above which a record counts as late; 0 in results of older releases.
    pub(crate) late_limit_ms: f64,
    /// One entry for each broker that led a partition or was probed.
    pub(crate) brokers: Vec<BrokerView>,
    /// The errors in produce responses, other than those that point to another leader.
    pub(crate) refusals: Vec<Refusal>,
    /// The first of them after which a batch was given up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first_loss: Option<String>,
    /// The shortest time that a produce request took. It includes the first, which waited behind no other.
    pub(crate) fastest_response_ms: Option<f64>,
    /// The CPUs that the threads of the producers and consumers used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) driver_cpus: Option<f64>,
    /// The acknowledged records in partitions that other shares of the load read. They were not timed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) records_for_other_readers: Option<u64>,
}

/// One broker's part in the topic, and how it responded to probes. Only the brokers of an existing
/// cluster are probed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct BrokerView {
    pub(crate) broker: i32,
    /// The number of partitions that it led at first.
    pub(crate) led_partitions: u32,
    /// The followers that its acknowledgements waited for; none under `acks=1`.
    pub(crate) awaited_followers: Vec<i32>,
    /// The number of different seconds in which its late records were due.
    pub(crate) late_seconds: u64,
    /// The shortest time that a probe took.
    pub(crate) round_trip_ms: Option<f64>,
    /// The share of the run in silences: waits for a probe of over half the limit.
    pub(crate) silent_share: f64,
    pub(crate) longest_silence_ms: f64,
    /// When it began to refuse connections, in seconds of the measured part.
    pub(crate) down_second: Option<u64>,
}

/// One kind of error in produce responses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Refusal {
    /// Kafka's name of the error code.
    pub(crate) error: String,
    /// The message that came with its first occurrence.
    pub(crate) message: Option<String>,
    /// The batches that met it, with retries and the warm-up.
    pub(crate) batches: u64,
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

impl ClientView {
    /// The first error that lost records, or else the most frequent one.
    pub(crate) fn main_refusal(&self) -> Option<&Refusal> {
        self.refusals
            .iter()
            .max_by_key(|it| (self.first_loss.as_ref() == Some(&it.error), it.batches))
    }
}

impl Cell {
    /// The view of the first repeat.
    pub(crate) fn client_view(&self) -> Option<&ClientView> {
        self.steady_state.as_ref()?.windows.first()?.client_view.as_ref()
    }

    /// The acknowledged records among the first repeat's `counts` that its own consumers had to read.
    pub(crate) fn awaited_records(&self, counts: &Counts) -> u64 {
        let for_others = self.client_view().and_then(|view| view.records_for_other_readers);
        counts.acknowledged_records.saturating_sub(for_others.unwrap_or(0))
    }

    /// Those of [`Cell::awaited_records`] that the consumers did not get.
    pub(crate) fn unread_records(&self, counts: &Counts) -> u64 {
        self.awaited_records(counts).saturating_sub(counts.consumed_records)
    }
}
