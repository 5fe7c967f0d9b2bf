//! Derives the values that reports show about a cell's ISR changes and high watermark stalls.

use crate::analysis::results::isr::{Interval, Isr, Stalls};
use crate::analysis::results::schema::{Cell, RunResult};

/// Returns the cells in which an ISR changed or stalled the high watermark, each with its ISR data.
pub fn cells(result: &RunResult) -> impl Iterator<Item = (&Cell, &Isr)> {
    let has_any = |isr: &&Isr| !isr.partitions.is_empty() || stalls(isr).next().is_some();
    result.cells.iter().filter_map(move |cell| Some((cell, cell.isr.as_ref().filter(has_any)?)))
}

/// Returns the stalls caused by the ISR, which exclude the wait for a new leader's first commit.
pub fn stalls(isr: &Isr) -> impl Iterator<Item = &Stalls> {
    isr.stalls.iter().filter(|stalls| stalls.reason != "new_leader")
}

/// Returns the distribution of the interval called `name`, such as `alter_commit`.
pub fn interval<'a>(isr: &'a Isr, name: &str) -> Option<&'a Interval> {
    isr.intervals.iter().find(|interval| interval.name == name)
}

/// Returns the numbers of committed ISR expansions, shrinks and flaps, summed over all partitions.
pub fn changes(isr: &Isr) -> (u64, u64, u64) {
    isr.partitions.iter().fold((0, 0, 0), |(expands, shrinks, flaps), partition| {
        (expands + partition.expands, shrinks + partition.shrinks, flaps + partition.flaps)
    })
}
