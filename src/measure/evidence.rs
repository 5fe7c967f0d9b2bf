//! What the driver saw of its own load during one repeat, beside latencies and record counts.

use std::collections::BTreeSet;

/// Counts cover the measured part unless they say otherwise.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LoadEvidence {
    pub(crate) producer: ProducerEvidence,
    pub(crate) consumer: ConsumerEvidence,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerEvidence {
    /// Sockets that were established; a reconnection counts once.
    pub(crate) sockets: usize,
    /// For each broker that was sent a request, the connections that carried one.
    pub(crate) used_per_leader: Vec<usize>,
    pub(crate) requests: u64,
    /// Requests after which an in-flight limit or a full socket held the next one back.
    pub(crate) window_full: u64,
    pub(crate) in_flight_batches_max: usize,
    /// Includes the warm-up and the drain.
    pub(crate) throttle: Throttle,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ConsumerEvidence {
    /// Whether the cell has a measuring consumer.
    pub(crate) is_present: bool,
    /// How fast the high watermarks advanced; `None` if no fetch response carried one.
    pub(crate) committed_per_s: Option<f64>,
    /// Sum of the high watermarks at the end, warm-up included.
    pub(crate) committed_records: u64,
    /// Records of all fetched batches, readable or not, warm-up included.
    pub(crate) fetched_records: u64,
    /// Whether a fetched record was recognised as one that this cell sent.
    pub(crate) has_own_records: bool,
    /// Value size of the first record read back.
    pub(crate) value_bytes: Option<usize>,
    /// Whether the first batch read back had a producer id.
    pub(crate) has_producer_id: Option<bool>,
    /// Failed fetches and unreadable batches, by cause.
    pub(crate) problems: BTreeSet<String>,
    pub(crate) throttle: Throttle,
}

/// Responses with a positive `throttle_time_ms`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Throttle {
    pub(crate) responses: u64,
    pub(crate) longest_ms: i32,
}

impl Throttle {
    pub(crate) fn record(&mut self, throttle_time_ms: i32) {
        self.responses += u64::from(throttle_time_ms > 0);
        self.longest_ms = self.longest_ms.max(throttle_time_ms);
    }
}
