//! Records the state in which `ackmark drive` found an existing cluster, and words what the client
//! observed of its brokers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::blind::{self, BlindSpot};
use super::connections::ConnectionLimit;
use super::harm::Sign;
use super::shares::Share;
use super::shares::ledger::{Balance, Ledger};
use super::shares::topic_clock::EndReading;
use super::shares::whole::ShareFigures;
use crate::analysis::results::client_view::{BrokerEvent, ClientView};
use crate::analysis::results::culprit::broker_names;
use crate::kafka::types::striping::Stripe;
use crate::studies::shared::need::Need;
use crate::studies::shared::questions::{counted, mode_label};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::Part;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct Cluster {
    /// The bootstrap servers, as the user gave them.
    pub(crate) bootstrap: String,
    /// The number of brokers that responded.
    pub(crate) brokers: u32,
    /// The ids of the fenced brokers.
    pub(crate) fenced: Vec<i32>,
    /// The brokers that were not fenced, but did not respond.
    pub(crate) unreachable: Vec<i32>,
    /// The number of under-replicated partitions before the load.
    pub(crate) under_replicated_partitions: usize,
    /// The round-trip time from the client to the farthest broker, in milliseconds, measured before
    /// the load.
    pub(crate) round_trip_ms: Option<f64>,
    /// The topic's replication factor; `min_isr` is likewise the topic's. Earlier releases derived
    /// both from the number of brokers.
    pub(crate) replication_factor: Option<u32>,
    /// The topic's `min.insync.replicas`; null if an existing topic does not reveal it.
    pub(crate) min_isr: Option<u32>,
    /// Set if a broker accepted too few connections for the clients that were planned.
    pub(crate) connection_limit: Option<ConnectionLimit>,
    /// The number to which the producers were reduced because of the connection limit, if they
    /// were.
    pub(crate) producers_max: Option<u32>,
    /// The number to which the load generator's threads were reduced because of the connection
    /// limit, if they were.
    pub(crate) threads_max: Option<u32>,
    /// The number of consumer connections to each broker.
    pub(crate) fetch_connections: u32,
    /// The number of consumer connections to each broker that the round-trip time calls for.
    pub(crate) fetch_connections_wanted: u32,
    /// The client quotas that apply to the load, by Kafka's name for each; null if the cluster did
    /// not reveal them.
    pub(crate) quotas: Option<BTreeMap<String, f64>>,
    /// Why the load was stopped to protect the cluster's other clients, if it was.
    pub(crate) stop: Option<Sign>,
    /// The name of the existing topic that received the load; null if the run created its own
    /// topic.
    pub(crate) given_topic: Option<String>,
    /// The settings from `--topic-config`, or the existing topic's own settings as far as the
    /// cluster reveals them.
    pub(crate) topic_settings: BTreeMap<String, String>,
    /// The brokers that hold no replica of the existing topic.
    pub(crate) unreached: Vec<i32>,
    /// Whether the load ran without a consumer because the user lacks the Read permission on the
    /// topic.
    pub(crate) lacks_read: bool,
    /// What the safety checks could not observe.
    pub(crate) blind_spots: Vec<BlindSpot>,
    /// This process's share of the load (`--share`), if other processes ran the remainder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) share: Option<Share>,
    /// The load of all the processes that loaded the cluster together (`--share`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) whole_need: Option<Need>,
    /// The lower and upper bound, in milliseconds, of how late this process started its share of
    /// the load (`--share`) by the controller's clock, if the cluster revealed that clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) start_offset_ms: Option<[i64; 2]>,
    /// Whether this process, one of several (`--share`) on an existing topic, wrote to all
    /// partitions, and not only to those that it read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) shares_all_partitions: bool,
    /// For one of several processes (`--share`) on an existing topic, what it wrote to each
    /// partition and what it read of all those processes' records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ledger: Option<Ledger>,
    /// For one of several processes (`--share`) on an existing topic, its readings of the topic's
    /// end offsets over time. Present only if the controller's clock was not available.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) end_readings: Vec<EndReading>,
    /// In a survey that was merged from several processes' results (`--share`), the difference
    /// between the records that they say they wrote and read.
    #[serde(skip)]
    pub(crate) balance: Balance,
    /// The results of each process that ran a part of the load (`--share`). Empty unless the survey
    /// was merged from such parts.
    #[serde(skip)]
    pub(crate) shares: Vec<ShareFigures>,
}

impl Cluster {
    /// Returns the number of processes that load the cluster together.
    pub(crate) fn share_count(&self) -> u32 {
        self.share.map_or(1, |share| share.count)
    }

    /// Returns the partitions of the topic that this process reads.
    pub(crate) fn read_partitions(&self) -> Stripe {
        self.share.filter(|_| self.given_topic.is_some()).map(Share::stripe).unwrap_or_default()
    }

    /// Returns the existing topic's name followed by the topic settings, or `None` if the user
    /// chose neither.
    pub(crate) fn topic_description(&self) -> Option<String> {
        let settings = self.topic_settings.iter().map(|(key, value)| format!("{key}={value}"));
        let words = self.given_topic.iter().cloned().chain(settings);
        words.reduce(|first, second| format!("{first} {second}"))
    }

    pub(crate) fn unreached_in_words(&self) -> Option<String> {
        let names = broker_names(&self.unreached);
        (!self.unreached.is_empty()).then(|| format!("{names}, where the topic has no replica"))
    }

    pub(crate) fn unchecked_in_words(&self) -> Option<String> {
        blind::in_words(&self.blind_spots)
            .map(|words| format!("the safety checks could not see {words}"))
    }

    /// Describes what was wrong with the cluster before the load. Returns `None` if it was healthy.
    pub(crate) fn health(&self) -> Option<String> {
        let brokers = |ids: &[i32], state: &str| {
            (!ids.is_empty()).then(|| format!("{} {state}", broker_names(ids)))
        };
        let partitions = self.under_replicated_partitions;
        clauses([
            brokers(&self.fenced, "down (fenced)"),
            brokers(&self.unreachable, "not responding"),
            (partitions > 0).then(|| counted(partitions, "under-replicated partition")),
        ])
    }
}

/// Returns the items that the summary's *Tested* line adds for an existing topic, and for a number
/// of consumers other than one.
pub(crate) fn tested(survey: &Survey) -> Vec<String> {
    let cluster = survey.record.cluster.as_ref();
    let given = cluster
        .and_then(|cluster| cluster.given_topic.as_ref())
        .map(|name| format!("topic {name}"));
    let subscriptions = survey.record.settings.get("subscriptions").filter(|count| *count != "1");
    let consumers = match cluster {
        Some(cluster) if cluster.lacks_read => Some("no consumer (no Read permission)".to_owned()),
        _ => subscriptions.map(|count| format!("{count} subscriptions")),
    };
    given.into_iter().chain(consumers).collect()
}

/// Describes the topic as the cluster reported it: partitions, replicas, min ISR and durability.
pub(crate) fn topic(survey: &Survey) -> Option<String> {
    let cell = survey.cells(Part::Need).first()?;
    let observed = |factor| cell.observation(factor)?.observed.as_deref();
    Some(format!(
        "{} of {}; min ISR {}; {}",
        counted(cell.factors.partitions as usize, "partition"),
        counted(survey.record.replicas() as usize, "replica"),
        observed("min_isr").unwrap_or("not shown"),
        observed("durability").map_or("syncs not shown", mode_label),
    ))
}

/// Describes the produce error that `main_refusal` chooses, with the broker's own message.
pub(crate) fn refusal(view: &ClientView) -> Option<String> {
    let refusal = view.main_refusal()?;
    let message = refusal.message.as_ref().map(|text| format!(": {}", text.trim_end_matches('.')));
    Some(format!(
        "{}, {}{}",
        refusal.error,
        counted(refusal.batches as usize, "time"),
        message.unwrap_or_default()
    ))
}

pub(crate) fn quota(view: &ClientView) -> Option<String> {
    let throttled = |count: u64, noun: &str| {
        (count > 0).then(|| format!("{} throttled", counted(count as usize, noun)))
    };
    let produce = throttled(view.throttled_responses, "produce response");
    clauses([
        produce.map(|text| format!("{text}, by up to {} ms", view.longest_throttle_ms)),
        throttled(view.throttled_fetches, "fetch response"),
    ])
}

/// Describes the leader changes and ISR shrinks, as in `leader change: broker 2 at 14 s; shrunken
/// ISR: broker 2 at 14 s and 1 more`.
pub(crate) fn changes(view: &ClientView) -> Option<String> {
    let clause = |(kind, events): (&str, &Vec<BrokerEvent>)| {
        let BrokerEvent { broker, second } = events.iter().min_by_key(|event| event.second)?;
        let more = (events.len() > 1).then(|| format!(" and {} more", events.len() - 1));
        Some(format!("{kind}: broker {broker} at {second} s{}", more.unwrap_or_default()))
    };
    let kinds = [("leader change", &view.leader_changes), ("shrunken ISR", &view.isr_shrinks)];
    clauses(kinds.map(clause))
}

pub(crate) fn unloaded(view: &ClientView) -> Option<String> {
    let idle = view.brokers.iter().filter(|broker| broker.led_partitions == 0);
    let ids: Vec<_> = idle.map(|broker| broker.broker).collect();
    (1..view.brokers.len())
        .contains(&ids.len())
        .then(|| format!("{} led no partition", broker_names(&ids)))
}

fn clauses<const N: usize>(all: [Option<String>; N]) -> Option<String> {
    all.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
}
