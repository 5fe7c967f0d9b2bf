//! The first seeds of the simulation; `make test-long` and `make sim SEEDS=10000` run more. A
//! failing seed is printed with the command that replays it.

use ackmark::internals::sim::{self, Profile, SEEDS_NEEDED, Stats};

use super::{is_long, report};

/// Runs the first seeds. Only `make test-long` runs enough of them to reach every rare scenario.
fn run(profile: Profile) {
    if is_long() {
        let unreached = run_first(SEEDS_NEEDED, profile).unreached(profile, SEEDS_NEEDED);
        assert!(unreached.is_empty(), "never reached: {unreached:?}");
    } else {
        run_first(SEEDS_NEEDED / 3, profile);
    }
}

/// Runs `seeds` seeds, and panics if one of them breaks an invariant.
fn run_first(seeds: u64, profile: Profile) -> Stats {
    let stats =
        sim::run_seeds(0..seeds, profile, |_| {}).unwrap_or_else(|failure| panic!("{failure}"));
    report(&format!("{}, {seeds} seeds: {stats}", profile.name()));
    stats
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [3, 8] {
        let first = sim::replay(seed, Profile::Kip966, None);
        assert!(first.trace.lines().count() > 1000, "{:?}", first.result);
        assert_eq!(first, sim::replay(seed, Profile::Kip966, None));
    }
}

#[test]
fn kip966_keeps_its_promises_and_heals() {
    run(Profile::Kip966);
}

/// Followers read objects, of a store that is late, forgets and fails.
#[test]
fn followers_that_read_objects_keep_the_promises_too() {
    let stats = run_first(60, Profile::RemoteWal);
    for scenario in ["objects with an earlier leader's batches", "objects in the slow tier"] {
        assert!(stats.count(scenario) > 0, "never reached: {scenario}");
    }
}

#[test]
fn what_every_mode_promises_holds_in_every_mode() {
    run(Profile::Anything);
}

#[test]
fn groups_keep_their_promises_and_settle() {
    run(Profile::Groups);
}

/// "Last replica standing": without ELR one unclean shutdown is enough.
#[test]
fn without_elr_one_unclean_shutdown_loses_acknowledged_records() {
    let failure = sim::find(98..2000, Profile::ElrOff, "acknowledged_survives");
    report(&failure.expect("no seed found the counterexample").to_string());
}

/// Counting an ISR change as committed before the controller has committed it loses records.
#[test]
fn not_waiting_for_the_controller_loses_acknowledged_records() {
    let failure = sim::find(49..2000, Profile::NoIsrWait, "acknowledged_survives");
    report(&failure.expect("no seed found the counterexample").to_string());
}

/// Metadata from before its registration may name a broker the leader of records that it has lost.
#[test]
fn roles_taken_before_the_registration_move_the_high_watermark_back() {
    let failure = sim::find(0..2000, Profile::EarlyRoles, "high_watermark_monotonic");
    report(&failure.expect("no seed found the counterexample").to_string());
}

/// Shipped Kafka leaves partitions as they are where settings change: a leader that has not read of a
/// new min ISR commits by the old one without a member that the controller would still elect.
#[test]
fn changes_of_settings_leave_eligible_members_behind_under_kafka() {
    let failure = sim::find(0..2000, Profile::ShippedSettings, "maximal_isr_covers_eligible");
    report(&failure.expect("no seed found the counterexample").to_string());
}
