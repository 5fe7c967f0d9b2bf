//! Summarises the cost of each kind of consumer group event in a result, and judges the targets of
//! a rebalance experiment (docs/findings/experiments.md).

mod bars;
mod waits;

pub use bars::bars;

use super::numbers;
use crate::analysis::results::schema::{Cell, EventCost, FeltPause, GroupRepeat};

/// The text that is shown for a missing value.
const NONE: &str = "-";

/// The column headings of an [`EventRow`].
pub const COLUMNS: [&str; 12] = [
    "quiet\nmax",
    "untouched\np50/max",
    "returned\np50/max",
    "transferred\np50/max",
    "lost\np50/max",
    "rounds",
    "trans-\nfers",
    "revo-\ncations",
    "lost\npart-s",
    "all\npaused",
    "KB per\nround",
    "events",
];

/// The table row for one kind of event in one cell, over all repeats.
pub struct EventRow<'a> {
    /// The cell.
    pub cell: &'a Cell,
    /// The event's kind.
    pub kind: &'a str,
    costs: Vec<(&'a GroupRepeat, &'a EventCost)>,
}

/// Returns a row for every kind of event in every cell that ran a consumer group. A cell's rows are
/// in the order of their first events.
pub fn rows(cells: &[Cell]) -> Vec<EventRow<'_>> {
    let mut rows: Vec<EventRow<'_>> = Vec::new();
    for cell in cells {
        let first = rows.len();
        for cost in repeats(cell).flat_map(costs) {
            match rows[first..].iter_mut().find(|row| row.kind == cost.1.kind) {
                Some(row) => row.costs.push(cost),
                None => rows.push(EventRow { cell, kind: &cost.1.kind, costs: vec![cost] }),
            }
        }
    }
    rows
}

fn costs(repeat: &GroupRepeat) -> impl Iterator<Item = (&GroupRepeat, &EventCost)> {
    repeat.events.iter().map(move |cost| (repeat, cost))
}

/// Yields the consumer group results of each repeat of `cell`.
pub fn repeats(cell: &Cell) -> impl Iterator<Item = &GroupRepeat> {
    cell.repeats.iter().filter_map(|repeat| repeat.group.as_ref())
}

/// Reports skipped and duplicated records, with a line for each cell that has a group.
pub(super) fn delivery(cells: &[Cell]) -> Vec<String> {
    let line = |cell: &Cell| {
        let skipped: u64 = repeats(cell).map(|repeat| repeat.skipped_records).sum();
        let doubled: u64 = repeats(cell).map(|repeat| repeat.double_processed_records).sum();
        let lost: Option<u64> = repeats(cell).map(|repeat| repeat.lost_offset_partitions).sum();
        let lost = lost.map_or("unknown".to_owned(), |lost| lost.to_string());
        let records = format!("{skipped} records skipped, {doubled} processed by two owners");
        format!("{}: {records}; committed offsets lost: {lost}", cell.name)
    };
    cells.iter().filter(|cell| cell.group.is_some()).map(line).collect()
}

impl EventRow<'_> {
    /// Returns the row's formatted values, in the order of [`COLUMNS`].
    pub fn figures(&self) -> Vec<String> {
        let pause = |class: &str| {
            let pauses = self.felt_us(Some(class), |felt| felt.pause_us);
            let both = quantile(&pauses, 0.5).zip(pauses.last().copied());
            both.map_or(NONE.to_owned(), |(p50, max)| format!("{}/{}", millis(p50), millis(max)))
        };
        let quiet = self.felt_us(None, |felt| felt.quiet_us);
        let rounds = self.mean(|cost| cost.rounds);
        let kilobytes = self.mean(|cost| cost.round_bytes) / 1e3 / rounds.max(1.0);
        vec![
            quiet.last().map_or(NONE.to_owned(), |max| millis(*max)),
            pause("untouched"),
            pause("returned"),
            pause("transferred"),
            pause("lost"),
            format!("{rounds:.1}"),
            format!("{:.1}", self.mean(|cost| cost.transfers)),
            format!("{:.1}", self.mean(|cost| cost.revocations)),
            numbers::significant(self.mean(|cost| cost.lost_partition_us) / 1e6),
            format!("{} ms", millis(self.mean(|cost| cost.stopped_world_us) as u64)),
            numbers::significant(kilobytes),
            self.count().to_string(),
        ]
    }

    /// Returns the number of events in this row.
    pub fn count(&self) -> usize {
        self.costs.len()
    }

    /// Returns the mean of the quantity `of` over the row's events.
    pub fn mean(&self, of: fn(&EventCost) -> u64) -> f64 {
        self.costs.iter().map(|(_, cost)| of(cost) as f64).sum::<f64>()
            / self.costs.len().max(1) as f64
    }

    /// Returns the time that `of` selects, in microseconds and sorted, for each partition in each
    /// of the row's events. If `class` is given, such as `untouched` or `transferred`, only the
    /// partitions that the event affected in that way are included.
    pub fn felt_us(&self, class: Option<&str>, of: fn(&FeltPause) -> u64) -> Vec<u64> {
        let felt = self.costs.iter().flat_map(|(_, cost)| &cost.felt);
        let wanted = felt.filter(|felt| class.is_none_or(|class| felt.class == class));
        let mut values: Vec<u64> = wanted.map(of).collect();
        values.sort_unstable();
        values
    }

    /// Returns the longest wait of a record for its consumer in each quarter of a second, for the
    /// partitions of `classes`. The waits are sorted and in microseconds.
    fn waits_us(&self, classes: &[&str]) -> Vec<u64> {
        let waits = |&(repeat, cost): &(&GroupRepeat, &EventCost)| {
            waits::in_event(&repeat.partitions, cost, classes)
        };
        let mut waits_us: Vec<u64> = self.costs.iter().flat_map(waits).collect();
        waits_us.sort_unstable();
        waits_us
    }
}

fn millis(time_us: u64) -> String {
    numbers::significant(time_us as f64 / 1e3)
}

/// Returns the quantile `share` (0 to 1) of `sorted` by the nearest-rank method, or `None` if there
/// are no values. With fewer than a hundred values, the 99th percentile is the largest.
pub fn quantile(sorted: &[u64], share: f64) -> Option<u64> {
    let rank = (sorted.len() as f64 * share).ceil() as usize;
    sorted.get(rank.max(1) - 1).copied()
}
