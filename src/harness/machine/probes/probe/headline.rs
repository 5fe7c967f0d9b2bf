//! The headline of a probe's output, which says how long a small write with fdatasync takes.

use super::super::samples::P99_SAMPLES_MIN;
use super::cell::{ProbeCell, size};
use crate::analysis::report::document::Block;
use crate::analysis::report::numbers::latency;
use crate::kafka::types::DurabilityMode;

/// The factor by which a suggested `--duration` exceeds the estimated need, because a disk's speed
/// varies.
const DURATION_MARGIN: f64 = 1.2;

/// Returns one sentence for the appends and one for the overwrites, each with the latency of the
/// first row that uses fdatasync.
pub(super) fn of(appends: &[ProbeCell], overwrites: &[ProbeCell]) -> Block {
    let sentence = |(noun, cells): (&str, &[ProbeCell])| {
        let cell = cells.iter().find(|cell| cell.mode == DurabilityMode::Fsync)?;
        let p50 = latency(cell.total.median_ns()?);
        let count = cell.total.count();
        let max = latency(cell.total.max_ns()?);
        let tail = match cell.total.percentile_ns("p99") {
            Some(p99) => format!(", {} (p99) and {max} (max), over {count} writes", latency(p99)),
            None => format!(" and {max} (max); {count} writes are too few for a p99"),
        };
        let size = size(cell.write_bytes);
        Some(Block::Headline(format!(
            "An {noun} of {size} with fdatasync takes {p50} (p50){tail}."
        )))
    };
    let patterns = [("append", appends), ("overwrite", overwrites)];
    Block::group(patterns.into_iter().filter_map(sentence).collect())
}

/// Says why some of `cells` have no p99, and how to get one.
pub(super) fn missing_p99<'a>(cells: impl Iterator<Item = &'a ProbeCell>) -> Option<String> {
    let lacking = cells.filter(|cell| cell.total.percentile_ns("p99").is_none());
    let iops = lacking.map(|cell| cell.iops).reduce(f64::min)?;
    let seconds = (DURATION_MARGIN * P99_SAMPLES_MIN as f64 / iops).ceil();
    Some(format!(
        "n/a: a p99 needs {P99_SAMPLES_MIN} writes, and the row's time ended before that. \
         --duration {seconds}s gives every row enough time."
    ))
}
