//! The trailer that ends each commit group of a log that recycles its files.
//!
//! A torn write leaves stale sectors in such a file, and a record's value in them can be any bytes,
//! valid batches included. So a batch belongs to the log only if the trailer of its group follows:
//! a tag, and a keyed digest of the group's batch headers. The key is in `partition.metadata`.
//! Neither it nor a digest ever leaves the broker, so no client can forge a trailer.
//!
//! A trailer takes the last bytes of the first sector that has space for it, after zeros.
//!
//! Hot path: four multiplications for each batch.

use std::path::Path;

use uuid::Uuid;

use super::checkpoint;
use super::scan::PADDING_UNIT_BYTES;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::segment::{list_segments, segment_path};
use crate::kafka::types::Offset;

pub(in crate::cluster::storage) const TRAILER_BYTES: usize = 16;

/// The first half of every trailer. Each byte has its high bit set, so that with any number of
/// zeros before it, it would parse as a batch header with a negative offset or length, or no
/// length.
const TAG: [u8; 8] = [0xa7, 0xc3, 0xd2, 0xe9, 0xf1, 0x8b, 0x96, 0xbd];

/// The leading bytes of a batch header that the digest covers, rounded up to whole words. They
/// include the base offset, length, leader epoch, CRC and last offset delta.
const DIGESTED_BYTES: usize = 28;
const WORD_BYTES: usize = 7;
const PRIME: u64 = (1 << 61) - 1;

/// The secret key of a log's trailer digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Key(u64);

impl Key {
    pub(in crate::cluster::storage) fn random() -> Key {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        Key::from(high ^ low)
    }

    pub(in crate::cluster::storage) fn number(self) -> u64 {
        self.0
    }
}

impl From<u64> for Key {
    fn from(number: u64) -> Key {
        Key(number % PRIME)
    }
}

/// The trailer settings in a log's `partition.metadata`, which exist once the log has recycled its
/// files. A trailer ends each write, and tells its batches from a recycled file's old contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Trailers {
    pub(in crate::cluster::storage) key: Key,
    /// The offset from which commit groups need a trailer; `None` once the log no longer recycles
    /// its files. The offset is raised only past batches that are on the device.
    pub(in crate::cluster::storage) from: Option<Offset>,
}

impl Trailers {
    /// Loads the settings of the log in `directory`. Batches below its recovery point are on the
    /// device, so they need no trailer either.
    pub(in crate::cluster::storage) fn load(
        directory: &Path,
    ) -> Result<Option<Trailers>, StorageError> {
        let Some((_, Some(stored))) = checkpoint::load_metadata(directory)? else {
            return Ok(None);
        };
        let recovery_point = checkpoint::load_recovery_point(directory)?;
        Ok(Some(Trailers { from: stored.from.map(|from| from.max(recovery_point)), ..stored }))
    }

    /// Stores a new value of [`Trailers::from`], which is durable once the directory is synced.
    pub(in crate::cluster::storage) fn store_from(
        directory: &Path,
        from: Offset,
    ) -> Result<(), StorageError> {
        let Some((topic_id, Some(stored))) = checkpoint::load_metadata(directory)? else {
            return Ok(());
        };
        let trailers = Trailers { from: Some(from), ..stored };
        checkpoint::store_metadata(directory, topic_id, Some(trailers))
    }

    /// Durably stores that batches below `offset` are valid without a trailer (the marker that ends
    /// each write), because a truncation is about to cut off the trailer of some that it keeps. The
    /// segments from the one that contains `recovery_point` on are synced first.
    pub(in crate::cluster::storage) fn waive_below(
        directory: &Path,
        offset: Offset,
        recovery_point: Offset,
    ) -> Result<(), StorageError> {
        let segments = list_segments(directory)?;
        let first = segments.partition_point(|base| *base <= recovery_point).saturating_sub(1);
        for path in segments[first..].iter().map(|base| segment_path(directory, *base)) {
            let synced = device::sync_data(&device::open_segment(&path, false, false)?);
            synced.map_err(StorageError::io("sync the segment", &path))?;
        }
        Trailers::store_from(directory, offset)?;
        device::sync_directory(directory)
    }
}

/// The digest in a commit group's trailer: a polynomial whose coefficients are the words of the
/// batch headers, evaluated at the key. Two different groups of up to `n` batches have the same
/// digest for at most `4n` of the 2^61 keys.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct Digest {
    key: Key,
    value: u64,
}

impl Digest {
    pub(in crate::cluster::storage) fn new(key: Key) -> Digest {
        Digest { key, value: 1 }
    }

    /// Adds the header at the start of `batch`.
    pub(in crate::cluster::storage) fn add(&mut self, batch: &[u8]) {
        for word in batch[..DIGESTED_BYTES].as_chunks::<WORD_BYTES>().0 {
            let mut bytes = [0; 8];
            bytes[..WORD_BYTES].copy_from_slice(word);
            let sum = self.value + u64::from_le_bytes(bytes);
            let product = u128::from(sum) * u128::from(self.key.0);
            let folded = (product as u64 & PRIME) + (product >> 61) as u64;
            self.value = (folded & PRIME) + (folded >> 61);
        }
    }

    pub(in crate::cluster::storage) fn trailer(self) -> [u8; TRAILER_BYTES] {
        let mut trailer = [0; TRAILER_BYTES];
        trailer[..TAG.len()].copy_from_slice(&TAG);
        trailer[TAG.len()..].copy_from_slice(&self.value.to_be_bytes());
        trailer
    }
}

/// Returns the byte position after the trailer of a commit group whose batches end at
/// `batches_end`.
pub(in crate::cluster::storage) fn end_after(batches_end: u64) -> u64 {
    (batches_end + TRAILER_BYTES as u64).next_multiple_of(PADDING_UNIT_BYTES as u64)
}

/// Returns the trailer at the end of `gap`, if only zeros precede it.
pub(in crate::cluster::storage) fn find(gap: &[u8]) -> Option<[u8; TRAILER_BYTES]> {
    let (zeros, trailer) = gap.split_last_chunk::<TRAILER_BYTES>()?;
    (trailer.starts_with(&TAG) && zeros.iter().all(|byte| *byte == 0)).then_some(*trailer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trailer(key: u64, headers: &[[u8; DIGESTED_BYTES]]) -> [u8; TRAILER_BYTES] {
        let mut digest = Digest::new(Key::from(key));
        headers.iter().for_each(|header| digest.add(header));
        digest.trailer()
    }

    /// This pins the digest's definition, on which stored files depend.
    #[test]
    fn the_digest_is_the_polynomial() {
        let (key, word) = (PRIME - 2, (1 << 56) - 1);
        let step = |value: u128, _| (value + word) * u128::from(key) % u128::from(PRIME);
        let expected = ((0..8).fold(1, step) as u64).to_be_bytes();
        assert_eq!(trailer(key, &[[0xff; DIGESTED_BYTES]; 2])[..], [TAG, expected].concat());
    }

    #[test]
    fn every_digested_byte_and_the_number_of_batches_count() {
        let (key, zeros) = (0x0123_4567_89ab_cdef, [0; DIGESTED_BYTES]);
        assert_ne!(trailer(key, &[zeros]), trailer(key, &[zeros; 2]));
        for at in 0..DIGESTED_BYTES {
            let mut other = zeros;
            other[at] = 1;
            assert_ne!(trailer(key, &[zeros]), trailer(key, &[other]), "{at}");
        }
    }
}
