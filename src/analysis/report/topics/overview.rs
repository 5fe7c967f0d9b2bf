//! The top of a run's report: a description of the workload, and the table with a row for each
//! cell.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Varying, listing, merged};
use crate::analysis::report::document::{Block, Entry};
use crate::analysis::report::words::listed;
use crate::analysis::report::{entries, numbers};
use crate::analysis::results::schema::{Cell, RunResult, Status};
use crate::config::keys::replication::factors::PART;

const COLUMNS: [&str; 9] = [
    "ack\np50",
    "ack\np99",
    "ack\np99.9",
    "ack\nmax",
    "commit\np50",
    "commit\np99",
    "records/s\ngot/asked",
    "x page-\ncache",
    "x\nfloor",
];

/// The stored `duration` of a load that runs until it reaches a steady state.
pub(super) const UNTIL_STEADY: &str = "steady";

/// Says how many cells were measured, how often and for how long.
pub(crate) fn shape(result: &RunResult) -> String {
    if let Some(parts) = with_parts(result) {
        return parts;
    }
    let load = &result.workload.load;
    let own = result.cells.iter().filter_map(|cell| cell.observation("load.duration"));
    let mut durations = vec![setting(load, "duration")];
    durations.extend(own.map(|duration| duration.asked.clone()));
    durations.dedup();
    let length = match durations.join(" or ") {
        duration if duration == UNTIL_STEADY => "until a steady state".to_owned(),
        duration => format!("for {duration}"),
    };
    let repeats = match setting(load, "repeats") {
        count if count == "1" => "once".to_owned(),
        count => format!("{count} times"),
    };
    match result.cells.len() {
        1 => format!("1 cell (combination of settings), measured {repeats} {length}"),
        all => format!("{all} cells (combinations of settings), each measured {repeats} {length}"),
    }
}

/// Says how many cells each part of the workload has, or returns `None` if it has no parts.
fn with_parts(result: &RunResult) -> Option<String> {
    let parts = result.cells.chunk_by(|one, other| one.factors.part == other.factors.part);
    let phrases = parts.map(|cells| {
        let load = &result.workload_of(&cells[0]).load;
        format!(
            "{} in the {} part ({} x {}{})",
            cells.len(),
            (PART.value)(&cells[0].factors),
            setting(load, "repeats"),
            if result.is_burst(&cells[0]) { "up to " } else { "" },
            setting(load, "duration")
        )
    });
    let (all, phrases) = (result.cells.len(), phrases.collect::<Vec<_>>());
    (!result.parts.is_empty())
        .then(|| format!("{all} cells (combinations of settings): {}", listed(&phrases)))
}

/// Describes the topic's replication, the kind of load and the brokers in one line.
pub(crate) fn setup(result: &RunResult) -> String {
    let workload = &result.workload;
    let load = match result.cells.first().map(|cell| cell.factors.load_mode.as_str()) {
        Some("closed") => "closed loop".to_owned(),
        Some("max") => "maximum throughput".to_owned(),
        _ => {
            format!("records sent on a {} schedule (open loop)", setting(&workload.load, "arrival"))
        }
    };
    let engines: BTreeSet<&str> =
        result.cells.iter().map(|cell| cell.factors.engine.as_str()).collect();
    let engines: Vec<&str> = engines.into_iter().collect();
    let subject = match result.cells.first().map(|cell| &cell.factors.system) {
        Some(system) if result.cells.iter().all(|cell| cell.factors.system != "ackmark") => {
            format!("system {system}")
        }
        _ => format!("I/O engine {}", listed(&engines)),
    };
    format!(
        "replication factor {}, min ISR {}, {load}, {subject}",
        setting(&workload.cluster, "replication_factor"),
        setting(&workload.cluster, "min_isr"),
    )
}

fn setting(table: &BTreeMap<String, Value>, key: &str) -> String {
    table.get(key).map_or("unknown".to_owned(), shown)
}

/// Returns a headline that says why a run is partial. It is empty for a complete run.
pub(crate) fn status(result: &RunResult) -> Block {
    let reason = result.status_reason.as_deref().unwrap_or("not all cells were measured");
    Block::Headline(match result.status {
        Status::Complete => String::new(),
        Status::Partial => format!("PARTIAL: {reason}"),
    })
}

/// Returns the table with a row for each cell. The HTML report passes `anchor`, which links each
/// row to the cell's details and adds a column for the consumers' latency.
pub(crate) fn table(result: &RunResult, anchor: Option<&dyn Fn(&Cell) -> String>) -> Block {
    let varying = Varying::of(&result.cells);
    let consumed = anchor.map(|_| "consume\np50");
    let mut table =
        varying.table(&["acks", "durability"]).numbers(&COLUMNS).numbers(consumed.as_slice());
    for cell in &result.cells {
        let link = anchor.map(|anchor| anchor(cell)).unwrap_or_default();
        let mut row = vec![cell.factors.acks.clone().into(), Entry { link, ..marked_mode(cell) }];
        row.extend(varying.values(cell));
        row.extend(["p50", "p99", "p99.9", "max"].map(|name| entries::acknowledged(cell, name)));
        row.extend([
            entries::statistic(&cell.latency.committed, "p50", "latency/committed"),
            entries::statistic(&cell.latency.committed, "p99", "latency/committed"),
            rate(cell),
            entries::decimal(cell.acknowledged_p50_to_page_cache, "acknowledged_p50_to_page_cache"),
            entries::decimal(cell.floor.as_ref().and_then(|floor| floor.ratio), "floor/ratio"),
        ]);
        if consumed.is_some() {
            row.push(entries::statistic(&cell.latency.consumed, "p50", "latency/consumed"));
        }
        table.push_at(entries::pointer(cell), row);
    }
    table.into()
}

fn marked_mode(cell: &Cell) -> Entry {
    let doubted = if cell.power_loss_doubt.is_some() { " !" } else { "" };
    let marked = if cell.marks().is_empty() { "" } else { " ?" };
    let partial = if cell.status == Status::Partial { " *" } else { "" };
    format!("{}{doubted}{marked}{partial}", cell.factors.durability).into()
}

/// Returns an entry with the achieved rate, followed by the target rate if there is one.
pub(super) fn rate(cell: &Cell) -> Entry {
    if cell.repeats.is_empty() {
        return Entry::missing();
    }
    let mut entry = entries::rate(Some(cell.rate.achieved_per_s), "rate/achieved_per_s");
    entry.text.extend(cell.rate.asked_per_s.map(|asked| format!("/{}", numbers::count(asked))));
    entry
}

/// Explains the marks (`!`, `*`, `?` and `n/a`) that occur in the [`table`].
pub(crate) fn legend(result: &RunResult) -> Block {
    let explain = |has_mark: fn(&Cell) -> bool, meaning: &str| {
        Block::note(if result.cells.iter().any(has_mark) { meaning } else { "" })
    };
    let mislabelled = merged(result, &|cell| {
        let marks = cell.marks();
        (!marks.is_empty()).then(|| format!("did not run with the requested {}", settings(&marks)))
    });
    Block::group(vec![
        Block::note(sample_legend(result)),
        explain(|cell| cell.power_loss_doubt.is_some(), "!: not shown to survive power loss"),
        explain(|cell| cell.status == Status::Partial, "*: partial"),
        listing("?: a setting did not take effect; the warnings say why", mislabelled, ""),
    ])
}

/// Names the workload's `keys`, as in "settings `pin` and `engine`".
pub(super) fn settings(keys: &[&str]) -> String {
    let quoted: Vec<String> = keys.iter().map(|key| format!("`{key}`")).collect();
    format!("setting{} {}", if keys.len() == 1 { "" } else { "s" }, listed(&quoted))
}

/// Explains entries such as `n/a (10k)`. The text is empty if the table has none.
fn sample_legend(result: &RunResult) -> String {
    let mut needed: BTreeMap<u64, BTreeSet<&str>> = BTreeMap::new();
    let mut fewest = u64::MAX;
    for cell in result.cells.iter().filter(|cell| cell.latency.acknowledged.count > 0) {
        for (name, latency) in [
            ("p50", &cell.latency.acknowledged),
            ("p99", &cell.latency.acknowledged),
            ("p99.9", &cell.latency.acknowledged),
            ("p50", &cell.latency.committed),
            ("p99", &cell.latency.committed),
        ] {
            if let Some(events) = latency.events_needed(name) {
                needed.entry(events).or_default().insert(name);
                fewest = fewest.min(latency.events());
            }
        }
    }
    let explain = |(events, names): (&u64, &BTreeSet<&str>)| {
        let names: Vec<&str> = names.iter().copied().collect();
        format!("{} needs {events} independent events", names.join(" and "))
    };
    let parts: Vec<String> = needed.iter().map(explain).collect();
    if parts.is_empty() {
        return String::new();
    }
    format!("n/a: too few samples ({}; the smallest sample has {fewest})", parts.join(", "))
}

/// Formats the value of a setting or of a fact about the host as text.
pub(crate) fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Null => "none".to_owned(),
        Value::Array(values) => values.iter().map(shown).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}
