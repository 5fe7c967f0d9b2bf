//! The complete list of event-loop engines. The public [`EngineKind`] lacks `epoll`, because it was
//! released as an exhaustive enum and cannot gain a variant.

use super::EngineKind;

/// The implementation of the event loop that runs a shard (one thread of a broker).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    Uring,
    Glommio,
    Epoll,
}

impl Engine {
    /// Every engine with its name, in declaration order.
    pub(crate) const ALL: [(&'static str, Engine); 3] =
        [("uring", Engine::Uring), ("glommio", Engine::Glommio), ("epoll", Engine::Epoll)];

    pub(crate) fn name(self) -> &'static str {
        Engine::ALL[self as usize].0
    }

    /// Returns the engine as a public `EngineKind`, in which `epoll` counts as `uring`, whose event
    /// loop it shares.
    pub(crate) fn kind(self) -> EngineKind {
        match self {
            Engine::Uring | Engine::Epoll => EngineKind::Uring,
            Engine::Glommio => EngineKind::Glommio,
        }
    }

    /// Returns the engine to use: the one that the configuration file `named`, unless a library
    /// user has since set the public `kind` field to a different engine.
    pub(crate) fn of(kind: EngineKind, named: Option<Engine>) -> Engine {
        match (kind, named) {
            (EngineKind::Glommio, _) => Engine::Glommio,
            (EngineKind::Uring, Some(Engine::Epoll)) => Engine::Epoll,
            (EngineKind::Uring, _) => Engine::Uring,
        }
    }
}
