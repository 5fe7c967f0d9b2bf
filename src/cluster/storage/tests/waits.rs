//! Tests that logs report to the hung-disk check only the waits that hold records back, and only
//! the completions that reach the device.

use super::bench::directory;
use super::rig::{Rig, Settings};
use super::shard::EPOCH;
use crate::kafka::types::{CommitRoute, DurabilityMode, LogLayout, TopicId};

/// Runs `test` on two logs whose files exist.
fn with_logs(mode: DurabilityMode, layout: LogLayout, test: impl FnOnce(&mut Rig)) {
    let root = directory(mode).unwrap();
    let mut settings = Settings::small(mode, layout);
    settings.log.commit_route = CommitRoute::BlockingHelper;
    let mut rig = Rig::start(root.path(), &settings);
    rig.storage.preparer().activity().attach();
    append(&mut rig, 0);
    append(&mut rig, 1);
    rig.settle();
    assert_eq!(awaited(&rig), 0);
    test(&mut rig);
    rig.settle();
    assert_eq!(awaited(&rig), 0);
}

fn append(rig: &mut Rig, index: usize) {
    rig.append(index, EPOCH, &[7; 1000]);
    rig.turn([index]);
}

fn awaited(rig: &Rig) -> usize {
    rig.storage.preparer().activity().waits().len()
}

/// Appends and completes writes, while no background task runs, until records have to wait.
fn append_until_blocked(rig: &mut Rig) {
    for _ in 0..1000 {
        append(rig, 0);
        rig.complete_all();
        if rig.replicas[0].log.undurable_bytes() > 0 {
            return;
        }
        assert_eq!(awaited(rig), 0);
    }
    panic!("the log never needed a background task");
}

#[test]
fn a_wait_lasts_until_its_own_write_completes() {
    for (_, layout) in LogLayout::ALL {
        with_logs(DurabilityMode::Fsync, layout, |rig| {
            let activity = rig.storage.preparer().activity();
            append(rig, 0);
            let (first, completions) = (activity.waits(), activity.completions());
            append(rig, 0);
            assert_eq!((awaited(rig), activity.waits()), (1, first.clone()));
            let changed = rig.complete(0);
            rig.turn(changed);
            assert_eq!((awaited(rig), activity.completions()), (1, completions + 1));
            assert_ne!(activity.waits(), first);
        });
    }
}

#[test]
fn a_write_into_the_page_cache_is_no_completion_of_the_device() {
    with_logs(DurabilityMode::PageCache, LogLayout::Segments, |rig| {
        let activity = rig.storage.preparer().activity();
        let completions = activity.completions();
        append(rig, 0);
        rig.complete_all();
        assert_eq!((awaited(rig), activity.completions()), (0, completions));
    });
}

#[test]
fn a_background_task_is_awaited_only_once_it_holds_records_back() {
    for (mode, layout) in [
        (DurabilityMode::PageCache, LogLayout::Segments),
        (DurabilityMode::Fsync, LogLayout::Segments),
        (DurabilityMode::Fsync, LogLayout::Journal),
    ] {
        with_logs(mode, layout, |rig| {
            append_until_blocked(rig);
            assert_eq!(awaited(rig), 1, "{mode}, {layout:?}");
        });
    }
}

#[test]
fn a_deleted_log_waits_for_nothing() {
    with_logs(DurabilityMode::Fsync, LogLayout::Segments, |rig| {
        append_until_blocked(rig);
        let replica = &mut rig.replicas[0];
        rig.storage.delete_log(&mut replica.log, &mut rig.disk);
        assert_eq!(awaited(rig), 0);
        rig.replicas[0] = rig.open(0, TopicId([2; 16]));
    });
}
