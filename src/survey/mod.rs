//! `ackmark survey`: ordinary workloads sized to the host, run in turns within a time budget, and
//! summarised as answers to four questions, or as a verdict on one load.
//!
//! [`plan`] sizes the load, [`workloads`] writes it as TOML and [`schedule`] decides what runs next.
//! [`run`] measures and [`stored`] saves; only these two do I/O. [`questions`] turns results into a
//! [`summary`]: it takes the undisturbed [`slices`], makes an [`estimate`] of them or of their
//! [`pool`], and names the [`limit`] or judges the [`need`]. [`render`], [`page`] and [`compare`]
//! format summaries.

pub(crate) mod compare;
mod estimate;
mod limit;
pub(crate) mod need;
pub(crate) mod outage;
pub(crate) mod page;
pub(crate) mod plan;
mod pool;
pub(crate) mod questions;
pub(crate) mod render;
mod results;
pub(crate) mod run;
pub(crate) mod schedule;
mod slices;
pub(crate) mod stored;
pub(crate) mod summary;
#[cfg(test)]
mod tests;
pub(crate) mod workloads;

pub(crate) use self::results::latency_results;
