//! Exports cells in the result format of the OpenMessaging Benchmark (OMB).
//!
//! OMB's publish latency begins when the application hands a record to the producer, so it includes
//! linger and the wait for a free request slot, like ackmark's `acknowledged` latency. An aggregate
//! that the sample does not support is left out. A series has a value for every ten seconds, which
//! is zero without samples, as in OMB.

use std::fs;
use std::io;
use std::path::Path;

use serde_json::{Map, Value, json};

use crate::runtime::measure::histogram::{HistogramError, LatencyHistogram};

use super::curve;
use super::folder::{WriteError, create, failed};
use super::periods::{Period, PeriodLatency, QUANTILES};
use super::schema::{Cell, Latency, Repeat, RunResult};

/// For each of OMB's percentiles: its key suffix, its quantile, and the sample size at which ten
/// samples lie beyond it.
const PERCENTILES: [(&str, f64, u64); 7] = [
    ("50pct", 0.5, 20),
    ("75pct", 0.75, 40),
    ("95pct", 0.95, 200),
    ("99pct", 0.99, 1_000),
    ("999pct", 0.999, 10_000),
    ("9999pct", 0.9999, 100_000),
    ("99999pct", 0.99999, 1_000_000),
];

/// Writes `cell-<index>-omb.json` for every cell, and returns the number of files. The folder is
/// created if necessary, and files of the same names are replaced.
///
/// # Errors
/// [`WriteError`]
pub fn write(folder: &Path, result: &RunResult) -> Result<usize, WriteError> {
    create(folder).map_err(failed("create", folder))?;
    for cell in &result.cells {
        let file = folder.join(format!("cell-{:03}-omb.json", cell.index));
        let of_cell = of_cell(result, cell)
            .map_err(|error| failed("serialise", &file)(io::Error::other(error)))?;
        fs::write(&file, format!("{of_cell:#}\n")).map_err(failed("write", &file))?;
    }
    Ok(result.cells.len())
}

/// Converts one cell to OMB's JSON.
///
/// # Errors
/// A stored histogram is damaged.
fn of_cell(result: &RunResult, cell: &Cell) -> Result<Value, HistogramError> {
    let by_repeat = |rate: fn(&Repeat) -> f64| cell.repeats.iter().map(rate).collect::<Vec<f64>>();
    let facts = json!({
        "workload": format!("{} / {}", result.workload.name, cell.name),
        "driver": cell.factors.system,
        "messageSize": cell.factors.record_bytes,
        "topics": 1,
        "partitions": cell.factors.partitions,
        "producersPerTopic": result.workload.load.get("producers").filter(|count| **count != 0).cloned()
            .or_else(|| cell.factors.connections.map(Value::from))
            .or_else(|| result.workload.load.get("connections").cloned()),
        "consumersPerTopic": result.workload_of(cell).load.get("consumers").cloned().unwrap_or(json!(1)),
        "publishRate": by_repeat(|repeat| repeat.achieved_per_s),
        "publishErrorRate":
            by_repeat(|repeat| per_second(repeat, repeat.counts.failed_records)),
        "consumeRate":
            by_repeat(|repeat| per_second(repeat, repeat.counts.consumed_records)),
    });
    let mut all = Map::new();
    all.extend(facts.as_object().cloned().unwrap_or_default());
    let latency = &cell.latency;
    aggregated(&mut all, "PublishLatency", &latency.acknowledged, 1e6)?;
    aggregated(&mut all, "PublishDelayLatency", &latency.schedule_lag, 1e3)?;
    aggregated(&mut all, "EndToEndLatency", &latency.consumed, 1e6)?;
    // Results of older releases have no periods, and keep one rate for each repeat.
    if !cell.periods.is_empty() {
        rates(&mut all, cell);
        series(&mut all, "publishLatency", cell, |period| &period.acknowledged, 1e6);
        series(&mut all, "publishDelayLatency", cell, |period| &period.schedule_lag, 1e3);
        series(&mut all, "endToEndLatency", cell, |period| &period.consumed, 1e6);
    }
    Ok(Value::Object(all))
}

fn rates(all: &mut Map<String, Value>, cell: &Cell) {
    let mut add = |name: &str, records: fn(&Period) -> u64| {
        let rates = cell.periods.iter().map(|period| records(period) as f64 / period.length_s);
        all.insert(name.to_owned(), rates.collect());
    };
    match cell.factors.acks.as_str() {
        "0" => add("publishRate", |period| period.schedule_lag.count),
        _ => add("publishRate", |period| period.acknowledged.count),
    }
    add("publishErrorRate", |period| period.failed_records);
    if cell.readers.as_ref().is_some_and(|readers| !readers.drains.is_empty()) {
        // While consumers drain a backlog, the consume rate leaves out the records of the first
        // subscription, which stays caught up only to measure end-to-end latency.
        add("consumeRate", |period| period.consumed_records.saturating_sub(period.consumed.count));
    } else {
        add("consumeRate", |period| period.consumed_records);
    }
}

fn series(
    all: &mut Map<String, Value>,
    name: &str,
    cell: &Cell,
    of: fn(&Period) -> &PeriodLatency,
    unit_ns: f64,
) {
    if cell.periods.iter().all(|period| of(period).count == 0) {
        return;
    }
    let statistics = QUANTILES.iter().map(|&(own, suffix, _)| (own, suffix));
    for (own, suffix) in statistics.chain([("mean", "Avg")]) {
        let value = |period| of(period).ns.get(own).map_or(0.0, |ns| *ns as f64 / unit_ns);
        all.insert(format!("{name}{suffix}"), cell.periods.iter().map(value).collect());
    }
}

fn per_second(repeat: &Repeat, records: u64) -> f64 {
    if repeat.measured_s > 0.0 { records as f64 / repeat.measured_s } else { 0.0 }
}

/// Adds the aggregates of `latency` to `all`, in units of `unit_ns` nanoseconds.
fn aggregated(
    all: &mut Map<String, Value>,
    name: &str,
    latency: &Latency,
    unit_ns: f64,
) -> Result<(), HistogramError> {
    let mut add = |end: &str, ns: Option<f64>| {
        if let Some(ns) = ns {
            all.insert(format!("aggregated{name}{end}"), json!(ns / unit_ns));
        }
    };
    add("Avg", latency.mean_ns);
    add("Max", latency.max_ns.map(|ns| ns as f64));
    let Some(text) = &latency.histogram_v2_deflate_base64 else { return Ok(()) };
    let histogram = LatencyHistogram::from_base64(text)?;
    for (end, quantile, events_min) in PERCENTILES {
        let value =
            histogram.value_at_quantile(quantile).filter(|_| latency.events() >= events_min);
        add(end, value.map(|ns| ns as f64));
    }
    let points = curve::points(latency)?.into_iter().map(|point| {
        let percentile = format!("{:?}", (point.quantile * 1e8).round() / 1e6);
        (percentile, json!(point.value_ns as f64 / unit_ns))
    });
    all.insert(format!("aggregated{name}Quantiles"), Value::Object(points.collect()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect_file;

    use crate::analysis::results::folder;

    use super::*;

    #[test]
    fn a_cell_reads_as_recorded() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let result = folder::load(&root.join("fixtures/results/v2/paced.json")).expect("a result");
        let out = tempfile::tempdir().expect("a temporary folder");
        let made = out.path().join("made");
        assert_eq!(write(&made, &result).expect("writable"), result.cells.len());
        let text = fs::read_to_string(made.join("cell-000-omb.json")).expect("the first cell");
        expect_file![root.join("fixtures/golden/omb-result.json")].assert_eq(&text);
    }

    #[test]
    fn what_nobody_measured_is_no_zero() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut result =
            folder::load(&root.join("fixtures/results/v2/paced.json")).expect("a result");
        let cell = &mut result.cells[0];
        cell.latency.consumed =
            crate::analysis::results::measured::latency(&LatencyHistogram::new());
        let cell = of_cell(&result, &result.cells[0]).expect("good histograms");
        let keys = cell.as_object().expect("a table").keys();
        assert!(!keys.into_iter().any(|key| key.contains("EndToEnd")), "{cell}");
        assert!(cell["aggregatedPublishLatency50pct"].is_f64());
    }
}
