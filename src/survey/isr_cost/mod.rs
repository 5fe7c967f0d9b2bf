//! Implements `ackmark isr-cost`, which measures the latency that two replication rules add: the
//! min-ISR gate, and the leader's wait for the controller to commit an ISR change.
//!
//! [`plan`] writes the workloads, and [`super::run::isr_cost`] runs them. [`findings`] turns the
//! results into the [`stored::Record`], from which [`summary`], [`page`] (the HTML report) and
//! [`compare`] are made.

pub(crate) mod compare;
pub(super) mod findings;
mod headline;
pub(crate) mod page;
pub(crate) mod plan;
pub(crate) mod stored;
pub(crate) mod summary;
#[cfg(test)]
mod tests;
