//! What a user needs to recognise the disk behind a data directory, and to see that it is the
//! intended one.

use std::path::Path;

use super::telemetry::Sensors;
use super::{DeviceFacts, device_node};
use crate::harness::machine::kernel::has_thread;
use crate::harness::machine::text;
use crate::runtime::measure::block_device::stack::Sysfs;
use crate::runtime::measure::environment::DiskIdentity;
use crate::runtime::measure::mounts::{MOUNTS, mount_of};

/// The most member disks that a description lists by name.
const MEMBERS_NAMED_MAX: usize = 3;

impl DiskIdentity {
    /// Identifies the disk of `directory`, without writing anything.
    pub(crate) fn of(directory: &Path) -> DiskIdentity {
        let mounts = text::read(MOUNTS).unwrap_or_default();
        let mount = directory.canonicalize().ok().and_then(|path| mount_of(&mounts, &path));
        let root = device_node(Path::new("/"));
        let device = device_node(directory)
            .map(|node| DiskIdentity::of_node(Sysfs::mounted(), &node, root.as_deref()));
        DiskIdentity {
            filesystem: mount.as_ref().map(|mount| mount.kind.clone()),
            mount_point: mount.map(|mount| mount.mount_point.display().to_string()),
            ..device.unwrap_or_default()
        }
    }

    /// Identifies the device `node` in sysfs. `root` is the device of the root file system.
    fn of_node(sysfs: Sysfs<'_>, node: &Path, root: Option<&Path>) -> DiskIdentity {
        let facts = DeviceFacts::from_node(sysfs, node);
        let named = DiskIdentity {
            device: Some(facts.name),
            model: facts.model.or(facts.driver),
            ..DiskIdentity::default()
        };
        let Some(sensors) = Sensors::of(sysfs, node) else { return named };
        let pool = sysfs.pool(node);
        let disks = sensors.disk_names();
        let is_stacked = disks != [sensors.name()];
        let mut layers = pool.devices.iter().flat_map(|whole| sysfs.layers(whole));
        let of_root = root.and_then(|root| Sensors::of(sysfs, root));
        let mut numa_nodes: Vec<usize> =
            sensors.drives().iter().filter_map(|drive| numa_node(drive)).collect();
        numa_nodes.sort_unstable();
        numa_nodes.dedup();
        DiskIdentity {
            members: if is_stacked { disks } else { Vec::new() },
            capacity_bytes: sensors.capacity_bytes(),
            is_encrypted: layers.any(|layer| encrypts(&layer)),
            holds_root: of_root.is_some_and(|root| {
                root.drives().iter().any(|drive| sensors.drives().contains(drive))
            }),
            numa_nodes,
            ..named
        }
    }

    /// Describes the disk, as in `nvme0n1 (MODEL, 960 GB) is mounted at / and holds the root file
    /// system`.
    pub(crate) fn describe(&self) -> String {
        let mount_point = text::shown(self.mount_point.as_ref());
        let Some(device) = &self.device else {
            let kind = text::shown(self.filesystem.as_ref());
            return printable(&format!(
                "the file system at {mount_point} ({kind}) has no disk that is visible from here"
            ));
        };
        let members = match self.members.len() {
            0 => String::new(),
            1..=MEMBERS_NAMED_MAX => format!(" on {}", self.members.join(", ")),
            count => format!(" on {count} disks"),
        };
        let total = if self.members.len() > 1 { " in total" } else { "" };
        let size = self.capacity_bytes.map(|bytes| {
            let decimals = usize::from(bytes < 10_000_000_000);
            format!(", {:.decimals$} GB{total}", bytes as f64 / 1e9)
        });
        let root = match (self.holds_root, mount_point.as_str()) {
            (false, _) => "",
            (true, "/") => " and holds the root file system",
            (true, _) => " and also holds the root file system",
        };
        printable(&format!(
            "{device}{members} ({}{}) is {}mounted at {mount_point}{root}",
            self.model.as_deref().unwrap_or("unknown model"),
            size.unwrap_or_default(),
            if self.is_encrypted { "encrypted, and is " } else { "" },
        ))
    }
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

/// Returns whether the device `layer` is a dm-crypt mapping.
fn encrypts(layer: &Path) -> bool {
    let Some(uuid) = text::read(layer.join("dm/uuid")) else { return false };
    match uuid.strip_prefix("CRYPT-") {
        // cryptsetup also sets up mappings that only check the data's integrity.
        Some(kind) => !["INTEGRITY", "VERITY", "SUBDEV"].iter().any(|own| kind.starts_with(own)),
        // A mapping that dmsetup made has no UUID, but dm-crypt names a thread after the device.
        None if uuid.is_empty() => text::read(layer.join("dev"))
            .is_some_and(|number| has_thread(&format!("dmcrypt_write/{number}"))),
        None => false,
    }
}

/// Returns the NUMA node of the controller or the bus that `drive` is attached to. The kernel
/// reports -1 if the firmware does not tell.
fn numa_node(drive: &Path) -> Option<usize> {
    drive.ancestors().find_map(|ancestor| text::read(ancestor.join("numa_node")))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::machine::tests::sysfs_tree;

    /// An encrypted volume on a mirror of two disks, and a third disk with two partitions.
    const SERVER: &str = "\
class/block/sda -> ../../devices/pci0/sda
class/block/sdb -> ../../devices/pci1/sdb
class/block/sdc -> ../../devices/pci2/sdc
class/block/sdc1 -> ../../devices/pci2/sdc/sdc1
class/block/sdc2 -> ../../devices/pci2/sdc/sdc2
devices/pci0/numa_node = 1
devices/pci1/numa_node = 0
devices/pci2/numa_node = -1
devices/pci0/sda/size = 1000000000
devices/pci1/sdb/size = 1000000000
devices/pci2/sdc/size = 16000000
devices/pci0/sda/device/model = Fast
devices/pci1/sdb/device/model = Fast
devices/pci2/sdc/device/model = Boot
devices/pci2/sdc/sdc1/partition = 1
devices/pci2/sdc/sdc2/partition = 2
class/block/md0/slaves/sda = member
class/block/md0/slaves/sdb = member
class/block/dm-0/slaves/md0 = member
class/block/dm-0/dm/uuid = CRYPT-LUKS2-1-data
class/block/dm-1/slaves/dm-0 = member
class/block/dm-1/dm/uuid = LVM-1
class/block/dm-2/slaves/sda = member
class/block/dm-2/dm/uuid = CRYPT-INTEGRITY-checked";

    #[test]
    fn a_disk_is_described_through_its_layers_and_partitions() {
        let tree = sysfs_tree(SERVER);
        let sysfs = Sysfs(tree.path());
        let root = sysfs.by_name("sdc1");
        for (name, numa_nodes, description) in [
            ("sdb", &[0][..], "sdb (Fast, 512 GB) is mounted at /data"),
            ("dm-2", &[1], "dm-2 on sda (Fast, 512 GB) is mounted at /data"),
            (
                "dm-1",
                &[0, 1],
                "dm-1 on sda, sdb (Fast, 1024 GB in total) is encrypted, and is mounted at /data",
            ),
            (
                "sdc2",
                &[],
                "sdc (Boot, 8.2 GB) is mounted at /data and also holds the root file system",
            ),
        ] {
            let found =
                DiskIdentity::of_node(sysfs, &sysfs.by_name(name).unwrap(), root.as_deref());
            let disk = DiskIdentity { mount_point: Some("/data".to_owned()), ..found };
            assert_eq!((&disk.numa_nodes[..], disk.describe().as_str()), (numa_nodes, description));
        }
    }

    /// An array of two NVMe disks with one and two paths, and a volume on a SAN disk with two.
    const MULTIPATH: &str = "\
class/block/md0/slaves/nvme0n1 = member
class/block/md0/slaves/nvme1n1 = member
class/block/nvme0n1/size = 1000000000
class/block/nvme0c0n1/size = 1000000000
class/block/nvme1n1/size = 1000000000
class/block/nvme1c1n1/size = 1000000000
class/block/nvme1c2n1/size = 1000000000
class/block/dm-1/slaves/dm-0 = member
class/block/dm-0/dm/uuid = mpath-3600a
class/block/dm-0/size = 1000000000
class/block/dm-0/slaves/sda = member
class/block/dm-0/slaves/sdb = member
class/block/sda/size = 1000000000
class/block/sdb/size = 1000000000";

    #[test]
    fn a_disk_with_several_paths_counts_once_under_its_name_in_dev() {
        let tree = sysfs_tree(MULTIPATH);
        let sysfs = Sysfs(tree.path());
        for (name, members, gigabytes) in [
            ("md0", "nvme0n1 nvme1n1", 1024),
            ("nvme1n1", "", 512),
            ("dm-0", "", 512),
            ("dm-1", "dm-0", 512),
        ] {
            let disk = DiskIdentity::of_node(sysfs, &sysfs.by_name(name).unwrap(), None);
            assert_eq!(disk.members.join(" "), members, "{name}");
            assert_eq!(disk.capacity_bytes, Some(gigabytes * 1_000_000_000), "{name}");
        }
    }

    #[test]
    fn a_directory_in_memory_is_said_to_have_no_disk() {
        assert_eq!(
            DiskIdentity::of(Path::new("/dev/shm")).describe(),
            "the file system at /dev/shm (tmpfs) has no disk that is visible from here"
        );
    }
}
