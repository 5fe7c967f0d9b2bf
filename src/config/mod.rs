//! What it means: TOML files as validated configuration, with every default spelled out.
//!
//! Three layers: what was typed (`read`: spans, scalars, errors for people; `typed`: by the keys of
//! a table), what a word stands for ([`units`]), what it means together ([`workload`],
//! [`node_file`]). Keys, defaults and bounds stand in the tables of [`crate::experiment`] and of
//! [`node`].

pub mod cells;
pub mod defaults;
mod election;
pub(crate) mod files;
pub mod hosts;
pub mod member_file;
pub mod node;
pub mod node_file;
mod read;
mod space;
pub mod storage;
mod typed;
pub mod workload;

pub use crate::experiment::units;
pub use read::ConfigError;
