//! Raft messages between voters. They share the controller's port, as Kafka frames with a private
//! API key and a postcard body. Each request has one response.

use bytes::{BufMut, Bytes, BytesMut};
use openraft::error::{InstallSnapshotError, RaftError};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use super::quorum::QuorumView;
use super::{NodeId, TypeConfig};

/// The API key of all Raft messages, far above Kafka's own.
const API_KEY: i16 = 30_966;
/// The version of the Raft messages. Increase it whenever a message in this file changes.
const VERSION: i16 = 0;

/// A request with its intended recipient, so that a voter on a reused port can reject it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Envelope {
    /// CRC-32C of the cluster id.
    pub(super) cluster: u32,
    /// The recipient's node id; `None` accepts any voter.
    pub(super) to: Option<NodeId>,
    pub(super) call: Call,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Call {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<NodeId>),
    Snapshot(InstallSnapshotRequest<TypeConfig>),
    View,
}

impl Call {
    /// Returns the voter that sent the call, or `None` for a `View` query, which any client may
    /// send.
    pub(super) fn caller(&self) -> Option<NodeId> {
        match self {
            Call::Append(AppendEntriesRequest { vote, .. })
            | Call::Vote(VoteRequest { vote, .. })
            | Call::Snapshot(InstallSnapshotRequest { vote, .. }) => vote.leader_id.voted_for,
            Call::View => None,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Append(Result<AppendEntriesResponse<NodeId>, RaftError<NodeId>>),
    Vote(Result<VoteResponse<NodeId>, RaftError<NodeId>>),
    Snapshot(Result<InstallSnapshotResponse<NodeId>, RaftError<NodeId, InstallSnapshotError>>),
    View(QuorumView),
}

/// Whether `frame` is a Raft message rather than a Kafka request.
pub(in crate::cluster::node::controller) fn is_raft_frame(frame: &[u8]) -> bool {
    frame.starts_with(&API_KEY.to_be_bytes())
}

pub(super) fn encode_call(envelope: &Envelope) -> Result<Bytes, postcard::Error> {
    let mut frame = BytesMut::new();
    frame.put_i16(API_KEY);
    frame.put_i16(VERSION);
    frame.extend_from_slice(&postcard::to_stdvec(envelope)?);
    Ok(frame.freeze())
}

/// Decodes a Raft request. Returns `None` for a malformed frame or another message version.
pub(super) fn parse_call(frame: &[u8]) -> Option<Envelope> {
    let body = frame.strip_prefix(&API_KEY.to_be_bytes())?.strip_prefix(&VERSION.to_be_bytes())?;
    postcard::from_bytes(body).ok()
}

pub(super) fn encode_reply(reply: &Reply) -> Result<Bytes, postcard::Error> {
    postcard::to_stdvec(reply).map(Bytes::from)
}

pub(super) fn parse_reply(frame: &[u8]) -> Result<Reply, postcard::Error> {
    postcard::from_bytes(frame)
}
