//! Inspects the files that were prepared to become a log's next segment, and that a crash has left
//! under their temporary names.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::allocation::PIECE_BYTES;
use crate::cluster::storage::format::scan::{Step, Window, step};
use crate::kafka::record::check_crc;
use crate::kafka::types::Offset;

/// Returns whether a prepared file can be removed without losing data: its first MiB is all zeros
/// (the usual case), or it is only a second link to a segment.
pub(in crate::cluster::storage) fn is_unused(path: &Path) -> Result<bool, StorageError> {
    let Some(file) = open_if_there(path)? else { return Ok(true) };
    let links = file.metadata().map_err(StorageError::io("read the file's links", path))?.nlink();
    let mut window = Window::new(&file, path)?;
    Ok(links > 1 || window.piece(0, PIECE_BYTES)?.iter().all(|byte| *byte == 0))
}

/// Opens a prepared segment file, or returns `None` if it is gone. The preparer thread removes a
/// file whose request was cancelled.
fn open_if_there(path: &Path) -> Result<Option<File>, StorageError> {
    match File::open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::io("open the segment", path)(error)),
    }
}

/// Returns whether the file begins with a valid batch at `expected`.
pub(in crate::cluster::storage) fn first_batch(
    path: &Path,
    expected: Offset,
) -> Result<bool, StorageError> {
    let Some(file) = open_if_there(path)? else { return Ok(false) };
    let mut window = Window::new(&file, path)?;
    let mut wanted = 0;
    loop {
        let bytes = window.bytes(0, wanted)?;
        match step(bytes, 0, expected) {
            Step::Batch(header) => return Ok(check_crc(bytes, &header).is_ok()),
            Step::Short(needed) if needed as u64 <= window.length() => wanted = needed,
            Step::Padding(_) | Step::Short(_) | Step::Bad => return Ok(false),
        }
    }
}
