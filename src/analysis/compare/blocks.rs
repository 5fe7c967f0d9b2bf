//! Groups a cell's latency samples into blocks, which the bootstrap resamples, and computes
//! percentiles over any selection of blocks.
//!
//! A block is one repeat of a run (or one whole run, where runs alternate). Pooling blocks pools
//! their samples; percentiles are never averaged (spec/measurement.md M18).

use crate::analysis::results::schema::{Cell, Latency, Repeat, Status};
use crate::analysis::statistics::pooled::Pooled;
use crate::runtime::measure::histogram::{HistogramError, LatencyHistogram};

/// One of the latency distributions that a repeat records. A record's latency runs from its
/// intended send time to the point that the variant names. `Paused` instead holds the consumers'
/// pauses in rebalances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    /// The latency until the producer read the acknowledgement.
    Acknowledged,
    /// The latency until the high watermark passed the batch.
    Committed,
    /// The latency until a consumer had read the record.
    Consumed,
    /// The longest pause of each partition in each event of a consumer group.
    Paused,
}

impl Endpoint {
    /// All endpoints, in the order in which results list them.
    pub const ALL: [Endpoint; 4] =
        [Endpoint::Acknowledged, Endpoint::Committed, Endpoint::Consumed, Endpoint::Paused];

    /// Returns the endpoint's key in result files.
    pub fn name(self) -> &'static str {
        match self {
            Endpoint::Acknowledged => "acknowledged",
            Endpoint::Committed => "committed",
            Endpoint::Consumed => "consumed",
            Endpoint::Paused => "paused",
        }
    }

    /// Returns this endpoint's distribution in `repeat`, or `None` if the repeat has none.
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
    /// The index of the repeat, from 0.
    pub repeat: usize,
    /// The name of the distribution, such as `acknowledged`.
    pub endpoint: &'static str,
    /// The decoding error.
    #[source]
    pub source: HistogramError,
}

/// A histogram's buckets as pairs of a value in nanoseconds and a sample count, lowest value first.
pub type Counts = Vec<(u64, u64)>;

/// The samples of one repeat, period or run, which the bootstrap resamples as a unit.
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// The block's samples, as histogram buckets.
    pub counts: Counts,
    /// The number of independent events that the samples come from. The records of one batch share
    /// a delay, so there can be fewer events than samples.
    pub events: u64,
}

/// Treats each sample as an independent event.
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

/// Returns the repeats of `cell` that ran to completion.
pub fn complete_repeats(cell: &Cell) -> impl Iterator<Item = &Repeat> {
    cell.repeats.iter().filter(|repeat| repeat.status == Status::Complete)
}

/// Returns one block for each complete repeat of `cell`. For the acknowledgements of a cell with a
/// single repeat, returns one block for each period if the periods have histograms.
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

/// Splits the acknowledgement latencies of a cell with a single repeat into one block (unit of
/// resampling) for each ten-second period. Returns `None` unless there are several periods and all
/// have histograms.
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

/// Merges all complete repeats of `cell` into one block.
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
    // Samples above the histogram's range are stored as a count, separately from the buckets.
    histogram.record_n_ns(u64::MAX, latency.overflow_count);
    Ok(histogram.with_event_count(latency.events()))
}

/// Blocks whose histograms share one grid of values, so that a binary search finds a percentile of
/// any selection of them.
#[derive(Clone, Debug)]
pub struct Blocks {
    pooled: Pooled,
    /// The number of independent events in all blocks.
    event_count: u64,
}

impl Blocks {
    /// Puts blocks on a common grid. Blocks without samples stay: they count as blocks.
    pub fn new(blocks: &[Block]) -> Blocks {
        let counts: Vec<&Counts> = blocks.iter().map(|block| &block.counts).collect();
        let event_count = blocks.iter().map(|block| block.events).sum();
        Blocks { pooled: Pooled::new(&counts), event_count }
    }

    /// Returns the number of blocks.
    pub(crate) fn len(&self) -> usize {
        self.pooled.histogram_count()
    }

    /// Returns the number of independent events in all blocks. This number, not the sample count,
    /// limits the percentiles that can be judged.
    pub fn event_count(&self) -> u64 {
        self.event_count
    }

    /// Pools the blocks whose indexes are in `picks`, and returns the value at `quantile` (0 to 1)
    /// in nanoseconds, or `None` if there are no samples. A block that is picked twice counts
    /// twice.
    pub fn quantile(&self, quantile: f64, picks: &[usize]) -> Option<u64> {
        let mut weights = vec![0_u64; self.len()];
        for block in picks {
            *weights.get_mut(*block)? += 1;
        }
        self.pooled.quantile(quantile, &weights)
    }
}
