//! Writes the table and the sentences in which the summary of `isr-cost` presents the short
//! measurement.

use super::headline;
use super::plan::{RATE_PER_S, Situation};
use super::stored::{Commit, Cost, LeftOut, Record};
use super::summary::{Line, joined, settings};
use crate::analysis::report::document::Table;
use crate::analysis::report::rule_costs::{milliseconds, with_interval};
use crate::analysis::results::rule_costs::{Client, EVENTS_MIN, Finding, Rule, Statistic};
use crate::studies::shared::questions::{counted, mode_label};

const SCALING: &str = "Kafka removes a stopped follower after its session timeout of 9 s, and a \
    slow one after 30 to 45 s. Below min ISR, the gate adds the rest of the outage.";
const BENEFIT: &str = "The gate lets consumers see only records that min ISR replicas hold. The wait \
    ensures that a new leader has every record that they saw. Kafka has had the gate since 3.7.";

/// The table's rows for single clients.
const ROWS: [(Situation, Client); 7] = [
    (Situation::Healthy, Client::Acks1Writes),
    (Situation::Healthy, Client::AcksAllWrites),
    (Situation::OneFollowerOut, Client::Acks1Reads),
    (Situation::OneFollowerOut, Client::AcksAllWrites),
    (Situation::BelowMinIsr, Client::Acks1Writes),
    (Situation::BelowMinIsr, Client::Acks1Reads),
    (Situation::BelowMinIsr, Client::AcksAllWrites),
];

/// Returns the three labels of the table row for `cost`: its durability mode, its situation and its
/// client.
pub(super) fn row_labels(cost: &Cost) -> [String; 3] {
    let statistic = match cost.statistic {
        Statistic::P50 => ", p50",
        Statistic::P99 => ", p99",
        Statistic::Held => "",
    };
    let situation = format!("{}{statistic}", cost.situation.label());
    [mode_label(&cost.durability).to_owned(), situation, cost.client.label().to_owned()]
}

pub(super) fn every_value(record: &Record) -> Table {
    let mut table = Table::new(&["durability", "situation", "client"])
        .group("added ms (95 % interval)", &Rule::ALL.map(Rule::label))
        .numbers(&["events"]);
    for row in record.findings.costs.chunk_by(|one, other| row_labels(one) == row_labels(other)) {
        let value = |rule| row.iter().find(|cost| cost.rule == rule);
        let values = Rule::ALL.map(|rule| value(rule).map(|cost| with_interval(&cost.added)));
        let events = row.iter().map(|cost| cost.added.events).min().map(|count| count.to_string());
        table.push(row_labels(&row[0]).map(Some).into_iter().chain(values).chain([events]));
    }
    table
}

/// Returns the commits that each client waits for, and what the wait adds under each controller.
pub(super) fn curves(record: &Record) -> Table {
    let mut table = Table::new(&["situation", "client"])
        .titled("The wait for the controller")
        .numbers(&["commits (95 % interval)", "commit, ms", "added ms (95 % interval)", "events"]);
    for curve in &record.findings.controller_curves {
        let [commits, low, high] = [curve.commits, curve.commits_low, curve.commits_high];
        let slope = format!("{commits:.2} ({low:.2} to {high:.2})");
        let mut labels =
            [curve.situation.label().to_owned(), curve.client.label().to_owned(), slope];
        for point in &curve.points {
            let (commit, events) = (milliseconds(point.commit_ms), point.added.events.to_string());
            let (ms, interval) = (point.added.added_ms.unwrap_or(0.0), point.added.interval_ms());
            let (low, high) = interval.unwrap_or((ms, ms));
            let added = format!("{ms:.1} ({low:.1} to {high:.1})");
            table.push(std::mem::take(&mut labels).into_iter().chain([commit, added, events]));
        }
    }
    table
}

/// Returns the labelled sentences on the short measurement.
pub(super) fn lines(record: &Record) -> Vec<Line> {
    let healthy = record.modes.iter().map(|mode| healthy(record, mode));
    vec![
        ("Total", total(record)),
        ("Scaling", Some(SCALING.to_owned()).filter(|_| !record.plan.outages().is_empty())),
        ("Healthy", joined([headline::in_sync(record)].into_iter().chain(healthy))),
        ("Commit", record.findings.commit.map(commit)),
        ("Benefit", Some(BENEFIT.to_owned())),
        ("Advice", advice(record)),
        ("Tested", joined([Some(tested(record)), settings(record)])),
    ]
}

pub(super) fn table(record: &Record) -> Table {
    let mut table =
        Table::new(&["Added ms", "(95 % interval)"]).numbers(&Rule::ALL.map(Rule::label));
    let mut previous = String::new();
    for row in ROWS {
        let own = record.first_costs().filter(|cost| cost.statistic != Statistic::P99);
        let own = own.filter(|cost| (cost.situation, cost.client) == row);
        let Some([_, situation, client]) = own.clone().next().map(row_labels) else { continue };
        let shown = if situation == previous { String::new() } else { situation.clone() };
        table.push([shown, client].into_iter().chain(own.map(|cost| with_interval(&cost.added))));
        previous = situation;
    }
    table
}

/// Formats the total time for which an outage blocked consumers and `acks=all` producers.
fn total(record: &Record) -> Option<String> {
    let waits = record.findings.waits.iter().filter(|wait| {
        wait.durability == record.first_mode()
            && matches!(wait.client, Client::Acks1Reads | Client::AcksAllWrites)
    });
    let part = |situation: Situation| {
        let own = waits.clone().filter(move |wait| wait.situation == situation);
        let longest_ms = own.map(|wait| wait.held_ms).reduce(f64::max)?;
        Some(format!("{longest_ms:.0} ms {}", situation.phrase()))
    };
    let parts = Situation::OUTAGES.into_iter().filter_map(part);
    let parts = parts.reduce(|first, second| format!("{first}, and {second}"))?;
    let backoff = waits.clone().find_map(|wait| wait.backoff_ms);
    let backoff = backoff.map(|ms| format!(" (plus {ms:.0} ms of backoff for refused writes)"));
    Some(format!("Reads and acks=all writes waited {parts}{}.", backoff.unwrap_or_default()))
}

/// Gives the median latency of writes with all replicas in sync, if `mode` was measured.
fn healthy(record: &Record, mode: &str) -> Option<String> {
    let [leader, all] = [Client::Acks1Writes, Client::AcksAllWrites].map(|client| {
        let mut values = record.findings.healthy.iter();
        let own = values.find(|one| one.client == client && one.durability == mode);
        own.map(|one| milliseconds(one.p50_ms))
    });
    Some(format!(
        "The p50 is {} ms for acks=1 and {} ms for acks=all ({}).",
        leader?,
        all?,
        mode_label(mode)
    ))
}

/// Describes the cluster of the short measurement, if it ran.
pub(super) fn conditions(record: &Record) -> Option<String> {
    let plan = &record.plan;
    (!record.modes.is_empty()).then(|| {
        format!(
            "The short outages had one partition, {} and a lag limit of {} ms.",
            mode_label(record.first_mode()),
            plan.lag_limit_ms
        )
    })
}

/// Says what the controller's commit consisted of.
fn commit(Commit { total_ms, sync_ms, linger_ms, delay_ms }: Commit) -> String {
    let rest_ms = (total_ms - linger_ms - delay_ms).max(0.0);
    // The sync was probed separately. If it alone exceeds the remaining time, do not show a split.
    let sync_ms = sync_ms.filter(|ms| *ms < rest_ms);
    let ms = |ms: f64| format!("{} ms", milliseconds(ms));
    let mut parts = match sync_ms {
        Some(sync_ms) => {
            vec![format!("sync {}", ms(sync_ms)), format!("round trips {}", ms(rest_ms - sync_ms))]
        }
        None => vec![format!("sync and round trips {}", ms(rest_ms))],
    };
    parts.push(if linger_ms > 0.0 {
        format!("linger {}", ms(linger_ms))
    } else {
        "no linger".to_owned()
    });
    parts.extend((delay_ms > 0.0).then(|| format!("commit_delay {}", ms(delay_ms))));
    format!("A commit took {} ms: {}.", milliseconds(total_ms), parts.join(", "))
}

fn tested(record: &Record) -> String {
    let plan = &record.plan;
    let mut text = format!(
        "{}, min ISR {}, {}",
        counted(plan.replication_factor as usize, "ackmark broker"),
        plan.min_isr,
        mode_label(record.first_mode())
    );
    let held = record.first_costs().filter(|cost| cost.statistic == Statistic::Held);
    if let Some(events) = held.map(|cost| cost.added.events).min() {
        text += &format!(", {} per value", counted(events, "event"));
    }
    text += &format!(". One partition got {RATE_PER_S} records/s");
    if !plan.outages().is_empty() {
        text += &format!(
            ", with outages of {} ms and a lag limit of {} ms",
            plan.outage_ms, plan.lag_limit_ms
        );
    }
    let LeftOut { paused_events, irregular_events, .. } = record.findings.left_out;
    let left_out = [
        (paused_events > 0)
            .then(|| format!("{} hit by machine pauses", counted(paused_events, "event"))),
        (irregular_events > 0)
            .then(|| format!("{} with unexpected ISR changes", counted(irregular_events, "event"))),
    ];
    match left_out.into_iter().flatten().reduce(|first, second| format!("{first}, {second}")) {
        Some(counts) => format!("{text}. Left out: {counts}."),
        None => format!("{text}."),
    }
}

/// Says whether more time would give the values that are missing or undecided.
fn advice(record: &Record) -> Option<String> {
    let values = record.first_costs().filter(|cost| cost.statistic != Statistic::P99);
    let events = values.clone().map(|cost| cost.added.events);
    let (fewest, most) = events.clone().min().zip(events.max())?;
    let LeftOut { paused_events, irregular_events, .. } = record.findings.left_out;
    // The rounds that gave other values all their events gave this one none.
    if fewest == 0 && most >= EVENTS_MIN && paused_events <= irregular_events {
        return Some(
            "Some values cannot be measured with these settings, whatever the --budget.".to_owned(),
        );
    }
    if fewest < EVENTS_MIN {
        return Some(format!("A finding needs {EVENTS_MIN} events: raise --budget."));
    }
    let is_undecided = values.clone().any(|cost| cost.added.finding == Finding::Undecided);
    is_undecided.then(|| "A larger --budget narrows undecided values.".to_owned())
}
