//! Sizes a survey to the host and the budget.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::budget::Budget;
use super::workloads::LINGER;

pub(super) const REPLICAS: u32 = 3;
/// The heavy load is three quarters of the throughput.
const HEAVY_OVER_HALF: f64 = 1.5;
/// However little space there is, a cell has time to warm up. The value is a convention.
const CELL_S_MIN: f64 = 0.3;
/// Rates in a plan count records of this size.
pub(super) const RECORD_BYTES: f64 = 1024.0;
/// Below this speed per replica, windows are smaller and timeouts longer. Fitted on throttled
/// disks.
const SLOW_DISK_BYTES_PER_S: f64 = 25e6;
/// Roughly the most that one shard copies into the page cache. Fitted on two virtual CPUs.
const SHARD_BYTES_PER_S: f64 = 1e9;
/// Derived: in this much free space, the logs of a shard get segments of 4 MiB at full speed.
const SHARD_FREE_BYTES: u64 = 1_500_000_000;
/// The page cache is offered at most this multiple of the disk's speed, because the write-back
/// after a run cannot be interrupted. The value is a convention.
const WRITE_BACK_FACTOR: f64 = 1.5;
/// The sizes that suit a drive do not hold back one that is faster by this factor. The value is a
/// convention.
const SIMILAR_SPEED: f64 = 1.3;
/// Light load keeps a drive with slow syncs busy for at most this share of the time. The value is a
/// convention.
const LIGHT_SYNC_SHARE: f64 = 1.0 / 3.0;
/// A slice lasts at least as long as so many syncs, or round trips between zones. Derived: that is
/// twice the samples that a median needs.
const SLICE_WAITS: f64 = 40.0;
/// A median needs 20 batches.
const SLICE_RECORDS_MIN: u32 = 25;
const LIGHT_PER_S: u32 = 2_000;
/// A record that three replicas sync can cost 0.7 ms of CPU time. At a higher rate requests queue
/// for a CPU, and the load is no longer light. Fitted on two virtual CPUs.
const LIGHT_PER_CPU_S: f64 = 500.0;
/// From so many CPUs on, batches above light load linger for [`LINGER`]; with fewer, for so much longer.
/// Derived: a shard's three partitions then get half of [`LIGHT_PER_CPU_S`] in batches, which leaves
/// CPU time for their bytes.
const SHORT_LINGER_CPUS: f64 = REPLICAS as f64 / LINGER.as_secs_f64() / (LIGHT_PER_CPU_S / 2.0);
/// Twice the default of Kafka's producer.
const LINGER_MAX: Duration = Duration::from_millis(10);
/// Derived: a p99 needs 1,000 batches, and a stall merges some.
const TAIL_BATCHES_MIN: f64 = 1_200.0;
/// The brokers' default.
pub(super) const DEFAULT_SEGMENT_MIB: u16 = 64;
/// Slices differ from each other far more than their halves do, so many short ones say most.
const SLICE_MS_MIN: u16 = 100;
/// The guessed throughput, as a share of what the CPUs or the disk can do alone. It only sizes
/// runs. Fitted on a virtual disk.
const PEAK_SHARE: f64 = 0.7;

/// What a plan depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Host {
    /// Physical cores that this process may use.
    pub(super) cores: u32,
    /// The cores that are not the efficiency cores of a hybrid CPU.
    pub(super) fast_cores: u32,
    /// Whether some are isolated, where only pinning spreads the threads.
    pub(super) has_isolated: bool,
    /// Logical CPUs, or fewer under a quota.
    pub(super) cpus: f64,
    pub(super) memory_bytes: u64,
    /// The free space in the fullest data directory.
    pub(super) free_bytes: u64,
    /// What the disk writes for each replica.
    pub(super) disk_bytes_per_s: f64,
    /// Small synced appends per replica, one at a time.
    pub(super) syncs_per_s: f64,
    /// Emulated between zones.
    pub(super) round_trip: Duration,
}

/// What the user chose instead of the plan's own sizes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sizes {
    pub(crate) shards: Option<u8>,
    pub(crate) driver_threads: Option<u8>,
}

/// Everything that the workloads are generated from. Surveys with equal plans can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Plan {
    pub(super) shards: u8,
    pub(super) driver_threads: u8,
    pub(super) pin: bool,
    pub(super) slow_disk: bool,
    /// Measured time of a slice with many partitions.
    pub(super) cell_ms: u16,
    /// Measured time of a slice of latency.
    #[serde(default = "slice_ms_min")]
    pub(super) slice_ms: u16,
    /// The default segment size. Earlier releases chose a smaller one for the runs at full speed.
    #[serde(default = "default_segment_mib")]
    pub(super) segment_mib: u16,
    /// The most that is offered to the page cache; `None` for full windows.
    pub(super) page_cache_per_s: Option<u32>,
    /// The most that light load may be.
    #[serde(default = "light_per_s_max")]
    pub(super) light_per_s_max: u32,
    /// Half the throughput of the slowest mode, once that is measured.
    pub(super) half_per_s: Option<u32>,
    /// The linger of half and heavy load, unless the user has set one.
    #[serde(default = "shortest_linger_us")]
    pub(super) linger_us: u32,
}

fn shortest_linger_us() -> u32 {
    LINGER.as_micros() as u32
}

fn slice_ms_min() -> u16 {
    SLICE_MS_MIN
}

fn light_per_s_max() -> u32 {
    LIGHT_PER_S
}

fn default_segment_mib() -> u16 {
    DEFAULT_SEGMENT_MIB
}

impl Host {
    /// What brokers of so many shards can copy into the page cache.
    fn absorbed(&self, shards: u8) -> f64 {
        SHARD_BYTES_PER_S * f64::from(shards).min(self.cpus / 6.0)
    }

    /// The usual rate where every record can have a sync of its own. Otherwise it is halved until it
    /// is light, so that most surveys of one drive choose the same rate.
    fn light_per_s(&self) -> u32 {
        let usual = (LIGHT_PER_CPU_S * self.cpus.max(1.0)).min(LIGHT_PER_S.into());
        let halvings = (usual / (LIGHT_SYNC_SHARE * self.syncs_per_s)).log2().ceil();
        two_digits(if usual <= self.syncs_per_s { usual } else { usual / halvings.exp2() })
    }

    /// It does not depend on the drive, so that two drives in one machine get the same batches.
    fn linger(&self) -> Duration {
        (LINGER * (SHORT_LINGER_CPUS / self.cpus.max(1.0)).ceil() as u32).clamp(LINGER, LINGER_MAX)
    }

    /// A guess at a mode's throughput in bytes per second, before it is measured.
    pub(super) fn peak(&self, shards: u8) -> f64 {
        PEAK_SHARE * self.absorbed(shards).min(self.disk_bytes_per_s)
    }
}

impl Plan {
    pub(super) fn new(host: &Host, budget: &Budget, sizes: Sizes) -> Plan {
        let cores = host.cores.min(host.cpus as u32).max(1);
        // A driver thread takes two cores with its consumer, and two are for the controller and the
        // kernel. The shards get the rest, except efficiency cores.
        let threads = sizes.driver_threads.map_or((cores / 7).clamp(1, 32), u32::from);
        let spare = cores.saturating_sub(2 + 2 * threads).min(host.fast_cores) / REPLICAS;
        let room = (host.memory_bytes >> 31).min(host.free_bytes / SHARD_FREE_BYTES);
        let own_shards = u64::from(spare).min(room).clamp(1, 32) as u8;
        let shards = sizes.shards.unwrap_or(own_shards);
        let has_room_for = host.free_bytes as f64 / (3.0 * f64::from(REPLICAS));
        let bearable = (WRITE_BACK_FACTOR * host.disk_bytes_per_s)
            .min(has_room_for.max(host.disk_bytes_per_s));
        let fitting_s = host.free_bytes as f64 / (4.0 * f64::from(REPLICAS) * bearable);
        let minutes = budget.total.seconds / 60.0;
        let cell_s = (minutes / 10.0).clamp(1.0, 5.0).min(fitting_s).max(CELL_S_MIN);
        let waits_ms =
            SLICE_WAITS * 1e3 * host.round_trip.as_secs_f64().max(1.0 / host.syncs_per_s);
        let slice_scale = (minutes / 10.0).max(waits_ms / f64::from(SLICE_MS_MIN));
        let slow_disk = host.disk_bytes_per_s < SLOW_DISK_BYTES_PER_S;
        let has_own_cores = cores >= 8 && cores == host.cores && u32::from(shards) <= spare;
        Plan {
            shards,
            driver_threads: sizes.driver_threads.unwrap_or((threads as u8).min(shards)),
            pin: has_own_cores || host.has_isolated,
            slow_disk,
            cell_ms: (cell_s * 10.0).round() as u16 * 100,
            slice_ms: SLICE_MS_MIN
                * slice_scale.clamp(if slow_disk { 3.0 } else { 1.0 }, 10.0) as u16,
            segment_mib: DEFAULT_SEGMENT_MIB,
            page_cache_per_s: (host.absorbed(shards) > bearable)
                .then(|| two_digits(bearable / RECORD_BYTES)),
            light_per_s_max: host.light_per_s(),
            half_per_s: None,
            linger_us: host.linger().as_micros() as u32,
        }
    }

    pub(super) fn linger(&self) -> Duration {
        Duration::from_micros(self.linger_us.into())
    }

    /// The shortest run at half load that has the batches for a p99.
    pub(super) fn loaded_tail_s_min(&self) -> f64 {
        (TAIL_BATCHES_MIN * self.linger().as_secs_f64() / f64::from(self.partitions())).ceil()
    }

    pub(super) fn with_linger(self, linger: Duration) -> Plan {
        Plan { linger_us: linger.as_micros().try_into().unwrap_or(u32::MAX), ..self }
    }

    /// Takes the loads of an `earlier` survey, whose drive this one exceeds by the factor `speedup`.
    /// The runs at full speed keep their own sizes unless the drives are alike.
    pub(super) fn with_loads_of(self, earlier: Plan, speedup: Option<f64>) -> Plan {
        let Plan { slow_disk, segment_mib, page_cache_per_s, .. } = self;
        match speedup.is_some_and(|factor| factor.max(1.0 / factor) <= SIMILAR_SPEED) {
            true => Plan { segment_mib, ..earlier },
            false => Plan { slow_disk, segment_mib, page_cache_per_s, ..earlier },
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
        two_digits(HEAVY_OVER_HALF * f64::from(self.half_rate()))
    }

    pub(super) fn light_rate(&self) -> u32 {
        (self.half_rate() / 5).clamp(1, self.light_per_s_max.max(1))
    }

    pub(super) fn light_slice_ms(&self) -> u16 {
        self.slice_ms.max((1_000 * SLICE_RECORDS_MIN / self.light_rate()) as u16)
    }

    /// Nearly every record is a batch of its own there.
    pub(super) fn partitions_rate(&self) -> u32 {
        (self.half_rate() / 5).clamp(1, LIGHT_PER_S) * u32::from(self.shards)
    }
}

/// Rounded down to two significant digits; at least 1.
pub(super) fn two_digits(value: f64) -> u32 {
    let value = (value as u32).max(1);
    value - value % 10_u32.pow(value.ilog10().saturating_sub(1))
}
