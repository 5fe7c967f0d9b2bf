//! The result format, and how results are built, stored and loaded. Start with
//! [`schema::RunResult`].
//!
//! - [`schema`] has the serialised types, which `docs/reference/results.md` describes;
//!   [`migration`] upgrades older versions, and `stored` and `stored_warnings` convert the JSON
//!   of every release to the same types.
//! - [`described`] records the workload, and [`measured`] turns histograms into a [`schema::Cell`].
//!   [`isr`], [`group`] and [`traffic`] add ISR changes, rebalances and cross-zone bytes.
//!   `waits` finds the clients' longest waits, and `injected` relates a wait to the faults.
//!   [`sweeps`] and [`knee`] relate cells by rate.
//! - [`folder`] writes `results/NAME/TIME` atomically, and [`packed`] compresses it.
//!   [`percentiles`] writes `.hgrm` files and [`omb`] the OpenMessaging Benchmark format.

pub(crate) mod added_settings;
pub(crate) mod capacity;
pub(crate) mod client_view;
pub mod clocks;
pub(crate) mod concurrent;
pub(crate) mod culprit;
pub mod curve;
pub mod described;
pub mod devices;
mod editions;
pub mod folder;
pub mod group;
pub(crate) mod injected;
pub mod isr;
pub mod knee;
pub mod measured;
pub mod migration;
pub mod observed;
pub mod omb;
pub mod outages;
pub mod packed;
pub mod percentiles;
pub mod periods;
pub(crate) mod procedure;
pub mod readers;
pub mod revision;
pub(crate) mod rule_costs;
pub mod schema;
pub(crate) mod series_settings;
pub(crate) mod single_values;
pub mod stalls;
pub mod steady;
pub mod storage;
mod stored;
pub(crate) mod stored_revision;
pub(crate) mod stored_warnings;
pub mod sweeps;
pub mod time;
pub mod traffic;
mod validity;
pub(crate) mod waits;
mod warnings;
