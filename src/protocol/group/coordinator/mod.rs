//! The group coordinator: who is in a group, under which generation, and how far it has got.
//!
//! A [`Coordinator`] holds the groups of one partition of the offsets topic; its broker leads that
//! partition. Members' subscriptions and assignments are bytes that it never looks into. In reading
//! order: `message` and `record` (what goes in, out, and into the log), `groups` (loading, and to
//! which group a request goes), `group` (its state, who may speak), `join`, `round`, `sync`, `offsets`;
//! `reconciling` is for groups without rounds.
//!
//! What must outlive the broker is decided, appended, and holds once the append is committed: until then
//! nobody is answered and nothing is visible, so that the next coordinator, which reads the log, knows
//! everything that anybody was told. Time, ids and the outcomes of appends are inputs.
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
mod reconciling;
mod record;
mod round;
mod sync;

pub use group::Group;
pub use groups::{Coordinator, Input};
pub(crate) use message::Details;
pub use message::{
    Answer, AppendId, ByPartition, ClientIdentity, CommitOffsets, Description, Join, Joined,
    JoinedMember, ListedGroup, MemberDescription, MemberIdentity, Output, Reconcile, Request,
    Settings, Sync, Synced,
};
pub use placement::{OFFSETS_TOPIC, partition_of};
pub(crate) use record::Annotation;
pub use record::{Change, CommittedOffset, Record, StoredGroup, StoredMember};

#[cfg(test)]
mod tests;
