//! The load generator: runs one cell (a measurement with one combination of settings) against a
//! running cluster.
//!
//! Reading order: `spec` (the cell's parameters), `schedule` and `load` (send times and batching),
//! `payload` and `batcher` (record contents), `messages` and `metadata` (requests, over the links
//! of [`crate::load::client`]), `producer`, `fetcher`, `consumer` and `tracker` (the clients),
//! `outcome` and `recorder` (measurements), `progress`, `leaders` (leader changes), `cell` (the
//! engine application), `inspect` (log contents), `run` (the entry point). [`group`] has the
//! members of a consumer group.
//!
//! `partitioner` assigns records to partitions, and `role` assigns partitions to the threads that
//! `threads` starts. `merge` and `timeline` combine the threads' measurements. If the workload sets
//! `load.producers`, a thread runs a `fleet` of independent producers, and each of them fills its
//! batches in an `accumulator` instead of using the `load` module. `backpressure` keeps a load at
//! maximum throughput within the retention of its consumers.

mod accumulator;
mod address;
mod backpressure;
mod batcher;
mod cell;
mod consumer;
pub mod controls;
pub mod error;
mod fetched;
mod fetcher;
mod fleet;
pub mod group;
pub mod inspect;
mod known_marks;
mod labels;
mod leaders;
pub mod load;
mod log_starts;
pub(crate) mod mark;
mod merge;
mod messages;
mod metadata;
pub mod outcome;
mod partitioner;
pub mod payload;
mod producer;
pub mod producer_settings;
mod progress;
mod recorder;
mod role;
pub mod run;
pub mod schedule;
pub(crate) mod sink;
pub mod spec;
pub(crate) mod standing_topic;
pub(crate) mod subscriber;
pub(crate) mod tap;
mod threads;
mod timeline;
mod tracker;
mod trackers;

#[cfg(feature = "internals")]
pub use batcher::Batcher;
pub use progress::{Phase, Progress};

const CLIENT_ID: &str = crate::load::client::quotas::DRIVER_CLIENT_ID;

#[cfg(test)]
mod tests;
