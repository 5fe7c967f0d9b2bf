//! Terminal and HTML reports. They depend only on [`crate::analysis::results`], so any report can be rebuilt
//! from a result folder.
//!
//! `topics` describes a run in the blocks of `document`. [`terminal`] prints them, and [`html`] adds
//! charts and the details of each cell.

pub mod bars;
pub(crate) mod claims;
pub mod cost;
pub(crate) mod document;
mod entries;
pub mod faults;
pub mod growth;
pub mod html;
pub mod isr;
mod memory;
pub mod numbers;
pub mod origin;
pub(crate) mod outages;
pub mod rebalance;
pub(crate) mod rule_costs;
pub mod scale;
pub mod stages;
pub(crate) mod stalls;
pub mod table;
pub(crate) mod targets;
pub mod terminal;
mod topics;
pub mod traffic;
pub(crate) mod words;
