//! A member's connections to its coordinator: three, since answers on one of them keep the order of
//! their requests (spec/rebalancing.md 6.1), or a single one.

use std::collections::VecDeque;
use std::net::SocketAddr;

use bytes::BytesMut;

use super::asking::{self, Meaning, Names};
use crate::driver::CLIENT_ID;
use crate::engine::{ConnectionId, Io};
use crate::measure::group::observed::{Exchange, GroupApi};
use crate::protocol::group::member::{Answer, Connection, Request, RequestId};
use crate::protocol::group::subscription::EmbeddedProtocol;
use crate::types::{ErrorCode, MonotonicTime};
use crate::wire;

/// In the order of [`Coordinator::lines`], if there is one for each.
const CONNECTIONS: [Connection; 3] =
    [Connection::Rounds, Connection::Commits, Connection::Heartbeats];

struct Asked {
    correlation_id: i32,
    request: RequestId,
    api: GroupApi,
    /// Of the round that is synced.
    protocol: Option<EmbeddedProtocol>,
    sent: MonotonicTime,
    frame_bytes: usize,
    embedded_bytes: usize,
}

struct Line {
    connection: ConnectionId,
    is_up: bool,
    asked: VecDeque<Asked>,
}

/// The coordinator as one member reaches it.
pub(super) struct Coordinator {
    lines: Vec<Line>,
    next_correlation_id: i32,
}

/// What a frame was.
pub(super) struct Heard {
    pub(super) request: RequestId,
    pub(super) answer: Answer,
    pub(super) exchange: Exchange,
}

impl Coordinator {
    /// Starts to connect to the broker at `address`; once if everything `shares` a connection.
    pub(super) fn connect(io: &mut dyn Io, address: SocketAddr, shares: bool) -> Coordinator {
        let count = if shares { 1 } else { CONNECTIONS.len() };
        let line =
            |_| Line { connection: io.connect(address), is_up: false, asked: VecDeque::new() };
        Coordinator { lines: (0..count).map(line).collect(), next_correlation_id: 0 }
    }

    /// Whether `connection` is one of these.
    pub(super) fn owns(&self, connection: ConnectionId) -> bool {
        self.lines.iter().any(|line| line.connection == connection)
    }

    /// One of them is up; whether all are now.
    pub(super) fn on_connected(&mut self, connection: ConnectionId) -> bool {
        for line in self.lines.iter_mut().filter(|line| line.connection == connection) {
            line.is_up = true;
        }
        self.lines.iter().all(|line| line.is_up)
    }

    /// Ends them.
    pub(super) fn hang_up(self, io: &mut dyn Io) {
        self.lines.iter().for_each(|line| io.close(line.connection));
    }

    /// Sends `request`.
    pub(super) fn ask(
        &mut self,
        io: &mut dyn Io,
        names: &Names,
        id: RequestId,
        request: &Request,
    ) -> Result<(), wire::WireError> {
        let api = asking::api(request);
        let (message, embedded_bytes) = asking::encoded(names, request);
        let correlation_id = self.next_correlation_id;
        let (_, version) = asking::version(api);
        let frame = wire::encode_request(correlation_id, CLIENT_ID, version, &message)?;
        self.next_correlation_id = correlation_id.wrapping_add(1) & i32::MAX;
        let at = CONNECTIONS.iter().position(|one| *one == request.connection()).unwrap_or(0);
        let at = at.min(self.lines.len() - 1);
        let protocol = match request {
            Request::SyncGroup(sync) => Some(sync.protocol),
            _ => None,
        };
        let (sent, frame_bytes) = (io.now(), frame.len());
        let asked =
            Asked { correlation_id, request: id, api, protocol, sent, frame_bytes, embedded_bytes };
        self.lines[at].asked.push_back(asked);
        io.send(self.lines[at].connection, frame, &[]);
        Ok(())
    }

    /// The answer in a frame; `None` if it is none that was waited for.
    pub(super) fn on_frame(
        &mut self,
        names: &Names,
        connection: ConnectionId,
        frame: BytesMut,
        received: MonotonicTime,
    ) -> Option<Heard> {
        let line = self.lines.iter_mut().find(|line| line.connection == connection)?;
        let asked = line.asked.pop_front()?;
        let frame_bytes = asked.frame_bytes + frame.len();
        let (api, version) = asking::version(asked.api);
        let (correlation_id, response) = wire::parse_response(api, version, frame.freeze()).ok()?;
        let (meaning, embedded_bytes) = asking::meaning(names, response)?;
        if correlation_id != asked.correlation_id {
            return None;
        }
        let answer = match (meaning, asked.protocol) {
            (Meaning::Answer(answer), _) => answer,
            (Meaning::Synced(Ok(bytes)), Some(protocol)) => {
                let assignment = wire::read_assignment(protocol, &bytes);
                Answer::SyncGroup(assignment.ok_or(ErrorCode::InconsistentGroupProtocol))
            }
            (Meaning::Synced(result), _) => {
                Answer::SyncGroup(Err(result.err().unwrap_or(ErrorCode::UnknownServerError)))
            }
        };
        let bytes = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let exchange = Exchange {
            api: asked.api,
            took_ns: received.0.saturating_sub(asked.sent.0),
            frame_bytes: bytes(frame_bytes),
            embedded_bytes: bytes(asked.embedded_bytes + embedded_bytes),
        };
        Some(Heard { request: asked.request, answer, exchange })
    }
}
