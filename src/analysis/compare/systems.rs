//! Compares ackmark with Apache Kafka within one run, between cells that differ only in the system.
//!
//! Blocks alternate between the systems, so a repeat is a pair of blocks.

use serde_json::Value;

use crate::analysis::report::bars::Bar;
use crate::analysis::report::document::{self, Table, UNLIMITED};
use crate::analysis::report::targets::{Measured, TARGETS};
use crate::analysis::report::{claims, numbers};
use crate::analysis::results::schema::{Cell, Factors, Failover, Repeat, RunResult};
use crate::runtime::measure::histogram::{PERCENTILES, Percentile};

use super::blocks::{Blocks, Endpoint, complete_repeats, per_repeat};
use super::fairness::{Measure, objection};
use crate::analysis::statistics::bootstrap::{self, Figure};

const ENDPOINTS: [(Endpoint, &str); 2] =
    [(Endpoint::Acknowledged, "ack"), (Endpoint::Consumed, "consumed")];
/// The percentiles that the comparison shows.
const SHOWN: [&str; 3] = ["p50", "p99", "p99.9"];

/// One metric of an ackmark cell and of the matching Kafka cell.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The name of ackmark's cell.
    pub cell: String,
    /// The metric's name, such as `ack` or `records/s`.
    pub figure: &'static str,
    /// The percentile's name, such as `p99`; empty if the metric is not a percentile.
    pub percentile: &'static str,
    /// ackmark's value, in nanoseconds if `is_latency` is set and otherwise as a rate.
    pub own: f64,
    /// Kafka's value, in the same unit.
    pub kafka: f64,
    /// The 95 % confidence interval of `kafka / own`. It is absent if no ratio should be quoted,
    /// for example because a system was saturated, its repeats disagreed widely, or there was only
    /// one repeat.
    pub interval: Option<(f64, f64)>,
    /// Whether the values are durations in nanoseconds.
    pub is_latency: bool,
}

/// A row with what is needed to print it.
struct Compared {
    row: Row,
    /// Kafka's value divided by ackmark's, for each pair of blocks.
    ratios: Vec<f64>,
    /// Why no ratio is shown.
    objection: Option<String>,
}

/// For each system, the number of blocks and a function that computes one metric from a selection
/// of them.
struct Sides<'a> {
    own: (usize, Figure<'a>),
    kafka: (usize, Figure<'a>),
}

impl Sides<'_> {
    /// Builds the row for this metric, or returns `None` if a system has no value for it.
    fn row(
        &self,
        cell: &str,
        (figure, percentile): (&'static str, &'static str),
        is_latency: bool,
        objection: Option<String>,
        seed: u64,
    ) -> Option<Compared> {
        let all = |(blocks, of): (usize, Figure<'_>)| of(&(0..blocks).collect::<Vec<_>>());
        let (own, kafka) = (all(self.own)?, all(self.kafka)?);
        let estimate = match self.own.0 == self.kafka.0 {
            true => bootstrap::paired_ratio(self.own.0, self.own.1, self.kafka.1, seed),
            false => bootstrap::ratio(self.own, self.kafka, seed),
        };
        let ends = estimate.filter(|_| objection.is_none()).map(|estimate| estimate.interval());
        let interval = ends.map(|(low, high)| (low.exp(), high.exp()));
        let cell = cell.to_owned();
        let ratio = |picks: &[usize]| Some(self.kafka.1(picks)? / self.own.1(picks)?);
        let ratios = bootstrap::singles(self.own.0.min(self.kafka.0), &ratio);
        let row = Row { cell, figure, percentile, own, kafka, interval, is_latency };
        Some(Compared { row, ratios, objection })
    }
}

/// Returns a row for each compared metric that both ackmark and Kafka have a value for.
#[cfg(any(test, feature = "internals"))]
pub fn rows(result: &RunResult, seed: u64) -> Vec<Row> {
    compared(result, seed).into_iter().map(|compared| compared.row).collect()
}

/// Judges those of the project's targets for the comparison with Kafka that apply to `result`.
pub(crate) fn bars(result: &RunResult, seed: u64) -> Vec<Bar> {
    let judge = |Compared { row, objection, .. }: Compared| {
        let figure = format!("{} {}", row.figure, row.percentile).trim_end().to_owned();
        let cell = row.cell.replace(" ackmark", "");
        let kafka = TARGETS.kafka.iter().find(|target| {
            target.workload == result.workload.name
                && cell.contains(&target.cell)
                && target.figures.contains(&figure)
        })?;
        if let Some(reason) = objection {
            let shown = format!("{figure}: no ratio: {reason}");
            return Some(kafka.target.judge(&cell, Measured::Missing, shown));
        }
        let ratio = row.kafka / row.own;
        let shown = format!("{figure} {}x", numbers::significant(ratio));
        Some(kafka.target.judge(&cell, Measured::Interval(ratio, row.interval), shown))
    };
    compared(result, seed).into_iter().filter_map(judge).collect()
}

fn compared(result: &RunResult, seed: u64) -> Vec<Compared> {
    let own = result.cells.iter().filter(|cell| cell.factors.system == "ackmark");
    let pair = |cell| Some((cell, twin(result, cell)?));
    own.filter_map(pair).flat_map(|(own, kafka)| rows_of(result, own, kafka, seed)).collect()
}

/// Finds the Kafka cell whose other factors are the same as those of `own`.
fn twin<'a>(result: &'a RunResult, own: &Cell) -> Option<&'a Cell> {
    let factors = Factors { system: "kafka".to_owned(), ..own.factors.without_preset_choices() };
    result.cells.iter().find(|cell| {
        // Groups, presets and commit routes do not apply to Kafka, so they are ignored when
        // matching.
        let Factors { group, preset, preset_overrides, commit_route, .. } = cell.factors.clone();
        cell.factors == Factors { group, preset, preset_overrides, commit_route, ..factors.clone() }
    })
}

fn rows_of(result: &RunResult, own: &Cell, kafka: &Cell, seed: u64) -> Vec<Compared> {
    let against = |measure| objection(result, own, kafka, measure);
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
            let figure = (name, percentile.name);
            rows.extend(sides.row(&own.name, figure, true, against(Measure::Latency), seed));
        }
    }
    let mut add = |figure, measure: Measure, one: Vec<f64>, other: Vec<f64>| {
        let sides = Sides {
            own: (one.len(), &|picks| mean(&one, picks)),
            kafka: (other.len(), &|picks| mean(&other, picks)),
        };
        let is_latency = measure != Measure::Throughput;
        rows.extend(sides.row(&own.name, (figure, ""), is_latency, against(measure), seed));
    };
    if own.factors.load_mode != "open" {
        for (figure, of) in [("records/s", rate as fn(&Repeat) -> _), ("records/CPU s", per_cpu)] {
            let all = |cell| complete_repeats(cell).filter_map(of).collect();
            add(figure, Measure::Throughput, all(own), all(kafka));
        }
    }
    for (figure, of) in
        [("outage", outage as fn(&Failover) -> _), ("outage once detected", after_detection)]
    {
        let all = |cell| {
            complete_repeats(cell).flat_map(|repeat| &repeat.failovers).filter_map(of).collect()
        };
        add(figure, Measure::Outage, all(own), all(kafka));
    }
    rows
}

/// Returns `percentile` of the picked blocks in nanoseconds, or `None` if there are too few
/// independent events for it.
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

/// Returns the records acknowledged per second of the controllers' and brokers' CPU time. Both
/// quantities include the warm-up.
fn per_cpu(repeat: &Repeat) -> Option<f64> {
    let nodes = repeat.nodes.iter().filter(|node| node.name != "driver");
    let used = nodes.map(|node| node.process.get("repeat_cpu_seconds").and_then(Value::as_f64));
    let used: f64 = used.sum::<Option<f64>>()?;
    (used > 0.0).then(|| repeat.counts.acknowledged_records as f64 / used)
}

/// Returns the nanoseconds from the loss of the leader to the first acknowledgement by the new
/// leader.
fn outage(failover: &Failover) -> Option<f64> {
    failover.took_ns.get("acknowledged").map(|took| *took as f64)
}

/// Returns the outage in nanoseconds, less the time that the controller took to detect the loss.
fn after_detection(failover: &Failover) -> Option<f64> {
    let detection = failover.took_ns.get("detection")?;
    Some(outage(failover)? - *detection as f64)
}

/// Renders the comparison as a table for the terminal. The text is empty unless both systems ran.
pub fn text(result: &RunResult, seed: u64) -> String {
    let rows = compared(result, seed);
    let mut table = Table::new(&["cell", "figure"])
        .numbers(&["ackmark", "kafka", "kafka / ackmark"])
        .words(&["95 % interval"])
        .titled("Apache Kafka beside ackmark, in the same run");
    let mut last = "";
    for Compared { row, ratios, objection } in &rows {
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
        let (ratio, remark) = match ends {
            Some(ends) => (numbers::significant(row.kafka / row.own), ends),
            None => {
                let reason = objection.as_deref().unwrap_or("too few samples");
                ("-".to_owned(), format!("no ratio: {reason}"))
            }
        };
        let name = if row.cell == last { String::new() } else { row.cell.replace(" ackmark", "") };
        last = &row.cell;
        let figure = format!("{} {}", row.figure, row.percentile);
        table.push([name, figure, shown(row.own), shown(row.kafka), ratio, remark]);
    }
    document::text(&[table.into()], UNLIMITED)
}
