//! Manages a member's connections to its group coordinator. Responses on one connection arrive in
//! order, so by default rebalance requests, offset commits and heartbeats each have their own
//! connection (spec/rebalancing.md 6.1).

use std::collections::VecDeque;
use std::net::SocketAddr;

use bytes::BytesMut;

use super::messages::{self, Decoded, Names};
use crate::kafka::protocol::group::member::{Answer, Connection, Request, RequestId};
use crate::kafka::protocol::group::subscription::EmbeddedProtocol;
use crate::kafka::types::{ErrorCode, MonotonicTime};
use crate::kafka::wire;
use crate::load::driver::CLIENT_ID;
use crate::runtime::engine::{ConnectionId, Io};
use crate::runtime::measure::group::observed::{Exchange, GroupApi};

/// The kind of request that each connection carries, by index, if the member has separate
/// connections. `Rounds` stands for the rebalance requests.
const CONNECTIONS: [Connection; 3] =
    [Connection::Rounds, Connection::Commits, Connection::Heartbeats];

struct PendingRequest {
    correlation_id: i32,
    request: RequestId,
    api: GroupApi,
    /// The protocol with which to decode the assignment, if the request is a SyncGroup.
    protocol: Option<EmbeddedProtocol>,
    sent: MonotonicTime,
    frame_bytes: usize,
    embedded_bytes: usize,
}

struct Channel {
    connection: ConnectionId,
    is_up: bool,
    pending: VecDeque<PendingRequest>,
}

/// One member's connections to the coordinator.
pub(super) struct Coordinator {
    channels: Vec<Channel>,
    next_correlation_id: i32,
}

/// A response, matched to its request.
pub(super) struct Completed {
    pub(super) request: RequestId,
    pub(super) answer: Answer,
    pub(super) exchange: Exchange,
}

impl Coordinator {
    /// Starts to connect to `address`. If `one_connection` is set, all requests use one connection.
    pub(super) fn connect(
        io: &mut dyn Io,
        address: SocketAddr,
        one_connection: bool,
    ) -> Coordinator {
        let count = if one_connection { 1 } else { CONNECTIONS.len() };
        let channel =
            |_| Channel { connection: io.connect(address), is_up: false, pending: VecDeque::new() };
        Coordinator { channels: (0..count).map(channel).collect(), next_correlation_id: 0 }
    }

    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.channels.iter().any(|channel| channel.connection == connection)
    }

    /// Marks `connection` as established. Returns whether all connections are up.
    pub(super) fn on_connected(&mut self, connection: ConnectionId) -> bool {
        for channel in self.channels.iter_mut().filter(|channel| channel.connection == connection) {
            channel.is_up = true;
        }
        self.channels.iter().all(|channel| channel.is_up)
    }

    /// Closes all connections.
    pub(super) fn hang_up(self, io: &mut dyn Io) {
        self.channels.iter().for_each(|channel| io.close(channel.connection));
    }

    /// Sends `request` on the connection for its kind.
    pub(super) fn send_request(
        &mut self,
        io: &mut dyn Io,
        names: &Names,
        id: RequestId,
        request: &Request,
    ) -> Result<(), wire::WireError> {
        let api = messages::api(request);
        let (message, embedded_bytes) = messages::encoded(names, request);
        let correlation_id = self.next_correlation_id;
        let (_, version) = messages::version(api);
        let frame = wire::encode_request(correlation_id, CLIENT_ID, version, &message)?;
        self.next_correlation_id = correlation_id.wrapping_add(1) & i32::MAX;
        let at = CONNECTIONS.iter().position(|one| *one == request.connection()).unwrap_or(0);
        let at = at.min(self.channels.len() - 1);
        let protocol = match request {
            Request::SyncGroup(sync) => Some(sync.protocol),
            _ => None,
        };
        let (sent, frame_bytes) = (io.now(), frame.len());
        let pending = PendingRequest {
            correlation_id,
            request: id,
            api,
            protocol,
            sent,
            frame_bytes,
            embedded_bytes,
        };
        self.channels[at].pending.push_back(pending);
        io.send(self.channels[at].connection, frame, &[]);
        Ok(())
    }

    /// Decodes a response. Returns `None` if it matches no request in flight.
    pub(super) fn on_frame(
        &mut self,
        names: &Names,
        connection: ConnectionId,
        frame: BytesMut,
        received: MonotonicTime,
    ) -> Option<Completed> {
        let channel = self.channels.iter_mut().find(|channel| channel.connection == connection)?;
        let pending = channel.pending.pop_front()?;
        let frame_bytes = pending.frame_bytes + frame.len();
        let (api, version) = messages::version(pending.api);
        let (correlation_id, response) = wire::parse_response(api, version, frame.freeze()).ok()?;
        let (meaning, embedded_bytes) = messages::decode(names, response)?;
        if correlation_id != pending.correlation_id {
            return None;
        }
        let answer = match (meaning, pending.protocol) {
            (Decoded::Answer(answer), _) => answer,
            (Decoded::Synced(Ok(bytes)), Some(protocol)) => {
                let assignment = wire::read_assignment(protocol, &bytes);
                Answer::SyncGroup(assignment.ok_or(ErrorCode::InconsistentGroupProtocol))
            }
            (Decoded::Synced(result), _) => {
                Answer::SyncGroup(Err(result.err().unwrap_or(ErrorCode::UnknownServerError)))
            }
        };
        let bytes = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let exchange = Exchange {
            api: pending.api,
            took_ns: received.0.saturating_sub(pending.sent.0),
            frame_bytes: bytes(frame_bytes),
            embedded_bytes: bytes(pending.embedded_bytes + embedded_bytes),
        };
        Some(Completed { request: pending.request, answer, exchange })
    }
}
