//! The long outage of `isr-cost`: brokers fail for many seconds under Kafka's default timeouts and
//! released rules, while the user's load runs. Each [`incident`] is measured with the min-ISR gate
//! and, if the ISR fell below min ISR, once more without it.
//!
//! [`plan`] writes an incident's workloads, and [`findings`] computes a [`stored::LongOutage`] from
//! their results. [`socket_buffer`] has the limit on copying over a distance, and [`load`] the loads
//! that may replace the default one. The other files present the findings.

pub(super) mod compare;
pub(crate) mod findings;
pub(crate) mod incident;
pub(crate) mod load;
pub(super) mod picture;
pub(crate) mod plan;
pub(crate) mod socket_buffer;
pub(crate) mod stored;
pub(super) mod summary;
#[cfg(test)]
pub(super) mod tests;
