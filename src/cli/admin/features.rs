//! `ackmark features`: shows or changes a cluster's feature levels.

use clap::{Args, ValueEnum};
use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use serde::Serialize;

use super::{AdminError, ClusterArguments, strategy, table};
use crate::cli::exit::{Exit, Failure};
use crate::kafka::protocol::metadata::ELR_FEATURE;
use crate::kafka::wire::{ApiKey, Response};
use crate::load::client::blocking::{Client, accepted};
use crate::load::client::versions;

/// The ApiVersions version to request. Version 4 is the first that lists features whose range
/// begins at level 0.
const API_VERSIONS_VERSION: i16 = 4;
const UPDATE_FEATURES_VERSION: i16 = 2;
/// The code of an upgrade in an UpdateFeatures request. `SAFE_DOWNGRADE` is the code of a lossless
/// downgrade.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// Show or change the cluster's feature levels
#[derive(Debug, Args)]
#[command(
    after_help = "Levels of eligible.leader.replicas.version: 0 has no eligible leader replicas (ELR); 1 has \
     ELR as in Kafka 4; 2 adds unclean recovery from the replicas' logs."
)]
pub struct FeaturesArguments {
    /// Whether to show, raise or lower the feature levels
    #[arg(value_enum, default_value = "describe")]
    action: Action,
    /// A feature and its new level, such as eligible.leader.replicas.version=1; may be repeated
    #[arg(
        long = "feature",
        value_name = "NAME=LEVEL",
        value_parser = update,
        required_if_eq_any = [("action", "upgrade"), ("action", "downgrade")]
    )]
    updates: Vec<Update>,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Action {
    /// Show every feature with its supported and finalized levels
    Describe,
    /// Raise each --feature to its new level
    Upgrade,
    /// Lower each --feature to its new level
    Downgrade,
}

#[derive(Clone, Debug, Serialize)]
struct Update {
    name: String,
    level: i16,
}

fn update(text: &str) -> Result<Update, String> {
    let parsed = text.split_once('=').and_then(|(name, level)| {
        let level = level.parse().ok().filter(|&level: &i16| level >= 0)?;
        Some(Update { name: name.to_owned(), level })
    });
    parsed
        .ok_or_else(|| "must be a name and a level: eligible.leader.replicas.version=1".to_owned())
}

#[derive(Debug, Serialize)]
struct Updated<'a> {
    action: &'static str,
    features: &'a [Update],
}

#[derive(Debug, Serialize)]
struct Described {
    features: Vec<Feature>,
}

#[derive(Debug, Serialize)]
struct Feature {
    name: String,
    level: i16,
    supported_min: i16,
    supported_max: i16,
}

/// Runs `ackmark features`.
pub fn run(arguments: &FeaturesArguments) -> Result<Exit, Failure> {
    crate::cli::print(&answer(arguments)?)?;
    Ok(Exit::Done)
}

fn answer(arguments: &FeaturesArguments) -> Result<String, AdminError> {
    let FeaturesArguments { action, updates, cluster } = arguments;
    let (action, upgrade_type) = match action {
        Action::Upgrade => ("upgrade", UPGRADE),
        Action::Downgrade => ("downgrade", SAFE_DOWNGRADE),
        Action::Describe if updates.is_empty() => {
            return Ok(cluster.render(&describe(&mut cluster.connect()?)?, render));
        }
        Action::Describe => {
            return Err(AdminError::Usage(
                "--feature goes with upgrade and downgrade only".to_owned(),
            ));
        }
    };
    let mut client = cluster.connect()?;
    change(&mut client, action, upgrade_type, updates)?;
    if let Some(update) = updates.iter().find(|update| update.name == ELR_FEATURE) {
        strategy::warn_of_level(&mut client, update.level);
    }
    Ok(cluster.render(&Updated { action, features: updates }, |_| {
        updates
            .iter()
            .map(|update| format!("{action}d {} to {}\n", update.name, update.level))
            .collect()
    }))
}

fn change(
    client: &mut Client,
    action: &str,
    upgrade_type: i8,
    updates: &[Update],
) -> Result<(), AdminError> {
    let key = |update: &Update| {
        FeatureUpdateKey::default()
            .with_feature(update.name.clone().into())
            .with_max_version_level(update.level)
            .with_upgrade_type(upgrade_type)
    };
    let request =
        UpdateFeaturesRequest::default().with_feature_updates(updates.iter().map(key).collect());
    let response = client.request(UPDATE_FEATURES_VERSION, request)?;
    accepted(action, response.error_code, response.error_message.as_deref())?;
    // Before version 2 of UpdateFeatures, the response has a separate error code for each feature.
    for result in &response.results {
        accepted(action, result.error_code, result.error_message.as_deref())?;
    }
    Ok(())
}

pub(super) fn elr_level(client: &mut Client) -> Result<i16, AdminError> {
    let features = describe(client)?.features;
    Ok(features
        .iter()
        .find(|feature| feature.name == ELR_FEATURE)
        .map_or(0, |feature| feature.level))
}

fn describe(client: &mut Client) -> Result<Described, AdminError> {
    let response = client.call(API_VERSIONS_VERSION, &versions::request("ackmark"))?;
    let Response::ApiVersions(response) = response else {
        return Err(client.unexpected(ApiKey::ApiVersions).into());
    };
    accepted("describe features", response.error_code, None)?;
    let features = response.supported_features.iter().map(|supported| {
        let finalized =
            response.finalized_features.iter().find(|feature| feature.name == supported.name);
        Feature {
            name: supported.name.to_string(),
            level: finalized.map_or(0, |feature| feature.max_version_level),
            supported_min: supported.min_version,
            supported_max: supported.max_version,
        }
    });
    Ok(Described { features: features.collect() })
}

fn render(described: &Described) -> String {
    let rows = described.features.iter().map(|feature| {
        let supported = format!("{} to {}", feature.supported_min, feature.supported_max);
        vec![feature.name.clone(), feature.level.to_string(), supported]
    });
    table::render(&["feature", "level", "supported"], rows)
}
