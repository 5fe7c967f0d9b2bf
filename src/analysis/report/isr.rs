//! Derives the values that reports show about a cell's ISR changes and high watermark stalls.

use crate::analysis::results::isr::{AroundStalls, Interval, Isr, Stalls};
use crate::analysis::results::schema::{Cell, Factors, Latency, RunResult};

/// The stages of a follower's fetch round trip: the leader's response is transferred, the follower
/// appends it, and the next fetch, which acknowledges it, is transferred back.
const FETCH_ROUND_TRIP: [&str; 3] =
    ["follower_fetch_transfer", "follower_append", "acknowledge_transfer"];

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

/// Returns the latency called `name`, split by whether the records were affected by a stall.
pub fn around<'a>(isr: &'a Isr, name: &str) -> Option<&'a AroundStalls> {
    isr.around_stalls.iter().find(|around| around.latency == name)
}

/// Returns the median of the interval called `name` in nanoseconds, if there are enough samples.
fn p50(isr: &Isr, name: &str) -> Option<u64> {
    median(&interval(isr, name)?.latency)
}

fn median(latency: &Latency) -> Option<u64> {
    latency.percentiles_ns.get("p50").copied()
}

/// Returns the numbers of committed ISR expansions, shrinks and flaps, summed over all partitions.
pub fn changes(isr: &Isr) -> (u64, u64, u64) {
    isr.partitions.iter().fold((0, 0, 0), |(expands, shrinks, flaps), partition| {
        (expands + partition.expands, shrinks + partition.shrinks, flaps + partition.flaps)
    })
}

/// Returns the median stall of an ISR expansion that opens the min-ISR gate, divided by its
/// expected minimum: the median AlterPartition round trip plus the median fetch round trip.
///
/// Returns `None` unless the cell has the `kip966` gate and its leaders wait for the controller to
/// commit ISR changes.
pub fn stall_ratio(result: &RunResult, cell: &Cell) -> Option<f64> {
    let isr = cell.isr.as_ref()?;
    let waits = cell.factors.hwm_gate == "kip966" && cell.factors.isr_wait == "controller";
    let stall_ns = p50(isr, "expand_stall").filter(|_| waits)?;
    let least_ns = p50(isr, "alter_commit")? + fetch_round_trip_p50(result, cell)?;
    Some(stall_ns as f64 / least_ns.max(1) as f64)
}

/// Returns the median fetch round trip in nanoseconds, from the cell's stages or else from those of
/// the matching `acks=all` cell.
fn fetch_round_trip_p50(result: &RunResult, cell: &Cell) -> Option<u64> {
    let of = |cell: &Cell| {
        let stage = |name: &str| {
            let stage = cell.stages.iter().find(|stage| stage.name == name)?;
            median(&stage.latency)
        };
        FETCH_ROUND_TRIP.iter().map(|name| stage(name)).sum::<Option<u64>>()
    };
    let under_all = |factors: &Factors| Factors { acks: "all".to_owned(), ..factors.clone() };
    let is_twin = |other: &&Cell| other.factors == under_all(&cell.factors);
    of(cell).or_else(|| of(result.cells.iter().find(is_twin)?))
}
