//! Two systems side by side within one run: every cell that Apache Kafka's nodes ran, and its twin on
//! this program's own.
//!
//! Blocks alternate between the systems, so a repeat is a pair of blocks (see [`interval`]).

use serde_json::Value;

use crate::measure::histogram::{PERCENTILES, Percentile};
use crate::report::bars::Bar;
use crate::report::table::laid_out;
use crate::report::targets::{Measured, TARGETS};
use crate::report::{claims, numbers};
use crate::results::schema::{Cell, Factors, Failover, Repeat, RunResult};

use super::blocks::{Blocks, Endpoint, complete_repeats, per_repeat};
use super::interval::{self, Figure};

const ENDPOINTS: [(Endpoint, &str); 2] =
    [(Endpoint::Acknowledged, "ack"), (Endpoint::Consumed, "consumed")];
const HEADER: [&str; 6] = ["cell", "figure", "ackmark", "kafka", "kafka / ackmark", "95 % sure"];
/// Percentiles that are shown.
const SHOWN: [&str; 3] = ["p50", "p99", "p99.9"];

/// One figure of a pair of cells.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The cell on this program's nodes.
    pub cell: String,
    /// `ack p50`, `records/s` …
    pub figure: &'static str,
    /// Which percentile, if it is of a latency.
    pub percentile: &'static str,
    /// Nanoseconds, or a count.
    pub own: f64,
    /// The same of Kafka's nodes.
    pub kafka: f64,
    /// Ends of what covers the true `kafka / own` with 95 %; absent with one repeat.
    pub interval: Option<(f64, f64)>,
    /// Whether the figures are nanoseconds.
    pub is_latency: bool,
}

/// Both sides of a figure, from a choice of blocks, and how many there are.
struct Sides<'a> {
    own: (usize, Figure<'a>),
    kafka: (usize, Figure<'a>),
}

impl Sides<'_> {
    /// With the ratio of each pair of blocks; `None` where a side has no such figure.
    fn row(
        &self,
        cell: &str,
        (figure, percentile): (&'static str, &'static str),
        is_latency: bool,
        seed: u64,
    ) -> Option<(Row, Vec<f64>)> {
        let all = |(blocks, of): (usize, Figure<'_>)| of(&(0..blocks).collect::<Vec<_>>());
        let (own, kafka) = (all(self.own)?, all(self.kafka)?);
        let estimate = match self.own.0 == self.kafka.0 {
            true => interval::paired_ratio(self.own.0, self.own.1, self.kafka.1, seed),
            false => interval::ratio(self.own, self.kafka, seed),
        };
        let ends = estimate.map(|estimate| estimate.interval());
        let interval = ends.map(|(low, high)| (low.exp(), high.exp()));
        let cell = cell.to_owned();
        let ratio = |picks: &[usize]| Some(self.kafka.1(picks)? / self.own.1(picks)?);
        let ratios = interval::singles(self.own.0.min(self.kafka.0), &ratio);
        Some((Row { cell, figure, percentile, own, kafka, interval, is_latency }, ratios))
    }
}

/// Every figure that both systems have.
pub fn rows(result: &RunResult, seed: u64) -> Vec<Row> {
    with_ratios(result, seed).into_iter().map(|(row, _)| row).collect()
}

/// The project's targets for the comparison with Kafka that apply to `result`.
pub(crate) fn bars(result: &RunResult, seed: u64) -> Vec<Bar> {
    let judge = |row: Row| {
        let figure = format!("{} {}", row.figure, row.percentile).trim_end().to_owned();
        let cell = row.cell.replace(" ackmark", "");
        let kafka = TARGETS.kafka.iter().find(|it| {
            it.workload == result.workload.name
                && cell.contains(&it.cell)
                && it.figures.contains(&figure)
        })?;
        let ratio = row.kafka / row.own;
        let shown = format!("{figure} {}x", numbers::significant(ratio));
        Some(kafka.target.judge(&cell, Measured::Interval(ratio, row.interval), shown))
    };
    rows(result, seed).into_iter().filter_map(judge).collect()
}

fn with_ratios(result: &RunResult, seed: u64) -> Vec<(Row, Vec<f64>)> {
    let own = result.cells.iter().filter(|cell| cell.factors.system == "ackmark");
    let pair = |cell| Some((cell, twin(result, cell)?));
    own.filter_map(pair).flat_map(|(own, kafka)| rows_of(own, kafka, seed)).collect()
}

/// The cell of Kafka's nodes that is like `own` in all else.
fn twin<'a>(result: &'a RunResult, own: &Cell) -> Option<&'a Cell> {
    let factors = Factors { system: "kafka".to_owned(), ..own.factors.clone() };
    result.cells.iter().find(|cell| cell.factors == factors)
}

fn rows_of(own: &Cell, kafka: &Cell, seed: u64) -> Vec<(Row, Vec<f64>)> {
    let mut rows = Vec::new();
    for (endpoint, name) in ENDPOINTS {
        let sides = per_repeat(own, endpoint).ok().zip(per_repeat(kafka, endpoint).ok());
        let Some((one, other)) = sides else { continue };
        let (one, other) = (Blocks::new(&one), Blocks::new(&other));
        for percentile in PERCENTILES.iter().filter(|one| SHOWN.contains(&one.name)) {
            let sides = Sides {
                own: (one.len(), &|picks| quantile(&one, percentile, picks)),
                kafka: (other.len(), &|picks| quantile(&other, percentile, picks)),
            };
            rows.extend(sides.row(&own.name, (name, percentile.name), true, seed));
        }
    }
    let mut add = |figure, is_latency, one: Vec<f64>, other: Vec<f64>| {
        let sides = Sides {
            own: (one.len(), &|picks| mean(&one, picks)),
            kafka: (other.len(), &|picks| mean(&other, picks)),
        };
        rows.extend(sides.row(&own.name, (figure, ""), is_latency, seed));
    };
    if own.factors.load_mode != "open" {
        for (figure, of) in [("records/s", rate as fn(&Repeat) -> _), ("records/CPU s", per_cpu)] {
            let all = |cell| complete_repeats(cell).filter_map(of).collect();
            add(figure, false, all(own), all(kafka));
        }
    }
    for (figure, of) in
        [("outage", outage as fn(&Failover) -> _), ("outage once detected", after_detection)]
    {
        let all = |cell| {
            complete_repeats(cell).flat_map(|repeat| &repeat.failovers).filter_map(of).collect()
        };
        add(figure, true, all(own), all(kafka));
    }
    rows
}

/// `None` where the independent events do not allow the percentile.
fn quantile(blocks: &Blocks, percentile: &Percentile, picks: &[usize]) -> Option<f64> {
    let value = blocks.quantile(percentile.quantile, picks).map(|value_ns| value_ns as f64);
    value.filter(|_| blocks.event_count() >= percentile.samples_min)
}

fn mean(values: &[f64], picks: &[usize]) -> Option<f64> {
    let sum: f64 = picks.iter().map(|pick| values[*pick]).sum();
    (!picks.is_empty()).then(|| sum / picks.len() as f64)
}

fn rate(repeat: &Repeat) -> Option<f64> {
    Some(repeat.achieved_per_s)
}

/// Records acknowledged for each second of CPU time of controllers and brokers, the warm-up's
/// included.
fn per_cpu(repeat: &Repeat) -> Option<f64> {
    let nodes = repeat.nodes.iter().filter(|node| node.name != "driver");
    let used = nodes.map(|node| node.process.get("repeat_cpu_seconds").and_then(Value::as_f64));
    let used: f64 = used.sum::<Option<f64>>()?;
    (used > 0.0).then(|| repeat.counts.acknowledged_records as f64 / used)
}

/// From the loss of the leader to the first acknowledgement of the next.
fn outage(failover: &Failover) -> Option<f64> {
    failover.took_ns.get("acknowledged").map(|took| *took as f64)
}

/// The same without the time until the controller knew.
fn after_detection(failover: &Failover) -> Option<f64> {
    let detection = failover.took_ns.get("detection")?;
    Some(outage(failover)? - *detection as f64)
}

/// For people; empty unless both systems ran.
pub fn text(result: &RunResult, seed: u64) -> String {
    let rows = with_ratios(result, seed);
    if rows.is_empty() {
        return String::new();
    }
    let mut last = "";
    let lines = rows.iter().map(|(row, ratios)| {
        let shown = |value: f64| match row.is_latency {
            true => numbers::latency(value as u64),
            false => numbers::count(value),
        };
        let ends = row.interval.map(|(low, high)| {
            if !claims::is_informative((low, high)) {
                return format!("too few repeats: {}", claims::listed(ratios));
            }
            let open = if (low..=high).contains(&1.0) { ", no difference shown" } else { "" };
            format!("{} to {}{open}", numbers::significant(low), numbers::significant(high))
        });
        // Of both systems: the name without that of one.
        let name = if row.cell == last { String::new() } else { row.cell.replace(" ackmark", "") };
        last = &row.cell;
        [
            name,
            format!("{} {}", row.figure, row.percentile),
            shown(row.own),
            shown(row.kafka),
            numbers::significant(row.kafka / row.own),
            ends.unwrap_or_else(|| "one repeat".to_owned()),
        ]
    });
    let table = laid_out(HEADER, lines, |column| (2..5).contains(&column));
    format!("Apache Kafka beside ackmark, in the same run\n{table}")
}
