//! Samples a block device's I/O counters, temperature and thermal throttling during a cell.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::stat::{SECTOR_BYTES, Stat};
use super::{DeviceCounters, WRITE_THROUGH, device_node};
use crate::harness::machine::{system_calls, text};
use crate::runtime::measure::block_device::stack::{
    Pool, Redundancy, Sysfs, file_name, whole_device,
};

/// A device's directories in sysfs, resolved once.
#[derive(Debug)]
pub(crate) struct Sensors {
    /// The name of the whole device from which the file system is mounted.
    name: String,
    pool: Pool,
    /// The sysfs directories whose `stat` files count the requests to the file system's devices.
    paths: Vec<PathBuf>,
    /// The sysfs directories at the bottom of the device stack, whose counters are read. A
    /// multipath disk has one for each path.
    drives: Vec<PathBuf>,
    /// The sysfs directories of the physical disks, each once.
    disks: Vec<PathBuf>,
}

/// One sample of a device's cumulative counters since boot, and of its health.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Reading {
    pub(crate) writes: u64,
    pub(crate) written_bytes: u64,
    pub(crate) read_bytes: u64,
    pub(crate) flushes: Option<u64>,
    /// For each disk, the milliseconds during which at least one request was in flight.
    pub(crate) busy_ms: Vec<u64>,
    /// The sum of all requests' times in flight, in milliseconds, over all disks.
    pub(crate) queued_ms: u64,
    pub(crate) health: Health,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Health {
    /// The temperature of the hottest disk, in degrees Celsius.
    pub(crate) celsius: Option<f64>,
    /// A counter that increases while a disk throttles or is above its warning temperature. It is a
    /// sum of several SMART counters, and so has no unit.
    pub(crate) throttling: Option<u64>,
}

/// Returns the sysfs directories of all of this machine's disks.
pub(in crate::harness::machine) fn all_drives() -> Vec<PathBuf> {
    Sysfs::mounted().all_drives()
}

impl Sensors {
    /// Finds the devices that hold `directory`. Returns `None` if its file system has no block
    /// device.
    pub(crate) fn below(directory: &Path) -> Option<Sensors> {
        Sensors::of(Sysfs::mounted(), &device_node(directory)?)
    }

    pub(super) fn of(sysfs: Sysfs<'_>, node: &Path) -> Option<Sensors> {
        let pool = sysfs.pool(node);
        Some(Sensors {
            name: file_name(&whole_device(node).0),
            paths: sysfs.pool_paths(&pool),
            drives: sysfs.pool_drives(&pool)?.into_iter().collect(),
            disks: sysfs.pool_disks(&pool).into_iter().collect(),
            pool,
        })
    }

    pub(crate) fn name(&self) -> String {
        self.name.clone()
    }

    pub(crate) fn drives(&self) -> &[PathBuf] {
        &self.drives
    }

    /// Returns the sysfs directories of the file system's devices, and of all devices in the stack
    /// below them.
    pub(in crate::harness::machine) fn layers(&self) -> Vec<PathBuf> {
        self.pool.devices.iter().flat_map(|whole| Sysfs::mounted().layers(whole)).collect()
    }

    /// Returns the names of the devices in the stack that report `write through`, and to which the
    /// kernel therefore sends no flushes.
    pub(in crate::harness::machine) fn write_through(&self) -> Vec<String> {
        let drops_flushes = |layer: &&PathBuf| {
            text::read(layer.join("queue/write_cache")).as_deref() == Some(WRITE_THROUGH)
        };
        let mut names: Vec<String> =
            self.layers().iter().filter(drops_flushes).map(|layer| file_name(layer)).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Returns the lowest devices in the stack that count each written byte only once: the disks,
    /// or a layer above them that multiplies writes, such as a RAID mirror. These devices also
    /// count the writes of other volumes on them.
    ///
    /// Each device is paired with the redundancy (mirror copies or parity) that the file system
    /// itself adds, as btrfs does.
    pub(in crate::harness::machine) fn lowest_volumes(&self) -> Vec<(PathBuf, Redundancy)> {
        let volumes =
            self.pool.devices.iter().flat_map(|whole| Sysfs::mounted().lowest_volumes(whole));
        volumes.map(|volume| (volume, self.pool.redundancy)).collect()
    }

    /// Returns the number of disks over which the writes are spread. Mirrors and parity do not count.
    pub(in crate::harness::machine) fn stripes(&self) -> u64 {
        Sysfs::mounted().pool_stripes(&self.pool)
    }

    /// Returns the names that the physical disks have in `/dev`.
    pub(in crate::harness::machine) fn disk_names(&self) -> Vec<String> {
        self.disks.iter().map(|disk| file_name(disk)).collect()
    }

    /// Returns the capacity of the underlying disks, in bytes. A small volume reports its disks'
    /// full size, because the size of a disk's write cache depends on that.
    pub(crate) fn capacity_bytes(&self) -> Option<u64> {
        let size = |node: &PathBuf| Some(text::read_number(node.join("size"))? * SECTOR_BYTES);
        self.disks.iter().map(size).sum()
    }

    /// Samples the counters, or returns `None` if the kernel keeps no statistics. With
    /// `with_health`, also reads the temperature and throttling, which sends an admin command to
    /// each disk.
    pub(crate) fn read(&self, with_health: bool) -> Option<Reading> {
        // Check `iostats` only on the physical disks, because device-mapper on Linux 6.1 counts
        // even when its flag is off.
        if self
            .drives
            .iter()
            .any(|drive| text::read_flag(drive.join("queue/iostats")) == Some(false))
        {
            return None;
        }
        let (paths, drives) = (stats(&self.paths)?, stats(&self.drives)?);
        let sent = DeviceCounters::total(self.paths.iter().cloned())?;
        Some(Reading {
            writes: self.pool.redundancy.without_copies(sent.writes),
            written_bytes: self.pool.redundancy.without_copies(sent.written_bytes),
            read_bytes: paths.iter().map(|stat| stat.read_bytes).sum(),
            flushes: DeviceCounters::total(self.drives.iter().cloned())?.flushes,
            busy_ms: drives.iter().map(|stat| stat.busy_ms).collect(),
            queued_ms: drives.iter().map(|stat| stat.queued_ms).sum(),
            health: if with_health { self.health(Path::new("/dev")) } else { Health::default() },
        })
    }

    fn health(&self, dev: &Path) -> Health {
        let of = |drive: &PathBuf| {
            let controller = drive.join("device");
            smart(&controller, dev)
                .unwrap_or_else(|| Health { celsius: hwmon(&controller), throttling: None })
        };
        let all: Vec<Health> = self.drives.iter().map(of).collect();
        Health {
            celsius: all.iter().filter_map(|one| one.celsius).reduce(f64::max),
            throttling: all.iter().map(|one| one.throttling).sum(),
        }
    }
}

fn stats(devices: &[PathBuf]) -> Option<Vec<Stat>> {
    let read = |device: &PathBuf| {
        let stat = Stat::parse(&text::read(device.join("stat"))?);
        stat.has_basic_fields.then_some(stat)
    };
    devices.iter().map(read).collect()
}

/// Reads a controller's temperature in degrees Celsius from hwmon, which needs no privilege. Older
/// kernels attach the sensor to the PCI device instead of the controller.
fn hwmon(controller: &Path) -> Option<f64> {
    let parents = [controller.to_owned(), controller.join("device/hwmon")];
    let mut entries = parents.iter().flat_map(fs::read_dir).flatten().flatten();
    let millidegrees = entries.find_map(|entry| text::read(entry.path().join("temp1_input")))?;
    Some(millidegrees.parse::<f64>().ok()? / 1e3)
}

/// Reads an NVMe controller's temperature and throttling counters from its SMART log, which needs
/// `CAP_SYS_ADMIN`.
fn smart(controller: &Path, dev: &Path) -> Option<Health> {
    let name = Some(file_name(&controller.canonicalize().ok()?));
    let file = File::open(dev.join(name.filter(|name| name.starts_with("nvme"))?)).ok()?;
    system_calls::nvme_smart_log(&file).map(|page| parse_smart(&page))
}

fn parse_smart(page: &[u8; 512]) -> Health {
    // The byte offsets of six counters in the SMART log: the minutes above the warning and the
    // critical temperature, the transitions to light and to heavy throttling, and the seconds spent
    // in each.
    const THERMAL_COUNTERS: [usize; 6] = [192, 196, 216, 220, 224, 228];
    let counter = |at: usize| u64::from(u32::from_le_bytes([0, 1, 2, 3].map(|n| page[at + n])));
    let kelvin = u16::from_le_bytes([page[1], page[2]]);
    Health {
        celsius: (kelvin > 0).then(|| f64::from(kelvin) - 273.15),
        throttling: Some(THERMAL_COUNTERS.into_iter().map(counter).sum()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::machine::tests::sysfs_tree;

    fn read(name: &str, more: &str) -> (Option<Reading>, Health) {
        let recorded = include_str!("../../../../fixtures/sysfs/linux-6.1.txt");
        let tree = sysfs_tree(&format!("{recorded}{more}"));
        let sysfs = Sysfs(tree.path());
        let sensors = Sensors::of(sysfs, &sysfs.by_name(name).unwrap()).unwrap();
        (sensors.read(false), sensors.health(tree.path()))
    }

    #[test]
    fn a_multipath_namespace_is_read_on_its_paths() {
        let reading = read("nvme0n1", "").0.unwrap();
        assert_eq!((reading.read_bytes, reading.written_bytes), (876 * 512, 28_760 * 512));
        assert_eq!((reading.busy_ms, reading.queued_ms), (vec![0, 884], 997));
    }

    #[test]
    fn a_btrfs_pool_counts_all_its_members_but_not_their_mirrors_or_parity() {
        for (profile, members_counted) in [("raid0", 4), ("single", 4), ("raid1", 2), ("raid5", 3)]
        {
            let mut listing = format!("fs/btrfs/id/allocation/data/{profile}/used_bytes = 0\n");
            for name in ["sda", "sdb", "sdc", "sdd", "sde"] {
                let stat = "0 0 0 0 100 0 800 0 0 9 9 0 0 0 0 7 0";
                listing += &format!("class/block/{name}/stat = {stat}\n");
                if name != "sde" {
                    listing += &format!("fs/btrfs/id/devices/{name} = member\n");
                }
            }
            let tree = sysfs_tree(&listing);
            let sysfs = Sysfs(tree.path());
            for (name, counted, drives) in [("sdb", members_counted, 4), ("sde", 1, 1)] {
                let node = sysfs.by_name(name).unwrap();
                let reading = Sensors::of(sysfs, &node).unwrap().read(false).unwrap();
                let expected = (100 * counted, 800 * 512 * counted, Some(7 * drives));
                assert_eq!((reading.writes, reading.written_bytes, reading.flushes), expected);
                let total = DeviceCounters::from_node(sysfs, &node).unwrap();
                assert_eq!((total.writes, total.written_bytes, total.flushes), expected);
            }
        }
    }

    #[test]
    fn what_is_unreadable_is_unknown_not_zero() {
        let off = "class/block/nvme8n1/queue/iostats = 0";
        assert_eq!(read("nvme8n1", off), (None, Health::default()));
        for sensor in ["hwmon3", "device/hwmon/hwmon3"] {
            let line = format!("class/block/nvme8n1/device/{sensor}/temp1_input = 49850");
            assert_eq!(read("nvme8n1", &line).1, Health { celsius: Some(49.85), throttling: None });
        }
    }

    #[test]
    fn the_smart_log_gives_temperature_and_throttling() {
        let mut page = [0; 512];
        assert_eq!(parse_smart(&page), Health { celsius: None, throttling: Some(0) });
        page[1..3].copy_from_slice(&353_u16.to_le_bytes());
        // The temperature sensors' values lie between the counters, and must not be added to them.
        page[200..216].fill(0xff);
        (page[216], page[225]) = (2, 1);
        let health = parse_smart(&page);
        assert_eq!((health.celsius.map(f64::round), health.throttling), (Some(80.0), Some(258)));
    }

    #[test]
    fn only_a_drive_without_statistics_makes_a_reading_unknown() {
        let root = tempfile::tempdir().unwrap();
        let device = |name: &str, iostats: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.join("queue")).unwrap();
            fs::write(path.join("queue/iostats"), iostats).unwrap();
            fs::write(path.join("stat"), "7 ".repeat(17)).unwrap();
            path
        };
        for (iostats, flushes) in [("1", Some(7)), ("0", None)] {
            let (whole, drive) = (device("dm-0", "0"), device("nvme0n1", iostats));
            let pool = Pool { devices: vec![whole.clone()], redundancy: Redundancy::NONE };
            let sensors = Sensors {
                name: String::new(),
                pool,
                paths: vec![whole],
                drives: vec![drive],
                disks: Vec::new(),
            };
            assert_eq!(sensors.read(false).and_then(|reading| reading.flushes), flushes);
        }
    }
}
