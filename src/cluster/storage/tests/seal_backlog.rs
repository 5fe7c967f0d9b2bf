//! Tests how far a log's appends may run ahead of its seals: the background tasks that sync and
//! index rolled segments.

use std::sync::Arc;

use super::bench::directory;
use super::limited_disk::{LimitedDisk, with_disk};
use super::rig::Rig;
use super::shard::EPOCH;
use super::write_paths::about_to_roll;
use crate::cluster::storage::write::throttle::Throttle;
use crate::kafka::types::{DurabilityMode, LogLayout, MonotonicTime, Preparation};
use crate::runtime::measure::clock;
use crate::runtime::measure::storage::{Awaited, LogWait, StorageCounters};

/// Runs `test` on a page-cache log, which must be able to finish its writes afterwards.
fn with_log(free_gib: u64, test: impl FnOnce(&mut Rig, &LimitedDisk)) {
    let root = directory(DurabilityMode::PageCache).unwrap();
    with_disk(|disk| {
        disk.free_gib.set(Some(free_gib));
        let mut rig = about_to_roll(root.path());
        test(&mut rig, disk);
        rig.settle();
    });
}

/// Rolls and appends while only the job that prepares the next segment's file runs. Returns whether
/// the append has to wait.
fn waits_at_roll(rig: &mut Rig) -> bool {
    rig.replicas[0].log.roll();
    rig.append(0, EPOCH, b"next");
    rig.turn([0]);
    let order = Arc::as_ptr(rig.replicas[0].log.segments.order.as_ref().unwrap());
    let at = rig.jobs.iter().position(|job| std::ptr::addr_eq(Arc::as_ptr(job), order));
    rig.jobs.remove(at.unwrap()).run();
    rig.turn(None);
    rig.replicas[0].log.undurable_bytes() > 0
}

#[test]
fn appends_wait_once_the_seals_are_half_a_gibibyte_behind() {
    for (segment_bytes, seals) in [(1 << 20, 32), (64 << 20, 8), (1 << 30, 3)] {
        with_log(10, |rig, _| {
            rig.replicas[0].log.set_segment_bytes(segment_bytes);
            assert_eq!((1..=seals).find(|_| waits_at_roll(rig)), Some(seals));
        });
    }
}

#[test]
fn a_log_with_large_segments_is_slowed_only_once_a_seal_outlasts_the_next_segment() {
    with_log(10, |rig, _| {
        rig.replicas[0].log.set_segment_bytes(256 << 20);
        for seals in [1, 2] {
            waits_at_roll(rig);
            let mut throttle = Throttle::default();
            throttle.observe(MonotonicTime::ZERO, seals, 0);
            let backlog = rig.replicas[0].log.segments.backlog(255 << 20);
            throttle.wrote(MonotonicTime(15_000_000_000), 16 << 10, backlog);
            assert_eq!(throttle.resumes_at.is_some(), seals == 2);
        }
    });
}

#[test]
fn appends_wait_sooner_if_the_disk_runs_out_and_deletions_will_free_it() {
    for (before_gib, after_gib, expires, seals) in
        [(10, 4, true, 2), (10, 6, true, 32), (1000, 100, true, 32), (10, 4, false, 32)]
    {
        with_log(before_gib, |rig, disk| {
            assert!(!waits_at_roll(rig));
            if expires {
                let log = &mut rig.replicas[0].log;
                log.expire_below(log.segments.active().base_offset);
            }
            disk.free_gib.set(Some(after_gib));
            assert_eq!((2..=seals).find(|_| waits_at_roll(rig)), Some(seals), "{after_gib} GiB");
        });
    }
}

#[test]
fn a_wait_is_reported_from_its_roll_until_the_seals_have_run() {
    with_log(10, |rig, _| {
        rig.replicas[0].log.set_segment_bytes(1 << 30);
        assert!((0..2).all(|_| !waits_at_roll(rig)));
        let before = clock::now();
        assert!(waits_at_roll(rig));
        let waiting = clock::now();
        rig.settle();
        let report =
            StorageCounters::global().report(waiting, LogLayout::Segments, Preparation::Fallocate);
        let began_then = |wait: &LogWait| (before.0..=waiting.0).contains(&wait.from_ns);
        assert!(
            report.waits.iter().any(|wait| wait.awaited == Awaited::Segment && began_then(wait))
        );
    });
}

#[test]
fn log_starts_that_come_faster_than_they_are_stored_do_not_queue_up() {
    with_log(10, |rig, _| {
        rig.replicas[0].log.set_segment_bytes(1 << 20);
        let mut starts = Vec::new();
        for _ in 0..20 {
            starts.push(rig.replicas[0].log.log_end_offset());
            rig.append(0, EPOCH, b"next");
        }
        rig.settle();
        starts.iter().for_each(|start| rig.replicas[0].log.expire_below(*start));
        // Run two rounds of jobs: one task stores the new log start offset, and the next reports
        // that to the log.
        for _ in 0..2 {
            rig.turn([0]);
            std::mem::take(&mut rig.jobs).into_iter().for_each(|job| job.run());
        }
        rig.turn([0]);
        assert_eq!(rig.replicas[0].log.stored_start_offset(), starts[19]);
    });
}

/// Appends at maximum throughput, on a disk that needs `seal_ms(n)` milliseconds to sync rolled
/// segment `n`. Returns how many milliseconds each append waited, after checking that the disk
/// never ran out of work.
fn waits_behind_drive(rig: &mut Rig, seal_ms: impl Fn(u64) -> u64) -> Vec<u64> {
    rig.replicas[0].log.set_segment_bytes(32 << 10);
    let (mut waits, mut appended_ms, mut sealed_ms) = (Vec::new(), 0, 0);
    for now_ms in 0..20_000 {
        rig.disk.now = now_ms * 1_000_000;
        let log = &mut rig.replicas[0].log;
        if log.deadline().is_some_and(|due| due.0 <= rig.disk.now) {
            log.on_deadline(&mut rig.disk, &mut 0).unwrap();
        }
        let queue = Arc::as_ptr(&log.segments.background.queue);
        let finished = log.segments.seals_finished;
        let is_due = now_ms >= sealed_ms + seal_ms(finished);
        rig.turn(None);
        while rig.replicas[0].log.segments.seals_finished == finished
            && let Some(at) = rig
                .jobs
                .iter()
                .position(|job| is_due || !std::ptr::addr_eq(Arc::as_ptr(job), queue))
        {
            rig.jobs.remove(at).run();
            rig.turn(None);
        }
        if is_due {
            assert!(rig.replicas[0].log.segments.seals_finished > finished);
            sealed_ms = now_ms;
        }
        if rig.replicas[0].log.undurable_bytes() == 0 {
            waits.push(now_ms - std::mem::replace(&mut appended_ms, now_ms));
            rig.append(0, EPOCH, &[7; 900]);
            rig.turn([0]);
        }
    }
    waits
}

#[test]
fn a_log_that_outruns_its_drive_slows_down_evenly() {
    for outlier_ms in [600, 3000] {
        with_log(10, |rig, _| {
            let waits = waits_behind_drive(rig, |seal| if seal == 20 { outlier_ms } else { 600 });
            assert!(waits[..500].iter().all(|wait| *wait <= 1), "a burst is not slowed");
            let worst = waits.iter().max().unwrap();
            assert!(*worst < outlier_ms / 10, "{worst} ms beside a seal of {outlier_ms} ms");
        });
    }
}

#[test]
fn a_closing_log_does_not_pause() {
    with_log(10, |rig, _| {
        waits_behind_drive(rig, |_| 600);
        rig.replicas[0].log.set_segment_bytes(1 << 20);
        rig.append(0, EPOCH, b"last");
        rig.turn([0]);
        assert!(rig.replicas[0].log.undurable_bytes() > 0);
        rig.replicas[0].log.begin_close();
        rig.turn([0]);
        assert_eq!(rig.replicas[0].log.undurable_bytes(), 0);
    });
}
