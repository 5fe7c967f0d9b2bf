//! The metadata log, replicated among one or three voters by openraft.
//!
//! Reading order: `voter` (shared state), `entry` (Raft entries as record batches), `store` (log
//! and vote), `machine`, `snapshot` and `replay` (committed state), `message` and `network` (RPCs),
//! `quorum` (start, propose, watch), `timers` and `candidate` (elections).
//!
//! Each term has at most one leader, so a term is a leader epoch. Everything, including disk
//! writes, runs on the controller's thread: a handoff would cost more than the concurrency gains.

mod candidate;
mod entry;
mod machine;
mod message;
mod network;
mod quorum;
mod replay;
mod snapshot;
mod store;
mod timers;
mod versions;
#[cfg(test)]
mod view_of;
mod vote;
mod voter;

pub(super) use self::entry::MetadataBatch;
pub(super) use self::message::is_raft_frame;
pub(super) use self::quorum::Quorum;
pub use self::quorum::QuorumError;
pub use self::quorum::{QuorumView, VoterView};
#[cfg(test)]
pub(super) use self::snapshot::load_snapshot;
pub use self::snapshot::seed_snapshot;
pub(super) use self::versions::check_versions;
#[cfg(test)]
pub(super) use self::view_of::view_of;
pub(super) use self::voter::{Applied, Voter};

use std::io::Cursor;

openraft::declare_raft_types!(
    /// The types that openraft is instantiated with. An entry is a metadata batch, and applying it
    /// has no result, because callers wait for an offset instead.
    pub(super) TypeConfig:
        D = MetadataBatch,
        R = (),
        NodeId = u64,
        Node = openraft::EmptyNode,
        Responder = quorum::NoResponder,
);

type NodeId = u64;
type Node = openraft::EmptyNode;
type Entry = openraft::Entry<TypeConfig>;
type LogId = openraft::LogId<NodeId>;
type Vote = openraft::Vote<NodeId>;
type CommittedLeaderId = openraft::CommittedLeaderId<NodeId>;
type StoredMembership = openraft::StoredMembership<NodeId, Node>;
type SnapshotMeta = openraft::SnapshotMeta<NodeId, Node>;
type RaftSnapshot = openraft::Snapshot<TypeConfig>;
type Raft = openraft::Raft<TypeConfig>;
