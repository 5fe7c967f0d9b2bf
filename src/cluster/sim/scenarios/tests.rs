//! Scenarios that are too rare for a profile's own seeds. Each test steers its runs towards one and
//! takes seeds until it is reached, so no test depends on what a particular seed does.

use super::*;
use crate::cluster::sim::random::Streams;
use crate::cluster::sim::trace::Trace;
use crate::cluster::sim::world::World;

/// Runs seeds with the options that `steer` sets until one reaches `scenario`, and asserts that
/// none of them violates an invariant.
fn assert_reached(scenario: &str, steer: fn(&mut Options)) {
    let reaches = |seed: &u64| {
        let mut random = Streams::of(*seed);
        let mut options = Options::draw(&mut random.options, Profile::Kip966);
        quieten(&mut options);
        steer(&mut options);
        options.derive_promises();
        let mut trace = Trace::default();
        let mut world = World::new(options, None, random, None, &mut trace);
        world.run().unwrap_or_else(|violation| {
            panic!("seed {seed}: {}: {}", violation.invariant, violation.what)
        });
        world.stats().count(scenario) > 0
    };
    let seed = (0..SEEDS_NEEDED).find(reaches).unwrap_or_else(|| panic!("no {scenario}"));
    println!("seed {seed} has {scenario}");
}

/// Sets up one partition in `fsync` mode, with little load, a fast network and frequent, short
/// faults.
fn quieten(options: &mut Options) {
    options.partition_count = 1;
    options.broker.log.durability = DurabilityMode::Fsync;
    (options.faults.pause_max, options.faults.outage_max) = (MS(100), MS(100));
    options.network.delay_max = MS(1);
    (options.network.slow_per_mille, options.network.break_per_mille) = (0, 0);
    (options.clients.produce_pause_max, options.clients.consume_pause_max) = (MS(200), MS(200));
    (options.clients.acks_all_per_mille, options.clients.idempotent_producers) = (0, 0);
    options.clients.retention = Limits::default();
    options.duration = MS(3_000);
}

/// Tests that a commit is counted if a stopping leader makes it in the same step that closes its
/// log.
#[test]
fn a_commit_in_the_last_step_of_a_leader_counts() {
    assert_reached(COMMIT_WHILE_STOPPING, |options| {
        restrict(options, &[Fault::CleanStop]);
        (options.broker_count, options.min_isr) = (1, 1);
        (options.clients.produce_pause_max, options.clients.consume_pause_max) = (MS(4), MS(5));
    });
}

/// In this test, a batch expires before its producer gets the response, and the next leader's log
/// starts after that batch.
#[test]
fn only_the_retry_of_an_expired_batch_may_be_refused() {
    assert_reached(EXPIRED_RETRY_REFUSED, |options| {
        restrict(options, &[Fault::PreferredElection, Fault::Reassignment]);
        (options.broker_count, options.min_isr) = (4, 2);
        (options.faults.pause_max, options.network.break_per_mille) = (MS(50), 60);
        (options.clients.idempotent_producers, options.clients.retry_pause_max) = (1, MS(150));
        options.clients.retention = Limits { bytes: Some(0), ms: None };
    });
}

/// Reproduces KIP-966's counterexample: without the min-ISR gate, a leader that is alone in the ISR
/// commits a record with a follower that it has only proposed for the ISR, and an ELR member
/// without that record succeeds it.
#[test]
fn the_legacy_gate_loses_acknowledged_records() {
    const INVARIANT: &str = "acknowledged_survives";
    /// Earlier seeds lose no record, and would only take time.
    const FIRST_SEED: u64 = 55;
    // A slow network keeps ISR proposals pending, so that some seeds lose a record.
    let loses = |seed: u64| {
        let mut random = Streams::of(seed);
        let mut options = Options::draw(&mut random.options, Profile::LegacyGate);
        quieten(&mut options);
        restrict(&mut options, &[Fault::CutFromController, Fault::CutOneWay, Fault::CleanStop]);
        options.faults.weigh(&[Fault::CutFromBrokers], 2);
        (options.broker_count, options.min_isr, options.partition_count) = (3, 2, 3);
        (options.faults.pause_max, options.faults.outage_max) = (MS(300), MS(500));
        (options.network.delay_max, options.call_timeout) = (MS(80), MS(350));
        (options.clients.acks_all_per_mille, options.clients.produce_pause_max) = (1000, MS(30));
        (options.broker.replica_lag_time_max, options.duration) = (MS(200), MS(10_000));
        options.derive_promises();
        let mut trace = Trace::default();
        let mut world = World::new(options, None, random, Some(INVARIANT), &mut trace);
        world.run().is_err_and(|failure| failure.invariant == INVARIANT)
    };
    let seed = (FIRST_SEED..SEEDS_NEEDED)
        .find(|seed| loses(*seed))
        .expect("no seed found the counterexample");
    println!("seed {seed} loses a record");
}
