//! The error type of the entry points.

use std::fmt;

use crate::scenario::reason::with_sources;

/// Why an entry point failed. The message includes its causes.
#[derive(Clone, Debug)]
pub struct Error(String);

impl Error {
    pub(super) fn new(message: String) -> Error {
        Error(message)
    }

    pub(super) fn caused_by(error: impl std::error::Error) -> Error {
        Error(with_sources(&error))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}
