//! Renders the HTML report's section with the details of one cell.

use askama::Template;

use super::figure::micros;
use super::timeline::{self, TimelineView};
use super::{breakdown, devices, rebalance};
use crate::analysis::report::document::{Block, Entry, Fold, Section, Table};
use crate::analysis::report::entries::{self, pointer};
use crate::analysis::report::topics::{isr, traffic};
use crate::analysis::results::schema::{Cell, RunResult};

/// The percentile that the table omits, because it adds little to p90 and p99. It is still in
/// `result.json`.
const OMITTED_PERCENTILE: &str = "p95";

#[derive(Template)]
#[template(path = "timeline.html")]
struct Timeline {
    timeline: TimelineView,
}

/// Returns links to the cells that have faults or other events.
pub(super) fn eventful(run: &str, result: &RunResult) -> Block {
    let links = result.cells.iter().filter_map(|cell| {
        let events: usize = cell.repeats.iter().map(|repeat| repeat.events.len()).sum();
        (events > 0).then(|| (id(run, cell), format!("{} ({events})", cell.name)))
    });
    Block::section("Cells with faults and other events", vec![Block::Links(links.collect())])
}

pub(super) fn id(run: &str, cell: &Cell) -> String {
    format!("{run}-c{}", cell.index)
}

pub(super) fn section(run: &str, result: &RunResult, cell: &Cell) -> Block {
    let timeline = timeline::view(cell, result.cells.len());
    let is_open = timeline.as_ref().is_some_and(|timeline| !timeline.events.is_empty());
    let mut gallery = breakdown::waterfalls(cell);
    gallery.extend(isr::of_cell(result, cell));
    gallery.extend(rebalance::owners(cell));
    gallery.extend(timeline.map(|timeline| Block::Html(Timeline { timeline }.to_string())));
    gallery.extend(devices::pictures(cell, result.cells.len()));
    gallery.extend(traffic::of_cell(cell));
    gallery.extend([repeats(cell), counts(cell)]);
    let reason = cell.status_reason.iter().map(|reason| format!("partial: {reason}"));
    let blocks = vec![
        Block::Warnings(reason.chain(cell.warnings.iter().map(ToString::to_string)).collect()),
        Block::Labelled(facts(cell)),
        distributions(cell),
        Block::Gallery(gallery),
    ];
    let fold = Some(Fold { is_open, gist: gist(cell) });
    Block::Section(Section { title: cell.name.clone(), id: id(run, cell), fold, blocks })
}

/// Parses a percentile's name into a number for sorting: `p99.9` becomes 99.9.
fn depth(name: &str) -> f64 {
    name.trim_start_matches('p').parse().unwrap_or(f64::MAX)
}

fn gist(cell: &Cell) -> String {
    let percentile = |name: &str| {
        let value = cell.latency.acknowledged.percentiles_ns.get(name);
        value.map(|value_ns| format!("{name} {}", micros(*value_ns)))
    };
    let shown: Vec<String> = ["p50", "p99"].into_iter().filter_map(percentile).collect();
    let shown = if shown.is_empty() { "no percentiles".to_owned() } else { shown.join(", ") };
    cell.steady_state.iter().fold(shown, |shown, steady| format!("{shown}, {}", steady.state))
}

fn facts(cell: &Cell) -> Vec<(String, String)> {
    let factors = &cell.factors;
    let mut facts = vec![
        ("an acknowledgement".to_owned(), cell.guarantee.clone()),
        (
            "load".to_owned(),
            format!(
                "{} loop, {} B records, {} partition{}",
                factors.load_mode,
                factors.record_bytes,
                factors.partitions,
                if factors.partitions == 1 { "" } else { "s" }
            ),
        ),
        (
            "engine, commit route".to_owned(),
            format!("{}, {}", factors.engine, factors.commit_route),
        ),
    ];
    let observed = cell
        .observed
        .iter()
        .filter_map(|seen| Some(format!("{} {}", seen.factor, seen.observed.as_ref()?)));
    let unobserved =
        cell.observed.iter().filter(|seen| seen.observed.is_none()).map(|seen| seen.factor.clone());
    for (label, list) in [
        ("observed", observed.into_iter().collect::<Vec<_>>()),
        ("not observed", unobserved.into_iter().collect::<Vec<_>>()),
    ] {
        facts.extend((!list.is_empty()).then(|| (label.to_owned(), list.join("; "))));
    }
    facts
}

fn distributions(cell: &Cell) -> Block {
    let latency = &cell.latency;
    let all = [
        ("acknowledged", "acknowledged", &latency.acknowledged),
        ("committed", "committed", &latency.committed),
        ("consumed", "consumed", &latency.consumed),
        ("acknowledged, from actual send", "acknowledged_service", &latency.acknowledged_service),
        ("schedule lag", "schedule_lag", &latency.schedule_lag),
        ("failed", "failed", &latency.failed),
    ];
    let percentiles = latency.acknowledged.percentiles_ns.keys().map(String::as_str);
    let mut percentiles: Vec<_> = percentiles.filter(|name| *name != OMITTED_PERCENTILE).collect();
    percentiles.sort_by(|a, b| depth(a).total_cmp(&depth(b)));
    let names = [vec!["samples", "mean"], percentiles, vec!["max"]].concat();
    let mut table = Table::new(&["latency"]).numbers(&names);
    for (label, key, latency) in all.into_iter().filter(|(_, _, latency)| latency.count > 0) {
        let row = entries::statistics(label.into(), latency, &names, "");
        table.push_at(format!("{}/latency/{key}", pointer(cell)), row);
    }
    table.into()
}

fn repeats(cell: &Cell) -> Block {
    let names = ["p50", "p99", "max"];
    let mut table = Table::new(&["repeat"]).numbers(&names).numbers(&["records/s", "CPU stolen"]);
    for (index, repeat) in cell.repeats.iter().enumerate() {
        let label = repeat.repeat.to_string().into();
        let mut row = entries::statistics(label, &repeat.acknowledged, &names, "acknowledged");
        row.push(entries::rate(Some(repeat.achieved_per_s), "achieved_per_s"));
        row.push(
            match repeat.contamination.get("steal_percent").and_then(|steal| steal.as_f64()) {
                Some(steal) => {
                    Entry::stored(format!("{steal:.1} %"), "contamination/steal_percent", steal)
                }
                None => "unknown".into(),
            },
        );
        table.push_at(format!("{}/repeats/{index}", pointer(cell)), row);
    }
    table.titled("Repeats").into()
}

fn counts(cell: &Cell) -> Block {
    let counts = &cell.counts;
    // The first three counts are always shown, and the others only if they are not zero.
    let always = 3;
    let all = [
        ("due", counts.due_records, "due_records"),
        ("sent", counts.sent_records, "sent_records"),
        ("acknowledged", counts.acknowledged_records, "acknowledged_records"),
        ("consumed", counts.consumed_records, "consumed_records"),
        ("failed", counts.failed_records, "failed_records"),
        ("unanswered", counts.unanswered_records, "unanswered_records"),
        ("never sent", counts.unsent_records, "unsent_records"),
        ("batches sent again", counts.resent_batches, "resent_batches"),
    ];
    let mut table = Table::new(&[""]).numbers(&[""]);
    let mut add = |label: &str, entry| table.push_at(pointer(cell), vec![label.into(), entry]);
    add("target records/s", entries::rate(cell.rate.asked_per_s, "rate/asked_per_s"));
    for (index, (label, value, key)) in all.into_iter().enumerate() {
        if index < always || value > 0 {
            add(label, entries::count(value, &format!("counts/{key}")));
        }
    }
    for (name, failed) in &cell.errors {
        let batches = entries::count(failed.batches, &format!("errors/{name}/batches"));
        add(&format!("batches failed with {name}"), batches);
    }
    table.titled("Records in the measured period (unlisted counts are zero)").into()
}
