//! Terminal and HTML reports. They depend only on [`crate::results`], so any report can be rebuilt
//! from a result folder.

pub mod bars;
pub(crate) mod claims;
pub mod cost;
mod devices;
pub(crate) mod document;
pub mod faults;
pub mod growth;
pub mod html;
pub mod isr;
mod memory;
pub mod numbers;
pub mod origin;
mod readers;
pub mod rebalance;
pub mod scale;
pub mod stages;
pub(crate) mod stalls;
mod storage;
pub mod table;
pub(crate) mod targets;
pub mod terminal;
pub mod traffic;
