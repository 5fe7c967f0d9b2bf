//! Fault plans, and the tools that inject faults from outside a process.
//!
//! [`plan`] is deterministic for a workload and seed. [`relay`] cuts and slows network links,
//! [`loop_disk`] drops a page cache, and [`torture`] generates workloads with random faults.
//! `runner` executes the plan.

pub mod loop_disk;
pub mod plan;
pub mod relay;
pub mod torture;
