//! Consumer groups, as sans-IO state machines (spec/rebalancing.md).
//!
//! - [`coordinator`]: the broker's side.
//! - [`member`]: the client's side, from its first JoinGroup until it leaves.
//! - [`subscription`]: the embedded protocol, which is opaque to the coordinator.
//! - [`policy`]: the assignors that a group leader runs.
//! - [`reconcile`]: server-side assignment (KIP-848), without JoinGroup and SyncGroup.

pub mod coordinator;
pub mod member;
pub mod policy;
pub mod reconcile;
pub mod subscription;
pub(crate) mod topics;

use std::fmt;
use std::sync::Arc;

use crate::kafka::types::PartitionId;

/// A partition identified by topic name. Ordered by topic, then index. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's index.
    pub partition: PartitionId,
}

impl fmt::Display for GroupPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A group member's id. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(pub Arc<str>);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The generation id: the number of completed rebalances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub i32);
