//! RPCs to other voters. Each caller has one connection and one call in flight. A cancelled call
//! closes its connection, because its response may still arrive.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use tokio::net::TcpStream;

use super::message::{Call, Envelope, Reply, encode_call, parse_reply};
use super::voter::{LastAck, Voter};
use super::{LogId, Node, NodeId, TypeConfig, Vote};
use crate::cluster::node::controller::connection::{read_frame, write_frame};
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::clock;

/// Pause before an unreachable voter is tried again.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(100);

type Called<T, E = openraft::error::Infallible> =
    Result<T, RPCError<NodeId, Node, RaftError<NodeId, E>>>;

#[derive(Clone, Debug)]
pub(super) struct Network {
    pub(super) voter: Rc<Voter>,
    pub(super) cluster: u32,
    /// Each voter's address. The addresses come from the configuration rather than the log, because
    /// they may change.
    pub(super) addresses: Rc<BTreeMap<NodeId, SocketAddr>>,
    /// Half of the heartbeat interval. Within this time after a voter accepted an append, a request
    /// that would only advance its commit index is not sent.
    pub(super) commit_notice_delay_max: Duration,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Caller;

    async fn new_client(&mut self, target: NodeId, _: &Node) -> Caller {
        Caller {
            voter: self.voter.clone(),
            cluster: self.cluster,
            target,
            address: self.addresses.get(&target).copied(),
            connection: None,
            commit_notice_delay_max: self.commit_notice_delay_max,
            accepted: None,
        }
    }
}

/// The RPC client for one voter.
#[derive(Debug)]
pub(super) struct Caller {
    voter: Rc<Voter>,
    cluster: u32,
    target: NodeId,
    address: Option<SocketAddr>,
    connection: Option<Connection>,
    commit_notice_delay_max: Duration,
    /// The last append that the target accepted.
    accepted: Option<AcceptedAppend>,
}

#[derive(Debug)]
struct AcceptedAppend {
    answered: MonotonicTime,
    vote: Vote,
    /// The target's log matches this voter's up to this entry.
    matching: Option<LogId>,
}

#[derive(Debug)]
struct Connection {
    stream: TcpStream,
    buffer: BytesMut,
}

impl Caller {
    async fn call<E: Error>(&mut self, call: Call) -> Called<Reply, E> {
        let envelope = Envelope { cluster: self.cluster, to: Some(self.target), call };
        let frame = encode_call(&envelope).map_err(|error| network_error(&error))?;
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                self.connect().await.map_err(|e| RPCError::Unreachable(Unreachable::new(&e)))?
            }
        };
        let sent = write_frame(&mut connection.stream, &[frame]).await;
        sent.map_err(|error| network_error(&error))?;
        let limit = i32::MAX as usize;
        let Connection { stream, buffer } = &mut connection;
        let answer = read_frame(stream, buffer, limit).await;
        let answer = answer.map_err(|error| network_error(&error))?;
        let closed = || network_error(&io::Error::from(io::ErrorKind::UnexpectedEof));
        let reply =
            parse_reply(&answer.ok_or_else(closed)?).map_err(|error| network_error(&error))?;
        self.connection = Some(connection);
        Ok(reply)
    }

    /// Returns whether `request` could tell the target voter nothing but a new commit index: it has
    /// no entries, and continues an append that the voter accepted within
    /// `commit_notice_delay_max`.
    fn adds_only_commit(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        request.entries.is_empty()
            && self.accepted.as_ref().is_some_and(|accepted| {
                accepted.vote == request.vote
                    && accepted.matching == request.prev_log_id
                    && clock::now().since(accepted.answered) < self.commit_notice_delay_max
            })
    }

    async fn connect(&self) -> io::Result<Connection> {
        let no_address = || io::Error::other(format!("voter {} has no address", self.target));
        let stream = TcpStream::connect(self.address.ok_or_else(no_address)?).await?;
        stream.set_nodelay(true)?;
        Ok(Connection { stream, buffer: BytesMut::new() })
    }

    #[expect(clippy::result_large_err, reason = "the error is openraft's")]
    fn remote<T, E: Error>(&self, result: Result<T, RaftError<NodeId, E>>) -> Called<T, E> {
        result.map_err(|error| RPCError::RemoteError(RemoteError::new(self.target, error)))
    }
}

impl RaftNetwork<TypeConfig> for Caller {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Called<AppendEntriesResponse<NodeId>> {
        let committed_end = request.leader_commit.map_or(0, |committed| committed.index + 1);
        if committed_end > self.voter.log.borrow().durable_end() {
            // Sync before announcing a commit, so that a crash of this voter cannot undo it.
            self.voter.flush().map_err(|error| {
                let told = network_error(&error);
                self.voter.fail(error);
                told
            })?;
        }
        if self.adds_only_commit(&request) {
            // Skip a request that only advances the commit index. The next entry or heartbeat
            // carries it, and sending it alone would delay that entry.
            return Ok(AppendEntriesResponse::Success);
        }
        let vote = request.vote;
        let matching = request.entries.last().map_or(request.prev_log_id, |last| Some(last.log_id));
        let sent = clock::now();
        self.accepted = None;
        match self.call(Call::Append(request)).await? {
            Reply::Append(result) => {
                if matches!(result, Ok(AppendEntriesResponse::Success)) {
                    self.accepted = Some(AcceptedAppend { answered: clock::now(), vote, matching });
                    let heard = LastAck { sent, term: vote.leader_id.term };
                    self.voter.heard.borrow_mut().insert(self.target, heard);
                }
                self.remote(result)
            }
            _ => Err(unexpected_reply()),
        }
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<TypeConfig>,
        _: RPCOption,
    ) -> Called<InstallSnapshotResponse<NodeId>, InstallSnapshotError> {
        match self.call(Call::Snapshot(request)).await? {
            Reply::Snapshot(result) => self.remote(result),
            _ => Err(unexpected_reply()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        _: RPCOption,
    ) -> Called<VoteResponse<NodeId>> {
        let (term, last) = (request.vote.leader_id.term, request.last_log_id);
        match self.call(Call::Vote(request)).await? {
            Reply::Vote(result) => {
                if result.as_ref().is_ok_and(|response| response.last_log_id > last) {
                    self.voter.behind_in_term.set(Some(term));
                }
                self.remote(result)
            }
            _ => Err(unexpected_reply()),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(RECONNECT_BACKOFF))
    }
}

fn network_error<E: Error>(error: &(impl Error + 'static)) -> RPCError<NodeId, Node, E> {
    RPCError::Network(NetworkError::new(error))
}

fn unexpected_reply<E: Error>() -> RPCError<NodeId, Node, E> {
    network_error(&io::Error::from(io::ErrorKind::InvalidData))
}
