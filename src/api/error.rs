//! The error type that the library's entry points return.

use std::error::Error as StdError;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use crate::harness::runner::reason::with_sources;

/// The error of a library entry point. The message includes the causes, and
/// [`source`](StdError::source) returns them as values.
#[derive(Clone, Debug)]
pub struct Error {
    kind: ErrorKind,
    message: String,
    /// The underlying error. `AssertUnwindSafe` keeps `Error` unwind safe, which is sound because
    /// the source is only read.
    source: Option<Arc<AssertUnwindSafe<Box<dyn StdError + Send + Sync>>>>,
}

/// The category of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A workload cannot be read, or a key, value or override is not allowed.
    Workload,
    /// The executable, Kafka's jars, the budget or the number of data directories is unusable.
    Setup,
    /// A run or a survey failed, for example because of a data directory or a node.
    Run,
    /// The stop flag ended a survey before its first measurement.
    Stopped,
    /// A result is missing, damaged or from a newer release, or cannot be written.
    ResultFile,
    /// Two results differ in a way that the caller did not allow, for example in their machine or
    /// workload.
    NotComparable,
}

impl Error {
    /// Returns the error's category.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    pub(super) fn new(kind: ErrorKind, message: String) -> Error {
        Error { kind, message, source: None }
    }

    /// Returns a function for `map_err` that wraps its argument in an `Error` of this `kind`, as
    /// the source.
    pub(super) fn wrap<E: StdError + Send + Sync + 'static>(
        kind: ErrorKind,
    ) -> impl Fn(E) -> Error {
        move |source| Error::new(kind, with_sources(&source)).caused_by(source.into())
    }

    pub(super) fn caused_by(self, source: Box<dyn StdError + Send + Sync>) -> Error {
        Error { source: Some(Arc::new(AssertUnwindSafe(source))), ..self }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&*self.source.as_ref()?.0)
    }
}
