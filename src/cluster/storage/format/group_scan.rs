//! Reads a segment whose end is unknown. Where the log has trailers, it gives a commit group's
//! batches only once the group's trailer has confirmed them.

use std::borrow::Borrow;
use std::fs::File;
use std::path::Path;

use super::scan::FileWindow;
use super::trailer::{self, Digest, Key, Trailers};
use crate::cluster::storage::StorageError;
use crate::kafka::record::BatchHeader;
use crate::kafka::types::Offset;

/// A batch and its position.
pub(in crate::cluster::storage) type Found = (u64, BatchHeader);

#[derive(Clone, Debug)]
pub(in crate::cluster::storage) struct GroupScan {
    /// With the first offset that needs a trailer.
    trailers: Option<(Key, Offset)>,
    position: u64,
    /// Offset after the last valid batch, confirmed or not.
    pub(in crate::cluster::storage) expected: Offset,
    /// Byte after the last batch given, and after its trailer if it has one.
    pub(in crate::cluster::storage) end_position: u64,
}

impl GroupScan {
    /// Of the segment at `base_offset`, which is followed by the one at `next`.
    pub(in crate::cluster::storage) fn new(
        trailers: Option<Trailers>,
        base_offset: Offset,
        next: Option<Offset>,
    ) -> GroupScan {
        // Stale bytes may follow a rolled segment until it is sealed.
        let limit = |from: Offset| next.map_or(from, |next| from.min(next));
        let trailers = trailers.and_then(|it| Some((it.key, limit(it.from?))));
        GroupScan { trailers, position: 0, expected: base_offset, end_position: 0 }
    }

    /// Replaces `group` with the next batches; gives `false` at the end of the segment's part of
    /// the log. `is_valid` gets each header, the bytes from it on, and whether padding precedes it.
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
