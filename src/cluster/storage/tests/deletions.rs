//! Tests deleting logs while other logs of the shard are in use.

use super::bench::directory;
use super::rig::{Replica, Rig, Settings};
use super::shard::{EPOCH, fill, fsync};
use crate::cluster::storage::segment::list_names;
use crate::kafka::types::{DurabilityMode, LogLayout, Offset, TopicId};

/// Commits a batch to every log.
fn write_all(rig: &mut Rig) {
    let logs = 0..rig.replicas.len();
    logs.clone().for_each(|index| drop(rig.append(index, EPOCH, b"old")));
    rig.turn(logs);
    rig.idle();
}

fn delete_all_but_first(rig: &mut Rig) {
    for Replica { mut log, .. } in rig.replicas.split_off(1) {
        rig.storage.delete_log(&mut log, &mut rig.disk);
    }
}

/// Commits a batch to the first log, running as few background jobs as that takes.
fn commit_slowly(rig: &mut Rig) {
    rig.append(0, EPOCH, &[7; 3500]);
    rig.turn([0]);
    rig.complete_all();
    while rig.replicas[0].log.undurable_bytes() > 0 {
        rig.jobs.remove(0).run();
        rig.turn(None);
        rig.complete_all();
    }
}

#[test]
fn the_journal_goes_on_while_a_large_topic_is_removed() {
    let (root, settings) = fsync(LogLayout::Journal);
    let mut rig = Rig::start(root.path(), &Settings { logs: 101, ..settings });
    write_all(&mut rig);
    delete_all_but_first(&mut rig);
    // Write several files, so that the journal needs the background threads.
    (0..24).for_each(|_| commit_slowly(&mut rig));
    let directories = || {
        let names = list_names(root.path()).unwrap();
        names.iter().filter(|name| root.path().join(name).is_dir()).count()
    };
    assert!(directories() > 50, "the appends waited until {} were left", directories());
    rig.close();
    assert_eq!(directories(), 2, "the journal's and the first log's");
}

#[test]
fn a_new_log_is_not_replayed_into_one_whose_deletion_a_checkpoint_has_passed() {
    for topic in [TopicId([1; 16]), TopicId([2; 16])] {
        let (root, settings) = fsync(LogLayout::Journal);
        let settings = Settings { logs: 101, ..settings };
        let mut rig = Rig::start(root.path(), &settings);
        write_all(&mut rig);
        delete_all_but_first(&mut rig);
        (0..24).for_each(|_| commit_slowly(&mut rig));
        // Log 99 sorts last by name, so it is not deleted yet.
        assert!(rig.directory(99).exists());
        let successor = rig.open(99, topic);
        rig.replicas.push(successor);
        let written = rig.append(1, EPOCH, b"new");
        rig.turn([1]);
        rig.complete_all();
        while rig.replicas[1].log.durable_offset() == Offset::ZERO {
            rig.jobs.remove(0).run();
            rig.turn(None);
            rig.complete_all();
        }
        drop(rig);
        assert_eq!(Rig::start(root.path(), &settings).read(99).unwrap(), written);
    }
}

#[test]
fn a_task_that_failed_does_not_fail_the_deletion_of_its_log() {
    let root = directory(DurabilityMode::Fsync).unwrap();
    let settings = Settings::small(DurabilityMode::Fsync, LogLayout::Segments);
    let mut rig = Rig::start(root.path(), &settings);
    fill(&mut rig, 1);
    // A directory in the index file's place makes storing the rolled segment's index fail.
    std::fs::create_dir(rig.directory(0).join("00000000000000000000.index")).unwrap();
    rig.replicas[0].log.roll();
    drop(rig.replicas[0].log.segments.background.queue.drain());
    rig.recreate(0, TopicId([2; 16]));
    let written = fill(&mut rig, 1);
    assert_eq!(rig.read(0).unwrap(), written);
}
