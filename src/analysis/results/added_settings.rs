//! Settings and factors added after release e2c5aed.
//!
//! A history identifies a series by a digest of all settings. Added ones stay out of the digest
//! while they have their default value, so that an upgrade continues the existing series.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::described;
use super::schema::{Factors, Workload};
use crate::config::workload;

// The keys of release e2c5aed. These lists never change.
const CLUSTER: &str = "\
    alter_partition_batched alter_partition_single_flight brokers buckets commit_route \
    controller_election_timeout controllers heartbeat_interval memory_bytes memory_bytes_max \
    message_bytes_max metadata_append_linger min_isr pin replica_fetch_backoff \
    replica_fetch_bytes_max replica_fetch_wait_max replica_lag_time_max replication_factor \
    segment_bytes session_timeout shards unclean_recovery undurable_bytes_max upload_bytes_max \
    upload_eager zones";
const LOAD: &str = "\
    arrival batch_bytes compressibility connections duration in_flight_max level_window linger \
    mode repeats request_timeout retry saturation_probe seed warmup";
const FLUSH: &str = "interval messages";
const FACTORS: &str = "\
    acks commit_delay commit_pipeline_depth commit_route connections durability engine \
    fetch_pipeline group hwm_gate idempotent idle idle_partitions isr_expand isr_wait load_mode \
    partitions rate_per_s rate_percent record_bytes replication republish serve_followers shards \
    store_profile system upload_interval";

/// The size of each shard's ring journal, which wrote every batch a second time.
const RING_BYTES: &str = "journal_bytes";

/// Returns the `cluster` keys that were added after release e2c5aed and removed after release
/// 27354fc8, with their defaults. Stored results and histories still have them.
fn removed() -> [(&'static str, Value); 2] {
    [(RING_BYTES, (256 << 20).into()), ("journal_directory", "".into())]
}

/// Returns whether the setting `key` is one that only earlier releases had. The key may have a
/// prefix that names a part or an incident.
pub(crate) fn is_removed(key: &str) -> bool {
    removed().iter().any(|(name, _)| key == *name || key.ends_with(&format!("cluster.{name}")))
}

/// Returns whether the journals of the release that ran `workload` wrote every batch twice.
pub(crate) fn has_ring_journals(workload: &Workload) -> bool {
    workload.cluster.contains_key(RING_BYTES)
}

/// Returns the keys added after release e2c5aed that have their default value, and `linger_scope`
/// whatever its value, as `table.key` or `factors.key`.
pub(crate) fn at_default(workload: &Workload, factors: &Factors) -> BTreeSet<String> {
    let Some(mut defaults) = defaults() else { return BTreeSet::new() };
    for (key, default) in removed() {
        defaults["cluster"][key] = default;
    }
    let actual = tables(workload, factors);
    let mut keys = BTreeSet::new();
    for (table, released) in
        [("cluster", CLUSTER), ("load", LOAD), ("flush", FLUSH), ("factors", FACTORS)]
    {
        for (key, value) in actual[table].as_object().into_iter().flatten() {
            // Stored digests never covered `linger_scope`, so a history compares it separately.
            let is_omitted = key == "linger_scope" || defaults[table][key] == *value;
            if released.split(' ').all(|old| old != key) && is_omitted {
                keys.insert(format!("{table}.{key}"));
            }
        }
    }
    keys
}

/// Returns the `cluster` and `load` keys added after release e2c5aed, with their defaults, which
/// are the values that a result without those keys ran with. Keys that had no equivalent in earlier
/// releases are left out.
pub(crate) fn implied() -> Vec<(String, Value)> {
    const OPEN: [&str; 5] =
        ["segment_preparation", "log_layout", "retention_bytes", "consumer_thread", "linger_scope"];
    let defaults = defaults().unwrap_or_default();
    let mut implied = Vec::new();
    for (table, released) in [("cluster", CLUSTER), ("load", LOAD)] {
        for (key, value) in defaults[table].as_object().into_iter().flatten() {
            if released.split(' ').chain(OPEN).all(|other| other != key) {
                implied.push((format!("{table}.{key}"), value.clone()));
            }
        }
    }
    implied
}

/// Returns the workload that sets no key, as a result records it.
pub(crate) fn default_workload() -> Option<Workload> {
    Some(described::workload(&empty_workload()?))
}

fn empty_workload() -> Option<workload::Workload> {
    workload::Workload::from_text(Path::new("defaults"), "name = \"defaults\"").ok()
}

fn defaults() -> Option<Value> {
    let empty = empty_workload()?;
    let factors = described::factors(&empty, empty.cells().first()?);
    Some(tables(&described::workload(&empty), &factors))
}

fn tables(workload: &Workload, factors: &Factors) -> Value {
    let Workload { cluster, load, flush, .. } = workload;
    serde_json::json!({ "cluster": cluster, "load": load, "flush": flush, "factors": factors })
}
