//! Simulates a running cluster that is in use, to test the real planner, safety checks, judge and
//! clean-up.
//!
//! The queueing model handles the load. This file adds what a client meets on such a cluster:
//! connection limits, quotas, permissions, an existing topic, a broker that is down for a while,
//! and another client (the bystander). It also stands in for the watcher's threads.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde_json::json;

use super::logs::Logs;
use super::machine::Simulated;
use super::model::{Cluster, DriveState, Load, World};
use crate::analysis::results::client_view::ClientView;
use crate::analysis::results::folder;
use crate::analysis::results::schema::INTERRUPTED;
use crate::config::workload::Workload;
use crate::harness::deployment::external::External;
use crate::harness::runner::subject::TopicWishes;
use crate::kafka::types::{Acks, BrokerId, ErrorCode};
use crate::load::client::access::Access;
use crate::load::client::blocking::ClientError;
use crate::load::client::endpoint::Endpoint;
use crate::load::client::existing_topic::{Author, PartitionFacts, TopicFacts};
use crate::load::client::gauges::{Intake, LoadGauges};
use crate::load::client::inspection::{Defaults, Inspection, LiveBroker};
use crate::load::client::permissions::{Operation, Permissions};
use crate::load::client::run_topics::{Deletion, RunTopics, TopicAdmin};
use crate::load::client::topic_readers::Readers;
use crate::studies::drive::blind::BlindSpot;
use crate::studies::drive::connections::ConnectionLimit;
use crate::studies::drive::harm::{self, ConnectOutcome, Harm, Sign};
use crate::studies::drive::target::Plan;
use crate::studies::drive::watcher::{INTERVAL, answer_timeout, sign_of};
use crate::studies::drive::{DriveError, Loaded, Remote};
use crate::studies::shared::capacity::End;
use crate::studies::shared::machine::Machine;

/// The period, in seconds, of the model disk's pause. That single pause stands for the broker's
/// outage.
const PERIOD_S: f64 = 1e5;
const CLIENT_CPUS: u32 = 4;
const COMMIT_S: f64 = 0.002;
const DRAIN_S: f64 = 5.0;
const BATCH_BYTES: f64 = 15_360.0;
const SEND_BUFFER_BYTES: f64 = 102_400.0;
pub(super) const GIVEN_NAME: &str = "loadtest";
/// The bytes that each partition of the existing topic holds at first.
const STORED_BYTES: u64 = 1_000_000;
const SMALL_BATCH_BYTES: u64 = 100;

#[derive(Clone, Debug)]
pub(super) struct Conditions {
    pub(super) brokers: u32,
    pub(super) bytes_per_s: f64,
    pub(super) follower_bytes_per_s: f64,
    pub(super) quota_bytes_per_s: f64,
    pub(super) mutations_per_s: f64,
    pub(super) round_trip_s: f64,
    pub(super) free_connections: u32,
    /// Whether `free_connections` applies to each client machine separately.
    pub(super) is_limit_per_address: bool,
    /// The time from which other clients hold half of `free_connections`.
    pub(super) surge_at_s: f64,
    /// The period during which broker 1 is down.
    pub(super) outage_s: Range<f64>,
    /// Whether the outage is a restart, which removes the broker from the bystander's ISRs. A pause
    /// does not.
    pub(super) is_restart: bool,
    pub(super) denied: Vec<Operation>,
    pub(super) hides_space: bool,
    pub(super) given: Option<Given>,
}

/// An existing topic that the user names.
#[derive(Clone, Copy, Debug)]
pub(super) struct Given {
    /// The number of partitions. Zero means that the topic does not exist.
    pub(super) partitions: u32,
    pub(super) is_internal: bool,
    pub(super) is_compacted: bool,
    pub(super) retention_bytes: i64,
    /// The time at which an application writes one record to the topic's last partition.
    pub(super) foreign_at_s: f64,
    /// How long the producers stay on one partition.
    pub(super) sticky_s: f64,
    pub(super) mixes_records: bool,
}

pub(super) struct Running {
    pub(super) conditions: Conditions,
    pub(super) found: Inspection,
    now_s: Cell<f64>,
    /// The time before which the controller mutation quota admits no request.
    mutable_at_s: Cell<f64>,
    pub(super) run_topics: RunTopics,
    pub(super) topics: RefCell<BTreeSet<String>>,
    /// The longest time for which the bystander could not connect because of the load's
    /// connections.
    pub(super) locked_out_s: Cell<f64>,
    pub(super) longest_lag_s: Cell<f64>,
    /// The retention time of the topic that was validated last.
    pub(super) expiry: Cell<Option<Duration>>,
    /// Each load's rate, and why it was stopped.
    pub(super) loads: RefCell<Vec<(f64, Option<Sign>)>>,
    /// The requests to validate, create or delete a topic.
    pub(super) admin_requests: Cell<u32>,
    /// When each write or load began and ended, with its bytes.
    pub(super) writes: RefCell<Vec<(Range<f64>, f64)>>,
    /// The number of marker records written after a load to show that an application uses the
    /// topic. `writes` does not include them.
    pub(super) late_marks: Cell<usize>,
    pub(super) logs: Rc<RefCell<Logs>>,
    /// What the consumer groups show before the first load, and after it.
    pub(super) readers: [Readers; 2],
    has_foreign_record: Cell<bool>,
}

/// The producers and consumers of one load on the existing topic.
struct Traffic<'a> {
    gauges: &'a LoadGauges,
    author: Author,
    bytes_per_s: f64,
    /// The seconds of load that have been sent.
    sent_s: f64,
    /// The current partition, and the second of the load until which the producers stay on it.
    sticky: (usize, f64),
}

impl Running {
    pub(super) fn new(conditions: Conditions) -> Running {
        let (partitions, retention_bytes) =
            conditions.given.map_or((0, -1), |given| (given.partitions, given.retention_bytes));
        let mut logs = Logs::new(partitions, retention_bytes, conditions.bytes_per_s as u64);
        for partition in 0..partitions as usize {
            logs.append(partition, Author::Ackmark, STORED_BYTES);
        }
        Running::with_logs(conditions, Rc::new(RefCell::new(logs)))
    }

    /// Builds a cluster whose existing topic has `logs`, to which other runs may write too.
    pub(super) fn with_logs(conditions: Conditions, logs: Rc<RefCell<Logs>>) -> Running {
        let broker = |id| LiveBroker {
            endpoint: Endpoint { id, address: String::new(), rack: None },
            host: [127, 0, 0, 1].into(),
            round_trip: Duration::from_secs_f64(conditions.round_trip_s),
            log_dirs: if conditions.hides_space {
                Err("denied".to_owned())
            } else {
                Ok(Vec::new())
            },
        };
        let found = Inspection {
            bootstrap: ([127, 0, 0, 1], 0).into(),
            brokers: (1..=conditions.brokers as i32).map(broker).collect(),
            unreachable: Vec::new(),
            fenced: Vec::new(),
            topics: None,
            defaults: Defaults::default(),
            quotas: None,
            undeletable: None,
            permissions: conditions
                .denied
                .iter()
                .copied()
                .fold(Permissions::default(), Permissions::without),
            unconfirmed: Vec::new(),
        };
        let existing =
            conditions.given.filter(|given| given.partitions > 0).map(|_| GIVEN_NAME.to_owned());
        Running {
            conditions,
            found,
            now_s: Cell::default(),
            mutable_at_s: Cell::default(),
            run_topics: RunTopics::new("t"),
            topics: RefCell::new(existing.into_iter().collect::<BTreeSet<_>>()),
            locked_out_s: Cell::default(),
            longest_lag_s: Cell::default(),
            expiry: Cell::default(),
            loads: RefCell::default(),
            admin_requests: Cell::default(),
            writes: RefCell::default(),
            late_marks: Cell::default(),
            logs,
            readers: Default::default(),
            has_foreign_record: Cell::default(),
        }
    }

    fn pass(&self, seconds: f64) {
        self.now_s.update(|now_s| now_s + seconds);
    }

    fn is_away(&self) -> bool {
        self.conditions.outage_s.contains(&self.now_s.get())
    }

    /// Appends the application's one record to the topic once its time has come, and returns the
    /// partition. Returns `None` on every other call.
    fn write_foreign_record(&self) -> Option<usize> {
        let given = self.conditions.given.filter(|given| given.foreign_at_s <= self.now_s.get())?;
        let partition = (given.partitions as usize).checked_sub(1)?;
        if self.has_foreign_record.replace(true) {
            return None;
        }
        self.logs.borrow_mut().append(partition, Author::Application, SMALL_BATCH_BYTES);
        Some(partition)
    }

    /// Sends the load that is scheduled up to its second `until_s`, and consumes what has arrived.
    fn exchange(&self, traffic: &mut Traffic<'_>, until_s: f64) -> Option<Sign> {
        let Traffic { gauges, author, bytes_per_s, .. } = *traffic;
        while traffic.sent_s < until_s {
            let mut logs = self.logs.borrow_mut();
            if traffic.sent_s >= traffic.sticky.1 {
                let sticky_s = self.conditions.given?.sticky_s;
                traffic.sticky = (logs.draw_partition(), traffic.sent_s + sticky_s);
            }
            let end_s = until_s.min(traffic.sticky.1);
            let bytes = (bytes_per_s * (end_s - traffic.sent_s)).ceil() as u64;
            if !logs.send(gauges, traffic.sticky.0, author, bytes) {
                break;
            }
            traffic.sent_s = end_s;
        }
        if let Some(partition) = self.write_foreign_record() {
            // One of the load's batches was already on its way, and is appended after the
            // application's record.
            self.logs.borrow_mut().send(gauges, partition, author, SMALL_BATCH_BYTES);
            if !self.found.permissions.lacks(Operation::Read)
                && gauges.read_partitions.contains(partition)
            {
                let mut intake = Intake::default();
                intake.skip(Author::Application, 1, SMALL_BATCH_BYTES);
                gauges.fetched(partition, intake);
            }
        }
        sign_of(gauges)
    }

    fn free_connections(&self) -> u32 {
        let has_surged = self.now_s.get() >= self.conditions.surge_at_s;
        self.conditions.free_connections / if has_surged { 2 } else { 1 }
    }

    fn timeout_s(&self) -> f64 {
        answer_timeout(&self.found.brokers[0]).as_secs_f64()
    }

    /// Waits for the watcher's next poll, and connects to broker 1, to which the load has had
    /// `connections` open since `began_s`.
    fn knock(&self, previous: ConnectOutcome, connections: u32, began_s: f64) -> ConnectOutcome {
        if previous != ConnectOutcome::ShutOut {
            self.sleep(INTERVAL);
        }
        let mut knock = ConnectOutcome::Answered;
        if self.is_away() {
            self.pass(self.timeout_s());
            knock = match self.is_away() {
                true => ConnectOutcome::Silent,
                false if connections >= self.free_connections() => ConnectOutcome::ShutOut,
                false => ConnectOutcome::Answered,
            };
        } else if connections >= self.free_connections() {
            self.pass(self.timeout_s());
            knock = ConnectOutcome::ShutOut;
            let is_by_surge = connections < self.conditions.free_connections;
            let from_s =
                if is_by_surge { began_s.max(self.conditions.surge_at_s) } else { began_s };
            // A broker that is down answers nobody, so that time is not the load's fault.
            let Range { start, end } = self.conditions.outage_s;
            let away_s = (end.min(self.now_s.get()) - start.max(from_s)).max(0.0);
            self.locked_out_s.update(|most| most.max(self.now_s.get() - from_s - away_s));
        }
        knock
    }

    /// Sends the `acks=1` loads of a workload one after another under the safety checks. Like a
    /// consumer, each load waits for up to `DRAIN_S` until its records are replicated.
    fn watch_workload(&self, workload: &Workload, external: &External) -> Option<Sign> {
        let Conditions { bytes_per_s, quota_bytes_per_s, follower_bytes_per_s, .. } =
            self.conditions;
        let cell = workload.cells()[0];
        let offered = cell.pacing.rate_per_s().unwrap() as f64 * cell.record_bytes as f64;
        let accepted = offered.min(bytes_per_s).min(quota_bytes_per_s);
        let is_throttled = accepted < offered && quota_bytes_per_s < bytes_per_s;
        let duration = workload.load.duration;
        let load_s = duration.as_secs_f64();
        let began_s = self.now_s.get();
        let (mut harm, mut knock) = (Harm::default(), ConnectOutcome::Answered);
        // The bytes that the followers lack, and the time since which that lag has had no new bytes.
        let (mut unreplicated, mut grown_at_s) = (0.0_f64, began_s);
        for repeat in 0..workload.load.repeats {
            self.topics.borrow_mut().insert(external.topic("cell", &repeat.to_string()));
            let (from_s, mut sent, mut time_s) = (self.now_s.get(), 0.0, 0.0);
            let is_busy =
                |sent: f64, unreplicated: f64| sent < offered * load_s || unreplicated > 0.0;
            while is_busy(sent, unreplicated) && time_s < load_s + DRAIN_S {
                let before_s = self.now_s.get();
                knock = self.knock(knock, cell.connections as u32 + 6, began_s);
                let now_s = self.now_s.get();
                time_s = now_s - from_s;
                let bytes = (accepted * (now_s - before_s)).min(offered * load_s - sent);
                sent = if bytes > 0.0 { sent + bytes } else { offered * load_s };
                self.writes.borrow_mut().push((before_s..now_s, bytes));
                unreplicated =
                    (unreplicated + bytes - follower_bytes_per_s * (now_s - before_s)).max(0.0);
                grown_at_s = if bytes > 0.0 { now_s } else { grown_at_s };
                self.longest_lag_s.update(|most| most.max(unreplicated / offered));

                let (at_s, waiting_s) = (now_s - began_s, time_s.min(load_s) - sent / offered);
                let is_waiting = waiting_s > 1e-6;
                let (idle_s, overdue_s) = (now_s - grown_at_s, time_s - load_s);
                let signs = [
                    harm.on_connect(at_s, 1, knock),
                    harm.on_lag(at_s, 1, unreplicated / offered),
                    harm.on_under_replicated(usize::from(
                        self.is_away() && self.conditions.is_restart,
                    )),
                    (is_throttled && is_waiting).then(|| harm.on_throttled(at_s)).flatten(),
                    harm::on_backlog(waiting_s, duration),
                    (unreplicated > 0.0 && harm.on_overdue(at_s, idle_s))
                        .then_some(Sign::FollowersBehind { broker: 1, seconds: idle_s }),
                    (is_waiting && harm.on_overdue(at_s, overdue_s))
                        .then_some(Sign::BehindSchedule { seconds: overdue_s }),
                ];
                if let Some(sign) = signs.into_iter().flatten().next() {
                    return Some(sign);
                }
            }
        }
        None
    }

    /// Runs `model` under the safety checks, until its load ends or they stop it.
    fn watch(
        &self,
        model: &mut Cluster<'_>,
        connections: u32,
        throttled_limit_s: Option<f64>,
        mut traffic: Option<Traffic<'_>>,
    ) -> Option<Sign> {
        let began_s = self.now_s.get();
        let mut harm = Harm::default();
        let mut knock = ConnectOutcome::Answered;
        while model.at.time < model.load_s {
            knock = self.knock(knock, connections, began_s);
            let time_s = self.now_s.get() - began_s;
            while model.at.time < time_s - 1e-6 {
                model.advance(time_s - model.at.time);
            }
            let lag_s = model.at.acknowledged - model.at.replicated;
            self.longest_lag_s.update(|most| most.max(lag_s));
            let signs = [
                traffic
                    .as_mut()
                    .and_then(|traffic| self.exchange(traffic, time_s.min(model.load_s))),
                harm.on_connect(time_s, 1, knock),
                harm.on_lag(time_s, 1, lag_s),
                harm.on_under_replicated(usize::from(self.is_away() && self.conditions.is_restart)),
                throttled_limit_s.and_then(|limit_s| {
                    harm::on_throttle(time_s - model.at.acknowledged.max(2.0), limit_s)
                }),
            ];
            if let Some(sign) = signs.into_iter().flatten().next() {
                return Some(sign);
            }
        }
        None
    }
}

fn author(is_among_others: bool) -> Author {
    if is_among_others { Author::AckmarkAmongOthers } else { Author::Ackmark }
}

impl TopicAdmin for Running {
    fn delete(&self, names: &[String]) -> Result<Vec<Deletion>, ClientError> {
        self.admin_requests.update(|count| count + 1);
        if self.is_away() {
            return Err(ClientError::Connect {
                address: "the controller".into(),
                source: io::Error::other("away"),
            });
        }
        let throttle =
            Duration::from_secs_f64((self.mutable_at_s.get() - self.now_s.get()).max(0.0));
        let delete = |name| match throttle.is_zero() {
            false => ErrorCode::from_code(89),
            true if self.topics.borrow_mut().remove(name) => ErrorCode::None,
            true => ErrorCode::UnknownTopicOrPartition,
        };
        Ok(names
            .iter()
            .map(|name| Deletion { error: delete(name), message: None, throttle })
            .collect())
    }

    fn elapsed(&self) -> Duration {
        Duration::from_secs_f64(self.now_s.get())
    }

    fn sleep(&self, time: Duration) {
        self.pass(time.as_secs_f64());
    }
}

impl Remote for Running {
    fn found(&self) -> &Inspection {
        &self.found
    }

    fn user(&self) -> Option<&str> {
        None
    }

    fn probe(&self, _: &Workload, wishes: TopicWishes) -> Result<External, ClientError> {
        self.expiry.set(wishes.expiry);
        self.admin_requests.update(|count| count + 1);
        self.reach()
    }

    fn reach(&self) -> Result<External, ClientError> {
        Ok(External::unasked(self.found.bootstrap, &Access::default())
            .with_topics(&self.run_topics))
    }

    fn read_topic(&self, name: &str) -> Result<TopicFacts, ClientError> {
        let Conditions { brokers, hides_space, .. } = self.conditions;
        let given = self.conditions.given.unwrap();
        let permissions = self.found.permissions;
        self.write_foreign_record();
        let partition = |index: u32| {
            let ids = (index..index + 3).map(|rank| BrokerId(1 + (rank % brokers) as i32));
            let replicas: Vec<_> = ids.into_iter().collect();
            let may_read = !permissions.lacks(Operation::Read);
            let log = self.logs.borrow().facts(index as usize, !hides_space, may_read);
            PartitionFacts { leader: replicas[0].0, in_sync: 3, replicas, log: Some(log) }
        };
        let settings = [
            ("cleanup.policy", if given.is_compacted { "compact,delete" } else { "delete" }),
            ("retention.bytes", &given.retention_bytes.to_string()),
            ("retention.ms", "86400000"),
            ("min.insync.replicas", "2"),
            ("max.message.bytes", "1048588"),
            ("flush.messages", "1000"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
        let is_hidden = permissions.lacks(Operation::DescribeConfigs);
        Ok(TopicFacts {
            name: name.to_owned(),
            permissions,
            is_internal: given.is_internal,
            partitions: (0..given.partitions).map(partition).collect(),
            settings: if is_hidden { BTreeMap::new() } else { settings.into() },
            overrides: BTreeMap::new(),
        })
    }

    fn find_readers(&self, _: &TopicFacts) -> Result<Readers, ClientError> {
        Ok(self.readers[self.loads.borrow().len().min(1)].clone())
    }

    fn write_keyless(
        &self,
        name: &str,
        partitions: Range<i32>,
        is_among_others: bool,
    ) -> Result<(), ClientError> {
        if self.conditions.given.unwrap().is_compacted {
            let error = ErrorCode::InvalidRecord;
            return Err(ClientError::Refused { what: name.to_owned(), error, message: None });
        }
        if self.loads.borrow().is_empty() {
            let now_s = self.now_s.get();
            self.writes.borrow_mut().push((now_s..now_s, SMALL_BATCH_BYTES as f64));
        } else {
            self.late_marks.update(|count| count + partitions.len());
        }
        for partition in partitions {
            let mut logs = self.logs.borrow_mut();
            logs.append(partition as usize, author(is_among_others), SMALL_BATCH_BYTES);
        }
        Ok(())
    }

    fn blind_spots(&self) -> Vec<BlindSpot> {
        let hiding = self.found.brokers.iter().filter(|broker| broker.log_dirs.is_err());
        hiding.map(|broker| BlindSpot::FreeSpace { broker: broker.endpoint.id }).collect()
    }

    fn count_connections(&self, wanted: u32) -> Result<Option<ConnectionLimit>, ClientError> {
        let answered = if self.is_away() { 0 } else { self.free_connections() };
        if answered >= wanted {
            return Ok(None);
        }
        self.pass(self.timeout_s());
        self.locked_out_s.update(|most| most.max(self.timeout_s()));
        let is_per_address = self.conditions.is_limit_per_address;
        Ok(Some(ConnectionLimit { broker: 1, answered, is_per_address }))
    }

    fn trouble(&self) -> Option<Sign> {
        self.is_away().then_some(Sign::Silent { broker: 1 })
    }

    fn load(&self, plan: Plan) -> Result<Loaded, DriveError> {
        let Conditions { round_trip_s, quota_bytes_per_s, ref outage_s, .. } = self.conditions;
        let Plan { workload, unbroken, external, .. } = plan;
        let Some(method) = unbroken else {
            let stop = self.watch_workload(&workload, &external);
            let mut result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
            result.status_reason = stop.as_ref().map(|_| INTERRUPTED.to_owned());
            return Ok(Loaded { result, stop, start_offset_ms: None, end_readings: Vec::new() });
        };
        let cell = workload.cells()[0];
        let records_per_s = cell.pacing.rate_per_s().unwrap() as f64;
        let bytes_per_s = records_per_s * cell.record_bytes as f64;
        let began_s = self.now_s.get();
        assert_eq!(external.load.skips_reads, self.found.permissions.lacks(Operation::Read));
        let topic = external.topic("load", &self.loads.borrow().len().to_string());
        if external.load.end_offsets.is_none() {
            self.admin_requests.update(|count| count + 1);
            self.topics.borrow_mut().insert(topic);
            self.mutable_at_s
                .set(began_s + f64::from(cell.partitions) / self.conditions.mutations_per_s);
        }

        let leaders = f64::from(cell.partitions.min(self.conditions.brokers));
        let producers = workload.load.producers;
        let consumers = external.load.fetch_connections as u32;
        let request_s = COMMIT_S.max((COMMIT_S + round_trip_s) / 5.0);
        let by_producers = leaders * f64::from(producers) * BATCH_BYTES / request_s;
        let most = by_producers.min(quota_bytes_per_s).min(self.conditions.bytes_per_s);
        let is_throttled = most < bytes_per_s && most == quota_bytes_per_s;
        let world = World {
            bytes_per_s: 1e11,
            sync_s: 1e-5,
            copies: 1.0,
            cpus: most / 80e6,
            follower_bytes_per_s: self.conditions.follower_bytes_per_s,
            consumer_bytes_per_s: leaders * f64::from(consumers) * SEND_BUFFER_BYTES / round_trip_s,
            pause_s: outage_s.end - outage_s.start,
            period_s: PERIOD_S,
            // Without a page cache, appends stall whenever the disk does.
            memory_bytes: 0.0,
            ..World::default()
        };
        let load = Load {
            bytes_per_s,
            record_bytes: cell.record_bytes as f64,
            is_synced: false,
            waits_for_all: cell.acks == Acks::All,
            is_fast: false,
            is_kafka: false,
            partitions: cell.partitions.into(),
            segment_bytes: 1e12,
            linger_s: 0.005,
        };
        let drive = DriveState {
            now_s: PERIOD_S - outage_s.end + self.now_s.get(),
            ..DriveState::default()
        };
        let load_s = (workload.load.warmup + workload.load.duration).as_secs_f64();
        let mut model = Cluster::new(&world, load, drive, load_s);
        let limit_s = method.p99_limit.unwrap_or_default().as_secs_f64();
        let traffic = self.conditions.given.map(|_| Traffic {
            gauges: external.load.gauges.as_deref().unwrap(),
            author: author(external.load.is_among_others),
            bytes_per_s,
            sent_s: 0.0,
            sticky: (0, 0.0),
        });
        // Five more connections are used for metadata and monitoring.
        let stop = self.watch(
            &mut model,
            producers + consumers + 5,
            is_throttled.then_some(limit_s),
            traffic,
        );
        self.writes
            .borrow_mut()
            .push((began_s..self.now_s.get(), model.at.time.min(load_s) * bytes_per_s));

        let mut machine = Simulated::new(world, 0);
        machine.load_s_max = model.at.time;
        machine.state.borrow_mut().drive = drive;
        let mut session = machine.open(workload, method)?;
        session.repeat(&AtomicBool::new(false), &|_| {})?;
        let mut result = session.result().unwrap();
        // The model reports on the brokers' machine, and a client sees only its own.
        result.environment.cpu.allowed_count = u64::from(CLIENT_CPUS).into();
        let measured = &mut result.cells[0];
        measured.repeats[0].contamination = json!({});
        measured.devices.clear();
        measured.repeats[0].nodes.clear();
        measured.storage = None;
        let window = &mut measured.steady_state.as_mut().unwrap().windows[0];
        window.stalls.clear();
        window.write_back = None;
        window.client_view = Some(ClientView {
            throttled_responses: is_throttled.into(),
            fastest_response_ms: Some(1e3 * (COMMIT_S + round_trip_s)),
            ..ClientView::default()
        });
        if external.load.skips_reads {
            let absent =
                json!({"factor": "consumer", "asked": "", "verdict": "unobserved", "detail": ""});
            measured.observed.retain(|seen| seen.factor != "consumer");
            measured.observed.push(serde_json::from_value(absent).unwrap());
        }
        if most < bytes_per_s {
            let full = json!({"factor": "mode", "asked": "", "verdict": "differs", "detail": ""});
            measured.observed.retain(|seen| seen.factor != "mode");
            measured.observed.push(serde_json::from_value(full).unwrap());
            measured.factors.system = "kafka".to_owned();
            // The mean response time follows from Little's law, with five requests in flight on
            // each connection.
            measured.latency.acknowledged_service.mean_ns =
                Some(5e9 * request_s * by_producers / most);
        }
        self.loads.borrow_mut().push((bytes_per_s, stop.clone()));
        Ok(Loaded { result, stop, start_offset_ms: None, end_readings: Vec::new() })
    }

    fn delete_topics(&self) {
        self.run_topics.delete(self, &|_| {});
    }

    fn halted(&self) -> Option<End> {
        None
    }
}
