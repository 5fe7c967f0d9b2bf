//! Parses TOML files into validated configuration with all defaults filled in.
//!
//! `read` and `typed` read values and report errors with their position, [`units`] parses
//! quantities, and [`workload`] and [`node_file`] check keys against each other. Keys, defaults and
//! bounds are declared in `keys` and [`node`]. Begin with [`workload`].

pub mod cells;
pub(crate) mod client_files;
pub mod difference;
mod election;
pub(crate) mod files;
pub(crate) mod host_limits;
pub mod hosts;
pub mod keys;
pub(crate) mod log_dirs;
pub mod member_file;
pub mod node;
pub mod node_file;
mod read;
pub(crate) mod setup;
mod space;
pub(crate) mod spelling;
pub mod storage;
mod typed;
pub mod workload;

pub(crate) use crate::config::keys::secrets;
pub use crate::config::keys::{defaults, units};
pub use read::ConfigError;
