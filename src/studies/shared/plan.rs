//! Sizes the brokers and the load generator to the host.

use serde::{Deserialize, Serialize};

pub(crate) const REPLICAS: u32 = 3;
/// The default record size, in bytes.
pub(crate) const RECORD_BYTES: f64 = 1024.0;
/// The fewest partitions of the default topic, which is as many as an ordinary topic has.
const DEFAULT_PARTITIONS_MIN: u32 = 24;
/// Roughly the most bytes per second of appends that one shard (a broker's event-loop thread) can
/// write to the page cache. Fitted on two virtual CPUs.
const SHARD_BYTES_PER_S: f64 = 1e9;
/// The free disk space, in bytes, that a plan needs for each shard (event-loop thread) that it
/// gives a broker. With this much, the logs still get segments of at least 4 MiB.
const SHARD_FREE_BYTES: u64 = 1_500_000_000;
/// The default segment size of ackmark's brokers, in MiB.
pub(crate) const DEFAULT_SEGMENT_MIB: u16 = 64;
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
}

/// The sizes that the user set, which override those that the plan would choose.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sizes {
    pub(crate) shards: Option<u8>,
    pub(crate) driver_threads: Option<u8>,
}

/// The sizes of the brokers and of the load generator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Plan {
    /// The number of event loops of each broker.
    pub(crate) shards: u8,
    /// The number of the load generator's threads.
    pub(crate) driver_threads: u8,
    /// Whether threads are pinned to CPUs.
    pub(crate) pin: bool,
}

impl Host {
    /// Guesses a mode's maximum throughput in bytes per second, before it is measured.
    pub(crate) fn peak(&self, shards: u8) -> f64 {
        let absorbed = SHARD_BYTES_PER_S * f64::from(shards).min(self.cpus / 6.0);
        PEAK_FRACTION * absorbed.min(self.disk_bytes_per_s)
    }
}

impl Plan {
    pub(crate) fn new(host: &Host, sizes: Sizes) -> Plan {
        let cores = host.cores.min(host.cpus as u32).max(1);
        // Each load generator thread takes two cores, including its consumer. Two more are for the
        // controller and the kernel. The shards get the remaining cores, except efficiency cores.
        let threads = sizes.driver_threads.map_or((cores / 7).clamp(1, 32), u32::from);
        let spare = cores.saturating_sub(2 + 2 * threads).min(host.fast_cores) / REPLICAS;
        let room = (host.memory_bytes >> 31).min(host.free_bytes / SHARD_FREE_BYTES);
        let own_shards = u64::from(spare).min(room).clamp(1, 32) as u8;
        let shards = sizes.shards.unwrap_or(own_shards);
        let has_own_cores = cores >= 8 && cores == host.cores && u32::from(shards) <= spare;
        Plan {
            shards,
            driver_threads: sizes.driver_threads.unwrap_or((threads as u8).min(shards)),
            pin: has_own_cores || host.has_isolated,
        }
    }

    /// Returns the number of partitions at which every shard (event-loop thread) of every broker
    /// leads one.
    pub(crate) fn partitions(&self) -> u32 {
        REPLICAS * u32::from(self.shards)
    }

    /// Returns the partitions of a survey's or a local verdict's topic, unless the user sets them.
    pub(crate) fn default_partitions(&self) -> u32 {
        self.partitions().max(DEFAULT_PARTITIONS_MIN)
    }
}

/// Rounds `value` down to two significant digits, but not below 1.
pub(crate) fn two_digits(value: f64) -> u32 {
    let value = (value as u32).max(1);
    value - value % 10_u32.pow(value.ilog10().saturating_sub(1))
}
