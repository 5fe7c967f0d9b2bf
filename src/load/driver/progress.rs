//! The progress reports of a running cell (one run of the load).

use std::time::Duration;

use crate::runtime::measure::histogram::LatencyHistogram;

/// The phase of a cell (one run of the load), from the creation of its topic to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The cell creates the topic and waits for its leaders.
    Describing,
    /// The clients connect to the leaders.
    Connecting,
    /// The load runs, but is not yet measured.
    WarmUp,
    /// The load runs and is measured.
    Measuring,
    /// The load has ended, and the cell waits for outstanding responses.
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
    /// The length of the warm-up and the measured period together.
    pub load_length: Duration,
    /// The number of measured records sent so far.
    pub records_sent: u64,
    /// The number of measured records acknowledged so far.
    pub records_acknowledged: u64,
    /// The number of measured records that failed permanently.
    pub records_failed: u64,
    /// The number of batches that await a response.
    pub in_flight_batches: usize,
    /// The acknowledgement latency so far. Reading a percentile from it takes about 10 us on the
    /// load's own thread.
    pub acknowledged: &'a LatencyHistogram,
}
