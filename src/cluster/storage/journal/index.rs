//! Encodes and reads the index of a full data file, and rebuilds its damaged parts.
//!
//! Each entry has its own checksum, so a read checks only the entries that it fetches. The catalog
//! has a digest of each extent's places. It is part of those checksums, so that a stale or
//! misplaced entry is invalid too, and it proves that rebuilt places equal the lost ones.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::BufMut;

use super::format::{Change, GROUP_HEADER_BYTES, LogId, PLACE_BYTES, Place};
use super::recovery::{group_at, located_entries};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::format::scan::{PADDING_UNIT_BYTES, Window};
use crate::kafka::record::parse_batch;
use crate::kafka::types::{Offset, crc};

const ENTRY_BYTES: usize = PLACE_BYTES + size_of::<u32>();
/// The number of entries, a page's worth, at which a search stops bisecting and reads them all.
const BISECTED_ENTRIES_MIN: usize = 4096 / ENTRY_BYTES;

/// The entries that one extent has in its file's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IndexPart {
    /// The byte position of the first entry in the file.
    pub(super) position: u32,
    pub(super) count: u32,
    /// The CRC-32C of all the places, without the entries' checksums.
    pub(super) digest: u32,
}

impl IndexPart {
    /// Appends the entries for `places` to `out`. They belong at byte `position` of the file.
    pub(super) fn encode(places: &[Place], position: u32, out: &mut Vec<u8>) -> IndexPart {
        let mut bytes = Vec::with_capacity(places.len() * PLACE_BYTES);
        places.iter().for_each(|place| place.encode(&mut bytes));
        let part = IndexPart { position, count: places.len() as u32, digest: crc::crc32c(&bytes) };
        for (number, place) in bytes.chunks(PLACE_BYTES).enumerate() {
            out.put_slice(place);
            out.put_slice(&part.checksum(number, place));
        }
        part
    }

    fn checksum(&self, number: usize, place: &[u8]) -> [u8; 4] {
        (crc::crc32c(place) ^ self.digest.wrapping_add(number as u32)).to_be_bytes()
    }

    /// Returns up to `count_max` consecutive places, from that of the batch that contains `from`.
    /// They end before the first entry that is corrupt or cannot be read.
    pub(super) fn read(&self, file: &File, from: Offset, count_max: usize) -> Vec<Place> {
        let (mut low, mut high) = (0, self.count as usize);
        while high - low > BISECTED_ENTRIES_MIN {
            let middle = low.midpoint(high);
            match self.read_entries(file, middle..middle + 1).first() {
                Some(place) if place.end_offset <= from => low = middle + 1,
                _ => high = middle,
            }
        }
        let mut places = self.read_entries(file, low..(self.count as usize).min(low + count_max));
        places.retain(|place| place.end_offset > from);
        places
    }

    fn read_entries(&self, file: &File, numbers: Range<usize>) -> Vec<Place> {
        let mut bytes = vec![0; numbers.len() * ENTRY_BYTES];
        let position = u64::from(self.position) + (numbers.start * ENTRY_BYTES) as u64;
        if file.read_exact_at(&mut bytes, position).is_err() {
            return Vec::new();
        }
        let places = bytes.chunks(ENTRY_BYTES).zip(numbers).map_while(|(entry, number)| {
            let (place, checksum) = entry.split_first_chunk::<PLACE_BYTES>()?;
            (*checksum == self.checksum(number, place)).then(|| Place::decode(place))
        });
        places.collect()
    }

    /// Finds the places in the groups of `file`, for the extent of `log` that begins at `start`.
    /// Returns none unless they are exactly those that were indexed. With `repairs`, it also writes
    /// their entries back.
    pub(super) fn rebuild(
        &self,
        file: &File,
        path: &Path,
        log: LogId,
        start: Offset,
        repairs: bool,
    ) -> Result<Vec<Place>, StorageError> {
        let mut window = Window::new(file, path)?;
        window.shrink_to(window.length().min(self.position.into()));
        let (mut places, mut at) = (Vec::<Place>::new(), 0);
        while at < window.length() {
            // The file may span incarnations with different block sizes, and the digest exposes a
            // stale or missing group. So any intact group counts, and anything else is skipped.
            let entries = group_at(&mut window, at, |_| true)?.unwrap_or_default();
            for (entry, position) in located_entries(entries, at) {
                if entry.log == log
                    && matches!(entry.change, Change::Append { .. })
                    && let Ok(batch) = parse_batch(entry.payload)
                    && batch.base_offset >= start
                {
                    // After a truncation or a restart, a batch replaces those at its offsets.
                    let kept = places.partition_point(|old| old.end_offset <= batch.base_offset);
                    places.truncate(kept);
                    let (end_offset, length) = (batch.end_offset(), batch.size_bytes as u32);
                    places.push(Place { end_offset, position, length });
                }
            }
            at += (GROUP_HEADER_BYTES + entries.len()).next_multiple_of(PADDING_UNIT_BYTES) as u64;
        }
        // An entry in a later file may have truncated the log before this file was indexed.
        places.truncate(self.count as usize);
        let mut bytes = Vec::new();
        if IndexPart::encode(&places, self.position, &mut bytes) != *self {
            return Ok(Vec::new());
        }
        if repairs && let Ok(file) = device::open_segment(path, false, false) {
            // If this write fails or is torn, a later read rebuilds the places again.
            let written = file.write_all_at(&bytes, self.position.into());
            let _ = written.and_then(|()| device::sync_data(&file));
        }
        Ok(places)
    }
}
