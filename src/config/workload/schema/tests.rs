use std::path::Path;

use super::*;
use crate::config::keys::rebalance::varied::Varied;
use crate::config::keys::table::Table;
use crate::config::workload::Workload;
use crate::config::workload::raw::error_without_suggestion;

/// The smallest `[group]` table, which a matrix needs before it may list group keys.
const A_GROUP: &str = "group.members = 4\n";

const TABLES: [&str; 7] =
    ["cluster", "load", "matrix", "flush", "election", "group", "offsets_topic"];
const CLASHING: [&str; 7] = [
    "brokers",
    "replication_factor",
    "min_isr",
    "message_bytes_max",
    "segment_bytes",
    "batch_bytes",
    "record_bytes",
];

fn read(text: &str) -> Result<Workload, String> {
    Workload::from_text(Path::new("w.toml"), text).map_err(|error| error.to_string())
}

fn keys(schema: &Value) -> Vec<&String> {
    let mut keys: Vec<&String> =
        schema["properties"].as_object().expect("a table's schema").keys().collect();
    keys.sort();
    keys
}

/// Returns the keys that the reader accepts after `prefix`, taken from its error for an unknown one.
fn known(prefix: &str) -> Vec<String> {
    let text = format!("{prefix}no_such_key = 1\n");
    let error = error_without_suggestion(&text).expect("an unknown key");
    let (_, known) = error.split_once("allowed here: ").expect("it lists them");
    let mut known: Vec<String> = known.split(", ").map(str::to_owned).collect();
    known.sort();
    known
}

#[test]
fn the_schema_has_the_reader_s_keys() {
    let schema = json_schema();
    assert_eq!(keys(&schema), known("").iter().collect::<Vec<_>>());
    for table in TABLES {
        let known = known(&format!("name = \"n\"\n[{table}]\n"));
        assert_eq!(keys(&schema["properties"][table]), known.iter().collect::<Vec<_>>());
    }
    for several in ["fault", "group_event", "part"] {
        let known = known(&format!("name = \"n\"\n[[{several}]]\n"));
        let items = &schema["properties"][several]["items"];
        assert_eq!(keys(items), known.iter().collect::<Vec<_>>());
    }
}

#[test]
fn a_fault_needs_what_the_schema_requires_and_may_be_of_each_kind() {
    let schema = &json_schema()["properties"]["fault"]["items"];
    let fault = |leave_out: &str, kind: &str| {
        let amount = matches!(kind, "slow-sync" | "slow-write" | "bucket-slow" | "delay")
            .then_some(("by", "1ms"));
        let target = match kind {
            "cut" | "delay" => "leader -> all",
            "cut-heartbeats" => "follower -> active-controller",
            _ => "leader",
        };
        let written = [("kind", kind), ("target", target), ("at", "0s")].into_iter().chain(amount);
        let lines = written.filter(|(key, _)| *key != leave_out);
        let mut table: String =
            lines.map(|(key, value)| format!("{key} = \"{value}\"\n")).collect();
        if matches!(kind, "min-isr" | "elr-level") {
            table.push_str("to = 1\n");
        }
        let store = "cluster.replication = \"remote-wal\"\n";
        read(&format!("name = \"n\"\n{store}[[fault]]\n{table}"))
    };
    for kind in schema["properties"]["kind"]["enum"].as_array().expect("kinds") {
        let workload = fault("", kind.as_str().expect("text")).unwrap_or_else(|e| panic!("{e}"));
        assert_eq!(workload.faults[0].kind.name(), kind);
    }
    let required = schema["required"].as_array().expect("keys");
    for key in required {
        fault(key.as_str().expect("text"), "kill").expect_err("a key is missing");
    }
    assert_eq!(required.len(), 3);
}

/// The keys of `[load]` that may differ from their defaults only if `load.producers` is set.
const OF_PRODUCERS: [&str; 7] = [
    "buffer_bytes",
    "compression",
    "client",
    "send_buffer_bytes",
    "request_bytes_max",
    "batch_records_max",
    "sticky_ms",
];

fn default_of(table: &str, key: &str) -> String {
    json_schema()["properties"][table]["properties"][key]["default"].to_string()
}

/// Reads a workload that sets `table.key` to `value`. Other keys are set only where their defaults
/// would conflict.
fn verdict(table: &str, key: &str, value: &str) -> Result<Workload, String> {
    let (beside, before) = match (table, key) {
        ("cluster", "brokers") => ("replication_factor = 1\nmin_isr = 1\n", ""),
        ("cluster", "replication_factor") => ("brokers = 64\nmin_isr = 1\n", ""),
        ("cluster", "min_isr") => ("brokers = 64\nreplication_factor = 64\n", ""),
        ("cluster", "segment_bytes") => (
            "message_bytes_max = \"1KiB\"\n",
            "load.batch_bytes = 128\nmatrix.record_bytes = [32]\n",
        ),
        ("cluster", "message_bytes_max") => {
            ("segment_bytes = \"1GiB\"\n", "load.batch_bytes = 128\nmatrix.record_bytes = [32]\n")
        }
        ("load", "batch_bytes") | ("matrix", "record_bytes") => {
            ("", "cluster.message_bytes_max = \"64MiB\"\n")
        }
        ("load", "partition_groups") if value == "1000" => {
            ("producers = 1000\n", "matrix.partitions = [1000]\n")
        }
        ("load", "payload_pool") if value != "0" => {
            ("producers = 1\n", "matrix.record_bytes = [32]\n")
        }
        ("load", key) if OF_PRODUCERS.contains(&key) && value != default_of(table, key) => {
            ("producers = 1\n", "")
        }
        ("load", "backlog_bytes" | "write_bytes_max") if value.parse::<u64>().is_ok() => {
            ("mode = \"max\"\n", "")
        }
        ("offsets_topic", "min_isr") => {
            ("", "cluster.brokers = 64\ncluster.replication_factor = 64\n")
        }
        ("matrix", key) if Varied::KEYS.contains(&key) => ("", A_GROUP),
        ("group", "heartbeat_interval") => ("session_timeout = \"24h\"\n", ""),
        _ => ("", ""),
    };
    read(&format!("name = \"n\"\n{before}[{table}]\n{beside}{key} = {value}\n"))
}

#[test]
fn the_bounds_are_the_reader_s() {
    let schema = json_schema();
    let mut bounds = 0;
    for table in TABLES {
        for (key, property) in
            schema["properties"][table]["properties"].as_object().expect("a table")
        {
            let is_list = property["anyOf"][0]["type"] == "array";
            let item = if is_list { &property["items"] } else { property };
            let item = item.get("anyOf").map_or(item, |any| &any[0]);
            if item["type"] != "integer" {
                continue;
            }
            let bound = |name: &str| item[name].as_u64().expect("a bound");
            let (least, most) = (bound("minimum"), bound("maximum"));
            let judge = |value: i128| {
                let value = if is_list { format!("[{value}]") } else { value.to_string() };
                verdict(table, key, &value)
            };
            bounds += 2;
            // The real limit of `record_bytes` is that of a batch, less 128 bytes for the batch's
            // header and framing.
            let spare = if key == "record_bytes" { 128 } else { 0 };
            for good in [i128::from(least), i128::from(most) - spare] {
                judge(good).unwrap_or_else(|error| panic!("{good}: {error}"));
            }
            for bad in [i128::from(least) - 1, i128::from(most) + 1] {
                judge(bad).expect_err(&format!("{table}.{key} = {bad} was accepted"));
            }
        }
    }
    assert!(bounds >= 30, "{bounds} bounds were looked at");
}

#[test]
fn the_choices_and_defaults_are_the_reader_s() {
    let schema = json_schema();
    let default = read("name = \"n\"").expect("defaults are a good workload");
    let with_group = read(&format!("name = \"n\"\n{A_GROUP}")).expect("so is a group");
    for table in TABLES {
        for (key, property) in
            schema["properties"][table]["properties"].as_object().expect("a table")
        {
            let is_list = property["anyOf"][0]["type"] == "array";
            let item = if is_list { &property["items"] } else { property };
            let wrap = |value: &Value| {
                if is_list { format!("[{value}]") } else { value.to_string() }
            };
            for name in item["enum"].as_array().into_iter().flatten() {
                if let Err(error) = verdict(table, key, &wrap(name)) {
                    let clashes = ["commit_route", "closed"].iter().any(|w| error.contains(w));
                    assert!(clashes, "{error}");
                }
            }
            // Set the key explicitly to its default. If that conflicts with the defaults of other
            // keys, the test's helper `verdict` changes those keys.
            let spelled_out = verdict(table, key, &wrap(&item["default"]))
                .unwrap_or_else(|error| panic!("{error}"));
            let is_varied = table == "matrix" && Varied::KEYS.contains(&key.as_str());
            let has_group = table == "group" || is_varied;
            // The test's helper `verdict` sets a longer session timeout along with
            // `heartbeat_interval`, so the resulting workload differs from the default one.
            let is_beside = (table, key.as_str()) == ("group", "heartbeat_interval");
            if key == "engine" {
                // Naming the default engine rules out the fallback to epoll.
                assert_eq!(spelled_out, Workload { names_engine: true, ..default.clone() });
            } else if key == "in_flight_max" {
                assert_eq!(spelled_out, Workload { names_in_flight: true, ..default.clone() });
            } else if !CLASHING.contains(&key.as_str()) && !is_beside {
                let default = if has_group { &with_group } else { &default };
                assert_eq!(spelled_out, *default, "{table}.{key}");
            }
        }
    }
}
