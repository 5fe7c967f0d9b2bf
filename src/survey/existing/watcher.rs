//! Reads the signs of [`harm`] during a load, on one thread for each broker.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use super::briefing::is_of_a_run;
use super::harm::{self, Harm, IsrBaseline, Knock, Sign};
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::endpoint::Endpoint;
use crate::load::client::gauges::LoadGauges;
use crate::load::client::inspection::LiveBroker;
use crate::runtime::measure::clock;
use crate::runtime::measure::threads::Periodic;

pub(in crate::survey) const INTERVAL: Duration = Duration::from_millis(500);
/// Cited: Kafka delays a connection by up to a second for `max.connection.creation.rate`.
const ACCEPT_DELAY_MAX: Duration = Duration::from_millis(1_050);
/// The metadata of all topics can be large, so it is read for at most this fraction of the time.
const METADATA_TIME_DIVISOR: u32 = 20;
const METADATA_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long each step of a new connection to `broker` may take.
pub(in crate::survey) fn answer_timeout(broker: &LiveBroker) -> Duration {
    ACCEPT_DELAY_MAX + 2 * broker.round_trip
}

/// Opens a connection that has answered a request. It does not log in, which would cost the cluster's
/// identity service a request each time.
pub(super) fn knock(
    broker: &Endpoint,
    access: &Access,
    timeout: Duration,
) -> Result<Client, ClientError> {
    broker.connect(&Access { login: None, ..access.clone() }, timeout)
}

/// The topics that are not ackmark's. Their baseline lasts for all loads of a search.
pub(super) struct OtherTopics {
    own_prefix: String,
    baseline: Mutex<IsrBaseline>,
}

impl OtherTopics {
    pub(super) fn new(own_prefix: &str) -> OtherTopics {
        OtherTopics { own_prefix: own_prefix.to_owned(), baseline: Mutex::default() }
    }

    /// The number of their partitions that have become under-replicated.
    pub(super) fn shrunken(&self, client: &mut Client) -> Result<usize, ClientError> {
        let metadata = client.metadata(None)?;
        let mut baseline = lock(&self.baseline);
        let mut count = 0;
        for topic in &metadata.topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            if is_of_a_run(name, &self.own_prefix) {
                continue;
            }
            for partition in &topic.partitions {
                let in_sync = if partition.leader_id.0 < 0 { 0 } else { partition.isr_nodes.len() };
                let replicas = partition.replica_nodes.len();
                count += usize::from(baseline.has_shrunk(
                    name,
                    partition.partition_index,
                    in_sync,
                    replicas,
                ));
            }
        }
        Ok(count)
    }
}

pub(super) struct WatchedLoad {
    pub(super) gauges: Arc<LoadGauges>,
    pub(super) records_per_s: f64,
    pub(super) partitions: u32,
    /// How long a record may take without being behind.
    pub(super) allowed_s: f64,
    /// `None` if the cluster does not list its topics.
    pub(super) others: Option<Arc<OtherTopics>>,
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
    /// The thread that holds the lock reads the metadata.
    metadata_due: Mutex<Instant>,
    sign: OnceLock<Sign>,
}

struct BrokerWatch {
    shared: Arc<Shared>,
    endpoint: Endpoint,
    timeout: Duration,
    standing: Option<Client>,
    is_denied: bool,
}

impl Watcher {
    pub(super) fn start(
        access: &Access,
        brokers: &[LiveBroker],
        load: WatchedLoad,
    ) -> io::Result<Watcher> {
        let started = Instant::now();
        let shared = Arc::new(Shared {
            load,
            access: access.clone(),
            started,
            harm: Mutex::default(),
            metadata_due: Mutex::new(started),
            sign: OnceLock::new(),
        });
        let mut threads = Periodic::default();
        for broker in brokers {
            let mut watch = BrokerWatch {
                shared: Arc::clone(&shared),
                endpoint: broker.endpoint.clone(),
                timeout: answer_timeout(broker),
                standing: None,
                is_denied: false,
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

    /// Why it ended the load, if it did.
    pub(super) fn finish(self) -> Option<Sign> {
        drop(self.threads);
        if self.shared.load.gauges.has_stopped() { self.shared.sign.get().cloned() } else { None }
    }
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

    fn throttling(&self) -> Option<Sign> {
        let WatchedLoad { gauges, records_per_s, allowed_s, .. } = &self.load;
        let now = clock::now();
        let mut behind: f64 = 0.0;
        if gauges.produce_throttle.is_in_force(now) {
            behind = gauges.waiting_records.load(Relaxed) as f64;
        }
        if gauges.fetch_throttle.is_in_force(now) {
            behind = behind.max(gauges.unread_records() as f64);
        }
        harm::on_throttle(behind / records_per_s, *allowed_s)
    }
}

impl BrokerWatch {
    fn look(&mut self) {
        let mut outcome = self.knock();
        if outcome == Knock::ShutOut {
            outcome = self.knock();
        }
        if outcome == Knock::Answered
            && !self.is_denied
            && let Err(error) = self.read_replication()
        {
            // Repeating a refused login can lock the account.
            self.is_denied = matches!(error, ClientError::Login { .. });
        }
    }

    fn knock(&mut self) -> Knock {
        let outcome = match knock(&self.endpoint, &self.shared.access, self.timeout) {
            Ok(_) => Knock::Answered,
            Err(_) if self.standing.as_mut().is_some_and(|old| old.round_trip().is_ok()) => {
                Knock::ShutOut
            }
            Err(_) => {
                self.standing = None;
                Knock::Silent
            }
        };
        self.shared.apply(|harm, now_s| harm.on_knock(now_s, self.endpoint.id, outcome));
        outcome
    }

    fn read_replication(&mut self) -> Result<(), ClientError> {
        let mut client = match self.standing.take() {
            Some(client) => client,
            None => self.endpoint.connect(&self.shared.access, self.timeout)?,
        };
        self.read_other_topics(&mut client)?;
        self.read_lag(&mut client)?;
        self.standing = Some(client);
        Ok(())
    }

    fn read_other_topics(&self, client: &mut Client) -> Result<(), ClientError> {
        let asked = Instant::now();
        if let Some(others) = &self.shared.load.others
            && let Ok(mut due) = self.shared.metadata_due.try_lock()
            && *due <= asked
        {
            let partitions = others.shrunken(client);
            *due = asked + (METADATA_TIME_DIVISOR * asked.elapsed()).max(METADATA_INTERVAL_MIN);
            let partitions = partitions?;
            self.shared.apply(|harm, _| harm.on_under_replicated(partitions));
        }
        Ok(())
    }

    fn read_lag(&self, client: &mut Client) -> Result<(), ClientError> {
        let WatchedLoad { gauges, records_per_s, partitions, .. } = &self.shared.load;
        let ends = gauges.acknowledged_by(self.endpoint.id);
        if let Some(topic) = gauges.topic.get()
            && !ends.is_empty()
        {
            let marks = client.high_watermarks(topic, ends.iter().map(|(index, _)| *index))?;
            let lags = ends.iter().filter_map(|(index, end)| {
                Some(end.saturating_sub(*marks.get(index)?).max(0) as f64)
            });
            let own_per_s = records_per_s * ends.len() as f64 / f64::from(*partitions);
            let seconds = lags.sum::<f64>() / own_per_s;
            self.shared.apply(|harm, now_s| harm.on_lag(now_s, self.endpoint.id, seconds));
        }
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
