use super::*;

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [3, 8] {
        let first = replay(seed, Profile::Kip966, None);
        assert!(first.trace.lines().count() > 1000, "{:?}", first.result);
        assert_eq!(first, replay(seed, Profile::Kip966, None));
    }
}

#[test]
fn the_same_seed_gives_the_same_trace_on_real_storage() {
    for seed in [3, 8] {
        let first = replay_simulation(seed, Simulation::STORAGE, None);
        assert!(first.trace.contains("background job"), "{:?}", first.result);
        assert!(first == replay_simulation(seed, Simulation::STORAGE, None), "seed {seed}");
    }
}

#[test]
fn real_storage_keeps_the_promises_and_reaches_every_scenario() {
    let (storage, seeds) = (Simulation::STORAGE, 60);
    let stats = run_simulation(0..seeds, storage, |_| {});
    let stats = stats.unwrap_or_else(|failure| panic!("{}", storage.describe(&failure)));
    assert_eq!(storage.unreached(scenarios::SEEDS_NEEDED, &stats), [""; 0], "{stats}");
}

#[test]
fn the_fast_preset_keeps_the_promises_and_reaches_every_scenario() {
    let fast = Simulation::FAST;
    let stats = run_simulation(0..40, fast, |_| {});
    let stats = stats.unwrap_or_else(|failure| panic!("{}", fast.describe(&failure)));
    assert_eq!(fast.unreached(scenarios::SEEDS_NEEDED, &stats), [""; 0], "{stats}");
}

#[test]
fn a_scenario_that_enough_seeds_never_reach_is_named() {
    let mut stats = Stats::default();
    scenarios::of(Profile::Kip966)[1..].iter().for_each(|scenario| stats.add(scenario, 1));
    stats.add(scenarios::SKIPPED_EPOCH, 0);
    assert_eq!(stats.unreached(Profile::Kip966, 300), [scenarios::SKIPPED_EPOCH]);
    assert!(stats.unreached(Profile::Kip966, 299).is_empty());
}

/// In this run a broker starts on a full disk, loses its replicas and so never opens a log.
#[test]
fn a_clean_stop_leaves_no_journal_that_would_bring_a_deleted_log_back() {
    assert_eq!(run(77_104_202, Simulation::STORAGE, None, &mut Trace::default()).err(), None);
}

/// Returns the first failure with `defect` injected, and asserts that the same seed passes without
/// it.
fn first_failure(defect: stored::Defect) -> Failure {
    let defective = Simulation { defect: Some(defect), ..Simulation::STORAGE };
    let failure = run_simulation(0..300, defective, |_| {}).expect_err("no seed found the defect");
    println!("{defect:?}, seed {}: {}: {}", failure.seed, failure.invariant, failure.what);
    let sound = run(failure.seed, Simulation::STORAGE, None, &mut Trace::default());
    assert_eq!(sound.err(), None);
    failure
}

#[test]
fn defect_of_a_restart_without_files_is_found() {
    let failure = first_failure(stored::Defect::FilesAtFirstAppend);
    // The defect shows at the next clean shutdown or crash, whichever comes first.
    assert!(failure.what.contains("is recovered as 0..0"), "{}", failure.what);
}

#[test]
fn defect_of_a_flush_that_outlives_its_log_is_found() {
    let failure = first_failure(stored::Defect::UncountedFlush);
    assert!(failure.what.contains("UnknownOperation"), "{}", failure.what);
}

#[test]
fn defect_of_a_stale_value_that_drops_later_segments_is_found() {
    let failure = first_failure(stored::Defect::StaleBatchEndsLog);
    assert_eq!(failure.invariant, "durable_survives", "{}", failure.what);
}

#[test]
fn defect_of_a_change_that_is_reported_before_it_is_stored_is_found() {
    let failure = first_failure(stored::Defect::ReportedBeforeStored);
    assert_eq!(failure.invariant, "reported_offsets_survive", "{}", failure.what);
}

#[test]
fn defect_of_trusting_restored_controllers_is_found() {
    let failure = first_failure(stored::Defect::TrustedRestore);
    assert!(failure.invariant.starts_with("restore_"), "{failure}");
}

#[test]
fn defect_of_a_full_leader_that_keeps_leading_is_found() {
    let failure = first_failure(stored::Defect::NoHandover);
    assert_eq!(failure.invariant, "writes_despite_fault", "{}", failure.what);
}

#[test]
fn defect_of_a_follower_that_restarts_for_ever_is_found() {
    let failure = first_failure(stored::Defect::FetchAfterRestart);
    assert_eq!(failure.invariant, "joins_despite_fault", "{}", failure.what);
}

#[test]
fn defect_of_a_handover_to_a_silent_or_full_follower_is_found() {
    let blind = Simulation { defect: Some(stored::Defect::BlindHandover), ..Simulation::STORAGE };
    let mut failures =
        (0..300).filter_map(|seed| run(seed, blind, None, &mut Trace::default()).err());
    let mut missing = vec!["successor_is_alive", "successor_holds_records"];
    while !missing.is_empty() {
        let failure = failures.next().unwrap_or_else(|| panic!("no seed breaks {missing:?}"));
        missing.retain(|invariant| failure.invariant != *invariant);
    }
}

#[test]
fn defect_of_a_log_that_is_set_aside_before_another_leads_is_found() {
    let failure = first_failure(stored::Defect::EarlyYield);
    assert_eq!(failure.invariant, "yields_only_to_leader", "{}", failure.what);
}

#[test]
fn defect_of_a_busy_device_that_counts_as_hung_is_found() {
    let failure = first_failure(stored::Defect::UnreadDeviceCounters);
    assert_eq!(failure.invariant, "working_disk_is_kept", "{}", failure.what);
}

#[test]
fn defect_of_a_leader_that_keeps_leading_on_a_hung_disk_is_found() {
    let failure = first_failure(stored::Defect::HeartbeatsDespiteHang);
    assert_eq!(failure.invariant, "hung_disk_is_given_up", "{}", failure.what);
}
