//! `ackmark survey`: ordinary workloads sized to the host, run in turns within a time budget, and
//! summarised as answers to four questions, or as a verdict on one load.
//!
//! [`plan`] sizes the load, [`workloads`] writes it as TOML, [`budget`] sets the length of the
//! unbroken runs and [`schedule`] fills the rest with rounds. [`run`] measures and [`stored`] saves;
//! only these two do I/O. [`questions`] turns results into a [`summary`]. Medians are an
//! [`estimate`] of the undisturbed [`slices`]; a [`tail`], a throughput with its [`limit`] and the
//! [`judge`]'s verdict on a [`need`] come from unbroken runs. [`screen`], [`page`] and [`compare`]
//! format summaries.

mod budget;
pub(crate) mod compare;
mod drive;
mod estimate;
mod judge;
mod limit;
pub(crate) mod need;
pub(crate) mod outage;
pub(crate) mod page;
pub(crate) mod plan;
mod pool;
pub(crate) mod questions;
mod results;
pub(crate) mod run;
pub(crate) mod schedule;
pub(crate) mod screen;
mod search;
pub(crate) mod settings;
mod slices;
pub(crate) mod stored;
pub(crate) mod summary;
mod tail;
#[cfg(test)]
mod tests;
pub(crate) mod workloads;

pub(crate) use self::results::latency_results;
