//! What a result records about the disk behind a data directory. `harness::machine` finds it out.

use serde::{Deserialize, Serialize};

/// What a user needs to recognise the disk behind a data directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskIdentity {
    /// The kernel's name for the whole device, or `None` if the file system has no visible one.
    pub(crate) device: Option<String>,
    /// The physical disks below a RAID, a mapped device or a btrfs pool.
    pub(crate) members: Vec<String>,
    /// The disks' model or, if they report none, their driver.
    pub(crate) model: Option<String>,
    /// The size of all physical disks together.
    pub(crate) capacity_bytes: Option<u64>,
    pub(crate) filesystem: Option<String>,
    pub(crate) mount_point: Option<String>,
    /// Whether dm-crypt is among the layers of the device.
    pub(crate) is_encrypted: bool,
    /// Whether the root file system lies on any of the physical disks.
    pub(crate) holds_root: bool,
    /// The NUMA nodes to which the physical disks are attached, as far as the firmware reports them.
    pub(crate) numa_nodes: Vec<usize>,
}

/// The reads and writes that a data directory's disks performed while ackmark was idle.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct OtherWork {
    /// The kernel's name for the device that holds the directory.
    pub(crate) device: String,
    /// What the work is or probably is, such as a RAID resync; null if that is unknown.
    pub(crate) cause: Option<String>,
    /// The bytes per second that all disks below the device read together.
    pub(crate) read_bytes_per_s: f64,
    /// The bytes per second that all disks below the device wrote together.
    pub(crate) written_bytes_per_s: f64,
    /// The fraction of the time for which the busiest disk had a read or a write in flight.
    pub(crate) busy_fraction: f64,
}
