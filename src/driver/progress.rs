//! What a cell tells of itself while it runs.

use std::time::Duration;

use crate::measure::histogram::LatencyHistogram;

/// Where a cell is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The topic is created and its leaders waited for.
    Describing,
    /// The leaders are connected to.
    Connecting,
    /// Load without measurement.
    WarmUp,
    /// Load with measurement.
    Measuring,
    /// No new load; answers are waited for.
    Draining,
    /// Over.
    Finished,
}

/// What a cell tells of itself while it runs, every tenth of a second.
#[derive(Clone, Copy, Debug)]
pub struct Progress<'a> {
    /// Where it is.
    pub phase: Phase,
    /// Since the load began.
    pub elapsed: Duration,
    /// Warm-up and measured part together.
    pub load_length: Duration,
    /// Measured records sent.
    pub records_sent: u64,
    /// Measured records acknowledged.
    pub records_acknowledged: u64,
    /// Measured records given up.
    pub records_failed: u64,
    /// Produce requests without an answer.
    pub in_flight_batches: usize,
    /// Intended send to acknowledgement, of the measured part so far. A look into it takes some ten
    /// microseconds of the load's own thread.
    pub acknowledged: &'a LatencyHistogram,
}
