//! Replays the vectors as whole histories with instantaneous rebalances, and compares the totals
//! with the reference model's.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::vectors::Group;
use super::*;
use crate::kafka::protocol::conformance::{check_scope, int};

/// A member's state between rebalances.
#[derive(Clone, Debug, Default)]
struct State {
    owned: Vec<GroupPartition>,
    generation: Option<i64>,
    timer_at: Option<i64>,
}

/// A partition's current or last owner.
#[derive(Clone, Debug)]
struct LastOwner {
    member: String,
    unowned_since: Option<i64>,
}

#[derive(Default)]
struct History {
    is_eager: bool,
    members: BTreeMap<String, State>,
    places: BTreeMap<GroupPartition, LastOwner>,
    revocations: usize,
    transfers: usize,
    unowned_ms_max: i64,
}

/// Returns whether the test vector is simple enough to replay here: it has an initial group leader,
/// no lost assignments and no `offers` field, and its only events are joins, leaves and session
/// timeouts.
fn is_plain(vector: &Value) -> bool {
    let plain = |event: &Value| {
        let known = ["t_ms", "type", "members", "force_leader"];
        let fields = event.as_object().expect("an event").keys();
        let kind = event["type"].as_str().expect("a type");
        ["join", "leave", "session_timeout"].contains(&kind)
            && fields.into_iter().all(|field| known.contains(&field.as_str()))
    };
    let rounds = vector["rounds"].as_array().expect("rounds");
    let events = vector["events"].as_array().expect("events");
    vector["offers"].is_null()
        && !vector["initial"]["leader"].is_null()
        && events.iter().all(plain)
        && rounds.iter().all(|round| round["not_received_by"].is_null())
}

#[test]
fn histories_come_to_the_reference_models_figures() {
    let played = std::cell::Cell::new(0);
    check_scope("group", |vector| {
        if !is_plain(vector) {
            return Ok(());
        }
        played.set(played.get() + 1);
        play(vector)
    });
    assert_eq!(played.get(), 52, "of the vectors are plain");
}

fn play(vector: &Value) -> Result<(), String> {
    let mut group = Group::new(vector);
    let mut history = History::new(vector);
    let mut events = vector["events"].as_array().expect("events").iter().peekable();
    let (mut now, mut is_followed) = (0, false);
    for round in vector["rounds"].as_array().expect("rounds") {
        let event_at = events.peek().map(|event| int(&event["t_ms"]).expect("a time"));
        let timer_at = history.members.values().filter_map(|member| member.timer_at).min();
        if !is_followed {
            now = event_at.into_iter().chain(timer_at).min().ok_or("a round without a reason")?;
            if event_at == Some(now) {
                history.happen(now, events.next().expect("it was seen"));
            }
        }
        // An empty group does not rebalance until a member joins.
        while history.members.is_empty() {
            let event = events.next().ok_or("a round without members")?;
            now = int(&event["t_ms"]).expect("a time");
            history.happen(now, event);
        }
        if int(&round["t_ms"]) != Some(now) {
            return Err(format!("round {} at {now}", round["n"]));
        }
        history.compare(now, round)?;
        let told = group.plan(round);
        is_followed =
            told.values().any(|told| told.revoked.as_ref().is_some_and(|r| !r.is_empty()));
        history.apply(now, int(&round["generation"]), told);
    }
    if is_followed || events.next().is_some() {
        return Err("a round is missing".to_owned());
    }
    history.check_figures(&vector["metrics"])
}

impl History {
    fn new(vector: &Value) -> History {
        let is_eager = vector["config"]["policy"] == "eager";
        let mut history = History { is_eager, ..History::default() };
        for (id, owned) in vector["initial"]["members"].as_object().expect("members") {
            let owned = super::vectors::partitions(owned);
            for partition in &owned {
                let place = LastOwner { member: id.clone(), unowned_since: None };
                history.places.insert(partition.clone(), place);
            }
            let state = State { owned, generation: Some(0), timer_at: None };
            history.members.insert(id.clone(), state);
        }
        history
    }

    fn happen(&mut self, now: i64, event: &Value) {
        for id in event["members"].as_array().expect("members") {
            let id = id.as_str().expect("an id");
            if event["type"] == "join" {
                self.members.insert(id.to_owned(), State::default());
                continue;
            }
            let gone = self.members.remove(id).expect("who goes was there");
            gone.owned.iter().for_each(|partition| self.stop(now, partition));
        }
    }

    fn stop(&mut self, now: i64, partition: &GroupPartition) {
        self.places.get_mut(partition).expect("it was owned").unowned_since = Some(now);
    }

    /// Checks that the members' subscriptions match the vector's.
    fn compare(&self, now: i64, round: &Value) -> Result<(), String> {
        for (id, member) in &self.members {
            let told = &round["subscriptions"][id];
            let claims = if self.is_eager { json!([]) } else { json!(names(&member.owned)) };
            let remaining = member.timer_at.map(|at| at - now);
            let is_told = told["owned"] == claims
                && told["generation"] == member.generation.unwrap_or(-1)
                && told["remaining_ms"] == json!(remaining);
            if !is_told {
                return Err(format!("round {}: {id} is {member:?}, not {told}", round["n"]));
            }
        }
        Ok(())
    }

    fn apply(&mut self, now: i64, generation: Option<i64>, told: BTreeMap<MemberId, Assignment>) {
        let before = self.members.clone();
        for (id, state) in &before {
            let kept = &told[&member(id)].assigned;
            let stopped = state.owned.iter().filter(|one| self.is_eager || !kept.contains(one));
            let stopped: Vec<_> = stopped.cloned().collect();
            self.revocations += stopped.len();
            stopped.iter().for_each(|partition| self.stop(now, partition));
        }
        for (id, told) in told {
            for partition in &told.assigned {
                self.start(now, &id.0, partition);
            }
            let delay = i64::try_from(told.scheduled_rebalance.as_millis()).expect("short");
            let timer_at = (delay > 0).then_some(now + delay);
            let state = State { owned: told.assigned, generation, timer_at };
            self.members.insert(id.0.to_string(), state);
        }
    }

    fn start(&mut self, now: i64, id: &str, partition: &GroupPartition) {
        let place = self.places.get_mut(partition).expect("all partitions were owned");
        let Some(since) = place.unowned_since.take() else { return };
        self.unowned_ms_max = self.unowned_ms_max.max(now - since);
        let is_transfer = place.member != id && self.members.contains_key(&place.member);
        self.transfers += usize::from(is_transfer);
        place.member = id.to_owned();
    }

    fn check_figures(&self, metrics: &Value) -> Result<(), String> {
        let figures = json!([self.revocations, self.transfers, self.unowned_ms_max]);
        let (revocations, transfers) = (&metrics["revocations"], &metrics["transfers"]);
        let expected = json!([revocations, transfers, metrics["unowned_ms_max"]]);
        if figures == expected { Ok(()) } else { Err(format!("{figures}, expected {expected}")) }
    }
}

fn names(partitions: &[GroupPartition]) -> Vec<String> {
    partitions.iter().map(|one| format!("{}{}", one.topic, one.partition)).collect()
}
