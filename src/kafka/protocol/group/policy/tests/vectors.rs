//! Runs the conformance vectors (JSON test cases) of scope `group`, computing each rebalance with
//! the assignor of that rebalance's group leader.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::*;
use crate::kafka::protocol::conformance::{check_scope, int, refuse_unknown};

#[test]
fn plans_follow_the_vectors() {
    check_scope("group", run);
}

fn run(vector: &Value) -> Result<(), String> {
    let known = [
        "id",
        "scope",
        "category",
        "title",
        "source",
        "config",
        "partitions",
        "initial",
        "events",
        "rounds",
        "final",
        "metrics",
        "offers",
    ];
    refuse_unknown(vector, &known);
    let mut group = Group::new(vector);
    for round in vector["rounds"].as_array().expect("rounds") {
        let expected = assignments(&round["assignment"]);
        let planned = group.plan(round);
        if planned != expected {
            let number = &round["n"];
            return Err(format!("round {number}: planned {planned:#?}, expected {expected:#?}"));
        }
    }
    Ok(())
}

/// The leader's assignors, one per protocol that the group may select.
pub(super) struct Group {
    leader: Option<MemberId>,
    cooperative: GroupLeader,
    eager: GroupLeader,
    /// The generations of the cooperative rebalances that `leader` has run.
    planned: BTreeSet<Option<Generation>>,
}

impl Group {
    /// Creates a group whose leader remembers `initial` as the assignment of generation 0.
    pub(super) fn new(vector: &Value) -> Group {
        let (initial, offer) = (&vector["initial"], offer(&vector["config"]));
        refuse_unknown(initial, &["members", "leader"]);
        let mut group = Group {
            leader: initial["leader"].as_str().map(member),
            cooperative: GroupLeader::new(offer),
            eager: GroupLeader::new(eager(&vector["config"])),
            planned: BTreeSet::new(),
        };
        let owned = initial["members"].as_object().expect("members");
        let members: BTreeMap<MemberId, Subscription> = owned
            .iter()
            .map(|(id, owned)| (member(id), subscription(partitions(owned), None, None)))
            .collect();
        if let Some(leader) = &group.leader {
            let partitions = partitions(&vector["partitions"]);
            let generation = Generation(0);
            let round = Round { generation, leader, members: &members, partitions: &partitions };
            let planned = group.cooperative.plan(at_ms(0), &round);
            group.planned.insert(Some(generation));
            if matches!(offer.policy, Policy::Eager(_)) {
                return group;
            }
            for (id, assignment) in planned {
                assert_eq!(assignment.assigned, members[&id].owned, "generation 0 is at rest");
            }
        }
        group
    }

    pub(super) fn plan(&mut self, round: &Value) -> BTreeMap<MemberId, Assignment> {
        let known = [
            "n",
            "t_ms",
            "trigger",
            "generation",
            "leader",
            "leader_memory",
            "partitions",
            "subscriptions",
            "assignment",
            "not_received_by",
            "stored",
            "policy",
        ];
        refuse_unknown(round, &known);
        let leader = member(round["leader"].as_str().expect("a leader"));
        if self.leader.as_ref() != Some(&leader) {
            self.cooperative.forget();
            self.eager.forget();
            self.planned.clear();
        }
        let told = round["subscriptions"].as_object().expect("subscriptions");
        let always_eager = matches!(self.cooperative.offer().policy, Policy::Eager(_));
        let is_eager = always_eager || told.values().any(|told| told["offers"] == "eager");
        assert!(is_eager || round["policy"].is_null(), "the group cooperates: {round}");
        let members = told.iter().map(|(id, told)| (member(id), told_by(told, is_eager))).collect();
        let partitions = partitions(&round["partitions"]);
        let generation = Generation(int(&round["generation"]).expect("a generation") as i32);
        let now = at_ms(int(&round["t_ms"]).expect("a time") as u64);
        let facts =
            Round { generation, leader: &leader, members: &members, partitions: &partitions };
        let planned = if is_eager {
            self.eager.plan(now, &facts)
        } else {
            let newest = members.values().map(|told: &Subscription| told.generation).max();
            let remembers = newest.is_some_and(|newest| self.planned.contains(&newest));
            assert_eq!(round["leader_memory"], remembers, "{round}");
            self.planned.insert(Some(generation));
            self.cooperative.plan(now, &facts)
        };
        self.leader = Some(leader);
        planned
    }
}

fn offer(config: &Value) -> Offer {
    let known = [
        "policy",
        "assignor",
        "max_delay",
        "return_mode",
        "on_state_loss",
        "delay_hint",
        "max_moves",
        "move_interval",
        "backoff",
        "initial_delay",
    ];
    refuse_unknown(config, &known);
    let policy = match config["policy"].as_str().expect("a policy") {
        "eager" => return eager(config),
        "coop-immediate" => Policy::Immediate,
        "coop-deferred" => Policy::Deferred(deferral(config)),
        "coop-incremental" => {
            let moves_max = int(&config["max_moves"]).expect("max_moves") as usize;
            let interval = duration(&config["move_interval"]).expect("move_interval");
            Policy::Incremental(deferral(config), Pace { moves_max, interval })
        }
        other => panic!("unknown policy {other}"),
    };
    let backoff = (config["backoff"] == true).then(|| duration(&config["max_delay"]));
    let backoff = backoff.map(|pause_max| pause_max.expect("max_delay"));
    Offer { protocol: EmbeddedProtocol::Cooperative2, policy, backoff }
}

fn eager(config: &Value) -> Offer {
    let assignor = match config["assignor"].as_str() {
        Some("range") => Assignor::Range,
        Some("sticky") | None => Assignor::Sticky,
        Some(other) => panic!("unknown assignor {other}"),
    };
    Offer { protocol: EmbeddedProtocol::Eager, policy: Policy::Eager(assignor), backoff: None }
}

fn deferral(config: &Value) -> Deferral {
    Deferral {
        delay_max: duration(&config["max_delay"]).expect("max_delay"),
        return_mode: match config["return_mode"].as_str() {
            Some("immediate") => ReturnMode::Immediate,
            Some("at_expiry") => ReturnMode::AtExpiry,
            other => panic!("unknown return_mode {other:?}"),
        },
        on_state_loss: match config["on_state_loss"].as_str() {
            Some("restart_timer") => StateLoss::RestartTimer,
            Some("assign_now") => StateLoss::AssignNow,
            other => panic!("unknown on_state_loss {other:?}"),
        },
        delay_hint: config["delay_hint"].as_bool().expect("delay_hint"),
        initial_delay: duration(&config["initial_delay"]).unwrap_or_default(),
    }
}

fn told_by(told: &Value, is_eager: bool) -> Subscription {
    refuse_unknown(told, &["owned", "generation", "remaining_ms", "assignor_data", "offers"]);
    let owned = match &told["assignor_data"] {
        data if is_eager && !data.is_null() => partitions(data),
        _ => partitions(&told["owned"]),
    };
    let generation = int(&told["generation"]).filter(|&generation| generation >= 0);
    let generation = generation.map(|generation| Generation(generation as i32));
    subscription(owned, generation, duration(&told["remaining_ms"]))
}

fn subscription(
    owned: Vec<GroupPartition>,
    generation: Option<Generation>,
    remaining_delay: Option<Duration>,
) -> Subscription {
    Subscription { topics: vec!["T".into()], owned, generation, remaining_delay }
}

fn assignments(expected: &Value) -> BTreeMap<MemberId, Assignment> {
    let read = |(id, told): (&String, &Value)| {
        refuse_unknown(told, &["assigned", "revoked", "timeout_ms"]);
        let assignment = Assignment {
            assigned: partitions(&told["assigned"]),
            revoked: (!told["revoked"].is_null()).then(|| partitions(&told["revoked"])),
            scheduled_rebalance: duration(&told["timeout_ms"]).expect("timeout_ms"),
        };
        (member(id), assignment)
    };
    expected.as_object().expect("assignments").iter().map(read).collect()
}

pub(super) fn partitions(names: &Value) -> Vec<GroupPartition> {
    let names = names.as_array().expect("a list of partitions").iter();
    let mut partitions: Vec<_> =
        names.map(|name| partition(name.as_str().expect("a name"))).collect();
    partitions.sort();
    partitions
}

fn duration(milliseconds: &Value) -> Option<Duration> {
    int(milliseconds).map(|milliseconds| Duration::from_millis(milliseconds as u64))
}
