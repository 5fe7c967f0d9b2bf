//! The conformance vectors of scope `world`: uploads, announcements, reads and failovers. Replicas
//! are `protocol::partition` state machines with a [`Catalogue`]; this file simulates their logs,
//! the buckets and the event topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::same;
use crate::kafka::protocol::conformance::{check_remote_wal, refuse_unknown};
use crate::kafka::protocol::partition::{
    BatchSpan, Fetch, FetchAnswer, Fetcher, FollowerFetch, Input, LeaderEpochs, LogState, Output,
    Partition, PartitionMetadata, Peer, RequestId, Settings,
};
use crate::kafka::protocol::remote_wal::catalogue::Catalogue;
use crate::kafka::protocol::remote_wal::event::{Released, Voided};
use crate::kafka::protocol::remote_wal::{
    Found, Known, Notice, Outlook, Owner, Role, Slice, Waste,
};
use crate::kafka::types::{
    Acks, BrokerEpoch, BrokerId, ErrorCode, FetchPipeline, HwmGate, IsrExpand, IsrWait,
    LeaderEpoch, MonotonicTime, Offset, PartitionEpoch, PartitionId, ProduceUnderMinIsr, Republish,
    ServeFollowers, TopicId, TopicPartition,
};

const ID: TopicPartition = TopicPartition { topic: TopicId([7; 16]), partition: PartitionId(0) };
/// A duration longer than any vector takes.
const HOUR: Duration = Duration::from_secs(3_600);

#[test]
fn world_vectors_hold() {
    check_remote_wal("world", |vector| {
        let known = ["id", "scope", "category", "title", "source", "metrics", "final"];
        refuse_unknown(vector, &[&known[..], &["config", "brokers", "steps"]].concat());
        refuse_unknown(&vector["final"], &["logs", "diverged", "events", "objects"]);
        let mut world = World::new(&vector["config"], &vector["brokers"]);
        for (index, step) in vector["steps"].as_array().expect("a list").iter().enumerate() {
            let wrong = |why| format!("step {index}, {}: {why}", step["op"]);
            let mut expected = step["out"].clone();
            // Do not compare how many index entries the broker retains, which is an implementation
            // detail.
            expected.as_object_mut().and_then(|out| out.remove("entries"));
            same(&world.act(step), &expected).map_err(wrong)?;
            same(&world.state(), &step["state"]).map_err(wrong)?;
        }
        let end = &vector["final"];
        same(&world.logs(), &end["logs"])?;
        same(&json!(world.diverged), &end["diverged"])?;
        same(&json!(world.events), &end["events"])?;
        same(&world.objects(), &end["objects"])
    });
}

fn broker_id(name: &str) -> BrokerId {
    BrokerId(name[1..].parse().expect("B1, B2, ..."))
}

fn name(id: BrokerId) -> String {
    format!("B{id}")
}

fn number(value: &Value) -> i64 {
    value.as_i64().expect("a number")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

/// A record, which is a batch of its own: its leader epoch and the broker that wrote it.
type Record = (LeaderEpoch, BrokerId);

struct Broker {
    zone: String,
    is_up: bool,
    machine: Partition,
    log: Vec<Record>,
    next_fetch: Option<FollowerFetch>,
    catalogue: Catalogue<String>,
    /// The number of events that the broker has read.
    position: usize,
    /// The leader epoch in which this follower last confirmed that its log agrees with the
    /// leader's, and the leader's epoch cache at that time.
    agreed: Option<(LeaderEpoch, Vec<(LeaderEpoch, Offset)>)>,
    puts: usize,
}

/// Deliberately wrong rules, as negative controls.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    /// A follower reads the object that was announced first, or the next one if that is unreadable,
    /// without checking that its leader epochs match the leader's log.
    SeedOrder,
    /// A follower trusts the objects that a leader uploaded up to the offset at which the next
    /// leader epoch starts, without comparing the records' epochs.
    Limit,
    /// A new leader cuts its log to the high watermark that it knows.
    TruncateToHighWatermark,
}

struct World {
    settings: Settings,
    flaw: Option<Flaw>,
    republish: Republish,
    /// The log start offset of every leader.
    local_start: Offset,
    tier_end: Offset,
    /// The brokers that appended a record which the leader does not have.
    diverged: BTreeSet<String>,
    /// The brokers that the controller has fenced and removed from the ISR. The high watermark
    /// would wait for an unfenced replica that was caught up within the lag limit.
    fenced: Vec<BrokerId>,
    now: MonotonicTime,
    brokers: BTreeMap<BrokerId, Broker>,
    metadata: PartitionMetadata,
    events: Vec<Value>,
    /// The stored objects in the order in which they were stored, each with its zone, its key and
    /// its records.
    stored: Vec<(String, String, Vec<Record>)>,
    down: BTreeSet<String>,
}

fn epochs_of(log: &[Record]) -> Vec<(LeaderEpoch, Offset)> {
    let mut epochs: Vec<(LeaderEpoch, Offset)> = Vec::new();
    for (offset, (epoch, _)) in (0..).map(Offset).zip(log) {
        if epochs.last().is_none_or(|(last, _)| last != epoch) {
            epochs.push((*epoch, offset));
        }
    }
    epochs
}

impl Broker {
    fn end(&self) -> Offset {
        Offset(self.log.len() as i64)
    }
}

impl World {
    fn new(config: &Value, brokers: &Value) -> World {
        let known = ["min_isr", "rule", "reconcile", "republish", "local_start", "tier_end"];
        refuse_unknown(config, &known);
        let flaw = match (config["rule"].as_str(), config["reconcile"].as_str()) {
            (None, None) => None,
            (Some("seed_order"), None) => Some(Flaw::SeedOrder),
            (Some("limit"), None) => Some(Flaw::Limit),
            (None, Some("truncate_to_hw")) => Some(Flaw::TruncateToHighWatermark),
            unknown => panic!("no such rule: {unknown:?}"),
        };
        let republish = config["republish"].as_str().unwrap_or("minimal");
        let republish = Republish::ALL.iter().find(|(name, _)| *name == republish);
        let [local_start, tier_end] =
            ["local_start", "tier_end"].map(|key| Offset(config[key].as_i64().unwrap_or(0)));
        let settings = Settings {
            min_isr: config["min_isr"].as_u64().unwrap_or(2) as usize,
            hwm_gate: HwmGate::Kip966,
            isr_wait: IsrWait::Controller,
            isr_expand: IsrExpand::Kafka,
            produce_under_min_isr: ProduceUnderMinIsr::Wait,
            fetch_pipeline: FetchPipeline::Classic,
            serve_followers: ServeFollowers::BeforeSync,
            lag_time_max: HOUR,
            fetch_backoff: Duration::ZERO,
        };
        let zones = brokers.as_object().expect("zones by name");
        let replicas: Vec<BrokerId> = zones.keys().map(|name| broker_id(name)).collect();
        let metadata = PartitionMetadata {
            isr: replicas.clone(),
            replicas,
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            recovering: false,
        };
        let (now, down) = (MonotonicTime::ZERO.plus(HOUR), BTreeSet::new());
        let (events, stored) = (Vec::new(), Vec::new());
        let brokers = BTreeMap::new();
        let mut world = World {
            settings,
            flaw,
            republish: republish.expect("a strategy").1,
            local_start,
            tier_end,
            diverged: BTreeSet::new(),
            fenced: Vec::new(),
            now,
            brokers,
            metadata,
            events,
            stored,
            down,
        };
        for (name, zone) in zones {
            world.start(broker_id(name), text(zone), Vec::new());
        }
        for id in world.metadata.replicas.clone() {
            world.fetch(id);
        }
        world
    }

    fn machine(&self, id: BrokerId, log: &[Record], high_watermark: Offset) -> Partition {
        let state = LogState {
            log_end_offset: Offset(log.len() as i64),
            durable_offset: Offset(log.len() as i64),
            epochs: LeaderEpochs::from_entries(epochs_of(log)),
            high_watermark,
            ..LogState::empty()
        };
        Partition::new(id, BrokerEpoch(1), self.settings, state)
    }

    /// Starts broker `id` with this log.
    fn start(&mut self, id: BrokerId, zone: &str, log: Vec<Record>) {
        let machine = self.machine(id, &log, Offset::ZERO);
        let broker = Broker {
            zone: zone.to_owned(),
            is_up: true,
            machine,
            log,
            next_fetch: None,
            catalogue: Catalogue::default(),
            position: 0,
            agreed: None,
            puts: self.brokers.get(&id).map_or(0, |before| before.puts),
        };
        self.brokers.insert(id, broker);
        self.step(id, Input::Metadata(self.metadata.clone()), &[]);
    }

    fn leader(&self) -> BrokerId {
        self.metadata.leader.expect("somebody leads")
    }

    /// Steps a replica and carries out its outputs; `fetched` are the input's records.
    fn step(&mut self, id: BrokerId, input: Input, fetched: &[Record]) -> Option<FetchAnswer> {
        let peer = |&id: &BrokerId| Peer {
            id,
            epoch: Some(BrokerEpoch(1)),
            fenced: self.fenced.contains(&id),
            in_controlled_shutdown: false,
        };
        let peers = self.metadata.replicas.iter().map(peer).collect();
        let broker = self.brokers.get_mut(&id).expect("it exists");
        let mut outputs = Vec::new();
        broker.machine.step(self.now, Input::Peers(peers), &mut Vec::new());
        broker.machine.step(self.now, input, &mut outputs);
        let (mut answered, end) = (None, broker.end());
        for output in outputs {
            match output {
                Output::Append { leader_epoch, .. } => broker.log.push((leader_epoch, id)),
                Output::AppendFetched { count } => broker.log.extend(&fetched[..count]),
                Output::Truncate { to } => broker.log.truncate(to.0 as usize),
                Output::FetchFromLeader(fetch) => broker.next_fetch = Some(fetch),
                Output::AnswerFetch { answer, .. } => answered = Some(answer),
                _ => {}
            }
        }
        let now_at = broker.end();
        if now_at != end {
            self.step(id, Input::Durable(now_at), &[]);
        }
        answered
    }

    /// Makes a follower fetch, and truncate if necessary, until its log agrees with the leader's.
    /// Returns the leader's high watermark.
    fn fetch(&mut self, id: BrokerId) -> Offset {
        let leader = self.leader();
        while id != leader
            && let Some(next) =
                self.brokers.get_mut(&id).and_then(|broker| broker.next_fetch.take())
        {
            let log_start_offset = next.log_start_offset;
            let fetcher = Fetcher::Follower { id, epoch: Some(BrokerEpoch(1)), log_start_offset };
            let fetch = Fetch {
                fetcher,
                offset: next.offset,
                current_leader_epoch: Some(next.leader_epoch),
                last_fetched_epoch: next.last_fetched_epoch,
                durable_offset: next.durable_offset,
                wants_records: true,
            };
            let input = Input::Fetch { request: RequestId(1), fetch, deadline: self.now };
            let answer = self.step(leader, input, &[]).expect("it may not wait");
            assert_eq!(answer.error, ErrorCode::None);
            self.fetched(id, &next, &answer, &[]);
            if answer.diverging.is_none() {
                let from = &self.brokers[&leader];
                let mut epochs = epochs_of(&from.log);
                if epochs.last().is_none_or(|(last, _)| *last != self.metadata.leader_epoch) {
                    epochs.push((self.metadata.leader_epoch, from.end()));
                }
                let agreed = Some((self.metadata.leader_epoch, epochs));
                let high_watermark = from.machine.high_watermark();
                self.brokers.get_mut(&id).expect("it exists").agreed = agreed;
                // The next response carries the high watermark that this acknowledgement advanced.
                if answer.high_watermark == high_watermark {
                    return high_watermark;
                }
            }
        }
        self.brokers[&leader].machine.high_watermark()
    }

    fn fetched(
        &mut self,
        id: BrokerId,
        asked: &FollowerFetch,
        answer: &FetchAnswer,
        records: &[Record],
    ) {
        let batches = (asked.offset.0..).map(Offset).zip(records).map(|(base, (epoch, _))| {
            BatchSpan { base_offset: base, end_offset: base.plus(1), leader_epoch: *epoch }
        });
        let input = Input::FetchedFromLeader {
            request_offset: asked.offset,
            request_leader_epoch: asked.leader_epoch,
            batches: batches.collect(),
            high_watermark: answer.high_watermark,
            log_start_offset: answer.log_start_offset,
            diverging: answer.diverging,
        };
        self.step(id, input, records);
    }

    /// Passes `records` to follower `id` as the response to its fetch, and returns how many it
    /// appended.
    fn take(&mut self, id: BrokerId, records: &[Record]) -> usize {
        let broker = self.brokers.get_mut(&id).expect("it exists");
        let next = broker.next_fetch.take().expect("it follows");
        let answer = FetchAnswer {
            error: ErrorCode::None,
            offset: next.offset,
            until: next.offset,
            high_watermark: broker.machine.high_watermark(),
            log_start_offset: Offset::ZERO,
            diverging: None,
        };
        let before = broker.log.len();
        self.fetched(id, &next, &answer, records);
        let (log, leader) = (&self.brokers[&id].log, &self.brokers[&self.leader()].log);
        if (before..log.len()).any(|at| leader.get(at) != Some(&log[at])) {
            self.diverged.insert(name(id));
        }
        log.len() - before
    }

    fn act(&mut self, step: &Value) -> Value {
        self.now = self.now.plus(Duration::from_secs(4));
        let broker = step["broker"].as_str().map(broker_id);
        let by = step["by"].as_str().map_or_else(|| self.leader(), broker_id);
        let known = ["op", "out", "state", "broker", "by"];
        let refuse = |more: &[&str]| refuse_unknown(step, &[&known[..], more].concat());
        match (text(&step["op"]), broker) {
            ("append", _) => {
                refuse(&["n"]);
                for _ in 0..number(&step["n"]) {
                    let (request, acks, deadline) = (RequestId(2), Acks::Leader, self.now);
                    let (record_count, sequence) = (1, None);
                    let produce =
                        Input::Produce { request, acks, record_count, sequence, deadline };
                    self.step(by, produce, &[]);
                }
                json!({"log_end_offset": self.brokers[&by].end().0})
            }
            ("put", _) => {
                refuse(&["frm", "to", "key", "answer_lost"]);
                self.put(by, step)
            }
            ("publish", _) => {
                refuse(&["frm", "to", "key"]);
                self.publish(by, step)
            }
            ("delete_range", _) => {
                refuse(&["frm", "to"]);
                let epoch = self.brokers[&by].machine.leader_epoch().expect("it led").0;
                let (from, to) = (&step["frm"], &step["to"]);
                self.tell(json!({"event": "DELETE_RANGE", "epoch": epoch, "from": from, "to": to}))
            }
            ("consume", Some(id)) => {
                refuse(&["upto"]);
                let upto = step["upto"].as_u64().map_or(self.events.len(), |upto| upto as usize);
                self.consume(id, upto);
                json!({"position": self.brokers[&id].position})
            }
            ("fetch", Some(id)) => {
                refuse(&[]);
                let before = self.brokers[&id].log.len();
                // A deposed leader that fetches has learned of the election.
                if id != self.leader() && self.brokers[&id].machine.is_leader() {
                    self.step(id, Input::Metadata(self.metadata.clone()), &[]);
                }
                let high_watermark = self.fetch(id).0;
                let broker = &self.brokers[&id];
                json!({
                    "truncated": before - broker.log.len(),
                    "log_end_offset": broker.end().0,
                    "high_watermark": high_watermark,
                })
            }
            ("copy", Some(id)) => {
                refuse(&["until"]);
                self.copy(id, step["until"].as_i64().map_or(Offset(i64::MAX), Offset))
            }
            ("direct", Some(id)) => {
                refuse(&[]);
                let from = self.brokers[&id].log.len();
                let records = self.brokers[&self.leader()].log[from..].to_vec();
                json!({"copied": self.take(id, &records), "log_end_offset": self.brokers[&id].end().0})
            }
            ("kill", Some(id)) => {
                refuse(&[]);
                self.brokers.get_mut(&id).expect("it exists").is_up = false;
                json!({})
            }
            ("restart", Some(id)) => {
                refuse(&["keeps"]);
                let Broker { zone, mut log, .. } = self.brokers.remove(&id).expect("it exists");
                log.truncate(number(&step["keeps"]) as usize);
                self.start(id, &zone, log);
                json!({"log_end_offset": self.brokers[&id].end().0})
            }
            ("new_broker", Some(id)) => {
                refuse(&["zone"]);
                self.metadata.replicas.push(id);
                self.metadata.partition_epoch.0 += 1;
                self.start(id, text(&step["zone"]), Vec::new());
                let leader = self.leader();
                self.step(leader, Input::Metadata(self.metadata.clone()), &[]);
                json!({})
            }
            ("elect", Some(id)) => {
                refuse(&["isr"]);
                self.elect(id, &step["isr"])
            }
            ("isr", _) => {
                refuse(&["members"]);
                self.fenced = std::mem::replace(&mut self.metadata.isr, ids(&step["members"]));
                self.fenced.retain(|id| !self.metadata.isr.contains(id));
                self.metadata.partition_epoch.0 += 1;
                self.step(by, Input::Metadata(self.metadata.clone()), &[]);
                json!({"high_watermark": self.brokers[&by].machine.high_watermark().0})
            }
            ("bucket", _) => {
                refuse(&["zone", "up"]);
                let zone = text(&step["zone"]).to_owned();
                match step["up"] == true {
                    true => drop(self.down.remove(&zone)),
                    false => drop(self.down.insert(zone)),
                }
                json!({})
            }
            ("lose_object", _) => {
                refuse(&["zone", "key"]);
                self.stored.retain(|(_, key, _)| step["key"] != *key);
                json!({})
            }
            ("take_over", _) => {
                refuse(&["followers"]);
                let log_end = self.brokers[&self.leader()].end();
                let voided = self.look().into_iter().find_map(|notice| match notice {
                    Notice::Voided(voided) => Some(voided),
                    Notice::Released(_) | Notice::Tiered(_) => None,
                });
                if let Some(Voided { epoch, from, to, .. }) = voided {
                    let (epoch, from, to) = (epoch.0, from.0, to.0);
                    let event =
                        json!({"event": "DELETE_RANGE", "epoch": epoch, "from": from, "to": to});
                    self.tell(event);
                }
                let deleted = voided.map(|range| [range.from.0, range.to.0]);
                let republished = self.republish(&ids(&step["followers"]), log_end);
                json!({"deleted": deleted, "republished": republished})
            }
            ("release", _) => {
                refuse(&["replicas"]);
                let released = self.look().into_iter().find_map(|notice| match notice {
                    Notice::Released(released) => Some(released),
                    Notice::Voided(_) | Notice::Tiered(_) => None,
                });
                let Released { epoch, below, .. } = released.expect("it is news");
                self.tell(json!({"event": "RELEASED", "epoch": epoch.0, "below": below.0}));
                json!({"below": below.0})
            }
            ("gc", _) => {
                refuse(&[]);
                let (now, leader) = (self.now, self.leader());
                let collector =
                    &mut self.brokers.get_mut(&leader).expect("it exists").catalogue.collector;
                let mut deleted = BTreeSet::new();
                while let Some(Waste::Object(number)) = collector.next_due(now) {
                    deleted.insert(text(&self.events[number as usize]["key"]).to_owned());
                }
                self.stored.retain(|(_, key, _)| !deleted.contains(key));
                json!({"deleted": deleted})
            }
            ("sweep", _) => {
                refuse(&[]);
                let is_told = |key: &String| self.events.iter().any(|event| event["key"] == **key);
                let keys = self.stored.iter().map(|(_, key, _)| key);
                json!({"orphans": keys.filter(|key| !is_told(key)).collect::<Vec<_>>()})
            }
            (op, _) => panic!("unknown operation {op}"),
        }
    }

    /// Runs the periodic check of the leader's catalogue of objects, and returns the events that it
    /// wants to announce to other brokers.
    fn look(&mut self) -> Vec<Notice> {
        let (leader, epoch) = (self.leader(), self.metadata.leader_epoch);
        self.consume(leader, self.events.len());
        let broker = self.brokers.get_mut(&leader).expect("it exists");
        let (epochs, end) = (epochs_of(&broker.log), broker.end());
        let held = broker.machine.replicated_offset().expect("it leads");
        let role = |_| Role::Leads(epoch, held..end, &epochs);
        broker.catalogue.look(self.now, role, |_, _| false)
    }

    fn learn(&mut self, id: BrokerId, known: impl Fn(&str) -> Known) {
        let zones: Vec<String> = self.brokers.values().map(|broker| broker.zone.clone()).collect();
        let reach = &mut self.brokers.get_mut(&id).expect("it exists").catalogue.reach;
        zones.iter().for_each(|zone| reach.learn(self.now, zone, known(zone)));
    }

    /// Makes the leader upload again, and announce, the offset ranges that its republish policy
    /// selects. Returns those ranges.
    fn republish(&mut self, followers: &[BrokerId], log_end: Offset) -> Vec<[i64; 2]> {
        let (leader, down) = (self.leader(), self.down.clone());
        self.learn(leader, |zone| if down.contains(zone) { Known::Lost } else { Known::There });
        let Broker { log, machine, catalogue, .. } = &self.brokers[&leader];
        let heard = followers.iter().map(|id| machine.acknowledged_by(*id).unwrap_or(Offset::ZERO));
        let outlook = Outlook {
            log: self.local_start..log_end,
            epochs: &epochs_of(log),
            tier_end: self.tier_end,
            lowest_follower: heard.min().unwrap_or(log_end),
        };
        let ranges = catalogue.plan(self.now, ID, self.republish, &outlook);
        for range in &ranges {
            let mut step = json!({"frm": range.start.0, "to": range.end.0});
            let mut put = self.put(leader, &step);
            if put["result"] == "stored" {
                step["key"] = put["key"].take();
                self.publish(leader, &step);
            }
        }
        ranges.into_iter().map(|range| [range.start.0, range.end.0]).collect()
    }

    fn put(&mut self, by: BrokerId, step: &Value) -> Value {
        let broker = self.brokers.get_mut(&by).expect("it exists");
        let new_key = || {
            let key = format!("{}/1/{}", name(by), broker.puts);
            broker.puts += 1;
            key
        };
        let key = step["key"].as_str().map_or_else(new_key, str::to_owned);
        let zone = self.brokers[&by].zone.clone();
        let records = self.records(by, step);
        let result = if self.down.contains(&zone) {
            "unavailable"
        } else if let Some((.., there)) = self.stored.iter().find(|(_, known, _)| *known == key) {
            if *there == records { "same" } else { "conflict" }
        } else {
            self.stored.push((zone, key.clone(), records));
            if step["answer_lost"] == true { "timeout" } else { "stored" }
        };
        json!({"key": key, "result": result})
    }

    fn records(&self, by: BrokerId, step: &Value) -> Vec<Record> {
        let [from, to] = ["frm", "to"].map(|key| number(&step[key]) as usize);
        self.brokers[&by].log[from..to].to_vec()
    }

    fn publish(&mut self, by: BrokerId, step: &Value) -> Value {
        let base = number(&step["frm"]);
        let epochs = epochs_of(&self.records(by, step));
        let epochs: Vec<_> =
            epochs.iter().map(|(epoch, at)| json!([epoch.0, base + at.0])).collect();
        self.tell(json!({
            "event": "ADD",
            "epoch": self.brokers[&by].machine.leader_epoch().expect("it led").0,
            "base": base,
            "last": number(&step["to"]) - 1,
            "epochs": epochs,
            "zone": self.brokers[&by].zone,
            "key": step["key"],
        }))
    }

    fn tell(&mut self, event: Value) -> Value {
        self.events.push(event);
        json!({"position": self.events.len() - 1})
    }

    fn consume(&mut self, id: BrokerId, upto: usize) {
        let broker = self.brokers.get_mut(&id).expect("it exists");
        for number in broker.position..upto {
            let event = &self.events[number];
            let int = |key: &str| event[key].as_i64().expect("a number");
            let epoch = LeaderEpoch(int("epoch") as i32);
            match text(&event["event"]) {
                "ADD" => {
                    let epochs = event["epochs"].as_array().expect("a list").iter();
                    let slice = Slice {
                        partition: ID,
                        publisher_epoch: epoch,
                        offsets: Offset(int("base"))..Offset(int("last") + 1),
                        epochs: epochs
                            .map(|pair| {
                                (
                                    LeaderEpoch(pair[0].as_i64().expect("an epoch") as i32),
                                    Offset(pair[1].as_i64().expect("an offset")),
                                )
                            })
                            .collect(),
                    };
                    let (zone, key) = (text(&event["zone"]), text(&event["key"]).to_owned());
                    broker.catalogue.collector.stored(number as u64, 1);
                    let whose = (Owner::Own(number as u64), Some(zone.to_owned()), key);
                    broker.catalogue.add(self.now, slice, whose);
                }
                "DELETE_RANGE" => broker.catalogue.delete_range(&Voided {
                    partition: ID,
                    epoch,
                    from: Offset(int("from")),
                    to: Offset(int("to")),
                }),
                _ => broker.catalogue.release(&Released {
                    partition: ID,
                    epoch,
                    below: Offset(int("below")),
                }),
            }
        }
        broker.position = upto;
    }

    /// Makes broker `id` copy records from objects up to offset `until`, for as long as objects are
    /// available.
    fn copy(&mut self, id: BrokerId, until: Offset) -> Value {
        let (mut copied, mut tried) = (0, Vec::new());
        let agreed = self.brokers[&id].agreed.clone();
        let agreed = agreed.filter(|(epoch, _)| *epoch == self.metadata.leader_epoch);
        let Some((_, epochs)) = agreed else {
            let why = "no handshake under this leader epoch";
            let end = self.brokers[&id].end().0;
            return json!({"copied": 0, "tried": [], "log_end_offset": end, "refused": why});
        };
        if let Some(flaw) = self.flaw.filter(|flaw| *flaw != Flaw::TruncateToHighWatermark) {
            return self.copy_believing(id, until.0, (flaw, &epochs));
        }
        let leader_end = self.brokers[&self.leader()].end();
        // Treat every bucket as readable at first. In this simulation, a follower finds out that
        // one is down by trying to read from it.
        self.learn(id, |_| Known::There);
        'reading: while self.brokers[&id].end() < until {
            let broker = &self.brokers[&id];
            let (from, zone) = (broker.end(), Some(&*broker.zone));
            let found = broker.catalogue.find(self.now, ID, &(from..leader_end), (&epochs, zone));
            let Found::Stored(keys, end) = found else { break };
            let keys: Vec<String> = keys.into_iter().cloned().collect();
            for key in keys {
                let from = self.brokers[&id].end();
                if from >= until {
                    break;
                }
                let event = self.events.iter().find(|event| event["key"] == key);
                let base = number(&event.expect("it was told")["base"]);
                let object = self
                    .stored
                    .iter()
                    .find(|(zone, known, _)| *known == key && !self.down.contains(zone));
                tried.push(json!([key, object.is_some()]));
                let Some((.., records)) = object else { break 'reading };
                let last = end.min(until).0.min(base + records.len() as i64);
                let wanted = records[(from.0 - base) as usize..(last - base) as usize].to_vec();
                copied += self.take(id, &wanted);
            }
        }
        json!({"copied": copied, "tried": tried, "log_end_offset": self.brokers[&id].end().0})
    }

    /// Copies records like [`World::copy`], with a flawed rule that accepts another leader's
    /// records.
    fn copy_believing(
        &mut self,
        id: BrokerId,
        until: i64,
        (flaw, leader): (Flaw, &[(LeaderEpoch, Offset)]),
    ) -> Value {
        let (mut copied, mut tried) = (0, Vec::new());
        loop {
            let Broker { position, log, .. } = &self.brokers[&id];
            let (heard, from) = (&self.events[..*position], log.len() as i64);
            let epoch = |event: &Value| number(&event["epoch"]);
            let end = |event: &Value| {
                let is_void = |other: &&Value| {
                    other["event"] == "DELETE_RANGE" && epoch(other) > epoch(event)
                };
                let voided = heard.iter().filter(is_void).map(|other| number(&other["from"]));
                let newer = leader.iter().find(|(newer, _)| i64::from(newer.0) > epoch(event));
                let limit = newer.filter(|_| flaw == Flaw::Limit).map(|(_, start)| start.0);
                voided.chain(limit).fold(until.min(number(&event["last"]) + 1), i64::min)
            };
            let holds = |added: &&Value| added["event"] == "ADD" && number(&added["base"]) <= from;
            let mut known: Vec<_> =
                heard.iter().filter(holds).filter(|added| from < end(added)).collect();
            if flaw == Flaw::Limit {
                known.sort_by_key(|event| -epoch(event));
            }
            let read = known.into_iter().find_map(|event| {
                let is_it = |(zone, key, _): &&(String, String, Vec<Record>)| {
                    event["key"] == **key && !self.down.contains(zone)
                };
                let object = self.stored.iter().find(is_it);
                tried.push(json!([event["key"], object.is_some()]));
                let base = number(&event["base"]);
                object.map(|(.., all)| {
                    all[(from - base) as usize..(end(event) - base) as usize].to_vec()
                })
            });
            let Some(records) = read else { break };
            copied += self.take(id, &records);
        }
        json!({"copied": copied, "tried": tried, "log_end_offset": self.brokers[&id].end().0})
    }

    /// Elects `id`. All live brokers but the previous leader learn of it.
    fn elect(&mut self, id: BrokerId, isr: &Value) -> Value {
        let mut truncated = 0;
        if self.flaw == Some(Flaw::TruncateToHighWatermark) {
            let Broker { machine, log, .. } = &self.brokers[&id];
            let high_watermark = machine.high_watermark();
            let kept = log[..high_watermark.0 as usize].to_vec();
            truncated = log.len() - kept.len();
            let machine = self.machine(id, &kept, high_watermark);
            let broker = self.brokers.get_mut(&id).expect("it exists");
            (broker.machine, broker.log) = (machine, kept);
        }
        let before = self.metadata.leader.replace(id);
        self.metadata.isr = ids(isr);
        self.metadata.leader_epoch.0 += 1;
        self.metadata.partition_epoch.0 += 1;
        let told = self.brokers.iter().filter(|(id, broker)| broker.is_up && Some(**id) != before);
        for told in told.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.step(told, Input::Metadata(self.metadata.clone()), &[]);
        }
        json!({
            "epoch": self.metadata.leader_epoch.0,
            "start_offset": self.brokers[&id].end().0,
            "leader_truncated": truncated,
        })
    }

    fn live(&self) -> impl Iterator<Item = (&BrokerId, &Broker)> {
        self.brokers.iter().filter(|(_, broker)| broker.is_up)
    }

    fn state(&self) -> Value {
        let ends: BTreeMap<String, i64> =
            self.live().map(|(id, broker)| (name(*id), broker.end().0)).collect();
        json!({
            "leader": name(self.leader()),
            "epoch": self.metadata.leader_epoch.0,
            "high_watermark": self.brokers[&self.leader()].machine.high_watermark().0,
            "isr": self.metadata.isr.iter().copied().map(name).collect::<Vec<_>>(),
            "log_end_offsets": ends,
            "events": self.events.len(),
        })
    }

    fn logs(&self) -> Value {
        let record = |(offset, (epoch, by)): (usize, &Record)| format!("{epoch}/B{by}:{offset}");
        let log = |broker: &Broker| {
            let records: Vec<String> = broker.log.iter().enumerate().map(record).collect();
            match &records[..] {
                // For a long log the vectors give only its ends.
                [first, .., last] if records.len() >= 100 => {
                    json!({"count": records.len(), "first": first, "last": last})
                }
                _ => json!(records),
            }
        };
        let logs: BTreeMap<String, Value> =
            self.live().map(|(id, broker)| (name(*id), log(broker))).collect();
        json!(logs)
    }

    fn objects(&self) -> Value {
        let told = |(zone, key, records): &(String, String, Vec<Record>)| {
            json!([zone, key, records.len()])
        };
        self.stored.iter().map(told).collect()
    }
}

fn ids(names: &Value) -> Vec<BrokerId> {
    names.as_array().expect("a list").iter().map(|name| broker_id(text(name))).collect()
}
