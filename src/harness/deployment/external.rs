//! A cluster that the run does not start: Kafka, ackmark or another product with the same protocol.
//!
//! Validate-only requests find out which topic settings it accepts: see [`External::ask`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::kafka::types::striping::Stripe;
use crate::kafka::types::{BrokerId, DurabilityMode, ErrorCode, MonotonicTime};
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::current_load::CurrentLoad;
use crate::load::client::endpoint::{Endpoint, METADATA_DELAY};
use crate::load::client::existing_topic::TopicFacts;
use crate::load::client::gauges::LoadGauges;
use crate::load::client::run_topics::RunTopics;
use crate::load::client::topics::{assigned, creatable, validate_topic, would_be_created};
use crate::load::client::write_limit::WriteLimit;

use super::kafka;

/// A topic setting that no cluster has. Validating it shows whether the cluster rejects unknown
/// settings at all.
const BOGUS_KEY: &str = "ackmark.nobody.has.this";
const FLUSH_INTERVAL_KEY: &str = "flush.ms";
const RETENTION_TIME_KEY: &str = "retention.ms";
const CLEANUP_KEY: &str = "cleanup.policy";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a broker that responded is used without another check.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(250);

type Setting = (String, String);

/// A running cluster, and the topic settings that it accepts.
#[derive(Clone, Debug)]
pub struct External {
    bootstrap: SocketAddr,
    access: Access,
    /// Each broker's advertised endpoint and resolved address.
    brokers: Vec<(Endpoint, SocketAddr)>,
    /// The broker that responded most recently, and the time of that check.
    live: Arc<Mutex<(SocketAddr, Instant)>>,
    left_out: Vec<Setting>,
    added_settings: Vec<Setting>,
    /// The topic settings that the user gave. These override the run's own settings, and are never
    /// omitted.
    required_settings: BTreeMap<String, String>,
    topics: RunTopics,
    /// The name of the existing topic that receives the load, if any. This topic is never added to
    /// `topics`, because those are deleted after the run.
    given_topic: Option<Box<str>>,
    assignment: Vec<Vec<BrokerId>>,
    /// The error code and message with which the cluster rejected the validation of the run's first
    /// topic, if it did.
    refusal: Option<(ErrorCode, Option<String>)>,
    pub(crate) load: Box<ExternalLoad>,
}

/// The options of one run's load generator that apply only to an external cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExternalLoad {
    pub(crate) write_limit: Option<Arc<WriteLimit>>,
    /// The live counters of a run with one topic. If this is `None`, each load gets its own.
    pub(crate) gauges: Option<Arc<LoadGauges>>,
    /// The load whose counters the safety checks read.
    pub(crate) current: CurrentLoad,
    /// The number of connections that the consumers open to each broker.
    pub(crate) fetch_connections: usize,
    /// The end offsets of the run's topic, if it exists already.
    pub(crate) end_offsets: Option<Vec<i64>>,
    /// The `retention.bytes` that a new topic gets from the cluster, if that is known and limited.
    pub(crate) default_retention_bytes: Option<u64>,
    /// A number that is added to each cell's seed, so that consumers can tell this run's records
    /// from those of other runs on the same topic.
    pub(crate) seed_offset: u64,
    /// Whether no consumer runs, because the principal may not read the topic.
    pub(crate) skips_reads: bool,
    /// Whether the load generator marks its batches to tell its consumers that the topic also holds
    /// other producers' records.
    pub(crate) is_among_others: bool,
    /// The partitions of an existing topic that the consumers read.
    pub(crate) read_partitions: Stripe,
    /// The seed of the record keys, if other load generators (`--share`) write to the same topic.
    /// All of them then use the same keys.
    pub(crate) key_seed: Option<u64>,
    /// The time at which the warm-up must begin, if one was agreed. No record is sent earlier, and
    /// a load that misses this time does not start.
    pub(crate) start_at: Option<MonotonicTime>,
    /// Whether the load continues no matter how far it falls behind its schedule.
    pub(crate) outlasts_backlog: bool,
}

impl External {
    /// Asks the cluster at `bootstrap` which of the topic `settings` it accepts, and returns the
    /// cluster with the answer.
    ///
    /// Each setting that Apache Kafka does not have is sent in a validate-only request for a topic
    /// named after `name`. The setting counts as unknown if the request fails with INVALID_CONFIG,
    /// or if the cluster also accepts a bogus setting.
    ///
    /// # Errors
    /// [`ClientError`].
    pub fn ask(
        (bootstrap, access): (SocketAddr, &Access),
        name: &str,
        settings: &[(String, String)],
    ) -> Result<External, ClientError> {
        let asked: Vec<Setting> =
            settings.iter().filter(|setting| !is_kafka_setting(setting)).cloned().collect();
        let bogus = (BOGUS_KEY.to_owned(), "true".to_owned());
        let all = [&asked[..], &[bogus]].concat();
        let codes = would_be_created((bootstrap, access), name, &all, REQUEST_TIMEOUT)?;
        Ok(External { left_out: unknown(asked, &codes), ..External::unasked(bootstrap, access) })
    }

    /// Returns a cluster that is assumed to accept every topic setting, without contacting it.
    pub(crate) fn unasked(bootstrap: SocketAddr, access: &Access) -> External {
        External {
            bootstrap,
            access: access.clone(),
            brokers: Vec::new(),
            live: Arc::new(Mutex::new((bootstrap, Instant::now()))),
            left_out: Vec::new(),
            added_settings: Vec::new(),
            required_settings: BTreeMap::new(),
            topics: RunTopics::default(),
            given_topic: None,
            assignment: Vec::new(),
            refusal: None,
            load: Box::default(),
        }
    }

    /// Connects to every broker, so that a wrong advertised address is reported before any topic
    /// exists, and the run can go on without the bootstrap broker.
    pub(crate) fn with_brokers(self) -> Result<External, ClientError> {
        let mut client =
            Client::connect_as(&self.access, &self.bootstrap.to_string(), REQUEST_TIMEOUT)?;
        let started = Instant::now();
        let brokers = client.reach_brokers().or_else(|error| {
            thread::sleep(METADATA_DELAY.checked_sub(started.elapsed()).ok_or(error)?);
            client.reach_brokers()
        })?;
        Ok(External { brokers, ..self })
    }

    /// Adds the `flush.messages` and `flush.ms` topic settings that make Kafka flush as
    /// `durability` requires. ackmark's brokers get their durability mode at startup instead.
    pub(crate) fn with_flushes(self, durability: DurabilityMode) -> External {
        let added_settings = match durability {
            DurabilityMode::PageCacheFlush(flush) => vec![
                (kafka::FLUSH_KEY.to_owned(), flush.messages.to_string()),
                (FLUSH_INTERVAL_KEY.to_owned(), flush.interval.as_millis().to_string()),
            ],
            mode if mode.is_synced() => vec![(kafka::FLUSH_KEY.to_owned(), "1".to_owned())],
            _ => Vec::new(),
        };
        External { added_settings, ..self }
    }

    /// Sets `retention.ms` to `time`, so that the records expire if the topic is not deleted.
    /// `retention.bytes` would not do, as it keeps the active segments.
    pub(crate) fn with_expiry(mut self, time: Duration) -> External {
        self.added_settings.push((RETENTION_TIME_KEY.to_owned(), time.as_millis().to_string()));
        self
    }

    /// Sets `cleanup.policy=delete`. The cluster's default may be compaction, under which Kafka
    /// rejects records without a key.
    pub(crate) fn without_compaction(mut self) -> External {
        self.added_settings.push((CLEANUP_KEY.to_owned(), "delete".to_owned()));
        self
    }

    pub(crate) fn requiring(self, required_settings: BTreeMap<String, String>) -> External {
        External { required_settings, ..self }
    }

    /// Makes every cell append to the existing `topic`, which is not reconfigured. `settings` are
    /// the settings that a new topic would get.
    pub(crate) fn on_existing_topic(
        mut self,
        topic: &TopicFacts,
        mut settings: Vec<Setting>,
    ) -> External {
        settings.retain(|setting| {
            !is_kafka_setting(setting) && !topic.settings.contains_key(&setting.0)
        });
        self.load.end_offsets = Some(topic.logs().map(|log| log.end).collect());
        External {
            left_out: settings,
            given_topic: Some(topic.name.as_str().into()),
            assignment: topic
                .partitions
                .iter()
                .map(|partition| partition.replicas.clone())
                .collect(),
            ..self
        }
    }

    pub(crate) fn given_topic(&self) -> Option<&str> {
        self.given_topic.as_deref()
    }

    /// Omits as few of Kafka's topic settings as are needed for the cluster's topic policy to
    /// accept a topic with `settings` and `shape` (partitions, replication factor). Keeps
    /// `assignment` if the cluster accepts that too.
    ///
    /// Kafka charges each partition of a successful validation to the user's
    /// `controller_mutation_rate` quota. The first validation therefore has only
    /// `sample_partitions` partitions, and is the only one if it succeeds.
    pub(crate) fn within_policy(
        mut self,
        name: &str,
        shape: (i32, i16),
        sample_partitions: i32,
        settings: &[Setting],
        assignment: Vec<Vec<BrokerId>>,
    ) -> Result<External, ClientError> {
        let known = settings.iter().filter(|(key, _)| self.knows(key));
        let mut wanted: Vec<Setting> = known.chain(&self.added_settings).cloned().collect();
        wanted.retain(|(key, _)| !self.required_settings.contains_key(key));
        let required = self.required_settings();
        let topic =
            |shape, settings: &[Setting]| creatable(name, shape, &[settings, &required].concat());
        let broker = (self.bootstrap, &self.access);
        let sample = assigned(topic((sample_partitions, shape.1), &wanted), &assignment);
        if matches!(validate_topic(broker, sample, REQUEST_TIMEOUT), Ok((ErrorCode::None, _))) {
            return Ok(External { assignment, ..self });
        }
        let validate = |settings: &[Setting], assignment: &[Vec<BrokerId>]| {
            validate_topic(broker, assigned(topic(shape, settings), assignment), REQUEST_TIMEOUT)
        };
        let rejected = rejected(&wanted, |settings| Ok(validate(settings, &[])?.0))?;
        wanted.retain(|setting| !rejected.contains(setting));
        // A managed service that forbids manual replica assignments may close the connection
        // instead of returning an error.
        if !assignment.is_empty()
            && matches!(validate(&wanted, &assignment), Ok((ErrorCode::None, _)))
        {
            self.assignment = assignment;
        } else {
            self.refusal =
                Some(validate(&wanted, &[])?).filter(|(error, _)| *error != ErrorCode::None);
        }
        self.added_settings.retain(|setting| !rejected.contains(setting));
        self.left_out.extend(rejected);
        Ok(self)
    }

    /// Returns the replica lists that are assigned round-robin to a new topic's partitions. If
    /// there are none, the cluster chooses the replicas.
    pub(crate) fn assignment(&self) -> &[Vec<BrokerId>] {
        &self.assignment
    }

    /// Returns the error with which creating the run's first topic would fail, according to its
    /// validation.
    pub(crate) fn refusal(&self) -> Option<ClientError> {
        let (error, message) = self.refusal.clone()?;
        Some(ClientError::Refused { what: "the topic was refused".to_owned(), error, message })
    }

    /// The brokers that were running when the run began.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        self.brokers.iter().map(|(broker, _)| broker.clone()).collect()
    }

    pub(crate) fn required_settings(&self) -> Vec<Setting> {
        self.required_settings.clone().into_iter().collect()
    }

    /// Returns the settings for a new topic: those of the cell's `own` that the cluster accepts,
    /// those that the run adds, and the user's, which take precedence.
    pub(crate) fn topic_settings(&self, own: &[Setting]) -> Vec<Setting> {
        let chosen = own.iter().filter(|(key, _)| self.knows(key)).chain(&self.added_settings);
        let kept = chosen.filter(|(key, _)| !self.required_settings.contains_key(key));
        kept.cloned().chain(self.required_settings()).collect()
    }

    /// The resolved addresses of [`External::endpoints`].
    pub(crate) fn broker_addresses(&self) -> Vec<SocketAddr> {
        self.brokers.iter().map(|(_, address)| *address).collect()
    }

    /// Returns a broker that responds, preferring the one used last. If none responds, returns the
    /// one used last.
    pub(crate) fn live_broker(&self) -> SocketAddr {
        let mut live = self.live.lock().unwrap_or_else(PoisonError::into_inner);
        let (last, checked) = *live;
        if self.brokers.is_empty() || checked.elapsed() < LIVENESS_INTERVAL {
            return last;
        }
        let others = self.brokers.iter().map(|(broker, _)| broker.address.clone());
        let servers: Vec<String> = [last.to_string()].into_iter().chain(others).collect();
        let client = Client::bootstrap(&self.access, &servers.join(","), REQUEST_TIMEOUT / 2);
        *live = (client.map_or(last, |client| client.peer()), Instant::now());
        live.0
    }

    /// Returns this cluster, set to record the names of the topics that it creates in `topics`.
    pub(crate) fn with_topics(self, topics: &RunTopics) -> External {
        External { topics: topics.clone(), ..self }
    }

    /// Returns the existing topic's name, if there is one. Otherwise records and returns the name
    /// for a new topic, which `run_id` makes unique.
    pub(crate) fn topic(&self, name: &str, run_id: &str) -> String {
        self.given_topic()
            .map(str::to_owned)
            .unwrap_or_else(|| self.topics.add(&format!("{name}-{run_id}")))
    }

    /// The broker that the run first connected to.
    pub fn bootstrap(&self) -> SocketAddr {
        self.bootstrap
    }

    /// Returns the clients' encryption and authentication settings.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Whether the cluster accepts the topic setting `key`.
    pub fn knows(&self, key: &str) -> bool {
        self.left_out.iter().all(|(unknown, _)| unknown != key)
    }

    /// Whether the cluster rejected a topic setting that Apache Kafka has, which indicates a topic
    /// policy.
    pub(crate) fn has_topic_policy(&self) -> bool {
        self.left_out.iter().any(is_kafka_setting)
    }

    /// Returns the topic settings that the cluster does not accept.
    pub fn left_out(&self) -> &[(String, String)] {
        &self.left_out
    }
}

fn is_kafka_setting((key, _): &Setting) -> bool {
    let more = [
        kafka::RETENTION_KEY,
        RETENTION_TIME_KEY,
        kafka::FLUSH_KEY,
        FLUSH_INTERVAL_KEY,
        CLEANUP_KEY,
    ];
    kafka::TOPIC_KEYS.iter().chain(&more).any(|known| known == key)
}

/// Returns the smallest set of Kafka's topic settings that must be removed from `wanted` for
/// `validate` to accept the remaining ones. The set is empty if removing settings does not help,
/// and creating the topic then reports the cluster's own message.
fn rejected(
    wanted: &[Setting],
    validate: impl Fn(&[Setting]) -> Result<ErrorCode, ClientError>,
) -> Result<Vec<Setting>, ClientError> {
    let optional: Vec<&Setting> =
        wanted.iter().filter(|setting| is_kafka_setting(setting)).collect();
    let mut subsets: Vec<u32> = (0..1 << optional.len()).collect();
    subsets.sort_by_key(|subset| subset.count_ones());
    for subset in subsets {
        let chosen = optional.iter().enumerate().filter(|(bit, _)| subset & (1 << bit) != 0);
        let without: Vec<Setting> = chosen.map(|(_, setting)| (*setting).clone()).collect();
        let rest: Vec<Setting> =
            wanted.iter().filter(|setting| !without.contains(setting)).cloned().collect();
        match validate(&rest)? {
            ErrorCode::None => return Ok(without),
            ErrorCode::PolicyViolation | ErrorCode::InvalidConfig | ErrorCode::InvalidRequest => {}
            _ => break,
        }
    }
    Ok(Vec::new())
}

/// Returns the settings of `asked` that the cluster does not know. `codes` has the validation
/// result of each setting, followed by that of the bogus setting.
fn unknown(asked: Vec<(String, String)>, codes: &[ErrorCode]) -> Vec<(String, String)> {
    let tells_apart = codes.last() == Some(&ErrorCode::InvalidConfig);
    let pairs = asked.into_iter().zip(codes);
    let is_unknown = |code: &ErrorCode| !tells_apart || *code == ErrorCode::InvalidConfig;
    pairs.filter(|(_, code)| is_unknown(code)).map(|(setting, _)| setting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn left_out(codes: [ErrorCode; 3]) -> Vec<String> {
        let asked = ["a", "b"].map(|key| (key.to_owned(), "1".to_owned())).to_vec();
        unknown(asked, &codes).into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn what_is_refused_as_a_setting_is_left_out_and_nothing_else() {
        use ErrorCode::{InvalidConfig, InvalidReplicationFactor, None};
        assert_eq!(left_out([None, InvalidConfig, InvalidConfig]), ["b"]);
        assert_eq!(left_out([InvalidConfig; 3]), ["a", "b"]);
        assert!(left_out([InvalidReplicationFactor, None, InvalidConfig]).is_empty());
    }

    #[test]
    fn only_the_settings_that_a_policy_rejects_are_left_out() {
        let [min_isr, unclean] = kafka::TOPIC_KEYS;
        let wanted = [min_isr, unclean, "flush.messages"].map(|key| (key.into(), "1".into()));
        let left_out = |forbidden: &[&str], required: &[&str]| -> Vec<String> {
            let policy = |settings: &[Setting]| {
                let has = |name: &&str| settings.iter().any(|(key, _)| key == name);
                let passes = !forbidden.iter().any(has) && required.iter().all(has);
                Ok(if passes { ErrorCode::None } else { ErrorCode::PolicyViolation })
            };
            rejected(&wanted, policy).unwrap().into_iter().map(|(key, _)| key).collect()
        };
        assert!(left_out(&[], &[]).is_empty());
        assert_eq!(left_out(&[unclean], &[min_isr]), [unclean]);
        assert_eq!(left_out(&["flush.messages", unclean], &[]), [unclean, "flush.messages"]);
        assert!(left_out(&[unclean], &["cleanup.policy"]).is_empty());
    }

    #[test]
    fn a_cluster_that_takes_anything_is_told_nothing_of_ours() {
        assert_eq!(left_out([ErrorCode::None; 3]), ["a", "b"]);
    }
}
