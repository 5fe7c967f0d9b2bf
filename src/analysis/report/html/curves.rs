//! Charts of latency by percentile, with one line per series.

use crate::analysis::report::document::{self, Block, Picture, Table};
use crate::analysis::report::entries;
use crate::analysis::results::curve::{self, Point};
use crate::analysis::results::schema::Cell;

use super::cells;
use super::chart::{Chart, Line, LogScale, Tick, path, round_latency};
use super::groups::{Entry, Slice};

/// The minimum length of the percentile axis in decades. Two decades reach p99.
const DECADES_MIN: f64 = 2.0;

/// Returns one latency axis for all of a run's curves, so that its charts can be compared at a
/// glance, or `None` if there are no samples.
pub fn scale(cells: &[Cell]) -> Option<LogScale> {
    let ends = |cell: &Cell| {
        let points = points(cell);
        let ends = [points.first().copied(), points.last().copied()];
        ends.into_iter().flatten().map(|point| point.value_ns as f64)
    };
    LogScale::of(cells.iter().flat_map(ends))
}

/// Returns the points of the cell's acknowledgement latency curve. Loading a result rejects damaged
/// histograms, so a decoding error here only leaves out the line.
fn points(cell: &Cell) -> Vec<Point> {
    curve::points(&cell.latency.acknowledged).unwrap_or_default()
}

/// Returns the chart of latency by percentile for the cells of `slice`, or `None` if none has
/// enough samples.
pub fn block(run: &str, slice: &Slice<'_>, scale: &LogScale) -> Option<Block> {
    let curves: Vec<(&Entry<'_>, Vec<Point>)> =
        slice.entries.iter().map(|entry| (entry, points(entry.cell))).collect();
    let deepest = curves
        .iter()
        .filter_map(|(_, points)| points.last())
        .map(|point| decades(point.quantile))
        .reduce(f64::max)?
        .max(DECADES_MIN);
    let line = |(entry, points): &(&Entry<'_>, Vec<Point>)| Line {
        class: slice.series(entry).class.clone(),
        path: path(points.iter().map(|point| {
            Some((decades(point.quantile) / deepest, scale.share(point.value_ns as f64)))
        })),
        values: String::new(),
    };
    let names: Vec<&str> =
        slice.entries.iter().map(|entry| slice.series(entry).name.as_str()).collect();
    let chart = Chart {
        description: format!(
            "Acknowledgement latency by percentile for {}, {}; the table below has the numbers",
            names.join(", "),
            slice.label()
        ),
        y_title: "latency, intended send to acknowledged (log)".to_owned(),
        x_title: "percentile (log: each step has a tenth of the records beyond it)".to_owned(),
        y_ticks: scale.y_ticks(round_latency),
        x_ticks: percentile_ticks(deepest),
        lines: curves.iter().map(line).collect(),
        marks: Vec::new(),
    };
    let picture = Picture { title: "Latency by percentile".to_owned(), chart, legend: Vec::new() };
    Some(Block::group(vec![picture.into(), key(run, slice)]))
}

/// Returns the table below the chart, with the name and the percentiles of each line.
fn key(run: &str, slice: &Slice<'_>) -> Block {
    let names = ["p50", "p99", "p99.9", "max", "samples"];
    let mut table = Table::new(&["line"]).numbers(&names);
    for entry in &slice.entries {
        let (cell, series) = (entry.cell, slice.series(entry));
        let (swatch, link) = (series.class.clone(), cells::id(run, cell));
        let mut row = vec![document::Entry { swatch, link, ..series.name.clone().into() }];
        row.extend(names.map(|name| entries::acknowledged(cell, name)));
        table.push_at(entries::pointer(cell), row);
    }
    table.with_note("A line ends where fewer than ten independent events lie beyond it.").into()
}

/// Returns the position of `quantile` on the x axis in decades: 1 for p90, 2 for p99 and so on.
fn decades(quantile: f64) -> f64 {
    -(1.0 - quantile).log10()
}

fn percentile_ticks(deepest: f64) -> Vec<Tick> {
    let named = [(0.0, "0"), (0.5, "p50"), (0.9, "p90"), (0.99, "p99"), (0.999, "p99.9")];
    let deep = [(0.9999, "p99.99"), (0.999_99, "p99.999"), (0.999_999, "p99.9999")];
    let ticks = named.into_iter().chain(deep);
    let tick = |(quantile, label): (f64, &str)| Tick {
        at: decades(quantile) / deepest,
        label: label.to_owned(),
    };
    // The tick labelled `0` is skipped, because on a long axis it would touch the label of p50.
    ticks.map(tick).filter(|tick| tick.at <= 1.0 + 1e-9).skip(1).collect()
}
