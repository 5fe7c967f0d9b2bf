//! The traffic between zones during a cell. It covers more than the measured part, so compare
//! purposes with each other, such as `replication` with `produce`, and not with the measured
//! records.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::measured::Measured;
pub use crate::kafka::types::Purpose;

/// Bytes from one zone to another, for one purpose: frames with their length, without what TCP and IP
/// add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Flow {
    /// `produce`, `replication`, `consume`, `controller` or `other`, including responses; `put` and
    /// `get` for buckets; `damaged` for slices that were read and rejected.
    pub purpose: String,
    /// The sender's zone; absent if zones are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_zone: Option<String>,
    /// The receiver's zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_zone: Option<String>,
    /// Requests or answers, over all repeats.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl Flow {
    /// Whether it left its zone.
    pub fn crosses(&self) -> bool {
        self.from_zone.is_some() && self.to_zone.is_some() && self.from_zone != self.to_zone
    }
}

/// `flows` with one entry for each purpose and pair of zones.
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

/// The sum over all repeats; empty if any repeat's traffic was not counted.
pub(super) fn traffic(repeats: &[Measured]) -> Vec<Flow> {
    if repeats.iter().any(|repeat| repeat.traffic.is_empty()) {
        return Vec::new();
    }
    summed(repeats.iter().flat_map(|repeat| repeat.traffic.clone()))
}
