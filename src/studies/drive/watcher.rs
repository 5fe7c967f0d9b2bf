//! Polls the cluster for the signs of [`harm`] during a verdict's load, or during all loads of a
//! workload. Each broker has its own thread, and so has each cluster-wide check.

use std::io;
use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use kafka_protocol::messages::TopicName;

use super::blind::{BlindSpot, BlindSpots, Readings};
use super::deletion::DeletionWatch;
use super::harm::{self, ConnectOutcome, Harm, Sign};
use super::old_connection::OldConnection;
use super::other_topics::{Listings, OtherTopics};
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::current_load::{CurrentLoad, WatchedLoad};
use crate::load::client::endpoint::{Endpoint, LogEdge};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::inspection::{Inspection, LiveBroker};
use crate::load::client::routes::{Expected, Route};
use crate::runtime::measure::clock;
use crate::runtime::measure::threads::Periodic;

pub(crate) const INTERVAL: Duration = Duration::from_millis(500);
/// The longest delay that a healthy broker adds to a new connection. Kafka delays one by up to a
/// second to enforce `max.connection.creation.rate`.
const ACCEPT_DELAY_MAX: Duration = Duration::from_millis(1_050);
/// The polls of a load, counted from its start, at which the watcher checks the advertised address
/// of any leader that has acknowledged nothing yet.
const TRACED_INTERVALS: Range<u32> = 3..20;
/// The number of checks in which a broker must not know the topic before its address counts as
/// wrong. A broker may learn of a new topic late.
const DENIALS_MIN: u32 = 10;

/// Returns how long each step of opening a connection to `broker` may take.
pub(crate) fn answer_timeout(broker: &LiveBroker) -> Duration {
    ACCEPT_DELAY_MAX + 2 * broker.round_trip
}

/// Opens a connection and waits for the answer to one request. This does not log in, because each
/// login would be a request to the cluster's identity service.
pub(super) fn knock(
    broker: &Endpoint,
    access: &Access,
    timeout: Duration,
) -> Result<Client, ClientError> {
    broker.connect(&Access { login: None, ..access.clone() }, timeout)
}

pub(super) struct Watch {
    pub(super) current: CurrentLoad,
    /// The flag that ends all loads of a workload. This is `None` for a verdict, of which a sign
    /// ends only the one load, since a capacity search may continue.
    pub(super) workload_stop: Option<Arc<AtomicBool>>,
    /// The seconds that a record may wait before it counts as behind schedule.
    pub(super) allowed_s: f64,
    /// The cluster's other topics; `None` if they are not watched or cannot be listed.
    pub(super) others: Option<Arc<OtherTopics>>,
    /// Whether the cluster may have other clients. If not, only the advertised addresses and the
    /// existence of the topic are watched.
    pub(super) is_in_use: bool,
    pub(super) blind: BlindSpots,
}

pub(super) struct Watcher {
    threads: Periodic,
    shared: Arc<Shared>,
}

struct Shared {
    watch: Watch,
    access: Access,
    started: Instant,
    harm: Mutex<Harm>,
    sign: OnceLock<Sign>,
}

struct BrokerWatch {
    shared: Arc<Shared>,
    endpoint: Endpoint,
    timeout: Duration,
    standing: OldConnection,
    is_denied: bool,
    sight: Readings,
    /// The loads that the broker's followers have not fully replicated, followed by the current one.
    loads: Vec<FollowedLoad>,
}

struct FollowedLoad {
    load: Arc<WatchedLoad>,
    /// The end offset of each partition that the broker has acknowledged, at the latest reading.
    ends: Vec<(i32, i64)>,
    /// The time of the reading at which `ends` last changed.
    grown_at: Instant,
}

/// Checks whether the advertised address of each leader that has acknowledged nothing really leads
/// to that broker. On an empty cluster, the run's own topic may be the first way to tell.
struct RouteWatch {
    shared: Arc<Shared>,
    bootstrap: String,
    /// Each broker whose address is not yet confirmed, with the number of checks that reached the
    /// wrong broker.
    pending: Vec<(Endpoint, u32)>,
    intervals: u32,
}

impl Watcher {
    pub(super) fn start(access: &Access, found: &Inspection, watch: Watch) -> io::Result<Watcher> {
        let shared = Arc::new(Shared {
            watch,
            access: access.clone(),
            started: Instant::now(),
            harm: Mutex::default(),
            sign: OnceLock::new(),
        });
        let mut threads = Periodic::default();
        // Ask the last broker first, because the load already asks the bootstrap broker for its
        // metadata.
        let endpoints: Vec<_> =
            found.brokers.iter().rev().map(|broker| broker.endpoint.clone()).collect();
        let mut routes = RouteWatch {
            shared: Arc::clone(&shared),
            bootstrap: found.bootstrap.to_string(),
            pending: endpoints.iter().map(|broker| (broker.clone(), 0)).collect(),
            intervals: 0,
        };
        threads.add("routes", INTERVAL, move |is_last| {
            if !is_last && routes.shared.sign.get().is_none() {
                routes.look();
            }
        })?;
        let of_topic = Arc::clone(&shared);
        let mut deletion = DeletionWatch::new(access.clone(), endpoints.clone());
        threads.add("deletion", INTERVAL, move |is_last| {
            if of_topic.sign.get().is_none()
                && let Some(load) = of_topic.watch.current.get()
                && (load.gauges.is_topic_replaced() || deletion.poll(&load.gauges, is_last))
            {
                of_topic.report(Some(Sign::TopicDeleted));
            }
        })?;
        if !shared.watch.is_in_use {
            return Ok(Watcher { threads, shared });
        }
        if let Some(others) = shared.watch.others.clone() {
            let shared = Arc::clone(&shared);
            let mut listings =
                Listings::new(others, access.clone(), endpoints, shared.watch.blind.clone());
            threads.add("other-topics", INTERVAL, move |is_last| {
                if !is_last
                    && shared.sign.get().is_none()
                    && let Some(partitions) = listings.poll()
                {
                    shared.apply(|harm, _| harm.on_under_replicated(partitions));
                }
            })?;
        }
        for broker in &found.brokers {
            let spot = BlindSpot::FollowerLag { broker: broker.endpoint.id };
            let mut watch = BrokerWatch {
                shared: Arc::clone(&shared),
                endpoint: broker.endpoint.clone(),
                timeout: answer_timeout(broker),
                standing: OldConnection::default(),
                is_denied: false,
                sight: shared.watch.blind.readings_of(spot),
                loads: Vec::new(),
            };
            threads.add("other-clients", INTERVAL, move |is_last| {
                if !is_last && watch.shared.sign.get().is_none() {
                    watch.look();
                }
            })?;
        }
        let of_backlog = Arc::clone(&shared);
        threads.add("backlog", INTERVAL / 2, move |_| of_backlog.check_backlog())?;
        Ok(Watcher { threads, shared })
    }

    /// Stops watching, and returns the reason for which the load was stopped, if any.
    pub(super) fn finish(self) -> Option<Sign> {
        drop(self.threads);
        let Watch { current, workload_stop, blind, .. } = &self.shared.watch;
        let watched = self.shared.sign.get().cloned();
        let Some(load) = current.get().filter(|_| workload_stop.is_none()) else { return watched };
        let (gauges, records_per_s) = (&load.gauges, load.records_per_s());
        if let Some(sign) = sign_of(gauges).or(watched.clone().filter(Sign::is_final)) {
            return Some(sign);
        }
        if gauges.is_exclusive && gauges.unread_records() as f64 > harm::BACKLOG_S * records_per_s {
            blind.add(BlindSpot::UnreadRecords);
        }
        watched.filter(|_| gauges.has_stopped())
    }
}

/// Returns the reason, if the load's own producers or consumers have found one, why its topic must
/// get no more records.
pub(crate) fn sign_of(gauges: &LoadGauges) -> Option<Sign> {
    if gauges.is_topic_replaced() {
        return Some(Sign::TopicDeleted);
    }
    if gauges.is_exclusive {
        let foreign = gauges.foreign_partition().map(|partition| Sign::ForeignRecord { partition });
        return foreign.or(gauges.has_met_mark().then_some(Sign::SharedTopic)).or_else(|| {
            let checked = gauges.checked.as_ref()?;
            Some(Sign::UncheckedRecords {
                partition: checked.exhausted_partition()?,
                retention_bytes: checked.allowance?.retention_bytes,
            })
        });
    }
    let room = gauges.room.as_ref()?;
    Some(Sign::NoRoom { partition: room.full_partition()?, retention_bytes: room.retention_bytes })
}

impl Shared {
    fn report(&self, sign: Option<Sign>) {
        let Some(sign) = sign.filter(|sign| !self.is_harmless(sign)) else { return };
        self.sign.get_or_init(|| sign);
        match &self.watch.workload_stop {
            Some(stop) => stop.store(true, Relaxed),
            None => self.watch.current.get().iter().for_each(|load| load.gauges.ask_to_stop()),
        }
    }

    /// Returns whether `sign` is a backlog that delays no application, since the cluster has none.
    /// A workload may overload such a cluster on purpose, whereas a verdict has its answer by then.
    fn is_harmless(&self, sign: &Sign) -> bool {
        matches!(sign, Sign::FollowersBehind { .. } | Sign::BehindSchedule { .. })
            && self.is_workload()
            && self.watch.others.as_ref().is_some_and(|others| !others.may_have_applications())
    }

    fn is_workload(&self) -> bool {
        self.watch.workload_stop.is_some()
    }

    fn apply(&self, rule: impl FnOnce(&mut Harm, f64) -> Option<Sign>) {
        self.report(rule(&mut lock(&self.harm), self.started.elapsed().as_secs_f64()));
    }

    /// Returns the records per second by which the topic of `load` grows, including those of other
    /// load generators (`--share`) and other producers.
    fn offsets_per_s(&self, load: &WatchedLoad) -> f64 {
        let (gauges, records_per_s) = (&load.gauges, load.records_per_s());
        let skipped = gauges.skipped_records.load(Relaxed) as f64 / gauges.read_fraction();
        let of_all_shares = gauges.read_partitions.count as f64 * records_per_s;
        of_all_shares.max(records_per_s + skipped / self.started.elapsed().as_secs_f64())
    }

    /// Checks how far the clients of the current load are behind, and whether a quota throttles them.
    fn check_backlog(&self) {
        let Some(load) = self.watch.current.get() else { return };
        let (gauges, allowed_s, now) = (&load.gauges, self.watch.allowed_s, clock::now());
        let waiting_s = gauges.waiting_records.load(Relaxed) as f64 / load.records_per_s();
        let read_per_s = gauges.read_fraction() * self.offsets_per_s(&load);
        let throttled_s = [
            gauges.produce_throttle.is_in_force(now).then_some(waiting_s),
            gauges
                .fetch_throttle
                .is_in_force(now)
                .then(|| gauges.unread_records() as f64 / read_per_s),
        ];
        let throttled_s = throttled_s.into_iter().flatten().reduce(f64::max);
        self.report(throttled_s.and_then(|behind_s| harm::on_throttle(behind_s, allowed_s)));
        // A verdict's load is long and has a schedule, and it ends by itself under a backlog.
        if !self.is_workload() {
            return;
        }
        if throttled_s.is_some() {
            self.apply(Harm::on_throttled);
        }
        self.report(harm::on_backlog(waiting_s - allowed_s, load.duration));
        let seconds = gauges.overdue_ms.load(Relaxed) as f64 / 1e3 - allowed_s;
        self.apply(|harm, now_s| {
            harm.on_overdue(now_s, seconds).then_some(Sign::BehindSchedule { seconds })
        });
    }
}

impl RouteWatch {
    fn look(&mut self) {
        let Shared { watch, access, .. } = &*self.shared;
        let Some(load) = watch.current.get() else { return };
        let Some(topic) = load.gauges.topic.get() else { return };
        // An acknowledgement from a broker confirms its address without a further request.
        self.pending.retain(|(broker, _)| load.gauges.acknowledged_by(broker.id).is_empty());
        self.intervals += 1;
        if self.pending.is_empty() || !TRACED_INTERVALS.contains(&self.intervals) {
            return;
        }
        let metadata = Client::bootstrap(access, &self.bootstrap, 2 * ACCEPT_DELAY_MAX)
            .and_then(|mut client| client.metadata(Some(vec![TopicName(topic.clone().into())])));
        let expected = match metadata {
            Ok(metadata) => Expected::of(&metadata),
            // Never repeat a refused login, because that can lock the account.
            Err(ClientError::Login { .. }) => return self.pending.clear(),
            Err(_) => return,
        };
        if expected.topics().is_empty() {
            return;
        }
        self.pending.retain(|(broker, _)| expected.is_leader(broker.id));
        self.pending.retain_mut(|(broker, astray)| {
            let (reached, least) = match expected.trace(access, broker) {
                Route::ToBroker(other) => (Some(other), 2),
                Route::ToCluster(_) | Route::WithoutTopic => (None, DENIALS_MIN),
                Route::WithoutLeadership => return true,
                Route::Confirmed | Route::Unknown => return false,
            };
            *astray += 1;
            self.shared.report(
                (*astray >= least).then_some(Sign::Misrouted { broker: broker.id, reached }),
            );
            true
        });
    }
}

impl BrokerWatch {
    fn look(&mut self) {
        let mut outcome = self.knock();
        if outcome == ConnectOutcome::ShutOut {
            outcome = self.knock();
        }
        if outcome != ConnectOutcome::Answered {
            return;
        }
        // Never repeat a refused login, because that can lock the account.
        let read = if self.is_denied { Ok(false) } else { self.read_replication() };
        self.is_denied |= matches!(read, Err(ClientError::Login { .. }));
        self.sight.count(read.unwrap_or(false));
    }

    fn knock(&mut self) -> ConnectOutcome {
        let outcome = match knock(&self.endpoint, &self.shared.access, self.timeout) {
            Ok(_) => ConnectOutcome::Answered,
            Err(_) if self.standing.is_answered() => ConnectOutcome::ShutOut,
            Err(_) => ConnectOutcome::Silent,
        };
        self.shared.apply(|harm, now_s| harm.on_connect(now_s, self.endpoint.id, outcome));
        outcome
    }

    /// Reads the followers' lag, and returns whether the broker revealed its high watermarks.
    fn read_replication(&mut self) -> Result<bool, ClientError> {
        let mut client = match self.standing.take() {
            Some(client) => client,
            None => self.endpoint.connect(&self.shared.access, self.timeout)?,
        };
        let is_shown = self.read_lag(&mut client)?;
        self.standing = OldConnection::new(client);
        Ok(is_shown)
    }

    fn read_lag(&mut self, client: &mut Client) -> Result<bool, ClientError> {
        let (shared, broker) = (&self.shared, self.endpoint.id);
        let Some(current) = shared.watch.current.get() else { return Ok(true) };
        if self.loads.last().is_none_or(|last| !Arc::ptr_eq(&last.load, &current)) {
            let load = Arc::clone(&current);
            self.loads.push(FollowedLoad { load, ends: Vec::new(), grown_at: Instant::now() });
        }
        let mut is_shown = true;
        for index in (0..self.loads.len()).rev() {
            let followed = &mut self.loads[index];
            let lag = followed.read_lag(client, broker)?;
            let records = lag.unwrap_or(0.0);
            if records > 0.0 && shared.is_workload() {
                let seconds = followed.grown_at.elapsed().as_secs_f64();
                shared.apply(|harm, now_s| {
                    harm.on_overdue(now_s, seconds)
                        .then_some(Sign::FollowersBehind { broker, seconds })
                });
            }
            if Arc::ptr_eq(&followed.load, &current) {
                is_shown = lag.is_some();
                let led =
                    followed.ends.len().max(1) as f64 / current.gauges.partition_count() as f64;
                let seconds = records / (led * shared.offsets_per_s(&current));
                shared.apply(|harm, now_s| harm.on_lag(now_s, broker, seconds));
            } else if records == 0.0 {
                self.loads.remove(index);
            }
        }
        Ok(is_shown)
    }
}

impl FollowedLoad {
    /// Returns the number of records that `broker` has acknowledged beyond its high watermarks, or
    /// `None` if it does not reveal those.
    fn read_lag(&mut self, client: &mut Client, broker: i32) -> Result<Option<f64>, ClientError> {
        let gauges = &self.load.gauges;
        let ends = gauges.acknowledged_by(broker);
        if ends != self.ends {
            (self.ends, self.grown_at) = (ends, Instant::now());
        }
        let Some(topic) = gauges.topic.get().filter(|_| !self.ends.is_empty()) else {
            return Ok(Some(0.0));
        };
        let partitions = self.ends.iter().map(|(index, _)| *index);
        let marks = client.offsets(topic, partitions, LogEdge::Latest)?;
        let lags = self.ends.iter().filter_map(|(index, end)| {
            Some(end.saturating_sub(marks.get(index)?.ok()?).max(0) as f64)
        });
        Ok(lags.reduce(|sum, lag| sum + lag))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `sign` stops a load. `topics` lists all topics of the cluster, unless some may
    /// be hidden.
    fn stops(is_workload: bool, topics: Option<&[&str]>, sign: &Sign) -> bool {
        let others = OtherTopics::new("ackmark-", None, Duration::ZERO);
        if let Some(names) = topics {
            others
                .note_complete_listing(&names.iter().copied().map(From::from).collect::<Vec<_>>());
        }
        let stop = Arc::new(AtomicBool::new(false));
        let watch = Watch {
            current: CurrentLoad::default(),
            workload_stop: is_workload.then(|| Arc::clone(&stop)),
            allowed_s: 0.0,
            others: Some(Arc::new(others)),
            is_in_use: true,
            blind: BlindSpots::default(),
        };
        let shared = Shared {
            watch,
            access: Access::default(),
            started: Instant::now(),
            harm: Mutex::default(),
            sign: OnceLock::new(),
        };
        shared.report(Some(sign.clone()));
        let has_stopped = shared.sign.get().is_some();
        assert_eq!(stop.load(Relaxed), has_stopped && is_workload);
        has_stopped
    }

    #[test]
    fn only_a_workload_may_build_a_backlog_and_only_on_a_cluster_without_applications() {
        let leftover = format!("ackmark-cell-0-{}", uuid::Uuid::nil());
        let unused = ["__consumer_offsets", leftover.as_str()];
        let lag = Sign::FollowersBehind { broker: 1, seconds: 9.0 };
        for backlog in [&Sign::BehindSchedule { seconds: 9.0 }, &lag] {
            assert!(!stops(true, Some(&[]), backlog) && !stops(true, Some(&unused), backlog));
            assert!(stops(true, Some(&["orders"]), backlog), "an application has a topic");
            assert!(stops(true, Some(&["ackmark-orders"]), backlog), "no run created that topic");
            assert!(stops(true, None, backlog), "a topic may be hidden");
            assert!(stops(false, Some(&unused), backlog), "a verdict has its answer");
        }
        for sign in [Sign::Throttled, Sign::Silent { broker: 1 }, Sign::ShutOut { broker: 1 }] {
            assert!(stops(true, Some(&unused), &sign), "{sign}");
        }
    }
}
