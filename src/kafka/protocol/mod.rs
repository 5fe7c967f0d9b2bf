//! The replication, controller and group rules, as sans-IO state machines.
//!
//! Inputs and the time are arguments, and outputs are values. Nothing here does I/O, reads a clock,
//! draws random numbers, logs or locks. Start with [`partition::Partition`].

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod broker;
pub(crate) mod compaction;
#[cfg(test)]
mod conformance;
pub mod controller;
pub mod fetch_session;
pub mod group;
pub mod metadata;
pub mod partition;
pub mod remote_wal;
pub(crate) mod retention;
