//! The clock, latency histograms, and the stages of a request.
//!
//! - `clock` is the only reader of CLOCK_MONOTONIC; `clocks` relates other hosts' clocks to it.
//! - `dues` holds a batch's intended send times, `histogram` the samples, and `stage` the parts of
//!   one sample. `stalls` finds periods of late records and names their causes.
//! - `isr` records ISR changes, `around` the latency during and outside them, `failover` the phases
//!   of a leader loss, [`group`] the pauses of a rebalance, and `traffic` the bytes between
//!   processes.
//! - `environment` holds what a result records about its machines.
//! - `exporter` serves metrics over HTTP, and `threads` starts threads.

pub mod around;
pub(crate) mod atomic_file;
pub(crate) mod authorship;
pub(crate) mod block_device;
pub(crate) mod catch_up;
pub(crate) mod chunked;
pub mod clock;
pub mod clocks;
pub(crate) mod delay;
pub mod dues;
pub mod environment;
pub(crate) mod evidence;
pub mod exporter;
pub mod failover;
pub mod group;
pub mod histogram;
pub mod isr;
pub(crate) mod machine;
pub(crate) mod mounts;
pub(crate) mod pages;
pub(crate) mod periods;
pub mod stage;
pub(crate) mod stalls;
pub(crate) mod storage;
pub(crate) mod storage_facts;
pub(crate) mod store_health;
pub mod threads;
pub mod traffic;
pub(crate) mod utc;
pub(crate) mod warning;
pub(crate) mod write_back;
