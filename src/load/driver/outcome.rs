//! Defines the latencies and the counts that one cell (a run of the load with one combination of
//! settings) measures.
//!
//! Every record is one latency sample, measured from its own intended send time. For statistics,
//! the records of one batch count as a single independent event.

use std::time::Duration;

use crate::kafka::types::{ErrorCode, MonotonicTime};
use crate::load::checker::history::History;
use crate::runtime::measure::around::Spans;
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::failover::Marks;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::stage::StageHistograms;

/// The latencies up to one end point, such as the acknowledgement, measured both from the intended
/// and from the actual send time.
#[derive(Clone, Debug, Default)]
pub struct EndPoint {
    /// The time from the intended send to the end point. Reports call this the latency.
    pub response: LatencyHistogram,
    /// The time from the first actual send to the end point. The difference from `response` is the
    /// delay inside the load generator.
    pub service: LatencyHistogram,
}

impl EndPoint {
    /// Records a batch that reached the end point at `at`.
    pub(super) fn record(&mut self, dues: &Dues, sent: MonotonicTime, at: MonotonicTime) {
        self.response.record_batch(dues.iter(), at);
        self.service.record_batch(std::iter::once((sent, u64::from(dues.records()))), at);
    }
}

/// Why an attempt to produce a batch failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The broker returned this error code.
    Broker(ErrorCode),
    /// The connection closed before the response. The batch may be in the log.
    Disconnected,
    /// The request timed out. The batch may be in the log.
    TimedOut,
    /// The response could not be decoded.
    Malformed,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Failure::Broker(code) => code.fmt(f),
            Failure::Disconnected => f.write_str("DISCONNECTED"),
            Failure::TimedOut => f.write_str("NO_ANSWER"),
            Failure::Malformed => f.write_str("MALFORMED_ANSWER"),
        }
    }
}

/// Failed attempts of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailureCount {
    /// The kind of failure.
    pub failure: Failure,
    /// The number of failed attempts.
    pub batches: u64,
    /// The number of records in those attempts.
    pub records: u64,
}

/// The counts of the records of the measured period, by what became of them.
///
/// Invariant at the end: `records_due = records_sent + records_unsent`, and unless `acks=0`
/// `records_sent = records_acknowledged + records_failed + records_unanswered`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Records whose intended send time lies in the measured period. A closed-loop or
    /// maximum-throughput load has no schedule, so there this equals `records_sent`.
    pub records_due: u64,
    /// Records sent at least once.
    pub records_sent: u64,
    /// Batches sent at least once.
    pub batches_sent: u64,
    /// The encoded size of the sent batches, in bytes.
    pub batch_bytes_sent: u64,
    /// Records acknowledged.
    pub records_acknowledged: u64,
    /// Batches acknowledged.
    pub batches_acknowledged: u64,
    /// The total size of the acknowledged records' values, in bytes.
    pub value_bytes_acknowledged: u64,
    /// Records that failed and were not retried.
    pub records_failed: u64,
    /// Records still in flight or awaiting a retry when the wait for responses after the load (the
    /// drain) ended. Their final latency is unknown.
    pub records_unanswered: u64,
    /// Records that were due but still unsent when the cell ended, because the cluster could not
    /// keep up.
    pub records_unsent: u64,
    /// Batches sent again after a failure.
    pub batches_resent: u64,
    /// Records that the consumer received.
    pub records_consumed: u64,
}

/// The acknowledgements that arrived during one second of a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    /// The second's index, counted from the start of the measured period. The count continues
    /// through the wait for responses after the load.
    pub second: u64,
    /// Batches acknowledged.
    pub batches: u64,
    /// Records acknowledged.
    pub records: u64,
    /// The median latency in nanoseconds, or `None` if there are too few samples.
    pub p50_ns: Option<u64>,
    /// The p99 latency in nanoseconds, or `None` if there are too few samples.
    pub p99_ns: Option<u64>,
    /// The highest latency, in nanoseconds.
    pub max_ns: Option<u64>,
}

/// The latencies, rates and counts that one cell (a run of the load with one combination of
/// settings) measured.
#[derive(Clone, Debug)]
pub struct CellOutcome {
    /// The requested rate in records per second, or `None` if the load mode has no fixed rate.
    pub asked_records_per_s: Option<f64>,
    /// The number of records per second that were acknowledged during the measured period. Under
    /// `acks=0`, delivered records count instead.
    pub achieved_records_per_s: f64,
    /// The latency until the load generator read the acknowledgement. It is empty under `acks=0`.
    pub acknowledged_latency: EndPoint,
    /// The latency until the high watermark passed the batch, according to the leader's timestamp.
    /// Without a usable timestamp, the time at which the consumer received the batch is used
    /// instead.
    pub committed_latency: EndPoint,
    /// Whether any batch's commit time was replaced by the time at which the consumer received it.
    pub is_commit_a_consumers: bool,
    /// The latency until the load generator read the fetch response that held the batch. It is
    /// empty if the cell has no consumer.
    pub consumed_latency: EndPoint,
    /// The delay from the intended send time to the first actual send, not counting the time for
    /// which the batch lingered.
    pub schedule_lag: LatencyHistogram,
    /// The acknowledgement latency, broken down by the stages of a produce request that the
    /// leader's timestamps delimit.
    pub stages: StageHistograms,
    /// The failed attempts of measured batches, by kind of failure.
    pub failures: Vec<FailureCount>,
    /// The time from the intended send to the failure, for the attempts in `failures`.
    pub failed_latency: LatencyHistogram,
    /// What became of the measured records.
    pub counts: Counts,
    /// The number of failed attempts of warm-up batches.
    pub warmup_failures: u64,
    /// The number of errors in fetch responses, in any phase.
    pub fetch_errors: u64,
    /// The acknowledgements of each second.
    pub intervals: Vec<Interval>,
    /// The start of the measured period.
    pub measured_from: MonotonicTime,
    /// The time from the start of the measured period to the end of the wait for responses after
    /// the load.
    pub wall: Duration,
    /// Whether the cell was stopped early.
    pub interrupted: bool,
    /// The records sent, acknowledged and consumed, including the warm-up. They are kept only if
    /// the cell's specification sets `keep_history`.
    pub history: Option<History>,
    /// The times at which each measured batch was due, acknowledged and committed. They are kept
    /// only if the cell's specification sets `keep_history`.
    pub spans: Spans,
    /// The times at which the clients noticed leader changes of the topic's first partition. They
    /// are kept only if the cell's specification sets `keep_history`.
    pub leaders: Marks,
}

impl CellOutcome {
    pub(super) fn count_failures(&mut self, more: FailureCount) {
        match self.failures.iter_mut().find(|count| count.failure == more.failure) {
            Some(count) => {
                count.batches += more.batches;
                count.records += more.records;
            }
            None => self.failures.push(more),
        }
    }
}
