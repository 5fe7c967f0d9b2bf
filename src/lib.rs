//! Measures what durability costs an acknowledged write: page cache, fsync and O_DIRECT under
//! Kafka's replication rules, with a real log, real followers and a real controller.
//!
//! # Run a workload
//!
//! A [`Runner`] starts a cluster from the `ackmark` executable, drives a [`Workload`] against it and
//! returns a [`RunResult`]. [`Runner::survey`] runs the built-in survey instead.
//!
//! ```no_run
//! let workload = ackmark::load_workload("default", &["rate=5k/s"])?;
//! let result = ackmark::Runner::new("ackmark", "/mnt/nvme").run(&workload)?;
//! assert!(result.is_valid() && result.violations().is_empty());
//! for cell in &result.cells {
//!     println!("{}: {:?} ns", cell.name, cell.latency.acknowledged.percentiles_ns.get("p99"));
//! }
//! ackmark::save_result(&result, "results")?;
//! # Ok::<(), ackmark::Error>(())
//! ```
//!
//! [`report::terminal::render`] and [`report::html::render`] format a result.
//!
//! # Compare two results
//!
//! ```no_run
//! let base = ackmark::load_result("base/result.json")?;
//! let new = ackmark::load_result("new/result.json")?;
//! let comparison = ackmark::compare_results(&base, &new, &[])?;
//! print!("{}", ackmark::compare::text::report(&comparison));
//! # Ok::<(), ackmark::Error>(())
//! ```
//!
//! # Step a state machine
//!
//! The replication rules do no I/O and read no clock. [`protocol::partition::Partition::step`] takes
//! one input and the time, and emits what the caller must do: append, respond or propose an ISR.
//!
//! # Examples
//!
//! `docs/examples` has a complete program for each of these. In a checkout:
//!
//! ```sh
//! cargo run --release --example run_workload -- ackmark /mnt/nvme results
//! cargo run --release --example compare_results -- BASE NEW
//! cargo run --example step_partition
//! ```
//!
//! The modules behind the `ackmark` command (storage, engines, brokers, load generator, simulator)
//! are private. `ARCHITECTURE.md` describes them.

mod analysis;
mod api;
#[doc(hidden)]
pub mod cli;
mod cluster;
mod config;
mod harness;
mod kafka;
mod load;
mod runtime;
mod studies;

pub use self::analysis::results::schema::RunResult;
pub use self::api::{
    Error, ErrorKind, Runner, SurveyResult, Workload, compare_results, load_result, load_workload,
    save_result,
};

/// The outcome of [`compare_results`].
pub mod compare {
    pub use crate::analysis::compare::report::{CellReport, Report, Side};
    pub use crate::analysis::compare::row::Row;

    /// The differences that can make two results incomparable.
    pub mod comparable {
        pub use crate::analysis::compare::comparable::{Kind, Obstacle};
    }

    /// Formats a comparison as `ackmark compare` does.
    pub mod text {
        pub use crate::analysis::compare::text::report;
    }

    /// Whether a metric got better or worse.
    pub mod verdict {
        pub use crate::analysis::compare::verdict::Verdict;
    }
}

/// Kafka's replication rules, as state machines that do no I/O and read no clock.
pub mod protocol {
    /// One replica of a partition. `docs/examples/step_partition.rs` shows how to step it.
    pub mod partition {
        pub use crate::kafka::protocol::partition::{
            BatchSpan, Fetch, FetchAnswer, Fetcher, FollowerFetch, Ignored, Input, IsrCommitted,
            IsrProposal, LogState, Output, Partition, PartitionMetadata, Peer, RequestId, Sequence,
            Settings,
        };
    }
}

/// Formats a result as `ackmark report` does.
pub mod report {
    /// The HTML report.
    pub mod html {
        pub use crate::analysis::report::html::{Source, render};
    }

    /// The terminal report.
    pub mod terminal {
        pub use crate::analysis::report::terminal::render;
    }
}

/// The parts of a [`RunResult`].
pub mod results {
    pub use crate::analysis::results::schema::{
        Cell, CellLatency, CellWarning, Counts, Factors, Latency, Rate, RecordedEnvironment,
        Repeat, Status, StatusReason, Tool, Warning,
    };
}

/// Reads the record batches of a partition's directory, without a broker.
pub mod storage {
    pub use crate::cluster::storage::{StorageError, StoredBatch, StoredBatches};
    pub use crate::kafka::record::{BatchError, BatchHeader};
}

/// Offsets, epochs, ids and the settings of the replication rules.
pub mod types {
    pub use crate::kafka::types::{
        Acks, BrokerEpoch, BrokerId, ErrorCode, FetchPipeline, HwmGate, IsrExpand, IsrWait,
        LeaderEpoch, MonotonicTime, Offset, PartitionEpoch, ProduceUnderMinIsr, ServeFollowers,
    };
}

/// The modules behind the `ackmark` command, for this project's tests, benchmarks and fuzz targets.
/// Anything here may change in any release.
#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod internals {
    pub use crate::analysis::{compare, history, report, results};
    pub use crate::cluster::{node, object_storage, shard, sim, storage};
    pub use crate::harness::{deployment, faults, machine, runner};
    pub use crate::kafka::{protocol, record, types, wire};
    pub use crate::load::{checker, client, driver};
    pub use crate::runtime::{engine, measure};

    pub mod config {
        pub use crate::config::*;
    }
}
