//! `ackmark survey`: ordinary workloads sized to the host, run in turns within a time budget, and
//! summarised as answers to four questions.
//!
//! [`plan`] sizes the load, [`workloads`] writes it as TOML and [`schedule`] decides what runs next.
//! [`run`] measures and [`stored`] saves; only these two do I/O. [`questions`] turns results into a
//! [`summary`], using [`estimate`] and [`limit`], and [`render`] formats it.

mod estimate;
mod limit;
pub(crate) mod plan;
pub(crate) mod questions;
pub(crate) mod render;
mod results;
pub(crate) mod run;
pub(crate) mod schedule;
pub(crate) mod stored;
mod summary;
#[cfg(test)]
mod tests;
mod workloads;

pub(crate) use self::results::latency_results;
