//! The conformance vectors of scope `leader`, `divergence` and `follower`.
//!
//! The vectors model a page cache, so each append is made durable at once. An invalid `acks` never
//! reaches the state machine: `Acks::from_wire` rejects it.

mod expectations;
mod leader;
mod replica;

use serde_json::{Map, Value, json};

use super::*;
use crate::kafka::protocol::conformance::{
    check_scope, compat, differences, int, int32, kind, list, refuse_unknown, shared, steps,
    unknown_expectation,
};
use leader::run_leader;
use replica::{run_divergence, run_follower};

#[test]
fn leader_vectors_hold() {
    check_scope("leader", run_leader);
}

#[test]
fn divergence_vectors_hold() {
    check_scope("divergence", run_divergence);
}

#[test]
fn follower_vectors_hold() {
    check_scope("follower", run_follower);
}

/// Vector L13 describes released Kafka. Under the KIP, `isr.expand = caught-up` keeps its
/// far-behind follower out of the ISR (spec/kip966.md 1.5, KAFKA-19996).
#[test]
fn l13_under_the_kip_proposes_nothing() {
    let mut vector = shared().into_iter().find(|vector| vector["id"] == "L13").expect("L13 exists");
    vector["compat"] = "kip".into();
    vector["expect"] = json!({
        "inflight": false, "alterSent": 0, "isr": [1], "maximalIsr": [1], "hwm": 10,
    });
    assert_eq!(run_leader(&vector), Ok(()));
}

/// Returns the partition settings for a test vector. A vector marked `kip` gets KIP-966's rules for
/// joining the ISR and for produce requests under min ISR. Any other vector gets Kafka 4.2's.
fn settings_of(vector: &Value, min_isr: usize) -> Settings {
    match compat(vector) {
        Some(Compat::Kip) => Settings {
            isr_expand: IsrExpand::CaughtUp,
            produce_under_min_isr: ProduceUnderMinIsr::Fail,
            ..settings(min_isr)
        },
        Some(Compat::Kafka42) | None => settings(min_isr),
    }
}

fn epoch_cache(value: &Value) -> Vec<(i32, i64)> {
    let entry = |entry: &Value| (int32(&entry[0]).unwrap(), int(&entry[1]).unwrap());
    value.as_array().expect("epochCache is a list").iter().map(entry).collect()
}

/// Reads a leader epoch, where -1 means "not given" as on the wire.
fn given_epoch(value: &Value) -> Option<LeaderEpoch> {
    int32(value).filter(|&epoch| epoch >= 0).map(LeaderEpoch)
}

fn error_named(name: &str) -> ErrorCode {
    let mut codes = (-1..200).map(ErrorCode::from_code);
    codes.find(|error| error.name() == name).unwrap_or_else(|| panic!("unknown error {name}"))
}
