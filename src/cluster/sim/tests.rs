use super::*;

#[test]
fn every_profile_has_its_own_name() {
    for (name, profile) in Profile::ALL {
        assert_eq!(profile.name(), name);
    }
}

#[test]
fn a_scenario_that_enough_seeds_never_reach_is_named() {
    let mut stats = Stats::default();
    scenarios::of(Profile::Kip966)[1..].iter().for_each(|scenario| stats.add(scenario, 1));
    stats.add(scenarios::SKIPPED_EPOCH, 0);
    assert_eq!(stats.unreached(Profile::Kip966, 300), [scenarios::SKIPPED_EPOCH]);
    assert!(stats.unreached(Profile::Kip966, 299).is_empty());
}
