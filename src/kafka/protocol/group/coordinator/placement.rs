//! Which partition of the offsets topic a group belongs to.

use crate::kafka::types::PartitionId;

/// The topic that groups and their offsets are stored in. Internal: clients may not produce to it.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Returns the partition whose leader coordinates `group` (spec/rebalancing.md 4.1); 0 if
/// `partition_count` is 0.
pub fn partition_of(group: &str, partition_count: usize) -> PartitionId {
    // Java's `String.hashCode`. As in Kafka, the absolute value of `i32::MIN` counts as 0.
    let hash = group
        .encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let count = i32::try_from(partition_count).unwrap_or(i32::MAX).max(1);
    PartitionId(hash.checked_abs().unwrap_or(0) % count)
}
