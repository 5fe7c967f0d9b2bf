//! Tests the guarantees of a shard's storage other than crash safety.

use std::fs;

use tempfile::TempDir;

use super::bench::directory;
use super::power;
use super::power_loss::is_long;
use super::rig::{Rig, Settings, batch};
use crate::cluster::storage::segment::{list_names, list_segments, segment_path};
use crate::cluster::storage::{StorageError, StoredBatches, check_versions};
use crate::kafka::types::{
    DurabilityMode, GroupCommit, KnownProducer, LeaderEpoch, LogLayout, Offset, ProducerId, TopicId,
};

pub(super) const EPOCH: LeaderEpoch = LeaderEpoch(0);

pub(super) fn fsync(layout: LogLayout) -> (TempDir, Settings) {
    (directory(DurabilityMode::Fsync).unwrap(), Settings::small(DurabilityMode::Fsync, layout))
}

/// Commits `count` batches to the first log. They are sized so that three fill a segment, and each
/// takes one block of the journal.
pub(super) fn fill(rig: &mut Rig, count: usize) -> Vec<u8> {
    let commit = |_| {
        let batch = rig.append(0, EPOCH, &[7; 3500]);
        rig.turn([0]);
        rig.settle();
        batch
    };
    (0..count).map(commit).collect::<Vec<_>>().concat()
}

/// Creates the directories of all logs, for which their first batches would wait.
fn make_files(rig: &mut Rig) {
    rig.replicas.iter_mut().for_each(|replica| replica.log.make_files().unwrap());
    rig.settle();
}

#[test]
fn the_journal_commits_all_logs_with_one_write() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &Settings { logs: 30, ..settings });
    make_files(&mut rig);
    (0..30).for_each(|index| drop(rig.append(index, EPOCH, b"value")));
    rig.turn(0..30);
    assert_eq!(rig.disk.pending.len(), 1);
    assert!(rig.replicas.iter().all(|replica| replica.log.durable_offset() == Offset(0)));
    rig.complete(0);
    rig.turn(None);
    assert!(rig.replicas.iter().all(|replica| replica.log.durable_offset() == Offset(2)));
}

#[test]
fn a_whole_group_takes_one_journal_write_for_many_chunks() {
    for (group_commit, is_one_write) in [(GroupCommit::Bounded, false), (GroupCommit::Whole, true)]
    {
        let (root, mut settings) = fsync(LogLayout::Journal);
        settings.log.segment_bytes = 4 << 20;
        settings.storage.journal_file_bytes = 8 << 20;
        settings.storage.group_commit = group_commit;
        let mut rig = Rig::start(root.path(), &settings);
        make_files(&mut rig);
        let written: Vec<u8> = (0..200).flat_map(|_| rig.append(0, EPOCH, &[7; 3500])).collect();
        assert!((600 << 10..900 << 10).contains(&written.len()));
        rig.turn([0]);
        rig.complete(0);
        rig.turn(None);
        assert_eq!(rig.replicas[0].log.durable_offset() == Offset(400), is_one_write);
        rig.settle();
        assert!(rig.read(0).unwrap() == written);
        rig.close();
        assert!(Rig::start(root.path(), &settings).read(0).unwrap() == written);
    }
}

#[test]
fn a_closing_log_does_not_wait_for_one_sync_after_another() {
    for layout in [LogLayout::Segments, LogLayout::Journal] {
        let (root, settings) = fsync(layout);
        let mut rig = Rig::start(root.path(), &settings);
        let mut written = fill(&mut rig, 1);
        for _ in 0..2 {
            written.extend(rig.append(0, EPOCH, b"value"));
            rig.turn([0]);
        }
        assert_eq!(rig.disk.pending.len(), 1);
        rig.replicas[0].log.begin_close();
        rig.turn([0]);
        assert_eq!(rig.disk.pending.len(), 2);
        rig.settle();
        rig.close();
        assert_eq!(Rig::start(root.path(), &settings).read(0).unwrap(), written);
    }
}

#[test]
fn rolls_and_retention_of_many_journaled_logs_take_only_the_syncs_of_their_writes() {
    let (root, mut settings) = fsync(LogLayout::Journal);
    (settings.logs, settings.storage.journal_file_bytes) = (40, 256 << 10);
    let mut rig = Rig::start(root.path(), &settings);
    make_files(&mut rig);
    let images = power::simulate(Some(root.path()), 0, || {
        (0..40).for_each(|index| drop(rig.append(index, EPOCH, b"value")));
        rig.turn(0..40);
        rig.settle();
        for replica in &mut rig.replicas {
            replica.log.advance_log_start(&mut rig.disk, Offset(2)).unwrap();
        }
        rig.settle();
        power::take_images()
    });
    assert_eq!(images.len(), 3, "the batches, the start offsets, and now");
    assert!(rig.replicas.iter().all(|replica| replica.log.stored_start_offset() == Offset(2)));
    // The offsets that a log may have in each image, as its start and its end.
    let allowed: [&[(i64, i64)]; 3] = [&[(0, 0), (0, 2)], &[(0, 2), (2, 2)], &[(2, 2)]];
    let written = batch(0, EPOCH, b"value");
    for (image, allowed) in images.iter().zip(allowed).skip(usize::from(!is_long())) {
        let root = directory(DurabilityMode::Fsync).unwrap();
        image.write_to(root.path());
        let mut rig = power::simulate(None, 0, || Rig::start(root.path(), &settings));
        assert_eq!(rig.damages, [""; 0]);
        for index in 0..40 {
            let log = &rig.replicas[index].log;
            let (start, end) = (log.log_start_offset().0, log.log_end_offset().0);
            assert!(allowed.contains(&(start, end)), "log {index} has {start}..{end}");
            assert!(start == end || rig.read(index).unwrap() == written, "log {index}");
        }
    }
}

#[test]
fn a_journal_holds_appends_back_until_its_next_file_is_ready() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    make_files(&mut rig);
    for _ in 0..20 {
        rig.append(0, EPOCH, &[7; 3500]);
        rig.turn([0]);
        rig.complete_all();
    }
    assert_eq!(rig.replicas[0].log.durable_offset(), Offset(8), "four blocks fill a file");
    rig.replicas[0].log.truncate(&mut rig.disk, Offset(30)).unwrap();
    rig.settle();
    assert_eq!(rig.replicas[0].log.durable_offset(), Offset(30));
}

#[test]
fn a_failed_journal_write_acknowledges_nothing() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    make_files(&mut rig);
    rig.append(0, EPOCH, b"value");
    rig.turn([0]);
    rig.disk.fails_next = true;
    rig.complete(0);
    let error = rig.try_turn([0]).unwrap_err().to_string();
    assert!(error.ends_with("0.data: cannot write the journal"), "{error}");
    assert_eq!(rig.replicas[0].log.durable_offset(), Offset(0));
}

#[test]
fn a_corrupt_group_is_reported_and_a_torn_tail_is_not() {
    for (group, reports) in [(1, 1), (2, 0)] {
        let (root, settings) = fsync(LogLayout::Journal);
        fill(&mut Rig::start(root.path(), &settings), 3);
        let path = root.path().join("journal/shard-0/00000000000000000000.data");
        let mut bytes = fs::read(&path).unwrap();
        bytes[group * 4096 + 1000] ^= 1;
        fs::write(&path, bytes).unwrap();
        let rig = Rig::start(root.path(), &settings);
        assert_eq!(rig.damages.len(), reports, "{:?}", rig.damages);
        assert_eq!(rig.replicas[0].log.log_end_offset(), Offset(2 * group as i64));
    }
}

#[test]
fn the_event_loop_neither_syncs_nor_creates_nor_removes_files() {
    for (_, layout) in LogLayout::ALL {
        let (root, settings) = fsync(layout);
        let mut rig = Rig::start(root.path(), &settings);
        fill(&mut rig, 12);
        let names = || ["", "topic-0"].map(|name| list_names(&root.path().join(name)).unwrap());
        let before = names();
        power::simulate(Some(root.path()), 0, || {
            (0..20).for_each(|count| drop(rig.append(count % 2, EPOCH, &[7; 3500])));
            rig.turn(0..2);
            let log = &mut rig.replicas[0].log;
            log.advance_log_start(&mut rig.disk, Offset(7)).unwrap();
            log.truncate(&mut rig.disk, Offset(10)).unwrap();
            log.restart(&mut rig.disk, Offset(100)).unwrap();
            rig.recreate(0, TopicId([2; 16]));
            rig.turn(0..2);
            assert_eq!(power::take_images().len(), 1, "{layout:?}: a sync ran");
        });
        assert_eq!(names(), before);
        rig.settle();
        assert!(!rig.directory(0).exists() && rig.directory(1).exists());
    }
}

#[test]
fn retention_removes_segments_and_keeps_the_start_and_the_producers() {
    for (_, layout) in LogLayout::ALL {
        let (root, settings) = fsync(layout);
        let mut rig = Rig::start(root.path(), &settings);
        fill(&mut rig, 30);
        assert_eq!(rig.disk.open_files(), 1, "the active segment, or the journal");
        for (start, segments) in [(51, vec![Offset(48), Offset(54)]), (60, vec![Offset(60)])] {
            rig.replicas[0].log.advance_log_start(&mut rig.disk, Offset(start)).unwrap();
            rig.settle();
            let summaries = rig.replicas[0].log.segment_summaries();
            assert_eq!(summaries[0].largest_timestamp_ms, if start == 51 { 1052 } else { -1 });
            drop(rig);
            rig = Rig::start(root.path(), &settings);
            let log = &rig.replicas[0].log;
            assert_eq!(
                (log.log_start_offset(), log.segment_summaries()),
                (Offset(start), summaries)
            );
            let files = if layout == LogLayout::Segments { segments } else { Vec::new() };
            assert_eq!(list_segments(&rig.directory(0)).unwrap(), files);
            assert!(matches!(log.contents().producers.get(ProducerId(1)), KnownProducer::Known(_)));
        }
    }
}

#[test]
fn any_flipped_bit_in_a_sealed_segment_fails_the_read() {
    let (root, settings) = fsync(LogLayout::Segments);
    let mut rig = Rig::start(root.path(), &settings);
    let batch_bytes = fill(&mut rig, 7).len() / 7;
    let path = segment_path(&rig.directory(0), Offset(0));
    let intact = fs::read(&path).unwrap();
    for at in (0..70).chain([batch_bytes - 1]) {
        let mut bytes = intact.clone();
        bytes[batch_bytes + at] ^= 4;
        fs::write(&path, bytes).unwrap();
        let error = rig.read(0).map(drop).unwrap_err();
        assert!(matches!(error, StorageError::CorruptRead { expected: Offset(2), .. }), "{at}");
    }
}

#[test]
fn every_file_of_a_newer_version_is_refused_by_name() {
    let (root, settings) = fsync(LogLayout::Segments);
    let mut rig = Rig::start(root.path(), &settings);
    fill(&mut rig, 7);
    rig.replicas[0].log.advance_log_start(&mut rig.disk, Offset(1)).unwrap();
    rig.settle();
    drop(rig);
    let rig = Rig::start(root.path(), &fsync(LogLayout::Journal).1);
    let log = rig.directory(0);
    rig.close();
    let names = list_names(&log).unwrap().into_iter().filter(|name| !name.ends_with(".log"));
    let checkpoints = ["journal/shard-0.journal", "journal/shard-0.copy"];
    for path in
        names.map(|name| log.join(name)).chain(checkpoints.map(|name| root.path().join(name)))
    {
        let intact = fs::read(&path).unwrap();
        let mut newer = intact.clone();
        match newer.starts_with(b"AK") {
            true => newer[7] = 9,
            false => *newer.iter_mut().find(|byte| **byte == b'0').unwrap() = b'9',
        }
        fs::write(&path, newer).unwrap();
        let error = check_versions(root.path(), None).unwrap_err().to_string();
        assert!(
            error.starts_with(path.to_str().unwrap()) && error.contains("version 9"),
            "{error}"
        );
        fs::write(&path, intact).unwrap();
    }
    check_versions(root.path(), None).unwrap();
}

#[test]
fn rolls_of_the_direct_mode_do_not_flush_the_device() {
    let Some(root) = directory(DurabilityMode::Direct) else { return };
    let mut rig =
        Rig::start(root.path(), &Settings::small(DurabilityMode::Direct, LogLayout::Segments));
    fill(&mut rig, 1);
    power::simulate(Some(root.path()), 0, || {
        fill(&mut rig, 11);
        assert_eq!(power::take_images().len(), 1, "a sync ran");
    });
    assert_eq!(list_segments(&rig.directory(0)).unwrap().len(), 4);
}

#[test]
fn retention_syncs_the_active_segment_only_for_compaction_or_a_start_within_it() {
    // Two segments are rolled and synced, and the active one holds the offsets from 12 to 16.
    for (is_compacted, start, kept_end) in [(false, 6, 12), (true, 6, 16), (false, 14, 16)] {
        let root = directory(DurabilityMode::PageCache).unwrap();
        let settings = Settings::small(DurabilityMode::PageCache, LogLayout::Segments);
        let mut rig = Rig::start(root.path(), &settings);
        let images = power::simulate(Some(root.path()), 0, || {
            fill(&mut rig, 8);
            let log = &mut rig.replicas[0].log;
            log.set_compacted(is_compacted);
            log.advance_log_start(&mut rig.disk, Offset(start)).unwrap();
            rig.settle();
            power::take_images();
            (0..20).flat_map(|_| power::take_images()).collect::<Vec<_>>()
        });
        let ends = images.iter().map(|image| {
            let root = directory(DurabilityMode::PageCache).unwrap();
            image.write_to(root.path());
            let rig = power::simulate(None, 0, || Rig::start(root.path(), &settings));
            assert_eq!(rig.replicas[0].log.log_start_offset(), Offset(start));
            rig.replicas[0].log.log_end_offset()
        });
        assert_eq!(ends.min(), Some(Offset(kept_end)), "{is_compacted} {start}");
    }
}

#[test]
fn retention_of_the_direct_mode_does_not_flush_the_device_and_leaves_no_hole() {
    let Some(root) = directory(DurabilityMode::Direct) else { return };
    let settings = Settings::small(DurabilityMode::Direct, LogLayout::Segments);
    let mut rig = Rig::start(root.path(), &settings);
    let mut written = fill(&mut rig, 1);
    let bytes_per_batch = written.len();
    let images = power::simulate(Some(root.path()), 0, || {
        for start in [6, 14, 26] {
            written.extend(fill(&mut rig, 7));
            // A broker checks retention after a roll, before the new segment has a file.
            rig.replicas[0].log.roll();
            rig.replicas[0].log.advance_log_start(&mut rig.disk, Offset(start)).unwrap();
            rig.settle();
            assert_eq!(power::take_images().len(), 1, "a sync ran");
        }
        (0..60).flat_map(|_| power::take_images()).collect::<Vec<_>>()
    });
    drop(rig);
    let recover = |root: &std::path::Path| {
        let mut rig = power::simulate(None, 0, || Rig::start(root, &settings));
        let log = &rig.replicas[0].log;
        let offsets = [log.log_start_offset().0, log.log_end_offset().0];
        let [start, end] = offsets.map(|offset| offset as usize / 2 * bytes_per_batch);
        assert!(rig.read(0).unwrap() == written[start..end], "{offsets:?}");
        offsets
    };
    assert_eq!(recover(root.path()), [26, 44], "a killed process loses nothing");
    for image in images {
        let root = directory(DurabilityMode::Direct).unwrap();
        image.write_to(root.path());
        let [start, _] = recover(root.path());
        assert!([0, 6, 14, 26].contains(&start), "{start}");
    }
}

/// A later topic of the same name would mistake records without a stored topic id for its own.
#[test]
fn no_power_loss_leaves_records_without_their_topic_id() {
    let mode = DurabilityMode::PageCache;
    let root = directory(mode).unwrap();
    let images = power::simulate(Some(root.path()), 0, || {
        let mut rig = Rig::start(root.path(), &Settings::small(mode, LogLayout::Segments));
        fill(&mut rig, 1);
        (0..200).flat_map(|_| power::take_images()).collect::<Vec<_>>()
    });
    let mut with_records = 0;
    for image in images {
        let root = directory(mode).unwrap();
        image.write_to(root.path());
        let log = root.path().join("topic-0");
        if StoredBatches::open(&log).unwrap().count() > 0 {
            assert!(crate::cluster::storage::topic_of(&log).is_some());
            with_records += 1;
        }
    }
    assert!(with_records > 0);
}

#[test]
fn a_stored_log_start_survives_the_replay_of_an_earlier_restart() {
    for (is_journal_written, expected) in [(false, Offset(50)), (true, Offset(52))] {
        let (root, settings) = fsync(LogLayout::Journal);
        let mut rig = Rig::start(root.path(), &settings);
        rig.replicas[0].log.restart_at(Offset(50)).unwrap();
        fill(&mut rig, 2);
        rig.replicas[0].log.expire_below(Offset(52));
        rig.turn([0]);
        while let Some(job) = rig.jobs.pop() {
            job.run();
            rig.turn(None);
        }
        if is_journal_written {
            rig.complete_all();
        }
        assert_eq!(rig.replicas[0].log.stored_start_offset(), expected);
        drop(rig);
        let recovered = Rig::start(root.path(), &settings);
        assert!(recovered.replicas[0].log.log_start_offset() >= expected);
    }
}
