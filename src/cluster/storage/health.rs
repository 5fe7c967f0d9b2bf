//! Whether a log may be used. One that failed to write or to sync is never trusted again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{StorageError, error};

/// See the module.
#[derive(Debug)]
pub(super) struct Health {
    directory: PathBuf,
    /// Why the log is offline.
    failure: Option<Arc<str>>,
}

impl Health {
    pub(super) fn good(directory: PathBuf) -> Health {
        Health { directory, failure: None }
    }

    pub(super) fn is_good(&self) -> bool {
        self.failure.is_none()
    }

    /// Errors: [`StorageError::Failed`].
    pub(super) fn check(&self) -> Result<(), StorageError> {
        match &self.failure {
            None => Ok(()),
            Some(reason) => Err(self.offline(Arc::clone(reason))),
        }
    }

    /// Takes the log offline for `error`, and gives it back.
    pub(super) fn fail(&mut self, error: StorageError) -> StorageError {
        if self.failure.is_none() {
            self.failure = Some(error::chain(&error).into());
        }
        error
    }

    /// Takes the log offline if an operation on `path` failed.
    pub(super) fn require(
        &mut self,
        result: io::Result<()>,
        action: &'static str,
        path: &Path,
    ) -> Result<(), StorageError> {
        result.map_err(|source| self.fail(StorageError::io(action, path)(source)))
    }

    /// The log takes and gives nothing any more.
    pub(super) fn close(&mut self) {
        self.failure = Some("closed".into());
    }

    fn offline(&self, reason: Arc<str>) -> StorageError {
        StorageError::Failed { directory: self.directory.clone(), reason }
    }
}
