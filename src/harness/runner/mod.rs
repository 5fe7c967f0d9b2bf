//! Runs a workload's cells on a cluster and builds the result. Clusters are in
//! [`crate::harness::deployment`].
//!
//! A cell is one combination of the workload's factors, and a block is a group of cells that can
//! share a cluster. `run::run_block` shows the steps in order, and each step is a module:
//!
//! 1. `plan` checks that the workload can run, and turns its cells into specifications for the load
//!    generator.
//! 2. `deploy` prepares the hosts, and starts and stops each block's cluster.
//! 3. `load` warms the cluster up and runs the load generator for each cell.
//! 4. `inject` applies the workload's faults during the load.
//! 5. `observe` samples hosts, devices and brokers around the load.
//! 6. `audit` reads the replicas back and checks for lost records.
//! 7. `result` collects the measurements and builds the result.
//!
//! `sequence` plans and runs all parts of a command, each of which `managed` measures.
//! `session` takes the same steps one repeat at a time, for the commands in `crate::studies::shared`.
//! [`progress`] feeds the live view, and `watched` ends a run whose disk space others need.

mod audit;
mod deploy;
mod inject;
mod load;
mod managed;
mod observe;
mod plan;
pub mod progress;
pub mod reason;
mod result;
pub mod run;
mod sequence;
pub(crate) mod session;
pub(crate) mod watched;

pub use audit::replica_log;
pub(crate) use deploy::remote;
pub(crate) use observe::interference;
pub use observe::{links, partitions};
pub(crate) use plan::duration::ExpectedDuration;
pub(crate) use plan::open_files;
pub use plan::{cell, subject};
