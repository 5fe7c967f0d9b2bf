//! Collects facts about how a repeat really ran, such as its topic's replicas and settings and the
//! CPU placement. They are read from the cluster and the kernel outside the measured period.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{DescribeConfigsRequest, MetadataRequest, TopicName};

use super::floors::distance::crossings;
use crate::analysis::results::observed::evidence::{
    Evidence, PlacementEvidence, StoreEvidence, TopicEvidence,
};
use crate::harness::deployment::System;
use crate::harness::deployment::embedded::{Cluster, Placement};
use crate::harness::machine::cpu::topology::{Affinities, process_cpus};
use crate::harness::runner::plan::cell::HWM_GATE;
use crate::harness::runner::reason::with_sources;
use crate::kafka::types::{BrokerId, ErrorCode, SystemKind};
use crate::kafka::wire::TypedRequest;
use crate::kafka::wire::config_numbers::TOPIC;
use crate::load::client::blocking::Client;
use crate::load::client::traffic::{BrokerStatus, statuses};
use crate::runtime::engine::allowed_cpus;
use crate::runtime::measure::delay::{self, Holds};
use crate::runtime::measure::evidence::LoadEvidence;
use crate::runtime::measure::store_health::{FAILURES, FALLBACK_BYTES, LAST_ERROR};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The version of the Metadata request, chosen because Kafka 2.1 to 4.x all support it.
const METADATA_VERSION: i16 = 7;
const DESCRIBE_CONFIGS_VERSION: i16 = 2;

type Statuses = BTreeMap<BrokerId, BrokerStatus>;

/// The brokers' counters and the emulated network's statistics before a repeat, which are
/// subtracted from those after it.
pub(crate) struct Baseline {
    system: SystemKind,
    shards: usize,
    statuses: Statuses,
    holds: Vec<(String, Holds)>,
}

impl Baseline {
    pub(crate) fn take(system: &System, shards: usize) -> Baseline {
        let kind = if system.knows(HWM_GATE) { SystemKind::Ackmark } else { SystemKind::Kafka };
        let statuses = broker_statuses(system, kind);
        let holds = holds(system, &statuses).unwrap_or_default();
        Baseline { system: kind, shards, statuses, holds }
    }

    /// Collects the facts about how the repeat that wrote to `topic` really ran, such as the
    /// topic's replicas and settings. Call it on the load generator's thread, whose CPU affinity it
    /// records.
    pub(crate) fn evidence(
        &self,
        system: &System,
        topic: &str,
        load: LoadEvidence,
        driver_cpus: Option<f64>,
    ) -> Evidence {
        let described = describe_topic(system, topic);
        // If the first request failed, do not wait for further timeouts.
        let (topic_configs, statuses) = match &described {
            Ok(_) => (topic_configs(system, topic), broker_statuses(system, self.system)),
            Err(reason) => (Err(reason.clone()), Statuses::new()),
        };
        let since = |(name, holds): (String, Holds)| match self
            .holds
            .iter()
            .find(|(known, _)| *known == name)
        {
            Some((_, earlier)) => (name, holds.since(earlier)),
            None => (name, holds),
        };
        Evidence {
            holds: holds(system, &statuses).map(|all| all.into_iter().map(since).collect()),
            system: self.system,
            load,
            driver_cpus,
            store: (!statuses.is_empty()).then(|| store_since(&self.statuses, &statuses)),
            brokers: statuses.into_values().collect(),
            topic: described,
            topic_configs,
            placement: system.seen().and_then(|cluster| placement(cluster, self.shards)),
        }
    }
}

fn broker_statuses(system: &System, kind: SystemKind) -> Statuses {
    match kind {
        SystemKind::Ackmark => statuses(&system.access(), system.bootstrap(), TIMEOUT),
        SystemKind::Kafka => Statuses::new(),
    }
}

/// Returns statistics of the emulated network delays that each process has applied since it
/// started, or `None` on a real network.
fn holds(system: &System, statuses: &Statuses) -> Option<Vec<(String, Holds)>> {
    let of_brokers = statuses.iter().filter_map(|(id, status)| {
        Some((format!("broker {id}"), Holds::parse(status.get(delay::STATUS_KEY)?)?))
    });
    Some(system.seen()?.distance()?.holds().into_iter().chain(of_brokers).collect())
}

fn store_since(before: &Statuses, after: &Statuses) -> StoreEvidence {
    let mut store = StoreEvidence::default();
    for (broker, status) in after {
        let increase = |key: &str| {
            let count = |status: &BrokerStatus| status.get(key)?.parse::<u64>().ok();
            let earlier = before.get(broker).and_then(count).unwrap_or(0);
            count(status).unwrap_or(0).saturating_sub(earlier)
        };
        store.failures += increase(FAILURES);
        store.fallback_bytes += increase(FALLBACK_BYTES);
        // Record the broker's last object store error if a request to the store failed in this
        // repeat, or if the broker replicated without the store. A broker that gave up on the store
        // in an earlier cell may have sent it no request in this one.
        if increase(FAILURES) > 0 || (store.last_error.is_none() && increase(FALLBACK_BYTES) > 0) {
            store.last_error = status.get(LAST_ERROR).filter(|error| !error.is_empty()).cloned();
        }
    }
    store
}

fn call<R: TypedRequest>(system: &System, version: i16, request: R) -> Result<R::Response, String> {
    Client::connect_as(&system.access(), &system.bootstrap().to_string(), TIMEOUT)
        .and_then(|mut client| client.request(version, request))
        .map_err(|error| with_sources(&error))
}

fn check(api: &str, code: i16) -> Result<(), String> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        error => Err(format!("{api} failed with {error}")),
    }
}

fn describe_topic(system: &System, name: &str) -> Result<TopicEvidence, String> {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(name.to_owned().into())));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false);
    let topic = call(system, METADATA_VERSION, request)?.topics.pop();
    let topic = topic.ok_or("the Metadata response lacks the topic")?;
    check("Metadata", topic.error_code)?;
    let replicas = topic.partitions.iter().map(|partition| {
        (
            BrokerId(partition.leader_id.0),
            partition.isr_nodes.iter().map(|id| BrokerId(id.0)).collect::<Vec<_>>(),
        )
    });
    let distance = system.seen().and_then(Cluster::distance);
    Ok(TopicEvidence {
        crossings: distance
            .map(|distance| crossings(&distance.settings, replicas))
            .unwrap_or_default(),
        partitions: topic.partitions.len(),
        replicas: topic
            .partitions
            .iter()
            .map(|partition| partition.replica_nodes.len())
            .min()
            .unwrap_or(0),
        in_sync: topic
            .partitions
            .iter()
            .map(|partition| partition.isr_nodes.len())
            .min()
            .unwrap_or(0),
    })
}

/// The topic's settings, including defaults.
fn topic_configs(system: &System, name: &str) -> Result<BTreeMap<String, String>, String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(name.to_owned().into())
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let result = call(system, DESCRIBE_CONFIGS_VERSION, request)?.results.pop();
    let result = result.ok_or("the DescribeConfigs response lacks the topic")?;
    check("DescribeConfigs", result.error_code)?;
    let configs = result.configs.into_iter();
    Ok(configs
        .filter_map(|config| Some((config.name.to_string(), config.value?.to_string())))
        .collect())
}

fn placement(cluster: &Cluster, shards: usize) -> Option<PlacementEvidence> {
    cluster.processes().next()?;
    let mut processes = vec![("driver".to_owned(), allowed_cpus().ok()?)];
    for (name, pid) in cluster.processes() {
        processes.push((name.to_owned(), process_cpus(pid)?));
    }
    let Affinities { cpus, cores, shares_cores, .. } = Affinities::of(processes);
    Some(PlacementEvidence {
        shares_cores,
        cores,
        cores_needed: Placement::cores_needed(cluster.brokers().len(), shards),
        cpus,
    })
}

/// The CPU placement on all remote `hosts`. The core counts are those of the most constrained host.
pub(crate) fn remote_placement(
    hosts: &[(&str, Affinities)],
    shards: usize,
    pin: bool,
) -> Option<PlacementEvidence> {
    let of_host = |(_, host): &(&str, Affinities)| {
        let needs = |name: &String| if name == "controller" { 1 } else { shards };
        let needed: usize = host.cpus.keys().map(needs).sum();
        // Count an unpinned node as sharing cores explicitly, because `shares_cores` is false for a
        // node that is alone on its host, whether it is pinned or not.
        (host.cores < needed, host.shares_cores || (!pin && host.is_unconfined), host.cores, needed)
    };
    let (is_short, shares_cores, cores, cores_needed) = hosts.iter().map(of_host).max()?;
    let mut cpus = BTreeMap::new();
    for (address, host) in hosts {
        cpus.extend(
            host.cpus.iter().map(|(name, allowed)| (format!("{name}@{address}"), allowed.clone())),
        );
    }
    Some(PlacementEvidence { cpus, shares_cores: shares_cores || is_short, cores, cores_needed })
}
