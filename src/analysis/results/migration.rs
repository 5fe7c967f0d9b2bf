//! Upgrades the parsed JSON of older results to [`SCHEMA_VERSION`].

use serde_json::{Value, json};

use super::schema::{RunResult, SCHEMA_VERSION};

/// The warning for cells whose samples are batches.
pub const BY_BATCH: &str = "counted by batch, as in version 1 of the schema: records that a stall delayed count as the \
     few batches that carried them, so the percentiles are too low; do not compare them with \
     newer results";

/// Upgrades a result of an older version. Returns `false` if the version is unknown.
pub(super) fn bring_up_to_date(result: &mut Value) -> bool {
    if result["schema_version"] != 1 {
        return false;
    }
    for cell in result["cells"].as_array_mut().into_iter().flatten() {
        let is_by_batch = !has_lone_records(cell);
        cell["samples"] = json!(if is_by_batch { "batches" } else { "records" });
        if !is_by_batch {
            continue;
        }
        match cell["warnings"].as_array_mut() {
            Some(warnings) => warnings.push(json!(BY_BATCH)),
            None => cell["warnings"] = json!([BY_BATCH]),
        }
    }
    result["schema_version"] = json!(SCHEMA_VERSION);
    true
}

/// Copies `shards` and `connections` from the workload into cells stored before these were factors,
/// so that they match newer cells.
pub(super) fn complete_factors(result: &mut RunResult) {
    let count = |value: Option<&Value>| usize::try_from(value?.as_u64()?).ok();
    let shards = count(result.workload.cluster.get("shards"));
    let connections = count(result.workload.load.get("connections"));
    for factors in result.cells.iter_mut().map(|cell| &mut cell.factors) {
        factors.shards = factors.shards.or(shards);
        factors.connections = factors.connections.or(connections);
    }
}

/// Returns whether each batch of `cell` held one record, in which case samples per batch and per
/// record are the same.
fn has_lone_records(cell: &Value) -> bool {
    let counts = &cell["counts"];
    ["sent", "acknowledged"].iter().all(|what| {
        let count = |of: &str| counts[format!("{what}_{of}")].as_u64();
        count("records").is_some() && count("records") == count("batches")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn migrated(counts: Value) -> Value {
        let mut result = json!({ "schema_version": 1, "cells": [{ "counts": counts }] });
        assert!(bring_up_to_date(&mut result));
        assert_eq!(result["schema_version"], SCHEMA_VERSION);
        result["cells"][0].clone()
    }

    #[test]
    fn only_where_each_batch_held_one_record_are_old_samples_records() {
        let lone = json!({
            "sent_records": 9, "sent_batches": 9,
            "acknowledged_records": 8, "acknowledged_batches": 8,
        });
        let cell = migrated(lone.clone());
        assert_eq!((&cell["samples"], &cell["warnings"]), (&json!("records"), &Value::Null));
        for (key, value) in [("sent_batches", json!(8)), ("acknowledged_records", Value::Null)] {
            let mut counts = lone.clone();
            counts[key] = value;
            let cell = migrated(counts);
            assert_eq!(cell["samples"], "batches", "{key}");
            assert_eq!(cell["warnings"], json!([BY_BATCH]), "{key}");
        }
    }

    #[test]
    fn unknown_versions_are_left_alone() {
        for version in [json!(0), json!(SCHEMA_VERSION + 1), Value::Null] {
            let mut result = json!({ "schema_version": version });
            assert!(!bring_up_to_date(&mut result));
            assert_eq!(result["schema_version"], version);
        }
    }
}
