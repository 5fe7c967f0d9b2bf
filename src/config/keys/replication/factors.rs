//! A cell's factors as stored in a result, whether varied or not.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cluster::CommitRouteChoice;
use super::matrix::Cell;
use crate::config::keys::factor::{Factor, Level, Said, setting};
use crate::config::keys::rebalance::varied;
use crate::config::keys::units::{show_duration, show_size};

/// The factors of a cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Factors {
    /// `0`, `1` or `all`.
    pub acks: String,
    /// Durability mode.
    pub durability: String,
    /// `ackmark` or `kafka`.
    #[serde(default = "unvaried::system")]
    pub system: String,
    /// `uring`, `glommio` or `epoll`.
    pub engine: String,
    /// `open`, `closed` or `max`.
    pub load_mode: String,
    /// Records per second asked for; absent unless the loop is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_per_s: Option<u64>,
    /// The share of the saturation that is, if it was asked for as one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_percent: Option<u32>,
    /// Value size of a record.
    pub record_bytes: usize,
    /// Partitions of the topic.
    pub partitions: u32,
    /// `kip966`, `legacy`, `maximal-isr` or `soft`.
    pub hwm_gate: String,
    /// `controller` or `none`.
    pub isr_wait: String,
    /// `kafka` or `caught-up`; `unknown` in results written before it could be varied, where the
    /// rule followed from the election rules of the release.
    #[serde(default = "unvaried::isr_expand")]
    pub isr_expand: String,
    /// `classic` or `pipelined`.
    #[serde(default = "unvaried::fetch_pipeline")]
    pub fetch_pipeline: String,
    /// `before` or `after` the leader's own sync.
    #[serde(default = "unvaried::serve_followers")]
    pub serve_followers: String,
    /// Commit groups in flight per partition.
    #[serde(default = "unvaried::commit_pipeline_depth")]
    pub commit_pipeline_depth: usize,
    /// Injected before each commit of the controller, a duration.
    #[serde(default = "unvaried::commit_delay")]
    pub commit_delay: String,
    /// `direct` or `remote-wal`.
    #[serde(default = "unvaried::replication")]
    pub replication: String,
    /// How long an object was open, a duration; matters under `remote-wal`, as does the next.
    #[serde(default = "unvaried::upload_interval")]
    pub upload_interval: String,
    /// Whose latency the store had.
    #[serde(default = "unvaried::store_profile")]
    pub store_profile: String,
    /// What a new leader stored again, likewise.
    #[serde(default = "unvaried::republish")]
    pub republish: String,
    /// Event loops per broker; absent in results written before it could be varied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards: Option<usize>,
    /// `sleep` or `spin`.
    #[serde(default = "unvaried::idle")]
    pub idle: String,
    /// Partitions beside the topic's, never written to.
    #[serde(default)]
    pub idle_partitions: u32,
    /// Producer connections per leader; absent likewise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<usize>,
    /// Whether producers were idempotent; unset in results written before it could be varied.
    #[serde(default)]
    pub idempotent: bool,
    /// How a commit group reached the disk.
    pub commit_route: String,
    /// What the cell's consumer group was told of what can be varied, by the keys of `[group]`;
    /// empty without one. It also holds [`Factors::preset`], if there is one.
    #[serde(flatten, with = "super::later_factors")]
    #[schemars(with = "super::later_factors::Stored")]
    pub group: BTreeMap<String, String>,
    /// The layout that was configured, `segments` or `journal`; absent for `segments`. The cell's
    /// `storage` has the layout that was used.
    #[serde(default = "unvaried::log_layout", skip_serializing_if = "unvaried::is_log_layout")]
    pub log_layout: String,
    /// The emulated round trip between zones, a duration; absent for `0s`.
    #[serde(default = "unvaried::zone_rtt", skip_serializing_if = "unvaried::is_zone_rtt")]
    pub zone_rtt: String,
}

/// Defaults for results that were written before a factor could be varied.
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
    /// The factors of `cell`, whose cluster commits by `route`.
    pub fn of(cell: &Cell, route: CommitRouteChoice) -> Factors {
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
            commit_route: route.under(cell.durability).name().to_owned(),
            group: cell.group.as_ref().map(varied::factors).unwrap_or_default(),
            log_layout: cell.cluster.log_layout.name().to_owned(),
            zone_rtt: show_duration(cell.cluster.zone_rtt),
        }
    }
}

/// The factors, in the order in which they appear in a cell's name.
pub const FACTORS: [Factor<Factors>; 26] = [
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
    // The rate is no part of a name: cells that differ in it alone are one curve.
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
];

/// Whether a journal is configured where none is used.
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
        assert_eq!(keys, [&["system", "engine"][..], &rules, &nodes, &load].concat());
    }
}
