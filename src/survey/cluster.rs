//! An existing cluster as it was found, and the sentences on what a client saw of its brokers.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::existing::blind::{self, BlindSpot};
use super::existing::connections::ConnectionLimit;
use super::existing::harm::Sign;
use super::need::Need;
use super::questions::{counted, mode_label};
use super::shares::Share;
use super::shares::ledger::{Balance, Ledger};
use super::shares::topic_clock::EndReading;
use super::shares::whole::ShareFigures;
use super::stored::Survey;
use super::workloads::Part;
use crate::analysis::results::client_view::{BrokerEvent, ClientView};
use crate::analysis::results::culprit::broker_names;
use crate::kafka::types::striping::Stripe;

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Cluster {
    /// The servers as the user named them.
    pub(crate) bootstrap: String,
    /// The number of brokers that responded.
    pub(crate) brokers: u32,
    pub(crate) fenced: Vec<i32>,
    /// The brokers that were not fenced, but did not respond.
    pub(crate) unreachable: Vec<i32>,
    pub(crate) under_replicated_partitions: usize,
    /// The round trip from the client to the farthest broker, before the load.
    pub(crate) round_trip_ms: Option<f64>,
    /// These two are the topic's. Earlier releases derived them from the number of brokers. The
    /// min ISR of a given topic is null if that hides it.
    pub(crate) replication_factor: Option<u32>,
    pub(crate) min_isr: Option<u32>,
    /// Set if a broker answered too few connections for the clients that the load would have had.
    pub(crate) connection_limit: Option<ConnectionLimit>,
    /// Set if fewer producers ran for that reason.
    pub(crate) producers_max: Option<u32>,
    /// Set if fewer threads ran for that reason.
    pub(crate) threads_max: Option<u32>,
    /// The consumers' connections to each broker, and the number that its distance asks for.
    pub(crate) fetch_connections: u32,
    pub(crate) fetch_connections_wanted: u32,
    /// The quotas on the load by Kafka's key; null if the cluster did not show them.
    pub(crate) quotas: Option<BTreeMap<String, f64>>,
    /// Why the load was ended for the sake of other clients.
    pub(crate) stop: Option<Sign>,
    /// The topic that got the load, if the run did not create it.
    pub(crate) given_topic: Option<String>,
    /// Those of `--topic-config`, or the given topic's own as far as it shows them.
    pub(crate) topic_settings: BTreeMap<String, String>,
    /// The brokers that hold no replica of the given topic.
    pub(crate) unreached: Vec<i32>,
    /// Whether no consumer ran, since the login may not read the topic.
    pub(crate) lacks_read: bool,
    pub(crate) blind_spots: Vec<BlindSpot>,
    /// Set if other processes ran the rest of the load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) share: Option<Share>,
    /// The load of all shares together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) whole_need: Option<Need>,
    /// The least and the most by which a share began late on the controller's clock, if that was shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) start_offset_ms: Option<[i64; 2]>,
    /// Whether a share on an existing topic wrote to all partitions, and not only to those that it read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) shares_all_partitions: bool,
    /// What such a share wrote to each partition, and what it read of all shares' records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ledger: Option<Ledger>,
    /// How such a share saw the topic grow, if the controller's clock was hidden.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) end_readings: Vec<EndReading>,
    /// In a survey that was joined from shares, what their ledgers leave over.
    #[serde(skip)]
    pub(crate) balance: Balance,
    /// Empty unless the survey was joined from shares.
    #[serde(skip)]
    pub(crate) shares: Vec<ShareFigures>,
}

impl Cluster {
    /// The number of processes that load it together.
    pub(super) fn share_count(&self) -> u32 {
        self.share.map_or(1, |share| share.count)
    }

    /// The partitions of its topic that this process reads.
    pub(super) fn read_partitions(&self) -> Stripe {
        self.share.filter(|_| self.given_topic.is_some()).map(Share::stripe).unwrap_or_default()
    }

    /// The given topic's name and the topic's settings; `None` if the user chose neither.
    pub(crate) fn topic_description(&self) -> Option<String> {
        let settings = self.topic_settings.iter().map(|(key, value)| format!("{key}={value}"));
        let words = self.given_topic.iter().cloned().chain(settings);
        words.reduce(|first, second| format!("{first} {second}"))
    }

    pub(super) fn unreached_in_words(&self) -> Option<String> {
        let names = broker_names(&self.unreached);
        (!self.unreached.is_empty()).then(|| format!("{names}, which the topic does not reach"))
    }

    pub(super) fn blindness(&self) -> Option<String> {
        blind::in_words(&self.blind_spots).map(|words| format!("the guards could not see {words}"))
    }

    /// What was wrong before the load; `None` if nothing was.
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

/// What *Tested* says of a given topic, and of another number of consumers than one.
pub(super) fn tested(survey: &Survey) -> Vec<String> {
    let cluster = survey.record.cluster.as_ref();
    let given = cluster.and_then(|it| it.given_topic.as_ref()).map(|name| format!("topic {name}"));
    let subscriptions = survey.record.settings.get("subscriptions").filter(|count| *count != "1");
    let consumers = match cluster {
        Some(cluster) if cluster.lacks_read => Some("no consumer (no Read permission)".to_owned()),
        _ => subscriptions.map(|count| format!("{count} subscriptions")),
    };
    given.into_iter().chain(consumers).collect()
}

/// The topic as the cluster reported it.
pub(super) fn topic(survey: &Survey) -> Option<String> {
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

/// The most frequent error, in the broker's own words.
pub(super) fn refusal(view: &ClientView) -> Option<String> {
    let refusal = view.main_refusal()?;
    let message = refusal.message.as_ref().map(|text| format!(": {}", text.trim_end_matches('.')));
    Some(format!(
        "{}, {}{}",
        refusal.error,
        counted(refusal.batches as usize, "time"),
        message.unwrap_or_default()
    ))
}

pub(super) fn quota(view: &ClientView) -> Option<String> {
    let throttled = |count: u64, noun: &str| {
        (count > 0).then(|| format!("{} throttled", counted(count as usize, noun)))
    };
    let produce = throttled(view.throttled_responses, "produce response");
    clauses([
        produce.map(|text| format!("{text}, by up to {} ms", view.longest_throttle_ms)),
        throttled(view.throttled_fetches, "fetch response"),
    ])
}

/// `leader change: broker 2 at 14 s; shrunken ISR: broker 2 at 14 s and 1 more`
pub(super) fn changes(view: &ClientView) -> Option<String> {
    let clause = |(kind, events): (&str, &Vec<BrokerEvent>)| {
        let BrokerEvent { broker, second } = events.iter().min_by_key(|event| event.second)?;
        let more = (events.len() > 1).then(|| format!(" and {} more", events.len() - 1));
        Some(format!("{kind}: broker {broker} at {second} s{}", more.unwrap_or_default()))
    };
    let kinds = [("leader change", &view.leader_changes), ("shrunken ISR", &view.isr_shrinks)];
    clauses(kinds.map(clause))
}

pub(super) fn unloaded(view: &ClientView) -> Option<String> {
    let idle = view.brokers.iter().filter(|broker| broker.led_partitions == 0);
    let ids = Vec::from_iter(idle.map(|broker| broker.broker));
    (1..view.brokers.len())
        .contains(&ids.len())
        .then(|| format!("{} led no partition", broker_names(&ids)))
}

fn clauses<const N: usize>(all: [Option<String>; N]) -> Option<String> {
    all.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
}
