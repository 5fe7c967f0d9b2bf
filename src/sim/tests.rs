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
fn a_scenario_that_enough_seeds_never_reach_is_named() {
    let mut stats = Stats::default();
    scenarios::of(Profile::Kip966)[1..].iter().for_each(|scenario| stats.add(scenario, 1));
    stats.add(scenarios::SKIPPED_EPOCH, 0);
    assert_eq!(stats.unreached(Profile::Kip966, 300), [scenarios::SKIPPED_EPOCH]);
    assert!(stats.unreached(Profile::Kip966, 299).is_empty());
}
