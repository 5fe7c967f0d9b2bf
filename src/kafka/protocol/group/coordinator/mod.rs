//! The group coordinator: membership, generations and committed offsets.
//!
//! A [`Coordinator`] holds the groups of one offsets-topic partition that its broker leads.
//! Subscriptions and assignments are opaque bytes to it.
//!
//! A durable change takes effect only when its append is committed. Until then it is invisible and
//! its response is held back, so the next coordinator finds in the log everything that a client has
//! seen. Time, ids and append results are inputs.
//!
//! Reading order: `message` and `record` (inputs, outputs, log records), `groups` (loading and
//! routing), `group` (one group's state), `join`, `rebalance`, `sync`, `offsets`, and `reconciling`
//! for KIP-848 groups.
//!
//! Source: spec/rebalancing.md 3 and 4.

mod deleted_topics;
mod group;
mod groups;
mod join;
mod member;
mod members;
mod message;
mod offsets;
mod placement;
mod rebalance;
mod reconciling;
mod record;
mod sync;

#[cfg(test)]
pub use group::Group;
pub use groups::{Coordinator, Input};
pub(crate) use message::Details;
#[cfg(test)]
pub use message::JoinedMember;
pub use message::{
    Answer, AppendId, ByPartition, ClientIdentity, CommitOffsets, Description, Join, Joined,
    ListedGroup, MemberIdentity, Output, Reconcile, Request, Settings, Sync, Synced,
};
pub use placement::{OFFSETS_TOPIC, partition_of};
pub use record::{Change, CommittedOffset, Record, StoredGroup, StoredMember, StoredOffset};

#[cfg(test)]
mod tests;
