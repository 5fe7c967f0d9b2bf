//! The answer of a search for the highest load, as the gate and the history see it.

use std::collections::BTreeMap;

/// Rates are in records per second.
#[derive(Clone, Debug)]
pub(crate) struct CapacityFigure {
    /// It names the system, `acks` and the durability mode.
    pub(crate) name: String,
    /// What must be equal in two searches. Nothing here depends on a rate that was tried.
    pub(crate) settings: BTreeMap<String, String>,
    /// If even the lightest load failed, both are that load.
    pub(crate) holds_per_s: f64,
    pub(crate) fails_per_s: Option<f64>,
}
