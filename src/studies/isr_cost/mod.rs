//! Implements `ackmark isr-cost`, which measures the latency that two replication rules add: the
//! min-ISR gate, and the leader's wait for the controller to commit an ISR change.
//!
//! The *short measurement* repeats outages of milliseconds under a light load and several
//! controllers, which resolves costs of a millisecond. The [`long_outage`] has Kafka's timeouts and
//! the user's load. [`plan`] builds the workloads of both. [`run`] runs them and makes the
//! [`stored::Record`], whose [`findings`] give the headline. [`summary`], [`page`] (the HTML report)
//! and [`compare`] present the record.

pub(crate) mod cautions;
pub(crate) mod compare;
mod findings;
mod headline;
pub(crate) mod long_outage;
pub(crate) mod page;
pub(crate) mod plan;
pub(crate) mod run;
mod short_findings;
mod short_summary;
pub(crate) mod stored;
pub(crate) mod summary;
#[cfg(test)]
mod tests;
