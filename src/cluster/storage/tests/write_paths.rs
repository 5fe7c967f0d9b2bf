//! Tests whole commit groups, buffered writes on a helper thread, and the write-back settings.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::bench::{FLUSH, config, directory};
use super::limited_disk::with_disk;
use super::power::{self, Image};
use super::rig::{Rig, Settings};
use super::shard::{EPOCH, fill};
use crate::kafka::types::{
    CommitRoute, DurabilityMode, Flush, GroupCommit, LogLayout, Offset, Preparation, Sync,
    WriteBack,
};

/// A record value so large that two do not fit into the smallest chunk of a log's memory.
const LARGE: &[u8] = &[7; 40 << 10];
/// A record value of which two do not fit into a small segment.
const OVER_HALF: &[u8] = &[7; 7 << 10];

fn one_log(mode: DurabilityMode) -> Settings {
    Settings { logs: 1, ..Settings::small(mode, LogLayout::Segments) }
}

fn after_power_loss<T>(image: &Image, inspect: impl FnOnce(&mut Rig) -> T) -> T {
    let root = directory(DurabilityMode::Fsync).unwrap();
    image.write_to(root.path());
    let settings = one_log(DurabilityMode::Fsync);
    power::simulate(None, 0, || inspect(&mut Rig::start(root.path(), &settings)))
}

/// Recovers `image`, and returns the batches of its first log.
fn recover(image: &Image) -> Vec<u8> {
    after_power_loss(image, |rig| rig.read(0).unwrap())
}

#[test]
fn a_whole_group_takes_the_backlog_and_counts_only_once_it_is_synced() {
    use CommitRoute::{AsyncDsync, BlockingHelper, LinkedFsync};
    let cases = [
        (DurabilityMode::Fsync, BlockingHelper, vec![Sync::None, Sync::None, Sync::Fdatasync]),
        (DurabilityMode::Fsync, LinkedFsync, vec![Sync::Fdatasync]),
        (DurabilityMode::DirectDsync, AsyncDsync, vec![Sync::Dsync; 3]),
    ];
    for (mode, route, syncs) in cases {
        let Some(root) = directory(mode) else { continue };
        let mut settings = one_log(mode);
        (settings.log.segment_bytes, settings.log.commit_route) = (256 << 10, route);
        settings.storage.group_commit = GroupCommit::Whole;
        settings.storage.preparation = Some(Preparation::Recycle);
        let mut rig = Rig::start(root.path(), &settings);
        let mut written = vec![fill(&mut rig, 1)];
        power::simulate(Some(root.path()), 0, || {
            written.extend((0..3).map(|_| rig.append(0, EPOCH, LARGE)));
            rig.turn([0]);
            assert_eq!(rig.disk.pending.iter().map(|write| write.sync).collect::<Vec<_>>(), syncs);
            while let Some(last) = rig.disk.pending.len().checked_sub(1) {
                assert_eq!(rig.replicas[0].log.durable_offset(), Offset(2), "{route:?}");
                for kept in power::take_images().iter().map(recover) {
                    assert!(kept.starts_with(&written[0]) && written.concat().starts_with(&kept));
                }
                rig.complete(last);
                rig.turn([0]);
            }
            assert_eq!(rig.replicas[0].log.durable_offset(), Offset(8));
            assert!(recover(&power::take_images().pop().unwrap()) == written.concat());
        });
    }
}

#[test]
fn a_failed_write_of_a_whole_group_is_not_acknowledged_by_its_sync() {
    let root = directory(DurabilityMode::Fsync).unwrap();
    let mut settings = one_log(DurabilityMode::Fsync);
    (settings.log.segment_bytes, settings.storage.group_commit) = (256 << 10, GroupCommit::Whole);
    let mut rig = Rig::start(root.path(), &settings);
    fill(&mut rig, 1);
    (0..2).for_each(|_| drop(rig.append(0, EPOCH, LARGE)));
    rig.turn([0]);
    rig.disk.fails_next = true;
    let (write, sync) = (rig.disk.complete(0), rig.disk.complete(0));
    let log = &mut rig.replicas[0].log;
    assert_eq!(log.written(sync.0, sync.1).unwrap(), None);
    assert!(log.written(write.0, write.1).is_err());
    assert_eq!(log.durable_offset(), Offset(2));
}

#[test]
fn a_group_waits_for_the_next_sync_only_on_a_route_where_syncs_overlap() {
    for (_, layout) in LogLayout::ALL {
        for (route, durable) in [(CommitRoute::BlockingHelper, 4), (CommitRoute::LinkedFsync, 2)] {
            let root = directory(DurabilityMode::Fsync).unwrap();
            let mut settings =
                Settings { logs: 1, ..Settings::small(DurabilityMode::Fsync, layout) };
            (settings.log.commit_pipeline_depth, settings.log.commit_route) = (2, route);
            let mut rig = Rig::start(root.path(), &settings);
            fill(&mut rig, 1);
            for _ in 0..2 {
                rig.append(0, EPOCH, b"value");
                rig.turn([0]);
            }
            assert_eq!(rig.disk.pending.len(), 2);
            rig.complete(0);
            rig.turn([0]);
            assert_eq!(
                rig.replicas[0].log.durable_offset(),
                Offset(durable),
                "{layout:?} {route:?}"
            );
        }
    }
}

#[test]
fn a_busy_log_reserves_its_whole_first_segment_by_default_if_space_is_ample() {
    use DurabilityMode::{Fsync, PageCache};
    for (mode, preparation, free_gib, first_mib, reserved_mib) in [
        (Fsync, None, 9_999, 1, 4),
        (Fsync, None, 0, 1, 2),
        (PageCache, None, 9_999, 0, 4),
        (PageCache, None, 0, 0, 0),
        (PageCache, Some(Preparation::Growing), 9_999, 0, 0),
    ] {
        with_disk(|disk| {
            disk.free_gib.set(Some(free_gib));
            let root = directory(mode).unwrap();
            let mut settings = one_log(mode);
            settings.log.segment_bytes = 4 << 20;
            settings.storage.preparation = preparation;
            let mut rig = Rig::start(root.path(), &settings);
            let mut written = fill(&mut rig, 1);
            let path = rig.replicas[0].log.segments.active().path.clone();
            let allocated_mib = || (path.metadata().unwrap().blocks() * 512) >> 20;
            assert_eq!(allocated_mib(), first_mib, "{mode}");
            while written.len() < 900 << 10 {
                written.extend(rig.append(0, EPOCH, LARGE));
                rig.turn([0]);
                rig.settle();
            }
            assert_eq!(allocated_mib(), reserved_mib, "{mode}");
            assert!(path.metadata().unwrap().len() <= 2 << 20, "{mode}: recovery scans this much");
            rig.close();
            assert_eq!(allocated_mib(), 0, "{mode}: a clean stop frees the rest");
            assert!(Rig::start(root.path(), &settings).read(0).unwrap() == written);
        });
    }
}

#[test]
fn a_page_cache_log_reserves_its_next_segment_only_if_space_is_ample() {
    for (free_gib, reserved_mib) in [(9_999, 8), (0, 0)] {
        with_disk(|disk| {
            disk.free_gib.set(Some(free_gib));
            let root = directory(DurabilityMode::PageCache).unwrap();
            let mut settings = one_log(DurabilityMode::PageCache);
            settings.log.segment_bytes = 8 << 20;
            let mut rig = Rig::start(root.path(), &settings);
            while rig.replicas[0].log.segments.list.len() == 1 {
                rig.append(0, EPOCH, LARGE);
                rig.turn([0]);
                rig.settle();
            }
            let next = rig.replicas[0].log.segments.active().path.metadata().unwrap();
            assert_eq!((next.blocks() * 512) >> 20, reserved_mib);
        });
    }
}

#[test]
fn a_stopped_or_stray_page_cache_log_keeps_no_reservation() {
    for is_killed in [false, true] {
        with_disk(|disk| {
            disk.free_gib.set(Some(9_999));
            let root = directory(DurabilityMode::PageCache).unwrap();
            let mut settings = one_log(DurabilityMode::PageCache);
            settings.log.segment_bytes = 8 << 20;
            let mut rig = Rig::start(root.path(), &settings);
            while rig.replicas[0].log.segments.active().end_position < 5 << 20 {
                rig.append(0, EPOCH, LARGE);
                rig.turn([0]);
                rig.settle();
            }
            let log = rig.replicas[0].log.directory().to_owned();
            let allocated_mib = || {
                let files = log.read_dir().unwrap().map(|file| file.unwrap().metadata().unwrap());
                files.map(|file| file.blocks() * 512).sum::<u64>() >> 20
            };
            assert_eq!(allocated_mib(), 16);
            if is_killed {
                drop(rig);
                crate::cluster::storage::release_reservations(&log);
            } else {
                rig.close();
            }
            assert_eq!(allocated_mib(), 5, "killed: {is_killed}");
        });
    }
}

#[test]
fn a_quiet_page_cache_log_reserves_nothing_after_a_restart() {
    with_disk(|disk| {
        disk.free_gib.set(Some(9_999));
        let root = directory(DurabilityMode::PageCache).unwrap();
        let mut settings = one_log(DurabilityMode::PageCache);
        settings.log.segment_bytes = 8 << 20;
        for _ in 0..2 {
            let mut rig = Rig::start(root.path(), &settings);
            rig.append(0, EPOCH, LARGE);
            rig.turn([0]);
            rig.settle();
            let segment = rig.replicas[0].log.segments.active().path.metadata().unwrap();
            assert!((1..1 << 20).contains(&(segment.blocks() * 512)), "{segment:?}");
            rig.close();
        }
    });
}

#[test]
fn the_start_after_a_kill_frees_what_was_reserved() {
    with_disk(|disk| {
        disk.free_gib.set(Some(9_999));
        let root = directory(DurabilityMode::Fsync).unwrap();
        let mut settings = one_log(DurabilityMode::Fsync);
        settings.log.segment_bytes = 8 << 20;
        settings.storage.preparation = Some(Preparation::Fallocate);
        let mut rig = Rig::start(root.path(), &settings);
        let mut written = fill(&mut rig, 1);
        while written.len() < 900 << 10 {
            written.extend(rig.append(0, EPOCH, LARGE));
            rig.turn([0]);
            rig.settle();
        }
        let path = rig.replicas[0].log.segments.active().path.clone();
        let allocated_mib = || (path.metadata().unwrap().blocks() * 512) >> 20;
        drop(rig);
        assert_eq!(allocated_mib(), 8);
        assert!(Rig::start(root.path(), &settings).read(0).unwrap() == written);
        assert_eq!(allocated_mib(), 2);
    });
}

#[test]
fn a_page_cache_append_on_a_helper_counts_once_it_is_written() {
    let root = directory(DurabilityMode::PageCache).unwrap();
    let mut settings = one_log(DurabilityMode::PageCache);
    settings.log.commit_route = CommitRoute::BlockingHelper;
    let mut rig = Rig::start(root.path(), &settings);
    let written = [fill(&mut rig, 1), rig.append(0, EPOCH, b"value")].concat();
    rig.turn([0]);
    assert_eq!(rig.replicas[0].log.durable_offset(), Offset(2));
    rig.settle();
    assert_eq!(rig.replicas[0].log.stats().syncs, 0);
    drop(rig);
    assert!(Rig::start(root.path(), &settings).read(0).unwrap() == written);
}

#[test]
fn only_paced_write_back_gives_the_background_threads_work_between_rolls() {
    for (_, write_back) in WriteBack::ALL {
        let root = directory(DurabilityMode::PageCache).unwrap();
        let mut settings = one_log(DurabilityMode::PageCache);
        (settings.log.segment_bytes, settings.storage.write_back) = (16 << 20, write_back);
        settings.storage.preparation = Some(Preparation::Growing);
        let mut rig = Rig::start(root.path(), &settings);
        fill(&mut rig, 1);
        let mut jobs = 0;
        for _ in 0..80 {
            rig.append(0, EPOCH, LARGE);
            rig.turn([0]);
            jobs += rig.jobs.len();
            rig.settle();
        }
        assert_eq!(jobs, if write_back == WriteBack::Paced { 3 } else { 0 }, "one for each MiB");
    }
}

#[test]
fn a_recycling_topic_that_begins_to_flush_keeps_its_earlier_records() {
    let mut settings = one_log(DurabilityMode::PageCache);
    settings.storage.preparation = Some(Preparation::Recycle);
    settings.storage.write_back = WriteBack::Paced;
    let flushing = config(DurabilityMode::PageCacheFlush(Flush { messages: 1, ..FLUSH }));
    for (before, start) in [(0, 0), (4, 6), (10, 6)] {
        let root = directory(DurabilityMode::PageCache).unwrap();
        power::simulate(Some(root.path()), 0, || {
            let mut rig = Rig::start(root.path(), &settings);
            fill(&mut rig, before);
            rig.replicas[0].log.advance_log_start(&mut rig.disk, Offset(start)).unwrap();
            assert!(rig.replicas[0].log.set_buffered_mode(&flushing));
            for _ in 0..8 {
                fill(&mut rig, 1);
                let image = power::take_images().pop().unwrap();
                assert!(recover(&image) == rig.read(0).unwrap(), "{before}");
            }
        });
    }
}

/// Returns a page-cache log whose segment is over half full, with the next segment's file requested
/// but not created yet.
pub(super) fn about_to_roll(root: &Path) -> Rig {
    let mut rig = Rig::start(root, &one_log(DurabilityMode::PageCache));
    rig.append(0, EPOCH, b"first");
    rig.turn([0]);
    rig.settle();
    rig.append(0, EPOCH, OVER_HALF);
    rig.turn([0]);
    assert_eq!(rig.jobs.len(), 1);
    rig
}

#[test]
fn a_page_cache_append_waits_for_no_sync_at_a_roll() {
    let root = directory(DurabilityMode::PageCache).unwrap();
    power::simulate(Some(root.path()), 0, || {
        let mut rig = about_to_roll(root.path());
        power::take_images();
        rig.jobs.remove(0).run();
        rig.append(0, EPOCH, OVER_HALF);
        rig.turn([0]);
        let log = &rig.replicas[0].log;
        assert_eq!((log.segments.list.len(), log.durable_offset()), (2, Offset(6)));
        assert_eq!(power::take_images().len(), 1, "each sync adds an image");
    });
}

#[test]
fn a_topic_that_begins_to_flush_at_a_roll_keeps_what_it_acknowledges() {
    let flushing = config(DurabilityMode::PageCacheFlush(Flush { messages: 1, ..FLUSH }));
    for is_prepared in [false, true] {
        let root = directory(DurabilityMode::PageCache).unwrap();
        power::simulate(Some(root.path()), 0, || {
            let mut rig = about_to_roll(root.path());
            if is_prepared {
                rig.settle();
            }
            assert!(rig.replicas[0].log.set_buffered_mode(&flushing));
            rig.turn([0]);
            rig.settle();
            rig.append(0, EPOCH, OVER_HALF);
            rig.turn([0]);
            rig.complete_all();
            // Only the jobs that the acknowledgement needs run before the power fails.
            while rig.replicas[0].log.durable_offset() < Offset(6) {
                rig.jobs.remove(0).run();
                rig.turn(None);
                rig.complete_all();
            }
            let images: Vec<_> = (0..16).filter_map(|_| power::take_images().pop()).collect();
            rig.settle();
            let acknowledged = rig.read(0).unwrap();
            assert!(images.iter().all(|image| recover(image) == acknowledged), "{is_prepared}");
        });
    }
}

#[test]
fn no_power_loss_keeps_the_second_segment_of_a_page_cache_log_without_the_first() {
    for seed in 0..16 {
        let root = directory(DurabilityMode::PageCache).unwrap();
        power::simulate(Some(root.path()), seed, || {
            let mut rig = about_to_roll(root.path());
            rig.settle();
            rig.append(0, EPOCH, OVER_HALF);
            rig.turn([0]);
            power::take_images();
            rig.jobs.remove(0).run();
            for image in power::take_images() {
                let start = after_power_loss(&image, |rig| rig.replicas[0].log.log_start_offset());
                assert_eq!(start, Offset::ZERO, "{seed}");
            }
        });
    }
}
