//! Samples the counters of the host, its disks and the nodes during a run.

pub mod contamination;
pub(crate) mod cpu_ticks;
pub(crate) mod demand;
pub(crate) mod dirty;
mod drives;
mod files;
pub(crate) mod interference;
pub(crate) mod monitor;
pub mod oom;
pub mod process;
pub(crate) mod send_queues;
pub(crate) mod stall_sampler;
pub(crate) mod write_limit;
