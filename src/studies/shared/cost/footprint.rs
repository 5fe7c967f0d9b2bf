//! Estimates the bytes that one replica writes to disk for a load. Planning, the announcement
//! before a run and the write cap all use this estimate.

use crate::config::cells::Cell;
use crate::config::setup::producers::{BATCH_HEADER_BYTES, FRAMING_BYTES};
use crate::config::workload::Workload;
use crate::kafka::types::{DurabilityMode, Preparation};
use crate::studies::shared::workloads::BLOCK_BYTES;

/// The number of segments per log that are filled with zeros ahead of use under
/// `segment_preparation = zero-fill`: the active one and the next.
const SEGMENTS_AHEAD: f64 = 2.0;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Footprint {
    /// The extra bytes that are written for a batch that is committed by itself, as padding or as a
    /// rewritten block.
    padding_bytes: f64,
    pub(crate) writes_per_byte: f64,
    /// The bytes of segments that are filled with zeros regardless of the load.
    pub(crate) fixed_bytes: f64,
}

/// Returns the uncompressed size of `records` records in `batches` batches, including framing and
/// batch headers.
pub(crate) fn batch_bytes(records: f64, record_bytes: f64, batches: f64) -> f64 {
    records * (record_bytes + FRAMING_BYTES) + batches.min(records) * BATCH_HEADER_BYTES
}

/// Returns how many times each byte is written. The ring journal of an earlier release, and filling
/// segments with zeros in advance, each add one write.
pub(crate) fn writes_per_byte(has_ring_journal: bool, is_zero_filled: bool) -> f64 {
    1.0 + f64::from(has_ring_journal) + f64::from(is_zero_filled)
}

impl Footprint {
    /// Returns the footprint of a plain append-only file, without zero-fill.
    pub(crate) fn plain(mode: DurabilityMode) -> Footprint {
        let padding_bytes = if mode == DurabilityMode::PageCache { 0.0 } else { BLOCK_BYTES };
        Footprint { padding_bytes, writes_per_byte: 1.0, fixed_bytes: 0.0 }
    }

    pub(crate) fn of(workload: &Workload, cell: &Cell) -> Footprint {
        let (_, preparation) = workload.storage_method(cell);
        let is_zero_filled = preparation == Preparation::ZeroFill;
        let mut footprint = Footprint::plain(cell.durability);
        footprint.writes_per_byte = writes_per_byte(false, is_zero_filled);
        if preparation == Preparation::Recycle {
            footprint.padding_bytes = BLOCK_BYTES;
        }
        if is_zero_filled {
            footprint.fixed_bytes +=
                SEGMENTS_AHEAD * f64::from(cell.partitions) * workload.cluster.segment_bytes as f64;
            // The padding of direct writes stays in the segment, so zero-fill writes it once more.
            if cell.durability.is_direct() {
                footprint.padding_bytes *= 2.0;
            }
        }
        footprint
    }

    /// Returns the bytes written for `batches` batches that total `batch_bytes`, excluding
    /// `fixed_bytes`.
    pub(crate) fn bytes(self, batch_bytes: f64, batches: f64) -> f64 {
        self.writes_per_byte * batch_bytes + batches * self.padding_bytes
    }

    /// Returns the bytes written per second for a load that is spread over `logs` logs, each of
    /// which gets at most one batch per `linger_s`.
    pub(crate) fn bytes_per_s(
        self,
        records_per_s: f64,
        record_bytes: f64,
        logs: u32,
        linger_s: f64,
    ) -> f64 {
        let batches = records_per_s.min(f64::from(logs) / linger_s);
        self.bytes(batch_bytes(records_per_s, record_bytes, batches), batches)
    }
}
