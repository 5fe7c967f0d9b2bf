//! Scans a segment whose end is unknown. In a log that recycles its files, each commit group
//! (appends that were written together) ends in a trailer, and its batches are returned only once
//! that trailer has confirmed them.

use std::borrow::Borrow;
use std::fs::File;
use std::path::Path;

use super::scan::FileWindow;
use super::trailer::{self, Digest, Key, Trailers};
use crate::cluster::storage::StorageError;
use crate::kafka::record::BatchHeader;
use crate::kafka::types::Offset;

/// A batch's byte position in its segment, and its header.
pub(in crate::cluster::storage) type Found = (u64, BatchHeader);

#[derive(Clone, Debug)]
pub(in crate::cluster::storage) struct GroupScan {
    /// The key of the trailers, which mark each write as complete, and the first offset that needs
    /// one; `None` if the log needs no trailers.
    trailers: Option<(Key, Offset)>,
    position: u64,
    /// The offset after the last valid batch, whether or not a trailer has confirmed it.
    pub(in crate::cluster::storage) expected: Offset,
    /// The byte position after the last batch returned, and after its trailer if it has one.
    pub(in crate::cluster::storage) end_position: u64,
}

impl GroupScan {
    /// Starts a scan of the segment at `base_offset`. `next` is the base offset of the following
    /// segment, if there is one.
    pub(in crate::cluster::storage) fn new(
        trailers: Option<Trailers>,
        base_offset: Offset,
        next: Option<Offset>,
    ) -> GroupScan {
        // Accept no batch at or past the next segment's base offset without a trailer, because a
        // recycled file's old contents may follow a rolled segment's batches until it is trimmed or
        // zeroed.
        let limit = |from: Offset| next.map_or(from, |next| from.min(next));
        let trailers = trailers.and_then(|stored| Some((stored.key, limit(stored.from?))));
        GroupScan { trailers, position: 0, expected: base_offset, end_position: 0 }
    }

    /// Replaces the contents of `group` with the next batches. Returns `false` at the end of the
    /// segment's valid data. `is_valid` is called with each header, the bytes from that header on,
    /// and whether padding precedes it.
    pub(in crate::cluster::storage) fn next_group<F: Borrow<File>, P: AsRef<Path>>(
        &mut self,
        window: &mut FileWindow<F, P>,
        mut is_valid: impl FnMut(&BatchHeader, &[u8], bool) -> bool,
        group: &mut Vec<Found>,
    ) -> Result<bool, StorageError> {
        group.clear();
        let needed = self.trailers.filter(|(_, from)| *from <= self.expected);
        let mut digest = needed.map(|(key, _)| Digest::new(key));
        let mut position = self.position;
        while let Some(header) = window.next_batch(&mut position, self.expected)? {
            let batch_end = position + header.size_bytes as u64;
            let trailer_end = trailer::end_after(batch_end);
            let length = (trailer_end - position) as usize;
            let bytes = window.bytes(position, length)?;
            if !is_valid(&header, bytes, position > self.position) {
                break;
            }
            group.push((position, header));
            (position, self.position, self.expected) = (batch_end, batch_end, header.end_offset());
            let found = bytes.get(header.size_bytes..length).and_then(trailer::find);
            if let Some(digest) = &mut digest {
                digest.add(bytes);
                match found {
                    None => continue,
                    Some(found) if found != digest.trailer() => break,
                    Some(_) => {}
                }
            }
            self.end_position = if found.is_some() { trailer_end } else { batch_end };
            return Ok(true);
        }
        group.clear();
        Ok(false)
    }
}
