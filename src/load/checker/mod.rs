//! Detects lost, duplicated and reordered records by comparing acknowledgements and consumed
//! records with each replica's final log. No I/O.
//!
//! Reading order: [`numbers`] (sets of record numbers), [`extents`] (records at offsets),
//! [`history`] (what clients observed), [`replica`] (one replica's log), [`divergence`]
//! (differences between replicas), `expiry` (records deleted by retention), [`verdict`] (the
//! result).
//!
//! A record is identified by its position in its partition's schedule. Records are stored as
//! ranges, so memory grows with the number of disruptions, not with the length of a run.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod divergence;
pub(crate) mod expiry;
pub mod extents;
pub mod history;
pub mod numbers;
pub mod replica;
pub mod verdict;

#[cfg(test)]
mod tests;
