//! Writes the table and the sentences in which the summary of `isr-cost` presents the short
//! measurement.

use super::plan::{RATE_PER_S, Situation};
use super::stored::{Commit, Cost, LeftOut, Record};
use super::summary::{Cut, Line};
use crate::analysis::report::document::Table;
use crate::analysis::report::rule_costs::{milliseconds, with_interval};
use crate::analysis::results::rule_costs::{Client, EVENTS_MIN, Finding, Rule, Statistic};
use crate::studies::shared::questions::{counted, mode_label};

const BENEFIT: &str = "The gate lets consumers see only records that min ISR replicas hold. The wait \
    ensures that a new leader has every record that they saw.";

/// The table's rows for single clients. The first two are those with all replicas in sync.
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

/// Returns the labelled sentences of a summary without a long outage.
pub(super) fn lines(record: &Record, cut: Cut) -> Vec<Line> {
    let explained = |text: Option<String>| text.filter(|_| cut < Cut::Explanations);
    vec![
        ("Total", total(record)),
        ("Scaling", scaling(record)),
        ("Healthy", healthy(record, record.first_mode())),
        ("Commit", explained(record.findings.commit.map(commit))),
        ("Benefit", Some(BENEFIT.to_owned()).filter(|_| cut < Cut::OneRow)),
        ("Tested", Some(tested(record))),
    ]
}

/// Returns the labelled sentences for which a summary with a long outage has no room.
pub(super) fn details(record: &Record) -> Vec<Line> {
    vec![
        ("Total", total(record)),
        ("Commit", record.findings.commit.map(commit)),
        ("Benefit", Some(BENEFIT.to_owned())),
        ("Tested", Some(tested(record))),
        ("Limits", advice(record)),
    ]
}

pub(super) fn table(record: &Record, cut: Cut) -> Table {
    let mut table =
        Table::new(&["Added ms", "(95 % interval)"]).numbers(&Rule::ALL.map(Rule::label));
    let mut previous = String::new();
    let mut push = |label: &str, clients: &str, is_of_row: &dyn Fn(&Cost) -> bool| {
        let entries = Rule::ALL.map(|rule| {
            let own =
                record.findings.costs.iter().filter(|cost| cost.rule == rule && is_of_row(cost));
            gravest(own).map(|cost| with_interval(&cost.added))
        });
        if entries.iter().any(Option::is_some) {
            let shown = if previous == label { "" } else { label };
            table.push(
                [shown, clients].map(|text| Some(text.to_owned())).into_iter().chain(entries),
            );
            label.clone_into(&mut previous);
        }
    };
    let is_first = |cost: &Cost| cost.durability == record.first_mode();
    let (healthy, outages) = ROWS.split_at(2);
    let is_of = |cost: &Cost, statistic| is_first(cost) && cost.statistic == statistic;
    for (_, client) in healthy {
        let is_of_row = |cost: &Cost| is_of(cost, Statistic::P50) && cost.client == *client;
        push("All in sync, p50", client.label(), &is_of_row);
    }
    if cut < Cut::OneRow {
        push("All in sync, p99", "any client", &|cost| is_of(cost, Statistic::P99));
    }
    for (situation, client) in outages {
        let is_of_row =
            |cost: &Cost| is_first(cost) && (cost.situation, cost.client) == (*situation, *client);
        push(situation.label(), client.label(), &is_of_row);
    }
    let others = match &record.modes[..] {
        [_, mode] if mode.len() <= 11 => format!("With {}", mode_label(mode)),
        _ => "Other modes".to_owned(),
    };
    push(&others, "worst of all cases", &|cost| {
        !is_first(cost) && cost.statistic != Statistic::P99
    });
    table
}

/// Picks the added latency to show for a group of `values`: the largest that the measurements
/// confirmed. If none was confirmed, picks the one whose confidence interval reaches furthest from
/// zero, preferring undecided ones.
fn gravest<'a>(values: impl Iterator<Item = &'a Cost>) -> Option<&'a Cost> {
    let rank = |cost: &Cost| match (cost.added.finding, cost.added.interval_ms()) {
        (Finding::Cost, _) => (2, cost.added.added_ms.unwrap_or(0.0)),
        (finding, interval) => (
            u8::from(finding == Finding::Undecided),
            interval.map_or(f64::INFINITY, |(low, high)| high.max(-low)),
        ),
    };
    values.max_by(|one, other| {
        let (one, other) = (rank(one), rank(other));
        one.0.cmp(&other.0).then(one.1.total_cmp(&other.1))
    })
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

/// Says how the waits depend on the timeouts and on the outage in Kafka.
fn scaling(record: &Record) -> Option<String> {
    let (situation, _) = *record.plan.outages().last()?;
    let detection = "Kafka removes a stopped follower after its session timeout of 9 s, and a slow \
                     one after 30 to 45 s.";
    Some(match situation {
        Situation::BelowMinIsr => {
            format!("{detection} The gate adds the rest of the outage, and the catching up.")
        }
        _ => format!("{detection} A longer outage adds nothing to that."),
    })
}

/// Gives the median latency of writes with all replicas in sync, if `mode` was measured.
pub(super) fn healthy(record: &Record, mode: &str) -> Option<String> {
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

/// Describes the load and the timeouts of the short measurement, if it ran.
pub(super) fn conditions(record: &Record) -> Option<String> {
    let plan = &record.plan;
    (!record.modes.is_empty()).then(|| {
        format!(
            "The other values are for one partition at {RATE_PER_S} records/s, with outages of {} \
             ms and a lag limit of {} ms.",
            plan.outage_ms, plan.lag_limit_ms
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
    let voters =
        if plan.voters() > 1 { format!(", {} voters", plan.voters()) } else { String::new() };
    let mut text = format!(
        "{}, min ISR {}{voters}, {}",
        counted(plan.replication_factor as usize, "ackmark broker"),
        plan.min_isr,
        mode_label(record.first_mode())
    );
    if let Some(events) = fewest_events(record) {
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

/// Returns the smallest number of outages on which any of the first mode's outage costs is based.
fn fewest_events(record: &Record) -> Option<usize> {
    let of_outages =
        record.findings.costs.iter().filter(|cost| {
            cost.durability == record.first_mode() && cost.statistic == Statistic::Held
        });
    of_outages.map(|cost| cost.added.events).min()
}

/// Says whether more time would give the values that are missing or undecided.
pub(super) fn advice(record: &Record) -> Option<String> {
    let values =
        record.findings.costs.iter().filter(|cost| {
            cost.durability == record.first_mode() && cost.statistic != Statistic::P99
        });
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
