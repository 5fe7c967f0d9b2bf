//! Progress updates from a run. The `live` module displays them.
//!
//! An update costs one channel send, so a run never waits for a terminal or a metrics scraper.
//! Snapshots are sent a few times a second, and only if the run is watched, meaning that it has a
//! terminal view or a metrics endpoint.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crossbeam::atomic::AtomicCell;
use crossbeam::channel::Sender;

use crate::load::driver::spec::CellSpec;
use crate::load::driver::{Phase, Progress as CellProgress};
use crate::runtime::measure::histogram::{LatencyHistogram, PERCENTILES, Percentile};

use super::observe::partitions::{Partition, Watch};

/// The interval between two [`Snapshot`]s.
pub const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(333);
/// The number of queued updates above which snapshots are dropped, as happens if the terminal is
/// blocked.
const QUEUED_MAX: usize = 64;

const P50: &Percentile = &PERCENTILES[0];
const P99: &Percentile = &PERCENTILES[3];

/// A progress update.
#[derive(Clone, Debug, PartialEq)]
pub enum Update {
    /// A status message between cells.
    Note(String),
    /// A cell begins.
    CellBegins(CellId),
    /// A snapshot of the running cell. Sent only if the run has a terminal view or a metrics
    /// endpoint.
    CellGoesOn(Snapshot),
    /// A repeat of a cell has ended.
    CellIsOver {
        /// The cell that ended.
        cell: CellId,
        /// The median acknowledgement latency, or `None` with too few samples.
        p50: Option<Duration>,
    },
    /// The state of the running cell's partitions. Sent only if the run has a terminal view or a
    /// metrics endpoint.
    Partitions(Vec<Partition>),
    /// A description of the consumer group's state. Sent only if the run has a terminal view or a
    /// metrics endpoint.
    Group(String),
    /// A fault that was injected or detected.
    Event(String),
    /// The run is over.
    Finished,
}

/// One repeat of one cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CellId {
    /// The position among all repeats of all cells, starting at 1.
    pub step: usize,
    /// The cell's name in its workload.
    pub name: String,
    /// The repeat, starting at 0.
    pub repeat: usize,
}

/// The state of a running cell at one instant. The counts and percentiles cover its measured period
/// so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// When the snapshot was taken.
    pub at: Instant,
    /// The cell's current phase.
    pub phase: Phase,
    /// The time since the load began.
    pub elapsed: Duration,
    /// The planned length of the warm-up and the measured period together.
    pub load_length: Duration,
    /// The number of records sent.
    pub records_sent: u64,
    /// The number of records acknowledged.
    pub records_acknowledged: u64,
    /// The number of records that failed permanently.
    pub records_failed: u64,
    /// The number of Produce requests that await a response.
    pub in_flight_batches: usize,
    /// The median acknowledgement latency in nanoseconds, or `None` with too few samples.
    pub p50_ns: Option<u64>,
    /// The p99 acknowledgement latency in nanoseconds, or `None` with too few samples.
    pub p99_ns: Option<u64>,
}

/// Sends a run's progress updates.
#[derive(Debug)]
pub struct Progress {
    updates: Sender<Update>,
    is_watched: bool,
    step: usize,
    snapshot_due: AtomicCell<Instant>,
    partitions: Option<Watch>,
}

impl Progress {
    /// Creates a handle that sends to `updates`. Snapshots and partition states are sent only if
    /// `is_watched` is set.
    pub fn new(updates: Sender<Update>, is_watched: bool) -> Progress {
        let snapshot_due = AtomicCell::new(Instant::now());
        Progress { updates, is_watched, step: 0, snapshot_due, partitions: None }
    }

    /// Sends a status message between cells.
    pub fn note(&self, text: &str) {
        self.publish(Update::Note(text.to_owned()));
    }

    /// Reports an injected or detected fault.
    pub fn event(&self, text: &str) {
        self.publish(Update::Event(text.to_owned()));
    }

    /// Reports the consumer group's state. The closure is called only if the run has a terminal
    /// view or a metrics endpoint.
    pub fn group(&self, describe: impl FnOnce() -> Option<String>) {
        if self.is_watched
            && let Some(text) = describe()
        {
            self.publish(Update::Group(text));
        }
    }

    /// Reports the start of a repeat of the cell `name`.
    pub fn cell_begins(&mut self, name: &str, repeat: usize) {
        self.step += 1;
        self.publish(Update::CellBegins(self.cell(name, repeat)));
    }

    /// Starts polling and reporting the partitions of the cell's topic until the cell ends. Does
    /// nothing unless the run has a terminal view or a metrics endpoint.
    pub fn watch_partitions(&mut self, bootstrap: SocketAddr, cell: &CellSpec) {
        if self.is_watched {
            self.partitions = Watch::start(bootstrap, cell, self.updates.clone());
        }
    }

    /// Sends a snapshot if one is due. The load's thread calls this ten times a second.
    pub fn cell_goes_on(&self, now: CellProgress) {
        let at = Instant::now();
        if !self.is_watched || at < self.snapshot_due.load() || self.updates.len() > QUEUED_MAX {
            return;
        }
        self.snapshot_due.store(at + SNAPSHOT_INTERVAL);
        let percentile_ns = |which| LatencyHistogram::percentile_ns(now.acknowledged, which);
        self.publish(Update::CellGoesOn(Snapshot {
            at,
            phase: now.phase,
            elapsed: now.elapsed,
            load_length: now.load_length,
            records_sent: now.records_sent,
            records_acknowledged: now.records_acknowledged,
            records_failed: now.records_failed,
            in_flight_batches: now.in_flight_batches,
            p50_ns: percentile_ns(P50),
            p99_ns: percentile_ns(P99),
        }));
    }

    /// Reports the end of a repeat. `p50` is `None` with too few samples.
    pub fn cell_is_over(&mut self, name: &str, repeat: usize, p50: Option<Duration>) {
        self.partitions = None;
        self.publish(Update::CellIsOver { cell: self.cell(name, repeat), p50 });
    }

    fn cell(&self, name: &str, repeat: usize) -> CellId {
        CellId { step: self.step, name: name.to_owned(), repeat }
    }

    fn publish(&self, update: Update) {
        // The run continues even if the receiver is gone.
        let _ = self.updates.send(update);
    }
}
