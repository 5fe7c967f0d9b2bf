//! The load driver: runs one measured cell against a running cluster.
//!
//! Reading order: `spec` (what a cell does), `schedule` and `load` (when records are due and
//! batches close), `payload` and `batcher` (what is in them), `messages` and `metadata` (how
//! brokers are talked to, over the links of [`crate::client`]), `producer`, `fetcher` and
//! `consumer` with its `tracker` (who talks to them), `outcome` and `recorder` (what is measured),
//! `progress` (what is told meanwhile), `leaders` (when a partition changed hands), `cell` (all of
//! it as one program for an engine), `inspect` (what is found in a log), `run` (the door). [`group`]
//! has the members of a consumer group.
//!
//! `partitioner` assigns records to partitions and `role` partitions to `threads`; `merge` and
//! `timeline` combine what these measure.

mod address;
mod batcher;
mod cell;
mod consumer;
pub mod error;
mod fetched;
mod fetcher;
pub mod group;
pub mod inspect;
mod leaders;
pub mod load;
mod log_starts;
mod merge;
mod messages;
mod metadata;
pub(crate) mod options;
pub mod outcome;
mod partitioner;
pub mod payload;
mod producer;
mod progress;
mod recorder;
mod role;
pub mod run;
pub mod schedule;
pub(crate) mod sink;
pub mod spec;
pub(crate) mod subscriber;
pub(crate) mod tap;
mod threads;
mod timeline;
mod tracker;
mod trackers;

pub use batcher::Batcher;
pub use producer::PUMP_BATCHES_MAX;
pub use progress::{Phase, Progress};
pub use recorder::BatchFacts;

/// What the driver calls itself in requests.
const CLIENT_ID: &str = "ackmark-driver";

#[cfg(test)]
mod tests;
