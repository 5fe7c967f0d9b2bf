//! Reports the cost of consumer group rebalances, with a row for each kind of event and cell.

use super::Varying;
use crate::analysis::report::document::{Block, Entry};
use crate::analysis::report::rebalance::{self, COLUMNS};
use crate::analysis::results::schema::RunResult;

const LEGEND: &str = "Each partition's longest pause in ms: records were available but not \
    consumed. untouched: never revoked. returned: revoked, then reassigned to the same member. \
    transferred: moved to another. lost: its member left. quiet: the same without an event. lost \
    part-s: pauses above 10 ms, summed over partitions. all paused: no partition was read. The \
    columns from rounds on are means over the events.";

pub(super) fn section(result: &RunResult) -> Block {
    let varying = Varying::of(&result.cells);
    let mut table = varying.table(&["event"]).numbers(&COLUMNS).with_note(LEGEND);
    for row in rebalance::rows(&result.cells) {
        let labels = [Entry::from(row.kind)].into_iter().chain(varying.values(row.cell));
        table.push(labels.chain(row.figures().into_iter().map(Entry::from)));
    }
    let delivery = Block::List(rebalance::delivery(&result.cells));
    Block::section("Rebalances: pauses of partitions", vec![table.into(), delivery])
}
