//! Loads, runs and checks the conformance vectors in `fixtures/vectors`. Each state machine's tests
//! interpret them.
//!
//! No field is skipped: an unknown one fails the vector.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde_json::{Map, Value};

use crate::kafka::types::{Compat, ErrorCode};

const SHARED: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/vectors/kip966.json"));
const OWN: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/vectors/kip966-own.json"));
const REBALANCING: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/vectors/rebalancing.json"));

const REMOTE_WAL: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/vectors/remote-wal.json"));

/// Returns the consumer group vectors.
fn rebalancing() -> Vec<Value> {
    serde_json::from_str(REBALANCING).expect("the vectors are JSON")
}

/// Returns the conformance vectors (JSON test cases) that come with the KIP-966 specification.
pub(super) fn shared() -> Vec<Value> {
    serde_json::from_str(SHARED).expect("the vectors are JSON")
}

/// Returns the conformance vectors (JSON test cases) that this project adds to those of the KIP-966
/// specification.
pub(super) fn own() -> Vec<Value> {
    serde_json::from_str(OWN).expect("the vectors are JSON")
}

/// Calls `run` on every conformance vector (JSON test case) whose `scope` field has this value.
/// Panics with all failures, or if there is no such vector.
pub(super) fn check_scope(scope: &str, run: impl Fn(&Value) -> Result<(), String>) {
    check(scope, [shared(), own(), rebalancing()].concat().iter(), run);
}

/// Runs the remote WAL vectors of `scope`, like [`check_scope`].
pub(super) fn check_remote_wal(scope: &str, run: impl Fn(&Value) -> Result<(), String>) {
    let all: Vec<Value> = serde_json::from_str(REMOTE_WAL).expect("the vectors are JSON");
    check(scope, all.iter(), run);
}

fn check<'a>(
    scope: &str,
    vectors: impl Iterator<Item = &'a Value>,
    run: impl Fn(&Value) -> Result<(), String>,
) {
    let mut failures = Vec::new();
    let mut count = 0;
    for vector in vectors.filter(|vector| vector["scope"] == scope) {
        count += 1;
        let outcome = catch_unwind(AssertUnwindSafe(|| run(vector)));
        let outcome = outcome.unwrap_or_else(|panic| Err(said(panic.as_ref())));
        failures.extend(outcome.err().map(|why| format!("{}: {why}", vector["id"])));
    }
    assert!(failures.is_empty(), "{} failed:\n{}", failures.len(), failures.join("\n"));
    assert!(count > 0, "no vector is of scope {scope}");
}

fn said(panic: &dyn Any) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic").to_owned()
}

/// Returns the rules that a test vector needs, KIP-966's or Kafka 4.2's, or `None` if it applies to
/// both.
pub(super) fn compat(vector: &Value) -> Option<Compat> {
    match vector["compat"].as_str() {
        Some("kip") => Some(Compat::Kip),
        Some("kafka-4.2") => Some(Compat::Kafka42),
        Some("both") | None => None,
        Some(other) => panic!("unknown compat {other}"),
    }
}

/// Returns the vector's events, in order.
pub(super) fn steps(vector: &Value) -> Vec<&Value> {
    match vector["event"]["steps"].as_array() {
        Some(steps) => {
            refuse_unknown(&vector["event"], &["type", "steps"]);
            steps.iter().collect()
        }
        None => vec![&vector["event"]],
    }
}

pub(super) fn kind(step: &Value) -> &str {
    step["type"].as_str().expect("a step has a type")
}

pub(super) fn refuse_unknown(object: &Value, known: &[&str]) {
    for key in object.as_object().into_iter().flat_map(Map::keys) {
        assert!(known.contains(&key.as_str()), "the test does not know the field {key}: {object}");
    }
}

/// Panics on an expectation that the test cannot check.
pub(super) fn unknown_expectation(key: &str) -> ! {
    panic!("the test does not know the expectation {key}")
}

/// Compares each expected field with its `actual` value.
pub(super) fn differences(
    expect: &Value,
    mut actual: impl FnMut(&str) -> Value,
) -> Result<(), String> {
    let mut found = Vec::new();
    for (key, want) in expect.as_object().expect("expect is an object") {
        let is = actual(key);
        if comparable(key, is.clone()) != comparable(key, want.clone()) {
            found.push(format!("{key} is {is}, expected {want}"));
        }
    }
    if found.is_empty() { Ok(()) } else { Err(found.join("; ")) }
}

/// Normalises a value for comparison: flat lists other than `replicas` are sorted, and a null
/// `error` becomes NONE.
fn comparable(key: &str, value: Value) -> Value {
    match value {
        Value::Array(mut items) if key != "replicas" && !items.iter().any(Value::is_array) => {
            items.sort_by_key(Value::to_string);
            Value::Array(items)
        }
        Value::Null if key == "error" => ErrorCode::None.name().into(),
        value => value,
    }
}

/// Reads an integer, or `None` for a JSON null.
pub(super) fn int(value: &Value) -> Option<i64> {
    assert!(value.is_null() || value.is_i64(), "not a whole number: {value}");
    value.as_i64()
}

/// Reads a 32-bit integer, or `None` for a JSON null.
pub(super) fn int32(value: &Value) -> Option<i32> {
    int(value).map(|value| i32::try_from(value).expect("fits 32 bits"))
}

/// Reads a list of integers, or `None` for a JSON null.
pub(super) fn list(value: &Value) -> Option<Vec<i32>> {
    assert!(value.is_null() || value.is_array(), "not a list: {value}");
    Some(value.as_array()?.iter().map(|item| int32(item).expect("a member")).collect())
}

/// Reads a boolean, or returns `default` for a JSON null.
pub(super) fn flag(value: &Value, default: bool) -> bool {
    assert!(value.is_null() || value.is_boolean(), "neither true nor false: {value}");
    value.as_bool().unwrap_or(default)
}
