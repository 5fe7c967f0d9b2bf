//! Checks that a workload can run, and turns its cells into specifications for the load generator.

pub mod cell;
pub(super) mod differences;
pub(super) mod duration;
pub(super) mod engines;
pub(crate) mod open_files;
pub(super) mod space;
pub mod subject;
