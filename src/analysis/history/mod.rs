//! Tracks many runs of one workload over time: the append-only history file, its change points, the
//! regression gate against it, and exports.
//!
//! Reading order: [`entry`] (what is kept of a run), [`file`](mod@file) (one line of JSON per run),
//! [`series`] (a history as series), [`changes`] (steps and drifts), `gate`, `level` and `baseline`
//! (a new run against the accepted baseline), `events` (the changes of all series, grouped by
//! cause), [`text`], [`page`] and [`export`] (output). The module reads no result folder and starts
//! no run.

mod assembly;
mod baseline;
mod blame;
pub mod changes;
mod continuity;
pub mod entry;
mod environment;
mod events;
pub mod export;
pub mod file;
pub(crate) mod gate;
mod level;
mod machines;
pub(crate) mod matching;
mod median_repeat;
pub(crate) mod mismatch;
mod model;
mod names;
mod noise;
pub mod page;
mod segments;
pub mod series;
mod settings;
pub mod text;
mod timeline;
mod titles;
pub(crate) mod trend;

#[cfg(test)]
mod tests;
