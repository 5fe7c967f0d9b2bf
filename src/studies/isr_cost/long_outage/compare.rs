//! Lists the settings and the values of a long outage by name, for `compare`, `trend` and `gate`.

use std::collections::BTreeMap;

use super::incident::Incident;
use super::load::Cause;
use super::plan::Gate;
use super::stored::{LongClient, LongOutage};
use super::summary::{megabytes_per_s, seconds};
use crate::analysis::report::document::Table;
use crate::analysis::results::single_values::{SingleValue, SingleValues, Unit};
use crate::config::workload::Fetching;
use crate::studies::isr_cost::plan::Plan;
use crate::studies::isr_cost::summary::joined;
use crate::studies::shared::system::System;

impl LongOutage {
    /// Returns the flags that shaped this outage, by name.
    pub(in crate::studies::isr_cost) fn settings(&self) -> BTreeMap<String, String> {
        let system = if self.system == System::Kafka { "kafka" } else { "ackmark" };
        let settings = [
            ("long_outage", format!("{}ms", self.outage_ms)),
            (RATE, self.rate_bytes_per_s.to_string()),
            ("partitions", self.partitions.to_string()),
            ("record_bytes", self.record_bytes.to_string()),
            ("durability", self.durability.clone()),
            ("system", system.to_owned()),
        ];
        // The defaults are left out, so that the series of earlier releases continue.
        let Fetching { fetchers, socket_buffer_bytes } = self.fetching.unwrap_or(Fetching::KAFKA);
        let buffer = socket_buffer_bytes.map_or(-1, i64::from).to_string();
        let fetching = [
            (fetchers != Fetching::KAFKA.fetchers).then(|| ("fetchers", fetchers.to_string())),
            (socket_buffer_bytes != Fetching::KAFKA.socket_buffer_bytes)
                .then_some(("socket_buffer_bytes", buffer)),
        ];
        let all = settings.into_iter().chain(fetching.into_iter().flatten());
        all.map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Returns the name and the milliseconds of each time that mostly follows from the outage's
    /// length and the timeouts. Histories store the names.
    fn times_ms(&self) -> Vec<(String, f64)> {
        let mut times = Vec::new();
        times.extend(self.detection_ms.map(|ms| ("detection".to_owned(), ms)));
        times.extend(self.downtime_ms.map(|ms| ("downtime".to_owned(), ms)));
        times.extend(self.catch_up_ms.map(|ms| ("catching up".to_owned(), ms)));
        times.extend(self.return_stall_ms.map(|ms| ("stall at the return".to_owned(), ms)));
        let runs = 1 + usize::from(self.below_min_isr);
        for cost in &self.gate_costs {
            let client = cost.client.label();
            times.push((format!("added worst latency of {client}"), cost.added_ms));
            for (measure, values) in [
                ("worst latency", [cost.with_ms, cost.without_ms]),
                ("time late", [cost.late_with_ms, cost.late_without_ms]),
            ] {
                let name = |gate: Gate| format!("{measure} of {client} {}", gate.label());
                times.extend(Gate::BOTH.map(name).into_iter().zip(values).take(runs));
            }
        }
        times
    }

    /// Returns all values, of which only the two that depend on the machine are judged: the wait for
    /// the controller and, after a freeze, the copying rate. After a restart, that rate includes the
    /// broker's start. `plan` has the flags that both measurements share.
    pub(in crate::studies::isr_cost) fn single_values(&self, plan: &Plan) -> SingleValues {
        let mut settings = self.settings();
        settings.extend(plan.settings.clone());
        settings.insert("replication_factor".to_owned(), plan.replication_factor.to_string());
        settings.insert("min_isr".to_owned(), plan.min_isr.to_string());

        let time = |name: String, ms: f64, is_judged: bool| SingleValue {
            name,
            unit: Unit::Nanoseconds,
            value: (ms * 1e6).round(),
            is_judged,
        };
        let is_freeze = self.incident == Incident::Freeze;
        let copying = self.copy_bytes_per_s.map(|bytes_per_s| SingleValue {
            name: COPYING_RATE.to_owned(),
            unit: Unit::RecordsPerSecond,
            value: (bytes_per_s / f64::from(self.record_bytes)).round().max(1.0),
            is_judged: is_freeze,
        });
        let mut values: Vec<SingleValue> = copying.into_iter().collect();
        let wait = self.controller_wait_ms;
        // A slow follower leaves the ISR in some runs and not in others.
        let is_judged = self.incident != Incident::SlowDisk;
        values.extend(wait.map(|wait| time(CONTROLLER_WAIT.to_owned(), wait.shortest, is_judged)));
        values.extend(
            wait.map(|wait| time(format!("longest {CONTROLLER_WAIT}"), wait.longest, false)),
        );
        values.extend(self.times_ms().into_iter().map(|(name, ms)| time(name, ms, false)));
        // A history compares ratios, so it can hold only positive values.
        values.retain(|value| value.value > 0.0);
        let mut name = match self.incident {
            Incident::Freeze => "long outage".to_owned(),
            other => format!("long outage ({})", other.name()),
        };
        match self.lowered {
            // A shorter backlog understates the copying rate, although the machine is no slower.
            Some(lowered) if lowered.cause == Cause::Room => {
                name = format!("{name} at {}", self.rate());
            }
            // Otherwise the series continues, so that a slower cluster cannot escape the gate.
            Some(lowered) => {
                settings.insert(RATE.to_owned(), lowered.from_bytes_per_s.to_string());
            }
            None => {}
        }
        SingleValues { name, settings, values }
    }

    /// Returns each value's name and text.
    fn texts(&self) -> Vec<(String, String)> {
        let rate =
            self.copy_bytes_per_s.map(|rate| (COPYING_RATE.to_owned(), megabytes_per_s(rate)));
        let wait = self.rejoining().map(|wait| (CONTROLLER_WAIT.to_owned(), wait));
        let times = self.times_ms().into_iter().map(|(name, ms)| (name, seconds(ms)));
        rate.into_iter().chain(wait).chain(times).collect()
    }
}

const RATE: &str = "rate_bytes_per_s";
const COPYING_RATE: &str = "copying rate";
/// Histories hold the shortest wait, which is one commit. The longest is one commit or two by chance.
const CONTROLLER_WAIT: &str = "controller wait when followers rejoin";

/// Gives the readers' wait and the copying rate of both runs, if both had the incident.
pub(in crate::studies::isr_cost) fn headline(
    [base, new]: [Option<&LongOutage>; 2],
) -> Option<String> {
    let sides = [base?, new?];
    let [base_added, new_added] =
        sides.map(|side| Some(seconds(side.cost(LongClient::Acks1Reads)?.added_ms)));
    let copying = match sides.map(|side| side.copy_bytes_per_s.map(megabytes_per_s)) {
        [Some(base), Some(new)] if sides[0].incident == Incident::Freeze => {
            Some(format!("The followers copy {base} in BASE and {new} in NEW."))
        }
        _ => None,
    };
    let noun = sides[0].incident.noun();
    let added = base_added.zip(new_added).map(|(base, new)| {
        format!(
            "For the {noun}, the min-ISR gate adds {base} to acks=1 reads in BASE and {new} in NEW."
        )
    });
    joined([added, copying])
}

/// Returns the values of `incident` in two runs side by side. The table is empty if neither had it.
pub(in crate::studies::isr_cost) fn table(
    incident: Incident,
    sides: [Option<&LongOutage>; 2],
) -> Table {
    let sides = sides.map(|side| side.map(LongOutage::texts).unwrap_or_default());
    let mut table = Table::new(&[incident.noun()]).numbers(&["BASE", "NEW"]).with_note(
        "Each value is from one outage, and has no interval. The detection varies by about 2 s.",
    );
    let mut names: Vec<&String> = Vec::new();
    for (name, _) in sides.iter().flatten() {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    for name in names {
        let texts = sides
            .iter()
            .map(|side| side.iter().find(|(own, _)| own == name).map(|(_, text)| text.clone()));
        table.push([Some(name.clone())].into_iter().chain(texts));
    }
    table
}
