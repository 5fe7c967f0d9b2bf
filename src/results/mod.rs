//! The result folder: its schema, how it is put together, written and read.
//!
//! Reading order: [`schema`] (the only structs that are ever serialised; `docs/results.md` describes
//! them for people), [`described`] (what was
//! asked for), [`measured`] (live histograms of one cell's repeats → a [`schema::Cell`]),
//! [`isr`] (what became of ISRs), [`group`] (what rebalances cost), [`traffic`] (bytes between zones),
//! [`sweeps`] (cells as curves over their rate), [`knee`], [`folder`] (`results/<name>/<time>/`,
//! written whole or not at all), [`packed`] (its file compressed, to be committed), [`percentiles`]
//! (`.hgrm` files), [`omb`] (another benchmark's results), [`migration`] (older versions of the
//! schema). Knows nothing of the live run.

pub(crate) mod added_settings;
pub mod clocks;
pub mod curve;
pub mod described;
pub mod devices;
pub mod folder;
pub mod group;
pub mod isr;
pub mod knee;
pub mod measured;
pub mod migration;
pub mod observed;
pub mod omb;
pub mod packed;
pub mod percentiles;
pub mod periods;
pub mod readers;
pub mod schema;
pub mod steady;
pub mod storage;
pub mod sweeps;
pub mod time;
pub mod traffic;
mod warnings;
