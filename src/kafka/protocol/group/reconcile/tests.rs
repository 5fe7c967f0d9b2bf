//! The conformance vectors of scope `reconcile`, and further cases.

use serde_json::{Value, json};

use super::*;
use crate::kafka::protocol::conformance::{check_scope, int, int32, refuse_unknown};
use crate::kafka::types::PartitionId;

#[test]
fn reconcile_vectors_hold() {
    check_scope("reconcile", run);
}

fn run(vector: &Value) -> Result<(), String> {
    let known =
        ["id", "scope", "category", "title", "source", "config", "partitions", "steps", "final"];
    refuse_unknown(vector, &known);
    let config = &vector["config"];
    refuse_unknown(config, &["session_timeout", "rebalance_timeout"]);
    let millis = |value| Duration::from_millis(int(value).expect("a time").unsigned_abs());
    let patience = GroupTimeouts {
        session_timeout: millis(&config["session_timeout"]),
        rebalance_timeout: millis(&config["rebalance_timeout"]),
    };
    let mut group = group(&partitions(&vector["partitions"]).expect("partitions"));
    for (index, step) in vector["steps"].as_array().expect("steps").iter().enumerate() {
        let known = ["t_ms", "member", "member_epoch", "owned", "full", "expired_before", "answer"];
        refuse_unknown(step, &known);
        let now_ms = int(&step["t_ms"]).expect("a time");
        let expired = expire(&mut group, now_ms);
        let expected = step["expired_before"].as_array().cloned().unwrap_or_default();
        let answer = beat(&mut group, now_ms, patience, step);
        if (&expired, &answer) != (&expected, &step["answer"]) {
            return Err(format!("step {index}: {expired:?}, {answer}; expected {step}"));
        }
    }
    let last: serde_json::Map<String, Value> =
        group.members.keys().map(|id| (id.to_string(), described(&group, id))).collect();
    let last = Value::Object(last);
    if last == vector["final"] { Ok(()) } else { Err(format!("in the end {last}")) }
}

/// Removes expired members, each at its own deadline.
fn expire(group: &mut Group, now_ms: i64) -> Vec<Value> {
    let mut expired = Vec::new();
    while let Some(due) = group.deadline().filter(|due| *due <= at_ms(now_ms)) {
        let is_revoking = |member: &Member| member.state == State::Unrevoked(due);
        let why = match group.members.values().any(is_revoking) {
            true => "revocation timeout",
            false => "session timeout",
        };
        let removed = group.expire(due).expect("it is due").to_string();
        let (t_ms, group_epoch) = (due.0 / 1_000_000, group.epoch());
        expired.push(
            json!({ "t_ms": t_ms, "removed": removed, "why": why, "group_epoch": group_epoch }),
        );
    }
    expired
}

fn beat(group: &mut Group, now_ms: i64, patience: GroupTimeouts, step: &Value) -> Value {
    let heartbeat = Heartbeat {
        member: member(step["member"].as_str().expect("a member")),
        epoch: int32(&step["member_epoch"]).expect("an epoch"),
        owned: partitions(&step["owned"]),
        is_full: step["full"].as_bool().expect("full or not"),
        patience: Some(patience),
    };
    let told = group.heartbeat(at_ms(now_ms), &heartbeat);
    let error = told.as_ref().err().copied().unwrap_or(ErrorCode::None);
    let assignment = told.as_ref().ok().and_then(|told| told.assignment.as_deref());
    json!({
        "error": error.name(),
        "member_epoch": told.as_ref().ok().map(|told| told.epoch),
        "assignment": assignment.map(names),
        "state": group.state(&heartbeat.member).map(name),
        "group_epoch": group.epoch(),
    })
}

fn described(group: &Group, id: &MemberId) -> Value {
    json!({
        "assigned": names(&group.assigned(id)),
        "pending_revocation": names(&group.revoked(id)),
        "state": group.state(id).map(name),
        "epoch": group.members[id].epoch,
    })
}

fn name(state: State) -> &'static str {
    match state {
        State::Stable => "STABLE",
        State::Unrevoked(_) => "UNREVOKED_PARTITIONS",
        State::Unreleased => "UNRELEASED_PARTITIONS",
    }
}

fn names(partitions: &[GroupPartition]) -> Vec<String> {
    partitions.iter().map(|one| format!("{}{}", one.topic, one.partition)).collect()
}

/// Parses a list of names such as `T4` (partition 4 of topic T). Returns `None` for a JSON null.
fn partitions(names: &Value) -> Option<Vec<GroupPartition>> {
    let partition = |name: &Value| {
        let number = name.as_str().and_then(|name| name.strip_prefix('T')).expect("T and a number");
        partition(number.parse().expect("a number"))
    };
    names.as_array().map(|names| names.iter().map(partition).collect())
}

fn partition(number: i32) -> GroupPartition {
    GroupPartition { topic: "T".into(), partition: PartitionId(number) }
}

fn member(id: &str) -> MemberId {
    MemberId(id.into())
}

fn at_ms(ms: i64) -> MonotonicTime {
    MonotonicTime(ms.unsigned_abs() * 1_000_000)
}

const TIMEOUTS: GroupTimeouts = GroupTimeouts {
    session_timeout: Duration::from_secs(1),
    rebalance_timeout: Duration::from_secs(3),
};

/// Returns an empty group.
fn group(partitions: &[GroupPartition]) -> Group {
    let mut group = Group::default();
    group.set_partitions(partitions);
    group
}

/// Returns a heartbeat of member A.
fn a(epoch: i32, owned: Option<&[i32]>) -> Heartbeat {
    let owned = owned.map(|owned| owned.iter().copied().map(partition).collect());
    Heartbeat {
        member: member("A"),
        epoch,
        owned,
        is_full: epoch == JOINS,
        patience: Some(TIMEOUTS),
    }
}

#[test]
fn stale_epoch_is_fenced_unless_a_response_was_lost() {
    let mut group = group(&[1, 2].map(partition));
    let mut beat = |beat: Heartbeat| group.heartbeat(at_ms(0), &beat).map(|told| told.epoch);
    assert_eq!(beat(a(0, Some(&[]))), Ok(1));
    assert_eq!(beat(a(2, Some(&[]))), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(beat(Heartbeat { member: member("B"), ..a(0, Some(&[])) }), Ok(2));
    assert_eq!(beat(a(1, None)), Ok(1), "it is to give 2 up");
    assert_eq!(beat(a(1, Some(&[1]))), Ok(2));
    assert_eq!(beat(a(1, None)), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(beat(a(1, Some(&[1, 2]))), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(beat(a(1, Some(&[1]))), Ok(2), "the answer was lost");
    assert_eq!(beat(a(0, Some(&[]))), Ok(2), "it was fenced, and joins anew");
}

#[test]
fn deleted_partitions_are_revoked_and_new_ones_assigned() {
    let mut group = group(&[1, 2].map(partition));
    let beat = |group: &mut Group, beat| {
        let told = group.heartbeat(at_ms(0), &beat).expect("it is a member");
        (told.epoch, told.assignment.map(|all| names(&all).join(" ")))
    };
    assert_eq!(beat(&mut group, a(0, Some(&[]))), (1, Some("T1 T2".to_owned())));
    group.set_partitions(&[2, 3].map(partition));
    assert_eq!(beat(&mut group, a(1, None)), (1, Some("T2".to_owned())));
    assert_eq!(group.revoked(&member("A")), [partition(1)]);
    assert_eq!(beat(&mut group, a(1, Some(&[2]))), (2, Some("T2 T3".to_owned())));
    assert_eq!(group.places.len(), 2, "nobody speaks of the first any more");
}

/// A restored group gives its members the same responses.
#[test]
fn restored_group_behaves_like_the_original() {
    let mut group = group(&[1, 2, 3, 4].map(partition));
    let b = |epoch| Heartbeat { member: member("B"), ..a(epoch, None) };
    let told = |group: &mut Group, beat| {
        let told = group.heartbeat(at_ms(0), &beat).expect("it is a member");
        (told.epoch, told.assignment.map(|all| names(&all).join(" ")))
    };
    told(&mut group, a(0, Some(&[])));
    told(&mut group, b(0));
    assert_eq!(told(&mut group, a(1, None)), (1, Some("T1 T2".to_owned())));
    let stored = group.to_stored();
    let mut group = Group::loaded(at_ms(9_000), stored.clone());
    assert_eq!(group.to_stored(), stored);
    assert_eq!(group.deadline(), Some(at_ms(10_000)), "sessions begin anew");
    assert_eq!(told(&mut group, b(2)), (2, None), "A has not given up");
    assert_eq!(told(&mut group, a(1, Some(&[1, 2]))), (2, None));
    assert_eq!(told(&mut group, b(2)), (2, Some("T3 T4".to_owned())));
}
