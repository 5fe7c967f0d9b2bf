//! The benchmark, which puts a load on a cluster and observes both.
//!
//! [`runner`] takes a workload through its steps. [`machine`] probes the host and its drive,
//! [`deployment`] starts the cluster, [`faults`] disturbs it and [`live`] shows the progress.
//! [`components`] has the benchmarks of single parts. Begin with [`runner`].

pub(crate) mod components;
pub mod deployment;
pub mod faults;
pub mod live;
pub mod machine;
pub mod runner;
