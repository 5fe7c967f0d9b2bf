//! Decides when a growing file's write-back is started, for the brokers' `write_back = "paced"` and
//! for the bare replicas that they are compared with.
//!
//! Starting the write-back of a step takes several hundred microseconds of CPU time. A partition's
//! replicas grow at the same rate, and so do evenly loaded partitions. If they all started their
//! write-back at the same file positions, they would together keep the event loops from the CPUs
//! for milliseconds. Each log therefore has its own positions.

use std::ops::Range;

/// The number of bytes that a log appends between two starts of write-back.
pub(crate) const STEP_BYTES: u64 = 1 << 20;

/// `STEP_BYTES` divided by the golden ratio. Its multiples, modulo `STEP_BYTES`, are spread evenly
/// however many of them are in use.
const STAGGER_BYTES: u64 = 648_055;

/// The usual replication factor. With up to this many brokers, all replicas have different numbers.
const REPLICAS: u64 = 3;

/// The file positions at which one log starts write-back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteBackPace {
    /// The distance in bytes from each positive multiple of `STEP_BYTES` to the next such position.
    delay_bytes: u64,
}

impl WriteBackPace {
    /// Returns the pace for the replica of `partition` on `broker`.
    pub(crate) fn of_replica(partition: u32, broker: u32) -> WriteBackPace {
        let number = u64::from(partition) * REPLICAS + u64::from(broker);
        WriteBackPace { delay_bytes: number * STAGGER_BYTES % STEP_BYTES }
    }

    /// Returns whether the write of the byte range `written` starts write-back.
    pub(crate) fn is_due(self, written: Range<u64>) -> bool {
        let step = |position: u64| position.saturating_sub(self.delay_bytes) / STEP_BYTES;
        step(written.start) < step(written.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE_BYTES: u64 = 16 << 10;

    /// Returns the numbers of the writes that start write-back while a log grows to five steps.
    fn due_writes(pace: WriteBackPace) -> Vec<u64> {
        let is_due = |write: &u64| pace.is_due(write * WRITE_BYTES..(write + 1) * WRITE_BYTES);
        (0..5 * STEP_BYTES / WRITE_BYTES).filter(is_due).collect()
    }

    #[test]
    fn every_log_starts_write_back_once_for_each_step() {
        let writes_per_step = STEP_BYTES / WRITE_BYTES;
        for (partition, broker) in [(0, 0), (0, 1), (7, 3), (999, 1001), (u32::MAX, u32::MAX)] {
            let due = due_writes(WriteBackPace::of_replica(partition, broker));
            assert!((writes_per_step - 1..2 * writes_per_step).contains(&due[0]), "{due:?}");
            assert!(due.len() >= 4, "{due:?}");
            assert!(due.windows(2).all(|pair| pair[1] - pair[0] == writes_per_step), "{due:?}");
        }
    }

    #[test]
    fn replicas_that_grow_together_start_write_back_at_different_writes() {
        let mut due = Vec::new();
        for partition in 0..8 {
            for broker in 1..=3 {
                due.extend(due_writes(WriteBackPace::of_replica(partition, broker)));
            }
        }
        due.sort_unstable();
        assert!(due.windows(2).all(|pair| pair[0] < pair[1]), "{due:?}");
    }
}
