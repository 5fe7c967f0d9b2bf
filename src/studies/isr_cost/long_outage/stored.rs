//! The findings of the long outage, as `isr-cost.json` stores them.

use serde::{Deserialize, Serialize};

use super::incident::Incident;
use super::load::Lowered;
use crate::analysis::results::rule_costs::Client;
use crate::config::workload::Fetching;
use crate::studies::shared::system::System;

/// What the min-ISR gate costs when brokers fail for many seconds under load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LongOutage {
    /// What happened to the brokers.
    #[serde(default)]
    pub(crate) incident: Incident,
    /// Whether an ISR fell below min ISR. If not, the gate never acted, and there was no run
    /// without it. The values without the gate then repeat those with it.
    #[serde(default = "always")]
    pub(crate) below_min_isr: bool,
    /// Whether the load exceeded what the followers can copy through their socket buffers, so that
    /// they fell behind even in a healthy cluster. The run then ended before the incident, and
    /// measured only `copy_bytes_per_s`.
    #[serde(default)]
    pub(crate) overloaded: bool,
    /// The planned length of the outage, in milliseconds.
    pub(crate) outage_ms: u64,
    /// The milliseconds from the signal until a restarted broker was unfenced, with the gate. Null
    /// if no broker was restarted.
    #[serde(default)]
    pub(crate) downtime_ms: Option<f64>,
    /// The number of brokers that the incident affected.
    pub(crate) followers: u32,
    /// Whether a broker that restarted, crashed or had a slow disk led no partition.
    #[serde(default)]
    pub(crate) led_nothing: bool,
    /// The `acks=1` load, counting each record's value once.
    pub(crate) rate_bytes_per_s: f64,
    /// Why that load was lower than the default. Null if it was not, or if the user set it.
    #[serde(default)]
    pub(crate) lowered: Option<Lowered>,
    /// The partitions of that load. One broker led all of them in a freeze. In the other incidents,
    /// their leaders were spread over all brokers.
    pub(crate) partitions: u32,
    /// The size of a record's value.
    pub(crate) record_bytes: u32,
    /// The brokers' durability mode.
    pub(crate) durability: String,
    /// The brokers that were measured. On Kafka, min ISR 1 stands in for the absence of the gate.
    pub(crate) system: System,
    /// How the followers fetched. Null in the results of earlier releases, which did not impose
    /// Kafka's limits.
    #[serde(default)]
    pub(crate) fetching: Option<Fetching>,
    /// The longest round trip between two brokers, in milliseconds. Null if they ran on one machine
    /// without an emulated distance, and in the results of earlier releases.
    #[serde(default)]
    pub(crate) round_trip_ms: Option<f64>,
    /// The brokers' `broker.session.timeout.ms`.
    pub(crate) session_timeout_ms: u64,
    /// The brokers' `replica.lag.time.max.ms`.
    pub(crate) lag_limit_ms: u64,
    /// The producers' `request.timeout.ms`.
    pub(crate) request_timeout_ms: u64,
    /// The controller's append linger, in milliseconds. Earlier releases did not store it.
    #[serde(default)]
    pub(crate) controller_linger_ms: Option<u64>,
    /// The milliseconds until the affected brokers had left the ISRs in the run without the gate.
    /// Every cost counts from this change, since no wait with the gate depends on the detection.
    /// Null if a broker with a slow disk stayed in the ISRs.
    pub(crate) detection_ms: Option<f64>,
    /// The milliseconds from the followers' return until the latency of `acks=1` reads was back to
    /// normal, with the gate. Except in a freeze, the ISRs had to be complete too. Null if the load
    /// ended before that.
    pub(crate) catch_up_ms: Option<f64>,
    /// The rate at which each follower copied during that time, less the controller's commits, in
    /// the unit of `rate_bytes_per_s`. Null for a slow disk, if a broker that the readers did not
    /// wait for never rejoined the ISRs, and if a delay that the user gave the controller exceeded
    /// the time for copying.
    pub(crate) copy_bytes_per_s: Option<f64>,
    /// The worst latency of `acks=all` writes while the high watermark waited for a restarted broker
    /// to catch up. Null if they did not stall, if the ISR fell below min ISR, and in the results of
    /// earlier releases.
    #[serde(default)]
    pub(crate) return_stall_ms: Option<f64>,
    /// How long the leaders waited for the controller when the followers rejoined. Null on Kafka, and
    /// if no follower rejoined.
    pub(crate) controller_wait_ms: Option<Extremes>,
    /// One entry for each client. On Kafka, `acks-all-writes` and `acks-all-reads` are left out if
    /// the ISR fell below min ISR, because min ISR 1 also accepts the writes that a broker without
    /// the gate refuses.
    pub(crate) gate_costs: Vec<GateCost>,
    /// Whether the run without the gate lasted until the cluster had recovered. If not, its values
    /// are lower bounds. So are the values with the gate if `catch_up_ms` is null.
    pub(crate) recovered_without: bool,
    /// The worst latency, with the gate, of an `acks=all` producer that has its own connection and
    /// writes only to a topic with min ISR 1.
    pub(crate) separate_producer_ms: Option<f64>,
    /// The median latency of the `acks=1` load's writes before the outage, including the linger.
    pub(crate) healthy_acks_1_ms: Option<f64>,
    /// The median latency of the light `acks=all` producer's writes before the outage.
    pub(crate) healthy_acks_all_ms: Option<f64>,
}

/// Earlier releases stored only a freeze, which always takes the ISR below min ISR.
fn always() -> bool {
    true
}

/// The range of a time over the partitions, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Extremes {
    /// The shortest time of any partition.
    pub(crate) shortest: f64,
    /// The longest time of any partition.
    pub(crate) longest: f64,
}

/// How the outage delayed one client with and without the min-ISR gate, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct GateCost {
    /// The producer or consumer that was timed.
    pub(crate) client: LongClient,
    /// The worst latency with the gate.
    pub(crate) with_ms: f64,
    /// The worst latency without the gate.
    pub(crate) without_ms: f64,
    /// The difference between the two worst latencies.
    pub(crate) added_ms: f64,
    /// The total time for which the client's records were late with the gate.
    pub(crate) late_with_ms: f64,
    /// The total time for which the client's records were late without the gate.
    pub(crate) late_without_ms: f64,
    /// The part of `with_ms` during which the controller was committing an election or an ISR
    /// change. Null on Kafka, and in the results of earlier releases.
    #[serde(default)]
    pub(crate) controller_ms: Option<f64>,
}

/// A producer, a consumer of its records, or the `acks=all` producer's writes to a second topic with
/// min ISR 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum LongClient {
    #[serde(rename = "acks-1-writes")]
    Acks1Writes,
    #[serde(rename = "acks-1-reads")]
    Acks1Reads,
    #[serde(rename = "acks-all-writes")]
    AcksAllWrites,
    #[serde(rename = "acks-all-reads")]
    AcksAllReads,
    #[serde(rename = "acks-all-writes-to-other-partitions")]
    OtherPartitions,
}

impl From<Client> for LongClient {
    fn from(client: Client) -> LongClient {
        LongClient::ALL[client as usize]
    }
}

impl LongClient {
    /// The clients, beginning with those of `Client::ALL` in their order.
    pub(crate) const ALL: [LongClient; 5] = [
        LongClient::Acks1Writes,
        LongClient::Acks1Reads,
        LongClient::AcksAllWrites,
        LongClient::AcksAllReads,
        LongClient::OtherPartitions,
    ];

    pub(crate) fn label(self) -> &'static str {
        let own = Client::ALL.get(self as usize);
        own.map_or("acks=all writes to other partitions", |client| client.label())
    }

    /// Returns whether min ISR 1 changes nothing for this client but the gate.
    pub(crate) fn accepts_stand_in(self) -> bool {
        !matches!(self, LongClient::AcksAllWrites | LongClient::AcksAllReads)
    }
}

impl LongOutage {
    pub(crate) fn cost(&self, client: LongClient) -> Option<&GateCost> {
        self.gate_costs.iter().find(|cost| cost.client == client)
    }

    /// Returns the seconds of catching up that each second of outage causes, or `None` if the
    /// followers are not known to copy faster than the load.
    pub(crate) fn catch_up_per_s(&self) -> Option<f64> {
        let spare = self.copy_bytes_per_s? - self.rate_bytes_per_s;
        (spare > 0.0).then(|| self.rate_bytes_per_s / spare)
    }
}
