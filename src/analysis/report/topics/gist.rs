//! What the main table shows, in a sentence or two. They describe it, and test no difference.

use crate::analysis::report::document::Block;
use crate::analysis::report::numbers;
use crate::analysis::results::schema::{Cell, RunResult, Status};

pub(crate) fn of(result: &RunResult) -> Block {
    let is_sound = |cell: &&Cell| cell.status == Status::Complete && cell.marks().is_empty();
    let cells = Vec::from_iter(result.cells.iter().filter(is_sound));
    let latency = |name: &str| {
        let value = |cell: &Cell| Some(*cell.latency.acknowledged.percentiles_ns.get(name)? as f64);
        let range = range(&cells, &value, |ns| numbers::latency(ns as u64))?;
        Some(format!("The ack {name} {range}."))
    };
    let unpaced = |cell: &Cell| {
        cell.rate.asked_per_s.is_none().then_some(cell.rate.achieved_value_bytes_per_s)
    };
    let throughput = range(&cells, &unpaced, |bytes| format!("{}/s", numbers::megabytes(bytes)))
        .map(|range| format!("The throughput {range}."));
    let sentences = [throughput, latency("p50"), latency("p99")];
    let text = Vec::from_iter(sentences.into_iter().flatten().take(2)).join(" ");
    Block::Paragraph(match cells.len() {
        0 => "No cell ran to its end as labelled.".to_owned(),
        count if count == result.cells.len() || text.is_empty() => text,
        _ => format!("{text} This leaves out the cells marked ? or *."),
    })
}

/// States the lowest and the highest `value`, each with its cell.
fn range(
    cells: &[&Cell],
    value: &dyn Fn(&Cell) -> Option<f64>,
    show: fn(f64) -> String,
) -> Option<String> {
    let values = Vec::from_iter(cells.iter().filter_map(|cell| Some((value(cell)?, &cell.name))));
    let lowest = values.iter().min_by(|a, b| a.0.total_cmp(&b.0))?;
    let highest = values.iter().max_by(|a, b| a.0.total_cmp(&b.0))?;
    let [from, to] = [lowest, highest].map(|(value, name)| format!("{} ({name})", show(*value)));
    Some(if values.len() == 1 {
        format!("is {from}")
    } else {
        format!("ranges from {from} to {to}")
    })
}
