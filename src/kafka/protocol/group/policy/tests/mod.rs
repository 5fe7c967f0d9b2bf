//! Tests of the group leader: the conformance vectors as single rebalances and as whole histories,
//! and the invariants of assignments.

mod histories;
mod plans;
mod vectors;

use std::time::Duration;

use super::*;
use crate::kafka::protocol::group::subscription::{Assignment, Subscription};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::types::{MonotonicTime, PartitionId};

fn at_ms(ms: u64) -> MonotonicTime {
    MonotonicTime(ms * 1_000_000)
}

fn member(id: &str) -> MemberId {
    MemberId(id.into())
}

/// Parses a name such as `T7`, which means partition 7 of topic `T`.
fn partition(name: &str) -> GroupPartition {
    let digits = name.find(|c: char| c.is_ascii_digit()).expect("a topic and a number");
    let number = name[digits..].parse().expect("a number");
    GroupPartition { topic: name[..digits].into(), partition: PartitionId(number) }
}
