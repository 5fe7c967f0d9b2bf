//! A stub for the `glommio` engine, used in builds without the `glommio` Cargo feature.

use std::io;

use super::{App, EngineError, Limits, LoopOptions};

/// Returns an error that says how to build with the engine.
///
/// # Errors
/// Always.
pub fn run<A: App>(_: A, _: Limits, _: LoopOptions) -> Result<A, EngineError> {
    let message = "this build lacks the Cargo feature `glommio`: use engine uring, or build with \
                   `--features glommio`";
    let source = io::Error::new(io::ErrorKind::Unsupported, message);
    Err(EngineError::Io { engine: "glommio", operation: "starting the executor", source })
}
