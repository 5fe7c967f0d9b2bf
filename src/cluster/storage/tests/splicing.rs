//! Tests splicing: a log keeps a large batch, or a long run of fetched batches, in its receive
//! buffer instead of copying it.

use bytes::Bytes;

use super::bench::directory;
use super::rig::{Rig, Settings};
use super::shard::{EPOCH, fill};
use crate::cluster::storage::{Runs, forget_oldest};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{DurabilityMode, GroupCommit, LogLayout, Offset, Preparation};

const POOL_BYTES: usize = 4 << 20;
const RECORDS_AT: usize = 77;

fn batch(value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    builder.start(0);
    builder.push(0, None, &(0..value_bytes).map(|at| (at % 251) as u8).collect::<Vec<_>>());
    builder.finish().to_vec()
}

/// Copies `records` into a frame in the shard's memory pool, as if they had been received there,
/// and returns that copy. Returns `None` if the pool does not take the frame.
fn receive(rig: &Rig, records: &[u8]) -> Option<Bytes> {
    let frame = [&[0; RECORDS_AT], records].concat();
    let mut buffer = rig.storage.frame_memory()(RECORDS_AT..frame.len(), frame.len())?;
    (*buffer).as_mut().copy_from_slice(&frame);
    Some(buffer.freeze().slice(RECORDS_AT..))
}

/// Appends the batches of `records` as a leader. Returns them as stored.
fn append(rig: &mut Rig, records: &Bytes) -> Vec<Vec<u8>> {
    let log = &mut rig.replicas[0].log;
    let appended = record::batches(records).map(|found| {
        let (batch, end) = (records.slice(found.unwrap().1), log.log_end_offset());
        log.append_received(&batch, end, end.plus(1), EPOCH, true).unwrap();
        let mut stored = batch.to_vec();
        record::stamp(&mut stored, end, EPOCH);
        stored
    });
    appended.collect()
}

/// Runs `test` on several kinds of log that end at offset 2. `test` returns the batches that it
/// appended, which must then be readable from memory, from disk and after a crash.
fn with_each_log(test: impl Fn(&mut Rig) -> Vec<Vec<u8>>) {
    for mode in [DurabilityMode::PageCache, DurabilityMode::Direct] {
        for preparation in [Preparation::Growing, Preparation::Recycle] {
            let Some(root) = directory(mode) else { continue };
            let mut settings = Settings { logs: 1, ..Settings::small(mode, LogLayout::Segments) };
            (settings.log.segment_bytes, settings.log.memory_bytes) = (8 << 20, POOL_BYTES);
            settings.storage.preparation = Some(preparation);
            let mut rig = Rig::with_pool(root.path(), &settings, POOL_BYTES);
            let expected = [fill(&mut rig, 1), test(&mut rig).concat()].concat();
            rig.turn([0]);
            rig.settle();
            assert!(rig.read(0).unwrap() == expected, "{mode}, {preparation:?}");
            while forget_oldest(&mut rig.replicas[0].log) {}
            assert!(rig.read(0).unwrap() == expected, "{mode}, {preparation:?}");
            drop(rig);
            assert!(Rig::start(root.path(), &settings).read(0).unwrap() == expected);
        }
    }
}

/// Returns how many bytes a fetch would send directly from the memory of `records`.
fn shared_bytes(rig: &Rig, records: &Bytes) -> usize {
    let (log, mut pieces, mut whole) = (&rig.replicas[0].log, Vec::new(), Vec::new());
    log.read_as(Offset(2), log.log_end_offset(), usize::MAX, Runs::Split, &mut pieces).unwrap();
    log.read(Offset(2), log.log_end_offset(), usize::MAX, &mut whole).unwrap();
    assert!(pieces.concat() == whole.concat());
    assert!(
        whole.iter().all(|run| record::batches(run).last().unwrap().unwrap().1.end == run.len())
    );
    pieces.retain(|piece| records.as_ptr_range().contains(&piece.as_ptr()));
    pieces.iter().map(Bytes::len).sum()
}

#[test]
fn only_the_ends_of_received_batches_are_copied() {
    with_each_log(|rig| {
        let mut stored = Vec::new();
        for count in [1, 1, 4, 3, 1] {
            let records = receive(rig, &batch(200_000).repeat(count)).unwrap();
            stored.extend(append(rig, &records));
            assert!(shared_bytes(rig, &records) > records.len() * 9 / 10);
        }
        stored
    });
}

/// Returns `count` batches that continue the log and carry their base offsets and leader epoch, as
/// a leader would send them.
fn fetched(rig: &Rig, value_bytes: usize, count: usize) -> Vec<Vec<u8>> {
    let stamped = |offset| {
        let mut batch = batch(value_bytes);
        record::stamp(&mut batch, Offset(offset), EPOCH);
        batch
    };
    (rig.replicas[0].log.log_end_offset().0..).take(count).map(stamped).collect()
}

#[test]
fn only_the_ends_of_a_fetched_run_are_copied_and_each_batch_can_be_read() {
    with_each_log(|rig| {
        let mut stored = Vec::new();
        for (value_bytes, count) in [(16_000, 8), (16_000, 50), (100, 900)] {
            let batches = fetched(rig, value_bytes, count);
            let records = receive(rig, &batches.concat()).unwrap();
            assert_eq!(rig.replicas[0].log.append_in_place(&records).unwrap(), count);
            assert!(shared_bytes(rig, &records) > records.len() * 9 / 10);
            stored.extend(batches);
        }
        for (offset, batch) in (2..).map(Offset).zip(&stored) {
            let mut pieces = Vec::new();
            rig.replicas[0]
                .log
                .read_as(offset, offset.plus(1), 1, Runs::Split, &mut pieces)
                .unwrap();
            assert!(pieces.concat() == *batch, "{offset}");
        }
        stored
    });
}

#[test]
fn a_run_ends_before_a_gap_and_can_be_truncated_anywhere() {
    for kept in 0..=5 {
        with_each_log(|rig| {
            let mut batches = fetched(rig, 16_000, 8);
            batches.remove(5);
            let records = receive(rig, &batches.concat()).unwrap();
            let log = &mut rig.replicas[0].log;
            assert_eq!(log.append_in_place(&records).unwrap(), 5);
            log.truncate(&mut rig.disk, Offset(2 + kept as i64)).unwrap();
            batches.truncate(kept);
            [batches, append(rig, &batch(10).into())].concat()
        });
    }
}

#[test]
fn a_whole_group_gathers_large_batches_into_longer_direct_writes() {
    let mode = DurabilityMode::Direct;
    for (group_commit, written) in [(GroupCommit::Bounded, 5), (GroupCommit::Whole, 20)] {
        let Some(root) = directory(mode) else { continue };
        let mut settings = Settings { logs: 1, ..Settings::small(mode, LogLayout::Segments) };
        (settings.log.segment_bytes, settings.log.memory_bytes) = (8 << 20, 32 << 20);
        settings.storage.group_commit = group_commit;
        settings.storage.preparation = Some(Preparation::Recycle);
        let mut rig = Rig::with_pool(root.path(), &settings, POOL_BYTES);
        let mut expected = vec![fill(&mut rig, 1)];
        let records = receive(&rig, &batch(200_000)).unwrap();
        expected.extend((0..20).flat_map(|_| append(&mut rig, &records)));
        rig.turn([0]);
        assert!(rig.disk.pending.len() <= 2, "{group_commit:?}");
        assert_eq!(rig.replicas[0].log.writes.tail.issued_offset(), Offset(2 + written));
        rig.settle();
        drop(rig);
        assert!(Rig::start(root.path(), &settings).read(0).unwrap() == expected.concat());
    }
}

#[test]
fn a_truncation_keeps_the_positions_of_unwritten_batches() {
    for kept in 0..4 {
        with_each_log(|rig| {
            let records = receive(rig, &batch(60_000)).unwrap();
            let mut stored: Vec<_> = (0..4).flat_map(|_| append(rig, &records)).collect();
            let (log, last) = (&mut rig.replicas[0].log, Offset(1 + kept as i64));
            let before = log.writes.tail.boundary(last);
            log.truncate(&mut rig.disk, last.plus(1)).unwrap();
            assert_eq!(log.writes.tail.boundary(last), before);
            stored.truncate(kept);
            [stored, append(rig, &batch(10).into()), append(rig, &records)].concat()
        });
    }
}

#[test]
fn frames_take_no_more_than_the_pool_and_other_memory_is_not_kept() {
    with_each_log(|rig| {
        let large = Bytes::from(batch(900_000));
        assert!(receive(rig, &batch(1000).repeat(40)).is_none());
        let held: Vec<_> = (0..10).map_while(|_| receive(rig, &large)).collect();
        assert_eq!(held.len(), POOL_BYTES / large.len());
        let stored = append(rig, &large);
        assert_eq!(shared_bytes(rig, &large), 0);
        let log = &mut rig.replicas[0].log;
        log.append_received(&held[0], Offset(9), Offset(10), EPOCH, true).unwrap_err();
        drop(held);
        assert_eq!((0..10).map_while(|_| receive(rig, &large)).collect::<Vec<_>>().len(), 4);
        stored
    });
}
