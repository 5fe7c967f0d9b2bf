//! Defaults and limits that no row of a table holds. Where Kafka has the setting, Kafka's value, so
//! that figures compare; where it does not, the reason is given.

use std::time::Duration;

use super::replication::election::ElectionConfig;
use crate::kafka::types::{CommitRoute, Compat, DurabilityMode, IsrExpand};

/// The most shards per broker, since a request part identifies its shard in one byte.
pub const SHARDS_MAX: u64 = 256;
/// Highest `eligible.leader.replicas.version` under `compat = "kafka-4.2"`, and its default there.
pub const ELR_LEVEL_KAFKA_42: i16 = 1;
/// `node.id` of the first controller in an embedded cluster; brokers count from 1.
pub const CONTROLLER_NODE_ID: i32 = 100;
/// The most occurrences of a repeated fault under `--quick`.
pub const QUICK_FAULTS: u32 = 3;
/// Measured time per cell under `--quick`.
pub const QUICK_DURATION: Duration = Duration::from_millis(700);
/// Warm-up per cell under `--quick`.
pub const QUICK_WARMUP: Duration = Duration::from_millis(200);
/// Warm-up and measured time under `--quick` where rates are shares of a saturation.
pub const QUICK_SHARE: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_millis(300));
/// The number of saturation shares that `--quick` keeps: enough to find a knee.
pub const QUICK_SHARES: usize = 4;

/// The commit routes a mode allows, the default first.
///
/// Buffered modes never go asynchronously by default: buffered io_uring writes on ext4 always go to
/// a worker thread, and a blocking sync on the helper measured faster (spec/io.md finding 3,
/// section 3).
pub fn commit_routes(durability: DurabilityMode) -> &'static [CommitRoute] {
    use CommitRoute::{Async, AsyncDsync, BlockingHelper, Inline, LinkedFsync};
    match durability {
        DurabilityMode::PageCache => &[Inline, BlockingHelper],
        DurabilityMode::PageCacheFlush(_) | DurabilityMode::Fsync => {
            &[BlockingHelper, LinkedFsync, Inline]
        }
        DurabilityMode::Direct => &[Async, BlockingHelper, Inline],
        DurabilityMode::DirectFsync => &[LinkedFsync, BlockingHelper, Inline],
        DurabilityMode::DirectDsync => &[AsyncDsync, BlockingHelper, Inline],
    }
}

/// `isr.expand` of a workload that names none: what the controller gives a topic that sets none.
pub fn isr_expand(election: &ElectionConfig) -> IsrExpand {
    match election.compat {
        Compat::Kip if election.elr_level > 0 => IsrExpand::CaughtUp,
        Compat::Kip | Compat::Kafka42 => IsrExpand::Kafka,
    }
}

/// How a commit group reaches the disk unless `commit.route` says otherwise.
pub fn commit_route(durability: DurabilityMode) -> CommitRoute {
    commit_routes(durability)[0]
}
