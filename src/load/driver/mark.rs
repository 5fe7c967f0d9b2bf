//! Tells whose a batch is, by the [`payload`] header of its first record.
//!
//! A valid header marks a batch as ackmark's, and its seed names the cell. Both survive a broker that
//! recompresses the batch or sets its timestamps.

use bytes::Bytes;

use super::payload::{self, HEADER_BYTES, Payload, PayloadHeader};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::clock;

/// `None` if `batch` is not ackmark's.
#[inline]
pub(super) fn of(batch: &[u8]) -> Option<PayloadHeader> {
    payload::parse_header(&record::first_value(batch).ok()??).ok()
}

pub(crate) fn is_ackmarks(batch: &[u8]) -> bool {
    of(batch).is_some()
}

/// The smallest batch that has a mark. Its record has no key.
pub(crate) fn keyless_batch() -> Bytes {
    let mut value = [0; HEADER_BYTES];
    Payload::new(0, HEADER_BYTES, 0.0).write(0, MonotonicTime::ZERO, &mut value);
    let mut builder = BatchBuilder::default();
    builder.start(clock::wall_ms());
    builder.push(0, None, &value);
    builder.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_zeros_nor_a_tombstone_nor_a_short_value_is_ackmarks() {
        assert!(is_ackmarks(&keyless_batch()));
        for value in [Some(&[0; HEADER_BYTES][..]), Some(b"order"), Some(b""), None] {
            let mut builder = BatchBuilder::default();
            builder.start(0);
            builder.push_nullable(0, None, value);
            assert!(!is_ackmarks(&builder.finish()), "{value:?}");
        }
    }
}
