//! Tests the limits of runs at maximum throughput, by their names in the column "limited by".

use super::blank_record;
use crate::studies::shared::judge::max_throughput::Round;

/// Builds a round from six fractions: of the disk's speed, the use of the busiest broker and load
/// generator threads, the CPU use of the brokers and of the load generator, and the followers' time
/// in syncs.
fn round(is_synced: bool, shares: [f64; 6]) -> Round {
    let [of_disk, broker_thread, driver_thread, brokers, generator, syncing] = shares.map(Some);
    let mut round = Round { of_disk, driver_thread, sync_ms: is_synced.into(), ..Round::default() };
    round.usage.broker_thread = broker_thread;
    round.usage.brokers = brokers;
    round.usage.load_generator = generator;
    round.usage.busy = Some(shares[3] + shares[4]);
    round.cycle.syncing = syncing;
    round
}

fn label(round: &Round) -> &'static str {
    round.judged(&blank_record()).label
}

#[test]
fn the_limit_follows_the_evidence() {
    for (is_synced, shares, limit) in [
        (true, [0.95, 0.1, 0.1, 0.05, 0.01, 0.99], "disk"),
        (true, [1.90, 0.1, 0.1, 0.05, 0.01, 0.20], "disk"),
        (true, [2.10, 0.1, 0.1, 0.05, 0.01, 0.20], "unclear"),
        (true, [0.30, 0.3, 0.2, 0.20, 0.10, 0.90], "disk syncs"),
        (true, [0.20, 0.9, 0.1, 0.08, 0.02, 0.70], "broker CPU"),
        (true, [0.20, 0.2, 0.9, 0.08, 0.02, 0.90], "driver"),
        (true, [0.50, 0.7, 0.9, 0.65, 0.25, 0.70], "broker CPU"),
        (true, [0.30, 0.3, 0.2, 0.20, 0.10, 0.20], "unclear"),
        (false, [1.0, 0.9, 0.5, 0.70, 0.20, 0.30], "broker CPU"),
        (false, [0.3, 0.3, 0.2, 0.20, 0.10, 0.90], "unclear"),
    ] {
        assert_eq!(label(&round(is_synced, shares)), limit, "{shares:?}");
    }
    assert_eq!(label(&Round::default()), "unclear");
}

#[test]
fn a_late_write_back_is_the_disks_unless_cpu_time_explains_it() {
    let behind = |broker_thread, driver_thread| Round {
        writing_back: Some(0.4),
        ..round(false, [0.3, broker_thread, driver_thread, 0.1, 0.0, 0.0])
    };
    assert_eq!(label(&behind(0.9, 0.1)), "disk write-back");
    assert_eq!(label(&behind(0.1, 0.1)), "disk write-back");
    assert_eq!(label(&behind(0.1, 1.0)), "driver");
    let mut in_memory = blank_record();
    in_memory.drive.is_memory = true;
    assert_eq!(behind(0.9, 0.1).judged(&in_memory).label, "broker CPU");

    let mut starved = behind(0.1, 0.7);
    assert_eq!(label(&starved), "disk write-back");
    starved.usage.throttled = 0.9;
    let decision = starved.judged(&blank_record());
    assert_eq!((decision.label, decision.limits[0].name), ("driver", "cpu_quota"));
    starved.driver_thread = Some(0.1);
    assert_eq!(starved.judged(&blank_record()).limits[0].name, "cpu_quota");
}

#[test]
fn a_lack_of_cpu_time_is_not_taken_for_slow_syncs_or_transfers() {
    let mut round = round(true, [0.3, 0.5, 0.1, 0.5, 0.1, 0.9]);
    assert_eq!(label(&round), "disk syncs");
    round.cycle.syncing = Some(0.1);
    round.cycle.in_transit = Some(0.9);
    assert_eq!(label(&round), "network");
    round.cycle.syncing = Some(0.9);
    round.usage.busy = Some(0.95);
    assert_eq!(label(&round), "broker CPU");
    round.usage.other_processes = 0.35;
    assert_eq!(label(&round), "other processes");
}

#[test]
fn a_long_sync_limits_only_a_follower_that_waits_for_it_before_it_fetches() {
    let labels = [false, true].map(|is_pipelined| {
        let mut round = round(true, [0.30, 0.3, 0.2, 0.20, 0.10, 0.20]);
        round.cycle.fill_ms = Some(1.0);
        round.cycle.is_pipelined = is_pipelined;
        label(&round)
    });
    assert_eq!(labels, ["disk syncs", "unclear"]);
}
