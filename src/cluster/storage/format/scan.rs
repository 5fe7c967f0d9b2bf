//! Steps through the batches in a segment's bytes, skipping the padding between commit groups.
//!
//! Direct modes fill the last block of a commit group with zeros. The block size with which a file
//! was written is not stored, but every block size is a multiple of [`PADDING_UNIT_BYTES`].
//! Skipping zeros one such unit at a time therefore always reaches the next group.
//!
//! Zeros and batches cannot be confused: a batch is accepted only with the expected next offset,
//! and a header that starts inside padding would have offset zero, which cannot follow another
//! batch. A segment never begins with padding, which `lookalike` relies on. Padding may end in a
//! `trailer`.

use std::borrow::Borrow;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::kafka::record::{BatchError, BatchHeader, HEADER_BYTES, parse_batch};
use crate::kafka::types::Offset;

use super::trailer;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::allocation::PIECE_BYTES;

/// The unit in which padding is skipped, in bytes. It is the smallest block that any device writes.
pub(in crate::cluster::storage) const PADDING_UNIT_BYTES: usize = 512;

/// What a scan finds at a position in a segment.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) enum Step {
    /// The expected next batch. Its CRC has not been checked.
    Batch(BatchHeader),
    /// Padding up to the next multiple of [`PADDING_UNIT_BYTES`], with its length in bytes. It
    /// consists of zeros, and may end in a commit group's trailer.
    Padding(usize),
    /// The input is too short to decide. The field is the number of bytes needed at least.
    Short(usize),
    /// Neither the next batch nor padding.
    Bad,
}

/// Looks at `bytes`, which start at byte `position` of a segment, for the batch with base offset
/// `expected`.
pub(in crate::cluster::storage) fn step(bytes: &[u8], position: u64, expected: Offset) -> Step {
    let length = PADDING_UNIT_BYTES - (position % PADDING_UNIT_BYTES as u64) as usize;
    if position > 0 && bytes.get(..length).and_then(trailer::find).is_some() {
        return Step::Padding(length);
    }
    match parse_batch(bytes) {
        Ok(header) if header.base_offset == expected && header.last_offset_delta >= 0 => {
            Step::Batch(header)
        }
        Err(BatchError::SizeMismatch { batch_bytes, .. })
            if batch_bytes > bytes.len() as i64 && starts_with(bytes, expected) =>
        {
            Step::Short(usize::try_from(batch_bytes).unwrap_or(usize::MAX))
        }
        _ => padding(bytes, position, length),
    }
}

fn starts_with(bytes: &[u8], expected: Offset) -> bool {
    bytes.get(..8) == Some(&expected.0.to_be_bytes()[..])
}

/// Classifies `bytes`, which do not begin with the expected batch. `length` is the distance to the
/// next padding boundary.
fn padding(bytes: &[u8], position: u64, length: usize) -> Step {
    match bytes.get(..length) {
        Some(_) if position == 0 => Step::Bad,
        Some(gap) if gap.iter().all(|byte| *byte == 0) => Step::Padding(length),
        Some(_) if bytes.len() >= HEADER_BYTES => Step::Bad,
        _ => Step::Short(length.max(HEADER_BYTES)),
    }
}

/// A `FileWindow` on a borrowed file.
pub(in crate::cluster::storage) type Window<'f> = FileWindow<&'f File, &'f Path>;

/// A buffered view of a file, whose buffer moves to wherever the reader reads.
#[derive(Debug)]
pub(in crate::cluster::storage) struct FileWindow<F, P> {
    file: F,
    path: P,
    length: u64,
    /// The file's bytes from position `start` on.
    buffer: Vec<u8>,
    start: u64,
    reads: u64,
}

impl<F: Borrow<File>, P: AsRef<Path>> FileWindow<F, P> {
    /// Creates a window on `file`, whose length is read only now.
    pub(in crate::cluster::storage) fn new(
        file: F,
        path: P,
    ) -> Result<FileWindow<F, P>, StorageError> {
        let metadata = file.borrow().metadata();
        let length =
            metadata.map_err(StorageError::io("read the segment's size", path.as_ref()))?.len();
        Ok(FileWindow { file, path, length, buffer: Vec::new(), start: 0, reads: 0 })
    }

    /// Returns the file's length in bytes, as last read.
    pub(in crate::cluster::storage) fn length(&self) -> u64 {
        self.length
    }

    /// Returns the number of reads from the file so far.
    pub(in crate::cluster::storage) fn reads(&self) -> u64 {
        self.reads
    }

    /// Ends the window at `length`, to which the file was truncated.
    pub(in crate::cluster::storage) fn shrink_to(&mut self, length: u64) {
        self.length = length;
        self.buffer.clear();
    }

    /// Returns the bytes from `position` on: at least `wanted` and at least a batch header, unless
    /// the file ends earlier. `position` must not be past the end.
    pub(in crate::cluster::storage) fn bytes(
        &mut self,
        position: u64,
        wanted: usize,
    ) -> Result<&[u8], StorageError> {
        let available = usize::try_from(self.length - position).unwrap_or(usize::MAX);
        let needed = wanted.max(PADDING_UNIT_BYTES).min(available);
        let end = self.start + self.buffer.len() as u64;
        if position < self.start || position + needed as u64 > end {
            let length = needed.max(PIECE_BYTES).min(available);
            self.buffer.resize(length, 0);
            self.start = position;
            self.reads += 1;
            let file: &File = self.file.borrow();
            file.read_exact_at(&mut self.buffer, position)
                .map_err(StorageError::io("read the segment", self.path.as_ref()))?;
        }
        Ok(&self.buffer[(position - self.start) as usize..])
    }

    /// Finds the batch with base offset `expected` at `position`, skipping any padding, and moves
    /// `position` to its start. The batch is complete, but its CRC is unchecked. Returns `None` if
    /// anything else is there, and leaves `position` where that begins.
    pub(in crate::cluster::storage) fn next_batch(
        &mut self,
        position: &mut u64,
        expected: Offset,
    ) -> Result<Option<BatchHeader>, StorageError> {
        let mut wanted = 0;
        while *position < self.length {
            let bytes = self.bytes(*position, std::mem::take(&mut wanted))?;
            match step(bytes, *position, expected) {
                Step::Batch(header) => return Ok(Some(header)),
                Step::Padding(length) => *position += length as u64,
                Step::Short(needed) if *position + needed as u64 <= self.length => wanted = needed,
                Step::Short(_) | Step::Bad => break,
            }
        }
        Ok(None)
    }

    /// Returns up to `length_max` bytes from `position` on, and at least one unless the file ends
    /// there.
    pub(in crate::cluster::storage) fn piece(
        &mut self,
        position: u64,
        length_max: usize,
    ) -> Result<&[u8], StorageError> {
        let bytes = self.bytes(position, 1)?;
        Ok(&bytes[..bytes.len().min(length_max)])
    }
}
