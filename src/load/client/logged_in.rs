//! Adds SASL authentication to the connections of an event loop's application, without its
//! involvement. A connection is reported as established only after it has logged in, and
//! re-authenticates before its session expires (KIP-368).
//!
//! As in Kafka's Java client, the first request after the renewal time triggers re-authentication,
//! and requests are held until it completes. That wait is part of their latency.
//!
//! A failed login closes its connection. The application gets the reason as a `PermissionDenied`
//! error.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use bytes::Bytes;

use super::sasl::{Login, LoginError, Talk};
use crate::kafka::types::MonotonicTime;
use crate::kafka::wire;
use crate::runtime::engine::tls::Tls;
use crate::runtime::engine::{
    App, CloseReason, ConnectionId, Event, FileId, Io, OperationId, Waker, Write,
};

const CLIENT_ID: &str = "ackmark";
/// The correlation id of SASL requests, which distinguishes their responses from the responses to
/// requests that were already in flight.
const CORRELATION_ID: i32 = i32::MAX;

/// Wraps an app so that all its connections authenticate.
pub struct LoggedIn<A> {
    app: A,
    login: Login,
    sessions: BTreeMap<ConnectionId, Session>,
}

struct Session {
    talk: Talk,
    state: State,
}

enum State {
    LoggingIn,
    Open { renew_at: Option<MonotonicTime> },
    Renewing { held: Vec<(Bytes, Vec<Bytes>)>, held_bytes: usize },
    Failed(LoginError),
}

impl Session {
    fn send_step(&self, io: &mut dyn Io, connection: ConnectionId) {
        let (version, request) = self.talk.question();
        match wire::encode_request(CORRELATION_ID, CLIENT_ID, version, &request) {
            Ok(frame) => io.send(connection, frame, &[]),
            Err(_) => io.close(connection),
        }
    }

    fn awaits(&self, frame: &[u8]) -> bool {
        match self.state {
            State::LoggingIn => true,
            State::Open { .. } | State::Failed(_) => false,
            State::Renewing { .. } => frame.starts_with(&CORRELATION_ID.to_be_bytes()),
        }
    }

    /// Handles a SASL response, and returns whether it completed the connection's first login.
    fn on_response(&mut self, io: &mut dyn Io, connection: ConnectionId, frame: Bytes) -> bool {
        let response = wire::parse_response(self.talk.api(), self.talk.question().0, frame);
        match response.map(|(_, response)| self.talk.answered(response)) {
            Ok(Ok(true)) => {
                let renew_at = self.talk.renew_after().map(|after| io.now().plus(after));
                let before = std::mem::replace(&mut self.state, State::Open { renew_at });
                let State::Renewing { held, .. } = before else { return true };
                for (head, payload) in held {
                    io.send(connection, head, &payload);
                }
            }
            Ok(Ok(false)) => self.send_step(io, connection),
            Ok(Err(error)) => {
                self.state = State::Failed(error);
                io.close(connection);
            }
            Err(_) => io.close(connection),
        }
        false
    }
}

impl<A> LoggedIn<A> {
    /// Wraps `app` so that its connections authenticate with `login`.
    pub fn new(app: A, login: Login) -> LoggedIn<A> {
        LoggedIn { app, login, sessions: BTreeMap::new() }
    }

    /// Returns the wrapped app.
    pub fn into_app(self) -> A {
        self.app
    }
}

impl<A: App> App for LoggedIn<A> {
    fn start(&mut self, io: &mut dyn Io) {
        self.app.start(&mut SessionIo { io, sessions: &mut self.sessions });
    }

    fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        let event = match event {
            Event::Connected { connection } => {
                let session = Session { talk: Talk::new(&self.login), state: State::LoggingIn };
                session.send_step(io, connection);
                self.sessions.insert(connection, session);
                return;
            }
            Event::Frame { connection, frame, received } => {
                match self.sessions.get_mut(&connection).filter(|session| session.awaits(&frame)) {
                    None => Event::Frame { connection, frame, received },
                    Some(session) => {
                        if !session.on_response(io, connection, frame.freeze()) {
                            return;
                        }
                        Event::Connected { connection }
                    }
                }
            }
            Event::Closed { connection, reason } => {
                let reason = match self.sessions.remove(&connection).map(|session| session.state) {
                    Some(State::Failed(error)) => {
                        CloseReason::Error(io::Error::new(io::ErrorKind::PermissionDenied, error))
                    }
                    _ => reason,
                };
                Event::Closed { connection, reason }
            }
            event => event,
        };
        self.app.on_event(&mut SessionIo { io, sessions: &mut self.sessions }, event);
    }

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        self.app.on_batch_end(&mut SessionIo { io, sessions: &mut self.sessions });
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        self.app.deadline()
    }

    fn is_finished(&self) -> bool {
        self.app.is_finished()
    }
}

/// The engine's interface as the wrapped application sees it. Requests are held back while their
/// connection re-authenticates.
struct SessionIo<'a> {
    io: &'a mut dyn Io,
    sessions: &'a mut BTreeMap<ConnectionId, Session>,
}

impl Io for SessionIo<'_> {
    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        if let Some(session) = self.sessions.get_mut(&connection) {
            if matches!(session.state, State::Open { renew_at: Some(at) } if at <= self.io.now()) {
                session.state = State::Renewing { held: Vec::new(), held_bytes: 0 };
                session.talk.restart();
                session.send_step(self.io, connection);
            }
            if let State::Renewing { held, held_bytes } = &mut session.state {
                *held_bytes += head.len() + payload.iter().map(Bytes::len).sum::<usize>();
                held.push((head, payload.to_vec()));
                return;
            }
        }
        self.io.send(connection, head, payload);
    }

    fn limit_send_buffer(&mut self, connection: ConnectionId, bytes: usize) -> std::io::Result<()> {
        self.io.limit_send_buffer(connection, bytes)
    }

    fn unsent_bytes(&self, connection: ConnectionId) -> usize {
        let held_bytes = match self.sessions.get(&connection).map(|session| &session.state) {
            Some(State::Renewing { held_bytes, .. }) => *held_bytes,
            _ => 0,
        };
        held_bytes + self.io.unsent_bytes(connection)
    }

    fn now(&self) -> MonotonicTime {
        self.io.now()
    }

    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        self.io.listen(address)
    }

    fn connect(&mut self, address: SocketAddr) -> ConnectionId {
        self.io.connect(address)
    }

    fn encrypt(&mut self, tls: Tls) {
        self.io.encrypt(tls);
    }

    fn pause_reading(&mut self, connection: ConnectionId, paused: bool) {
        self.io.pause_reading(connection, paused);
    }

    fn close(&mut self, connection: ConnectionId) {
        self.io.close(connection);
    }

    fn register_file(&mut self, file: OwnedFd, direct: bool) -> FileId {
        self.io.register_file(file, direct)
    }

    fn close_file(&mut self, file: FileId) {
        self.io.close_file(file);
    }

    fn submit_write(&mut self, write: Write) -> Option<io::Result<()>> {
        self.io.submit_write(write)
    }

    fn submit_now(&mut self) {
        self.io.submit_now();
    }

    fn submit_read(&mut self, operation: OperationId, file: FileId, position: u64, length: usize) {
        self.io.submit_read(operation, file, position, length);
    }

    fn waker(&self) -> Waker {
        self.io.waker()
    }
}
