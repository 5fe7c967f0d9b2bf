//! Formats the terminal summary of `isr-cost`: the headline, one table, and the notes that a reader
//! needs to apply them to another cluster.

use super::headline;
use super::plan::Situation;
use super::stored::{Commit, Cost, LeftOut, Record};
use crate::analysis::report::document::{self, Block, Table};
use crate::analysis::report::rule_costs::{milliseconds, with_interval};
use crate::analysis::results::rule_costs::{Client, EVENTS_MIN, Finding, Rule, Statistic};
use crate::survey::questions::{counted, mode_label};

const WIDTH: usize = 80;
/// The most lines of the summary. With the line for the HTML report's path, they fill a terminal of
/// 25 lines.
const LINES_MAX: usize = 24;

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

/// How much is dropped from the summary so that it fits. Each variant also drops what the earlier
/// ones do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cut {
    Nothing,
    /// The blank line below the table is dropped.
    SecondBlankLine,
    BothBlankLines,
    /// The p99 row is dropped. The headline still names any cost at the p99.
    TailRow,
    /// The rows with all replicas in sync are joined into one.
    HealthyRows,
    /// The advice to raise the budget is dropped.
    Advice,
    /// The general explanations (*Scaling* and *Benefit*) are dropped. The HTML report still has
    /// them.
    Explanations,
}

/// Returns the summary as text of at most 24 lines of 80 columns.
pub(crate) fn render(record: &Record) -> String {
    let text = |cut: Cut| {
        let mut blocks = blocks_after(record, cut);
        let joined = match cut {
            Cut::Nothing => Vec::new(),
            Cut::SecondBlankLine => blocks.split_off(1),
            _ => blocks.split_off(0),
        };
        blocks.push(Block::group(joined));
        document::text(&blocks, WIDTH)
    };
    let texts = [
        Cut::Nothing,
        Cut::SecondBlankLine,
        Cut::BothBlankLines,
        Cut::TailRow,
        Cut::HealthyRows,
        Cut::Advice,
    ]
    .map(text);
    let fitting = texts.into_iter().find(|text| text.lines().count() <= LINES_MAX);
    fitting.unwrap_or_else(|| text(Cut::Explanations))
}

/// Returns the summary, followed by a table of every value.
pub(crate) fn with_every_value(record: &Record) -> String {
    let table = every_value(record).titled("Every value").into();
    format!("{}\n{}", render(record), document::text(&[table], document::WIDTH))
}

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

/// Returns the headline, the table and the labelled sentences.
pub(super) fn blocks(record: &Record) -> Vec<Block> {
    blocks_after(record, Cut::Nothing)
}

fn blocks_after(record: &Record, cut: Cut) -> Vec<Block> {
    let explained = |text: Option<String>| text.filter(|_| cut < Cut::Explanations);
    let lines = [
        ("Total", total(record)),
        ("Scaling", explained(scaling(record))),
        ("Commit", record.findings.commit.map(commit)),
        ("Benefit", explained(Some(BENEFIT.to_owned()))),
        ("Tested", Some(tested(record))),
        ("Limits", limits(record, cut)),
    ];
    let lines = lines.into_iter().filter_map(|(label, text)| Some((label.to_owned(), text?)));
    vec![
        Block::Headline(headline::of(record)),
        table(record, cut).into(),
        Block::Labelled(lines.collect()),
    ]
}

fn table(record: &Record, cut: Cut) -> Table {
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
    if cut < Cut::HealthyRows {
        for (_, client) in healthy {
            let is_of_row = |cost: &Cost| is_of(cost, Statistic::P50) && cost.client == *client;
            push("All in sync, p50", client.label(), &is_of_row);
        }
    } else {
        push("All in sync, p50", "any client", &|cost| is_of(cost, Statistic::P50));
    }
    if cut < Cut::TailRow {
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

/// Says which parts of the total depend on the user's own lag limit and outage.
fn scaling(record: &Record) -> Option<String> {
    let plan = &record.plan;
    let (situation, _) = *plan.outages().last()?;
    let detection = format!(
        "Removing a follower takes 1 to 1.5 lag limits ({} ms here, 30 s in Kafka).",
        plan.lag_limit_ms
    );
    Some(match situation {
        Situation::BelowMinIsr => format!(
            "{detection} The gate adds the outage ({} ms here) minus that time.",
            plan.outage_ms
        ),
        _ => format!("{detection} A longer outage adds nothing to that."),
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

fn limits(record: &Record, cut: Cut) -> Option<String> {
    let is_undecided = |cost: &Cost| {
        cost.durability == record.first_mode()
            && cost.statistic != Statistic::P99
            && cost.added.finding == Finding::Undecided
    };
    let advice = match fewest_events(record) {
        Some(events) if events < EVENTS_MIN => {
            Some(format!("A finding needs {EVENTS_MIN} events: raise --budget."))
        }
        _ if record.findings.costs.iter().any(is_undecided) => {
            Some("A larger --budget narrows undecided values.".to_owned())
        }
        _ => None,
    };
    let impossible = record.plan.impossible().into_iter().map(str::to_owned);
    let sentences =
        impossible.chain(record.notes.iter().cloned()).chain(advice.filter(|_| cut < Cut::Advice));
    sentences.reduce(|first, second| format!("{first} {second}"))
}
