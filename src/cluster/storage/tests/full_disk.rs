//! Tests storage on a full disk, where no segment or journal can be created.

use std::fs;
use std::sync::Arc;

use super::limited_disk::with_disk;
use super::rig::{Rig, Settings};
use super::shard::{EPOCH, fill, fsync};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::background::queue::Job;
use crate::cluster::storage::segment::list_names;
use crate::kafka::types::{LogLayout, MonotonicTime, Offset, Preparation};

fn finish_start(rig: &mut Rig) -> Result<(), StorageError> {
    rig.storage.finish_start(MonotonicTime(rig.disk.now), &mut rig.damages)
}

#[test]
fn a_journal_is_created_once_there_is_space() {
    with_disk(|disk| {
        let (root, settings) = fsync(LogLayout::Journal);
        disk.is_full.set(true);
        let mut rig = Rig::start(root.path(), &Settings { logs: 0, ..settings });
        assert!(finish_start(&mut rig).is_err());
        disk.is_full.set(false);
        rig.disk.now += 1_000_000_000;
        finish_start(&mut rig).unwrap();
        assert_eq!(
            list_names(&root.path().join("journal")).unwrap(),
            ["shard-0", "shard-0.copy", "shard-0.journal"]
        );
    });
}

#[test]
fn a_start_removes_the_temporary_files_of_the_last() {
    let (root, settings) = fsync(LogLayout::Segments);
    fs::create_dir(root.path().join("journal")).unwrap();
    for name in ["journal/shard-0.tmp", "direct-check-0123.tmp"] {
        fs::write(root.path().join(name), [0; 100]).unwrap();
    }
    Rig::start(root.path(), &settings);
    assert_eq!(list_names(root.path()).unwrap(), [""; 0]);
}

#[test]
fn a_preparation_that_failed_before_the_roll_is_repeated() {
    with_disk(|disk| {
        let (root, settings) = fsync(LogLayout::Segments);
        let mut rig = Rig::start(root.path(), &settings);
        let mut written = fill(&mut rig, 1);
        disk.is_full.set(true);
        written.extend(fill(&mut rig, 2));
        assert!(
            rig.replicas[0].log.segments.order.as_ref().is_some_and(|order| !order.is_pending())
        );
        disk.is_full.set(false);
        written.extend(fill(&mut rig, 1));
        assert_eq!(rig.replicas[0].log.segments.list.len(), 2);
        assert!(rig.read(0).unwrap() == written);
    });
}

#[test]
fn a_repeated_preparation_that_a_spare_made_needless_does_not_fail_the_next_roll() {
    with_disk(|disk| {
        let (root, mut settings) = fsync(LogLayout::Segments);
        settings.storage.preparation = Some(Preparation::Recycle);
        let mut rig = Rig::start(root.path(), &settings);
        fill(&mut rig, 4);
        disk.is_full.set(true);
        fill(&mut rig, 2);
        rig.replicas[0].log.expire_below(Offset(6));
        rig.append(0, EPOCH, &[7; 3500]);
        rig.turn([0]);
        let log = &mut rig.replicas[0].log;
        let repeated = Arc::clone(log.segments.order.as_ref().unwrap());
        assert!(repeated.is_pending());
        repeated.run();
        disk.is_full.set(false);
        log.finish_background().unwrap();
        assert_eq!(log.segments.spares.len(), 1);
        rig.settle();
        fill(&mut rig, 3);
        assert_eq!(rig.replicas[0].log.segments.list.len(), 3);
    });
}
