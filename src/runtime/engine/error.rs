//! The errors that keep an engine from starting or continuing.

use std::any::Any;
use std::io;

/// An error that ends an event loop. The process reports it once and exits.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// io_uring_setup(2) is forbidden or not implemented.
    #[error(
        "io_uring is not available here ({source}): needs kernel 5.11 or newer, \
         kernel.io_uring_disabled = 0, and a container seccomp profile that allows io_uring_setup; \
         engine = \"epoll\" needs none of these; see docs/guides/troubleshooting.md"
    )]
    Unavailable {
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// A resource limit is too low.
    #[error("{engine} engine: {what}")]
    Limit {
        /// The engine's name.
        engine: &'static str,
        /// A message that names the limit, its value, the value needed, and how to raise it.
        what: String,
    },
    /// One of the event loop's own system calls failed.
    #[error("{engine} engine: {operation}: {source}")]
    Io {
        /// The engine's name.
        engine: &'static str,
        /// What was attempted.
        operation: &'static str,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// The app that the event loop was running panicked.
    #[error("{engine} engine: the shard's program panicked: {message}")]
    Panicked {
        /// The engine's name.
        engine: &'static str,
        /// The panic's message.
        message: String,
    },
}

impl EngineError {
    /// Builds the error from the payload of a caught panic.
    pub(super) fn panicked(engine: &'static str, panic: &(dyn Any + Send)) -> EngineError {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        EngineError::Panicked { engine, message: text.unwrap_or("no message").to_owned() }
    }
}
