//! The long outage of `isr-cost`: followers stop for many seconds under Kafka's default timeouts and
//! released rules, while the user's load runs. The outage is measured once with the min-ISR gate and
//! once without it.
//!
//! [`plan`] writes the two workloads, and [`findings`] computes a [`stored::LongOutage`] from their
//! results. The other files present it.

pub(super) mod compare;
pub(crate) mod findings;
pub(super) mod picture;
pub(crate) mod plan;
pub(crate) mod stored;
pub(super) mod summary;
#[cfg(test)]
pub(super) mod tests;
