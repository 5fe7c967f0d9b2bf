//! Compares replicas batch by batch and byte for byte.

use bytes::Bytes;

use crate::kafka::types::Offset;

/// One batch of a replica's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The offset of the batch's first record.
    pub base_offset: Offset,
    /// The offset after the batch's last record.
    pub end_offset: Offset,
    /// The batch as it is stored.
    pub bytes: Bytes,
}

/// The first difference between a partition's replicas below the high watermark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The offset at which the differing batches begin.
    pub offset: Offset,
    /// The index of the replica that differs from the first replica.
    pub replica: usize,
}

/// Compares each replica with the first, a batch at a time. Returns the first difference among the
/// batches that begin below `high_watermark`. The replicas' iterators begin at the offset `start`.
///
/// # Errors
/// Returns the first error from reading a replica.
pub fn first_divergence<E>(
    replicas: &mut [impl Iterator<Item = Result<Batch, E>>],
    start: Offset,
    high_watermark: Offset,
) -> Result<Option<Divergence>, E> {
    let Some((first, others)) = replicas.split_first_mut() else { return Ok(None) };
    let mut next = start;
    while next < high_watermark {
        let expected = first.next().transpose()?;
        for (index, other) in others.iter_mut().enumerate() {
            if other.next().transpose()? != expected {
                return Ok(Some(Divergence { offset: next, replica: index + 1 }));
            }
        }
        match expected {
            Some(batch) => next = batch.end_offset,
            // All replicas end at this offset, so they do not differ. Records that all of them lack
            // are reported by `verdict::judge` instead.
            None => break,
        }
    }
    Ok(None)
}
