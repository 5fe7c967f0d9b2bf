//! A log file's metadata, as recorded at a clean shutdown and compared at startup.

use std::ops::Range;

/// One file of a stored log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StoredFile {
    /// The file's name in its log's directory.
    pub name: String,
    /// The file's length in bytes.
    pub bytes: u64,
    /// The byte range that `tail_crc` covers.
    pub tail: Range<u64>,
    /// CRC-32C of `tail`, as far as the file reaches.
    pub tail_crc: u32,
}
