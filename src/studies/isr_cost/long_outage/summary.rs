//! Writes the tables and the labelled sentences in which `isr-cost` presents the incidents.

use super::incident::Incident;
use super::plan::Gate;
use super::stored::{GateCost, LongClient, LongOutage};
use crate::analysis::report::document::Table;
use crate::analysis::report::rule_costs::milliseconds;
use crate::config::units::show_size;
use crate::config::workload::Fetching;
use crate::studies::shared::questions::{counted, mode_label};
use crate::studies::shared::summary::number;
use crate::studies::shared::system::System;

/// The difference in milliseconds from which two waits count as different. Smaller ones arise from
/// the heartbeats and the retries of any outage.
const DIFFERENCE_MIN_MS: f64 = 1_000.0;

pub(super) fn seconds(ms: f64) -> String {
    format!("{} s", number(ms / 1e3))
}

/// Formats a time that the user or a default has set, without rounding it.
pub(super) fn set_seconds(ms: u64) -> String {
    format!("{} s", ms as f64 / 1e3)
}

pub(super) fn megabytes_per_s(bytes_per_s: f64) -> String {
    format!("{} MB/s", number(bytes_per_s / 1e6))
}

impl GateCost {
    pub(super) fn is_cost(&self) -> bool {
        self.added_ms >= DIFFERENCE_MIN_MS
    }

    pub(super) fn is_like(&self, other: &GateCost) -> bool {
        let differences = [self.with_ms - other.with_ms, self.without_ms - other.without_ms];
        differences.iter().all(|ms| ms.abs() < DIFFERENCE_MIN_MS)
    }
}

impl LongOutage {
    /// Formats the load without trailing zeros, as the user wrote it.
    pub(super) fn rate(&self) -> String {
        format!("{} MB/s", (self.rate_bytes_per_s / 1e3).round() / 1e3)
    }

    /// Formats a time of `client` in the run with or without the `gate`, and marks a lower bound.
    fn shown(&self, client: LongClient, gate: Gate, ms: f64) -> String {
        let has_recovered =
            if gate == Gate::With { self.catch_up_ms.is_some() } else { self.recovered_without };
        // Only the heavy load's readers wait for the followers to catch up.
        let is_bound = client == LongClient::Acks1Reads && !has_recovered;
        format!("{}{:.1}", if is_bound { ">=" } else { "" }, ms / 1e3)
    }

    /// Returns each client's worst latency, its late time and its wait for the controller.
    pub(in crate::studies::isr_cost) fn table(&self) -> Table {
        let variants = ["gate", "no gate"];
        let mut table = Table::new(&[self.incident.noun()])
            .group("worst latency, s", &variants)
            .group("time late, s", &variants)
            .group("controller, ms", &["gate"]);
        for cost in &self.gate_costs {
            let shown = |gate: Gate, ms: f64| Some(self.shown(cost.client, gate, ms));
            table.push([
                Some(cost.client.label().to_owned()),
                shown(Gate::With, cost.with_ms),
                shown(Gate::Without, cost.without_ms),
                shown(Gate::With, cost.late_with_ms),
                shown(Gate::Without, cost.late_without_ms),
                cost.controller_ms.map(milliseconds),
            ]);
        }
        table
    }

    /// Says how the waits depend on the length of an outage in which the gate closed.
    pub(in crate::studies::isr_cost) fn scaling(&self) -> Option<String> {
        let detection_ms = self.detection_ms.filter(|_| self.below_min_isr)?;
        let catching_up = match self.catch_up_per_s() {
            Some(per_s) => {
                format!("Each second of outage adds {} of catching up.", seconds(1e3 * per_s))
            }
            None => "Try more --fetchers or a lower --rate.".to_owned(),
        };
        // Followers with a slow disk keep copying, so their waits do not follow the outage.
        (self.incident != Incident::SlowDisk).then(|| {
            format!(
                "With the gate, readers wait for the whole outage, and other partitions up to the \
                 request timeout of {}. Without it, both wait until the ISR shrinks ({} in the \
                 {}). {catching_up}",
                set_seconds(self.request_timeout_ms),
                seconds(detection_ms),
                self.incident.noun(),
            )
        })
    }

    /// Recommends the remedies that the measurement showed to work, each with its price.
    pub(in crate::studies::isr_cost) fn advice(&self) -> Option<String> {
        let reads = self.cost(LongClient::Acks1Reads).filter(|reads| reads.is_cost());
        let min_isr = reads.map(|_| {
            "Min ISR 1 lifts the gate for an acks=1 topic, but readers may then see records that \
             only the leader has."
                .to_owned()
        });
        let shared = self.cost(LongClient::OtherPartitions).map(|others| others.with_ms);
        let separate = self.separate_producer_ms.zip(shared);
        let separate = separate.filter(|(alone, shared)| shared - alone >= DIFFERENCE_MIN_MS);
        let producer = separate.map(|(alone, _)| {
            format!(
                "A separate producer for the other partitions waited {}, at the price of its own \
                 connections.",
                seconds(alone)
            )
        });
        min_isr.into_iter().chain(producer).reduce(|first, second| format!("{first} {second}"))
    }

    /// Gives the latencies before the outage.
    pub(in crate::studies::isr_cost) fn healthy(&self) -> Option<String> {
        let [heavy, light] = [self.healthy_acks_1_ms?, self.healthy_acks_all_ms?].map(milliseconds);
        Some(format!(
            "Before the outage, the p50 was {heavy} ms for the acks=1 load, with its linger, and \
             {light} ms for the light acks=all producer."
        ))
    }

    /// Describes the cluster of `replicas` brokers with `min_isr`, the load and the timeouts.
    pub(in crate::studies::isr_cost) fn tested(&self, replicas: u32, min_isr: u32) -> String {
        let (brokers, rules) = match self.system {
            System::Kafka if self.below_min_isr => {
                ("Kafka broker", ". Min ISR 1 stood in for \"no gate\"")
            }
            System::Kafka => ("Kafka broker", ""),
            _ => ("ackmark broker", " under Kafka 4's rules"),
        };
        let fetching = self.fetching.filter(|fetching| *fetching != Fetching::KAFKA);
        let fetching = fetching.map(|Fetching { fetchers, socket_buffer_bytes }| {
            let size = socket_buffer_bytes.map(|bytes| show_size(bytes.into()));
            format!(
                " A follower had {} with a socket buffer of {}.",
                counted(fetchers as usize, "fetcher"),
                size.as_deref().unwrap_or("the kernel's choice")
            )
        });
        format!(
            "The incidents had {}, min ISR {min_isr}, {} and {}{rules}. The session timeout was {}, \
             and the lag limit {}.{}",
            counted(replicas as usize, brokers),
            counted(self.partitions as usize, "partition"),
            mode_label(&self.durability),
            set_seconds(self.session_timeout_ms),
            set_seconds(self.lag_limit_ms),
            fetching.unwrap_or_default(),
        )
    }
}

/// Returns a table with one row for each of `incidents`. The `acks=all` reads are left out, since
/// those follow their writes.
pub(in crate::studies::isr_cost) fn overview(incidents: &[LongOutage]) -> Table {
    let mut table = Table::new(&[""])
        .titled("Worst wait in s with the gate/without it, and the controller's part")
        .group("acks=1", &["writes", "reads"])
        .group("acks=all writes", &["same topic", "other topic"])
        .group("controller", &["ms"]);
    let clients = LongClient::ALL.into_iter().filter(|client| *client != LongClient::AcksAllReads);
    for long in incidents.iter().filter(|long| !long.overloaded) {
        let waits = clients.clone().map(|client| {
            let cost = long.cost(client)?;
            let with = long.shown(client, Gate::With, cost.with_ms);
            Some(format!("{with}/{}", long.shown(client, Gate::Without, cost.without_ms)))
        });
        let parts_ms = long.gate_costs.iter().filter_map(|cost| cost.controller_ms);
        let controller = parts_ms.reduce(f64::max).map(milliseconds);
        let name = Some(long.incident.name().to_owned());
        table.push([name].into_iter().chain(waits).chain([controller]));
    }
    table
}
