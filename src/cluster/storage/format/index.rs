//! The sparse offset index of a segment, with one entry per few KiB of log, in memory and on disk.
//!
//! The file (`%020d.index`) is written when a segment gets no more appends: at its roll, at a clean
//! close, or after recovery. It only saves a scan, so an invalid file is ignored.
//!
//! All numbers are big-endian, with their sizes in bytes: `AKIX` and the version (4), entries of
//! relative offset and position (4 + 4, as in Kafka's offset index), then end offset (8), end
//! position (8), largest timestamp (8) and the CRC-32C of everything before it (4). Version 0 has
//! neither the first eight bytes nor the timestamp.

use std::fs;
use std::path::Path;

use crate::kafka::types::{Offset, crc};

use super::checkpoint;
use crate::cluster::storage::StorageError;

/// The bytes of log between two index entries (Kafka's `index.interval.bytes`), and so roughly the
/// furthest that a reader must scan.
const INTERVAL_BYTES: u64 = 4096;

const ENTRY_BYTES: usize = 8;
const MAGIC: [u8; 4] = *b"AKIX";
pub(in crate::cluster::storage) const VERSION: u32 = 1;

/// Returns the version in the first `bytes` of an index file, or `None` if they lack the magic.
pub(in crate::cluster::storage) fn version(bytes: &[u8]) -> Option<u32> {
    bytes.strip_prefix(&MAGIC)?.first_chunk().copied().map(u32::from_be_bytes)
}

/// An index entry, which locates the start of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    /// The batch's base offset minus the segment's.
    relative_offset: u32,
    /// The batch's byte position in the segment.
    position: u32,
}

/// The sparse index of one segment. Invariant: offsets and positions in `entries` increase
/// strictly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Index {
    base_offset: Offset,
    entries: Vec<Entry>,
}

/// The contents of an index file.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct StoredIndex {
    pub(in crate::cluster::storage) index: Index,
    /// The offset after the segment's last batch.
    pub(in crate::cluster::storage) end_offset: Offset,
    /// The byte position after the segment's last batch.
    pub(in crate::cluster::storage) end_position: u64,
    /// The segment's largest timestamp in milliseconds; `None` in version 0.
    pub(in crate::cluster::storage) largest_timestamp_ms: Option<i64>,
}

impl Index {
    pub(in crate::cluster::storage) fn new(base_offset: Offset) -> Index {
        Index { base_offset, entries: Vec::new() }
    }

    /// Adds an entry for the batch at byte `position`, unless the last entry is less than
    /// `INTERVAL_BYTES` before it.
    pub(in crate::cluster::storage) fn note(&mut self, base_offset: Offset, position: u64) {
        let last = self.entries.last().map(|entry| u64::from(entry.position));
        if last.is_some_and(|last| position < last + INTERVAL_BYTES) {
            return;
        }
        let relative = u32::try_from(base_offset.0 - self.base_offset.0);
        if let (Ok(relative_offset), Ok(position)) = (relative, u32::try_from(position)) {
            self.entries.push(Entry { relative_offset, position });
        }
    }

    /// Returns the lowest byte position at which [`Index::note`] adds an entry.
    pub(in crate::cluster::storage) fn next_position(&self) -> u64 {
        self.entries.last().map_or(0, |last| u64::from(last.position) + INTERVAL_BYTES)
    }

    /// Returns the offset and byte position of the last indexed batch at or before `offset`, or the
    /// segment's start if there is none.
    pub(in crate::cluster::storage) fn floor(&self, offset: Offset) -> (Offset, u64) {
        let after = self.first_after(offset);
        match after.checked_sub(1) {
            Some(at) => self.at(at),
            None => (self.base_offset, 0),
        }
    }

    /// Returns the byte position of the first indexed batch after `offset`.
    pub(in crate::cluster::storage) fn ceiling(&self, offset: Offset) -> Option<u64> {
        let after = self.first_after(offset);
        self.entries.get(after).map(|entry| u64::from(entry.position))
    }

    /// Forgets batches that start at or after `offset`.
    pub(in crate::cluster::storage) fn truncate(&mut self, offset: Offset) {
        let kept = self.first_after(Offset(offset.0 - 1));
        self.entries.truncate(kept);
    }

    /// Writes the index file, which is durable once the directory is synced.
    pub(in crate::cluster::storage) fn store(
        &self,
        path: &Path,
        end_offset: Offset,
        end_position: u64,
        largest_timestamp_ms: i64,
    ) -> Result<(), StorageError> {
        checkpoint::replace(path, &self.encode(end_offset, end_position, largest_timestamp_ms))
    }

    pub(in crate::cluster::storage) fn encode(
        &self,
        end_offset: Offset,
        end_position: u64,
        largest_timestamp_ms: i64,
    ) -> Vec<u8> {
        let mut bytes = [MAGIC, VERSION.to_be_bytes()].concat();
        for entry in &self.entries {
            bytes.extend_from_slice(&entry.relative_offset.to_be_bytes());
            bytes.extend_from_slice(&entry.position.to_be_bytes());
        }
        bytes.extend_from_slice(&end_offset.0.to_be_bytes());
        bytes.extend_from_slice(&end_position.to_be_bytes());
        bytes.extend_from_slice(&largest_timestamp_ms.to_be_bytes());
        let crc = crc::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Reads an index file. Returns `None` if it is missing or invalid.
    pub(in crate::cluster::storage) fn load(
        path: &Path,
        base_offset: Offset,
    ) -> Option<StoredIndex> {
        let bytes = fs::read(path).ok()?;
        let (body, crc) = bytes.split_last_chunk::<4>()?;
        if crc::crc32c(body) != u32::from_be_bytes(*crc) {
            return None;
        }
        let (body, largest_timestamp_ms) = match version(body) {
            None => (body, None),
            Some(_) => {
                let (rest, timestamp) = body[8..].split_last_chunk::<8>()?;
                (rest, Some(i64::from_be_bytes(*timestamp)))
            }
        };
        let (rest, end_position) = body.split_last_chunk::<8>()?;
        let (rest, end_offset) = rest.split_last_chunk::<8>()?;
        let end_offset = Offset(i64::from_be_bytes(*end_offset));
        if end_offset < base_offset {
            return None;
        }
        let (entries, []) = rest.as_chunks::<ENTRY_BYTES>() else { return None };
        let entries = entries.iter().map(|entry| {
            let value = u64::from_be_bytes(*entry);
            Entry { relative_offset: (value >> 32) as u32, position: value as u32 }
        });
        Some(StoredIndex {
            index: Index { base_offset, entries: entries.collect() },
            end_offset,
            end_position: u64::from_be_bytes(*end_position),
            largest_timestamp_ms,
        })
    }

    fn first_after(&self, offset: Offset) -> usize {
        let relative = offset.0 - self.base_offset.0;
        self.entries.partition_point(|entry| i64::from(entry.relative_offset) <= relative)
    }

    fn at(&self, at: usize) -> (Offset, u64) {
        let entry = self.entries[at];
        (self.base_offset.plus(i64::from(entry.relative_offset)), u64::from(entry.position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index() -> Index {
        let mut index = Index::new(Offset(100));
        for batch in 0..10 {
            index.note(Offset(100 + batch * 5), batch as u64 * 3000);
        }
        index
    }

    #[test]
    fn entries_are_sparse_and_found_from_both_sides() {
        let index = index();
        assert_eq!(index.entries.len(), 5, "every second batch: {index:?}");
        assert_eq!(index.floor(Offset(100)), (Offset(100), 0));
        assert_eq!(index.floor(Offset(109)), (Offset(100), 0));
        assert_eq!(index.floor(Offset(110)), (Offset(110), 6000));
        assert_eq!(index.ceiling(Offset(109)), Some(6000));
        assert_eq!(index.ceiling(Offset(140)), None);
    }

    #[test]
    fn a_stored_index_comes_back_and_a_damaged_one_does_not() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("x.index");
        let mut index = index();
        index.truncate(Offset(120));
        assert_eq!(index.entries.len(), 2);
        index.store(&path, Offset(120), 12_000, 7).expect("stored");
        let stored = StoredIndex {
            index,
            end_offset: Offset(120),
            end_position: 12_000,
            largest_timestamp_ms: Some(7),
        };
        assert_eq!(Index::load(&path, Offset(100)), Some(stored));
        assert_eq!(Index::load(&path, Offset(121)), None, "it ends before its segment begins");

        let mut bytes = fs::read(&path).expect("bytes");
        bytes[3] ^= 1;
        fs::write(&path, bytes).expect("written");
        assert_eq!(Index::load(&path, Offset(100)), None);
        fs::write(&path, b"abc").expect("written");
        assert_eq!(Index::load(&path, Offset(100)), None);
    }
}
