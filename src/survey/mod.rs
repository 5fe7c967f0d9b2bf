//! `ackmark survey`: ordinary workloads sized to the host, run in turns within a time budget, and
//! summarised as answers to four questions, as a verdict on one load, or as a [`capacity`].
//!
//! [`plan`] sizes the load, [`workloads`] writes it as TOML, [`budget`] sets the length of the
//! unbroken runs and [`schedule`] fills the rest with rounds. [`run`] measures and [`stored`] saves;
//! only these two do I/O, with [`existing`] and [`shares`], which load a running cluster.
//! [`findings`] computes every [`figure`] once. Medians are an [`estimate`] of
//! the undisturbed [`slices`]; a [`tail`], a throughput and the [`judge`]'s verdict
//! on a [`need`] come from unbroken runs. [`questions`] arranges the findings in the tables of a
//! [`summary`], and [`screen`], [`page`] and [`compare`] format both. [`isr_cost`] answers one question on
//! the same machinery.
//!
//! A threshold is derived, cited, fitted, or a convention that no data chose. After changing a fitted
//! one, rerun `make calibrate`, and `make survey-agreement` if it estimates a time.

mod budget;
pub(crate) mod capacity;
pub(crate) mod cluster;
pub(crate) mod compare;
mod drive;
mod estimate;
pub(crate) mod existing;
mod figure;
mod findings;
mod footprint;
mod generator;
pub(crate) mod isr_cost;
mod judge;
mod memory;
pub(crate) mod need;
pub(crate) mod outage;
pub(crate) mod page;
pub(crate) mod plan;
mod pool;
mod producers;
pub(crate) mod questions;
mod results;
mod rolls;
pub(crate) mod run;
pub(crate) mod schedule;
pub(crate) mod screen;
mod segments;
pub(crate) mod settings;
pub(crate) mod shares;
mod slices;
pub(crate) mod stored;
pub(crate) mod summary;
pub(crate) mod system;
mod tail;
#[cfg(test)]
mod tests;
mod warning;
pub(crate) mod workloads;

pub(crate) use self::results::latency_results;
