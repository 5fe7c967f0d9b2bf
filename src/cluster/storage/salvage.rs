//! Saves a copy of records that a log is about to drop, in no more space than they take in the log.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;

use super::disk::{device, space};
use super::format::scan::Window;
use super::journal::link::Link;
use super::open::make_directory;
use super::segment::{list_segments, segment_path};
use super::{StorageError, StoredBatch, StoredBatches};
use crate::kafka::types::Offset;

/// Durably saves the batches of `offsets` as segments in the directory `to`. A segment that the log
/// is about to unlink is hard-linked instead of copied. The call blocks.
pub(crate) fn keep_records(
    directory: &Path,
    offsets: Range<Offset>,
    to: &Path,
) -> Result<(), StorageError> {
    make_directory(to)?;
    if Link::load(directory)?.is_some() {
        copy_journaled(directory, &offsets, to)?;
        return device::sync_directory(to);
    }
    let segments = list_segments(directory)?;
    let first = segments.partition_point(|base| *base <= offsets.start).saturating_sub(1);
    for &base in segments[first..].iter().take_while(|base| **base < offsets.end) {
        let (segment, link) = (segment_path(directory, base), segment_path(to, base));
        if base > offsets.start {
            fs::hard_link(segment, &link).map_err(StorageError::io("link the segment", &link))?;
        } else {
            copy_batches(&segment, base, &offsets, to)?;
        }
    }
    device::sync_directory(to)
}

fn copy_journaled(
    directory: &Path,
    offsets: &Range<Offset>,
    to: &Path,
) -> Result<(), StorageError> {
    let batches = || {
        let is_wanted = |batch: &Result<StoredBatch, StorageError>| {
            batch.as_ref().map_or(true, |StoredBatch { header, .. }| {
                header.end_offset() > offsets.start && header.base_offset < offsets.end
            })
        };
        StoredBatches::open(directory).map(|batches| batches.filter(is_wanted))
    };
    let (mut first, mut total) = (None, 0);
    for batch in batches()? {
        let StoredBatch { header, .. } = batch?;
        (first, total) = (first.or(Some(header.base_offset)), total + header.size_bytes as u64);
    }
    let Some(first) = first else { return Ok(()) };
    write_segment(&segment_path(to, first), total, batches()?.map(|batch| Ok(batch?.bytes)))
}

fn copy_batches(
    segment: &Path,
    base: Offset,
    offsets: &Range<Offset>,
    to: &Path,
) -> Result<(), StorageError> {
    let file = File::open(segment).map_err(StorageError::io("open the segment", segment))?;
    let mut window = Window::new(&file, segment)?;
    let (mut position, mut next, mut first, mut batches) = (0, base, base, Vec::new());
    while next < offsets.end
        && let Some(header) = window.next_batch(&mut position, next)?
    {
        next = header.end_offset();
        if next > offsets.start {
            batches.push((position, header.size_bytes));
        } else {
            first = next;
        }
        position += header.size_bytes as u64;
    }
    let total = batches.iter().map(|&(_, bytes)| bytes as u64).sum();
    let read =
        |(position, bytes)| Ok(Bytes::copy_from_slice(&window.bytes(position, bytes)?[..bytes]));
    write_segment(&segment_path(to, first), total, batches.into_iter().map(read))
}

/// Durably writes `batches`, which take `total` bytes, to a new segment at `path`.
fn write_segment(
    path: &Path,
    total: u64,
    batches: impl Iterator<Item = Result<Bytes, StorageError>>,
) -> Result<(), StorageError> {
    let failed = |error| StorageError::io("copy the records", path)(error);
    let copy = File::create(path).map_err(failed)?;
    // Check for space first: filling the disk even briefly would fail other logs' writes, which
    // ends the broker.
    if !space::may_reserve(&copy, total) {
        return Err(failed(space::no_space()));
    }
    let mut writer = BufWriter::new(&copy);
    for batch in batches {
        writer.write_all(&batch?).map_err(failed)?;
    }
    writer.flush().and_then(|()| device::sync_all(&copy)).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::record::{self, BatchBuilder};
    use crate::kafka::types::LeaderEpoch;

    fn batches(offsets: Range<i64>) -> Vec<u8> {
        let batch = |offset| {
            let mut builder = BatchBuilder::default();
            builder.start(0);
            builder.push(0, None, b"value");
            let mut batch = builder.finish().to_vec();
            record::stamp(&mut batch, Offset(offset), LeaderEpoch(0));
            batch
        };
        offsets.flat_map(batch).collect()
    }

    #[test]
    fn only_the_dropped_batches_are_kept() {
        let log = tempfile::tempdir().unwrap();
        for base in [0, 10, 20, 30] {
            let preallocated = [batches(base..base + 10), vec![0; 4096]].concat();
            fs::write(segment_path(log.path(), Offset(base)), preallocated).unwrap();
        }
        let kept = log.path().join("kept");
        keep_records(log.path(), Offset(18)..Offset(30), &kept).unwrap();
        assert_eq!(list_segments(&kept).unwrap(), [Offset(18), Offset(20)]);
        assert_eq!(fs::read(segment_path(&kept, Offset(18))).unwrap(), batches(18..20));
    }
}
