//! The assignment policies of a group leader, and their settings. Source: spec/rebalancing.md 5.4,
//! 5.7.

mod balance;
mod claims;
mod deferral;
mod group_leader;
mod moves;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use group_leader::{GroupLeader, Round};

pub(super) use balance::sticky as sticky_balance;

use super::subscription::EmbeddedProtocol;

/// How the group leader computes assignments from subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Members revoke all partitions before each rebalance.
    Eager(Assignor),
    /// Cooperative: partitions are moved and unowned ones assigned without delay.
    Immediate,
    /// A departed member's partitions stay unassigned for a while, in case it returns.
    Deferred(Deferral),
    /// A departed member's partitions stay unassigned for a while, as with `Deferred`, and only a
    /// few partitions move per rebalance.
    Incremental(Deferral, Pace),
}

/// The assignor of an eager policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Contiguous blocks in order of member ids, topic by topic.
    Range,
    /// Members keep their previous partitions as far as balance allows.
    Sticky,
}

/// Settings for leaving a departed member's partitions unassigned for a while, in case it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deferral {
    /// The longest delay, like Kafka Connect's `scheduled.rebalance.max.delay.ms`. Zero disables
    /// it.
    pub delay_max: Duration,
    /// When a member that returns gets the partitions that were left unassigned for it.
    pub return_mode: ReturnMode,
    /// What a new group leader does with unowned partitions.
    pub on_state_loss: StateLoss,
    /// Whether a new group leader that takes over during a reassignment delay continues with the
    /// shortest remaining time that any member reports. If false, it uses only the time that it
    /// reports itself.
    pub delay_hint: bool,
    /// How long a new group waits for more members before its first assignment.
    pub initial_delay: Duration,
}

/// When a member that returns gets the partitions that were left unassigned for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnMode {
    /// The member gets the partitions in the rebalance in which it joins.
    Immediate,
    /// The member gets the partitions when the reassignment delay expires, as in Kafka Connect.
    AtExpiry,
}

/// What a new group leader, which does not know the previous assignment, does with unowned
/// partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateLoss {
    /// The new group leader assumes that the owners of all unowned partitions have left, and keeps
    /// those partitions unassigned for a full delay in case they return.
    RestartTimer,
    /// The leader assigns the unowned partitions at once, as Kafka Connect does.
    AssignNow,
}

/// The rate at which the incremental policy moves partitions between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// The maximum number of partitions moved per rebalance; at least 1.
    pub moves_max: usize,
    /// The pause between rebalances that move partitions; may be zero.
    pub interval: Duration,
}

/// A protocol that a member offers, and the policy it runs as leader if the group selects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The protocol.
    pub protocol: EmbeddedProtocol,
    /// The assignment policy. It must be eager if and only if the protocol is, and a policy with
    /// delays needs [`EmbeddedProtocol::Cooperative2`].
    pub policy: Policy,
    /// The cap of the exponential back-off between consecutive revoking rebalances; `None` disables
    /// it. Cooperative policies only.
    pub backoff: Option<Duration>,
}
