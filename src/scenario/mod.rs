//! An experiment on a system under test: drive the cells, hand back a result.
//!
//! Reading order: [`subject`] (which system, and whether the workload can run on it), [`run`] (the
//! whole workload), `block` (a system, at its `deployment`, and its cells), [`cell`] (a planned cell →
//! what the driver is told → what results keep), [`floors`] (the least this machine allows,
//! measured in the run), `faulted`, `injector` and `roles` (what goes wrong meanwhile),
//! `leader_watch` (what followed a lost leader), `idle` (partitions beside those under load),
//! `group_run` (the consumer group and its events) with its `member_hosts`, `audit` (whether anything
//! was lost) by [`replica_log`], `traffic` (what crossed zones), [`links`] (how far other hosts
//! are), `cpu_use` (how busy processes were), `objects` (those at a service, and their end),
//! [`progress`] (what is told meanwhile) with [`partitions`] (as the cluster tells them, through
//! [`crate::client`]). Systems themselves are [`crate::system`]'s. [`bench_floor`] stands apart:
//! the log writer against fio, without a cluster; so does [`bench_controller`]: controllers without
//! brokers.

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
