//! The metrics that a conclusion can state, and which of them answer a run's question.

use super::wait;
use crate::analysis::report::{faults, numbers};
use crate::analysis::results::periods::Period;
use crate::analysis::results::schema::{Cell, Repeat, RunResult};

/// A consumer counts as having fallen behind if it received less than this fraction of the
/// acknowledged records.
const CONSUMED_FRACTION_MIN: f64 = 0.9;
/// A p99 counts as distorted by pauses of the whole machine if, without them, it would be below
/// this fraction of its value.
const UNPAUSED_FRACTION_MIN: f64 = 0.8;

/// Reads a value from one repeat of a cell, or from all of them if no repeat is given.
type Reader = dyn Fn(&Cell, Option<&Repeat>) -> Option<f64>;

pub(super) struct Metric {
    /// The subject of the metric's sentence.
    pub(super) subject: String,
    pub(super) show: fn(f64) -> String,
    /// Returns what this metric would have been in a cell without the pauses of the whole machine,
    /// or `None` if no such pauses distorted it.
    pub(super) unpaused: fn(&Cell) -> Option<f64>,
    read: Box<Reader>,
}

impl Metric {
    fn new(
        subject: &str,
        show: fn(f64) -> String,
        read: impl Fn(&Cell, Option<&Repeat>) -> Option<f64> + 'static,
    ) -> Metric {
        Metric { subject: subject.to_owned(), show, unpaused: |_| None, read: Box::new(read) }
    }

    pub(super) fn of_cell(&self, cell: &Cell) -> Option<f64> {
        (self.read)(cell, None)
    }

    pub(super) fn of_repeats(&self, cell: &Cell) -> Vec<f64> {
        cell.repeats.iter().filter_map(|repeat| (self.read)(cell, Some(repeat))).collect()
    }
}

/// Returns the p50 and the p99 of the acknowledgement latency.
pub(super) fn acknowledgement() -> [Metric; 2] {
    [acknowledged("p50"), Metric { unpaused: unpaused_ack_p99, ..acknowledged("p99") }]
}

/// Returns the metrics that may follow the acknowledgement latency, the most telling first.
pub(super) fn others(result: &RunResult) -> Vec<Metric> {
    if !result.cells.iter().any(Cell::has_faults) {
        return vec![rebalance(), throughput()];
    }
    let mut metrics: Vec<Metric> = consumer_throughput(result).into_iter().collect();
    metrics.extend([rebalance(), failover(), throughput(), consumed("p99")]);
    metrics
}

/// Returns the longest wait of any client of a cell. `scope` begins the metric's sentence.
pub(super) fn longest_wait(scope: &str) -> Metric {
    Metric::new(&format!("{scope}, the longest wait"), time, |cell, _| {
        Some(wait::longest(cell)?.length_ns as f64)
    })
}

fn repeats<'a>(cell: &'a Cell, only: Option<&'a Repeat>) -> &'a [Repeat] {
    only.map_or(cell.repeats.as_slice(), std::slice::from_ref)
}

fn time(value_ns: f64) -> String {
    numbers::latency(value_ns as u64)
}

fn acknowledged(percentile: &'static str) -> Metric {
    Metric::new(&format!("The ack {percentile}"), time, move |cell, only| {
        let latency = only.map_or(&cell.latency.acknowledged, |repeat| &repeat.acknowledged);
        Some(*latency.percentiles_ns.get(percentile)? as f64)
    })
}

fn unpaused_ack_p99(cell: &Cell) -> Option<f64> {
    let [all, unpaused] = cell.pause_cost()?.p99_ns?.map(|p99_ns| p99_ns as f64);
    (unpaused < UNPAUSED_FRACTION_MIN * all).then_some(unpaused)
}

fn consumed(percentile: &'static str) -> Metric {
    Metric::new(&format!("The end-to-end {percentile}"), time, move |cell, only| {
        let latency = only.map_or(&cell.latency.consumed, |repeat| &repeat.consumed);
        Some(*latency.percentiles_ns.get(percentile)? as f64)
    })
}

/// Returns the throughput metric, which has a value only for cells without a target rate.
fn throughput() -> Metric {
    let show = |bytes| format!("{}/s", numbers::megabytes(bytes));
    Metric::new("The throughput", show, |cell, only| {
        let records = only.map_or(cell.rate.achieved_per_s, |repeat| repeat.achieved_per_s);
        cell.rate.asked_per_s.is_none().then_some(records * cell.factors.record_bytes as f64)
    })
}

fn failover() -> Metric {
    Metric::new("The median time from a leader's loss to the next ack", time, |cell, only| {
        faults::failover_median_ns(repeats(cell, only), "acknowledged")
    })
}

fn rebalance() -> Metric {
    let subject = "The mean pause of a group event, summed over all partitions,";
    Metric::new(subject, time, |cell, only| {
        let groups = repeats(cell, only).iter().filter_map(|repeat| repeat.group.as_ref());
        let events = groups.flat_map(|group| &group.events);
        let pauses_us: Vec<u64> = events.map(|event| event.lost_partition_us).collect();
        let sum_ns = 1e3 * pauses_us.iter().sum::<u64>() as f64;
        (!pauses_us.is_empty()).then(|| sum_ns / pauses_us.len() as f64)
    })
}

/// Returns the metric of lost records, or `None` if no cell lost any.
pub(super) fn lost_records(result: &RunResult) -> Option<Metric> {
    let subject = "The number of acknowledged records that were lost";
    let metric = Metric::new(subject, numbers::count, |cell, only| {
        let checks = repeats(cell, only).iter().filter_map(|repeat| repeat.check.as_ref());
        checks.map(|check| check.lost as f64).reduce(|sum, lost| sum + lost)
    });
    result.cells.iter().any(|cell| metric.of_cell(cell) > Some(0.0)).then_some(metric)
}

/// Returns the metric of the consumer's throughput, or `None` unless some cell's consumer fell
/// behind its producers.
///
/// A repeat's last period also counts what the consumer received after the load had ended, so the
/// rate is taken over the periods before it. A repeat of a single period has no such rate.
fn consumer_throughput(result: &RunResult) -> Option<Metric> {
    let is_behind = |cell: &Cell| {
        let periods = early_periods(cell, &cell.repeats);
        let consumed: u64 = periods.iter().map(|period| period.consumed.count).sum();
        let acknowledged: u64 = periods.iter().map(|period| period.acknowledged.count).sum();
        (consumed as f64) < CONSUMED_FRACTION_MIN * acknowledged as f64
    };
    let behind = result.cells.iter().find(|cell| is_behind(cell))?;
    let window_s = length_s(&early_periods(behind, behind.repeats.get(..1)?));
    let subject = format!("The consumer's throughput in the first {window_s:.0} s");
    let show = |records| numbers::rate_or_latency(records, true);
    Some(Metric::new(&subject, show, |cell, only| {
        let periods = early_periods(cell, repeats(cell, only));
        let records: u64 = periods.iter().map(|period| period.consumed.count).sum();
        (!periods.is_empty()).then(|| records as f64 / length_s(&periods))
    }))
}

/// Returns the ten-second periods into which `repeats` are divided, except the last period of each
/// repeat.
fn early_periods<'a>(cell: &'a Cell, repeats: &[Repeat]) -> Vec<&'a Period> {
    let mut periods = Vec::new();
    for repeat in repeats {
        let own = cell.periods.iter().filter(|period| period.repeat == repeat.repeat);
        periods.extend(own.rev().skip(1));
    }
    periods
}

fn length_s(periods: &[&Period]) -> f64 {
    periods.iter().map(|period| period.length_s).sum()
}
