//! What the driver saw of its own load during one repeat, beside latencies and record counts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use crate::kafka::types::{BrokerId, MonotonicTime};

/// Counts cover the measured part unless they say otherwise.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LoadEvidence {
    pub(crate) producer: ProducerEvidence,
    pub(crate) consumer: ConsumerEvidence,
    pub(crate) threads: ThreadEvidence,
    pub(crate) waits: WaitEvidence,
}

impl LoadEvidence {
    /// Adds what another thread saw.
    pub(crate) fn merge(&mut self, other: LoadEvidence) {
        let LoadEvidence { producer, consumer, threads, waits } = other;
        self.waits.consumed.extend(waits.consumed);
        self.waits.given_up.extend(waits.given_up);
        self.waits.refused.extend(waits.refused);

        self.producer.merge(producer);

        let own = &mut self.consumer;
        own.committed_per_s =
            own.committed_per_s.into_iter().chain(consumer.committed_per_s).reduce(|a, b| a + b);
        own.committed_records = own.committed_records.saturating_add(consumer.committed_records);
        own.fetched_records += consumer.fetched_records;
        own.records_for_other_readers += consumer.records_for_other_readers;
        own.has_own_records |= consumer.has_own_records;
        own.value_bytes = own.value_bytes.or(consumer.value_bytes);
        own.has_producer_id = own.has_producer_id.or(consumer.has_producer_id);
        own.problems.extend(consumer.problems);
        own.throttle.merge(consumer.throttle);

        let own = &mut self.threads;
        own.producers += threads.producers;
        own.consumers += threads.consumers;
        own.cpus += threads.cpus;
        own.runnable = own.runnable.into_iter().chain(threads.runnable).reduce(f64::max);
        own.busy = own.busy.into_iter().chain(threads.busy).reduce(f64::max);
    }
}

/// What became of each batch in a cell with faults. Times are nanoseconds of the shared clock, and a
/// range begins when the batch's oldest record was due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WaitEvidence {
    pub(crate) consumed: Vec<Range<u64>>,
    /// Until its last attempt failed or the drain ended.
    pub(crate) given_up: Vec<Range<u64>>,
    /// When its first attempt got an error response, and its number of records.
    pub(crate) refused: Vec<(u64, u64)>,
}

/// The threads that carried the load.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ThreadEvidence {
    pub(crate) producers: usize,
    /// Threads that only consumed.
    pub(crate) consumers: usize,
    /// CPUs that they kept busy together.
    pub(crate) cpus: f64,
    /// Utilisation of the busiest thread, or of the CPUs that all share if that is higher; 0 to 1.
    pub(crate) busy: Option<f64>,
    /// The highest share of the time that a thread was on a CPU or waited for one.
    pub(crate) runnable: Option<f64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerEvidence {
    /// Sockets that were established; a reconnection counts once.
    pub(crate) sockets: usize,
    /// For each producer and each broker that it sent a request, the connections that carried one.
    pub(crate) used_per_leader: Vec<usize>,
    pub(crate) requests: u64,
    /// Requests after which an in-flight limit or a full socket held the next one back.
    pub(crate) window_full: u64,
    pub(crate) in_flight_batches_max: usize,
    /// Established connections that a broker closed, warm-up included. Under `acks=0` that is how a
    /// broker reports an error.
    pub(crate) disconnects: u64,
    /// The topic's metadata lists the user's authorized operations, and Write is not among them.
    pub(crate) lacks_write_permission: bool,
    /// Includes the warm-up and the drain.
    pub(crate) throttle: Throttle,
    /// Empty unless the load has a limit on its latency.
    pub(crate) by_leader: BTreeMap<BrokerId, LateCounts>,
    /// For each error code, the batches that were refused with it and the first message.
    pub(crate) refusals: BTreeMap<i16, (u64, Option<String>)>,
    /// When a batch was first given up after an error response, and its code.
    pub(crate) first_loss: Option<(MonotonicTime, i16)>,
    /// The shortest time from a send to its acknowledgement, warm-up and drain included.
    pub(crate) fastest_response: Option<Duration>,
    pub(crate) reuse: Reuse,
}

/// The batches of a cell that reuses compressed bodies, warm-up included. Other cells count none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reuse {
    pub(crate) batches: u64,
    pub(crate) reused_batches: u64,
}

impl ProducerEvidence {
    pub(crate) fn note_response(&mut self, took: Duration) {
        self.fastest_response = Some(self.fastest_response.map_or(took, |known| known.min(took)));
    }

    /// Adds what another producer saw.
    pub(crate) fn merge(&mut self, other: ProducerEvidence) {
        self.first_loss = self.first_loss.into_iter().chain(other.first_loss).min();
        self.sockets += other.sockets;
        self.reuse.batches += other.reuse.batches;
        self.reuse.reused_batches += other.reuse.reused_batches;
        self.used_per_leader.extend(other.used_per_leader);
        self.requests += other.requests;
        self.window_full += other.window_full;
        self.disconnects += other.disconnects;
        self.lacks_write_permission |= other.lacks_write_permission;
        self.in_flight_batches_max += other.in_flight_batches_max;
        self.throttle.merge(other.throttle);
        for (leader, counts) in other.by_leader {
            let sum = self.by_leader.entry(leader).or_default();
            sum.records += counts.records;
            sum.late_records += counts.late_records;
            sum.late_seconds = sum.late_seconds.max(counts.late_seconds);
        }
        for (code, (batches, message)) in other.refusals {
            self.refusals.entry(code).or_insert((0, message)).0 += batches;
        }
        if let Some(took) = other.fastest_response {
            self.note_response(took);
        }
    }
}

/// The records that a leader acknowledged, and those of them that exceeded the limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LateCounts {
    pub(crate) records: u64,
    pub(crate) late_records: u64,
    /// The number of different seconds of the load in which late records were due.
    pub(crate) late_seconds: u64,
    pub(crate) last_late_second: Option<u64>,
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
    /// Acknowledged records in partitions that other shares of the load read, so that no consumer here
    /// awaits them.
    pub(crate) records_for_other_readers: u64,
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
    fn merge(&mut self, other: Throttle) {
        self.responses += other.responses;
        self.longest_ms = self.longest_ms.max(other.longest_ms);
    }

    pub(crate) fn record(&mut self, throttle_time_ms: i32) {
        self.responses += u64::from(throttle_time_ms > 0);
        self.longest_ms = self.longest_ms.max(throttle_time_ms);
    }
}
