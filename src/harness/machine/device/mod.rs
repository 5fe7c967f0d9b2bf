//! The block device behind a directory: its identity, its queue settings and its I/O counters.

pub(crate) mod identity;
pub(super) mod stat;
pub(super) mod telemetry;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use super::filesystem::device_number;
use super::text::{self, chosen};
use crate::runtime::measure::block_device::stack::{Sysfs, file_name, members, whole_device};
use crate::runtime::measure::mounts::{MOUNTS, mount_of};
use stat::SECTOR_BYTES;

const WRITE_THROUGH: &str = "write through";
const PARAVIRTUAL_DRIVERS: [&str; 6] =
    ["virtio_blk", "virtio_scsi", "xen_blkfront", "vbd", "hv_storvsc", "vmw_pvscsi"];
/// The model names of disks behind an emulated SCSI or SATA adapter. Such an adapter uses a real
/// adapter's driver, so only the model shows that the disk is virtual.
const EMULATED_MODELS: [&str; 4] =
    ["QEMU HARDDISK", "VBOX HARDDISK", "Virtual disk", "VMware Virtual S"];

/// Facts about a block device from /sys; `None` means unknown.
///
/// Driver, model and firmware of a mapped, RAID or multipath device are those of the drives at the
/// bottom of its stack, separated by commas where they differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceFacts {
    /// The kernel's name for the whole device, such as `nvme0n1`.
    pub name: String,
    /// The kernel's name for the partition that holds the file system, if it is on a partition.
    pub partition: Option<String>,
    /// The kernel driver, such as `nvme` or `virtio_blk`.
    pub driver: Option<String>,
    /// The model name that the device reports.
    pub model: Option<String>,
    /// The firmware revision that the device reports.
    pub firmware: Option<String>,
    /// The names of the member devices of a device-mapper or RAID device.
    pub below: Vec<String>,
    /// Whether the kernel considers the device rotational. Virtual disks report `true` regardless
    /// of the storage behind them.
    pub rotational: Option<bool>,
    /// The active I/O scheduler.
    pub scheduler: Option<String>,
    /// The cache mode: `write back` for a volatile cache that is flushed on demand, or `write
    /// through`, in which case the kernel sends no flushes.
    pub write_cache: Option<String>,
    /// Whether the device supports force unit access (FUA), which makes a single write durable
    /// without a flush.
    pub force_unit_access: Option<bool>,
    /// The logical block size in bytes, which is the smallest addressable unit.
    pub logical_block_bytes: Option<u64>,
    /// The physical block size in bytes, which is the smallest unit that is written without a
    /// read-modify-write cycle.
    pub physical_block_bytes: Option<u64>,
    /// The largest write that the device reports as atomic under power loss; 0 if it reports none.
    pub atomic_write_bytes_max: Option<u64>,
    /// The most requests that the block layer queues for the device (`nr_requests`).
    pub request_count_max: Option<u64>,
    /// The size of the largest request, in KiB (`max_sectors_kb`).
    pub request_kibibytes_max: Option<u64>,
    /// The latency target of write-back throttling, in microseconds (`wbt_lat_usec`). With 0,
    /// throttling is off.
    pub writeback_throttle_us: Option<u64>,
    /// The `nomerges` setting: 0 allows all merging of requests, 1 only simple merging, and 2 none.
    pub no_merges: Option<u64>,
    /// The `rq_affinity` setting: completions run on any CPU with 0, in the submitter's CPU group
    /// with 1, and on the submitter's CPU with 2.
    pub completion_affinity: Option<u64>,
    /// Whether polling for completions is enabled (`io_poll`).
    pub polled: Option<bool>,
}

impl DeviceFacts {
    /// Reads the facts about the device that holds `directory`. Returns `None` if the file system
    /// has no block device (memory, overlay, network), or if /sys does not list it.
    pub fn capture(directory: &Path) -> Option<DeviceFacts> {
        let node = device_node(directory)?;
        Some(DeviceFacts::from_node(Sysfs::mounted(), &node))
    }

    fn from_node(sysfs: Sysfs<'_>, node: &Path) -> DeviceFacts {
        let (whole, partition) = whole_device(node);
        let queue = |name: &str| text::read(whole.join("queue").join(name));
        let number = |name: &str| queue(name).and_then(|value| value.parse().ok());
        let flag = |name: &str| text::read_flag(whole.join("queue").join(name));
        let drives = sysfs.drives(&whole).unwrap_or_default();
        DeviceFacts {
            name: file_name(&whole),
            partition,
            driver: distinct(&drives, driver),
            model: distinct(&drives, |drive| text::read(drive.join("device/model"))),
            firmware: distinct(&drives, |drive| text::read(drive.join("device/firmware_rev"))),
            below: members(&whole),
            rotational: flag("rotational"),
            scheduler: queue("scheduler").and_then(|text| chosen(&text).map(str::to_owned)),
            write_cache: queue("write_cache"),
            force_unit_access: flag("fua"),
            logical_block_bytes: number("logical_block_size"),
            physical_block_bytes: number("physical_block_size"),
            atomic_write_bytes_max: number("atomic_write_unit_max_bytes"),
            request_count_max: number("nr_requests"),
            request_kibibytes_max: number("max_sectors_kb"),
            writeback_throttle_us: number("wbt_lat_usec"),
            no_merges: number("nomerges"),
            completion_affinity: number("rq_affinity"),
            polled: flag("io_poll"),
        }
    }

    /// Returns the facts as a JSON object.
    pub fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "partition": text::json(self.partition.clone()),
            "driver": text::json(self.driver.clone()),
            "model": text::json(self.model.clone()),
            "firmware": text::json(self.firmware.clone()),
            "below": self.below,
            "rotational": text::json(self.rotational),
            "scheduler": text::json(self.scheduler.clone()),
            "write_cache": text::json(self.write_cache.clone()),
            "force_unit_access": text::json(self.force_unit_access),
            "logical_block_bytes": text::json(self.logical_block_bytes),
            "physical_block_bytes": text::json(self.physical_block_bytes),
            "atomic_write_bytes_max": text::json(self.atomic_write_bytes_max),
            "request_count_max": text::json(self.request_count_max),
            "request_kibibytes_max": text::json(self.request_kibibytes_max),
            "writeback_throttle_us": text::json(self.writeback_throttle_us),
            "no_merges": text::json(self.no_merges),
            "completion_affinity": text::json(self.completion_affinity),
            "polled": text::json(self.polled),
        })
    }

    /// Whether the kernel sends this device no flushes because it claims to have no volatile cache.
    pub fn drops_flushes(&self) -> bool {
        self.effective_write_cache().as_deref() == Some(WRITE_THROUGH)
    }

    /// Returns the cache mode that decides whether flushes reach a disk. An md array always reports
    /// `write back`, but the kernel drops its flushes if its members are `write through`.
    pub(super) fn effective_write_cache(&self) -> Option<String> {
        self.write_cache_in(Sysfs::mounted())
    }

    fn write_cache_in(&self, sysfs: Sysfs<'_>) -> Option<String> {
        let stacked = sysfs.by_name(&self.name).filter(|_| !self.below.is_empty());
        let drives = stacked.and_then(|whole| sysfs.drives(&whole)).unwrap_or_default();
        distinct(&drives, |drive| text::read(drive.join("queue/write_cache")))
            .filter(|mode| mode == WRITE_THROUGH)
            .or_else(|| self.write_cache.clone())
    }

    /// Returns the names of all whole devices that belong to this device's file system. Only btrfs
    /// can span several.
    pub(super) fn pool_members(&self) -> Vec<String> {
        let sysfs = Sysfs::mounted();
        let node = sysfs.by_name(self.partition.as_ref().unwrap_or(&self.name));
        let devices = node.map(|node| sysfs.pool(&node).devices).unwrap_or_default();
        devices.iter().map(|whole| file_name(whole)).collect()
    }

    /// Whether the device is provided by a hypervisor or another software layer.
    pub fn is_virtual(&self) -> bool {
        self.is_virtual_in(Sysfs::mounted())
    }

    fn is_virtual_in(&self, sysfs: Sysfs<'_>) -> bool {
        let software = ["loop", "zram", "nbd", "rbd", "ram"];
        let lists = |fact: &Option<String>, known: &[&str]| {
            fact.iter().flat_map(|all| all.split(", ")).any(|value| known.contains(&value))
        };
        let scsi = sysfs.by_name(&self.name).filter(|_| lists(&self.driver, &["sd"]));
        let drives = scsi.and_then(|whole| sysfs.drives(&whole)).unwrap_or_default();
        let mut names = self.below.iter().chain([&self.name]);
        lists(&self.driver, &PARAVIRTUAL_DRIVERS)
            || lists(&self.model, &EMULATED_MODELS)
            || drives.iter().any(|drive| has_paravirtual_adapter(drive))
            || names.any(|name| software.iter().any(|prefix| name.starts_with(prefix)))
    }

    /// Whether the device is an NVMe namespace, or consists only of NVMe namespaces.
    pub fn is_nvme(&self) -> bool {
        self.name.starts_with("nvme") || self.driver.as_deref() == Some("nvme")
    }
}

/// A device's I/O counters since boot (/sys/block/NAME/stat).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceCounters {
    /// The number of completed writes.
    pub writes: u64,
    /// The number of bytes written.
    pub written_bytes: u64,
    /// The total time spent on writes.
    pub write_time: Duration,
    /// The number of completed flushes, or `None` on kernels before 5.5.
    pub flushes: Option<u64>,
    /// The total time spent on flushes.
    pub flush_time: Option<Duration>,
}

impl DeviceCounters {
    /// Reads the counters of the whole device that holds `directory`, summed over all devices for
    /// btrfs. Returns `None` in the same cases as [`DeviceFacts::capture`].
    pub fn sample(directory: &Path) -> Option<DeviceCounters> {
        DeviceCounters::from_node(Sysfs::mounted(), &device_node(directory)?)
    }

    /// Reads the counters of the device whose sysfs directory is `node`. For a stacked device,
    /// writes are taken from the top layer, so that mirroring does not multiply them. Flushes are
    /// taken from the disks at the bottom, since only those count them.
    fn from_node(sysfs: Sysfs<'_>, node: &Path) -> Option<DeviceCounters> {
        let pool = sysfs.pool(node);
        let drives = sysfs.pool_drives(&pool).and_then(DeviceCounters::total);
        let sent = DeviceCounters::total(sysfs.pool_paths(&pool))?;
        Some(DeviceCounters {
            writes: pool.redundancy.without_copies(sent.writes),
            written_bytes: pool.redundancy.without_copies(sent.written_bytes),
            flushes: drives.and_then(|drives| drives.flushes),
            flush_time: drives.and_then(|drives| drives.flush_time),
            ..sent
        })
    }

    /// Sums the counters of `devices`. The number of flushes is unknown if any device has `iostats`
    /// turned off.
    fn total(devices: impl IntoIterator<Item = PathBuf>) -> Option<DeviceCounters> {
        let read = |device: PathBuf| {
            let counters = DeviceCounters::parse(&text::read(device.join("stat"))?)?;
            let counts = text::read_flag(device.join("queue/iostats")) != Some(false);
            Some(DeviceCounters { flushes: counters.flushes.filter(|_| counts), ..counters })
        };
        let all: Vec<DeviceCounters> = devices.into_iter().map(read).collect::<Option<_>>()?;
        Some(DeviceCounters {
            writes: all.iter().map(|one| one.writes).sum(),
            written_bytes: all.iter().map(|one| one.written_bytes).sum(),
            write_time: all.iter().map(|one| one.write_time).sum(),
            flushes: all.iter().map(|one| one.flushes).sum(),
            flush_time: all.iter().map(|one| one.flush_time).sum(),
        })
    }

    /// Parses a device's `stat` file, as documented in the kernel's `block/stat.rst`.
    ///
    /// Counting from 1, field 5 has the writes, field 7 the written sectors of 512 bytes, and field
    /// 8 the write time in milliseconds. Field 16 has the flushes, and field 17 their time in
    /// milliseconds.
    pub(super) fn parse(stat: &str) -> Option<DeviceCounters> {
        let fields: Vec<u64> =
            stat.split_whitespace().map(str::parse).collect::<Result<_, _>>().ok()?;
        let at = |index: usize| fields.get(index).copied();
        Some(DeviceCounters {
            writes: at(4)?,
            written_bytes: at(6)? * SECTOR_BYTES,
            write_time: Duration::from_millis(at(7)?),
            flushes: at(15),
            flush_time: at(16).map(Duration::from_millis),
        })
    }

    /// The increase of the counters since `earlier`.
    pub fn since(&self, earlier: &DeviceCounters) -> DeviceCounters {
        let both = |now: Option<u64>, then: Option<u64>| Some(now?.saturating_sub(then?));
        DeviceCounters {
            writes: self.writes.saturating_sub(earlier.writes),
            written_bytes: self.written_bytes.saturating_sub(earlier.written_bytes),
            write_time: self.write_time.saturating_sub(earlier.write_time),
            flushes: both(self.flushes, earlier.flushes),
            flush_time: self
                .flush_time
                .zip(earlier.flush_time)
                .map(|(now, then)| now.saturating_sub(then)),
        }
    }

    /// Returns the counters as a JSON object.
    pub fn to_json(self) -> Value {
        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        json!({
            "writes": self.writes,
            "written_bytes": self.written_bytes,
            "write_time_ms": milliseconds(self.write_time),
            "flushes": text::json(self.flushes),
            "flush_time_ms": text::json(self.flush_time.map(milliseconds)),
        })
    }
}

/// Returns the resolved sysfs directory of the device that holds `directory`. A device number with
/// major 0 is anonymous, so the device is then looked up through the mount table.
fn device_node(directory: &Path) -> Option<PathBuf> {
    let (major, minor) = device_number(directory)?;
    if major == 0 {
        return device_by_mount(directory);
    }
    Sysfs::mounted().by_number(major, minor)
}

/// Finds the device through the source of the directory's mount. This is for file systems such as
/// btrfs, which use anonymous device numbers although they have a block device.
fn device_by_mount(directory: &Path) -> Option<PathBuf> {
    let mounts = text::read(MOUNTS)?;
    let mount = mount_of(&mounts, &directory.canonicalize().ok()?)?;
    Sysfs::mounted().by_source(&mount.source)
}

/// Returns the distinct values of `fact` among `drives`, separated by commas, or `None` if any disk
/// lacks the fact.
fn distinct(drives: &BTreeSet<PathBuf>, fact: impl Fn(&Path) -> Option<String>) -> Option<String> {
    let values: BTreeSet<String> = drives.iter().map(|drive| fact(drive)).collect::<Option<_>>()?;
    (!values.is_empty()).then(|| values.into_iter().collect::<Vec<_>>().join(", "))
}

/// Returns the name of a disk's kernel driver. For an NVMe namespace, the `device` link leads to
/// its controller, whose own `device` has the driver. An NVMe over Fabrics controller has no such
/// link.
fn driver(drive: &Path) -> Option<String> {
    let links = ["device/driver", "device/device/driver"];
    match links.iter().find_map(|link| std::fs::read_link(drive.join(link)).ok()) {
        Some(driver) => Some(file_name(&driver)),
        None => file_name(drive).starts_with("nvme").then(|| "nvme".to_owned()),
    }
}

/// Whether a SCSI disk is attached to a paravirtual adapter. Every SCSI disk has the driver `sd`,
/// so this checks the drivers of its ancestors in sysfs.
fn has_paravirtual_adapter(drive: &Path) -> bool {
    let mut drivers =
        drive.ancestors().filter_map(|ancestor| std::fs::read_link(ancestor.join("driver")).ok());
    drivers.any(|driver| PARAVIRTUAL_DRIVERS.contains(&file_name(&driver).as_str()))
}
