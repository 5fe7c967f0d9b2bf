//! UpdateFeatures: what is refused, and that a request is carried out whole or not at all.

use super::world::{World, registered, settings};
use crate::kafka::protocol::controller::*;
use crate::kafka::protocol::metadata::{
    ConfigResource, ELR_FEATURE, METADATA_VERSION_FEATURE, Record, topic_config,
};
use crate::kafka::types::{BrokerId, ErrorCode};

/// Creates a cluster at ELR level 1, with one broker that supports all levels and one that supports
/// at most level 1.
fn world() -> World {
    let feature = |name: &str, level| Record::FeatureLevel { name: name.to_owned(), level };
    let mut old = registered(BrokerId(2), false, false);
    if let Record::RegisterBroker(registration) = &mut old {
        let of_elr = registration.features.iter_mut().find(|range| range.name == ELR_FEATURE);
        of_elr.expect("a broker knows the ELR").max = 1;
    }
    let log = [
        feature(METADATA_VERSION_FEATURE, 27),
        feature(ELR_FEATURE, 1),
        registered(BrokerId(1), false, false),
        old,
    ];
    let mut world = World::of(settings(Compat::Kip), &log);
    world.written.clear();
    world
}

fn update(name: &str, level: i16, change: LevelChange) -> FeatureUpdate {
    FeatureUpdate { name: name.to_owned(), level, change }
}

fn ask(
    world: &mut World,
    updates: Vec<FeatureUpdate>,
    validate_only: bool,
) -> Result<Vec<String>, (ErrorCode, String)> {
    let request = UpdateFeatures { updates, validate_only };
    match world.ask(Request::UpdateFeatures(request)) {
        Response::UpdateFeatures(result) => {
            result.map_err(|refusal| (refusal.error, refusal.message))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_level_is_refused_with_what_is_allowed() {
    use LevelChange::{Downgrade, Upgrade};
    let elr = |level, change| vec![update(ELR_FEATURE, level, change)];
    let is_at_1 = "feature eligible.leader.replicas.version = ";
    let cases = [
        (elr(-1, Downgrade), format!("{is_at_1}-1: must be 0 to 2")),
        (elr(3, Upgrade), format!("{is_at_1}3: must be 0 to 2")),
        (elr(2, Upgrade), format!("{is_at_1}2: broker 2 does not support it")),
        (
            elr(0, Upgrade),
            format!("{is_at_1}0: the current level is 1, and only a downgrade can lower it"),
        ),
        (
            vec![update(METADATA_VERSION_FEATURE, 26, Downgrade)],
            "feature metadata.version = 26: must be 27 to 27".to_owned(),
        ),
        (
            vec![update("group.version", 1, Upgrade)],
            "feature group.version = 1: no such feature; there are metadata.version, \
             eligible.leader.replicas.version"
                .to_owned(),
        ),
        (
            [elr(0, Downgrade), elr(1, Upgrade)].concat(),
            format!("{is_at_1}1: the request names this feature twice"),
        ),
        (
            vec![update("misspelt", 0, Downgrade)],
            "feature misspelt = 0: no such feature; there are metadata.version, \
             eligible.leader.replicas.version"
                .to_owned(),
        ),
        // A valid update in the same request is not applied either.
        (
            [elr(0, Downgrade), vec![update("group.version", 1, Upgrade)]].concat(),
            "feature group.version = 1: no such feature; there are metadata.version, \
             eligible.leader.replicas.version"
                .to_owned(),
        ),
    ];
    for (updates, words) in cases {
        let mut world = world();
        let refusal = ask(&mut world, updates, false).expect_err(&words);
        assert_eq!(refusal, (ErrorCode::InvalidUpdateVersion, words));
        assert_eq!((&world.written, world.metadata().feature(ELR_FEATURE)), (&vec![], 1));
    }
}

#[test]
fn levels_go_down_and_up_and_a_check_changes_nothing() {
    use LevelChange::{Downgrade, Upgrade};
    let mut world = world();
    let level = |world: &World| world.metadata().feature(ELR_FEATURE);
    let named = Ok(vec![ELR_FEATURE.to_owned()]);
    let down = || vec![update(ELR_FEATURE, 0, Downgrade)];
    assert_eq!((ask(&mut world, down(), true), level(&world)), (named.clone(), 1));
    assert_eq!((ask(&mut world, down(), false), level(&world)), (named.clone(), 0));
    let up = |change| vec![update(ELR_FEATURE, 1, change)];
    let (error, words) = ask(&mut world, up(Downgrade), false).expect_err("it is no downgrade");
    assert_eq!(error, ErrorCode::InvalidUpdateVersion);
    assert!(words.ends_with("and only an upgrade can raise it"), "{words}");
    assert_eq!((ask(&mut world, up(Upgrade), false), level(&world)), (named.clone(), 1));
    // While the ELR feature is enabled, the metadata log must hold a cluster-wide
    // `min.insync.replicas`.
    let min_isr = world.metadata().config(&ConfigResource::Cluster, topic_config::MIN_ISR);
    assert_eq!(min_isr, Some("1"));
    // Unchanged levels, in either direction, write nothing.
    world.written.clear();
    let same = [up(Downgrade), vec![update(METADATA_VERSION_FEATURE, 27, Upgrade)]];
    ask(&mut world, same.concat(), false).expect("nothing changes");
    assert!(world.written.is_empty(), "{:?}", world.written);
}
