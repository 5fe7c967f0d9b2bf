//! Reads a cluster's health, default settings and free disk space without changing anything.
//!
//! Only the list of brokers is required. Any other request may be denied or unsupported, and a
//! managed service may then close the connection, so later requests do not depend on that
//! connection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{io, panic, thread};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, MetadataResponse, TopicName};

use super::access::Access;
use super::blocking::{Client, ClientError};
use super::endpoint::{Endpoint, LogDir, METADATA_DELAY};
use super::permissions::{Operation, Permissions};
use super::quotas::Quotas;
use super::routes::{self, Expected};
use super::topics::{creatable, validate_once};
use crate::kafka::wire::config_numbers::BROKER;
use crate::runtime::measure::threads;

const TIMEOUT: Duration = Duration::from_secs(10);
const DESCRIBE_CONFIGS_VERSION: i16 = 4;
/// The number of round trips that are timed to each broker. The shortest is reported.
const ROUND_TRIPS: usize = 3;

#[derive(Debug)]
pub(crate) struct Inspection {
    pub(crate) bootstrap: SocketAddr,
    /// The brokers that responded, in the order of their ids. There is at least one.
    pub(crate) brokers: Vec<LiveBroker>,
    /// The brokers that the cluster lists as live but that did not respond.
    pub(crate) unreachable: Vec<(i32, ClientError)>,
    /// The brokers that are registered or hold replicas, but are not live.
    pub(crate) fenced: Vec<i32>,
    /// A summary of the cluster's topics, or `None` if the cluster did not list them.
    pub(crate) topics: Option<Topics>,
    pub(crate) defaults: Defaults,
    /// The cluster's client quotas, or `None` if this user may not describe them.
    pub(crate) quotas: Option<Quotas>,
    /// The reason why the run could not delete its topics, or `None` if no obstacle is known.
    pub(crate) undeletable: Option<&'static str>,
    /// The user's permissions on the run's topics.
    pub(crate) permissions: Permissions,
    /// The brokers whose advertised address could not be confirmed to lead to that broker.
    pub(crate) unconfirmed: Vec<i32>,
}

/// The topic that the run will write to, for which an inspection checks permissions and settings.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RunTopic<'a> {
    /// A name like those of the topics that the run will create. The inspection validates its
    /// creation, but does not create it.
    New(&'a str),
    /// The name of an existing topic. The inspection sends no request to create or delete a topic.
    Given(&'a str),
}

#[derive(Debug)]
pub(crate) struct LiveBroker {
    pub(crate) endpoint: Endpoint,
    pub(crate) host: IpAddr,
    pub(crate) round_trip: Duration,
    /// Two successive readings of each log directory that accepts new partitions, or the reason why
    /// there are none. All brokers are read once before any is read a second time.
    pub(crate) log_dirs: Result<Vec<[LogDir; 2]>, String>,
}

/// The topics that the user may describe.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    pub(crate) names: Vec<String>,
    pub(crate) under_replicated_partitions: usize,
    pub(crate) listing_time: Duration,
    replicas: BTreeSet<i32>,
    /// A few topics, chosen so that each broker that leads anything in the cluster leads a
    /// partition of at least one of these topics.
    of_all_leaders: Vec<TopicName>,
}

/// The cluster's defaults for a new topic, and its limits on connections. A field is `None` if the
/// cluster does not reveal the setting.
#[derive(Debug, Default)]
pub(crate) struct Defaults {
    pub(crate) replication_factor: Option<u32>,
    pub(crate) min_isr: Option<u32>,
    pub(crate) compacts: Option<bool>,
    pub(crate) segment_bytes: Option<u64>,
    /// The `retention.bytes` of a topic that sets none, or `None` if it is unlimited or hidden.
    pub(crate) retention_bytes: Option<u64>,
    pub(crate) retention_check_ms: Option<u64>,
    pub(crate) delete_delay_ms: Option<u64>,
    pub(crate) deletes_topics: Option<bool>,
    /// Whether the brokers limit the number of connections from each IP address
    /// (`max.connections.per.ip`).
    pub(crate) limits_addresses: Option<bool>,
    /// A broker's `max.connections`.
    pub(crate) connections_max: Option<u32>,
}

impl Inspection {
    pub(crate) fn read(
        access: &Access,
        servers: &str,
        topic: RunTopic<'_>,
    ) -> Result<Inspection, ClientError> {
        let mut client = Client::bootstrap(access, servers, TIMEOUT)?;
        let (bootstrap, started) = (client.peer(), Instant::now());
        let mut found = Inspection::of_brokers(access, bootstrap, client.endpoints()?)?;
        if !found.unreachable.is_empty()
            && let Some(rest) = METADATA_DELAY.checked_sub(started.elapsed())
        {
            thread::sleep(rest);
            found = Inspection::of_brokers(access, bootstrap, client.endpoints()?)?;
        }
        let Some(first) = found.brokers.first() else {
            let source = io::Error::other("the cluster lists no live broker");
            let none = ClientError::Connect { address: servers.to_owned(), source };
            return Err(found.unreachable.into_iter().next().map_or(none, |(_, error)| error));
        };
        let asked = Instant::now();
        found.topics = client.metadata(None).ok().map(|all| Topics::of(&all, asked.elapsed()));
        let known_topics = match (&found.topics, topic) {
            (Some(topics), _) => topics.of_all_leaders.clone(),
            (None, RunTopic::Given(name)) => vec![TopicName(name.to_owned().into())],
            (None, RunTopic::New(_)) => Vec::new(),
        };
        if found.topics.is_none() {
            client = Client::bootstrap(access, servers, TIMEOUT)?;
        }
        let endpoints: Vec<_> = found.brokers.iter().map(|broker| &broker.endpoint).collect();
        found.unconfirmed = routes::check(access, &mut client, &endpoints, &known_topics)?;

        let (RunTopic::New(name) | RunTopic::Given(name)) = topic;
        found.permissions = client.permissions(name).unwrap_or_default();
        let mut settings = broker_settings(access, &first.endpoint).unwrap_or_default();
        let limits_addresses = limits_addresses(&settings);
        if let RunTopic::New(_) = topic {
            settings.extend(validated_settings((bootstrap, access), name));
        }
        found.defaults = Defaults { limits_addresses, ..Defaults::of(&settings) };
        if let RunTopic::New(_) = topic {
            found.undeletable = undeletable(access, &first.endpoint, name, &found);
        }
        found.quotas = first
            .endpoint
            .connect(access, TIMEOUT)
            .ok()
            .and_then(|mut client| Quotas::describe(&mut client));
        // Before Kafka 4, a fenced broker is not listed, and shows only in the replica lists of
        // partitions.
        let registered =
            first.endpoint.connect(access, TIMEOUT).and_then(|mut client| client.brokers());
        let fenced = registered.iter().flatten().filter(|broker| broker.fenced);
        let mut known: BTreeSet<_> = fenced.map(|broker| broker.id).collect();
        known.extend(found.topics.iter().flat_map(|topics| &topics.replicas));
        known.retain(|id| found.brokers.iter().all(|broker| broker.endpoint.id != *id));
        known.retain(|id| found.unreachable.iter().all(|(listed, _)| listed != id));
        found.fenced = known.into_iter().collect::<Vec<_>>();
        Ok(found)
    }

    fn of_brokers(
        access: &Access,
        bootstrap: SocketAddr,
        endpoints: Vec<Endpoint>,
    ) -> Result<Inspection, ClientError> {
        let visits = in_parallel(endpoints.clone(), |endpoint| -> Result<_, ClientError> {
            let mut client = endpoint.connect(access, TIMEOUT)?;
            let mut round_trip = Duration::MAX;
            for _ in 0..ROUND_TRIPS {
                round_trip = round_trip.min(client.round_trip()?);
            }
            let first = client.log_dirs();
            Ok((client, round_trip, first))
        })?;
        let (mut reached, mut unreachable) = (Vec::new(), Vec::new());
        for (endpoint, visit) in endpoints.into_iter().zip(visits) {
            match visit {
                Ok(visit) => reached.push((endpoint, visit)),
                Err(error @ (ClientError::Connect { .. } | ClientError::Broken { .. })) => {
                    unreachable.push((endpoint.id, endpoint.explain(error)));
                }
                Err(error) => return Err(endpoint.explain(error)),
            }
        }
        let brokers = in_parallel(reached, |(endpoint, (mut client, round_trip, first))| {
            let mut log_dirs = match first.and_then(|first| Ok(paired(first, &client.log_dirs()?)))
            {
                Ok(pairs) if pairs.is_empty() => Err("Kafka reports it from 3.3 on".to_owned()),
                pairs => pairs.map_err(|error| error.to_string()),
            };
            if let Ok(directories) = &mut log_dirs {
                let settings = broker_settings(access, &endpoint).unwrap_or_default();
                directories.retain(|[directory, _]| !is_cordoned(&directory.path, &settings));
            }
            LiveBroker { endpoint, host: client.peer().ip(), round_trip, log_dirs }
        })?;
        let (fenced, defaults) = (Vec::new(), Defaults::default());
        Ok(Inspection {
            bootstrap,
            brokers,
            unreachable,
            fenced,
            topics: None,
            defaults,
            quotas: None,
            undeletable: None,
            permissions: Permissions::default(),
            unconfirmed: Vec::new(),
        })
    }

    /// Returns the longest of the brokers' round trips.
    pub(crate) fn round_trip(&self) -> Duration {
        self.brokers.iter().map(|broker| broker.round_trip).max().unwrap_or_default()
    }
}

/// Returns whether `cordoned.log.dirs` in `settings` names the log directory `path`, which then
/// gets no new partitions (KIP-1066). The setting may name the directory by a relative path.
fn is_cordoned(path: &str, settings: &[(String, String)]) -> bool {
    let lists = settings.iter().filter(|(key, _)| key == "cordoned.log.dirs");
    let mut names = lists.flat_map(|(_, list)| list.split(',')).map(str::trim);
    let is_it = |name: &str| match Path::new(name) {
        whole if whole.is_absolute() => Path::new(path) == whole,
        end => !name.is_empty() && Path::new(path).ends_with(end),
    };
    names.any(|name| name == "*" || is_it(name))
}

/// Returns whether a broker with `settings` limits the connections from each IP address, or `None`
/// if `settings` is empty.
fn limits_addresses(settings: &[(String, String)]) -> Option<bool> {
    let is_limit = |(key, value): &(String, String)| match key.as_str() {
        "max.connections.per.ip" => value.parse().is_ok_and(|count: i32| count < i32::MAX),
        "max.connections.per.ip.overrides" => !value.trim().is_empty(),
        _ => false,
    };
    (!settings.is_empty()).then(|| settings.iter().any(is_limit))
}

/// Returns the reason why this user cannot delete topics, if there is one. The check may try to
/// delete `topic`, which changes nothing because that topic does not exist.
fn undeletable(
    access: &Access,
    broker: &Endpoint,
    topic: &str,
    found: &Inspection,
) -> Option<&'static str> {
    let is_enabled = found.defaults.deletes_topics.or_else(|| {
        let response =
            broker.connect(access, TIMEOUT).ok()?.delete_topics(&[topic.to_owned()]).ok()?;
        Some(response.responses.first()?.error_code != ResponseError::TopicDeletionDisabled.code())
    });
    if is_enabled == Some(false) {
        return Some("the cluster has delete.topic.enable=false");
    }
    found.permissions.lacks(Operation::Delete).then_some("this user lacks the Delete permission")
}

fn paired(first: Vec<LogDir>, second: &[LogDir]) -> Vec<[LogDir; 2]> {
    let pair = |earlier: LogDir| {
        let later = second.iter().find(|later| later.path == earlier.path)?;
        Some([earlier, later.clone()])
    };
    first.into_iter().filter_map(pair).collect()
}

/// Calls `ask` for each of `items` on a thread of its own, and returns the results in order. The
/// waits for distant or unresponsive brokers thus overlap.
pub(crate) fn in_parallel<T: Send, R: Send>(
    items: Vec<T>,
    ask: impl Fn(T) -> R + Sync,
) -> Result<Vec<R>, ClientError> {
    let ask = &ask;
    thread::scope(|scope| {
        let start = |item| threads::start_in(scope, "inspection", move || ask(item));
        let started: io::Result<Vec<_>> = items.into_iter().map(start).collect();
        let failed = |source| ClientError::Connect { address: "the brokers".to_owned(), source };
        let ended = started.map_err(failed)?.into_iter().map(|thread| thread.join());
        Ok(ended.map(|result| result.unwrap_or_else(|cause| panic::resume_unwind(cause))).collect())
    })
}

impl Topics {
    fn of(metadata: &MetadataResponse, listing_time: Duration) -> Topics {
        let of_all_leaders = Expected::of(metadata).topics();
        let mut topics = Topics { listing_time, of_all_leaders, ..Topics::default() };
        for topic in &metadata.topics {
            topics.names.extend(topic.name.as_ref().map(|name| name.0.to_string()));
            for partition in &topic.partitions {
                let is_short = partition.isr_nodes.len() < partition.replica_nodes.len();
                topics.under_replicated_partitions +=
                    usize::from(is_short || partition.leader_id.0 < 0);
                topics.replicas.extend(partition.replica_nodes.iter().map(|id| id.0));
            }
        }
        topics
    }
}

/// Returns the settings that a new `topic` would get, from a CreateTopics request that only
/// validates. Unlike reading a broker's settings, this needs no permission on the cluster.
fn validated_settings(bootstrap: (SocketAddr, &Access), topic: &str) -> Vec<(String, String)> {
    let mut values = Vec::new();
    let validated = validate_once(bootstrap, &[creatable(topic, (1, -1), &[])], TIMEOUT);
    for result in validated.into_iter().flatten().filter(|result| result.error_code == 0) {
        values.push(("default.replication.factor".into(), result.replication_factor.to_string()));
        let configs = result.configs.into_iter().flatten();
        values.extend(
            configs.filter_map(|config| Some((config.name.to_string(), config.value?.to_string()))),
        );
    }
    values
}

impl Defaults {
    /// Extracts the defaults from the settings in `values`. If a number occurs more than once,
    /// because the broker's value differs from the controller's, the higher one is used.
    fn of(values: &[(String, String)]) -> Defaults {
        let mut by_key: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (key, value) in values {
            // A broker's setting has the name of the topic's setting with the prefix `log.`.
            by_key.entry(key.trim_start_matches("log.")).or_default().push(value);
        }
        let highest =
            |key: &str| by_key.get(key)?.iter().filter_map(|value| value.parse::<u64>().ok()).max();
        let count = |key: &str| u32::try_from(highest(key)?).ok();
        let policies = by_key.get("cleanup.policy");
        Defaults {
            replication_factor: count("default.replication.factor"),
            min_isr: count("min.insync.replicas"),
            compacts: policies.map(|all| all.iter().any(|policy| policy.contains("compact"))),
            deletes_topics: by_key
                .get("delete.topic.enable")
                .map(|all| !all.iter().any(|value| value.eq_ignore_ascii_case("false"))),
            limits_addresses: None,
            connections_max: count("max.connections"),
            segment_bytes: highest("segment.bytes"),
            retention_bytes: highest("retention.bytes"),
            retention_check_ms: highest("retention.check.interval.ms"),
            delete_delay_ms: highest("segment.delete.delay.ms")
                .max(highest("file.delete.delay.ms")),
        }
    }
}

/// Returns the settings of `broker`, followed by those that are set for all brokers.
fn broker_settings(
    access: &Access,
    broker: &Endpoint,
) -> Result<Vec<(String, String)>, ClientError> {
    let resources = [broker.id.to_string(), String::new()].map(|name| {
        DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(name.into())
            .with_configuration_keys(None)
    });
    let request = DescribeConfigsRequest::default().with_resources(resources.into());
    let response = broker.connect(access, TIMEOUT)?.request(DESCRIBE_CONFIGS_VERSION, request)?;
    let configs = response.results.into_iter().flat_map(|result| result.configs);
    Ok(configs
        .filter_map(|config| Some((config.name.to_string(), config.value?.to_string())))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_directories_are_cordoned() {
        for (list, expected) in
            [("", false), ("/b", false), ("/c, /a/b/", true), ("b", true), ("*", true)]
        {
            assert_eq!(
                is_cordoned("/a/b", &[("cordoned.log.dirs".into(), list.into())]),
                expected,
                "{list}"
            );
        }
    }

    #[test]
    fn only_a_finite_limit_or_an_override_limits_addresses() {
        for (key, value, expected) in [
            ("max.connections.per.ip", "60", true),
            ("max.connections.per.ip", "2147483647", false),
            ("max.connections.per.ip.overrides", "10.0.0.1:5", true),
            ("max.connections.per.ip.overrides", "", false),
            ("max.connections", "60", false),
        ] {
            assert_eq!(limits_addresses(&[(key.into(), value.into())]), Some(expected), "{key}");
        }
        assert_eq!(limits_addresses(&[]), None);
    }

    #[test]
    fn the_stronger_of_two_defaults_counts_and_a_withheld_one_is_unknown() {
        let values = [
            ("min.insync.replicas", "3"),
            ("min.insync.replicas", "1"),
            ("default.replication.factor", "-1"),
            ("log.cleanup.policy", "compact,delete"),
            ("cleanup.policy", "delete"),
        ];
        let defaults = Defaults::of(&values.map(|(key, value)| (key.to_owned(), value.to_owned())));
        assert_eq!(
            (defaults.min_isr, defaults.replication_factor, defaults.compacts),
            (Some(3), None, Some(true))
        );
    }
}
