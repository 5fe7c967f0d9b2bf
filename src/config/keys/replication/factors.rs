//! The settings (factors) that identify a cell of the workload's matrix in a result, whether the
//! matrix varies them or not.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use super::matrix::Cell;
use super::preset::{PRESET, Preset};
use crate::config::keys::factor::{Factor, Level, Said, setting};
use crate::config::keys::rebalance::varied;
use crate::config::keys::units::{show_duration, show_size};
use crate::kafka::types::LogLayout;

/// The settings that identify a cell, whether or not the workload varies them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Factors {
    /// The producers' `acks`: `0`, `1` or `all`.
    pub acks: String,
    /// The durability mode, such as `page-cache` or `fsync`.
    pub durability: String,
    /// The system under test: `ackmark` or `kafka`.
    #[serde(default = "unvaried::system")]
    pub system: String,
    /// The brokers' I/O engine: `uring`, `glommio` or `epoll`.
    pub engine: String,
    /// How the load is paced: `open`, `closed` or `max`.
    pub load_mode: String,
    /// The requested rate in records per second; absent unless the load is an open loop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_per_s: Option<u64>,
    /// The rate as a percentage of the saturation rate, if it was requested that way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_percent: Option<u32>,
    /// The size of a record's value, in bytes.
    pub record_bytes: usize,
    /// The number of partitions of the topic.
    pub partitions: u32,
    /// The rule by which the high watermark waits for min ISR: `kip966`, `legacy`, `maximal-isr` or
    /// `soft`.
    pub hwm_gate: String,
    /// Whether a leader waits for the controller to commit an ISR change: `controller` or `none`.
    pub isr_wait: String,
    /// The rule by which followers rejoin the ISR: `kafka` or `caught-up`. It is `unknown` in
    /// results of releases that could not vary it, where it followed from the election rules.
    #[serde(default = "unvaried::isr_expand")]
    pub isr_expand: String,
    /// When a follower sends its next fetch: `classic` (once the previous records are durable) or
    /// `pipelined` (immediately).
    #[serde(default = "unvaried::fetch_pipeline")]
    pub fetch_pipeline: String,
    /// Whether the leader serves followers `before` or `after` its own sync.
    #[serde(default = "unvaried::serve_followers")]
    pub serve_followers: String,
    /// The most commit groups (appends that share a sync) in flight per partition.
    #[serde(default = "unvaried::commit_pipeline_depth")]
    pub commit_pipeline_depth: usize,
    /// The delay added to each commit of the metadata log, as a duration such as `5ms`.
    #[serde(default = "unvaried::commit_delay")]
    pub commit_delay: String,
    /// How records reach followers: `direct`, `remote-wal` or `remote-wal-topic`.
    #[serde(default = "unvaried::replication")]
    pub replication: String,
    /// How long a remote WAL object collected batches before its upload, as a duration such as
    /// `20ms`.
    #[serde(default = "unvaried::upload_interval")]
    pub upload_interval: String,
    /// The emulated latency of the remote WAL's object store: `none`, `express` or `standard`.
    #[serde(default = "unvaried::store_profile")]
    pub store_profile: String,
    /// What a new leader uploaded again under the remote WAL: `minimal`, `none`, `comprehensive` or
    /// `optimized`.
    #[serde(default = "unvaried::republish")]
    pub republish: String,
    /// The number of event loops per broker; absent in results of releases that could not vary it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards: Option<usize>,
    /// What an idle event loop does: `sleep` or `spin`.
    #[serde(default = "unvaried::idle")]
    pub idle: String,
    /// The number of extra partitions that were replicated but never written to.
    #[serde(default)]
    pub idle_partitions: u32,
    /// The number of producer connections per leader; absent in results of releases that could not
    /// vary it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<usize>,
    /// Whether producers were idempotent. Results of releases that could not vary it lack the
    /// field, which reads as false.
    #[serde(default)]
    pub idempotent: bool,
    /// The kind of I/O with which appends were written and synced, such as `blocking-helper`.
    pub commit_route: String,
    /// The values of those keys of `[group]` that a matrix can vary; absent without a consumer
    /// group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub group: BTreeMap<String, String>,
    /// The cell's preset, which is `fast`, or absent for `default`. The cell's `observed` lists the
    /// keys that the preset set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preset: Option<String>,
    /// The preset's keys that the workload set itself, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preset_overrides: Option<String>,
    /// The layout that the brokers were started with, `segments` or `journal`; absent for
    /// `segments`. The `page-cache` modes and Kafka ignore a journal, as the cell's `storage` shows.
    #[serde(default = "unvaried::log_layout", skip_serializing_if = "unvaried::is_log_layout")]
    pub log_layout: String,
    /// Whether the cell's preset chose `log_layout`; absent if it did not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preset_chose_layout: bool,
    /// The emulated round-trip time between zones, as a duration such as `2ms`; absent for `0s`.
    #[serde(default = "unvaried::zone_rtt", skip_serializing_if = "unvaried::is_zone_rtt")]
    pub zone_rtt: String,
    /// The name of the workload's `[[part]]` that has the cell; absent in the main part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
}

/// The values that are assumed for a setting when a result was written before that setting could be
/// varied, and so lacks it.
mod unvaried {
    pub(super) fn system() -> String {
        "ackmark".to_owned()
    }

    pub(super) fn isr_expand() -> String {
        "unknown".to_owned()
    }

    pub(super) fn fetch_pipeline() -> String {
        "classic".to_owned()
    }

    pub(super) fn serve_followers() -> String {
        "before".to_owned()
    }

    pub(super) fn commit_pipeline_depth() -> usize {
        1
    }

    pub(super) fn commit_delay() -> String {
        "0s".to_owned()
    }

    pub(super) fn replication() -> String {
        "direct".to_owned()
    }

    pub(super) fn upload_interval() -> String {
        "20ms".to_owned()
    }

    pub(super) fn store_profile() -> String {
        "none".to_owned()
    }

    pub(super) fn republish() -> String {
        "minimal".to_owned()
    }

    pub(super) fn idle() -> String {
        "sleep".to_owned()
    }

    pub(super) fn log_layout() -> String {
        "segments".to_owned()
    }

    pub(super) fn is_log_layout(layout: &str) -> bool {
        layout == log_layout()
    }

    pub(super) fn zone_rtt() -> String {
        "0s".to_owned()
    }

    pub(super) fn is_zone_rtt(round_trip: &str) -> bool {
        round_trip == zone_rtt()
    }
}

impl Factors {
    /// Returns the settings that identify `cell` in a result. `cluster` is the `[cluster]` table
    /// with the cell's preset applied.
    pub fn of(cell: &Cell, cluster: &Cluster) -> Factors {
        let has_preset = cell.preset != Preset::Default;
        let overrides = &cluster.preset_overrides;
        Factors {
            acks: cell.acks.to_string(),
            durability: cell.durability.name().to_owned(),
            system: cell.system.name().to_owned(),
            engine: cell.engine.name().to_owned(),
            load_mode: cell.pacing.mode_name().to_owned(),
            rate_per_s: cell.pacing.rate_per_s(),
            rate_percent: cell.pacing.percent(),
            record_bytes: cell.record_bytes,
            partitions: cell.partitions,
            hwm_gate: cell.hwm_gate.name().to_owned(),
            isr_wait: cell.isr_wait.name().to_owned(),
            isr_expand: cell.isr_expand.name().to_owned(),
            fetch_pipeline: cell.cluster.fetch_pipeline.name().to_owned(),
            serve_followers: cell.cluster.serve_followers.name().to_owned(),
            commit_pipeline_depth: cell.cluster.commit_pipeline_depth,
            commit_delay: show_duration(cell.cluster.commit_delay),
            replication: cell.cluster.replication.name().to_owned(),
            upload_interval: show_duration(cell.cluster.upload_interval),
            store_profile: cell.cluster.store_profile.name().to_owned(),
            republish: cell.republish.name().to_owned(),
            shards: Some(cell.cluster.shards),
            idle: cell.cluster.idle.name().to_owned(),
            idle_partitions: cell.cluster.idle_partitions,
            connections: Some(cell.connections),
            idempotent: cell.idempotent,
            commit_route: cluster.commit_route.under(cell.durability).name().to_owned(),
            group: cell.group.as_ref().map(varied::factors).unwrap_or_default(),
            preset: has_preset.then(|| cell.preset.name().to_owned()),
            preset_overrides: (has_preset && !overrides.is_empty()).then(|| overrides.join(",")),
            log_layout: cell.cluster.log_layout.name().to_owned(),
            preset_chose_layout: has_preset
                && !cluster.is_log_layout_set
                && cell.cluster.log_layout == LogLayout::Journal,
            zone_rtt: show_duration(cell.cluster.zone_rtt),
            part: None,
        }
    }

    /// Returns these factors with the layout that the workload configured, if the preset replaced
    /// it. That choice belongs to the brokers under test, and so does not identify a cell.
    pub(crate) fn with_configured_layout(&self) -> Factors {
        let mut factors = self.clone();
        if std::mem::take(&mut factors.preset_chose_layout) {
            factors.log_layout = unvaried::log_layout();
        }
        factors
    }

    /// Returns these factors with the settings that the cell's preset chose, such as
    /// `fetch_pipeline`, reset to their defaults. A preset's choices depend on the durability mode
    /// and on whether ackmark or Kafka runs.
    pub(crate) fn without_preset_choices(&self) -> Factors {
        let mut factors = self.with_configured_layout();
        if self.preset.is_none() {
            return factors;
        }
        let (plain, overrides) = (Cluster::plain(), self.preset_overrides.as_deref());
        for key in Preset::Fast.keys() {
            match key {
                _ if overrides.is_some_and(|keys| keys.split(',').any(|other| other == key)) => {}
                "fetch_pipeline" => factors.fetch_pipeline = plain.fetch_pipeline.name().into(),
                "commit_pipeline_depth" => {
                    factors.commit_pipeline_depth = plain.commit_pipeline_depth;
                }
                "idle" => factors.idle = plain.idle.name().into(),
                _ => {}
            }
        }
        factors
    }
}

/// The factors (settings that distinguish the cells of a matrix), in the order in which they appear
/// in a cell's name.
pub const FACTORS: [Factor<Factors>; 27] = [
    Factor {
        key: "acks",
        level: Level::Load,
        heading: None,
        value: |factors| factors.acks.clone(),
        in_name: Said::Dotted("acks"),
        in_words: Said::Dotted("acks"),
    },
    Factor {
        key: "durability",
        level: Level::Block,
        heading: None,
        value: |factors| factors.durability.clone(),
        in_name: Said::Plain,
        in_words: Said::Plain,
    },
    Factor {
        key: "system",
        level: Level::Block,
        heading: Some("system"),
        value: |factors| factors.system.clone(),
        in_name: Said::Plain,
        in_words: Said::Plain,
    },
    Factor {
        key: "engine",
        level: Level::Block,
        heading: Some("engine"),
        value: |factors| factors.engine.clone(),
        in_name: Said::Plain,
        in_words: Said::Words(|factors| format!("engine {}", factors.engine)),
    },
    setting("fetch_pipeline", Level::Cluster, "fetch", "fetch.pipeline", |factors| {
        factors.fetch_pipeline.clone()
    }),
    setting("serve_followers", Level::Cluster, "serve", "serve.followers", |factors| {
        factors.serve_followers.clone()
    }),
    setting("commit_pipeline_depth", Level::Cluster, "depth", "commit.pipeline.depth", |factors| {
        factors.commit_pipeline_depth.to_string()
    }),
    setting("commit_delay", Level::Cluster, "commit\ndelay", "commit.delay", |factors| {
        factors.commit_delay.clone()
    }),
    setting("replication", Level::Cluster, "repli-\ncation", "replication", |factors| {
        factors.replication.clone()
    }),
    setting("upload_interval", Level::Cluster, "upload", "upload.interval", |factors| {
        factors.upload_interval.clone()
    }),
    setting("store_profile", Level::Cluster, "store", "store.profile", |factors| {
        factors.store_profile.clone()
    }),
    setting("shards", Level::Cluster, "shards", "shards", |factors| known(factors.shards)),
    setting("idle", Level::Cluster, "idle", "idle", |factors| factors.idle.clone()),
    Factor {
        key: "idle_partitions",
        level: Level::Cluster,
        heading: Some("idle\nparts"),
        value: |factors| factors.idle_partitions.to_string(),
        in_name: Said::Dotted("idle.partitions"),
        in_words: Said::Words(|factors| format!("{} idle partitions", factors.idle_partitions)),
    },
    Factor {
        key: "log_layout",
        level: Level::Cluster,
        heading: Some("layout"),
        value: |factors| match ignores_journal(factors) {
            true => unvaried::log_layout(),
            false => factors.log_layout.clone(),
        },
        in_name: Said::Words(|factors| match ignores_journal(factors) {
            true => "log.layout=segments (journal unused)".to_owned(),
            false => format!("log.layout={}", factors.log_layout),
        }),
        in_words: Said::Words(|factors| format!("{} configured", factors.log_layout)),
    },
    setting("zone_rtt", Level::Cluster, "zone\nrtt", "zone.rtt", |factors| {
        factors.zone_rtt.clone()
    }),
    setting("hwm_gate", Level::Topic, "hwm.gate", "hwm.gate", |factors| factors.hwm_gate.clone()),
    setting("isr_wait", Level::Topic, "isr.wait", "isr.wait", |factors| factors.isr_wait.clone()),
    setting("isr_expand", Level::Topic, "isr.expand", "isr.expand", |factors| {
        factors.isr_expand.clone()
    }),
    setting("republish", Level::Topic, "repub-\nlish", "republish", |factors| {
        factors.republish.clone()
    }),
    Factor {
        key: "partitions",
        level: Level::Load,
        heading: Some("parts"),
        value: |factors| factors.partitions.to_string(),
        in_name: Said::Dotted("partitions"),
        in_words: Said::Words(|factors| match factors.partitions {
            1 => "1 partition".to_owned(),
            count => format!("{count} partitions"),
        }),
    },
    setting("connections", Level::Load, "conns", "connections", |factors| {
        known(factors.connections)
    }),
    setting("idempotent", Level::Load, "idem-\npotent", "idempotent", |factors| {
        factors.idempotent.to_string()
    }),
    Factor {
        key: "record_bytes",
        level: Level::Load,
        heading: Some("record B"),
        value: |factors| factors.record_bytes.to_string(),
        in_name: Said::Words(|factors| show_size(factors.record_bytes as u64)),
        in_words: Said::Words(|factors| format!("{} B records", factors.record_bytes)),
    },
    // The load's mode and rate are not part of a name, because cells that differ only in their rate
    // form one curve.
    Factor {
        key: "mode",
        level: Level::Load,
        heading: Some("mode"),
        value: |factors| factors.load_mode.clone(),
        in_name: Said::Never,
        in_words: Said::Words(|factors| format!("{} loop", factors.load_mode)),
    },
    Factor {
        key: "rate",
        level: Level::Load,
        heading: Some("load"),
        value: |factors| {
            factors.rate_percent.map_or("-".to_owned(), |percent| format!("{percent} %"))
        },
        in_name: Said::Never,
        in_words: Said::Never,
    },
    setting(PRESET, Level::Block, PRESET, PRESET, |factors| {
        factors.preset.as_deref().unwrap_or(Preset::Default.name()).to_owned()
    }),
];

/// The part of the workload. Reports show it like a factor, although no matrix varies it.
pub(crate) const PART: Factor<Factors> = Factor {
    key: "part",
    level: Level::Block,
    heading: Some("part"),
    value: |factors| factors.part.as_deref().unwrap_or("main").to_owned(),
    in_name: Said::Never,
    in_words: Said::Words(|factors| format!("{} part", factors.part.as_deref().unwrap_or("main"))),
};

/// Returns whether `log_layout` is not the default although it has no effect, because the system is
/// Kafka or the durability mode is a `page-cache` one.
fn ignores_journal(factors: &Factors) -> bool {
    let has_none = factors.durability.starts_with("page-cache") || factors.system == "kafka";
    has_none && !unvaried::is_log_layout(&factors.log_layout)
}

fn known(count: Option<usize>) -> String {
    count.map_or_else(|| "unknown".to_owned(), |count| count.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::keys::factor;
    use crate::config::keys::replication::matrix::Matrix;
    use crate::config::keys::table::Table;

    #[test]
    fn whatever_a_matrix_varies_tells_its_cells_apart() {
        for key in Matrix::KEYS {
            let factor = FACTORS.iter().find(|factor| factor.key == *key);
            let factor = factor.unwrap_or_else(|| panic!("{key} is no factor"));
            let has_column = factor.heading.is_some() || ["acks", "durability"].contains(key);
            assert!(has_column, "{key} has no column");
        }
    }

    #[test]
    fn columns_stand_by_their_level() {
        let keys: Vec<&str> =
            factor::columns(FACTORS.iter()).iter().map(|factor| factor.key).collect();
        let rules = ["hwm_gate", "isr_wait", "isr_expand", "republish"];
        let nodes = [
            "fetch_pipeline",
            "serve_followers",
            "commit_pipeline_depth",
            "commit_delay",
            "replication",
            "upload_interval",
            "store_profile",
            "shards",
            "idle",
            "idle_partitions",
            "log_layout",
            "zone_rtt",
        ];
        let load = ["partitions", "connections", "idempotent", "record_bytes", "mode", "rate"];
        assert_eq!(keys, [&["system", "engine", "preset"][..], &rules, &nodes, &load].concat());
    }
}
