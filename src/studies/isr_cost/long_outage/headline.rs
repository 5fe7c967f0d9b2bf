//! Writes the opening sentences on the incidents: what the min-ISR gate cost in each, and how long
//! the controller took.

use super::incident::Incident;
use super::stored::{GateCost, LongClient, LongOutage};
use super::summary::{megabytes_per_s, seconds, set_seconds};
use crate::analysis::report::words::listed;
use crate::studies::isr_cost::headline::span;
use crate::studies::isr_cost::plan::Plan;

/// The most milliseconds by which a broker's downtime may differ from the planned outage without
/// being named. A broker is unfenced on one of its heartbeats, which are this far apart.
const DOWNTIME_SLACK_MS: f64 = 2_000.0;

/// Returns the sentences on what the gate costs in `incidents`, beginning with those in which it
/// closed. The first sentence names the outage and the load.
pub(in crate::studies::isr_cost) fn of(incidents: &[LongOutage], plan: &Plan) -> String {
    let replicas = plan.replication_factor;
    let (overloaded, measured): (Vec<&LongOutage>, Vec<&LongOutage>) =
        incidents.iter().partition(|long| long.overloaded);
    let (gated, spared): (Vec<&LongOutage>, Vec<&LongOutage>) =
        measured.iter().partition(|long| long.below_min_isr);
    let mut sentences: Vec<String> = on_overload(&overloaded, replicas).into_iter().collect();
    for (index, long) in gated.iter().enumerate() {
        let (reads, is_first) = (long.cost(LongClient::Acks1Reads), index == 0);
        sentences.extend(reads.map(|reads| long.on_reads(reads, is_first)));
        let others = long.cost(LongClient::OtherPartitions).filter(|_| is_first);
        sentences.extend(others.map(|others| on_other_partitions(others, reads)));
        sentences.extend(long.on_downtime());
        sentences.extend(
            (is_first || long.catch_up_ms.is_none()).then(|| long.on_catching_up(replicas)),
        );
    }
    if !spared.is_empty() {
        let (when, gate) = opening(&spared, gated.is_empty());
        sentences.push(format!(
            "{when}, {gate} costs nothing, because the ISR never falls below min ISR. {}",
            what_would_close_the_gate(&spared, plan)
        ));
        let behind = spared.iter().filter(|long| long.catch_up_ms.is_none());
        sentences.extend(behind.map(|long| long.on_catching_up(replicas)));
    }
    if overloaded.is_empty() {
        sentences.extend(incidents.iter().find_map(|long| long.on_buffers(replicas)));
    }
    sentences.extend(measured.first().map(|_| "Kafka has had the gate since 3.7.".to_owned()));
    sentences.join(" ")
}

/// Says that the followers could not keep up with the load of the `overloaded` incidents, and why.
fn on_overload(overloaded: &[&LongOutage], replicas: u32) -> Option<String> {
    let first = overloaded.first()?;
    let nouns: Vec<&str> = overloaded.iter().map(|long| long.incident.noun()).collect();
    let leaders = match first.incident {
        Incident::Freeze => "that one broker leads".to_owned(),
        _ => format!("that {replicas} brokers lead"),
    };
    let sentence = format!(
        "The followers never catch up at this load: of the {} {leaders}, they copy only {} even \
         without an incident, so the {} could not be timed.",
        first.rate(),
        megabytes_per_s(first.copy_bytes_per_s?),
        listed(&nouns),
    );
    Some([sentence].into_iter().chain(first.on_buffers(replicas)).collect::<Vec<_>>().join(" "))
}

/// Returns a clause such as `When one broker restarts or crashes`, and the name of the gate. The
/// first sentence has the outage, the load and the full name. `alike` affect the same brokers.
fn opening(alike: &[&LongOutage], is_first: bool) -> (String, &'static str) {
    let first = alike[0];
    let verbs: Vec<&str> = alike.iter().map(|long| long.incident.verb(long.followers)).collect();
    let verbs = match &verbs[..] {
        [others @ .., last] if !others.is_empty() => format!("{} or {last}", others.join(", ")),
        _ => verbs.concat(),
    };
    let when = format!("When {} {verbs}", first.incident.subject(first.followers));
    let (outage, rate) = (set_seconds(first.outage_ms), first.rate());
    match first.incident {
        _ if !is_first && first.lowered.is_some() => (format!("{when} at {rate}"), "the gate"),
        _ if !is_first => (when, "the gate"),
        Incident::Restart | Incident::Crash => {
            (format!("{when}, with an outage of {outage} at {rate}"), "the min-ISR gate")
        }
        Incident::Freeze | Incident::SlowDisk => {
            (format!("{when} for {outage} at {rate}"), "the min-ISR gate")
        }
    }
}

/// Names the settings under which the ISR would fall below min ISR in the `spared` incidents.
fn what_would_close_the_gate(spared: &[&LongOutage], plan: &Plan) -> String {
    let (replicas, min_isr) = (plan.replication_factor, plan.min_isr);
    let topic = match min_isr {
        _ if min_isr >= replicas => None,
        1 => Some(format!("min ISR {replicas}")),
        _ => Some(format!("min ISR {replicas} or with {min_isr} replicas")),
    };
    // A leader removes a slow follower after up to 1.5 lag limits.
    let staying = spared.iter().find(|long| long.detection_ms.is_none());
    let lag = staying.map(|long| {
        format!("a slow follower fell {} behind", set_seconds(long.lag_limit_ms * 3 / 2))
    });
    match (topic, lag) {
        (Some(topic), Some(lag)) if spared.len() == 1 => {
            format!("It would with {topic}, if {lag}.")
        }
        (Some(topic), Some(lag)) => format!("It would with {topic} (for the disk, if {lag})."),
        (Some(topic), None) => format!("It would with {topic}."),
        (None, Some(lag)) => format!("It would if {lag}."),
        (None, None) => "It would if a follower left the ISR.".to_owned(),
    }
}

impl LongOutage {
    fn on_reads(&self, reads: &GateCost, is_first: bool) -> String {
        let (when, gate) = opening(&[self], is_first);
        let is_open_ended = self.catch_up_ms.is_none() && self.catch_up_per_s().is_none();
        let bound = if is_open_ended { "at least " } else { "" };
        let [with, without] = [reads.with_ms, reads.without_ms].map(seconds);
        match reads.is_cost() {
            true => format!(
                "{when}, {gate} makes acks=1 readers wait {bound}{with} instead of {without}."
            ),
            false => format!(
                "{when}, acks=1 readers wait {bound}{with} with {gate} and {without} without it."
            ),
        }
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

    fn on_catching_up(&self, replicas: u32) -> String {
        let subject = match self.followers {
            1 => "The follower then needs",
            _ => "The followers then need",
        };
        let rate = self.copy_bytes_per_s.map(megabytes_per_s);
        match (self.catch_up_ms, rate, self.catch_up_per_s()) {
            (Some(ms), Some(rate), _) => {
                format!("{subject} {} to catch up, at {rate}.", seconds(ms))
            }
            (Some(ms), None, _) => format!("{subject} {} to catch up.", seconds(ms)),
            (None, Some(rate), Some(per_s)) => format!(
                "Catching up at {rate} would then take about {}, but the load ended before that.",
                seconds(per_s * self.outage_ms as f64)
            ),
            (None, Some(rate), None) => {
                format!("The followers never catch up at this load, because they copy only {rate}.")
            }
            (None, None, _) if self.exceeds_buffers(replicas) => format!(
                "After the {}, the broker never catches up at this load.",
                self.incident.noun()
            ),
            (None, None, _) => format!(
                "After the {}, the broker had not caught up when the load ended.",
                self.incident.noun()
            ),
        }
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

/// Says how long the leaders waited for the controller when the followers rejoined in `incidents`,
/// beside the wait `light_ms` of the short measurement, whose controller `plan` describes.
pub(in crate::studies::isr_cost) fn on_controller(
    incidents: &[LongOutage],
    light_ms: Option<String>,
    plan: &Plan,
) -> Option<String> {
    let waits = incidents.iter().filter_map(|long| long.controller_wait_ms);
    let waits_ms: Vec<f64> = waits.flat_map(|wait| [wait.shortest, wait.longest]).collect();
    let linger_ms = incidents.first()?.controller_linger_ms.filter(|ms| *ms > 0);
    let rejoining = (!waits_ms.is_empty()).then(|| {
        let when = match linger_ms {
            Some(ms) => format!(", including its linger of {ms} ms"),
            None => " during the catching up".to_owned(),
        };
        format!("{} ms to an ISR change{when}", span(waits_ms.iter().copied()))
    });
    let [light_linger, _] = plan.linger_and_delay();
    let light = match linger_ms {
        Some(_) if light_linger.is_zero() => "at light load with no linger",
        _ => "at light load",
    };
    let waits = match (rejoining, light_ms) {
        (Some(rejoining), Some(ms)) => format!("{rejoining}, and {ms} ms {light}"),
        (Some(rejoining), None) => rejoining,
        (None, ms) => format!("{} ms to an ISR change {light}", ms?),
    };
    Some(format!("The wait for the controller adds {waits}."))
}
