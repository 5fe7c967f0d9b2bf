//! Sizes a survey to the host and the budget.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(super) const REPLICAS: u32 = 3;
/// Rates in a plan count records of this size.
pub(super) const RECORD_BYTES: f64 = 1024.0;
/// Per replica. Below it, windows are smaller and timeouts longer.
const SLOW_DISK_BYTES_PER_S: f64 = 25e6;
/// Roughly the most that one shard copies into the page cache.
const SHARD_BYTES_PER_S: f64 = 1e9;
/// Write-back after a page-cache cell cannot be interrupted. It takes at most about this many times
/// as long as the cell.
const WRITE_BACK_FACTOR: f64 = 4.0;
const LIGHT_PER_S: u32 = 2_000;
/// A record that three replicas sync can cost 0.7 ms of CPU time. At a higher rate requests queue for
/// a CPU, and the load is no longer light.
const LIGHT_PER_CPU_S: f64 = 500.0;
/// Segments that each log is to fill in a burst.
const SEGMENTS_PER_BURST: f64 = 4.0;
const SEGMENT_MIB_MAX: u16 = 64;
/// Slices differ from each other far more than their halves do, so many short ones say most.
const SLICE_MS_MIN: u16 = 100;
/// Of the lesser of what the CPUs and the disk can do alone.
const PEAK_SHARE: f64 = 0.7;

/// What a plan depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Host {
    /// Physical cores that this process may use.
    pub(super) cores: u32,
    /// Logical CPUs, or fewer under a quota.
    pub(super) cpus: f64,
    pub(super) memory_bytes: u64,
    /// In the fullest data directory.
    pub(super) free_bytes: u64,
    /// Per replica.
    pub(super) disk_bytes_per_s: f64,
}

/// What the user chose instead of the plan's own sizes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sizes {
    pub(crate) shards: Option<u8>,
    pub(crate) driver_threads: Option<u8>,
}

/// Everything that the workloads are generated from. Surveys with equal plans can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(super) shards: u8,
    pub(super) driver_threads: u8,
    pub(super) pin: bool,
    pub(super) slow_disk: bool,
    /// Measured time of a burst.
    pub(super) cell_ms: u16,
    /// Measured time of a slice of latency.
    #[serde(default = "slice_ms_min")]
    pub(super) slice_ms: u16,
    /// Of the bursts.
    #[serde(default = "segment_mib_max")]
    pub(super) segment_mib: u16,
    /// The most that is offered to the page cache; `None` for full windows.
    pub(super) page_cache_per_s: Option<u32>,
    /// The most that light load may be.
    #[serde(default = "light_per_s_max")]
    pub(super) light_per_s_max: u32,
    /// Half the throughput of the slowest mode, once that is measured.
    pub(super) half_per_s: Option<u32>,
}

fn slice_ms_min() -> u16 {
    SLICE_MS_MIN
}

fn light_per_s_max() -> u32 {
    LIGHT_PER_S
}

fn segment_mib_max() -> u16 {
    SEGMENT_MIB_MAX
}

impl Host {
    /// What brokers of so many shards can copy into the page cache.
    fn absorbed(&self, shards: u8) -> f64 {
        SHARD_BYTES_PER_S * f64::from(shards).min(self.cpus / 6.0)
    }

    /// A guess at a mode's throughput in bytes per second, before it is measured.
    pub(super) fn peak(&self, shards: u8) -> f64 {
        PEAK_SHARE * self.absorbed(shards).min(self.disk_bytes_per_s)
    }
}

impl Plan {
    pub(super) fn new(host: &Host, budget: Duration, sizes: Sizes) -> Plan {
        let cores = host.cores.min(host.cpus as u32).max(1);
        // A driver thread takes two cores with its consumer, and two are for the controller and the
        // kernel. The shards get the rest.
        let threads = sizes.driver_threads.map_or((cores / 7).clamp(1, 32), u32::from);
        let spare = cores.saturating_sub(2 + 2 * threads) / REPLICAS;
        let own_shards = u64::from(spare).min(host.memory_bytes >> 31).clamp(1, 32) as u8;
        let shards = sizes.shards.unwrap_or(own_shards);
        let has_room_for = host.free_bytes as f64 / (3.0 * f64::from(REPLICAS));
        let bearable = (WRITE_BACK_FACTOR * host.disk_bytes_per_s)
            .min(has_room_for.max(host.disk_bytes_per_s));
        let fitting_s = host.free_bytes as f64 / (4.0 * f64::from(REPLICAS) * bearable);
        let minutes = budget.as_secs_f64() / 60.0;
        let cell_s = (minutes / 10.0).clamp(1.0, 5.0).min(fitting_s).max(0.3);
        let per_log = host.peak(shards) * cell_s / f64::from(REPLICAS * u32::from(shards));
        let segment_mib = ((per_log / SEGMENTS_PER_BURST) as u64 >> 20).max(2);
        let slow_disk = host.disk_bytes_per_s < SLOW_DISK_BYTES_PER_S;
        Plan {
            shards,
            driver_threads: sizes.driver_threads.unwrap_or((threads as u8).min(shards)),
            pin: cores >= 8 && cores == host.cores && u32::from(shards) <= spare,
            slow_disk,
            cell_ms: (cell_s * 10.0).round() as u16 * 100,
            slice_ms: SLICE_MS_MIN
                * (minutes / 10.0).clamp(if slow_disk { 3.0 } else { 1.0 }, 10.0) as u16,
            segment_mib: 1 << segment_mib.min(SEGMENT_MIB_MAX.into()).ilog2(),
            page_cache_per_s: (host.absorbed(shards) > bearable)
                .then(|| two_digits(bearable / RECORD_BYTES)),
            light_per_s_max: two_digits(LIGHT_PER_CPU_S * host.cpus.max(1.0)).min(LIGHT_PER_S),
            half_per_s: None,
        }
    }

    /// Fixes the rates, unless an earlier survey did.
    pub(super) fn calibrate(&mut self, slowest_bytes_per_s: f64) {
        self.half_per_s.get_or_insert(two_digits(slowest_bytes_per_s / RECORD_BYTES / 2.0));
    }

    /// Every shard leads one.
    pub(super) fn partitions(&self) -> u32 {
        REPLICAS * u32::from(self.shards)
    }

    pub(super) fn half_rate(&self) -> u32 {
        self.half_per_s.unwrap_or(LIGHT_PER_S)
    }

    /// Three quarters of the slowest mode's throughput.
    pub(super) fn heavy_rate(&self) -> u32 {
        two_digits(1.5 * f64::from(self.half_rate()))
    }

    pub(super) fn light_rate(&self) -> u32 {
        (self.half_rate() / 5).clamp(1, self.light_per_s_max.max(1))
    }

    /// Nearly every record is a batch of its own there.
    pub(super) fn partitions_rate(&self) -> u32 {
        (self.half_rate() / 5).clamp(1, LIGHT_PER_S) * u32::from(self.shards)
    }
}

/// Rounded down to two significant digits; at least 1.
fn two_digits(value: f64) -> u32 {
    let value = (value as u32).max(1);
    value - value % 10_u32.pow(value.ilog10().saturating_sub(1))
}
