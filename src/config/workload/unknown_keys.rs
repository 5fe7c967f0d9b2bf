//! Explains an unknown workload key. The message names ackmark's key for one of Kafka's settings,
//! the table that a misplaced key belongs in, or the key that is closest to a misspelt one.
//!
//! The known keys are taken from the JSON Schema. Its tests check that they are the keys that the
//! parser accepts.

use std::collections::BTreeMap;

use serde_json::Value;
use toml::de::{DeTable, DeValue};

use super::json_schema;
use crate::config::spelling;

/// The table name that stands for the top level of a file.
const TOP_LEVEL: &str = "";

/// The most edits by which a suggested key may differ from the written one.
const EDITS_MAX: usize = 2;

/// The most keys that a message lists. For a larger table, it says where the keys are listed.
const LISTED_KEYS_MAX: usize = 8;

/// The names of Kafka's broker, topic and client settings, each with the equivalent workload key.
const KAFKA_NAMES: &[(&str, &str)] = &[
    ("auto.commit.interval.ms", "group.commit_interval"),
    ("batch.num.messages", "load.batch_records_max"),
    ("batch.size", "load.batch_bytes"),
    ("broker.heartbeat.interval.ms", "cluster.heartbeat_interval"),
    ("broker.rack", "cluster.zones"),
    ("broker.session.timeout.ms", "cluster.session_timeout"),
    ("buffer.memory", "load.buffer_bytes"),
    ("client.id", "load.client_id"),
    ("compression.type", "load.compression"),
    ("controller.quorum.election.timeout.ms", "cluster.controller_election_timeout"),
    ("default.replication.factor", "cluster.replication_factor"),
    ("eligible.leader.replicas.version", "election.elr_level"),
    ("enable.idempotence", "load.idempotent"),
    ("flush.messages", "flush.messages"),
    ("flush.ms", "flush.interval"),
    ("heartbeat.interval.ms", "group.heartbeat_interval"),
    ("linger.ms", "load.linger"),
    ("local.retention.ms", "cluster.local_retention"),
    ("log.flush.interval.messages", "flush.messages"),
    ("log.flush.interval.ms", "flush.interval"),
    ("log.retention.bytes", "cluster.retention_bytes"),
    ("log.segment.bytes", "cluster.segment_bytes"),
    ("max.in.flight.requests.per.connection", "load.in_flight_max"),
    ("max.message.bytes", "cluster.message_bytes_max"),
    ("max.request.size", "load.request_bytes_max"),
    ("message.max.bytes", "cluster.message_bytes_max"),
    ("min.insync.replicas", "cluster.min_isr"),
    ("num.partitions", "matrix.partitions"),
    ("offsets.topic.num.partitions", "offsets_topic.partitions"),
    ("partition.assignment.strategy", "group.policy"),
    ("partitioner.class", "load.partitioner"),
    ("replica.fetch.backoff.ms", "cluster.replica_fetch_backoff"),
    ("replica.fetch.max.bytes", "cluster.replica_fetch_bytes_max"),
    ("replica.fetch.wait.max.ms", "cluster.replica_fetch_wait_max"),
    ("replica.lag.time.max.ms", "cluster.replica_lag_time_max"),
    ("replication.factor", "cluster.replication_factor"),
    ("request.timeout.ms", "load.request_timeout"),
    ("retention.bytes", "cluster.retention_bytes"),
    ("retries", "load.retry"),
    ("segment.bytes", "cluster.segment_bytes"),
    ("send.buffer.bytes", "load.send_buffer_bytes"),
    ("session.timeout.ms", "group.session_timeout"),
    ("sticky.partitioning.linger.ms", "load.sticky_ms"),
    ("unclean.leader.election.enable", "cluster.unclean_recovery"),
    ("unclean.recovery.strategy", "cluster.unclean_recovery"),
];

/// The keys of `[cluster]` that earlier releases had, each with what to do now.
const REMOVED: [(&str, &str); 2] = [
    ("journal_bytes", "delete it, because a journal now grows with its data"),
    ("journal_directory", "delete it, because a journal is now always in the data directory"),
];

/// Returns the byte position of the first unknown key in the workload `text`, and a message that
/// names and explains it. Returns `None` if all keys are known, or the text is not TOML.
pub(super) fn find(text: &str) -> Option<(usize, String)> {
    let document = DeTable::parse(text).ok()?;
    let known = KnownKeys::new();
    let mut unknown: Vec<(usize, String, String)> = Vec::new();
    for (table, entries) in tables_in(document.get_ref()) {
        if !known.is_table(&table) {
            continue;
        }
        for (key, value) in entries.iter() {
            let name: &str = key.get_ref();
            let dotted = dotted_key(name, value.get_ref());
            // Report a Kafka setting such as `linger.ms` too. TOML reads it as a table under
            // `linger`, which is a known key.
            let is_kafka_name =
                table != TOP_LEVEL && dotted != name && kafka_equivalent(&dotted).is_some();
            if is_kafka_name || !known.has(&table, name) {
                unknown.push((key.span().start, table.clone(), dotted));
            }
        }
    }
    let (position, table, key) = unknown.into_iter().min()?;
    Some((position, format!("{}: {}", path(&table, &key), known.problem(&table, &key))))
}

/// Returns the message for `key`, which the table `table` does not have. An empty `table` means
/// that the key was given without one.
pub(crate) fn problem(table: &str, key: &str) -> String {
    KnownKeys::new().problem(table, key)
}

/// The keys of each table by the table's name, including those of [`TOP_LEVEL`].
struct KnownKeys(BTreeMap<String, Vec<String>>);

impl KnownKeys {
    fn new() -> KnownKeys {
        let schema = json_schema();
        let mut tables = BTreeMap::new();
        tables.insert(TOP_LEVEL.to_owned(), property_names(&schema));
        for name in property_names(&schema) {
            let entry = &schema["properties"][name.as_str()];
            let keys = property_names(entry.get("items").unwrap_or(entry));
            if !keys.is_empty() {
                tables.insert(name, keys);
            }
        }
        KnownKeys(tables)
    }

    fn is_table(&self, table: &str) -> bool {
        self.0.contains_key(table)
    }

    fn has(&self, table: &str, key: &str) -> bool {
        self.0.get(table).is_some_and(|keys| keys.iter().any(|known| known == key))
    }

    fn problem(&self, table: &str, key: &str) -> String {
        let bare = key.strip_prefix("cluster.").unwrap_or(key);
        if let Some((_, advice)) = REMOVED.iter().find(|(removed, _)| *removed == bare) {
            return format!("this key was removed; {advice}");
        }
        let advice = self.suggestion(table, key).unwrap_or_else(|| match self.0.get(table) {
            Some(keys) if table != TOP_LEVEL && keys.len() <= LISTED_KEYS_MAX => {
                format!("allowed here: {}", keys.join(", "))
            }
            _ => "`ackmark schema workload` lists the keys".to_owned(),
        });
        format!("no such key; {advice}")
    }

    fn suggestion(&self, table: &str, key: &str) -> Option<String> {
        let written = normalised(key);
        // Look for a suggestion first in the table where the key was written: `session_timeout_ms`
        // in `[cluster]` means `cluster.session_timeout`, not `group.session_timeout`.
        let without_unit = written.strip_suffix("_ms").unwrap_or(written.as_str());
        for candidate in [written.as_str(), without_unit] {
            if self.has(table, candidate) {
                return Some(format!("did you mean {}?", path(table, candidate)));
            }
        }
        let kafka = kafka_equivalent(key).or_else(|| kafka_equivalent(&path(table, key)));
        if let Some((kafka_name, own_key)) = kafka {
            return Some(format!("use {own_key} for Kafka's {kafka_name}"));
        }
        if written == "replicas" {
            return Some("did you mean cluster.replication_factor?".to_owned());
        }
        if written == "name" {
            return Some("it belongs at the top of the file, before any table".to_owned());
        }
        let mut headers: Vec<String> = Vec::new();
        for other in self.0.keys() {
            if other != TOP_LEVEL && self.has(other, key) {
                headers.push(header(other));
            }
        }
        if !headers.is_empty() {
            return Some(format!("it belongs in {}", headers.join(" or ")));
        }
        self.nearest(table, &written).map(|nearest| format!("did you mean {nearest}?"))
    }

    /// Returns the path of the key that is closest to the normalised key `written`, if one is close
    /// enough. Among equally close keys, one in `own_table` is preferred.
    fn nearest(&self, own_table: &str, written: &str) -> Option<String> {
        let mut candidates: Vec<(bool, String, String)> = Vec::new();
        for (table, keys) in &self.0 {
            for key in keys {
                // The written key may include its table, as in `clusters.brokers`.
                let full = path(table, key);
                for known in [key.clone(), normalised(&full)] {
                    candidates.push((table != own_table, full.clone(), known));
                }
            }
        }
        candidates.sort_unstable();
        let candidates = candidates.into_iter().map(|(_, full, known)| (known, full));
        spelling::nearest(written, candidates, EDITS_MAX)
    }
}

/// Returns the top level of `document` and each table directly below it, with its name. An array of
/// tables yields each of its entries.
fn tables_in<'a, 'text>(document: &'a DeTable<'text>) -> Vec<(String, &'a DeTable<'text>)> {
    let mut tables = vec![(TOP_LEVEL.to_owned(), document)];
    for (key, value) in document.iter() {
        let name: &str = key.get_ref();
        match value.get_ref() {
            DeValue::Table(table) => tables.push((name.to_owned(), table)),
            DeValue::Array(items) => {
                for item in items.iter() {
                    if let DeValue::Table(table) = item.get_ref() {
                        tables.push((name.to_owned(), table));
                    }
                }
            }
            _ => {}
        }
    }
    tables
}

/// Returns the key `name` as it was written. TOML splits a dotted key such as
/// `min.insync.replicas` into nested tables, so this follows the first entry of each.
fn dotted_key(name: &str, value: &DeValue<'_>) -> String {
    let DeValue::Table(table) = value else { return name.to_owned() };
    match table.iter().min_by_key(|(key, _)| key.span().start) {
        Some((key, inner)) => {
            let inner_name: &str = key.get_ref();
            format!("{name}.{}", dotted_key(inner_name, inner.get_ref()))
        }
        None => name.to_owned(),
    }
}

/// Returns the row of [`KAFKA_NAMES`] for `key`, which may have `_` or `-` in place of dots.
fn kafka_equivalent(key: &str) -> Option<(&'static str, &'static str)> {
    let written = normalised(key);
    KAFKA_NAMES.iter().copied().find(|(kafka_name, _)| normalised(kafka_name) == written)
}

/// Returns `key` in lower case, with `_` in place of dots and hyphens.
fn normalised(key: &str) -> String {
    key.to_ascii_lowercase().replace(['.', '-'], "_")
}

fn path(table: &str, key: &str) -> String {
    if table == TOP_LEVEL { key.to_owned() } else { format!("{table}.{key}") }
}

/// Returns the line that begins `table` in a file.
fn header(table: &str) -> String {
    match table {
        "fault" | "group_event" | "part" => format!("[[{table}]]"),
        _ => format!("[{table}]"),
    }
}

fn property_names(schema: &Value) -> Vec<String> {
    match schema.get("properties").and_then(Value::as_object) {
        Some(properties) => properties.keys().cloned().collect(),
        None => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::workload::Workload;

    /// Returns the error for a workload whose lines from the second on are `lines`.
    fn error(lines: &str) -> String {
        let text = format!("name = 'w'\n{lines}");
        Workload::from_text(Path::new("w"), &text).expect_err(lines).to_string()
    }

    #[test]
    fn a_misspelt_key_gets_the_nearest_one() {
        for (lines, key, nearest) in [
            ("[cluster]\nbrokres = 3", "w:3:1: cluster.brokres", "cluster.brokers"),
            ("[cluster]\nMin-ISR = 2", "w:3:1: cluster.Min-ISR", "cluster.min_isr"),
            ("[cluster]\nrepeat = 2", "w:3:1: cluster.repeat", "load.repeats"),
            ("[matrix]\nshard = 2", "w:3:1: matrix.shard", "matrix.shards"),
            ("[clusters]\nbrokers = 3", "w:2:2: clusters.brokers", "cluster.brokers"),
            ("[[fault]]\ntraget = 'leader'", "w:3:1: fault.traget", "fault.target"),
            ("[[faults]]\nkind = 'kill'", "w:2:3: faults", "fault"),
        ] {
            assert_eq!(error(lines), format!("{key}: no such key; did you mean {nearest}?"));
        }
    }

    #[test]
    fn a_removed_key_gets_the_same_advice_in_a_file_and_in_a_flag() {
        for (key, advice) in REMOVED {
            let expected = format!("this key was removed; {advice}");
            let in_file = error(&format!("[cluster]\n{key} = 'a'"));
            assert_eq!(in_file, format!("w:3:1: cluster.{key}: {expected}"));
            assert_eq!(problem("", key), expected);
            assert_eq!(problem("cluster", &format!("cluster.{key}")), expected);
        }
    }

    #[test]
    fn a_misplaced_key_gets_its_table() {
        for (lines, place) in [
            ("[load]\nbrokers = 3", "in [cluster]"),
            ("acks = 1", "in [matrix]"),
            ("[load]\nshards = 2", "in [cluster] or [matrix]"),
            ("[load]\nevery = '1s'", "in [[fault]] or [[group_event]]"),
            ("[load]\nname = 'x'", "at the top of the file, before any table"),
        ] {
            let message = error(lines);
            assert!(message.ends_with(&format!("no such key; it belongs {place}")), "{message}");
        }
    }

    #[test]
    fn a_name_of_kafkas_gets_the_workload_key_however_toml_reads_it() {
        let min_isr = "use cluster.min_isr for Kafka's min.insync.replicas";
        for (lines, key, advice) in [
            ("min.insync.replicas = 2", "min.insync.replicas", min_isr),
            ("[cluster]\nmin.insync.replicas = 2", "cluster.min.insync.replicas", min_isr),
            ("[cluster]\n'min.insync.replicas' = 2", "cluster.min.insync.replicas", min_isr),
            ("[matrix]\nmin_insync_replicas = 2", "matrix.min_insync_replicas", min_isr),
            (
                "[cluster]\nreplicas = 3",
                "cluster.replicas",
                "did you mean cluster.replication_factor?",
            ),
            ("flush.ms = 100", "flush.ms", "use flush.interval for Kafka's flush.ms"),
            ("[load]\nlinger.ms = 5", "load.linger.ms", "did you mean load.linger?"),
            (
                "[cluster]\nsession_timeout_ms = 9000",
                "cluster.session_timeout_ms",
                "did you mean cluster.session_timeout?",
            ),
        ] {
            let message = error(lines);
            assert!(message.ends_with(&format!(": {key}: no such key; {advice}")), "{message}");
        }
    }

    #[test]
    fn every_name_of_kafkas_leads_to_a_key_that_exists() {
        let known = KnownKeys::new();
        for (kafka_name, own_key) in KAFKA_NAMES {
            let (table, key) = own_key.split_once('.').expect("a table and a key");
            assert!(known.has(table, key), "{kafka_name}: {own_key}");
        }
    }

    #[test]
    fn an_unrelated_word_gets_no_suggestion_but_learns_where_the_keys_are() {
        let advice = "no such key; `ackmark schema workload` lists the keys";
        assert_eq!(error("[cluster]\nbanana = 1"), format!("w:3:1: cluster.banana: {advice}"));
        assert_eq!(error("[load]\nxy = 1"), format!("w:3:1: load.xy: {advice}"));
        assert_eq!(error("banana = 1"), format!("w:2:1: banana: {advice}"));

        let message = error("[flush]\nbanana = 1");
        let (_, listed) = message.split_once("no such key; allowed here: ").expect("a short list");
        let mut listed: Vec<&str> = listed.split(", ").collect();
        listed.sort_unstable();
        assert_eq!(listed, ["interval", "messages"]);
    }

    #[test]
    fn a_known_key_with_a_value_of_the_wrong_shape_keeps_its_own_error() {
        let message = error("flush.messages = 5\n[cluster]\nbrokers = { a = 1 }");
        assert!(message.contains("must be a single value, not a table"), "{message}");
    }
}
