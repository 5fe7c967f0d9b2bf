//! The embedded protocol: subscriptions and assignments exchanged with the group leader. `wire`
//! encodes them, and the coordinator treats them as opaque bytes. Source: spec/rebalancing.md 2.

use std::sync::Arc;
use std::time::Duration;

use super::{Generation, GroupPartition};

/// A protocol that a member can offer in JoinGroup. The group uses one that all members support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EmbeddedProtocol {
    /// `ackmark-eager`: version 0 of both messages.
    Eager,
    /// `ackmark-coop-1`: version 1, which adds owned and revoked partitions.
    Cooperative1,
    /// `ackmark-coop-2`: version 2, which adds generations and scheduled rebalances.
    Cooperative2,
    /// `range` of Kafka's consumer.
    KafkaRange,
    /// `sticky` of Kafka's consumer.
    KafkaSticky,
    /// `cooperative-sticky` of Kafka's consumer: no revocation list and no scheduled rebalance.
    KafkaCooperativeSticky,
}

impl EmbeddedProtocol {
    /// Every protocol.
    pub const ALL: [EmbeddedProtocol; 6] = [
        EmbeddedProtocol::Eager,
        EmbeddedProtocol::Cooperative1,
        EmbeddedProtocol::Cooperative2,
        EmbeddedProtocol::KafkaRange,
        EmbeddedProtocol::KafkaSticky,
        EmbeddedProtocol::KafkaCooperativeSticky,
    ];

    /// Returns the protocol's name in JoinGroup.
    pub fn name(self) -> &'static str {
        match self {
            EmbeddedProtocol::Eager => "ackmark-eager",
            EmbeddedProtocol::Cooperative1 => "ackmark-coop-1",
            EmbeddedProtocol::Cooperative2 => "ackmark-coop-2",
            EmbeddedProtocol::KafkaRange => "range",
            EmbeddedProtocol::KafkaSticky => "sticky",
            EmbeddedProtocol::KafkaCooperativeSticky => "cooperative-sticky",
        }
    }

    /// Returns the protocol with this name in JoinGroup, if it is known.
    pub fn from_name(name: &str) -> Option<EmbeddedProtocol> {
        EmbeddedProtocol::ALL.into_iter().find(|protocol| protocol.name() == name)
    }

    /// Returns the protocol type in JoinGroup. Kafka's protocols use `consumer`, so that Kafka
    /// clients can join the same group.
    pub fn protocol_type(self) -> &'static str {
        match self {
            EmbeddedProtocol::Eager
            | EmbeddedProtocol::Cooperative1
            | EmbeddedProtocol::Cooperative2 => "ackmark",
            EmbeddedProtocol::KafkaRange
            | EmbeddedProtocol::KafkaSticky
            | EmbeddedProtocol::KafkaCooperativeSticky => "consumer",
        }
    }

    /// Returns whether members revoke all partitions before they join.
    pub fn is_eager(self) -> bool {
        match self {
            EmbeddedProtocol::Eager
            | EmbeddedProtocol::KafkaRange
            | EmbeddedProtocol::KafkaSticky => true,
            EmbeddedProtocol::Cooperative1
            | EmbeddedProtocol::Cooperative2
            | EmbeddedProtocol::KafkaCooperativeSticky => false,
        }
    }
}

/// A member's metadata in JoinGroup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// The subscribed topics.
    pub topics: Vec<Arc<str>>,
    /// The partitions that the member owns. Under an eager protocol, these are the ones it owned
    /// before revoking them, which a sticky assignor needs.
    pub owned: Vec<GroupPartition>,
    /// The generation of the member's current assignment; `None` for a new member or if not sent.
    pub generation: Option<Generation>,
    /// The time left until the member rejoins for a rebalance that the group leader has scheduled,
    /// if any, in whole milliseconds.
    pub remaining_delay: Option<Duration>,
}

/// A member's assignment in SyncGroup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    /// All partitions that the member owns after applying this.
    pub assigned: Vec<GroupPartition>,
    /// The partitions that the member must revoke.
    ///
    /// An empty list means that only other members revoke, so another rebalance follows soon.
    /// `None` means that no rebalance follows. Eager protocols and Kafka's protocols always use
    /// `None`.
    pub revoked: Option<Vec<GroupPartition>>,
    /// Rejoin after this delay, in whole milliseconds. Zero means no scheduled rebalance, which is
    /// always so if any member revokes.
    pub scheduled_rebalance: Duration,
}

/// Rounds a duration up to whole milliseconds, so that a scheduled rebalance never fires before its
/// deadline.
pub(super) fn whole_milliseconds(duration: Duration) -> Duration {
    let milliseconds = duration.as_nanos().div_ceil(1_000_000);
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(u64::MAX))
}
