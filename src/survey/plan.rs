//! Sizes a survey to the host and the budget.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(super) const REPLICAS: u32 = 3;
pub(super) const RECORD_BYTES: f64 = 1024.0;
/// Per replica. Below it, windows are smaller and timeouts longer.
const SLOW_DISK_BYTES_PER_S: f64 = 25e6;
/// Roughly the most that one shard copies into the page cache.
const SHARD_BYTES_PER_S: f64 = 1e9;
/// Write-back after a page-cache cell cannot be interrupted. It takes at most about this many times
/// as long as the cell.
const WRITE_BACK_FACTOR: f64 = 4.0;
const LIGHT_PER_S: u32 = 2_000;
/// The followers of one partition must catch up between outages, and the audit reads every record.
const ISR_PER_S_MAX: u32 = 150_000;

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

/// Everything that the workloads are generated from. Surveys with equal plans can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(super) shards: u8,
    pub(super) driver_threads: u8,
    pub(super) pin: bool,
    pub(super) slow_disk: bool,
    /// Measured time of a cell in one round.
    pub(super) cell_ms: u16,
    /// The most that is offered to the page cache; `None` for full windows.
    pub(super) page_cache_per_s: Option<u32>,
    /// Half the throughput of the slowest mode, once that is measured.
    pub(super) half_per_s: Option<u32>,
}

impl Plan {
    pub(super) fn new(host: &Host, budget: Duration) -> Plan {
        let cores = host.cores.min(host.cpus as u32).max(1);
        // Half the cores go to shards and a quarter to producers and consumers. The rest is for the
        // controller, sync threads and the kernel.
        let shards = u64::from(cores / 6).min(host.memory_bytes >> 31).clamp(1, 16) as u8;
        let absorbed = SHARD_BYTES_PER_S * f64::from(shards).min(host.cpus / 6.0);
        let has_room_for = host.free_bytes as f64 / (3.0 * f64::from(REPLICAS));
        let bearable = (WRITE_BACK_FACTOR * host.disk_bytes_per_s)
            .min(has_room_for.max(host.disk_bytes_per_s));
        let fitting_s = host.free_bytes as f64 / (4.0 * f64::from(REPLICAS) * bearable);
        let cell_s = (budget.as_secs_f64() / 300.0).min(fitting_s).clamp(0.3, 3.0);
        Plan {
            shards,
            driver_threads: (cores / 8).clamp(1, u32::from(shards)) as u8,
            pin: cores >= 8 && cores == host.cores,
            slow_disk: host.disk_bytes_per_s < SLOW_DISK_BYTES_PER_S,
            cell_ms: (cell_s * 10.0).round() as u16 * 100,
            page_cache_per_s: (absorbed > bearable).then(|| two_digits(bearable / RECORD_BYTES)),
            half_per_s: None,
        }
    }

    /// Fixes the rates, unless an earlier survey did.
    pub(super) fn calibrate(&mut self, slowest_per_s: f64) {
        self.half_per_s.get_or_insert(two_digits(slowest_per_s / 2.0));
    }

    /// Every shard leads one.
    pub(super) fn partitions(&self) -> u32 {
        REPLICAS * u32::from(self.shards)
    }

    pub(super) fn half_rate(&self) -> u32 {
        self.half_per_s.unwrap_or(LIGHT_PER_S)
    }

    pub(super) fn light_rate(&self) -> u32 {
        (self.half_rate() / 5).clamp(1, LIGHT_PER_S)
    }

    /// One leader's share of the half load.
    pub(super) fn isr_rate(&self) -> u32 {
        two_digits(f64::from(self.half_rate() / REPLICAS)).min(ISR_PER_S_MAX)
    }

    /// Nearly every record is a batch of its own there.
    pub(super) fn partitions_rate(&self) -> u32 {
        self.light_rate() * u32::from(self.shards)
    }

    pub(super) fn outage(&self) -> Outage {
        let scale = if self.slow_disk { 2 } else { 1 };
        Outage { lag_ms: 80 * scale, away_ms: 200 * scale, period_ms: 500 * scale }
    }
}

/// The followers' absence. A leader drops a follower within 1.5 times the lag limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outage {
    pub(super) lag_ms: u16,
    pub(super) away_ms: u16,
    pub(super) period_ms: u16,
}

/// Rounded down to two significant digits; at least 1.
fn two_digits(value: f64) -> u32 {
    let value = (value as u32).max(1);
    value - value % 10_u32.pow(value.ilog10().saturating_sub(1))
}
