//! Consumer groups: who reads which partition, as pure machines.
//!
//! In reading order: [`coordinator`] is the brokers' part; [`subscription`] is what members tell each
//! other through it, which does not look inside; [`policy`] names the ways to plan a round; [`member`]
//! is one member of a group, from its first JoinGroup to its leave. [`reconcile`] does without rounds.
//!
//! Source of the rules: spec/rebalancing.md.

pub mod coordinator;
mod error_codes;
pub mod member;
pub mod policy;
pub mod reconcile;
pub mod subscription;
pub(crate) mod topics;

use std::fmt;
use std::sync::Arc;

use crate::types::PartitionId;

/// A partition as group protocols name it. Ordered by topic, then number. Cheap to clone.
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

/// What the coordinator calls a member. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(pub Arc<str>);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Counts the completed rounds of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub i32);
