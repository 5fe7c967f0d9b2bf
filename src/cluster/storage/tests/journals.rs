//! Tests how a journal frees space, hands its logs over, and reacts to damaged files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::bench::directory;
use super::limited_disk::with_disk;
use super::power;
use super::power_loss::{is_long, usual_count};
use super::rig::{Rig, Settings, batch};
use super::shard::{EPOCH, fill, fsync};
use crate::cluster::storage::segment::{list_names, list_segments, segment_path};
use crate::cluster::storage::{CLEAN_STOP_FILE, StorageError, StoredBatches, keep_records};
use crate::config::storage::{JOURNAL_FILE_BYTES, JOURNAL_OVERHEAD_BYTES};
use crate::kafka::types::{
    DurabilityMode, KnownProducer, LeaderEpoch, LogLayout, Offset, ProducerId, TopicId,
};

fn data_files(root: &Path) -> Vec<PathBuf> {
    let directory = root.join("journal/shard-0");
    list_names(&directory).unwrap().iter().map(|name| directory.join(name)).collect()
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn stored(directory: &Path) -> Vec<u8> {
    StoredBatches::open(directory).unwrap().flat_map(|batch| batch.unwrap().bytes).collect()
}

/// Commits `count` batches to the first log, of which retention keeps the last four. With
/// `trickles`, the second log gets a small batch beside each, and those are returned.
fn churn(rig: &mut Rig, count: usize, trickles: bool) -> Vec<u8> {
    let mut kept = Vec::new();
    for _ in 0..count {
        if trickles {
            kept.extend(rig.append(1, EPOCH, b"never expires"));
        }
        rig.append(0, EPOCH, &[7; 3500]);
        let log = &mut rig.replicas[0].log;
        log.advance_log_start(&mut rig.disk, log.log_end_offset().plus(-8)).unwrap();
        rig.turn(0..2);
        rig.settle();
    }
    kept
}

/// Checks that a start on `root` finds the logs `written`, also after a power loss at any of its
/// syncs.
pub(super) fn check_interrupted(root: &Path, settings: &Settings, written: &[Vec<u8>]) {
    let check = |root: &Path| {
        let mut rig = Rig::start(root, settings);
        assert_eq!(rig.damages, [""; 0]);
        for (index, written) in written.iter().enumerate() {
            assert!(rig.read(index).unwrap() == *written, "log {index}");
        }
    };
    let images = power::simulate(Some(root), 0, || {
        check(root);
        power::take_images()
    });
    for image in images {
        let root = directory(DurabilityMode::Fsync).unwrap();
        image.write_to(root.path());
        power::simulate(None, 0, || check(root.path()));
    }
}

#[test]
fn a_log_without_retention_is_never_copied_and_is_read_from_the_journal() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    let written = fill(&mut rig, 60);
    rig.idle();
    assert!(!rig.replicas[0].log.is_in_memory(Offset(0)) && rig.read(0).unwrap() == written);
    assert!(stored(&rig.directory(0)) == written);
    let log = rig.directory(0);
    rig.close();
    assert_eq!(list_names(&log).unwrap(), ["journal-link", "partition.metadata"]);
    assert!(Rig::start(root.path(), &settings).read(0).unwrap() == written);
}

#[test]
fn retention_reuses_the_files_and_copies_nothing() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    let inodes = || data_files(root.path()).into_iter().map(|path| path.metadata().unwrap().ino());
    churn(&mut rig, 40, false);
    let before: Vec<_> = inodes().collect();
    churn(&mut rig, 40, false);
    assert!(inodes().all(|inode| before.contains(&inode)));
    assert_eq!(list_segments(&rig.directory(0)).unwrap(), []);
    let written = rig.read(0).unwrap();
    drop(rig);
    let mut rig = Rig::start(root.path(), &settings);
    assert!(rig.damages.is_empty() && rig.read(0).unwrap() == written, "{:?}", rig.damages);
}

#[test]
fn groups_of_a_files_earlier_use_are_not_replayed() {
    for count in (10..50_i64).filter(|count| is_long() || [30, 33].contains(count)) {
        let (root, settings) = fsync(LogLayout::Journal);
        churn(&mut Rig::start(root.path(), &settings), count as usize, false);
        let kept: Vec<u8> =
            (count - 4..count).flat_map(|at| batch(2 * at, EPOCH, &[7; 3500])).collect();
        let mut rig = Rig::start(root.path(), &settings);
        assert!(rig.damages.is_empty() && rig.read(0).unwrap() == kept, "{count}");
    }
}

#[test]
fn a_log_that_never_expires_beside_a_busy_one_keeps_the_space_bounded() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    let mut kept = Vec::new();
    for _ in 0..20 {
        kept.extend(churn(&mut rig, 5, true));
        // The live batches take less than two files.
        let files_max = 3 + JOURNAL_OVERHEAD_BYTES / JOURNAL_FILE_BYTES;
        assert!(data_files(root.path()).len() as u64 <= files_max);
    }
    assert_eq!(list_segments(&rig.directory(1)).unwrap(), [Offset(0)]);
    assert!(stored(&rig.directory(1)) == kept);
    drop(rig);
    assert!(Rig::start(root.path(), &settings).read(1).unwrap() == kept);
}

#[test]
fn a_reader_of_the_files_follows_batches_into_segments_and_reports_their_expiry() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    let kept = churn(&mut rig, 8, true);
    let [expiring, moving] = [0, 1].map(|log| StoredBatches::open(&rig.directory(log)).unwrap());
    churn(&mut rig, 60, true);
    let moved: Vec<u8> = moving.flat_map(|batch| batch.unwrap().bytes).collect();
    assert!(moved.len() >= kept.len() && rig.read(1).unwrap().starts_with(&moved));
    let later: Vec<u8> = expiring.flat_map(|batch| batch.unwrap().bytes).collect();
    assert!(later == rig.read(0).unwrap(), "batches that expire before the first are skipped");

    fill(&mut rig, 80);
    let mut begun = StoredBatches::open(&rig.directory(0)).unwrap();
    begun.next().unwrap().unwrap();
    churn(&mut rig, 60, false);
    let error = begun.find_map(Result::err).unwrap();
    assert!(error.to_string().contains("finish reading"), "{error}");
}

#[test]
fn a_truncation_and_retention_reach_the_batches_that_were_copied() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    let kept = churn(&mut rig, 40, true);
    drop(rig);
    let mut rig = Rig::start(root.path(), &settings);
    rig.replicas[1].log.truncate(&mut rig.disk, Offset(4)).unwrap();
    let new = rig.append(1, LeaderEpoch(1), b"new");
    let written = [&kept[..kept.len() / 40 * 2], &new].concat();
    rig.settle();
    drop(rig);
    let mut rig = Rig::start(root.path(), &settings);
    assert!(rig.read(1).unwrap() == written && stored(&rig.directory(1)) == written);
    assert_eq!(
        rig.replicas[1].log.contents().epochs,
        [(EPOCH, Offset(0)), (LeaderEpoch(1), Offset(4))]
    );
    rig.replicas[1].log.advance_log_start(&mut rig.disk, Offset(4)).unwrap();
    rig.idle();
    assert_eq!(list_segments(&rig.directory(1)).unwrap(), []);
    assert!(rig.read(1).unwrap() == new);
}

#[test]
fn a_deleted_log_frees_its_files_and_its_successor_gets_none_of_its_batches() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    fill(&mut rig, 60);
    rig.recreate(0, TopicId([1; 16]));
    let written = fill(&mut rig, 1);
    rig.idle();
    assert!(data_files(root.path()).len() as u64 <= JOURNAL_OVERHEAD_BYTES / JOURNAL_FILE_BYTES);
    drop(rig);
    assert!(Rig::start(root.path(), &settings).read(0).unwrap() == written);
}

#[test]
fn a_change_of_the_layout_or_the_shards_survives_a_power_loss_at_any_point() {
    let (_, segments) = fsync(LogLayout::Segments);
    let (_, journal) = fsync(LogLayout::Journal);
    let changes = [Settings { shards: 2, ..journal.clone() }, segments];
    for changed in changes.into_iter().take(usual_count()) {
        let root = directory(DurabilityMode::Fsync).unwrap();
        let mut rig = Rig::start(root.path(), &journal);
        let kept = churn(&mut rig, 24, true);
        let written = [rig.read(0).unwrap(), kept];
        drop(rig);
        check_interrupted(root.path(), &changed, &written);
        let mut rig = Rig::start(root.path(), &journal);
        assert!([0, 1].map(|log| rig.read(log).unwrap()) == written);
    }
}

#[test]
fn a_log_that_leaves_the_journal_takes_its_batches_and_producers_along() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    let kept = churn(&mut rig, 3, true);
    rig.replicas[0].log.advance_log_start(&mut rig.disk, Offset(6)).unwrap();
    rig.settle();
    let (saved, stray) = (root.path().join("saved"), root.path().join("stray"));
    keep_records(&rig.directory(1), Offset(2)..Offset(6), &saved).unwrap();
    assert!(stored(&saved) == kept[kept.len() / 3..]);
    (0..2).for_each(|log| rig.storage.journals.detach(&rig.directory(log)).unwrap());
    fs::rename(rig.directory(1), &stray).unwrap();
    assert!(stored(&stray) == kept);
    drop(rig);
    let rig = Rig::start(root.path(), &settings);
    let [expired, moved] = [0, 1].map(|index| &rig.replicas[index].log);
    assert_eq!((expired.log_start_offset(), moved.log_end_offset()), (Offset(6), Offset(0)));
    assert!(matches!(expired.contents().producers.get(ProducerId(1)), KnownProducer::Known(_)));
}

#[test]
fn a_start_reads_no_indexed_file_and_a_corrupt_batch_in_one_fails_only_its_read() {
    let (root, mut settings) = fsync(LogLayout::Journal);
    settings.storage.journal_file_bytes = 64 << 10;
    let mut rig = Rig::start(root.path(), &settings);
    fill(&mut rig, 40);
    rig.idle();
    drop(rig);
    flip(&data_files(root.path())[0], 5000);
    let mut rig = Rig::start(root.path(), &settings);
    assert!(rig.damages.is_empty() && rig.replicas[0].log.log_end_offset() == Offset(80));
    let error = rig.read(0).map(drop).unwrap_err();
    assert!(matches!(error, StorageError::CorruptRead { expected: Offset(2), .. }), "{error}");
    drop(rig);
    let rig = Rig::start(root.path(), &fsync(LogLayout::Segments).1);
    assert!(
        rig.damages[0].contains("ends at offset 2; the journal's files are kept"),
        "{:?}",
        rig.damages
    );
}

#[test]
fn a_damaged_index_is_rebuilt_from_the_groups_or_else_reported() {
    const FILE_BYTES: usize = 32 << 10;
    let (root, mut settings) = fsync(LogLayout::Journal);
    settings.storage.journal_file_bytes = FILE_BYTES as u64;
    // The first file gets two logs, two incarnations, and a batch that is replaced.
    let mut rig = Rig::start(root.path(), &settings);
    let [first, _, other] = [0, 0, 1].map(|log| rig.append(log, EPOCH, b"value"));
    rig.turn(0..2);
    rig.settle();
    drop(rig);
    let mut rig = Rig::start(root.path(), &settings);
    rig.replicas[0].log.truncate(&mut rig.disk, Offset(2)).unwrap();
    let written = [[first, fill(&mut rig, 8)].concat(), other];
    rig.close();
    let path = data_files(root.path()).remove(0);
    let intact = fs::read(&path).unwrap();
    let check = |mut rig: Rig| {
        assert!([0, 1].map(|log| rig.read(log).unwrap()) == written);
        assert!(rig.damages.is_empty() && fs::read(&path).unwrap() == intact, "{:?}", rig.damages);
    };

    let rig = Rig::start(root.path(), &settings);
    flip(&path, ChaCha8Rng::seed_from_u64(0).random_range(FILE_BYTES..intact.len()));
    assert!([0, 1].map(|log| stored(&rig.directory(log))) == written);
    assert!(fs::read(&path).unwrap() != intact, "only the owner repairs a file");
    check(rig);
    fs::write(&path, &intact[..FILE_BYTES]).unwrap();
    check(Rig::start(root.path(), &settings));

    // The file also loses its last group, which has a batch of the first log.
    fs::write(&path, &intact[..FILE_BYTES - 4096]).unwrap();
    let mut rig = Rig::start(root.path(), &settings);
    assert!(rig.damages[0].contains("topic-0 ends at offset 0"), "{:?}", rig.damages);
    assert!(rig.read(1).unwrap() == written[1]);
}

#[test]
fn damage_after_a_clean_stop_is_reported_and_makes_the_stop_unclean() {
    type Harm = fn(&Path);
    let cases: [(Harm, Option<i64>); 7] = [
        (|_| (), None),
        (|root| flip(&root.join("journal/shard-0.journal"), 1), None),
        (|root| flip(&root.join("journal/shard-0.copy"), 100), None),
        (|root| flip(&data_files(root)[2], 5000), Some(18)),
        (|root| fs::write(&data_files(root)[1], [0; 100]).unwrap(), Some(8)),
        (|root| fs::remove_file(&data_files(root)[1]).unwrap(), Some(8)),
        (|root| fs::remove_dir_all(root.join("journal")).unwrap(), Some(0)),
    ];
    for (harm, shortened) in cases {
        let (root, settings) = fsync(LogLayout::Journal);
        let mut rig = Rig::start(root.path(), &settings);
        let written = fill(&mut rig, 10);
        rig.close();
        let marker = root.path().join(CLEAN_STOP_FILE);
        fs::write(&marker, "").unwrap();
        harm(root.path());
        let mut rig = Rig::start(root.path(), &settings);
        let signs = [!rig.damages.is_empty(), rig.storage.has_lost_records, !marker.exists()];
        assert_eq!(signs, [shortened.is_some(); 3], "{:?}", rig.damages);
        let kept = &written[..written.len() * shortened.unwrap_or(20) as usize / 20];
        let expected = [kept, &fill(&mut rig, 5)].concat();
        drop(rig);
        let mut rig = Rig::start(root.path(), &settings);
        assert!(rig.damages.is_empty() && rig.read(0).unwrap() == expected, "{:?}", rig.damages);
    }
}

#[test]
fn the_groups_after_a_corrupt_one_are_set_aside_and_not_overwritten() {
    let (root, settings) = fsync(LogLayout::Journal);
    let written = fill(&mut Rig::start(root.path(), &settings), 3);
    let first = data_files(root.path()).remove(0);
    flip(&first, 5000);
    let damaged = fs::read(&first).unwrap();
    let mut rig = Rig::start(root.path(), &settings);
    let (_, aside) = rig.damages[0].split_once("are kept in ").unwrap();
    let kept = Path::new(aside).join(first.file_name().unwrap());
    let expected = [&written[..written.len() / 3], &fill(&mut rig, 2)].concat();
    drop(rig);
    assert!(fs::read(kept).unwrap().starts_with(&damaged));
    let mut rig = Rig::start(root.path(), &settings);
    assert!(rig.damages.is_empty() && rig.read(0).unwrap() == expected, "{:?}", rig.damages);
}

#[test]
fn two_corrupt_checkpoints_stop_the_start_and_destroy_nothing() {
    let (root, settings) = fsync(LogLayout::Journal);
    let written = fill(&mut Rig::start(root.path(), &settings), 2);
    let copies =
        ["journal/shard-0.journal", "journal/shard-0.copy"].map(|name| root.path().join(name));
    copies.iter().for_each(|path| flip(path, 20));
    let error = Rig::try_start(root.path(), &settings, 0).map(drop).unwrap_err().to_string();
    assert!(error.contains("shard-0.journal: the journal's checkpoint and its copy"), "{error}");
    flip(&copies[1], 20);
    assert!(Rig::start(root.path(), &settings).read(0).unwrap() == written);
}

#[test]
fn a_copied_link_gets_no_batches_of_another_log() {
    let [(root, settings), (other, _)] = [LogLayout::Journal; 2].map(fsync);
    fill(&mut Rig::start(other.path(), &settings), 1);
    let mut rig = Rig::start(root.path(), &settings);
    let (written, copy) = (fill(&mut rig, 1), rig.directory(2));
    fs::rename(other.path().join("topic-0"), &copy).unwrap();
    assert_eq!(rig.open(2, TopicId([1; 16])).log.log_end_offset(), Offset(0));
    fs::copy(rig.directory(0).join("journal-link"), copy.join("journal-link")).unwrap();
    drop(rig);
    let error = Rig::try_start(root.path(), &settings, 0).map(drop).unwrap_err().to_string();
    assert!(error.contains("topic-2 have the same journal-link"), "{error}");
    fs::remove_dir_all(copy).unwrap();
    assert!(Rig::start(root.path(), &settings).read(0).unwrap() == written);
}

#[test]
fn a_log_ends_where_its_segments_have_lost_a_copied_batch() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &settings);
    let kept = churn(&mut rig, 40, true);
    let (segment, first) = (segment_path(&rig.directory(1), Offset(0)), &kept[..kept.len() / 40]);
    drop(rig);
    fs::write(segment, first).unwrap();
    let mut rig = Rig::start(root.path(), &settings);
    let written = [first, &churn(&mut rig, 40, true)].concat();
    assert!(rig.read(1).unwrap() == written && stored(&rig.directory(1)) == written);
}

#[test]
fn a_full_disk_still_starts_and_lets_retention_free_the_journal() {
    with_disk(|disk| {
        let (root, settings) = fsync(LogLayout::Journal);
        fill(&mut Rig::start(root.path(), &settings), 40);
        disk.is_full.set(true);
        let mut rig = Rig::start(root.path(), &settings);
        rig.replicas[0].log.advance_log_start(&mut rig.disk, Offset(78)).unwrap();
        rig.idle();
        assert!(data_files(root.path()).len() <= 3, "{:?}", data_files(root.path()));
    });
}

#[test]
fn a_journal_that_a_full_disk_keeps_from_copying_tries_again_until_there_is_space() {
    with_disk(|disk| {
        let (root, settings) = fsync(LogLayout::Journal);
        let mut rig = Rig::start(root.path(), &settings);
        let kept = churn(&mut rig, 8, true);
        disk.is_full.set(true);
        rig.idle();
        assert_eq!(list_segments(&rig.directory(1)).unwrap(), []);
        assert!(rig.storage.deadline().is_some(), "no write is needed for the next attempt");
        disk.is_full.set(false);
        rig.idle();
        assert!(rig.storage.deadline().is_none() && rig.read(1).unwrap() == kept);
    });
}

#[test]
fn a_log_stays_in_the_journal_while_its_copy_would_not_fit() {
    with_disk(|disk| {
        let (root, settings) = fsync(LogLayout::Journal);
        let mut rig = Rig::start(root.path(), &settings);
        let (written, log) = (fill(&mut rig, 1), rig.directory(0));
        disk.is_full.set(true);
        assert!(rig.storage.journals.detach(&log).unwrap_err().is_disk_full());
        assert_eq!(list_names(&log).unwrap(), ["journal-link", "partition.metadata"]);
        disk.is_full.set(false);
        rig.storage.journals.detach(&log).unwrap();
        assert!(!log.join("journal-link").exists() && stored(&log) == written);
    });
}

#[test]
fn a_full_disk_is_an_error_only_once_a_write_needs_the_next_file() {
    with_disk(|disk| {
        let (root, settings) = fsync(LogLayout::Journal);
        let mut rig = Rig::start(root.path(), &settings);
        fill(&mut rig, 1);
        disk.is_full.set(true);
        fill(&mut rig, 3);
        rig.append(0, EPOCH, &[7; 3500]);
        rig.turn([0]);
        rig.jobs.drain(..).for_each(|job| job.run());
        assert!(rig.try_turn(None).unwrap_err().is_disk_full());
    });
}
