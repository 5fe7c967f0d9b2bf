//! Implements `ackmark isr-cost`, which measures the latency that two replication rules add: the
//! min-ISR gate, and the leader's wait for the controller to commit an ISR change.
//!
//! The *short measurement* repeats outages of milliseconds under a light load, which resolves costs
//! of a millisecond. [`plan`] writes its workloads, and [`findings`] evaluates them. The
//! [`long_outage`] has Kafka's timeouts and the user's load. [`run`] runs both, and
//! builds the [`stored::Record`], from which [`summary`], [`page`] (the HTML report) and [`compare`]
//! are made.

pub(crate) mod cautions;
pub(crate) mod compare;
pub(crate) mod findings;
mod headline;
pub(crate) mod long_outage;
pub(crate) mod outage;
pub(crate) mod page;
pub(crate) mod plan;
pub(crate) mod run;
mod short_summary;
pub(crate) mod stored;
pub(crate) mod summary;
#[cfg(test)]
mod tests;
