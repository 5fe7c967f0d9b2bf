//! The outcome of a capacity search, in the form that the regression gate and the history use.

use std::collections::BTreeMap;

/// The bounds that a search found for a capacity, in records per second.
#[derive(Clone, Debug)]
pub(crate) struct CapacityFigure {
    /// The capacity's name, which includes the system, `acks` and the durability mode.
    pub(crate) name: String,
    /// The settings that must be equal for two searches to be comparable. None depends on a rate
    /// that was tried.
    pub(crate) settings: BTreeMap<String, String>,
    /// The highest rate at which the verdict was HOLDS, and the lowest that failed, if any did. If
    /// even the lightest load failed, both are that load.
    pub(crate) holds_per_s: f64,
    pub(crate) fails_per_s: Option<f64>,
}
