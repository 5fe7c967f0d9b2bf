//! Writes the tables and the labelled sentences in which `isr-cost` presents the incidents.

use super::incident::Incident;
use super::stored::{GateCost, LongClient, LongOutage};
use crate::analysis::report::document::Table;
use crate::analysis::report::rule_costs::milliseconds;
use crate::analysis::report::words::{counted, listed};
use crate::config::units::show_size;
use crate::config::workload::Fetching;
use crate::studies::isr_cost::headline::span;
use crate::studies::isr_cost::stored::Record;
use crate::studies::isr_cost::summary::joined;
use crate::studies::shared::questions::mode_label;
use crate::studies::shared::summary::number;
use crate::studies::shared::system::System;

/// The difference in milliseconds from which two waits count as different. Smaller ones arise from
/// the heartbeats and the retries of any outage.
pub(crate) const DIFFERENCE_MIN_MS: f64 = 1_000.0;
/// The most milliseconds by which a broker's downtime may differ from the planned outage without
/// being named. A broker is unfenced on one of its heartbeats, which are this far apart.
const DOWNTIME_SLACK_MS: f64 = 2_000.0;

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

impl LongOutage {
    /// Formats the load without trailing zeros, as the user wrote it.
    pub(super) fn rate(&self) -> String {
        format!("{} MB/s", (self.rate_bytes_per_s / 1e3).round() / 1e3)
    }

    /// Formats the `times` of a client with and without the gate, and marks a lower bound. There is
    /// no time without the gate unless that run took place.
    fn shown(&self, cost: &GateCost, times: [f64; 2]) -> [Option<String>; 2] {
        let shown = |ms: f64, has_recovered: bool| {
            // All clients of the loaded partitions but the acks=1 writers wait for the followers.
            let is_spared = [LongClient::Acks1Writes, LongClient::OtherPartitions];
            let is_bound = !is_spared.contains(&cost.client) && !has_recovered;
            format!("{}{:.1}", if is_bound { ">=" } else { "" }, ms / 1e3)
        };
        [
            Some(shown(times[0], self.catch_up_ms.is_some())),
            self.below_min_isr.then(|| shown(times[1], self.recovered_without)),
        ]
    }

    /// Returns each client's worst latency, its late time and its wait for the controller.
    pub(crate) fn table(&self) -> Table {
        let variants = ["gate", "no gate"];
        let rejoining = self.rejoining().map(|wait| format!("A rejoin's commit took {wait}."));
        let timeout = format!("The request timeout was {}.", set_seconds(self.request_timeout_ms));
        let note = joined([self.on_catching_up(), rejoining, self.healthy(), Some(timeout)]);
        let mut table = Table::new(&[self.incident.noun()])
            .group("worst latency, s", &variants)
            .group("time late, s", &variants)
            .group("controller, ms", &["gate"])
            .with_note(note.unwrap_or_default());
        for cost in &self.gate_costs {
            let times =
                [[cost.with_ms, cost.without_ms], [cost.late_with_ms, cost.late_without_ms]];
            let times = times.into_iter().flat_map(|times| self.shown(cost, times));
            let name = Some(cost.client.label().to_owned());
            table.push(
                [name].into_iter().chain(times).chain([cost.controller_ms.map(milliseconds)]),
            );
        }
        table
    }

    /// Formats how long the leaders waited for the controller when the followers rejoined.
    pub(crate) fn rejoining(&self) -> Option<String> {
        let wait = self.controller_wait_ms?;
        Some(format!("{} ms", span([wait.shortest, wait.longest].into_iter())))
    }

    /// Says how long the followers needed to catch up, or that they did not.
    fn on_catching_up(&self) -> Option<String> {
        let rate = self.copy_bytes_per_s.map(megabytes_per_s);
        let outcome = match (self.catch_up_ms, rate, self.catch_up_per_s()) {
            _ if self.overloaded => return None,
            (Some(ms), Some(rate), _) => format!("catching up took {}, at {rate}", seconds(ms)),
            (Some(ms), None, _) => format!("catching up took {}", seconds(ms)),
            (None, Some(rate), Some(per_s)) => format!(
                "catching up at {rate} would take about {}, but the load ended before that",
                seconds(per_s * self.outage_ms as f64)
            ),
            (None, Some(rate), None) => format!(
                "the followers never catch up at this load, because they copy only {rate}; try \
                 more --fetchers or a lower --rate"
            ),
            (None, None, _) => "the broker had not caught up when the load ended".to_owned(),
        };
        Some(format!("After the {}, {outcome}.", self.incident.noun()))
    }

    /// Names the broker's real downtime, for which the gate held the clients, if it differs from the
    /// planned outage.
    fn on_downtime(&self) -> Option<String> {
        let differs = |ms: &f64| (ms - self.outage_ms as f64).abs() > DOWNTIME_SLACK_MS;
        Some(format!(
            "Including its start, the broker was down for {} instead of {}.",
            seconds(self.downtime_ms.filter(differs)?),
            set_seconds(self.outage_ms)
        ))
    }

    /// Recommends the remedies that the measurement showed to work, each with its price.
    pub(crate) fn advice(&self) -> Option<String> {
        let reads = self.cost(LongClient::Acks1Reads);
        let min_isr = reads.filter(|reads| reads.added_ms >= DIFFERENCE_MIN_MS).map(|_| {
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
        joined([min_isr, producer])
    }

    /// Gives the latencies before the outage.
    pub(crate) fn healthy(&self) -> Option<String> {
        let [heavy, light] = [self.healthy_acks_1_ms?, self.healthy_acks_all_ms?].map(milliseconds);
        Some(format!(
            "The p50 was {heavy} ms for the acks=1 load, with its linger, and {light} ms for \
             acks=all."
        ))
    }
}

/// Returns a clause such as `when one broker restarts or crashes`, for incidents that affect the same
/// brokers. The first clause of a sentence has the outage and the load.
pub(crate) fn when(alike: &[&LongOutage], is_first: bool) -> String {
    let first = alike[0];
    let verbs: Vec<&str> = alike.iter().map(|long| long.incident.verb(long.followers)).collect();
    let when = format!("when {} {}", first.incident.subject(first.followers), verbs.join(" or "));
    let (outage, rate) = (set_seconds(first.outage_ms), first.rate());
    match first.incident {
        _ if !is_first && first.lowered.is_some() => format!("{when} at {rate}"),
        _ if !is_first => when,
        Incident::Restart | Incident::Crash => {
            format!("{when}, with an outage of {outage} at {rate}")
        }
        Incident::Freeze | Incident::SlowDisk => format!("{when} for {outage} at {rate}"),
    }
}

/// Says that the followers could not keep up with the load of the overloaded incidents.
pub(crate) fn overload(record: &Record) -> Option<String> {
    let mut overloaded = record.incidents.iter().filter(|long| long.overloaded);
    let nouns: Vec<&str> = overloaded.clone().map(|long| long.incident.noun()).collect();
    let first = overloaded.next()?;
    let leaders = match first.incident {
        Incident::Freeze => "that one broker leads".to_owned(),
        _ => format!("that {} brokers lead", record.plan.replication_factor),
    };
    Some(format!(
        "The followers never catch up at this load: of the {} {leaders}, they copy only {} even \
         without an incident, so the {} could not be timed.",
        first.rate(),
        megabytes_per_s(first.copy_bytes_per_s?),
        listed(&nouns),
    ))
}

/// Names the longest stall of `acks=all` writes at a broker's return, and its cause.
pub(crate) fn stall(incidents: &[LongOutage]) -> Option<String> {
    let stalls = incidents.iter().filter_map(|long| Some((long.return_stall_ms?, long.incident)));
    let (ms, incident) = stalls.max_by(|one, other| one.0.total_cmp(&other.0))?;
    Some(format!(
        "When the broker returns from its {}, acks=all writes stall for {}, because the high \
         watermark waits for it to catch up.",
        incident.noun(),
        seconds(ms)
    ))
}

/// Says how the followers caught up after the `leading` incident, after which others they
/// did not, and whether their socket buffers were the limit.
pub(crate) fn backlog(record: &Record, leading: &LongOutage) -> Option<String> {
    let Record { incidents, plan, .. } = record;
    let per_s = leading.catch_up_per_s().filter(|_| leading.below_min_isr);
    let growth = per_s.map(|per_s| {
        format!("Each second of outage adds {} of catching up.", seconds(1e3 * per_s))
    });
    let others = incidents.iter().filter(|long| long.incident != leading.incident);
    let behind = others.filter(|long| long.catch_up_ms.is_none()).map(LongOutage::on_catching_up);
    let gated = incidents.iter().filter(|long| long.below_min_isr);
    // The headline names the overload if nothing else was measured.
    let overload = overload(record).filter(|_| !leading.overloaded);
    let buffers = incidents.iter().find_map(|long| long.on_buffers(plan.replication_factor));
    let own = [leading.on_catching_up(), growth].into_iter();
    joined(own.chain(behind).chain(gated.map(LongOutage::on_downtime)).chain([overload, buffers]))
}

/// Says how the gate's cost depends on the outage in the `leading` incident, and what would close the
/// gate in those incidents in which it stayed open.
pub(crate) fn scaling(record: &Record, leading: &LongOutage) -> Option<String> {
    let Record { incidents, plan, .. } = record;
    // Followers with a slow disk keep copying, so their waits do not follow the outage.
    let follows_outage = leading.below_min_isr && leading.incident != Incident::SlowDisk;
    let waits = leading.detection_ms.filter(|_| follows_outage).map(|ms| {
        format!(
            "With the gate, readers wait for the whole outage, and without it until the ISR shrinks \
             ({}).",
            seconds(ms)
        )
    });
    let (replicas, min_isr) = (plan.replication_factor, plan.min_isr);
    let topic = match min_isr {
        _ if min_isr >= replicas => String::new(),
        1 => format!(" with min ISR {replicas}"),
        _ => format!(" with min ISR {replicas} or with {min_isr} replicas"),
    };
    let open = incidents.iter().filter(|long| !long.below_min_isr && !long.overloaded);
    let (staying, leaving): (Vec<&LongOutage>, Vec<&LongOutage>) =
        open.partition(|long| long.detection_ms.is_none());
    let nouns: Vec<&str> = leaving.iter().map(|long| long.incident.noun()).collect();
    let closing = (!nouns.is_empty() && !topic.is_empty())
        .then(|| format!("A {} would close the gate{topic}.", nouns.join(" or ")));
    // A leader removes a slow follower after up to 1.5 lag limits.
    let lagging = staying.first().map(|long| {
        let lag = set_seconds(long.lag_limit_ms * 3 / 2);
        format!("A slow disk would close the gate{topic} if its broker fell {lag} behind.")
    });
    joined([waits, closing, lagging])
}

/// Describes the cluster, the load and the timeouts with which the `leading` incident ran.
pub(crate) fn tested(record: &Record, leading: &LongOutage) -> Option<String> {
    let Record { incidents, plan, .. } = record;
    let is_kafka = leading.system == System::Kafka;
    let brokers = if is_kafka { "Kafka broker" } else { "ackmark broker" };
    let linger = leading.controller_linger_ms.map(|ms| format!("the append linger {ms} ms, "));
    let cluster = format!(
        "The incidents had {}{}, min ISR {}, {} and {}. The session timeout was {}, {}and the lag \
         limit {}.",
        counted(plan.replication_factor as usize, brokers),
        if is_kafka { "" } else { " under Kafka 4's rules" },
        plan.min_isr,
        counted(leading.partitions as usize, "partition"),
        mode_label(&leading.durability),
        set_seconds(leading.session_timeout_ms),
        linger.unwrap_or_default(),
        set_seconds(leading.lag_limit_ms),
    );
    let remarks = [
        (is_kafka && leading.below_min_isr, "Min ISR 1 stood in for \"no gate\"."),
        (incidents.iter().any(|long| long.led_nothing), "The faulty broker was a follower."),
    ];
    let [stand_in, follower] = remarks.map(|(holds, remark)| holds.then(|| remark.to_owned()));
    let fetching = leading.fetching.filter(|fetching| *fetching != Fetching::KAFKA);
    let fetching = fetching.map(|Fetching { fetchers, socket_buffer_bytes }| {
        let size = socket_buffer_bytes.map(|bytes| show_size(bytes.into()));
        format!(
            "A follower had {} with a socket buffer of {}.",
            counted(fetchers as usize, "fetcher"),
            size.as_deref().unwrap_or("the kernel's choice")
        )
    });
    joined([Some(cluster), stand_in, follower, fetching])
}

/// Returns a table with one row for each of `incidents`. The `acks=all` reads are left out, since
/// those follow their writes.
pub(crate) fn overview(incidents: &[LongOutage]) -> Table {
    let mut table = Table::new(&[""])
        .titled("Worst wait in s with the gate, and after the slash without it if it closed")
        .group("acks=1", &["writes", "reads"])
        .group("acks=all writes", &["same topic", "other topic"]);
    let clients = LongClient::ALL.into_iter().filter(|client| *client != LongClient::AcksAllReads);
    for long in incidents.iter().filter(|long| !long.overloaded) {
        let waits = clients.clone().map(|client| {
            let cost = long.cost(client)?;
            let times = long.shown(cost, [cost.with_ms, cost.without_ms]);
            Some(times.into_iter().flatten().collect::<Vec<_>>().join("/"))
        });
        table.push([Some(long.incident.name().to_owned())].into_iter().chain(waits));
    }
    table
}
