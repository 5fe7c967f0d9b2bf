//! Runs a workload's cells on a cluster and builds the result. Clusters are in [`crate::system`].
//!
//! - [`subject`] selects the cluster and checks that the workload can run on it. [`run`] runs the
//!   workload, `block` one cluster and its cells, and [`cell`] one cell. [`floors`] measures lower
//!   bounds.
//! - `faulted`, `injector` and `roles` inject faults, and `leader_watch` times failovers. `audit`
//!   and [`replica_log`] check for lost records.
//! - `group_run` and `member_hosts` run a consumer group; `idle` adds idle partitions; `objects`
//!   cleans up the object store.
//! - `traffic`, [`links`] and `cpu_use` measure cross-zone bytes, round trips and CPU. [`progress`]
//!   and [`partitions`] feed the live view.
//! - [`bench_floor`] and [`bench_controller`] benchmark the log writer and the controller alone.

mod audit;
pub mod bench_controller;
pub(crate) mod bench_driver;
pub mod bench_floor;
pub(crate) mod bench_journal;
mod block;
mod book;
pub mod cell;
mod cpu_use;
mod deployment;
mod deprecated;
mod devices;
mod evidence;
mod faulted;
pub mod floors;
mod group_run;
mod identity;
mod idle;
mod injector;
pub(crate) mod interference;
mod isr_events;
mod leader_watch;
mod level;
pub mod links;
pub mod member_hosts;
mod objects;
mod operator;
pub mod partitions;
pub mod progress;
pub mod reason;
mod rebuilds;
pub(crate) mod remote;
pub mod replica_log;
mod roles;
pub mod run;
mod saturation;
pub(crate) mod session;
mod space;
mod steady;
pub mod subject;
mod subscribers;
mod traffic;

#[doc(hidden)]
pub use deprecated::crew;
#[allow(deprecated, reason = "keeps released paths")]
pub use deprecated::{child, cluster, drive, local_cluster};
