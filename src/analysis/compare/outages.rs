//! Extracts the outage metrics of a cell that are compared, gated and tracked in a history. Each
//! metric is the median cost over all outages of one kind of event.

use crate::analysis::results::outages::Outage;
use crate::analysis::results::schema::Cell;
use crate::analysis::statistics::median::median;

use super::blocks::Endpoint;

/// The minimum number of outages whose median is compared. Three is the fewest whose median ignores
/// one outlier.
const OUTAGES_MIN: usize = 3;
/// The text between the cost and the event in a metric's name.
const SEPARATOR: &str = " when ";
/// The time for which the load generator waits before it resends a rejected batch, in nanoseconds.
pub(super) const RETRY_BACKOFF_NS: f64 = 20e6;

type Cost = fn(&Outage) -> Option<u64>;

/// The ways in which an outage's effect on clients is measured. Each has a name, the latency that
/// it contributes to, and a function that returns it in nanoseconds. Histories store the names.
const COSTS: [(&str, Endpoint, Cost); 4] = [
    ("writes held", Endpoint::Acknowledged, |outage| Some(outage.writes.as_ref()?.held_ns)),
    ("reads held", Endpoint::Consumed, |outage| Some(outage.reads.as_ref()?.held_ns)),
    ("recovery", Endpoint::Consumed, |outage| Some(outage.reads.as_ref()?.after_return_ns)),
    ("controller wait", Endpoint::Committed, |outage| Some(outage.causes?.controller_ns())),
];

/// The samples of one outage metric, such as how long reads are held when one follower stops. They
/// are grouped into blocks, which the bootstrap resamples as units.
pub(crate) struct OutageFigure {
    /// The metric's name, such as `reads held when one follower stops`.
    pub(crate) name: String,
    pub(super) endpoint: Endpoint,
    pub(crate) blocks_ns: Vec<Vec<f64>>,
}

impl OutageFigure {
    /// Returns the median of the pooled blocks whose indexes are in `picks`.
    pub(crate) fn median_ns(&self, picks: &[usize]) -> Option<f64> {
        median(picks.iter().flat_map(|block| &self.blocks_ns[*block]).copied())
    }
}

/// Splits the name of an [`OutageFigure`] into its cost and its event. Returns `None` for any other
/// name.
pub(crate) fn split_name(name: &str) -> Option<(&str, &str)> {
    name.split_once(SEPARATOR)
}

/// Returns whether the metric `name` is an outage cost that lasts until the clients resume. Such a
/// cost jumps by one step of the retry backoff when a retry comes just too early.
pub(crate) fn includes_backoff(name: &str) -> bool {
    let Some((cost, _)) = split_name(name) else { return false };
    COSTS.iter().any(|(own, endpoint, _)| *own == cost && *endpoint != Endpoint::Committed)
}

/// Widens `limit`, the largest allowed regression as a fraction, so that it applies to the baseline
/// `base_ns` plus one step of the retry backoff.
pub(crate) fn limit_with_backoff(limit: f64, base_ns: f64) -> f64 {
    (1.0 + limit) * (1.0 + RETRY_BACKOFF_NS / base_ns) - 1.0
}

/// Returns the largest allowed regression of the metric `name` from the baseline `base`. It is
/// `usual` unless the metric includes the retry backoff.
pub(crate) fn limit(name: &str, base: Option<f64>, usual: f64) -> f64 {
    match base {
        Some(base_ns) if base_ns > 0.0 && includes_backoff(name) => {
            limit_with_backoff(usual, base_ns)
        }
        _ => usual,
    }
}

/// Returns the outage metrics of `cell`, with one block for each repeat. If there is only one
/// repeat, each outage is a block.
pub(crate) fn per_repeat(cell: &Cell) -> Vec<OutageFigure> {
    let mut blocks: Vec<_> = repeats(cell).map(Vec::from_iter).collect();
    if blocks.len() == 1 {
        blocks = repeats(cell).flatten().map(|outage| vec![outage]).collect();
    }
    let mut figures = figures(cell, &blocks);
    for figure in &mut figures {
        figure.blocks_ns.retain(|block| !block.is_empty());
    }
    figures
}

/// Returns the outage metrics of the same cell in several runs, with one block for each of `cells`.
pub(super) fn per_run(cells: &[&Cell]) -> Vec<OutageFigure> {
    let blocks: Vec<_> =
        cells.iter().map(|cell| repeats(cell).flatten().collect::<Vec<_>>()).collect();
    cells.first().map_or_else(Vec::new, |cell| figures(cell, &blocks))
}

fn repeats(cell: &Cell) -> impl Iterator<Item = &Vec<Outage>> {
    cell.steady_state.iter().flat_map(|state| &state.windows).map(|window| &window.outages)
}

/// Returns a metric for each combination of a measure in `COSTS` and a kind of outage that has at
/// least `OUTAGES_MIN` samples. A metric whose median is zero is left out, since a ratio to zero is
/// meaningless. Delays of writes count only with `acks=all`.
fn figures(cell: &Cell, blocks: &[Vec<&Outage>]) -> Vec<OutageFigure> {
    let mut figures = Vec::new();
    for (event, _) in cell.outages() {
        for (name, endpoint, cost) in COSTS {
            if endpoint == Endpoint::Acknowledged && cell.factors.acks != "all" {
                continue;
            }
            let blocks_ns: Vec<_> = blocks
                .iter()
                .map(|block| {
                    let own = block.iter().copied().filter(|outage| outage.event == event);
                    own.filter_map(cost).map(|ns| ns as f64).collect::<Vec<_>>()
                })
                .collect();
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
