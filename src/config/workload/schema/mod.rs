//! Generates the JSON Schema of a workload file, so that editors can complete and check it.
//!
//! The schema derives from the same key tables as the reader, and tests check its keys and bounds
//! against what [`super::raw`] accepts. Constraints between keys are beyond a schema, so only the
//! reader checks them.

use serde_json::{Map, Value, json};

use crate::config::keys::values::{Values, time, time_above_zero, with};
use crate::config::keys::{self, table};

use super::fault::WORDS;
use super::{GroupEventKind, MemberRole};

/// Returns the schema in draft 7, the latest that all TOML editors support.
pub fn json_schema() -> Value {
    let described = |schema: Value, about: &str| with(schema, [("description", about.into())]);
    let name = json!({
        "type": "string",
        "pattern": "^[A-Za-z0-9_-][A-Za-z0-9._-]{0,99}$",
    });
    let faults_about = "Faults to inject during each cell's measured period.";
    let group_events_about = "Membership changes of the consumer group.";
    let parts_about = "Variants of the workload, which `ackmark run` measures after it.";
    let mut properties: Map<_, _> = [
        (
            "name".to_owned(),
            described(name, "The workload's name, which also names its result folder."),
        ),
        ("fault".to_owned(), described(faults(), faults_about)),
        ("group_event".to_owned(), described(group_events(), group_events_about)),
        ("part".to_owned(), described(parts(), parts_about)),
    ]
    .into_iter()
    .collect();
    for table in keys::tables() {
        properties.insert(table.name.to_owned(), described(table::schema(table.rows), table.about));
    }
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "ackmark workload",
        "description": "A cluster, a load, and a matrix of the settings that are varied.",
        "type": "object",
        "required": ["name"],
        "additionalProperties": false,
        "properties": properties,
    })
}

/// Returns the schema of `[[fault]]`, none of whose keys has a default.
fn faults() -> Value {
    let kinds = WORDS.map(|(name, _)| name);
    let target = "The node or link that the fault hits. A node is broker-1, leader, follower, any-broker, \
         controller-100, active-controller, standby-controller or group-coordinator; kill, pause \
         and stop also take group-leader and group-member. cut and delay take a link, \"A -> B\" \
         or \"A <-> B\", of which one end may be all. cut-heartbeats takes a link from a broker \
         to a controller.";
    let to = "The value of the setting during the fault. For min-isr, it is the topic's \
         min.insync.replicas, from 1 to the replication factor. For elr-level, it is the \
         cluster's eligible.leader.replicas.version, from 0.";
    let above_zero = || time_above_zero().schema();
    let keys = [
        ("kind", "The kind of fault.", json!({ "type": "string", "enum": kinds })),
        ("target", target, json!({ "type": "string" })),
        (
            "at",
            "The time of the first occurrence, from the start of the measured period.",
            time().schema(),
        ),
        (
            "every",
            "The interval between occurrences, which must be longer than the key for.",
            above_zero(),
        ),
        ("for", "How long each occurrence lasts; by default, until the load ends.", above_zero()),
        (
            "by",
            "The added latency, for delay, slow-sync and bucket-slow, or the time per MB, for slow-write.",
            above_zero(),
        ),
        ("to", to, json!({ "type": "integer", "minimum": 0, "maximum": 64 })),
    ];
    several(keys.into(), &["kind", "target", "at"])
}

fn group_events() -> Value {
    let kinds = GroupEventKind::ALL.map(|(name, _)| name);
    let roles = MemberRole::ALL.map(|(name, _)| name);
    let keys = [
        ("kind", "The kind of membership change.", json!({ "type": "string", "enum": kinds })),
        (
            "target",
            "The member that is affected; not for join and rolling events.",
            json!({ "enum": roles }),
        ),
        (
            "count",
            "The number of members that are affected.",
            json!({ "type": "integer", "minimum": 1, "maximum": 1000 }),
        ),
        (
            "at",
            "The time of the first change, from the start of the measured period.",
            time().schema(),
        ),
        (
            "every",
            "The interval between the changes of successive members; by default, all change at \
             once.",
            time().schema(),
        ),
        ("for", "How long each member is away or paused.", time_above_zero().schema()),
    ];
    several(keys.into(), &["kind", "at"])
}

fn parts() -> Value {
    let keys = [
        (
            "name",
            "The word that the part adds to the names of its cells.",
            json!({ "type": "string", "pattern": "^[A-Za-z0-9-]{1,32}$" }),
        ),
        (
            "set",
            "The settings in which the part differs, each as KEY=VALUE for --set.",
            json!({ "type": "array", "items": { "type": "string", "pattern": "=" } }),
        ),
    ];
    several(keys.into(), &["name"])
}

/// Returns the schema of an array of tables with `keys`.
fn several(keys: Vec<(&str, &str, Value)>, required: &[&str]) -> Value {
    let describe = |(key, meaning, schema): (&str, &str, Value)| {
        (key.to_owned(), with(schema, [("description", meaning.into())]))
    };
    let properties: Map<String, Value> = keys.into_iter().map(describe).collect();
    let table = json!({
        "type": "object",
        "additionalProperties": false,
        "properties": properties,
        "required": required,
    });
    json!({ "type": "array", "items": table })
}

#[cfg(test)]
mod tests;
