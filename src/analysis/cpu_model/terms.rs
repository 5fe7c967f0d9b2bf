//! The terms of the CPU cost model. The cost of each is fitted to the measured cells.

use super::load::Demand;

/// A cause of CPU time.
pub struct Term {
    /// The term's name, which says what its cost is counted per.
    pub name: &'static str,
    /// Returns the units per second, given the demand and the fraction of requests (0 to 1) that
    /// find their event loop idle.
    pub count: fn(&Demand, f64) -> f64,
    /// The workload key that must vary for this cost to be fitted.
    pub key: &'static str,
}

/// All terms of the model. A term that is collinear with earlier ones gets no cost of its own.
///
/// A request that finds a thread asleep also pays for the wake-up. Fewer requests do at higher
/// rates, which lowers the cost per record.
pub const TERMS: [Term; 8] = [
    Term { name: "baseline per second", count: |_, _| 1.0, key: "matrix.rate" },
    Term {
        name: "per produce request, with replication",
        count: |demand, _| demand.batches,
        key: "matrix.rate",
    },
    Term {
        name: "per wake-up",
        count: |demand, asleep| demand.batches * asleep,
        key: "matrix.rate",
    },
    Term {
        name: "per active partition per second",
        count: |demand, _| demand.partitions,
        key: "matrix.partitions",
    },
    Term {
        name: "per KiB of values",
        count: |demand, _| demand.bytes / 1024.0,
        key: "matrix.record_bytes",
    },
    Term { name: "per record", count: |demand, _| demand.records, key: "load.linger" },
    Term {
        name: "per idle partition per second",
        count: |demand, _| demand.idle_partitions,
        key: "matrix.idle_partitions",
    },
    Term {
        name: "per connection per second",
        count: |demand, _| demand.connections,
        key: "matrix.connections",
    },
];
