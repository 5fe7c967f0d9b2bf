//! The factors (settings that distinguish cells) that were added after the fields of [`Factors`]
//! were released.
//!
//! That struct cannot gain a field without breaking its users, so they are kept in its only
//! extensible member, the map `group`. In a result's JSON they are fields like those of the struct.
//! They are absent at their defaults, so that new results still match earlier ones in a history.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::cluster::Cluster;
use super::factors::Factors;
use super::preset::{PRESET, Preset};
use crate::config::keys::factor::{Factor, Level, setting};

const OVERRIDES: &str = "preset_overrides";

/// The factors (settings that distinguish cells) that are not fields of [`Factors`]. In a cell's
/// name they follow those that are fields.
pub(crate) const FACTORS: &[Factor<Factors>] =
    &[setting(PRESET, Level::Block, PRESET, PRESET, |factors| {
        factors.preset().unwrap_or(Preset::Default.name()).to_owned()
    })];

impl Factors {
    /// Returns the cell's `preset`, unless that is the default.
    pub fn preset(&self) -> Option<&str> {
        self.group.get(PRESET).map(String::as_str)
    }

    /// Returns these factors with `preset` added, unless it is the default. `overrides` are the
    /// keys of the preset for which the workload's file sets its own value.
    pub(crate) fn with_preset(mut self, preset: Preset, overrides: &[&str]) -> Factors {
        if preset != Preset::Default {
            self.group.insert(PRESET.to_owned(), preset.name().to_owned());
            if !overrides.is_empty() {
                self.group.insert(OVERRIDES.to_owned(), overrides.join(","));
            }
        }
        self
    }

    /// Returns these factors with the settings that the cell's preset chose, such as
    /// `fetch_pipeline`, reset to their defaults. A preset's choices depend on the durability mode
    /// and on whether ackmark or Kafka runs.
    pub(crate) fn without_preset_choices(&self) -> Factors {
        let mut factors = self.clone();
        if self.preset().is_none() {
            return factors;
        }
        let (plain, overrides) = (Cluster::plain(), self.group.get(OVERRIDES));
        for key in Preset::Fast.keys() {
            match key {
                _ if overrides.is_some_and(|keys| keys.split(',').any(|other| other == key)) => {}
                "fetch_pipeline" => factors.fetch_pipeline = plain.fetch_pipeline.name().into(),
                "commit_pipeline_depth" => {
                    factors.commit_pipeline_depth = plain.commit_pipeline_depth;
                }
                "idle" => factors.idle = plain.idle.name().into(),
                "log_layout" => factors.log_layout = plain.log_layout.name().into(),
                _ => {}
            }
        }
        factors
    }
}

// The JSON fields into which the map `Factors::group` is split in a result.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Stored {
    /// The values of those keys of `[group]` that a matrix can vary; absent without a consumer
    /// group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    group: BTreeMap<String, String>,
    /// The cell's preset, which is `fast`, or absent for `default`. The cell's `observed` lists the
    /// keys that the preset set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    preset: Option<String>,
    /// The preset's keys that the workload set itself, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    preset_overrides: Option<String>,
}

pub(super) fn serialize<S: Serializer>(
    group: &BTreeMap<String, String>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let mut group = group.clone();
    let (preset, preset_overrides) = (group.remove(PRESET), group.remove(OVERRIDES));
    Stored { group, preset, preset_overrides }.serialize(to)
}

pub(super) fn deserialize<'a, D: Deserializer<'a>>(
    from: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let Stored { mut group, preset, preset_overrides } = Stored::deserialize(from)?;
    group.extend(preset.map(|name| (PRESET.to_owned(), name)));
    group.extend(preset_overrides.map(|keys| (OVERRIDES.to_owned(), keys)));
    Ok(group)
}
