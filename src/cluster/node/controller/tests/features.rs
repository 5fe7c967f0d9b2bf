//! Tests of UpdateFeatures over a socket, in the versions that Kafka's tools use.

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::operator::string;
use super::process::{Client, Process, config};
use crate::kafka::protocol::metadata::ELR_FEATURE;
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::{Request, Response};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

fn ask(
    client: &mut Client,
    version: i16,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    match client.ask(version, Request::UpdateFeatures(request)) {
        Response::UpdateFeatures(answer) => answer,
        other => panic!("{other:?}"),
    }
}

fn to_level(level: i16) -> FeatureUpdateKey {
    FeatureUpdateKey::default().with_feature(string(ELR_FEATURE)).with_max_version_level(level)
}

fn of(update: FeatureUpdateKey) -> UpdateFeaturesRequest {
    UpdateFeaturesRequest::default().with_feature_updates(vec![update])
}

#[test]
fn levels_change_in_every_version_and_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let process = Process::start(config(dir.path()));
    let mut client = Client::connect(process.address);
    let level = |client: &mut Client| client.metadata().feature(ELR_FEATURE);
    assert_eq!(level(&mut client), 2);
    let changes = [
        (0, to_level(1).with_allow_downgrade(true), 1),
        (0, to_level(2), 2),
        (1, to_level(0).with_upgrade_type(UNSAFE_DOWNGRADE), 0),
        (2, to_level(2).with_upgrade_type(UPGRADE), 2),
        (2, to_level(1).with_upgrade_type(SAFE_DOWNGRADE), 1),
    ];
    for (version, update, expected) in changes {
        let answer = ask(&mut client, version, of(update));
        assert_eq!((answer.error_code, &answer.error_message), (0, &None), "version {version}");
        // Java's older admin clients look for each feature's own outcome.
        let outcomes: Vec<_> =
            answer.results.iter().map(|one| (&*one.feature, one.error_code)).collect();
        let listed: &[(&str, i16)] = if version < 2 { &[(ELR_FEATURE, 0)] } else { &[] };
        assert_eq!(outcomes, listed, "version {version}");
        assert_eq!(level(&mut client), expected, "version {version}");
    }
    process.stop();
    let process = Process::start(config(dir.path()));
    assert_eq!(level(&mut Client::connect(process.address)), 1);
    process.stop();
}

#[test]
fn a_refusal_is_the_requests_and_a_check_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let process = Process::start(config(dir.path()));
    let mut client = Client::connect(process.address);
    let words = |answer: UpdateFeaturesResponse| {
        assert!(answer.results.is_empty(), "{answer:?}");
        let message = answer.error_message.map(|message| message.to_string());
        (ErrorCode::from_code(answer.error_code), message.unwrap_or_default())
    };
    for (version, update, expected) in [
        (0, to_level(1), "the current level is 2, and only a downgrade can lower it"),
        (1, to_level(3), "must be 0 to 2"),
        (2, to_level(1).with_upgrade_type(9), "upgrade type 9: must be 1 (upgrade)"),
    ] {
        let (error, said) = words(ask(&mut client, version, of(update)));
        assert_eq!(error, ErrorCode::InvalidUpdateVersion);
        assert!(said.contains(expected), "{said}");
    }
    let check = of(to_level(0).with_upgrade_type(SAFE_DOWNGRADE)).with_validate_only(true);
    assert_eq!(words(ask(&mut client, 2, check)), (ErrorCode::None, String::new()));
    assert_eq!(client.metadata().feature(ELR_FEATURE), 2);
    process.stop();
}
