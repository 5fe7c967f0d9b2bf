//! Applies `cluster.preset`, which changes the defaults of some keys of `[cluster]`.

use super::cluster::Cluster;
use crate::config::keys::units::Scalar;
use crate::kafka::types::DurabilityMode;

/// The settings of the preset `fast`. Each row has a key, its value, and the durability modes in
/// which it is set.
///
/// Nothing here may weaken a guarantee. A run plans its space and its topics before any preset
/// applies, so `segment_bytes`, `retention_bytes` and `shards` do not belong here.
const FAST: &[(&str, &str, Modes)] = &[
    ("fetch_pipeline", "pipelined", ALL),
    ("fetch_depth", "64", ALL),
    ("segment_preparation", "recycle", ALL),
    ("group_commit", "whole", ALL),
    ("write_back", "paced", |mode| mode == DurabilityMode::PageCache),
];

type Modes = fn(DurabilityMode) -> bool;
const ALL: Modes = |_| true;

/// The name of the key `preset` in `[cluster]`, in `[matrix]` and among a cell's factors.
pub(crate) const PRESET: &str = "preset";

/// A set of defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// No default is changed, so the brokers replicate much as Kafka's do.
    Default,
    /// Faster settings that keep each durability mode's guarantees.
    Fast,
}

impl Preset {
    pub(crate) const ALL: [(&str, Preset); 2] =
        [("default", Preset::Default), ("fast", Preset::Fast)];

    pub(crate) fn name(self) -> &'static str {
        Preset::ALL[self as usize].0
    }

    fn rows(self) -> &'static [(&'static str, &'static str, Modes)] {
        match self {
            Preset::Default => &[],
            Preset::Fast => FAST,
        }
    }

    /// Returns the keys that the preset sets in any durability mode, sorted.
    pub(crate) fn keys(self) -> Vec<&'static str> {
        let mut keys: Vec<_> = self.rows().iter().map(|(key, ..)| *key).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }
}

impl Cluster {
    /// Returns a copy of these `[cluster]` settings with `preset` applied for the durability mode
    /// `mode`.
    pub(crate) fn with_preset(&self, preset: Preset, mode: DurabilityMode) -> Cluster {
        let mut cluster = self.clone();
        cluster.apply_preset(preset, mode);
        cluster
    }

    /// Applies `preset` for `mode`, and returns the keys that it changed, with their values. Keys
    /// that the file sets, or that a program has changed since, are left alone.
    pub(crate) fn apply_preset(
        &mut self,
        preset: Preset,
        mode: DurabilityMode,
    ) -> Vec<(&'static str, &'static str)> {
        self.preset = preset;
        let mut changed = Vec::new();
        for &(key, value, applies_to) in preset.rows() {
            // Without a retention limit no segment expires, so `recycle` would act like
            // `fallocate`, and only add padding to each write.
            let is_futile = value == "recycle" && self.retention_bytes.is_none();
            let value = if is_futile { "fallocate" } else { value };
            let written = Scalar::Text(value.to_owned());
            if applies_to(mode)
                && !self.preset_overrides.contains(&key)
                && self.replace_default(key, &written)
            {
                changed.push((key, value));
            }
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::keys::defaults;
    use crate::config::keys::replication::load::FlushTable;
    use crate::config::keys::replication::matrix::Matrix;
    use crate::config::keys::table::Table;

    #[test]
    fn every_row_is_valid_and_takes_effect() {
        use DurabilityMode::{Direct, DirectDsync, DirectFsync, Fsync, PageCache, PageCacheFlush};
        let flushing = PageCacheFlush(FlushTable::plain().flush());
        for mode in [PageCache, flushing, Fsync, Direct, DirectFsync, DirectDsync] {
            let rows = FAST.iter().filter(|(.., applies_to)| applies_to(mode));
            let unlimited = Cluster::plain().apply_preset(Preset::Fast, mode);
            assert!(unlimited.contains(&("segment_preparation", "fallocate")));
            let mut cluster = Cluster { retention_bytes: Some(1 << 30), ..Cluster::plain() };
            let changed = cluster.apply_preset(Preset::Fast, mode);
            assert_eq!(changed, rows.map(|(key, value, _)| (*key, *value)).collect::<Vec<_>>());
            assert!(defaults::commit_routes(mode).contains(&cluster.commit_route.under(mode)));
            assert_eq!(Cluster::plain().with_preset(Preset::Default, mode), Cluster::plain());
        }
        // These are the only keys of `[matrix]` for which a preset's value is copied into a `Cell`,
        // so the preset must set no other matrix key.
        let of_cells = ["fetch_pipeline", "commit_pipeline_depth", "idle"];
        for key in Preset::Fast.keys() {
            assert!(!Matrix::KEYS.contains(&key) || of_cells.contains(&key), "{key}");
            assert!(!["segment_bytes", "retention_bytes"].contains(&key), "{key}");
        }
    }
}
