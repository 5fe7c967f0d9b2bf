//! The simulation on the real storage code, and the deliberate defects that it must find.

use ackmark::internals::sim::{
    Defect, Failure, Profile, SEEDS_NEEDED, Stats, replay, run_on_storage, run_seeds,
};

use super::is_long;

#[test]
fn the_same_seed_gives_the_same_trace_on_real_storage() {
    for seed in [3, 8] {
        let first = replay(seed, Profile::Storage, None);
        assert!(first.trace.contains("background job"), "{:?}", first.result);
        assert!(first == replay(seed, Profile::Storage, None), "seed {seed}");
    }
}

/// Checks the invariants on the first third of `seeds` seeds. `make test-long` runs all of them, and
/// only then must they reach every scenario.
fn run(profile: Profile, seeds: u64) {
    let seeds = if is_long() { seeds } else { seeds / 3 };
    let stats = run_seeds(0..seeds, profile, |_| {}).unwrap_or_else(|failure| panic!("{failure}"));
    if is_long() {
        assert_eq!(stats.unreached(profile, SEEDS_NEEDED), [""; 0], "{stats}");
    }
}

#[test]
fn real_storage_keeps_the_promises() {
    run(Profile::Storage, 60);
}

#[test]
fn the_fast_preset_keeps_the_promises() {
    run(Profile::Fast, 40);
}

/// In this run a broker starts on a full disk, loses its replicas and so never opens a log.
#[test]
fn a_clean_stop_leaves_no_journal_that_would_bring_a_deleted_log_back() {
    assert_eq!(on_storage(77_104_202, None).err(), None);
}

/// In this run a topic is created again between a follower's fetch and its request for offsets.
#[test]
fn a_follower_does_not_truncate_to_the_end_of_a_new_topic_with_the_same_name() {
    assert_eq!(on_storage(7_310_187, None).err(), None);
}

fn on_storage(seed: u64, defect: Option<Defect>) -> Result<Stats, Failure> {
    run_on_storage(seed..seed + 1, defect)
}

/// Returns the first failure with `defect` injected, and asserts that the same seed passes without
/// it.
fn first_failure(defect: Defect) -> Failure {
    first_failure_from(0, defect)
}

/// Like [`first_failure`], but saves the time of the seeds before `first`, which do not find `defect`.
fn first_failure_from(first: u64, defect: Defect) -> Failure {
    let failure = run_on_storage(first..300, Some(defect)).expect_err("no seed found the defect");
    eprintln!("{defect:?}, seed {}: {}: {}", failure.seed, failure.invariant, failure.what);
    assert_eq!(on_storage(failure.seed, None).err(), None);
    failure
}

#[test]
fn defect_of_a_restart_without_files_is_found() {
    let failure = first_failure(Defect::FilesAtFirstAppend);
    // The defect shows at the next clean shutdown or crash, whichever comes first.
    assert!(failure.what.contains("is recovered as 0..0"), "{}", failure.what);
}

#[test]
fn defect_of_a_flush_that_outlives_its_log_is_found() {
    let failure = first_failure(Defect::UncountedFlush);
    assert!(failure.what.contains("UnknownOperation"), "{}", failure.what);
}

#[test]
fn defect_of_a_stale_value_that_drops_later_segments_is_found() {
    let failure = first_failure_from(42, Defect::StaleBatchEndsLog);
    assert_eq!(failure.invariant, "durable_survives", "{}", failure.what);
}

#[test]
fn defect_of_a_change_that_is_reported_before_it_is_stored_is_found() {
    let failure = first_failure(Defect::ReportedBeforeStored);
    assert_eq!(failure.invariant, "reported_offsets_survive", "{}", failure.what);
}

#[test]
fn defect_of_trusting_restored_controllers_is_found() {
    let failure = first_failure(Defect::TrustedRestore);
    assert!(failure.invariant.starts_with("restore_"), "{failure}");
}

#[test]
fn defect_of_a_full_leader_that_keeps_leading_is_found() {
    let failure = first_failure(Defect::NoHandover);
    assert_eq!(failure.invariant, "writes_despite_fault", "{}", failure.what);
}

#[test]
fn defect_of_a_follower_that_restarts_for_ever_is_found() {
    let failure = first_failure(Defect::FetchAfterRestart);
    assert_eq!(failure.invariant, "joins_despite_fault", "{}", failure.what);
}

#[test]
fn defect_of_a_handover_to_a_silent_or_full_follower_is_found() {
    let mut failures =
        (16..300).filter_map(|seed| on_storage(seed, Some(Defect::BlindHandover)).err());
    let mut missing = vec!["successor_is_alive", "successor_holds_records"];
    while !missing.is_empty() {
        let failure = failures.next().unwrap_or_else(|| panic!("no seed breaks {missing:?}"));
        missing.retain(|invariant| failure.invariant != *invariant);
    }
}

#[test]
fn defect_of_a_log_that_is_set_aside_before_another_leads_is_found() {
    let failure = first_failure(Defect::EarlyYield);
    assert_eq!(failure.invariant, "yields_only_to_leader", "{}", failure.what);
}

#[test]
fn defect_of_a_busy_device_that_counts_as_hung_is_found() {
    let failure = first_failure_from(23, Defect::UnreadDeviceCounters);
    assert_eq!(failure.invariant, "working_disk_is_kept", "{}", failure.what);
}

#[test]
fn defect_of_a_leader_that_keeps_leading_on_a_hung_disk_is_found() {
    let failure = first_failure(Defect::HeartbeatsDespiteHang);
    assert_eq!(failure.invariant, "hung_disk_is_given_up", "{}", failure.what);
}
