//! Reports on additional subscriptions, on consumers that drain a backlog, and on brokers that
//! rebuild their replicas.

use super::listing;
use crate::analysis::report::document::Block;
use crate::analysis::report::numbers::{self, megabytes};
use crate::analysis::results::readers::{CatchUpLatency, Drain, Rebuild};
use crate::analysis::results::schema::{Cell, Latency, RunResult};

pub(super) fn section(result: &RunResult) -> Block {
    let of_cell = |cell: &Cell| listing(&format!("readers of {}", cell.name), facts(cell), "");
    Block::group(result.cells.iter().map(of_cell).collect())
}

/// Returns a label and a description for each of the cell's subscriptions, drains and rebuilds.
fn facts(cell: &Cell) -> Vec<(String, String)> {
    let Some(readers) = &cell.readers else { return Vec::new() };
    let mut facts = Vec::new();
    if !readers.subscriptions.is_empty() {
        let all: Vec<_> =
            [&cell.latency.consumed].into_iter().chain(&readers.subscriptions).collect();
        let ranges = format!("end-to-end {}, {}", range(&all, "p50"), range(&all, "p99"));
        facts.push((format!("{} subscriptions", all.len()), ranges));
    }
    let label = |name: &str, repeat: usize| format!("{name}, repeat {}", repeat.saturating_add(1));
    let producers = |when: &str, latency: &Option<CatchUpLatency>| {
        latency.as_ref().map(|latency| (format!("ack latency {when}"), impact(latency)))
    };
    facts.extend(
        readers.drains.iter().map(|drained| (label("drain", drained.repeat), drain(drained))),
    );
    facts.extend(producers("while draining", &readers.drain_latency));
    facts.extend(
        readers.rebuilds.iter().map(|rebuilt| (label("rebuild", rebuilt.repeat), rebuild(rebuilt))),
    );
    facts.extend(producers("while rebuilding", &readers.rebuild_latency));
    facts
}

fn too_few(percentile: &str) -> String {
    format!("too few samples for {percentile}")
}

fn range(all: &[&Latency], percentile: &str) -> String {
    let values = || all.iter().map(|latency| latency.percentiles_ns.get(percentile).copied());
    match values().min().flatten().zip(values().max().flatten()) {
        Some((least, most)) => {
            format!("{percentile} {} to {}", numbers::latency(least), numbers::latency(most))
        }
        None => too_few(percentile),
    }
}

fn impact(latency: &CatchUpLatency) -> String {
    let compared = |percentile: &str| {
        let of = |latency: &Latency| latency.percentiles_ns.get(percentile).copied();
        let Some(during) = of(&latency.during) else { return too_few(percentile) };
        let ratio = of(&latency.outside).map(|outside| {
            let ratio = during as f64 / outside.max(1) as f64;
            format!(" ({ratio:.2}x the {} without)", numbers::latency(outside))
        });
        format!("{percentile} {}{}", numbers::latency(during), ratio.unwrap_or_default())
    };
    format!("{}, {}", compared("p50"), compared("p99"))
}

fn drain(drain: &Drain) -> String {
    format!(
        "{} after {:.2} s at {}/s; {} of backlog, {} read from disk",
        if drain.caught_up { "caught up" } else { "STILL BEHIND" },
        drain.took_s,
        megabytes(drain.drained_bytes as f64 / drain.took_s),
        megabytes(drain.backlog_bytes as f64),
        drain.disk_read_bytes.map_or("an unknown part".to_owned(), |bytes| megabytes(bytes as f64)),
    )
}

fn rebuild(rebuild: &Rebuild) -> String {
    let broker = rebuild.broker;
    let Some((took_s, startup_s)) = rebuild.took_s.zip(rebuild.startup_s) else {
        return format!("broker {broker} was not seen to rejoin its ISRs before the load ended");
    };
    let copied = rebuild.copied_bytes.map(|bytes| format!(" with {}", megabytes(bytes as f64)));
    format!(
        "broker {broker} rejoined its ISRs{} after {took_s:.2} s, of which {startup_s:.2} s start-up",
        copied.unwrap_or_default()
    )
}
