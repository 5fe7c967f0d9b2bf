//! The conformance vectors of scope `coordinator`, run against a [`Coordinator`] with one group.
//!
//! A step without a member is a standalone consumer. The vectors use one-second sessions, so the
//! minimum session timeout is set to 100 ms.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Map, Value, json};

use super::super::group::State;
use crate::kafka::protocol::conformance::{check_scope, int, int32, refuse_unknown};
use crate::kafka::protocol::group::coordinator::*;
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset, PartitionId};

const GROUP: &str = "group";

#[test]
fn coordinator_vectors_hold() {
    check_scope("coordinator", run);
}

struct World {
    coordinator: Coordinator,
    /// The sender of each request.
    askers: BTreeMap<RequestId, String>,
    out: Vec<Value>,
    /// The group's description just before it was unloaded.
    unloaded: Option<Value>,
}

fn run(vector: &Value) -> Result<(), String> {
    refuse_unknown(
        vector,
        &["id", "scope", "category", "title", "source", "config", "steps", "final"],
    );
    let config = &vector["config"];
    refuse_unknown(config, &["initial_rebalance_delay", "max_size"]);
    let settings = Settings {
        initial_rebalance_delay: millis(&config["initial_rebalance_delay"], 0),
        session_timeout_min: Duration::from_millis(100),
        session_timeout_max: Duration::from_secs(1_800),
        size_max: int(&config["max_size"]).unwrap_or(1_000) as usize,
    };
    let mut world = World {
        coordinator: Coordinator::new(settings),
        askers: BTreeMap::new(),
        out: Vec::new(),
        unloaded: None,
    };
    let steps = vector["steps"].as_array().expect("steps are a list");
    if steps[0]["op"] != "load_begin" {
        world.step(0, Input::BeginLoad);
        world.step(0, Input::EndLoad);
    }
    for (index, step) in steps.iter().enumerate() {
        let out = world.take(step);
        if out != step["out"] {
            return Err(format!("step {index}, {}: {out}, expected {}", step["op"], step["out"]));
        }
    }
    let last = world.describe();
    let last = world.unloaded.unwrap_or(last);
    if last == vector["final"] {
        Ok(())
    } else {
        Err(format!("in the end {last}, expected {}", vector["final"]))
    }
}

impl World {
    /// Fires the due timers, runs one step, and returns the outputs.
    fn take(&mut self, step: &Value) -> Value {
        let now = int(&step["t_ms"]).expect("a step has a time").unsigned_abs();
        while let Some(due) = self.coordinator.deadline().filter(|due| due.0 <= now * 1_000_000) {
            self.step(due.0 / 1_000_000, Input::Tick);
        }
        let known: &[&str] = match step["op"].as_str().expect("a step has an op") {
            "tick" => &[],
            "join" => &[
                "id",
                "instance",
                "new_id",
                "protocols",
                "rebalance",
                "session",
                "type",
                "version",
            ],
            "sync" => &["assignments", "generation", "id", "instance"],
            "heartbeat" => &["generation", "id", "instance"],
            "leave" => &["ids"],
            "commit" => &["generation", "id", "instance", "offsets"],
            "fetch" | "unload" | "load_begin" => &[],
            "appended" => &["error", "n"],
            "load_end" => &["stored"],
            other => panic!("the test does not know the step {other}"),
        };
        refuse_unknown(step, &[known, &["t_ms", "op", "out"]].concat());
        match step["op"].as_str().expect("it was looked at") {
            "tick" => {}
            "appended" => {
                let append = AppendId(int(&step["n"]).expect("a number").unsigned_abs());
                let error = step["error"].as_str().map(error_named);
                self.step(now, Input::Appended(append, error.map_or(Ok(()), Err)));
            }
            "load_begin" => self.step(now, Input::BeginLoad),
            "load_end" => {
                for record in stored(&step["stored"]) {
                    self.step(now, Input::Replay(record));
                }
                self.step(now, Input::EndLoad);
            }
            "unload" => {
                let generation = self.describe();
                self.step(now, Input::Unload);
                let (generation, leader) = (&generation["generation"], &generation["leader"]);
                self.unloaded = Some(json!({
                    "state": "Dead", "generation": generation, "leader": leader,
                    "members": [], "pending": [],
                }));
            }
            _ => self.ask(now, step),
        }
        Value::Array(std::mem::take(&mut self.out))
    }

    fn ask(&mut self, now: u64, step: &Value) {
        let identity = MemberIdentity {
            member: id(&step["id"]),
            instance: step["instance"].as_str().map(Into::into),
        };
        let generation = Generation(int32(&step["generation"]).unwrap_or(-1));
        let mut asker = identity.member.to_string();
        let request = match step["op"].as_str().expect("it was looked at") {
            "join" => {
                let new_id = id(&step["new_id"]);
                if asker.is_empty() {
                    asker = new_id.to_string();
                }
                let version = int(&step["version"]).unwrap_or(9);
                Request::Join(Join {
                    identity,
                    new_id,
                    client: ClientIdentity::default(),
                    session_timeout: millis(&step["session"], 1_000),
                    rebalance_timeout: millis(&step["rebalance"], 3_000),
                    protocol_type: step["type"].as_str().unwrap_or("consumer").to_owned(),
                    protocols: protocols(&step["protocols"]),
                    returns_with_id: version >= 4,
                    may_skip_assignment: version >= 9,
                })
            }
            "sync" => {
                let assignments = step["assignments"].as_object().into_iter().flatten();
                let assignments =
                    assignments.map(|(id, bytes)| (MemberId(id.as_str().into()), bytes_of(bytes)));
                Request::Sync(Sync {
                    identity,
                    generation,
                    protocol_type: None,
                    protocol: None,
                    assignments: assignments.collect(),
                })
            }
            "heartbeat" => Request::Heartbeat { identity, generation },
            "leave" => {
                let ids = step["ids"].as_array().expect("ids are a list").iter();
                let leaving = ids.map(|leaving| MemberIdentity {
                    member: id(&leaving[0]),
                    instance: leaving[1].as_str().map(Into::into),
                });
                let leaving: Vec<MemberIdentity> = leaving.collect();
                let names: Vec<&str> = leaving.iter().map(|identity| &*identity.member.0).collect();
                asker = names.join(",");
                Request::Leave(leaving)
            }
            "commit" => Request::Commit(CommitOffsets {
                identity,
                generation,
                offsets: offsets(&step["offsets"]),
            }),
            _ => Request::Fetch(None),
        };
        let id = RequestId(self.askers.len() as u64);
        self.askers.insert(id, asker);
        self.step(now, Input::Ask(id, GROUP.to_owned(), request));
    }

    fn step(&mut self, now_ms: u64, input: Input) {
        let mut outputs = Vec::new();
        self.coordinator.step(MonotonicTime(now_ms * 1_000_000), input, &mut outputs);
        for output in outputs {
            let mut told = match output {
                Output::Answer(request, answer) => {
                    let to = self.askers[&request].clone();
                    assert!(answer_is_first(&mut self.askers, request), "{to} is answered twice");
                    let mut told = told_answer(answer);
                    told["to"] = to.into();
                    told
                }
                Output::Append(AppendId(n), records) => told_append(n, &records),
            };
            told["t_ms"] = now_ms.into();
            self.out.push(told);
        }
    }

    /// Returns the group in the format of the vector's `final`.
    fn describe(&self) -> Value {
        let Some((_, group)) = self.coordinator.groups().next() else {
            return json!({
                "state": "Empty", "generation": 0, "leader": null, "members": [], "pending": [],
            });
        };
        let members = group.members.in_join_order().into_iter();
        let members: Vec<&str> = members.map(|member| &*member.identity.member.0).collect();
        let leader = group.leader.as_ref().map(|id| &*id.0).filter(|_| group.state != State::Empty);
        json!({
            "state": group.state(),
            "generation": group.generation.0,
            "leader": leader,
            "members": members,
            "pending": group.pending.keys().map(|id| &*id.0).collect::<Vec<_>>(),
        })
    }
}

/// Marks a request as completed, so that a second response is detected.
fn answer_is_first(askers: &mut BTreeMap<RequestId, String>, request: RequestId) -> bool {
    let asker = askers.get_mut(&request).expect("it was asked");
    let is_first = !asker.starts_with('\0');
    asker.insert(0, '\0');
    is_first
}

fn told_answer(answer: Answer) -> Value {
    match answer {
        Answer::Join(Ok(joined)) => {
            let member = |member: JoinedMember| {
                json!([&*member.identity.member.0, of(&member.subscription)])
            };
            json!({
                "api": "JoinGroup",
                "error": "NONE",
                "generation": joined.generation.0,
                "protocol": joined.protocol,
                "leader": &*joined.leader.0,
                "members": joined.members.into_iter().map(member).collect::<Vec<_>>(),
                "skip_assignment": joined.skip_assignment,
            })
        }
        Answer::Join(Err((error, None))) => json!({ "api": "JoinGroup", "error": error.name() }),
        Answer::Join(Err((error, Some(id)))) => {
            json!({ "api": "JoinGroup", "error": error.name(), "member_id": &*id.0 })
        }
        Answer::Sync(Ok(synced)) => {
            json!({ "api": "SyncGroup", "error": "NONE", "assignment": of(&synced.assignment) })
        }
        Answer::Sync(Err(error)) => json!({ "api": "SyncGroup", "error": error.name() }),
        Answer::Heartbeat { error, .. } => json!({ "api": "Heartbeat", "error": error.name() }),
        Answer::Leave(left) => {
            let left = left.expect("the coordinator serves").into_iter();
            let left = left.map(|(identity, error)| json!([&*identity.member.0, error.name()]));
            json!({ "api": "LeaveGroup", "error": "NONE", "members": left.collect::<Vec<_>>() })
        }
        Answer::Commit(errors) => {
            let error = errors.first().map_or(ErrorCode::None, |(_, error)| *error);
            json!({ "api": "OffsetCommit", "error": error.name() })
        }
        Answer::Fetch(Ok(found)) => {
            let found = found.into_iter().filter_map(|(name, offset)| Some((name, offset?.offset)));
            json!({ "api": "OffsetFetch", "error": "NONE", "offsets": told_offsets(found) })
        }
        Answer::Fetch(Err(error)) => {
            json!({ "api": "OffsetFetch", "error": error.name(), "offsets": {} })
        }
        other => panic!("no vector asks for {other:?}"),
    }
}

fn told_append(n: u64, records: &[Record]) -> Value {
    if let [Record { change: Change::Members(Some(group)), .. }] = records {
        let members: Vec<&str> =
            group.members.iter().map(|member| &*member.identity.member.0).collect();
        let generation = group.generation.0;
        return json!({ "append": n, "what": "group", "generation": generation, "members": members });
    }
    let offsets = records.iter().map(|record| match &record.change {
        Change::Offset(name, Some(stored)) => (name.clone(), stored.committed.offset),
        other => panic!("no vector appends {other:?}"),
    });
    json!({ "append": n, "what": "offsets", "offsets": told_offsets(offsets) })
}

/// Formats offsets as the vectors do, where the key `T4` means partition 4 of topic T.
fn told_offsets(offsets: impl Iterator<Item = (GroupPartition, Offset)>) -> Value {
    let told = offsets
        .map(|(name, offset)| (format!("{}{}", name.topic, name.partition), Value::from(offset.0)));
    Value::Object(told.collect::<Map<_, _>>())
}

fn offsets(value: &Value) -> Vec<(GroupPartition, CommittedOffset)> {
    let offsets = value.as_object().expect("offsets are an object").iter();
    let committed = offsets.map(|(name, offset)| {
        let (topic, partition) = name.split_at(1);
        let partition = PartitionId(partition.parse().expect("a partition"));
        let offset = Offset(int(offset).expect("an offset"));
        let committed = CommittedOffset { offset, leader_epoch: -1, metadata: String::new() };
        (GroupPartition { topic: topic.into(), partition }, committed)
    });
    committed.collect()
}

fn stored(value: &Value) -> Vec<Record> {
    let known = ["generation", "leader", "protocol", "protocol_type", "members", "offsets"];
    refuse_unknown(value, &known);
    let members = value["members"].as_array().expect("members are a list").iter();
    let members = members.map(|member| StoredMember {
        identity: MemberIdentity {
            member: id(&member[0]),
            instance: member[1].as_str().map(Into::into),
        },
        client: ClientIdentity::default(),
        session_timeout: millis(&member[2], 0),
        rebalance_timeout: millis(&member[3], 0),
        subscription: bytes_of(&member[4]),
        assignment: bytes_of(&member[5]),
    });
    let group = StoredGroup {
        protocol_type: text(&value["protocol_type"]),
        generation: Generation(int32(&value["generation"]).expect("a generation")),
        protocol: Some(text(&value["protocol"])),
        leader: Some(id(&value["leader"])),
        members: members.collect(),
    };
    let offsets = offsets(&value["offsets"]).into_iter();
    let offsets = offsets.map(|(name, committed)| {
        Change::Offset(name, Some(StoredOffset { committed, topic_id: None }))
    });
    let changes = offsets.chain([Change::Members(Some(group))]);
    changes.map(|change| Record { group: GROUP.to_owned(), change }).collect()
}

fn protocols(value: &Value) -> Vec<(String, Bytes)> {
    let protocols = value.as_array().expect("protocols are a list").iter();
    protocols.map(|protocol| (text(&protocol[0]), bytes_of(&protocol[1]))).collect()
}

fn error_named(name: &str) -> ErrorCode {
    let mut codes = (-1..200).map(ErrorCode::from_code);
    codes.find(|error| error.name() == name).unwrap_or_else(|| panic!("unknown error {name}"))
}

fn millis(value: &Value, default: u64) -> Duration {
    Duration::from_millis(int(value).map_or(default, i64::unsigned_abs))
}

fn id(value: &Value) -> MemberId {
    MemberId(text(value).into())
}

fn text(value: &Value) -> String {
    assert!(value.is_null() || value.is_string(), "not a text: {value}");
    value.as_str().unwrap_or_default().to_owned()
}

fn bytes_of(value: &Value) -> Bytes {
    Bytes::from(text(value))
}

fn of(bytes: &Bytes) -> String {
    String::from_utf8(bytes.to_vec()).expect("the vectors' bytes are text")
}
