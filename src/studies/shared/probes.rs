//! Measures the disks without brokers, within the write cap and the free space.

use std::time::Duration;

use super::machine::{Machine, Result};
use crate::harness::machine::probes::sequential::Sequential;
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::disk_probes::{DEEP_WRITE_BYTES, WRITE_BYTES, WRITERS_PER_REPLICA};
use crate::studies::shared::plan::REPLICAS;

pub(crate) const ALL_REPLICAS: [usize; REPLICAS as usize] = [0, 1, 2];
const PROBE_LENGTH: Duration = Duration::from_millis(400);
/// The length of each of the three probes of the sync rate, of which the fastest counts.
const SYNC_PROBE_LENGTH: Duration = Duration::from_millis(120);
/// Each file of a sync probe may use the free space divided by this number. The 18 files of those
/// probes then reserve a seventh of it at most.
const SYNC_PROBE_SPACE_DIVISOR: u64 = 128;
const BLOCK_BYTES: u64 = 4096;
/// The concurrent writers per replica in the deep-queue probe, which is about as many requests as
/// the kernel's write-back keeps in flight.
const DEEP_WRITERS_PER_REPLICA: u64 = 32;
/// The fraction of the write cap that one probe may write.
const PROBE_FRACTION: f64 = 0.015;
/// The fewest bytes that a speed probe writes: one write from each writer.
pub(crate) const PROBE_BYTES_MIN: f64 =
    (REPLICAS as u64 * WRITERS_PER_REPLICA * WRITE_BYTES) as f64;

#[derive(Clone, Copy)]
pub(crate) struct Probes<'a> {
    pub(crate) machine: &'a dyn Machine,
    pub(crate) written_bytes: f64,
    /// The most that one probe may write.
    pub(crate) bytes_max: f64,
    /// The free space before the first probe.
    room_bytes: u64,
}

impl<'a> Probes<'a> {
    pub(crate) fn new(machine: &'a dyn Machine, cap_bytes: f64) -> Probes<'a> {
        let bytes_max = (PROBE_FRACTION * cap_bytes).max(PROBE_BYTES_MIN);
        Probes { machine, written_bytes: 0.0, bytes_max, room_bytes: machine.free_bytes() }
    }

    pub(crate) fn affords_deep(&self) -> bool {
        self.bytes_max >= (u64::from(REPLICAS) * DEEP_WRITERS_PER_REPLICA * DEEP_WRITE_BYTES) as f64
    }

    /// Measures each replica's bytes per second, with only as many syncs as are needed to reach the
    /// device. `is_deep` selects the deep-queue probe.
    pub(crate) fn unsynced(&mut self, is_deep: bool) -> Result<Vec<f64>> {
        let is_direct = self.machine.no_direct().is_none();
        let mode = if is_direct { DurabilityMode::Direct } else { DurabilityMode::Fsync };
        let (writers, write_bytes) = match is_deep {
            true => (DEEP_WRITERS_PER_REPLICA, DEEP_WRITE_BYTES),
            false => (WRITERS_PER_REPLICA, WRITE_BYTES),
        };
        self.write(&ALL_REPLICAS, mode, writers, write_bytes, PROBE_LENGTH)
    }

    /// Measures the slowest replica's bytes per second with the syncs of `mode`, using one writer
    /// for each of `logs` logs.
    pub(crate) fn synced(&mut self, mode: DurabilityMode, logs: u32) -> Result<f64> {
        let affordable = self.bytes_max as u64 / u64::from(REPLICAS) / WRITE_BYTES;
        let writers = affordable.min(logs.into());
        let speeds = self.write(&ALL_REPLICAS, mode, writers, WRITE_BYTES, PROBE_LENGTH)?;
        Ok(speeds.into_iter().fold(f64::INFINITY, f64::min))
    }

    /// Measures the small synced appends per second of each of `replicas`. Both sync latency and
    /// IOPS limit this rate.
    pub(crate) fn syncs(&mut self, replicas: &[usize]) -> Result<Vec<f64>> {
        let mut fastest = vec![0.0_f64; replicas.len()];
        for _ in 0..3 {
            let speeds =
                self.write(replicas, DurabilityMode::Fsync, 1, BLOCK_BYTES, SYNC_PROBE_LENGTH)?;
            for (rate, bytes_per_s) in fastest.iter_mut().zip(speeds) {
                *rate = rate.max(bytes_per_s / BLOCK_BYTES as f64);
            }
        }
        Ok(fastest)
    }

    fn write(
        &mut self,
        replicas: &[usize],
        mode: DurabilityMode,
        writers_per_replica: u64,
        write_bytes: u64,
        length: Duration,
    ) -> Result<Vec<f64>> {
        // The file system's journal writes a few blocks for each small sync.
        let own_share = write_bytes as f64 / (write_bytes + 4 * BLOCK_BYTES) as f64;
        let mut bytes_max = (own_share * self.bytes_max) as u64 / u64::from(REPLICAS);
        if write_bytes == BLOCK_BYTES {
            bytes_max = bytes_max.min(self.room_bytes / SYNC_PROBE_SPACE_DIVISOR);
        }
        // A deletion can stall the disk, so the probes' files stay until space is short.
        if self.machine.free_bytes() < self.room_bytes / 2 {
            self.machine.delete(Vec::new())?;
        }
        let probe = Sequential { mode, writers_per_replica, write_bytes, length, bytes_max };
        let written = self.machine.probe(probe, replicas)?;
        self.written_bytes +=
            written.iter().map(|replica| replica.bytes as f64).sum::<f64>() / own_share;
        Ok(written.iter().map(|replica| replica.bytes_per_s).collect())
    }
}
