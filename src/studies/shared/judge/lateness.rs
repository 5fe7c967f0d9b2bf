//! Measures the records that exceeded a latency limit, either until their acknowledgement or end to
//! end.

use super::LATE_FRACTION_MAX;
use crate::analysis::results::schema::Cell;
use crate::studies::shared::need::Need;
use crate::studies::shared::rolls::Rolls;
use crate::studies::shared::tail::{Late, Tail};

#[derive(Clone, Debug)]
pub(crate) struct Lateness {
    pub(crate) limit_ms: f64,
    pub(crate) late: Late,
    /// The p99 in milliseconds. `None` if there were too few batches.
    pub(crate) p99_ms: Option<f64>,
    pub(crate) p50_ms: Option<f64>,
    pub(crate) worst_ms: f64,
    /// The fraction of late records that segment rolls may add in the long run, beyond what this
    /// run observed.
    pub(crate) unseen_share: f64,
    /// Whether each third of the run missed the limit.
    pub(crate) is_lasting: bool,
    pub(crate) is_end_to_end: bool,
    pub(super) read_wait: Option<ReadWait>,
}

/// What delayed the records that were acknowledged in time but consumed late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadWait {
    HighWatermark,
    Fetches,
    /// The records waited either for the high watermark or for the consumers' fetches. Brokers
    /// other than ackmark's do not report when their high watermark moves, so the two cannot be
    /// told apart.
    Either,
}

impl Lateness {
    pub(super) fn of(limit_ms: f64, tail: &Tail<'_>, rolls: Option<&Rolls>) -> Lateness {
        let quantile = 1.0 - LATE_FRACTION_MAX;
        let records = &tail.records;
        Lateness {
            limit_ms,
            late: tail.late(limit_ms),
            p99_ms: if records.supports(quantile) { records.quantile_ms(quantile) } else { None },
            worst_ms: tail.worst_ms(),
            p50_ms: records.quantile_ms(0.5),
            unseen_share: rolls.map_or(0.0, |rolls| rolls.unseen_late_share(limit_ms)),
            is_lasting: tail.is_late_throughout(limit_ms, LATE_FRACTION_MAX),
            is_end_to_end: false,
            read_wait: None,
        }
    }

    /// Returns the late records under one of the two p99 limits, on acknowledgements or on
    /// end-to-end latency: whichever is further from being met, or the acknowledgement limit if
    /// both are missed. `tail` has the acknowledgement latencies.
    pub(super) fn worst(
        need: &Need,
        cell: &Cell,
        tail: &Tail<'_>,
        rolls: Option<&Rolls>,
    ) -> Option<Lateness> {
        let of_reads = need.end_to_end_p99_ms.and_then(|limit_ms| {
            let reads = Lateness::of(limit_ms, &Tail::of_reads(cell)?, rolls);
            let is_afterwards = 2.0 * tail.records.share_above(limit_ms) < reads.late.share()
                && tail.records.quantile_ms(1.0 - LATE_FRACTION_MAX).map(|ms| 2.0 * ms)
                    < reads.p99_ms.or(Some(reads.worst_ms));
            let read_wait = is_afterwards.then(|| read_wait(need, cell));
            Some(Lateness { is_end_to_end: true, read_wait, ..reads })
        });
        let rank = |lateness: &Lateness| match lateness.late.at_least(1.0) > LATE_FRACTION_MAX {
            true => f64::INFINITY,
            false => lateness.late.at_most(1.0) + lateness.unseen_share,
        };
        let of_acknowledgements = need.p99_ms.map(|limit_ms| Lateness::of(limit_ms, tail, rolls));
        of_reads.into_iter().chain(of_acknowledgements).max_by(|a, b| rank(a).total_cmp(&rank(b)))
    }
}

fn read_wait(need: &Need, cell: &Cell) -> ReadWait {
    let is_commit_late = cell.repeats.iter().any(|repeat| {
        let [committed, consumed] = [&repeat.committed, &repeat.consumed]
            .map(|latency| latency.percentiles_ns.get("p99").copied().or(latency.max_ns));
        committed.map(|ns| 2 * ns) >= consumed
    });
    if need.acks != "1" {
        ReadWait::Fetches
    } else if cell.client_view().is_some() {
        ReadWait::Either
    } else if is_commit_late {
        ReadWait::HighWatermark
    } else {
        ReadWait::Fetches
    }
}
