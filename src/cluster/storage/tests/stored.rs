//! Tests that `StoredBatches` reads what was appended, across segments and padding, up to the first
//! invalid bytes.

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::bench::{Bench, MODES};
use crate::cluster::storage::segment::segment_path;
use crate::cluster::storage::{StorageError, StoredBatches};
use crate::kafka::record::BatchBuilder;
use crate::kafka::types::Offset;

fn stored(bench: &Bench) -> Vec<bytes::Bytes> {
    let batches = StoredBatches::open(bench.directory.path()).expect("a directory");
    batches.map(|batch| batch.expect("readable").bytes).collect()
}

#[test]
fn everything_appended_is_read_in_every_mode() {
    for mode in MODES {
        let Some(mut bench) = Bench::of(mode) else { continue };
        assert!(stored(&bench).is_empty(), "{mode}");
        for _ in 0..12 {
            bench.append_some(20);
            bench.append(1, 60_000);
            bench.commit();
        }
        assert!(bench.segment_paths().len() > 1, "{mode}: across segments");
        let expected: Vec<_> = bench.batches.iter().map(|batch| batch.bytes.clone()).collect();
        assert!(stored(&bench) == expected, "{mode}");
    }
}

#[test]
fn the_log_ends_at_the_first_bytes_that_are_not_its_next_batch() {
    let mode = MODES[0];
    let Some(mut bench) = Bench::of(mode) else { return };
    for _ in 0..5 {
        bench.append(1, 1000);
    }
    bench.commit();
    let sizes: Vec<usize> = bench.batches.iter().map(|batch| batch.bytes.len()).collect();
    let third = (sizes[0] + sizes[1]) as u64;
    let file = OpenOptions::new().write(true).open(&bench.segment_paths()[0]).expect("a segment");
    file.write_all_at(&99_i64.to_be_bytes(), third).expect("written");
    assert_eq!(stored(&bench).len(), 2);
}

/// Writes segments at offsets 0 and 30, each longer than a reader's buffer and not yet trimmed.
/// Returns the first one's file and the end of its batches.
fn two_segments(directory: &Path) -> (File, u64) {
    let batch = |offset: i64| {
        let mut builder = BatchBuilder::default();
        builder.start(0);
        builder.push(0, None, &vec![7; 100_000]);
        [&offset.to_be_bytes()[..], &builder.finish()[8..]].concat()
    };
    let [first, _] = [0, 30].map(|base| {
        let bytes = (base..base + 30).map(batch).collect::<Vec<_>>().concat();
        let file = File::create(segment_path(directory, Offset(base))).unwrap();
        file.write_all_at(&bytes, 0).unwrap();
        file.set_len(4 << 20).unwrap();
        (file, bytes.len() as u64)
    });
    first
}

fn offsets(batches: &mut StoredBatches, count: usize) -> Result<Vec<i64>, StorageError> {
    batches.take(count).map(|batch| Ok(batch?.header.base_offset.0)).collect()
}

#[test]
fn a_segment_that_is_trimmed_under_the_reader_is_read_whole() {
    for before in [0, 1, 15, 30] {
        let directory = tempfile::tempdir().unwrap();
        let (file, end) = two_segments(directory.path());
        let mut batches = StoredBatches::open(directory.path()).unwrap();
        let mut read = offsets(&mut batches, before).unwrap();
        file.set_len(end).unwrap();
        read.extend(offsets(&mut batches, usize::MAX).unwrap());
        assert_eq!(read, (0..60).collect::<Vec<_>>(), "after {before}");
    }
}

#[test]
fn a_segment_that_expires_is_skipped_at_first_and_an_error_once_begun() {
    let recycle: fn(&File, &Path) = |file, _| file.write_all_at(&vec![1; 3 << 20], 0).unwrap();
    let free: fn(&File, &Path) = |file, renamed| {
        fs::remove_file(renamed).unwrap();
        file.set_len(256 << 10).unwrap();
    };
    for expire in [recycle, free] {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let (file, _) = two_segments(directory);
        let [mut listed, mut begun] = [(); 2].map(|()| StoredBatches::open(directory).unwrap());
        assert_eq!(offsets(&mut begun, 1).unwrap(), [0]);
        let renamed = directory.join("expired");
        fs::rename(segment_path(directory, Offset::ZERO), &renamed).unwrap();
        expire(&file, &renamed);
        assert_eq!(offsets(&mut listed, usize::MAX).unwrap(), (30..60).collect::<Vec<_>>());
        match offsets(&mut begun, usize::MAX) {
            Err(StorageError::Io { source, .. }) => assert_eq!(source.kind(), ErrorKind::NotFound),
            other => panic!("{other:?}"),
        }
        assert!(begun.next().is_none());
    }
}
