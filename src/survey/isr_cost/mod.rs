//! `ackmark isr-cost`: what the min-ISR gate and the wait for the controller add to latency.
//!
//! [`plan`] writes the workloads, and [`super::run::isr_cost`] measures them. [`findings`] turns the
//! results into the [`stored::Record`], from which [`summary`], [`page`] and [`compare`] are made.

pub(crate) mod compare;
pub(super) mod findings;
mod headline;
pub(crate) mod page;
pub(crate) mod plan;
pub(crate) mod stored;
pub(crate) mod summary;
#[cfg(test)]
mod tests;
