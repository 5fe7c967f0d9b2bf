//! The event-loop engines.

/// The implementation of the event loop that runs a shard (one thread of a broker).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// Each event loop has one io_uring for disk, sockets, wake-ups and timers.
    Uring,
    /// Each event loop runs on its own glommio executor.
    Glommio,
    /// Each event loop waits in epoll, and helper threads make its asynchronous writes.
    Epoll,
}

impl Engine {
    /// Every engine with its name, in declaration order.
    pub(crate) const ALL: [(&'static str, Engine); 3] =
        [("uring", Engine::Uring), ("glommio", Engine::Glommio), ("epoll", Engine::Epoll)];

    pub(crate) fn name(self) -> &'static str {
        Engine::ALL[self as usize].0
    }
}
