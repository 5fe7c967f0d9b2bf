//! Tests the takeover of an earlier release's ring that is copied, moved, missing or corrupt.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::BufMut;

use super::limited_disk::with_disk;
use super::rig::{Rig, Settings, batch};
use super::shard::{EPOCH, fill, fsync};
use crate::cluster::storage::check_versions;
use crate::cluster::storage::segment::list_names;
use crate::kafka::types::{
    LeaderEpoch, LogLayout, MonotonicTime, Offset, PartitionId, TopicId, TopicPartition, crc,
};

const RING_START: usize = 128 << 10;
const BLOCK_BYTES: usize = 4096;
const INCARNATION: u64 = 7;
const TOPIC: TopicId = TopicId([1; 16]);

/// An entry of the log `topic-N`, in the format of release 27354fc8.
fn entry(log: usize, kind: u8, offset: i64, batch: &[u8]) -> Vec<u8> {
    let (mut entry, name) = (vec![kind], format!("topic-{log}"));
    entry.put_slice(&TOPIC.0);
    entry.put_i64(offset);
    entry.put_u8(name.len() as u8);
    entry.put_u32(batch.len() as u32);
    [&entry, name.as_bytes(), batch].concat()
}

fn append(log: usize, batch: &[u8]) -> Vec<u8> {
    entry(log, 1, 0, batch)
}

/// Writes the ring of a killed broker to `directory`, with one group for each of `entries`, and its
/// marker to `data`.
fn write_ring(data: &Path, directory: &Path, entries: &[Vec<u8>]) -> PathBuf {
    let mut ring = [*b"AKJL", 1u32.to_be_bytes()].concat();
    [0, INCARNATION, 0, 0, 1 << 20].into_iter().for_each(|number| ring.put_u64(number));
    ring.put_u32(BLOCK_BYTES as u32);
    ring.put_u8(0);
    ring.put_u32(crc::crc32c(&ring));
    ring.resize(RING_START, 0);
    for (sequence, entry) in (0..).zip(entries) {
        let mut group = (32 + entry.len() as u32).to_be_bytes().to_vec();
        [INCARNATION, sequence, sequence].into_iter().for_each(|number| group.put_u64(number));
        group.put_slice(entry);
        ring.put_u32(crc::crc32c(&group));
        ring.put_slice(&group);
        ring.resize(ring.len().next_multiple_of(BLOCK_BYTES), 0);
    }
    let path = directory.join("shard-0.journal");
    [data, directory].into_iter().for_each(|directory| fs::create_dir_all(directory).unwrap());
    fs::write(&path, ring).unwrap();
    fs::write(data.join(format!("shard-0.journal.{INCARNATION:016x}.in-use")), "").unwrap();
    path
}

/// Leaves a data directory in `folder` whose only batch is in a ring below `folder/setting`.
/// Returns that batch and the ring's directory.
fn leave_ring_elsewhere(folder: &Path, setting: &str) -> (Vec<u8>, PathBuf) {
    let (data, written) = (folder.join("data"), batch(0, EPOCH, b"value"));
    fs::create_dir_all(&data).unwrap();
    let directory = folder.join(setting).join("journal-1234");
    write_ring(&data, &directory, &[append(0, &written)]);
    let directory = directory.canonicalize().unwrap();
    fs::write(directory.join("owner"), format!("0\n{}\n", data.display())).unwrap();
    fs::write(data.join("journal-location"), format!("0\n{}\n", directory.display())).unwrap();
    (written, directory)
}

/// Starts a shard's storage with its data in `folder/data`. `journal_directory` is relative to
/// `folder`.
fn start(folder: &Path, journal_directory: Option<&str>) -> Rig {
    let (_, mut settings) = fsync(LogLayout::Journal);
    settings.storage.journal_directory = journal_directory.map(|name| folder.join(name));
    let data = folder.join("data");
    check_versions(&data, settings.storage.journal_directory.as_deref()).unwrap();
    Rig::start(&data, &settings)
}

#[test]
fn a_copy_has_every_record_and_leaves_the_ring_of_the_original_alone() {
    for (original_setting, copy_setting, has_owner) in [
        ("journals", Some("journals"), true),
        ("journals", Some("journals"), false),
        ("journals", None, true),
        ("journals", None, false),
        ("../shared", Some("../shared"), true),
    ] {
        let (root, _) = fsync(LogLayout::Journal);
        let [original, copied] = ["original", "copy"].map(|name| root.path().join(name));
        let (written, directory) = leave_ring_elsewhere(&original, original_setting);
        if !has_owner {
            // Early releases wrote no such file.
            fs::remove_file(directory.join("owner")).unwrap();
        }
        let copy = Command::new("cp").arg("-r").args([&original, &copied]).status();
        assert!(copy.unwrap().success());
        let mut rig = start(&copied, copy_setting);
        assert!(rig.read(0).unwrap() == written, "{copy_setting:?}");
        fill(&mut rig, 1);
        rig.close();
        let mut rig = start(&original, Some(original_setting));
        assert!(rig.read(0).unwrap() == written, "{copy_setting:?}");
        assert_eq!(rig.damages, [""; 0]);
    }
}

#[test]
fn a_copy_does_not_replay_what_the_original_did_after_a_restart() {
    let (root, _) = fsync(LogLayout::Journal);
    let [original, copied] = ["original", "copy"].map(|name| root.path().join(name));
    leave_ring_elsewhere(&original, "../shared");
    fs::create_dir_all(copied.join("data")).unwrap();
    fs::copy(original.join("data/journal-location"), copied.join("data/journal-location")).unwrap();
    assert_eq!(start(&copied, Some("../shared")).read(0).unwrap(), [0; 0]);
}

#[test]
fn a_folder_that_was_moved_keeps_its_ring() {
    for setting in ["journals", "../shared"] {
        let (root, _) = fsync(LogLayout::Journal);
        let [before, after] = ["before", "after"].map(|name| root.path().join(name));
        let (written, _) = leave_ring_elsewhere(&before, setting);
        fs::rename(&before, &after).unwrap();
        let mut rig = start(&after, Some(setting));
        assert!(rig.damages.is_empty() && rig.read(0).unwrap() == written, "{:?}", rig.damages);
        assert_eq!(list_names(&after.join(setting)).unwrap(), [""; 0]);
    }
}

#[test]
fn a_ring_elsewhere_is_replayed_after_the_setting_has_gone() {
    let (root, _) = fsync(LogLayout::Journal);
    let (written, _) = leave_ring_elsewhere(root.path(), "device");
    let [data, mounted, unmounted] = ["data", "device", "away"].map(|name| root.path().join(name));
    fs::rename(&mounted, &unmounted).unwrap();
    let error = check_versions(&data, None).unwrap_err().to_string();
    assert!(error.contains("journal-location") && error.contains("mount"), "{error}");
    fs::rename(&unmounted, &mounted).unwrap();
    assert!(start(root.path(), None).read(0).unwrap() == written);
    assert_eq!(list_names(&mounted).unwrap(), [""; 0]);
}

#[test]
fn a_missing_ring_is_reported_once() {
    let (root, settings) = fsync(LogLayout::Journal);
    fs::remove_file(write_ring(root.path(), &root.path().join("journal"), &[])).unwrap();
    let damages = Rig::start(root.path(), &settings).damages;
    assert!(
        matches!(&damages[..], [one] if one.contains("journal/shard-0.journal: ")),
        "{damages:?}"
    );
    assert_eq!(Rig::start(root.path(), &settings).damages, [""; 0]);
}

#[test]
fn a_corrupt_group_with_a_truncation_keeps_the_files_that_followed_it() {
    let (root, settings) = fsync(LogLayout::Segments);
    let old = [0, 2, 4].map(|offset| batch(offset, EPOCH, b"value"));
    let mut rig = Rig::start(root.path(), &settings);
    let new = [rig.append(0, EPOCH, b"value"), rig.append(0, LeaderEpoch(1), b"later")];
    rig.turn([0]);
    rig.settle();
    drop(rig);
    let mut entries = old.map(|batch| append(0, &batch)).to_vec();
    entries.extend([entry(0, 2, 2, &[]), append(0, &new[1])]);
    let path = write_ring(root.path(), &root.path().join("journal"), &entries);
    let mut bytes = fs::read(&path).unwrap();
    bytes[RING_START + 3 * BLOCK_BYTES + 40] ^= 1;
    fs::write(&path, bytes).unwrap();
    let mut rig = Rig::start(root.path(), &settings);
    assert!(rig.read(0).unwrap() == new.concat());
    assert!(rig.damages[0].contains("group 3 was durable and is corrupt"), "{:?}", rig.damages);
    assert!(rig.damages[1].contains("at offset 2 the log has leader epoch 1"), "{:?}", rig.damages);
}

#[test]
fn a_large_ring_with_cuts_survives_a_power_loss_at_any_point_of_its_replay() {
    let (root, settings) = fsync(LogLayout::Journal);
    let settings = Settings { logs: 3, ..settings };
    let (mut entries, mut written) = (Vec::new(), [const { Vec::new() }; 3]);
    let mut ends = [0; 3];
    for round in 0..10 {
        if round == 6 {
            entries.extend([entry(1, 2, 4, &[]), entry(2, 3, 100, &[])]);
            written[1].truncate(2);
            written[2].clear();
            (ends[1], ends[2]) = (4, 100);
        }
        for (log, end) in ends.iter_mut().enumerate() {
            written[log].push(batch(*end, EPOCH, &[round; 1500]));
            entries.extend(written[log].last().map(|batch| append(log, batch)));
            *end += 2;
        }
    }
    write_ring(root.path(), &root.path().join("journal"), &entries);
    super::journals::check_interrupted(root.path(), &settings, &written.map(|log| log.concat()));
}

#[test]
fn replay_waits_for_space_and_leaves_out_what_was_deleted_meanwhile() {
    with_disk(|disk| {
        let (root, settings) = fsync(LogLayout::Journal);
        let written = batch(0, EPOCH, b"value");
        let entries = [0, 1].map(|log| append(log, &written));
        write_ring(root.path(), &root.path().join("journal"), &entries);
        disk.is_full.set(true);
        let mut rig = Rig::start(root.path(), &Settings { logs: 0, ..settings });
        assert!(rig.damages[0].contains("No space left"), "{:?}", rig.damages);
        let started = rig.storage.finish_start(MonotonicTime(rig.disk.now), &mut rig.damages);
        assert!(started.unwrap_err().is_disk_full());
        rig.storage.forget_log(TopicPartition { topic: TOPIC, partition: PartitionId(1) });
        disk.is_full.set(false);
        let replica = rig.open(0, TOPIC);
        rig.replicas.push(replica);
        assert_eq!(rig.read(0).unwrap(), written);
        assert!(!rig.storage.awaits_space() && !rig.directory(1).exists());
        fill(&mut rig, 1);
        assert_eq!(rig.replicas[0].log.log_end_offset(), Offset(4));
    });
}
