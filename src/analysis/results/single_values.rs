//! Values that a run measures only once, such as those of a long outage, and that therefore have no
//! confidence interval.

use std::collections::BTreeMap;

/// The values of one measurement, which a history stores as one cell.
#[derive(Clone, Debug)]
pub(crate) struct SingleValues {
    /// The cell's name.
    pub(crate) name: String,
    /// The settings that must be equal in comparable measurements.
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) values: Vec<SingleValue>,
}

#[derive(Clone, Debug)]
pub(crate) struct SingleValue {
    pub(crate) name: String,
    pub(crate) unit: Unit,
    pub(crate) value: f64,
    /// Whether the regression gate judges the value. The others are only drawn and exported.
    pub(crate) is_judged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    /// A time, of which less is better.
    Nanoseconds,
    /// A rate, of which more is better.
    RecordsPerSecond,
}
