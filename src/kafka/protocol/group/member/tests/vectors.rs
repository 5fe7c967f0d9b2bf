//! The vectors of scope `member`: lease expiry after a series of requests, and applying
//! assignments.

use serde_json::{Value, json};

use super::super::apply::{Then, compare};
use super::super::lease::SentHeartbeat;
use super::*;
use crate::kafka::protocol::conformance::{check_scope, flag, int, refuse_unknown};
use crate::kafka::protocol::group::subscription::Assignment;
use crate::kafka::types::PartitionId;

#[test]
fn leases_and_assignments_follow_the_vectors() {
    check_scope("member", run);
}

fn run(vector: &Value) -> Result<(), String> {
    let known = ["id", "scope", "category", "title", "source", "rule", "given", "expect"];
    refuse_unknown(vector, &known);
    let actual = match vector["rule"].as_str().expect("a rule") {
        "lease" => json!({ "stop_at_ms": stop_at_ms(&vector["given"]) }),
        "apply" => applied(&vector["given"]),
        other => panic!("unknown rule {other}"),
    };
    if actual == vector["expect"] {
        return Ok(());
    }
    Err(format!("{actual} is not {}", vector["expect"]))
}

/// An event that affects the lease.
enum Event<'a> {
    Sent,
    Answered(&'a str, bool),
}

/// Replays the test vector's requests and responses in time order, and returns when the member must
/// stop processing records, in milliseconds. As in a real member, a response that arrives after
/// that time does not extend it.
fn stop_at_ms(given: &Value) -> Option<u64> {
    refuse_unknown(given, &["session_timeout_ms", "rebalance_timeout_ms", "exchanges", "now_ms"]);
    let milliseconds = |value: &Value| int(value).map(|value| value as u64);
    let timeout =
        |name: &str| Duration::from_millis(milliseconds(&given[name]).expect("a timeout"));
    let mut lease = Lease::new(timeout("session_timeout_ms"), timeout("rebalance_timeout_ms"));
    let exchanges = given["exchanges"].as_array().expect("exchanges");
    let mut events = Vec::new();
    for exchange in exchanges {
        refuse_unknown(exchange, &["sent", "answered", "api", "error", "joined"]);
        events.push((milliseconds(&exchange["sent"]).expect("sent"), exchange, Event::Sent));
        if let Some(on_response) = milliseconds(&exchange["answered"]) {
            let error = exchange["error"].as_str().expect("an error");
            let answer = Event::Answered(error, flag(&exchange["joined"], false));
            events.push((on_response, exchange, answer));
        }
    }
    events.sort_by_key(|&(at, ..)| at);
    let mut heartbeats: Vec<SentHeartbeat> = Vec::new();
    let mut owns = false;
    for (now, exchange, event) in events {
        if let Some(until) = lease.until().filter(|&until| owns && until <= at_ms(now)) {
            return Some(until.0 / 1_000_000);
        }
        let sent = at_ms(milliseconds(&exchange["sent"]).expect("sent"));
        match (exchange["api"].as_str().expect("an api"), event) {
            ("JoinGroup", Event::Sent) => lease.send_join(),
            ("JoinGroup", Event::Answered("NONE", _)) => lease.on_join_response(sent),
            ("SyncGroup", Event::Sent) => lease.send_sync(),
            ("SyncGroup", Event::Answered("NONE", _)) => owns = true,
            ("Heartbeat", Event::Sent) => heartbeats.push(lease.send_heartbeat(sent)),
            ("Heartbeat", Event::Answered("UNKNOWN_MEMBER_ID", _)) => lease.lose(),
            ("Heartbeat", Event::Answered(error, joined)) => {
                let heartbeat = heartbeats.iter().find(|heartbeat| heartbeat.at == sent);
                lease.on_heartbeat_response(*heartbeat.expect("it was sent"), code(error), joined);
            }
            ("OffsetCommit", Event::Sent) => {}
            ("OffsetCommit", Event::Answered(error, _)) => {
                lease.on_commit_response(sent, code(error))
            }
            (api, _) => panic!("unknown exchange of {api}: {exchange}"),
        }
        if owns && !lease.holds(at_ms(now)) {
            return Some(now);
        }
    }
    let until = lease.until().expect("it has joined").0 / 1_000_000;
    (until <= milliseconds(&given["now_ms"]).expect("now_ms")).then_some(until)
}

fn code(name: &str) -> ErrorCode {
    let known = [ErrorCode::None, ErrorCode::RebalanceInProgress];
    known.into_iter().find(|code| code.name() == name).expect("an error that the test knows")
}

fn applied(given: &Value) -> Value {
    refuse_unknown(given, &["owned", "timer_running", "answer"]);
    refuse_unknown(&given["answer"], &["assigned", "revoked", "timeout_ms"]);
    let timeout_ms = int(&given["answer"]["timeout_ms"]).expect("timeout_ms") as u64;
    let assignment = Assignment {
        assigned: partitions(&given["answer"]["assigned"]),
        revoked: (!given["answer"]["revoked"].is_null())
            .then(|| partitions(&given["answer"]["revoked"])),
        scheduled_rebalance: Duration::from_millis(timeout_ms),
    };
    let owned = partitions(&given["owned"]);
    let change = compare(owned.iter(), &assignment);
    let kept = owned.iter().filter(|partition| !change.stop.contains(partition));
    json!({
        "stop": names(change.stop.iter()),
        "start": names(change.start.iter()),
        "keep": names(kept),
        // Every new assignment cancels the rebalance that the previous assignment had scheduled.
        "cancel_timer": given["timer_running"],
        "violations": names(change.violations.iter()),
        "then": match change.then {
            Then::Nothing => "nothing".to_owned(),
            Then::JoinWhenReleased => "join when all are committed".to_owned(),
            Then::PollForNextRound => "poll for the next round".to_owned(),
            Then::JoinAfter(delay) => format!("join in {} ms", delay.as_millis()),
        },
    })
}

fn partitions(names: &Value) -> Vec<GroupPartition> {
    let partition = |name: &Value| {
        let number = name.as_str().and_then(|name| name.strip_prefix('T')).expect("of topic T");
        GroupPartition {
            topic: "T".into(),
            partition: PartitionId(number.parse().expect("a number")),
        }
    };
    names.as_array().expect("a list of partitions").iter().map(partition).collect()
}

fn names<'a>(partitions: impl Iterator<Item = &'a GroupPartition>) -> Vec<String> {
    partitions.map(|partition| format!("{}{}", partition.topic, partition.partition)).collect()
}
