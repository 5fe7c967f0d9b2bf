//! Tests the reuse of expired segments' files for new segments.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::bench::directory;
use super::rig::{Rig, Settings};
use crate::cluster::storage::background::preparer::PREPARED_SUFFIX;
use crate::cluster::storage::segment::{list_names, segment_path};
use crate::cluster::storage::{StoredBatches, distrust};
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{DurabilityMode, LeaderEpoch, LogLayout, Offset, Preparation};

const MODES: [DurabilityMode; 4] = [
    DurabilityMode::PageCache,
    DurabilityMode::Fsync,
    DurabilityMode::Direct,
    DurabilityMode::DirectDsync,
];

fn start(mode: DurabilityMode) -> Option<(TempDir, Settings, Rig)> {
    let root = directory(mode)?;
    let mut settings = Settings { logs: 1, ..Settings::small(mode, LogLayout::Segments) };
    settings.storage.preparation = Some(Preparation::Recycle);
    let rig = Rig::start(root.path(), &settings);
    Some((root, settings, rig))
}

/// Commits batches with values of these sizes in bytes as one commit group (appends that are
/// written together).
fn commit(rig: &mut Rig, sizes: &[usize]) -> Vec<Vec<u8>> {
    let append = |size: &usize| rig.append(0, LeaderEpoch(0), &vec![7; *size]);
    let batches = sizes.iter().map(append).collect();
    rig.turn([0]);
    rig.settle();
    batches
}

fn expire_all(rig: &mut Rig) {
    let log = &mut rig.replicas[0].log;
    log.advance_log_start(&mut rig.disk, log.log_end_offset()).unwrap();
    rig.turn([0]);
    rig.settle();
}

fn active_segment(rig: &Rig) -> PathBuf {
    rig.replicas[0].log.segments.active().path.clone()
}

fn prepared_files(directory: &Path) -> Vec<PathBuf> {
    let names = list_names(directory).unwrap().into_iter();
    names.filter(|name| name.ends_with(PREPARED_SUFFIX)).map(|name| directory.join(name)).collect()
}

#[test]
fn a_log_under_retention_keeps_writing_the_same_files() {
    for (_root, _, mut rig) in MODES.into_iter().filter_map(start) {
        // The files are held open, so that no inode number is reused.
        let mut files = Vec::new();
        for _ in 0..30 {
            commit(&mut rig, &[3500]);
            files.push(fs::File::open(active_segment(&rig)).unwrap());
            let log = &mut rig.replicas[0].log;
            log.advance_log_start(&mut rig.disk, Offset((log.log_end_offset().0 - 6).max(0)))
                .unwrap();
            rig.turn([0]);
            rig.settle();
        }
        let inodes: BTreeSet<_> = files.iter().map(|file| file.metadata().unwrap().ino()).collect();
        assert!(inodes.len() <= 3, "ten segments in {} files", inodes.len());
        assert!(files.iter().all(|file| file.metadata().unwrap().nlink() == 1), "a file was freed");
        let directory = rig.directory(0);
        rig.close();
        assert!(prepared_files(&directory).len() <= 1, "the spare file is removed");
    }
}

#[test]
fn a_roll_frees_no_checkpoint_or_index() {
    for (_root, settings, mut rig) in MODES.into_iter().filter_map(start) {
        let (directory, mut files) = (rig.directory(0), Vec::new());
        for turn in 0..30 {
            commit(&mut rig, &[3500]);
            let log = &mut rig.replicas[0].log;
            log.advance_log_start(&mut rig.disk, Offset((log.log_end_offset().0 - 6).max(0)))
                .unwrap();
            rig.turn([0]);
            rig.settle();
            if turn >= 10 {
                let open = |name: String| (fs::File::open(directory.join(&name)).unwrap(), name);
                files.extend(list_names(&directory).unwrap().into_iter().map(open));
            }
        }
        assert!(files.iter().any(|(_, name)| name == "producer-state"));
        for (file, name) in files {
            assert_eq!(file.metadata().unwrap().nlink(), 1, "{}: {name}", settings.log.durability);
        }
        rig.close();
        assert!(!list_names(&directory).unwrap().iter().any(|name| name.ends_with(".tmp")));
    }
}

/// In this test, two segments expire at every second roll, and the early segments end a block short
/// of the later ones.
#[test]
fn every_write_is_an_overwrite_once_files_recycle() {
    for (_root, settings, mut rig) in MODES.into_iter().filter_map(start) {
        for segment in 0..12 {
            for _ in 0..if segment < 6 { 2 } else { 3 } {
                commit(&mut rig, &[3500]);
                let active = rig.replicas[0].log.segments.active();
                let overwrites = active.issued_end <= active.recycled_bytes;
                assert_eq!(overwrites, segment >= 3, "{}: {segment}", settings.log.durability);
            }
            let log = &mut rig.replicas[0].log;
            if segment % 2 == 0 {
                log.advance_log_start(&mut rig.disk, log.segments.active().base_offset).unwrap();
            }
            log.roll();
            rig.settle();
        }
    }
}

#[test]
fn spare_files_in_use_are_replaced_while_their_renames_wait() {
    let (root, settings, mut rig) = start(DurabilityMode::PageCache).unwrap();
    let write_segment = |rig: &mut Rig| {
        rig.replicas[0].log.roll();
        rig.append(0, LeaderEpoch(0), &[7; 3500]);
        rig.turn([0]);
        rig.complete_all();
    };
    let expire_three = |rig: &mut Rig| {
        let log = &mut rig.replicas[0].log;
        log.advance_log_start(&mut rig.disk, log.segments.list[3].base_offset).unwrap();
        rig.turn([0]);
    };
    let spares = |rig: &Rig| rig.replicas[0].log.segments.spares.len();
    commit(&mut rig, &[3500]);
    for _ in 0..7 {
        write_segment(&mut rig);
        rig.settle();
    }
    expire_three(&mut rig);
    rig.settle();
    assert_eq!(spares(&rig), 2);

    // No background job runs while the log uses both recycled files.
    expire_three(&mut rig);
    write_segment(&mut rig);
    write_segment(&mut rig);
    assert_eq!(spares(&rig), 0);
    rig.settle();
    assert_eq!(spares(&rig), 2);

    let written = rig.read(0).unwrap();
    drop(rig);
    assert_eq!(Rig::start(root.path(), &settings).read(0).unwrap(), written);
}

#[test]
fn a_sealed_segment_keeps_its_blocks_and_none_of_its_stale_bytes() {
    let (_root, _, mut rig) = start(DurabilityMode::Fsync).unwrap();
    commit(&mut rig, &[3500; 3]);
    expire_all(&mut rig);
    commit(&mut rig, &[3500; 2]);
    let path = active_segment(&rig);
    assert_eq!(fs::read(&path).unwrap()[9000], 7, "the file is recycled");
    commit(&mut rig, &[5000]);
    assert!(fs::read(&path).unwrap()[8192..] == [0; 4096]);
}

#[test]
fn stale_batches_behind_a_rolled_segment_do_not_end_the_log() {
    for (root, settings, mut rig) in MODES.into_iter().filter_map(start) {
        commit(&mut rig, &[3500; 3]);
        expire_all(&mut rig);
        let mut written = commit(&mut rig, &[100]);
        let (recycled, stale) = (active_segment(&rig), fs::read(active_segment(&rig)).unwrap());
        assert_eq!(stale[9000], 7, "the file is recycled");
        rig.replicas[0].log.roll();
        written.extend(commit(&mut rig, &[200]));
        drop(rig);
        // Restore the rolled segment to its state before the leftovers of the file's previous use
        // were removed and its index was stored.
        fs::write(&recycled, stale).unwrap();
        let _ = fs::remove_file(recycled.with_extension("index"));

        let directory = recycled.parent().unwrap();
        let stored =
            StoredBatches::open(directory).unwrap().map(|batch| batch.unwrap().bytes.to_vec());
        assert_eq!(stored.collect::<Vec<_>>(), written);
        assert_eq!(Rig::start(root.path(), &settings).read(0).unwrap(), written.concat());
    }
}

/// In this test, the old and the new segment in the recycled file have batches of equal sizes, so
/// each new batch overwrites exactly one old batch.
#[test]
fn no_torn_write_gives_a_stale_batch_a_new_offset() {
    for first_size in 410..440 {
        let Some((root, settings, mut rig)) = start(DurabilityMode::Direct) else { return };
        let sizes = [first_size, 100];
        commit(&mut rig, &sizes);
        let stale = fs::read(active_segment(&rig)).unwrap();
        expire_all(&mut rig);
        let written = commit(&mut rig, &sizes);
        assert_eq!(rig.read(0).unwrap(), written.concat());
        let path = active_segment(&rig);
        drop(rig);
        let mut torn = fs::read(&path).unwrap();
        torn[512..1024].copy_from_slice(&stale[512..1024]);
        fs::write(&path, torn).unwrap();

        let recovered = Rig::start(root.path(), &settings).read(0).unwrap();
        assert!(recovered.is_empty(), "{first_size}: a part of the torn group is left");
    }
}

#[test]
fn a_restart_at_an_earlier_offset_revives_nothing() {
    for (root, settings, mut rig) in MODES.into_iter().filter_map(start) {
        commit(&mut rig, &[100, 100]);
        expire_all(&mut rig);
        assert_eq!(prepared_files(&rig.directory(0)).len(), 1);
        rig.replicas[0].log.restart(&mut rig.disk, Offset::ZERO).unwrap();
        rig.turn([0]);
        rig.settle();
        assert!(prepared_files(&rig.directory(0)).is_empty());
        let written = commit(&mut rig, &[50]);
        drop(rig);
        assert_eq!(Rig::start(root.path(), &settings).read(0).unwrap(), written.concat());
    }
}

#[test]
fn a_segment_that_a_backup_links_to_is_not_overwritten() {
    let Some((root, _, mut rig)) = start(DurabilityMode::Direct) else { return };
    commit(&mut rig, &[100]);
    let backup = root.path().join("backup");
    fs::hard_link(segment_path(&rig.directory(0), Offset::ZERO), &backup).unwrap();
    let before = fs::read(&backup).unwrap();
    expire_all(&mut rig);
    commit(&mut rig, &[200]);
    assert!(fs::read(&backup).unwrap() == before);
}

/// Returns a valid batch that is never appended, but has the length and record count of the batch
/// that `Rig::append` builds for a value of 14 bytes.
fn forged(base_offset: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    builder.start(0);
    builder.push(0, None, b"never appended");
    builder.push(0, None, b"");
    let mut batch = builder.finish().to_vec();
    record::stamp(&mut batch, Offset(base_offset), LeaderEpoch(0));
    batch
}

/// Returns a record value that contains a forged batch with `base_offset`. The forged batch begins
/// at byte `at` of the real batch that carries the value.
fn value_with_batch(base_offset: i64, at: usize) -> Vec<u8> {
    // The batch header and the first record's fields take 69 bytes before the value.
    [vec![7; at - 69], forged(base_offset)].concat()
}

/// Returns the batches that `StoredBatches` reads, and asserts that recovery finds the same.
fn recovered(root: &Path, settings: &Settings) -> Vec<u8> {
    let stored = StoredBatches::open(&root.join("topic-0")).unwrap();
    let stored: Vec<u8> = stored.flat_map(|batch| batch.unwrap().bytes).collect();
    assert!(Rig::start(root, settings).read(0).unwrap() == stored);
    stored
}

/// In this test, a write to a recycled file is torn. The old sector that survives begins with
/// exactly the bytes that end the new batch, so that batch's CRC still matches.
#[test]
fn a_stale_value_that_lies_exactly_where_a_torn_batch_ends_is_not_the_next_batch() {
    // These sizes put the forged batch's header inside a sector, across a sector boundary, and at a
    // boundary.
    for size in [600, 930, 940, 947] {
        let Some((root, settings, mut rig)) = start(DurabilityMode::DirectDsync) else { return };
        let Some((_other_root, _, mut other)) = start(DurabilityMode::DirectDsync) else { return };
        let ending = commit(&mut other, &[size]).concat().split_off(69);
        commit_value(&mut rig, &[ending, forged(4)].concat());
        let stale = fs::read(active_segment(&rig)).unwrap();
        expire_all(&mut rig);
        let written = commit(&mut rig, &[size]).concat();
        let path = active_segment(&rig);
        drop(rig);
        let mut torn = fs::read(&path).unwrap();
        torn[512..4096].copy_from_slice(&stale[512..4096]);
        assert!(torn.starts_with(&[written, forged(4)].concat()), "{size}");
        fs::write(&path, torn).unwrap();
        assert!(recovered(root.path(), &settings).is_empty(), "{size}");
    }
}

#[test]
fn a_trailer_does_not_confirm_another_batch_of_the_same_size() {
    let Some((root, settings, mut rig)) = start(DurabilityMode::DirectDsync) else { return };
    let kept = commit(&mut rig, &[100]).concat();
    let group = commit(&mut rig, &[600, 14, 600]);
    let active = rig.replicas[0].log.segments.active();
    let (path, end) = (active.path.clone(), active.end_position as usize - group[2].len());
    drop(rig);
    let mut bytes = fs::read(&path).unwrap();
    bytes[end - group[1].len()..end].copy_from_slice(&forged(4));
    fs::write(&path, bytes).unwrap();
    assert_eq!(recovered(root.path(), &settings), kept);
}

/// In this test, the sizes put the end of a write's last batch before, inside and at the end of the
/// sector's last bytes. Those bytes are where the trailer, which marks the write as complete, would
/// go.
#[test]
fn groups_survive_truncations_restarts_and_changes_of_mode() {
    for size in [3826, 3827, 3835, 3842] {
        let Some((root, direct, mut rig)) = start(DurabilityMode::Direct) else { return };
        let buffered = Settings::small(DurabilityMode::Fsync, LogLayout::Segments);
        let buffered = Settings { logs: 1, ..buffered };
        let mut written = commit(&mut rig, &[100, size]);
        assert_eq!(written.concat().len(), 4080 + size - 3826);
        for (settings, closes) in
            [(&direct, true), (&direct, false), (&buffered, true), (&direct, false)]
        {
            written.push(commit(&mut rig, &[100, 200]).remove(0));
            let log = &mut rig.replicas[0].log;
            log.truncate(&mut rig.disk, log.log_end_offset().plus(-2)).unwrap();
            written.extend(commit(&mut rig, &[100, size]));
            match closes {
                true => rig.close(),
                false => drop(rig),
            }
            // Force a full scan, as after damage.
            distrust(&root.path().join("topic-0"), &[]).unwrap();
            rig = Rig::start(root.path(), settings);
            assert!(rig.read(0).unwrap() == written.concat(), "{size}");
        }
    }
}

#[test]
fn a_log_goes_on_behind_its_last_trailer_after_a_clean_stop() {
    let Some((root, settings, mut rig)) = start(DurabilityMode::Direct) else { return };
    // With these sizes, the trailer that ends the write is alone in the second block.
    let mut written = commit(&mut rig, &[100, 3842]);
    rig.close();
    let mut rig = Rig::start(root.path(), &settings);
    written.extend(commit(&mut rig, &[100]));
    drop(rig);
    distrust(&root.path().join("topic-0"), &[]).unwrap();
    assert!(recovered(root.path(), &settings) == written.concat());
}

fn commit_value(rig: &mut Rig, value: &[u8]) -> Vec<u8> {
    let batch = rig.append(0, LeaderEpoch(0), value);
    rig.turn([0]);
    rig.settle();
    batch
}

#[test]
fn a_batch_in_a_stale_value_does_not_end_the_log() {
    let Some((root, settings, mut rig)) = start(DurabilityMode::Direct) else { return };
    commit_value(&mut rig, &value_with_batch(5_000_000, 5000));
    expire_all(&mut rig);
    let mut written = commit(&mut rig, &[100]);
    assert_eq!(fs::read(active_segment(&rig)).unwrap()[4999], 7, "the file is recycled");
    rig.replicas[0].log.roll();
    written.extend(commit(&mut rig, &[200]));
    drop(rig);
    assert_eq!(Rig::start(root.path(), &settings).read(0).unwrap(), written.concat());
}

#[test]
fn a_batch_in_a_stale_value_does_not_continue_the_log() {
    for restarts in [false, true] {
        for (root, settings, mut rig) in MODES.into_iter().filter_map(start) {
            let stale = commit_value(&mut rig, &value_with_batch(4, 4096));
            assert_eq!(record::parse_batch(&stale[4096..]).unwrap().base_offset, Offset(4));
            if restarts {
                rig.close();
                rig = Rig::start(root.path(), &settings);
            }
            expire_all(&mut rig);
            let written = commit(&mut rig, &[100]);
            drop(rig);
            assert_eq!(Rig::start(root.path(), &settings).read(0).unwrap(), written.concat());
        }
    }
}

#[test]
fn a_batch_in_a_value_does_not_replace_one_whose_first_sectors_were_lost() {
    let mode = DurabilityMode::Fsync;
    let settings = Settings { logs: 1, ..Settings::small(mode, LogLayout::Segments) };
    for (earlier, boundary) in [(0, 512), (0, 4096), (1, 512), (1, 4096)] {
        let root = directory(mode).unwrap();
        let mut rig = Rig::start(root.path(), &settings);
        let kept = commit(&mut rig, &vec![100; earlier]).concat();
        let value = value_with_batch(2 * earlier as i64, boundary - kept.len());
        let torn = commit_value(&mut rig, &value);
        let active = rig.replicas[0].log.segments.active();
        let (path, position) = (active.path.clone(), active.end_position as usize - torn.len());
        drop(rig);
        let mut bytes = fs::read(&path).unwrap();
        bytes[position..position + boundary - kept.len()].fill(0);
        fs::write(&path, bytes).unwrap();
        assert_eq!(Rig::start(root.path(), &settings).read(0).unwrap(), kept, "{boundary}");
    }
}

#[test]
fn a_batch_in_a_value_begins_a_segment_also_within_a_run() {
    let mode = DurabilityMode::Fsync;
    let settings = Settings { logs: 1, ..Settings::small(mode, LogLayout::Segments) };
    let root = directory(mode).unwrap();
    let mut rig = Rig::start(root.path(), &settings);
    let length = commit(&mut rig, &[100])[0].len();
    rig.splices = true;
    rig.append_all(0, LeaderEpoch(0), &[&[7; 100], &value_with_batch(4, 4096 - 2 * length)]);
    assert_eq!(rig.replicas[0].log.segments.active().base_offset, Offset(4));
}

#[test]
fn segments_of_a_topics_own_size_are_recycled() {
    for (_root, _, mut rig) in MODES.into_iter().filter_map(start) {
        rig.replicas[0].log.set_segment_bytes(24 << 10);
        commit(&mut rig, &[3500; 6]);
        let expired = fs::File::open(active_segment(&rig)).unwrap();
        expire_all(&mut rig);
        commit(&mut rig, &[100]);
        let reused = fs::metadata(active_segment(&rig)).unwrap();
        assert_eq!(reused.ino(), expired.metadata().unwrap().ino());
    }
}

#[test]
fn retention_keeps_the_epoch_of_the_first_batch() {
    let (_root, _, mut rig) = start(DurabilityMode::PageCache).unwrap();
    while rig.replicas[0].log.segments.list.len() < 3 {
        commit(&mut rig, &[3000]);
    }
    let log = &mut rig.replicas[0].log;
    log.advance_log_start(&mut rig.disk, log.segments.list[1].base_offset).unwrap();
    assert_eq!(log.contents.epochs, [(LeaderEpoch(0), Offset::ZERO)]);
}
