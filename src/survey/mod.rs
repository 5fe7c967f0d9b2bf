//! Implements `ackmark survey`, which sizes ordinary workloads to the host and runs them
//! interleaved within a time budget.
//!
//! The output is one of three things: answers to four standard questions, a verdict on whether the
//! system sustains one load (the [`need`], from `--need`), or the highest load that it sustains
//! (its [`capacity`]).
//!
//! A survey measures in two ways. A *slice* is one short repeat of a workload; medians are an
//! [`estimate`] from the undisturbed [`slices`]. An *unbroken run* is one long, continuous load; a
//! [`tail`] latency, a throughput and the [`judge`]'s verdict come from those.
//!
//! [`plan`] sizes the load, and [`workloads`] writes it as TOML. [`budget`] sets the length of the
//! unbroken runs, and [`schedule`] fills the remaining time with rounds of slices. [`run`] measures
//! and [`stored`] saves the results. Only these two do I/O, apart from [`existing`] and [`shares`],
//! which load a running cluster. [`findings`] computes each reported value (a [`figure`]) once.
//! [`questions`] arranges the findings in the tables of a [`summary`], which [`terminal_summary`],
//! [`page`] (the HTML report) and [`compare`] format. [`isr_cost`] implements `ackmark isr-cost`
//! with the same machinery.
//!
//! The comment on a threshold says whether it is derived, cited from a source, fitted to
//! measurements, or a convention that no data chose. After changing a fitted one, rerun `make
//! calibrate`, and also `make survey-agreement` if it estimates a time.

mod budget;
pub(crate) mod capacity;
pub(crate) mod cluster;
pub(crate) mod compare;
mod disks;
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
mod record_file;
mod results;
mod rolls;
pub(crate) mod run;
pub(crate) mod schedule;
mod segments;
pub(crate) mod settings;
pub(crate) mod shares;
mod slices;
pub(crate) mod stored;
pub(crate) mod summary;
pub(crate) mod system;
mod tail;
pub(crate) mod terminal_summary;
#[cfg(test)]
mod tests;
mod warning;
pub(crate) mod workloads;

pub(crate) use self::warning::of_syncs as sync_warnings;
