//! Charts of latency against the number of partitions, connections or shards.

use crate::analysis::report::document::{Block, Picture};
use crate::analysis::report::growth::{Growth, growths};
use crate::analysis::report::numbers;
use crate::analysis::results::schema::RunResult;

use super::chart::{Chart, Line, LogScale, Tick, between, path, round_latency, thin_labels};
use super::ladder::p;

pub fn pictures(result: &RunResult) -> Block {
    let picture = |growth: Growth<'_>| {
        let title = format!("{}: {}", growth.over, growth.name);
        let legend = ["p50", "p99"].map(|name| (name.to_owned(), name.to_owned())).into();
        Some(Block::from(Picture { title, chart: chart(&growth)?, legend }))
    };
    Block::Gallery(growths(result).into_iter().filter_map(picture).collect())
}

fn chart(growth: &Growth<'_>) -> Option<Chart> {
    let names = ["p50", "p99"];
    let all = growth.cells.iter().flat_map(|(_, cell)| names.map(|name| p(cell, name)));
    let y = LogScale::of(all.flatten().map(|value_ns| value_ns as f64))?;
    let x = between(growth.cells.first()?.0, growth.cells.last()?.0);
    let line = |name: &str| {
        let points = growth.cells.iter().map(|(count, cell)| (*count, p(cell, name)));
        let place = |(count, value_ns): (f64, Option<u64>)| {
            value_ns.map(|value_ns| (x(count), y.share(value_ns as f64)))
        };
        let value = |(count, value_ns): (f64, Option<u64>)| Some(format!("{count}:{}", value_ns?));
        let values: Vec<String> = points.clone().filter_map(value).collect();
        Line { class: name.to_owned(), path: path(points.map(place)), values: values.join(" ") }
    };
    let tick = |(count, _): &(f64, _)| Tick { at: x(*count), label: numbers::count(*count) };
    Some(Chart {
        description: format!("acknowledgement latency against {}, {}", growth.over, growth.name),
        y_title: "acknowledged (log)".to_owned(),
        x_title: format!("{} (log)", growth.over),
        y_ticks: y.y_ticks(round_latency),
        x_ticks: thin_labels(growth.cells.iter().map(tick).collect()),
        lines: names.map(line).into(),
        marks: Vec::new(),
    })
}
