//! The state of one connection to the controller.

use std::time::Duration;

use crate::kafka::types::MonotonicTime;
use crate::runtime::engine::{ConnectionId, Io};

/// The delay before reconnecting to a controller.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) enum Channel {
    Down { retry_at: MonotonicTime },
    Connecting(ConnectionId),
    Up(ConnectionId),
}

impl Channel {
    pub(super) fn id(&self) -> Option<ConnectionId> {
        match self {
            Channel::Down { .. } => None,
            Channel::Connecting(id) | Channel::Up(id) => Some(*id),
        }
    }

    pub(super) fn up(&self) -> Option<ConnectionId> {
        match self {
            Channel::Up(id) => Some(*id),
            Channel::Down { .. } | Channel::Connecting(_) => None,
        }
    }

    pub(super) fn retry_at(&self) -> Option<MonotonicTime> {
        match self {
            Channel::Down { retry_at } => Some(*retry_at),
            Channel::Connecting(_) | Channel::Up(_) => None,
        }
    }

    pub(super) fn is_due(&self, now: MonotonicTime) -> bool {
        self.retry_at().is_some_and(|at| at <= now)
    }

    /// Closes this channel's connection, unless it is `closed`, which the engine has closed
    /// already. Then schedules a reconnect.
    pub(super) fn disconnect(&mut self, io: &mut dyn Io, closed: ConnectionId) {
        if let Some(connection) = self.id().filter(|&id| id != closed) {
            io.close(connection);
        }
        *self = Channel::Down { retry_at: io.now().plus(RECONNECT_BACKOFF) };
    }
}
