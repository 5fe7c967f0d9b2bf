//! Tests of the member: conformance vectors, rebalances, and the group leader's role.

mod leading;
mod rebalance;
mod vectors;

use super::*;

fn at_ms(ms: u64) -> MonotonicTime {
    MonotonicTime(ms * 1_000_000)
}
