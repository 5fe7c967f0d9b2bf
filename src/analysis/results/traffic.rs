//! The result types for the traffic between zones during a cell. The counts cover more than the
//! measured period, so compare them with each other, such as `replication` with `produce`, and
//! not with the measured records.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::measured::Measured;
pub use crate::kafka::types::Purpose;

/// The traffic from one zone to another for one purpose. It counts whole frames with their length
/// prefix, but not TCP and IP headers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Flow {
    /// The traffic's purpose: `produce`, `replication`, `consume`, `controller` or `other`, each
    /// including responses; `put` and `get` for the object store; or `damaged` for object slices
    /// that were read and rejected.
    pub purpose: String,
    /// The sender's zone; absent if zones are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_zone: Option<String>,
    /// The receiver's zone; absent if zones are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_zone: Option<String>,
    /// The number of requests or responses, over all repeats.
    pub messages: u64,
    /// The bytes of those messages.
    pub bytes: u64,
}

impl Flow {
    /// Returns whether the traffic crossed from one known zone to another.
    pub fn crosses(&self) -> bool {
        self.from_zone.is_some() && self.to_zone.is_some() && self.from_zone != self.to_zone
    }
}

/// Sums `flows` into one entry for each purpose and pair of zones.
pub fn summed(flows: impl IntoIterator<Item = Flow>) -> Vec<Flow> {
    let mut sums: BTreeMap<_, Flow> = BTreeMap::new();
    for flow in flows {
        let key = (flow.purpose.clone(), flow.from_zone.clone(), flow.to_zone.clone());
        let sum = sums.entry(key).or_insert_with(|| Flow { messages: 0, bytes: 0, ..flow.clone() });
        sum.messages += flow.messages;
        sum.bytes += flow.bytes;
    }
    sums.into_values().collect()
}

/// Sums the traffic of all repeats. The list is empty if any repeat's traffic was not counted.
pub(super) fn traffic(repeats: &[Measured]) -> Vec<Flow> {
    if repeats.iter().any(|repeat| repeat.traffic.is_empty()) {
        return Vec::new();
    }
    summed(repeats.iter().flat_map(|repeat| repeat.traffic.clone()))
}
