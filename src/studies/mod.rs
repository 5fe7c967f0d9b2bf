//! The commands that plan their own workloads, run them within a budget and give an answer.
//!
//! [`survey`] measures this machine's disks, [`verdict`] judges one load on them, [`drive`] puts a
//! load on a running cluster, and [`isr_cost`] measures what two replication rules cost. [`shared`]
//! has what they have in common.
//!
//! The comment on a threshold says whether it is derived, cited from a source, fitted to
//! measurements, or a convention that no data chose. After changing a fitted one, rerun `make
//! calibrate`, and also `make survey-agreement` if it estimates a time.

pub(crate) mod drive;
pub(crate) mod isr_cost;
pub(crate) mod shared;
pub(crate) mod survey;
#[cfg(test)]
mod tests;
pub(crate) mod verdict;
