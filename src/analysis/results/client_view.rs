//! Holds what the clients observed of brokers that report neither stage timings nor storage
//! counters, such as Apache Kafka's.

use serde::{Deserialize, Serialize};

use super::schema::{Cell, Counts};

/// What the producers and the topic's metadata showed during one repeat.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct ClientView {
    /// The acknowledged and late records of each broker that acknowledged any.
    pub(crate) leaders: Vec<LeaderRecords>,
    /// For each broker that lost the leadership of a partition, the first time that it did.
    pub(crate) leader_changes: Vec<BrokerEvent>,
    /// For each broker that left an ISR, the first time that it did.
    pub(crate) isr_shrinks: Vec<BrokerEvent>,
    /// The smallest ISR that any partition was seen to have. Earlier releases did not store it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) smallest_isr: Option<SmallestIsr>,
    /// The number of produce responses with a positive `throttle_time_ms`.
    pub(crate) throttled_responses: u64,
    /// The highest `throttle_time_ms` of any produce response, in milliseconds.
    pub(crate) longest_throttle_ms: i32,
    /// The mean number of bytes that TCP had not yet acknowledged, on the connections whose broker
    /// had room in its receive window. It is null if the kernel does not report them.
    pub(crate) transit_bytes: Option<f64>,
    /// The number of fetch responses with a positive `throttle_time_ms`.
    pub(crate) throttled_fetches: u64,
    /// The latency above which a record counts as late, in milliseconds. It is 0 in results of
    /// older releases.
    pub(crate) late_limit_ms: f64,
    /// One entry for each broker that led a partition or was probed.
    pub(crate) brokers: Vec<BrokerView>,
    /// The errors in produce responses, except those that only redirect the producer to another
    /// leader.
    pub(crate) refusals: Vec<Refusal>,
    /// The name of the first error that made a producer give up a batch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first_loss: Option<String>,
    /// The shortest response time of any produce request, in milliseconds. This includes the very
    /// first request, which queued behind no other.
    pub(crate) fastest_response_ms: Option<f64>,
    /// The mean number of CPUs that the load generator's producer and consumer threads used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) driver_cpus: Option<f64>,
    /// The number of acknowledged records in partitions that other load generators (`--share`)
    /// consume. The end-to-end latency of those records was not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) records_for_other_readers: Option<u64>,
}

/// One broker's role in the topic, and how it responded to probes, which are trivial requests sent
/// during the load. Only the brokers of an existing cluster are probed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct BrokerView {
    /// The broker's id.
    pub(crate) broker: i32,
    /// The number of partitions that the broker led at the start.
    pub(crate) led_partitions: u32,
    /// The ids of the followers that this broker's acknowledgements waited for. The list is empty
    /// under `acks=1`.
    pub(crate) awaited_followers: Vec<i32>,
    /// The number of distinct seconds in which records that this broker acknowledged late were due
    /// to be sent.
    pub(crate) late_seconds: u64,
    /// The shortest round trip of a probe, in milliseconds.
    pub(crate) round_trip_ms: Option<f64>,
    /// The fraction of the run (0 to 1) that was spent in silences. A silence is a wait for a
    /// probe's response that lasts over half of `late_limit_ms`.
    pub(crate) silent_share: f64,
    /// The longest wait for a probe's response that lasted over half of `late_limit_ms`, in
    /// milliseconds.
    pub(crate) longest_silence_ms: f64,
    /// The time at which the broker began to refuse connections, in seconds since the measured
    /// period began.
    pub(crate) down_second: Option<u64>,
}

/// One kind of error in produce responses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Refusal {
    /// Kafka's name of the error code.
    pub(crate) error: String,
    /// The broker's error message at the first occurrence of the error.
    pub(crate) message: Option<String>,
    /// The number of batches that got this error, including retries and the warm-up.
    pub(crate) batches: u64,
}

/// The records that one broker acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LeaderRecords {
    /// The broker's id.
    pub(crate) broker: i32,
    /// The number of records that the broker acknowledged.
    pub(crate) records: u64,
    /// The number of those records whose latency exceeded the verdict's limit, or 500 ms if it has
    /// none.
    pub(crate) late_records: u64,
}

/// A change in the topic's metadata that affected one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct BrokerEvent {
    /// The broker's id.
    pub(crate) broker: i32,
    /// The time at which the change was seen, in seconds since the measured period began.
    pub(crate) second: u64,
}

/// The fewest in-sync replicas that a partition had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SmallestIsr {
    /// The number of in-sync replicas.
    pub(crate) replicas: u32,
    /// The longest time for which one partition was seen to stay at that number, in milliseconds.
    pub(crate) longest_ms: u64,
}

impl SmallestIsr {
    /// Returns the smaller of two ISRs, or the one that lasted longer if they are equally small.
    pub(crate) fn worse(self, other: SmallestIsr) -> SmallestIsr {
        std::cmp::min_by_key(self, other, |isr| (isr.replicas, std::cmp::Reverse(isr.longest_ms)))
    }
}

impl ClientView {
    /// Returns the first error that made a producer give up a batch or, if none did, the most
    /// frequent error.
    pub(crate) fn main_refusal(&self) -> Option<&Refusal> {
        self.refusals.iter().max_by_key(|refusal| {
            (self.first_loss.as_ref() == Some(&refusal.error), refusal.batches)
        })
    }
}

impl Cell {
    /// Returns what the clients observed during the first repeat.
    pub(crate) fn client_view(&self) -> Option<&ClientView> {
        self.steady_state.as_ref()?.windows.first()?.client_view.as_ref()
    }

    /// Returns how many of the acknowledged records in `counts` this run's own consumers had to
    /// read, which excludes those left to other readers. `counts` must be the first repeat's.
    pub(crate) fn awaited_records(&self, counts: &Counts) -> u64 {
        let for_others = self.client_view().and_then(|view| view.records_for_other_readers);
        counts.acknowledged_records.saturating_sub(for_others.unwrap_or(0))
    }

    /// Returns how many of the [`Cell::awaited_records`] the consumers did not receive.
    pub(crate) fn unread_records(&self, counts: &Counts) -> u64 {
        self.awaited_records(counts).saturating_sub(counts.consumed_records)
    }
}
