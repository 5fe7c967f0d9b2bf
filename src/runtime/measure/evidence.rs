//! What the load generator observed about its own load during one repeat, besides latencies and
//! record counts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use crate::kafka::types::{BrokerId, MonotonicTime};

/// The load generator's observations in one repeat. Counts cover only the measured period, unless a
/// field says otherwise.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadEvidence {
    pub(crate) producer: ProducerEvidence,
    pub(crate) consumer: ConsumerEvidence,
    pub(crate) threads: ThreadEvidence,
    pub(crate) waits: WaitEvidence,
    /// What the harness observed beside the load, if it followed a long outage.
    pub(crate) long_outage: Option<LongOutageEvidence>,
}

impl LoadEvidence {
    /// Adds what another thread saw.
    pub(crate) fn merge(&mut self, other: LoadEvidence) {
        let LoadEvidence { producer, consumer, threads, waits, long_outage: _ } = other;
        self.waits.consumed.extend(waits.consumed);
        self.waits.unread.extend(waits.unread);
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

/// The outcome of each batch in a cell (one benchmarked configuration) with injected faults. Times
/// are nanoseconds of the monotonic clock, and each range begins when the batch's oldest record was
/// due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WaitEvidence {
    pub(crate) consumed: Vec<Range<u64>>,
    /// The waits of the batches that the consumer still lacked when the cell ended.
    pub(crate) unread: Vec<Range<u64>>,
    /// For each batch that was given up, the time until its last attempt failed, or until the wait
    /// for outstanding responses after the load (the drain) ended.
    pub(crate) given_up: Vec<Range<u64>>,
    /// For each batch whose first attempt got an error response, the time of that response and the
    /// batch's number of records.
    pub(crate) refused: Vec<(u64, u64)>,
}

/// The observations of the leader and of the light `acks=all` clients during a long outage. Times
/// are as in [`WaitEvidence`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LongOutageEvidence {
    /// The first time at which the faulty brokers were followers in no ISR.
    pub(crate) shrunk_ns: Option<u64>,
    /// The size of the smallest ISR from the start of the outage on.
    pub(crate) smallest_isr: Option<usize>,
    /// The last time at which an ISR lacked a replica.
    pub(crate) incomplete_ns: Option<u64>,
    /// Whether the ISRs were full and the readers on time when the load ended.
    pub(crate) has_recovered: bool,
    /// The light producer's writes to the loaded partitions, and their reads.
    pub(crate) writes: Vec<Range<u64>>,
    pub(crate) reads: Vec<Range<u64>>,
    /// The same producer's writes to a topic with min ISR 1.
    pub(crate) other_writes: Vec<Range<u64>>,
    /// A second producer's writes to a topic with min ISR 1.
    pub(crate) separate_writes: Vec<Range<u64>>,
}

/// The number and CPU use of the load generator's threads.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ThreadEvidence {
    pub(crate) producers: usize,
    /// The number of threads that only consumed.
    pub(crate) consumers: usize,
    /// The number of CPUs that the load generator's producer and consumer threads together kept
    /// busy.
    pub(crate) cpus: f64,
    /// The utilisation of the busiest thread, or of the CPUs that all threads share if that is
    /// higher, from 0 to 1.
    pub(crate) busy: Option<f64>,
    /// The highest fraction of the time that any thread was running or waiting for a CPU.
    pub(crate) runnable: Option<f64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerEvidence {
    /// The number of sockets that were established. A socket that reconnected counts only once.
    pub(crate) sockets: usize,
    /// The number of connections that carried a request, for each pair of a producer and a broker
    /// that it sent to.
    pub(crate) used_per_leader: Vec<usize>,
    pub(crate) requests: u64,
    /// The number of requests after which an in-flight limit or a full socket held back the next
    /// request.
    pub(crate) window_full: u64,
    /// Whether a batch had to wait until the consumers had caught up. It is `None` unless retention
    /// limits how far they may lag.
    pub(crate) was_held_back: Option<bool>,
    pub(crate) in_flight_batches_max: usize,
    /// Established connections that a broker closed, warm-up included. Under `acks=0` that is how a
    /// broker reports an error.
    pub(crate) disconnects: u64,
    /// Whether the topic's metadata lists the user's authorized operations without Write among
    /// them.
    pub(crate) lacks_write_permission: bool,
    /// The produce responses that a quota throttled, including those during the warm-up and the
    /// final wait for outstanding responses.
    pub(crate) throttle: Throttle,
    /// The records and late records of each leader. Empty unless the load has a latency limit.
    pub(crate) by_leader: BTreeMap<BrokerId, LateCounts>,
    /// For each error code, the number of batches refused with it and the first error message.
    pub(crate) refusals: BTreeMap<i16, (u64, Option<String>)>,
    /// When a batch was first given up after an error response, and that response's error code.
    pub(crate) first_loss: Option<(MonotonicTime, i16)>,
    /// The shortest time from a send to its acknowledgement, including the warm-up and the final
    /// wait for outstanding responses.
    pub(crate) fastest_response: Option<Duration>,
    pub(crate) reuse: Reuse,
}

/// How many batches were sent, and how many of them reused the already compressed records of an
/// earlier batch, including the warm-up. Both are zero unless the load reuses compressed records.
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
        self.was_held_back = self.was_held_back.max(other.was_held_back);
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

/// The number of records that one leader acknowledged, and how many of them exceeded the latency
/// limit.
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
    /// Whether the load includes a consumer that reads the records back to measure their latency.
    pub(crate) is_present: bool,
    /// The rate at which the high watermarks advanced, in records per second, or `None` if no fetch
    /// response carried one.
    pub(crate) committed_per_s: Option<f64>,
    /// Sum of the high watermarks at the end, warm-up included.
    pub(crate) committed_records: u64,
    /// Records of all fetched batches, readable or not, warm-up included.
    pub(crate) fetched_records: u64,
    /// The acknowledged records in partitions that other load generators (`--share`) read, so that
    /// no consumer of this one waits for them.
    pub(crate) records_for_other_readers: u64,
    /// Whether the consumer fetched a record that it recognised as sent by the current benchmark
    /// cell (one combination of workload settings), rather than by an earlier one or another
    /// client.
    pub(crate) has_own_records: bool,
    /// The size in bytes of the value of the first record that was read back.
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
