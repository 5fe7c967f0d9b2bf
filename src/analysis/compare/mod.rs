//! Compares measurements, and gives their ratios, confidence intervals and verdicts. The module
//! does no I/O.
//!
//! Reading order: [`comparable`] (differences that prevent a comparison), [`blocks`] (a cell's
//! samples by repeat), [`verdict`], [`row`] (one
//! cell), [`report`] (two results, or interleaved rounds), [`within`] (cells of one run that should
//! not differ), [`systems`] (two systems in one run), [`replication`] (remote WAL against
//! fetching), [`gate`] (the regression gate), [`text`] (formatting).
//!
//! Samples within a repeat are correlated, so each repeat is one block and uncertainty is estimated
//! only between blocks (spec/measurement.md M17, M21, M22).

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub(crate) mod adapted;
pub mod blocks;
pub(crate) mod capacity;
pub mod comparable;
mod fairness;
pub(crate) mod floors;
pub mod gate;
pub(crate) mod outages;
pub(crate) mod pairing;
pub(crate) mod percent;
pub mod reason;
pub mod replication;
pub mod report;
pub mod row;
pub(crate) mod single_values;
pub(crate) mod steal;
pub(crate) mod summary;
pub mod systems;
pub mod text;
pub mod verdict;
pub mod within;

#[cfg(test)]
mod tests;
