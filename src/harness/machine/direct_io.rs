//! Checks whether `O_DIRECT` writes in a directory reach a device, and explains what to do if they
//! do not. The check is the one that brokers make ([`crate::cluster::storage::direct_io`]).

use std::path::{Path, PathBuf};

use super::filesystem::{StorageClass, kind_of};
use super::scratch;
use super::system_calls;

pub use crate::cluster::storage::DirectIo;
use crate::cluster::storage::{self, StorageError};

/// Why O_DIRECT in a directory is unavailable, or would not reach a device.
#[derive(Debug, thiserror::Error)]
#[error(
    "{}: O_DIRECT is not available: {reason}: use durability page-cache or fsync, or a directory \
     on a block device; see docs/guides/troubleshooting.md",
    directory.display()
)]
pub struct DirectIoUnavailable {
    /// The directory that was checked.
    pub directory: PathBuf,
    /// The reason. It is part of the message, so it is not also the error's source.
    pub reason: DirectIoReason,
}

/// The reason in a [`DirectIoUnavailable`].
#[derive(Debug, thiserror::Error)]
pub enum DirectIoReason {
    /// The file system is in memory, even if `open` accepts O_DIRECT.
    #[error("it is on {0}, which has no block device")]
    Memory(&'static str),
    /// The file system is reached through a protocol such as NFS or FUSE, and is not on a local
    /// device.
    #[error("it is on {0}: its writes may not reach a device")]
    Remote(&'static str),
    /// The trial write showed that direct I/O does not work on this file system.
    #[error("{found} ({kind})")]
    Refused {
        /// A description of the finding.
        found: String,
        /// The name of the file system type, or its magic number if the name is unknown.
        kind: String,
    },
    /// The check could not be made.
    #[error("{operation} failed: {source}")]
    Failed {
        /// The operation that failed.
        operation: &'static str,
        /// The underlying I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The storage layer's trial of direct I/O failed.
    #[error(transparent)]
    Trial(#[from] StorageError),
}

/// Checks that O_DIRECT works in `directory` and reaches a device, with a trial write.
pub fn direct_io(directory: &Path) -> Result<DirectIo, DirectIoUnavailable> {
    check(directory)
        .map_err(|reason| DirectIoUnavailable { directory: directory.to_owned(), reason })
}

fn check(directory: &Path) -> Result<DirectIo, DirectIoReason> {
    let operation = "reading its file system";
    let status = system_calls::file_system_status(directory)
        .map_err(|source| DirectIoReason::Failed { operation, source })?;
    let kind = kind_of(status.magic);
    refuse_by_kind(kind)?;
    storage::direct_io(&scratch::trial_path(directory))?.map_err(|found| {
        let magic = || format!("magic {:#x}", status.magic);
        let kind = kind.map_or_else(magic, |(name, _)| name.to_owned());
        DirectIoReason::Refused { found, kind }
    })
}

/// Rejects the file system types that never have their own block device.
pub(super) fn refuse_by_kind(
    kind: Option<(&'static str, StorageClass)>,
) -> Result<(), DirectIoReason> {
    match kind {
        Some((name, StorageClass::Memory)) => Err(DirectIoReason::Memory(name)),
        Some((name, StorageClass::Remote)) => Err(DirectIoReason::Remote(name)),
        _ => Ok(()),
    }
}
