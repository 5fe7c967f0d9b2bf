//! The one clock, latency histograms, and the named gaps between a request's instants.
//!
//! Reading order: `clock` (the only reader of CLOCK_MONOTONIC), `clocks` (other hosts'), `dues`
//! (when the records of a batch were due), `histogram` (what is kept of many samples), `stage`
//! (what one sample is made of), `isr` (what became of a partition's ISR), `around` (latencies in
//! and outside of its stalls), `failover` (what the loss of a leader is made of), [`group`] (what a
//! rebalance does to readers); `exporter`, which lets others read figures over HTTP; `threads`,
//! which is how the product starts its own; and `traffic` (bytes between processes).

pub mod around;
pub(crate) mod atomic_file;
pub(crate) mod catch_up;
pub(crate) mod chunked;
pub mod clock;
pub mod clocks;
pub mod dues;
pub(crate) mod evidence;
pub mod exporter;
pub mod failover;
pub mod group;
pub mod histogram;
pub mod isr;
pub(crate) mod machine;
pub(crate) mod pages;
pub(crate) mod periods;
pub mod stage;
pub(crate) mod storage;
pub(crate) mod store_health;
pub mod threads;
pub mod traffic;
pub(crate) mod utc;
