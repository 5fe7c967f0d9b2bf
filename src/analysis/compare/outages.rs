//! The figures of a cell's outages that are compared, gated and followed over time. Each is the
//! median over the outages of one event.

use crate::analysis::results::outages::Outage;
use crate::analysis::results::schema::Cell;
use crate::analysis::statistics::median::median;

use super::blocks::Endpoint;

/// The fewest outages whose median is compared. A plain choice: a median of three ignores one
/// outlier.
const OUTAGES_MIN: usize = 3;
/// Separates the cost from the event in a figure's name.
const SEPARATOR: &str = " when ";

type Cost = fn(&Outage) -> Option<u64>;

/// Name, the latency that it is part of, and its nanoseconds. Histories store the names.
const COSTS: [(&str, Endpoint, Cost); 4] = [
    ("writes held", Endpoint::Acknowledged, |it| Some(it.writes.as_ref()?.held_ns)),
    ("reads held", Endpoint::Consumed, |it| Some(it.reads.as_ref()?.held_ns)),
    ("recovery", Endpoint::Consumed, |it| Some(it.reads.as_ref()?.after_return_ns)),
    ("controller wait", Endpoint::Committed, |it| Some(it.causes?.controller_ns())),
];

/// One cost of one event, block by block.
pub(crate) struct OutageFigure {
    /// `reads held when one follower stops`
    pub(crate) name: String,
    pub(super) endpoint: Endpoint,
    pub(crate) blocks_ns: Vec<Vec<f64>>,
}

impl OutageFigure {
    /// The median of the blocks in `picks`, pooled.
    pub(crate) fn median_ns(&self, picks: &[usize]) -> Option<f64> {
        median(picks.iter().flat_map(|block| &self.blocks_ns[*block]).copied())
    }
}

/// The cost and the event, if `name` is that of an [`OutageFigure`].
pub(crate) fn split_name(name: &str) -> Option<(&str, &str)> {
    name.split_once(SEPARATOR)
}

/// Each repeat is a block; of a single repeat, each outage.
pub(crate) fn per_repeat(cell: &Cell) -> Vec<OutageFigure> {
    let mut blocks = Vec::from_iter(repeats(cell).map(Vec::from_iter));
    if blocks.len() == 1 {
        blocks = repeats(cell).flatten().map(|outage| vec![outage]).collect();
    }
    let mut figures = figures(cell, &blocks);
    for figure in &mut figures {
        figure.blocks_ns.retain(|block| !block.is_empty());
    }
    figures
}

/// Each of `cells`, which are one cell in several runs, is a block.
pub(super) fn per_run(cells: &[&Cell]) -> Vec<OutageFigure> {
    let blocks = Vec::from_iter(cells.iter().map(|cell| Vec::from_iter(repeats(cell).flatten())));
    cells.first().map_or_else(Vec::new, |cell| figures(cell, &blocks))
}

fn repeats(cell: &Cell) -> impl Iterator<Item = &Vec<Outage>> {
    cell.steady_state.iter().flat_map(|state| &state.windows).map(|window| &window.outages)
}

/// A cost that most outages do not have is left out, since a ratio to zero says nothing.
fn figures(cell: &Cell, blocks: &[Vec<&Outage>]) -> Vec<OutageFigure> {
    let mut figures = Vec::new();
    for (event, _) in cell.outages() {
        for (name, endpoint, cost) in COSTS {
            if endpoint == Endpoint::Acknowledged && cell.factors.acks != "all" {
                continue;
            }
            let blocks_ns = Vec::from_iter(blocks.iter().map(|block| {
                let own = block.iter().copied().filter(|outage| outage.event == event);
                Vec::from_iter(own.filter_map(cost).map(|ns| ns as f64))
            }));
            let all_ns = blocks_ns.concat();
            if all_ns.len() >= OUTAGES_MIN && median(all_ns) > Some(0.0) {
                figures.push(OutageFigure {
                    name: format!("{name}{SEPARATOR}{event}"),
                    endpoint,
                    blocks_ns,
                });
            }
        }
    }
    figures
}
