//! A long-lived connection, by which the watcher tells a broker that refuses new clients from one
//! that is paused or down.
//!
//! The connection is kept open even if a request times out, because a broker at its connection
//! limit would not accept a replacement.

use std::io::ErrorKind::{TimedOut, WouldBlock};

use crate::load::client::blocking::{Client, ClientError};

#[derive(Debug, Default)]
pub(super) struct OldConnection {
    client: Option<Client>,
    /// Whether the last request timed out, so that its late response will arrive before any other.
    is_response_due: bool,
}

impl OldConnection {
    pub(super) fn new(client: Client) -> OldConnection {
        OldConnection { client: Some(client), is_response_due: false }
    }

    /// Takes the connection if no response is outstanding on it, and closes it otherwise.
    pub(super) fn take(&mut self) -> Option<Client> {
        let OldConnection { client, is_response_due } = std::mem::take(self);
        client.filter(|_| !is_response_due)
    }

    /// Returns whether the broker answers a new request. A late response to an earlier request does not
    /// count, since the broker may have paused again.
    pub(super) fn is_answered(&mut self) -> bool {
        let Some(client) = &mut self.client else { return false };
        let caught_up = if self.is_response_due { client.finish_round_trip() } else { Ok(()) };
        let answered = caught_up.and_then(|()| client.round_trip());
        self.is_response_due = answered.as_ref().is_err_and(is_timeout);
        if answered.is_err() && !self.is_response_due {
            self.client = None;
        }
        answered.is_ok()
    }
}

fn is_timeout(error: &ClientError) -> bool {
    matches!(error, ClientError::Broken { source, .. } if matches!(source.kind(), TimedOut | WouldBlock))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    use super::*;

    /// Returns a connection and the broker's end of it, which sends only what the test writes.
    fn connected() -> (OldConnection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let client = Client::connect(&address, Duration::from_millis(200)).unwrap();
        let broker = listener.accept().unwrap().0;
        broker.set_nodelay(true).unwrap();
        (OldConnection::new(client), broker)
    }

    /// Writes an ApiVersions response of version 0 without an error or an API.
    fn respond(broker: &mut TcpStream, correlation_id: i32) {
        let frame = [&10_i32.to_be_bytes()[..], &correlation_id.to_be_bytes(), &[0; 6]].concat();
        broker.write_all(&frame).unwrap();
    }

    #[test]
    fn a_broker_is_heard_again_after_a_pause_but_a_late_response_alone_does_not_count() {
        let (mut old, mut broker) = connected();
        assert!(!old.is_answered());
        assert!(!old.is_answered());
        respond(&mut broker, 1);
        assert!(!old.is_answered());
        respond(&mut broker, 2);
        respond(&mut broker, 3);
        assert!(old.is_answered());
        assert!(old.take().is_some());
    }

    #[test]
    fn a_connection_that_awaits_a_response_or_was_closed_is_not_used_for_other_requests() {
        let (mut awaiting, _broker) = connected();
        assert!(!awaiting.is_answered());
        assert!(awaiting.take().is_none());

        let (mut closed, broker) = connected();
        drop(broker);
        assert!(!closed.is_answered());
        assert!(closed.client.is_none());
    }
}
