//! The progress reports of a running cell.

use std::time::Duration;

use crate::runtime::measure::histogram::LatencyHistogram;

/// The phase of a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Creating the topic and waiting for its leaders.
    Describing,
    /// Connecting to the leaders.
    Connecting,
    /// Load without measurement.
    WarmUp,
    /// Load with measurement.
    Measuring,
    /// Waiting for outstanding responses, without new load.
    Draining,
    /// The cell has ended.
    Finished,
}

/// A running cell's state, reported ten times a second.
#[derive(Clone, Copy, Debug)]
pub struct Progress<'a> {
    /// The current phase.
    pub phase: Phase,
    /// The time since the load began.
    pub elapsed: Duration,
    /// Warm-up and measured part together.
    pub load_length: Duration,
    /// Measured records sent.
    pub records_sent: u64,
    /// Measured records acknowledged.
    pub records_acknowledged: u64,
    /// Measured records that failed permanently.
    pub records_failed: u64,
    /// Batches that await a response.
    pub in_flight_batches: usize,
    /// The acknowledgement latency so far. Reading a percentile costs the load's thread about 10
    /// us.
    pub acknowledged: &'a LatencyHistogram,
}
