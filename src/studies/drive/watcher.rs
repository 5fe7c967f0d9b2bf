//! Polls the cluster for the signs of [`harm`] during a load. Each broker has its own thread, and
//! so has each cluster-wide check.

use std::io;
use std::ops::Range;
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

pub(super) struct WatchedLoad {
    pub(super) gauges: Arc<LoadGauges>,
    pub(super) records_per_s: f64,
    pub(super) partitions: u32,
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
    load: WatchedLoad,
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
    pub(super) fn start(
        access: &Access,
        found: &Inspection,
        load: WatchedLoad,
    ) -> io::Result<Watcher> {
        let shared = Arc::new(Shared {
            load,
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
            if of_topic.sign.get().is_none() && deletion.poll(&of_topic.load.gauges, is_last) {
                of_topic.report(Some(Sign::TopicDeleted));
            }
        })?;
        if !shared.load.is_in_use {
            return Ok(Watcher { threads, shared });
        }
        if let Some(others) = shared.load.others.clone() {
            let shared = Arc::clone(&shared);
            let mut listings =
                Listings::new(others, access.clone(), endpoints, shared.load.blind.clone());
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
                sight: shared.load.blind.readings_of(spot),
            };
            threads.add("other-clients", INTERVAL, move |is_last| {
                if !is_last && watch.shared.sign.get().is_none() {
                    watch.look();
                }
            })?;
        }
        let of_quotas = Arc::clone(&shared);
        threads.add("quotas", INTERVAL / 2, move |_| of_quotas.report(of_quotas.throttling()))?;
        Ok(Watcher { threads, shared })
    }

    /// Stops watching, and returns the reason for which the load was stopped, if any.
    pub(super) fn finish(self) -> Option<Sign> {
        drop(self.threads);
        let WatchedLoad { gauges, records_per_s, blind, .. } = &self.shared.load;
        let watched = self.shared.sign.get().cloned();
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
        if let Some(sign) = sign {
            self.sign.get_or_init(|| sign);
            self.load.gauges.ask_to_stop();
        }
    }

    fn apply(&self, rule: impl FnOnce(&mut Harm, f64) -> Option<Sign>) {
        self.report(rule(&mut lock(&self.harm), self.started.elapsed().as_secs_f64()));
    }

    /// Returns the records per second by which the topic grows, including those of other load
    /// generators (`--share`) and other producers.
    fn offsets_per_s(&self) -> f64 {
        let WatchedLoad { gauges, records_per_s, .. } = &self.load;
        let skipped = gauges.skipped_records.load(Relaxed) as f64 / gauges.read_fraction();
        let of_all_shares = gauges.read_partitions.count as f64 * records_per_s;
        of_all_shares.max(records_per_s + skipped / self.started.elapsed().as_secs_f64())
    }

    fn throttling(&self) -> Option<Sign> {
        let WatchedLoad { gauges, records_per_s, allowed_s, .. } = &self.load;
        let now = clock::now();
        let mut behind_s: f64 = 0.0;
        if gauges.produce_throttle.is_in_force(now) {
            behind_s = gauges.waiting_records.load(Relaxed) as f64 / records_per_s;
        }
        if gauges.fetch_throttle.is_in_force(now) {
            let read_per_s = gauges.read_fraction() * self.offsets_per_s();
            behind_s = behind_s.max(gauges.unread_records() as f64 / read_per_s);
        }
        harm::on_throttle(behind_s, *allowed_s)
    }
}

impl RouteWatch {
    fn look(&mut self) {
        let Shared { load, access, .. } = &*self.shared;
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

    fn read_lag(&self, client: &mut Client) -> Result<bool, ClientError> {
        let WatchedLoad { gauges, partitions, .. } = &self.shared.load;
        let ends = gauges.acknowledged_by(self.endpoint.id);
        let Some(topic) = gauges.topic.get().filter(|_| !ends.is_empty()) else { return Ok(true) };
        let marks = client.offsets(topic, ends.iter().map(|(index, _)| *index), LogEdge::Latest)?;
        let lags = ends.iter().filter_map(|(index, end)| {
            Some(end.saturating_sub(marks.get(index)?.ok()?).max(0) as f64)
        });
        let own_per_s = self.shared.offsets_per_s() * ends.len() as f64 / f64::from(*partitions);
        let seconds = lags.sum::<f64>() / own_per_s;
        self.shared.apply(|harm, now_s| harm.on_lag(now_s, self.endpoint.id, seconds));
        Ok(marks.values().any(Result::is_ok))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
