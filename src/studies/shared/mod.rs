//! Holds what the studies have in common: planning, judging, storing and reporting.
//!
//! An *unbroken run* is one long, continuous load. A [`tail`] latency and the [`judge`]'s verdict on
//! a [`need`] come from those, and a series of verdicts gives a [`capacity`].
//!
//! [`plan`] sizes the load of a [`request`], and [`workloads`] writes it as TOML. [`budget`] sets
//! the length of a verdict's runs, and [`cost`] estimates their time, bytes and space.
//! Clocks, disks and clusters are reached through [`machine`], and [`stored`] saves the results.
//! [`findings`] computes each reported value (a [`figure`]) once. [`questions`] arranges the
//! findings in the tables of a [`summary`], which [`terminal_summary`], [`page`] (the HTML report)
//! and [`compare`] format.

pub(super) mod budget;
pub(crate) mod capacity;
pub(crate) mod compare;
pub(crate) mod cost;
pub(super) mod disk_probes;
pub(super) mod disks;
pub(super) mod estimate;
pub(super) mod feasible;
pub(super) mod figure;
pub(super) mod findings;
pub(super) mod generator;
pub(super) mod judge;
pub(super) mod machine;
pub(crate) mod need;
mod notes;
pub(crate) mod page;
pub(crate) mod plan;
pub(super) mod pool;
pub(crate) mod preview;
pub(super) mod probes;
pub(super) mod producers;
pub(crate) mod questions;
pub(super) mod real;
pub(super) mod record_file;
pub(crate) mod request;
pub(super) mod results;
pub(super) mod rolls;
pub(super) mod segments;
pub(crate) mod settings;
pub(super) mod sizing;
pub(super) mod slices;
pub(crate) mod start;
pub(crate) mod stored;
pub(crate) mod summary;
pub(crate) mod system;
pub(super) mod tail;
pub(crate) mod terminal_summary;
pub(super) mod warning;
pub(crate) mod workloads;

pub(crate) use self::warning::of_syncs as sync_warnings;
