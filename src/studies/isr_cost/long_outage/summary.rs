//! Writes the sentences and the table in which the summary of `isr-cost` presents the long outage.

use super::stored::{GateCost, LongClient, LongOutage};
use crate::analysis::report::document::Table;
use crate::analysis::report::rule_costs::milliseconds;
use crate::analysis::results::outages::followers_stop;
use crate::studies::isr_cost::headline::span;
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
fn set_seconds(ms: u64) -> String {
    format!("{} s", ms as f64 / 1e3)
}

pub(super) fn megabytes_per_s(bytes_per_s: f64) -> String {
    format!("{} MB/s", number(bytes_per_s / 1e6))
}

impl GateCost {
    fn is_cost(&self) -> bool {
        self.added_ms >= DIFFERENCE_MIN_MS
    }

    fn is_like(&self, other: &GateCost) -> bool {
        let differences = [self.with_ms - other.with_ms, self.without_ms - other.without_ms];
        differences.iter().all(|ms| ms.abs() < DIFFERENCE_MIN_MS)
    }
}

impl LongOutage {
    /// Formats the load without trailing zeros, as the user wrote it.
    pub(super) fn rate(&self) -> String {
        format!("{} MB/s", (self.rate_bytes_per_s / 1e3).round() / 1e3)
    }

    /// Returns the sentences on what the gate costs and how the followers catch up.
    pub(in crate::studies::isr_cost) fn headline(&self) -> String {
        let (reads, others) =
            (self.cost(LongClient::Acks1Reads), self.cost(LongClient::OtherPartitions));
        let sentences = [
            reads.map(|reads| self.on_reads(reads)),
            others.map(|others| on_other_partitions(others, reads)),
            Some(self.on_catching_up()),
        ];
        sentences.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    fn on_reads(&self, reads: &GateCost) -> String {
        let event = format!(
            "When {} for {} at {}",
            followers_stop(self.followers as usize),
            set_seconds(self.outage_ms),
            self.rate()
        );
        let bound = if self.catch_up_per_s().is_none() { "at least " } else { "" };
        let [with, without] = [reads.with_ms, reads.without_ms].map(seconds);
        match reads.is_cost() {
            true => format!(
                "{event}, the min-ISR gate makes acks=1 readers wait {bound}{with} instead of \
                 {without}."
            ),
            false => format!(
                "{event}, acks=1 readers wait {bound}{with} with the min-ISR gate and {without} \
                 without it."
            ),
        }
    }

    fn on_catching_up(&self) -> String {
        let rate = megabytes_per_s(self.copy_bytes_per_s);
        let subject = match self.followers {
            1 => "The follower then needs",
            _ => "The followers then need",
        };
        match (self.catch_up_ms, self.catch_up_per_s()) {
            (Some(ms), _) => format!("{subject} {} to catch up, at {rate}.", seconds(ms)),
            (None, Some(per_s)) => format!(
                "Catching up at {rate} would then take about {}, but the load ended before that.",
                seconds(per_s * self.outage_ms as f64)
            ),
            (None, None) => format!(
                "The followers never catch up, because they copy only {rate}, which is no more \
                 than the load."
            ),
        }
    }

    /// Says how long the leader waited for the controller when the followers rejoined, beside the
    /// wait at the light load of the short measurement, `light_ms`.
    pub(in crate::studies::isr_cost) fn on_controller(
        &self,
        light_ms: Option<String>,
    ) -> Option<String> {
        let rejoining = self.controller_wait_ms.map(|wait| {
            let ms = span([wait.shortest, wait.longest].into_iter());
            format!("{ms} ms to an ISR change during the catching up")
        });
        let waits = match (rejoining, light_ms) {
            (Some(rejoining), Some(ms)) => format!("{rejoining}, and {ms} ms at light load"),
            (Some(rejoining), None) => rejoining,
            (None, ms) => format!("{} ms to an ISR change at light load", ms?),
        };
        Some(format!("The wait for the controller adds {waits}."))
    }

    /// Returns each client's worst latency and late time. Unless `is_whole`, the row for `acks=all`
    /// reads is left out, since those follow their writes.
    pub(in crate::studies::isr_cost) fn table(&self, is_whole: bool) -> Table {
        let variants = ["gate", "no gate"];
        let mut table =
            Table::new(&[""]).group("worst latency, s", &variants).group("time late, s", &variants);
        let shown = |ms: f64, has_recovered: bool| {
            format!("{}{:.1}", if has_recovered { "" } else { ">=" }, ms / 1e3)
        };
        let is_shown = |cost: &&GateCost| is_whole || cost.client != LongClient::AcksAllReads;
        for cost in self.gate_costs.iter().filter(is_shown) {
            // Only the heavy load's readers wait for the followers to catch up.
            let is_behind = cost.client == LongClient::Acks1Reads;
            let with = !is_behind || self.catch_up_ms.is_some();
            let without = !is_behind || self.recovered_without;
            table.push([
                cost.client.label().to_owned(),
                shown(cost.with_ms, with),
                shown(cost.without_ms, without),
                shown(cost.late_with_ms, with),
                shown(cost.late_without_ms, without),
            ]);
        }
        table
    }

    /// Says how the waits depend on the length of an outage.
    pub(in crate::studies::isr_cost) fn scaling(&self) -> String {
        let catching_up = match self.catch_up_per_s() {
            Some(per_s) => {
                format!("Each second of outage adds {} of catching up.", seconds(1e3 * per_s))
            }
            None => "Try a lower --rate.".to_owned(),
        };
        format!(
            "With the gate, readers wait for the whole outage. Other partitions do too, or until a \
             request times out after {}. {catching_up} Without the gate, both wait until the \
             followers leave the ISR ({} here), and readers may stall again when they return.",
            set_seconds(self.request_timeout_ms),
            seconds(self.detection_ms),
        )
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
            System::Kafka => ("Kafka broker", ". Min ISR 1 stood in for \"no gate\""),
            _ => ("ackmark broker", " under Kafka 4's rules"),
        };
        format!(
            "The long outage had {}, min ISR {min_isr} and {}{rules}. One broker led {}. The \
             session timeout was {}, and the lag limit {}.",
            counted(replicas as usize, brokers),
            mode_label(&self.durability),
            counted(self.partitions as usize, "partition"),
            set_seconds(self.session_timeout_ms),
            set_seconds(self.lag_limit_ms),
        )
    }
}

fn on_other_partitions(others: &GateCost, reads: Option<&GateCost>) -> String {
    const WRITES: &str = "a producer's acks=all writes to its other partitions";
    let [with, without] = [others.with_ms, others.without_ms].map(seconds);
    match reads {
        _ if !others.is_cost() => format!("The gate adds less than 1 s to {WRITES}."),
        Some(reads) if reads.is_cost() && reads.is_like(others) => {
            format!("It does the same to {WRITES}.")
        }
        _ => format!("The gate makes {WRITES} wait {with} instead of {without}."),
    }
}
