//! Sizes a survey to the host and the budget.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::budget::Budget;
use super::workloads::LINGER;

pub(crate) const REPLICAS: u32 = 3;
/// The rate of heavy load as a multiple of half load, which is half the slowest durability mode's
/// maximum throughput. Heavy load is thus three quarters of that throughput.
const HEAVY_OVER_HALF: f64 = 1.5;
/// The lower bound, in seconds, on a plan's `cell_ms`: the measured time of one short repeat of the
/// workload with many partitions. The bound applies however little disk space there is. The value
/// is a convention.
const CELL_S_MIN: f64 = 0.3;
/// The record size, in bytes, to which the rates in a plan refer.
pub(crate) const RECORD_BYTES: f64 = 1024.0;
/// A disk counts as slow below this many bytes per second per replica, and then gets smaller
/// in-flight windows and longer timeouts. Fitted on throttled disks.
const SLOW_DISK_BYTES_PER_S: f64 = 25e6;
/// Roughly the most bytes per second of appends that one shard (a broker's event-loop thread) can
/// write to the page cache. Fitted on two virtual CPUs.
const SHARD_BYTES_PER_S: f64 = 1e9;
/// The free disk space, in bytes, that a plan needs for each shard (event-loop thread) that it
/// gives a broker. With this much, the logs still get segments of 4 MiB in a run at maximum
/// throughput.
const SHARD_FREE_BYTES: u64 = 1_500_000_000;
/// A `page-cache` run is offered at most this multiple of the disk's speed, because the write-back
/// after the run cannot be interrupted. The value is a convention.
const WRITE_BACK_FACTOR: f64 = 1.5;
/// Two disks whose speeds are within this factor count as alike, because a plan that suits one does
/// not hold the other back. The value is a convention.
const SIMILAR_SPEED: f64 = 1.3;
/// The largest fraction of the time for which light load may keep a disk with slow syncs busy. The
/// value is a convention.
const LIGHT_SYNC_FRACTION: f64 = 1.0 / 3.0;
/// The shortest slice (one short repeat of a latency workload), as a number of syncs or of round
/// trips between zones. The value is twice the 20 samples that a median needs.
const SLICE_WAITS: f64 = 40.0;
/// The fewest records in a slice (one short repeat) at light load. A median needs 20 batches.
const SLICE_RECORDS_MIN: u32 = 25;
const LIGHT_PER_S: u32 = 2_000;
/// The highest rate of light load, in records per second per CPU.
///
/// A record that three replicas sync can cost 0.7 ms of CPU time, so at a higher rate requests
/// would queue for a CPU. Fitted on two virtual CPUs.
const LIGHT_PER_CPU_S: f64 = 500.0;
/// The number of CPUs from which the loads heavier than light load use a linger of [`LINGER`]. With
/// fewer CPUs, the linger is proportionally longer.
///
/// The three partitions of a shard (a broker's event-loop thread) then get half as many batches as
/// [`LIGHT_PER_CPU_S`] allows, which leaves CPU time for copying their bytes.
const SHORT_LINGER_CPUS: f64 = REPLICAS as f64 / LINGER.as_secs_f64() / (LIGHT_PER_CPU_S / 2.0);
/// The longest linger that a plan chooses, which is twice the default of Kafka's producer.
const LINGER_MAX: Duration = Duration::from_millis(10);
/// The fewest batches that a tail-latency run is planned to send. A p99 needs 1,000, and a stall
/// merges some batches.
const TAIL_BATCHES_MIN: f64 = 1_200.0;
/// The default segment size of ackmark's brokers, in MiB.
pub(crate) const DEFAULT_SEGMENT_MIB: u16 = 64;
/// The shortest slice (one short repeat of a latency workload), in milliseconds. Latency varies far
/// more between slices than within one, so many short slices give the best estimate.
const SLICE_MS_MIN: u16 = 100;
/// The throughput that is assumed before it is measured, as a fraction of what the CPUs or the disk
/// can do alone. The value is used only to size runs. Fitted on a virtual disk.
const PEAK_FRACTION: f64 = 0.7;

/// The properties of the host that a plan depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Host {
    /// Physical cores that this process may use.
    pub(crate) cores: u32,
    /// The cores that are not the efficiency cores of a hybrid CPU.
    pub(crate) fast_cores: u32,
    /// Whether some cores are isolated from the scheduler. Threads are spread over those only by
    /// pinning.
    pub(crate) has_isolated: bool,
    /// The number of logical CPUs, or the CPU quota if that is lower.
    pub(crate) cpus: f64,
    pub(crate) memory_bytes: u64,
    /// The free space in the fullest data directory.
    pub(crate) free_bytes: u64,
    /// The bytes per second that the disk writes for each replica.
    pub(crate) disk_bytes_per_s: f64,
    /// The small synced appends per second that each replica completes, one at a time.
    pub(crate) syncs_per_s: f64,
    /// The emulated round-trip time between zones.
    pub(crate) round_trip: Duration,
}

/// The sizes that the user set, which override those that the plan would choose.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sizes {
    pub(crate) shards: Option<u8>,
    pub(crate) driver_threads: Option<u8>,
}

/// Everything that the workloads are generated from. Surveys with equal plans can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Plan {
    /// The number of event loops of each broker.
    pub(crate) shards: u8,
    /// The number of the load generator's threads.
    pub(crate) driver_threads: u8,
    /// Whether threads are pinned to CPUs.
    pub(crate) pin: bool,
    /// Whether the disk is so slow that the survey uses longer slices and fewer requests in flight.
    pub(crate) slow_disk: bool,
    /// The measured time, in milliseconds, of one short repeat (slice) of the workload with many
    /// partitions.
    pub(crate) cell_ms: u16,
    /// The measured time, in milliseconds, of one short repeat (slice) of a latency workload.
    #[serde(default = "slice_ms_min")]
    pub(crate) slice_ms: u16,
    /// The default segment size in MiB. Earlier releases chose a smaller one for the runs at
    /// maximum throughput.
    #[serde(default = "default_segment_mib")]
    pub(crate) segment_mib: u16,
    /// The highest rate, in records per second, that a `page-cache` throughput run is offered. Null
    /// if only the producers' in-flight windows limit the rate.
    pub(crate) page_cache_per_s: Option<u32>,
    /// The highest rate of light load, in records per second.
    #[serde(default = "light_per_s_max")]
    pub(crate) light_per_s_max: u32,
    /// Half the maximum throughput of the slowest durability mode, in records per second, once that
    /// is measured.
    pub(crate) half_per_s: Option<u32>,
    /// The linger, in microseconds, at half and at three quarters of the maximum throughput, unless
    /// the user has set one.
    #[serde(default = "shortest_linger_us")]
    pub(crate) linger_us: u32,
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
    /// Returns the bytes per second that a broker with `shards` event-loop threads can write to the
    /// page cache on this host.
    fn absorbed(&self, shards: u8) -> f64 {
        SHARD_BYTES_PER_S * f64::from(shards).min(self.cpus / 6.0)
    }

    /// Returns the highest rate of light load: the usual rate, if the disk can sync every record
    /// separately at that rate.
    ///
    /// Otherwise the rate is halved until syncs take at most `LIGHT_SYNC_FRACTION` of the time.
    /// Halving makes most surveys of one disk choose the same rate.
    fn light_per_s(&self) -> u32 {
        let usual = (LIGHT_PER_CPU_S * self.cpus.max(1.0)).min(LIGHT_PER_S.into());
        let halvings = (usual / (LIGHT_SYNC_FRACTION * self.syncs_per_s)).log2().ceil();
        two_digits(if usual <= self.syncs_per_s { usual } else { usual / halvings.exp2() })
    }

    /// Returns the producers' linger at loads heavier than light load. The linger depends only on
    /// the CPUs, so that two disks in one machine get the same batches.
    fn linger(&self) -> Duration {
        (LINGER * (SHORT_LINGER_CPUS / self.cpus.max(1.0)).ceil() as u32).clamp(LINGER, LINGER_MAX)
    }

    /// Guesses a mode's maximum throughput in bytes per second, before it is measured.
    pub(crate) fn peak(&self, shards: u8) -> f64 {
        PEAK_FRACTION * self.absorbed(shards).min(self.disk_bytes_per_s)
    }
}

impl Plan {
    pub(crate) fn new(host: &Host, budget: &Budget, sizes: Sizes) -> Plan {
        let cores = host.cores.min(host.cpus as u32).max(1);
        // Each load generator thread takes two cores, including its consumer. Two more are for the
        // controller and the kernel. The shards get the remaining cores, except efficiency cores.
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

    pub(crate) fn linger(&self) -> Duration {
        Duration::from_micros(self.linger_us.into())
    }

    /// Returns the shortest run at half the maximum throughput, in seconds, that sends enough
    /// batches for a p99.
    pub(crate) fn loaded_tail_s_min(&self) -> f64 {
        (TAIL_BATCHES_MIN * self.linger().as_secs_f64() / f64::from(self.partitions())).ceil()
    }

    /// Returns the plan of an `earlier` survey, so that both surveys run the same loads, but with
    /// this plan's segment size.
    ///
    /// `speedup` is this disk's speed divided by that of the earlier one. Unless the disks are
    /// alike, `slow_disk` and the rate offered in `page-cache` mode stay this plan's too.
    pub(crate) fn with_loads_of(self, earlier: Plan, speedup: Option<f64>) -> Plan {
        let Plan { slow_disk, segment_mib, page_cache_per_s, .. } = self;
        match speedup.is_some_and(|factor| factor.max(1.0 / factor) <= SIMILAR_SPEED) {
            true => Plan { segment_mib, ..earlier },
            false => Plan { slow_disk, segment_mib, page_cache_per_s, ..earlier },
        }
    }

    /// Sets the rate of half load to half the slowest durability mode's throughput, unless it is
    /// already set, for example from an earlier survey.
    pub(crate) fn calibrate(&mut self, slowest_bytes_per_s: f64) {
        self.half_per_s.get_or_insert(two_digits(slowest_bytes_per_s / RECORD_BYTES / 2.0));
    }

    /// Returns the number of partitions, which is chosen so that every shard (event-loop thread) of
    /// every broker leads one.
    pub(crate) fn partitions(&self) -> u32 {
        REPLICAS * u32::from(self.shards)
    }

    pub(crate) fn half_rate(&self) -> u32 {
        self.half_per_s.unwrap_or(LIGHT_PER_S)
    }

    /// Returns the rate of heavy load, which is three quarters of the slowest mode's throughput.
    pub(crate) fn heavy_rate(&self) -> u32 {
        two_digits(HEAVY_OVER_HALF * f64::from(self.half_rate()))
    }

    pub(crate) fn light_rate(&self) -> u32 {
        (self.half_rate() / 5).clamp(1, self.light_per_s_max.max(1))
    }

    pub(crate) fn light_slice_ms(&self) -> u16 {
        self.slice_ms.max((1_000 * SLICE_RECORDS_MIN / self.light_rate()) as u16)
    }

    /// Returns the rate of the workload with many partitions. The rate is low because nearly every
    /// record is then a batch of its own.
    pub(crate) fn partitions_rate(&self) -> u32 {
        (self.half_rate() / 5).clamp(1, LIGHT_PER_S) * u32::from(self.shards)
    }
}

/// Rounds `value` down to two significant digits, but not below 1.
pub(crate) fn two_digits(value: f64) -> u32 {
    let value = (value as u32).max(1);
    value - value % 10_u32.pow(value.ilog10().saturating_sub(1))
}
