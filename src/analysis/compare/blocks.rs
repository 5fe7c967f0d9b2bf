//! The samples of one cell of one side, block by block, and the percentile of any choice of blocks.
//!
//! A block is one repeat of a run (or one whole run, where runs alternate). Pooling blocks pools
//! their samples; percentiles are never averaged (spec/measurement.md M18).

use crate::analysis::results::schema::{Cell, Latency, Repeat, Status};
use crate::runtime::measure::histogram::{HistogramError, LatencyHistogram};

/// The points at which a latency from the intended send time ends, and consumers' rebalance costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    /// The acknowledgement was read.
    Acknowledged,
    /// The high watermark passed the batch.
    Committed,
    /// A consumer had read it.
    Consumed,
    /// The longest pause of each partition in each event of a consumer group.
    Paused,
}

impl Endpoint {
    /// All endpoints, in the order in which results list them.
    pub const ALL: [Endpoint; 4] =
        [Endpoint::Acknowledged, Endpoint::Committed, Endpoint::Consumed, Endpoint::Paused];

    /// The endpoint's key in results.
    pub fn name(self) -> &'static str {
        match self {
            Endpoint::Acknowledged => "acknowledged",
            Endpoint::Committed => "committed",
            Endpoint::Consumed => "consumed",
            Endpoint::Paused => "paused",
        }
    }

    /// The distribution of one repeat; `None` where it has none of the kind.
    pub fn of(self, repeat: &Repeat) -> Option<&Latency> {
        match self {
            Endpoint::Acknowledged => Some(&repeat.acknowledged),
            Endpoint::Committed => Some(&repeat.committed),
            Endpoint::Consumed => Some(&repeat.consumed),
            Endpoint::Paused => repeat.group.as_ref().map(|group| &group.pauses),
        }
    }
}

/// A stored histogram that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{cell}, repeat {repeat}: {endpoint}.histogram_v2_deflate_base64")]
pub struct BlockError {
    /// The cell's name.
    pub cell: String,
    /// Which repeat, from 0.
    pub repeat: usize,
    /// Which distribution.
    pub endpoint: &'static str,
    /// The decoding error.
    #[source]
    pub source: HistogramError,
}

/// Bucket counts, lowest value first.
pub type Counts = Vec<(u64, u64)>;

/// One block.
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// Its samples.
    pub counts: Counts,
    /// Independent events they come from.
    pub events: u64,
}

/// Samples that are each an event of their own.
impl From<Counts> for Block {
    fn from(counts: Counts) -> Block {
        let events = counts.iter().map(|(_, count)| count).sum();
        Block { counts, events }
    }
}

impl From<LatencyHistogram> for Block {
    fn from(histogram: LatencyHistogram) -> Block {
        Block { counts: histogram.buckets(), events: histogram.event_count() }
    }
}

/// The repeats of a cell that ran to their end.
pub fn complete_repeats(cell: &Cell) -> impl Iterator<Item = &Repeat> {
    cell.repeats.iter().filter(|repeat| repeat.status == Status::Complete)
}

/// Each complete repeat of `cell` as a block; of a single unbroken run, each of its periods.
///
/// # Errors
/// [`BlockError`]
pub fn per_repeat(cell: &Cell, endpoint: Endpoint) -> Result<Vec<Block>, BlockError> {
    if let Some(periods) = per_period(cell).filter(|_| endpoint == Endpoint::Acknowledged) {
        return Ok(periods);
    }
    let block = |repeat| Ok(histogram(cell, repeat, endpoint)?.into());
    complete_repeats(cell).map(block).collect()
}

/// The acknowledgements of a cell with one repeat, if its periods have their histograms.
fn per_period(cell: &Cell) -> Option<Vec<Block>> {
    let [Repeat { status: Status::Complete, acknowledged, .. }] = &cell.repeats[..] else {
        return None;
    };
    let events_per_record = acknowledged.events() as f64 / acknowledged.count.max(1) as f64;
    let blocks = cell.periods.iter().map(|period| {
        let stored = period.acknowledged.histogram_v2_deflate_base64.as_deref()?;
        let histogram = LatencyHistogram::from_base64(stored).ok()?;
        let events = (events_per_record * histogram.count() as f64).round() as u64;
        Some(Block { counts: histogram.buckets(), events })
    });
    blocks.collect::<Option<Vec<Block>>>().filter(|blocks| blocks.len() > 1)
}

/// All complete repeats of `cell` as one block.
///
/// # Errors
/// [`BlockError`]
pub fn whole_run(cell: &Cell, endpoint: Endpoint) -> Result<Block, BlockError> {
    let mut all = LatencyHistogram::new();
    for repeat in complete_repeats(cell) {
        all.merge(&histogram(cell, repeat, endpoint)?);
    }
    Ok(all.into())
}

fn histogram(
    cell: &Cell,
    repeat: &Repeat,
    endpoint: Endpoint,
) -> Result<LatencyHistogram, BlockError> {
    let Some(latency) = endpoint.of(repeat) else { return Ok(LatencyHistogram::new()) };
    let mut histogram = match &latency.histogram_v2_deflate_base64 {
        None => LatencyHistogram::new(),
        Some(text) => LatencyHistogram::from_base64(text).map_err(|source| BlockError {
            cell: cell.name.clone(),
            repeat: repeat.repeat,
            endpoint: endpoint.name(),
            source,
        })?,
    };
    // Overflows are stored separately from the buckets.
    histogram.record_n_ns(u64::MAX, latency.overflow_count);
    Ok(histogram.with_event_count(latency.events()))
}

/// Blocks on one grid of values, so that the percentile of any choice of them is a binary search.
#[derive(Clone, Debug)]
pub struct Blocks {
    values_ns: Vec<u64>,
    /// Per block: samples at or below each of `values_ns`.
    cumulative: Vec<Vec<u64>>,
    /// The number of independent events in all blocks.
    event_count: u64,
}

impl Blocks {
    /// Puts blocks on a common grid. Blocks without samples stay: they count as blocks.
    pub fn new(blocks: &[Block]) -> Blocks {
        let counts = || blocks.iter().map(|block| &block.counts);
        let mut values_ns: Vec<u64> = counts().flatten().map(|(value, _)| *value).collect();
        values_ns.sort_unstable();
        values_ns.dedup();
        let cumulative = counts().map(|block| cumulate(&values_ns, block)).collect();
        let event_count = blocks.iter().map(|block| block.events).sum();
        Blocks { values_ns, cumulative, event_count }
    }

    /// How many blocks.
    pub fn len(&self) -> usize {
        self.cumulative.len()
    }

    /// Whether there is no block.
    pub fn is_empty(&self) -> bool {
        self.cumulative.is_empty()
    }

    /// Samples of all blocks.
    #[deprecated(note = "use `event_count` to decide which percentiles are supported")]
    pub fn sample_count(&self) -> u64 {
        self.cumulative.iter().filter_map(|block| block.last()).sum()
    }

    /// The independent events in all blocks. Their number, not the sample count, limits the
    /// percentiles that can be judged.
    pub fn event_count(&self) -> u64 {
        self.event_count
    }

    /// The value at `quantile` (0 to 1) of the samples of the blocks in `picks` pooled; a block
    /// picked twice counts twice. `None` without samples.
    pub fn quantile(&self, quantile: f64, picks: &[usize]) -> Option<u64> {
        let below = |at: usize| picks.iter().map(|block| self.cumulative[*block][at]).sum::<u64>();
        let last = self.values_ns.len().checked_sub(1)?;
        let count = below(last);
        if count == 0 {
            return None;
        }
        // The factor keeps 0.9999 * 100_000 from being rounded up past its rank.
        let rank = ((quantile * count as f64 * (1.0 - 1e-12)).ceil() as u64).max(1);
        let (mut low, mut high) = (0, last);
        while low < high {
            let middle = low.midpoint(high);
            if below(middle) < rank { low = middle + 1 } else { high = middle }
        }
        Some(self.values_ns[low])
    }
}

fn cumulate(values_ns: &[u64], block: &Counts) -> Vec<u64> {
    let mut rest = block.iter().peekable();
    let mut total = 0;
    let up_to = |value: &u64| {
        while let Some((_, count)) = rest.next_if(|(at, _)| at <= value) {
            total += count;
        }
        total
    };
    values_ns.iter().map(up_to).collect()
}
