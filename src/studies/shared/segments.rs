//! Chooses the segment size and the retention of a run.
//!
//! A larger segment makes a roll more expensive, so a run uses the segment size that the user would
//! have. If disk space is short, retention is cut before the segment size.

use super::stored::Record;
use super::system::System;
use super::{cost, settings};
use crate::analysis::results::schema::RunResult;
use crate::config::setup::brokers::{PROPERTIES_KEY, SEGMENT_PROPERTY, property};

pub(crate) const MIB: u64 = 1 << 20;
/// The number of segments that a log has in addition to its retained bytes: the oldest, the active
/// one and the prepared next one.
pub(crate) const SPARE_SEGMENTS: u64 = 3;
/// The most segments by which a log can exceed its retention. On a disk that is filling up, appends
/// wait once this many are overdue for deletion.
pub(crate) const OVERDUE_SEGMENTS: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogSizes {
    pub(crate) segment_bytes: u64,
    pub(crate) retention_bytes: u64,
}

/// Returns the segment size that the user set, or else the brokers' default.
pub(crate) fn wanted_bytes(record: &Record) -> u64 {
    settings::size(&record.settings, "segment_bytes").unwrap_or(record.profile().segment_bytes)
}

/// Returns the segment size that `result` was measured with.
pub(crate) fn bytes_of(result: &RunResult) -> Option<u64> {
    let cluster = &result.workload.cluster;
    if result.workload.name == System::Kafka.profile().workload_name
        && let Some(bytes) =
            cluster.get(PROPERTIES_KEY).and_then(|list| property(list.as_str()?, SEGMENT_PROPERTY))
    {
        return bytes.parse().ok();
    }
    cluster.get("segment_bytes")?.as_u64()
}

/// Returns the free space that `logs` logs need in order to keep the user's segment size.
pub(crate) fn free_bytes_needed(record: &Record, logs: u32) -> f64 {
    let log_bytes =
        (SPARE_SEGMENTS + OVERDUE_SEGMENTS) as f64 * (wanted_bytes(record) + MIB) as f64;
    cost::free_bytes_for(f64::from(logs) * log_bytes)
}

/// Rounds `bytes` down to a power of two, but not below 1 MiB, the smallest segment size.
pub(crate) fn rounded_down(bytes: u64) -> u64 {
    1 << bytes.max(MIB).ilog2()
}

impl LogSizes {
    /// Reduces the sizes until a log that receives `written_bytes` in total stays within
    /// `room_bytes` on disk.
    pub(crate) fn within(self, room_bytes: u64, written_bytes: f64) -> LogSizes {
        let retention_bytes = self.retention_bytes.max(MIB);
        // A new log preallocates as much again as it holds, hence the factor of 2.
        if 2.0 * written_bytes <= room_bytes as f64 {
            return LogSizes { retention_bytes, ..self };
        }
        let fitting = room_bytes.saturating_sub(MIB) / SPARE_SEGMENTS;
        let segment_bytes =
            if fitting < self.segment_bytes { rounded_down(fitting) } else { self.segment_bytes };
        // Rounding keeps the retention the same from run to run, although the free space varies.
        let left = rounded_down(room_bytes.saturating_sub(SPARE_SEGMENTS * segment_bytes));
        LogSizes { segment_bytes, retention_bytes: retention_bytes.min(left) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_is_cut_before_segments_and_neither_if_the_whole_run_fits() {
        let wanted = LogSizes { segment_bytes: 64 * MIB, retention_bytes: 100 * MIB };
        for (room_mib, written_bytes, expected) in [
            (1_000, 1e10, (64, 100)),
            (200, 1e10, (64, 8)),
            (120, 1e10, (32, 16)),
            (120, 1e7, (64, 100)),
            (0, 1e7, (1, 1)),
        ] {
            let sizes = wanted.within(room_mib * MIB, written_bytes);
            assert_eq!((sizes.segment_bytes / MIB, sizes.retention_bytes / MIB), expected);
        }
    }
}
