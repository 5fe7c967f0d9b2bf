//! How block devices are stacked in sysfs: partitions, md and dm members, NVMe multipath.

use std::collections::BTreeSet;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// A sysfs tree. Devices are given as their directories, with links resolved.
#[derive(Clone, Copy)]
pub(crate) struct Sysfs<'a>(pub(crate) &'a Path);

/// The whole devices on which one file system lies. Only btrfs can have several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pool {
    pub(crate) devices: Vec<PathBuf>,
    pub(crate) redundancy: Redundancy,
}

/// The redundancy of a file system that spans several devices: of every `stored` bytes that its
/// devices write, `data` bytes are payload rather than mirror copies or parity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Redundancy {
    data: u64,
    stored: u64,
}

impl Redundancy {
    pub(crate) const NONE: Redundancy = Redundancy { data: 1, stored: 1 };

    /// Returns the redundancy of a btrfs `profile` on `devices` devices, or `None` if the profile
    /// does not spread copies over them.
    fn of_btrfs(profile: &str, devices: u64) -> Option<Redundancy> {
        let (data, stored) = match profile {
            "raid1" | "raid10" => (1, 2),
            "raid1c3" => (1, 3),
            "raid1c4" => (1, 4),
            "raid5" if devices > 1 => (devices - 1, devices),
            "raid6" if devices > 2 => (devices - 2, devices),
            _ => return None,
        };
        Some(Redundancy { data, stored })
    }

    /// Scales a `count` of writes or written bytes, summed over the devices, down to the share that
    /// is payload rather than mirror copies or parity. That is what an md array above the devices
    /// would count.
    pub(crate) fn without_copies(self, count: u64) -> u64 {
        count.saturating_mul(self.data) / self.stored
    }
}

impl Sysfs<'_> {
    pub(crate) fn mounted() -> Sysfs<'static> {
        Sysfs(Path::new("/sys"))
    }

    pub(crate) fn by_name(self, name: &str) -> Option<PathBuf> {
        self.0.join("class/block").join(name).canonicalize().ok()
    }

    pub(crate) fn by_number(self, major: u32, minor: u32) -> Option<PathBuf> {
        super::by_number(self.0, major, minor)
    }

    /// The device that a mount names. A container may lack the device file.
    pub(crate) fn by_source(self, source: &str) -> Option<PathBuf> {
        let name = source.strip_prefix("/dev/")?;
        let file = std::fs::metadata(source)
            .ok()
            .filter(|metadata| metadata.file_type().is_block_device());
        let by_file = file
            .and_then(|file| self.by_number(libc::major(file.rdev()), libc::minor(file.rdev())));
        by_file.or_else(|| match name.strip_prefix("mapper/") {
            Some(mapped) => self
                .named(|name| name.starts_with("dm-"))
                .into_iter()
                .find(|node| read(node.join("dm/name")).as_deref() == Some(mapped)),
            None => self.by_name(name),
        })
    }

    /// Returns the devices that queue and count the requests of the unpartitioned device `whole`.
    /// That is `whole` itself or, for an NVMe multipath namespace `nvmeSnN`, its hidden paths
    /// `nvmeScCnN`.
    pub(crate) fn paths(self, whole: &Path) -> Vec<PathBuf> {
        let name = file_name(whole);
        let numbers = name.strip_prefix("nvme").and_then(|rest| rest.split_once('n'));
        let paths = numbers.map(|(subsystem, namespace)| {
            let (prefix, suffix) = (format!("nvme{subsystem}c"), format!("n{namespace}"));
            self.named(|name| name.starts_with(&prefix) && name.ends_with(&suffix))
        });
        paths.filter(|paths| !paths.is_empty()).unwrap_or_else(|| vec![whole.to_owned()])
    }

    /// Returns the lowest devices under `whole`, each once. Returns `None` if a member cannot be
    /// found in sysfs.
    pub(crate) fn drives(self, whole: &Path) -> Option<BTreeSet<PathBuf>> {
        let members = members(whole);
        if members.is_empty() {
            return Some(self.paths(whole).into_iter().collect());
        }
        let mut drives = BTreeSet::new();
        for name in members {
            drives.extend(self.drives(&whole_device(&self.by_name(&name)?).0)?);
        }
        Some(drives)
    }

    /// Returns the disks under `pool` as they appear in `/dev`. Unlike in [`Sysfs::pool_drives`], a
    /// disk with several paths (NVMe or device-mapper multipath) is one device.
    pub(crate) fn pool_disks(self, pool: &Pool) -> BTreeSet<PathBuf> {
        pool.devices.iter().flat_map(|whole| self.disks(whole)).collect()
    }

    /// Returns the number of disks over which `pool` spreads its writes. Mirrors and parity do not
    /// count, and neither do disks that are only filled one after the other.
    pub(crate) fn pool_stripes(self, pool: &Pool) -> u64 {
        let stripes: u64 = pool.devices.iter().map(|whole| self.stripes(whole)).sum();
        pool.redundancy.without_copies(stripes).min(self.pool_disks(pool).len() as u64).max(1)
    }

    fn stripes(self, whole: &Path) -> u64 {
        let below = self.below(whole);
        let count = below.len() as u64;
        let own = match read(whole.join("md/level")).as_deref() {
            Some("raid0") => count,
            Some("raid10") => count / 2,
            Some("raid4" | "raid5") => count.saturating_sub(1),
            Some("raid6") => count.saturating_sub(2),
            None if is_striped(whole) => count,
            _ => 1,
        };
        own.max(1) * below.iter().map(|member| self.stripes(member)).min().unwrap_or(1)
    }

    fn disks(self, whole: &Path) -> Vec<PathBuf> {
        let is_multipath = read(whole.join("dm/uuid")).is_some_and(|id| id.starts_with("mpath-"));
        let below = self.below(whole);
        if is_multipath || below.is_empty() {
            return vec![whole.to_owned()];
        }
        below.iter().flat_map(|member| self.disks(member)).collect()
    }

    /// Returns the devices of the file system that is mounted from `node`.
    pub(crate) fn pool(self, node: &Path) -> Pool {
        let single = || Pool { devices: vec![whole_device(node).0], redundancy: Redundancy::NONE };
        self.btrfs_pool(node).unwrap_or_else(single)
    }

    fn btrfs_pool(self, node: &Path) -> Option<Pool> {
        let root = self.0.join("fs/btrfs");
        let mut file_systems = entries(&root).into_iter().map(|id| root.join(id));
        let own =
            file_systems.find(|own| entries(&own.join("devices")).contains(&file_name(node)))?;
        let names = entries(&own.join("devices"));
        let whole = |name: &String| Some(whole_device(&self.by_name(name)?).0);
        let devices: BTreeSet<PathBuf> = names.iter().map(whole).collect::<Option<_>>()?;
        let profiles = entries(&own.join("allocation/data"));
        // Mirror copies and parity are subtracted from the write counts only if the file system
        // spans several disks. Copies on two partitions of one disk all use that disk's bandwidth.
        let redundancy = profiles
            .iter()
            .find_map(|profile| Redundancy::of_btrfs(profile, names.len() as u64))
            .filter(|_| devices.len() > 1);
        Some(Pool {
            devices: devices.into_iter().collect(),
            redundancy: redundancy.unwrap_or(Redundancy::NONE),
        })
    }

    /// Returns the devices that count the requests of `pool`, as [`Sysfs::paths`] does.
    pub(crate) fn pool_paths(self, pool: &Pool) -> Vec<PathBuf> {
        pool.devices.iter().flat_map(|whole| self.paths(whole)).collect()
    }

    /// Returns the lowest devices under `pool`, as [`Sysfs::drives`] does.
    pub(crate) fn pool_drives(self, pool: &Pool) -> Option<BTreeSet<PathBuf>> {
        let mut drives = BTreeSet::new();
        for whole in &pool.devices {
            drives.extend(self.drives(whole)?);
        }
        Some(drives)
    }

    pub(crate) fn all_drives(self) -> Vec<PathBuf> {
        let names = entries(&self.0.join("block"));
        let drives = names.iter().filter_map(|name| self.drives(&self.by_name(name)?));
        drives.flatten().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns `whole` and every device below it.
    pub(crate) fn layers(self, whole: &Path) -> Vec<PathBuf> {
        let below = self.below(whole).into_iter().flat_map(|member| self.layers(&member));
        below.chain([whole.to_owned()]).collect()
    }

    /// Descends from `whole` through the layers that pass each byte on exactly once. Returns the
    /// devices where that ends: the disks, or a layer that may multiply writes, such as a mirror.
    pub(crate) fn lowest_volumes(self, whole: &Path) -> Vec<PathBuf> {
        if !passes_writes_on(whole) {
            return self.paths(whole);
        }
        self.below(whole).iter().flat_map(|member| self.lowest_volumes(member)).collect()
    }

    fn below(self, whole: &Path) -> Vec<PathBuf> {
        members(whole)
            .iter()
            .filter_map(|name| Some(whole_device(&self.by_name(name)?).0))
            .collect()
    }

    fn named(self, is_wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
        let names = entries(&self.0.join("class/block"));
        names.iter().filter(|name| is_wanted(name)).filter_map(|name| self.by_name(name)).collect()
    }
}

/// Returns whether each byte written to the md or device-mapper device `whole` reaches exactly one
/// of the devices below it.
///
/// Only root can read a mapped device's table, so the answer is inferred. LVM builds its mirrors,
/// pools and caches from several mapped devices, so a volume whose members are not mapped devices
/// is none of those.
fn passes_writes_on(whole: &Path) -> bool {
    if let Some(level) = read(whole.join("md/level")) {
        return level == "raid0" || level == "linear";
    }
    let Some(uuid) = read(whole.join("dm/uuid")) else { return false };
    let members = members(whole);
    if members.len() == 1 {
        // These two UUID prefixes mark dm-integrity, whose journal adds writes.
        return !uuid.starts_with("CRYPT-INTEGRITY") && !uuid.starts_with("CRYPT-SUBDEV");
    }
    is_striped(whole)
        || uuid.starts_with("LVM-") && !members.iter().any(|name| name.starts_with("dm-"))
}

/// Returns whether one stripe of the mapped device `whole` has a chunk on each of its members.
fn is_striped(whole: &Path) -> bool {
    let [chunk, stripe] = ["queue/minimum_io_size", "queue/optimal_io_size"]
        .map(|file| read(whole.join(file)).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0));
    stripe > 0 && stripe == chunk * members(whole).len() as u64
}

/// The device that contains `node`, and the partition's name if `node` is one.
pub(crate) fn whole_device(node: &Path) -> (PathBuf, Option<String>) {
    match node.parent() {
        Some(parent) if node.join("partition").exists() => {
            (parent.to_owned(), Some(file_name(node)))
        }
        _ => (node.to_owned(), None),
    }
}

/// Names of the devices directly below a mapped or RAID device.
pub(crate) fn members(whole: &Path) -> Vec<String> {
    entries(&whole.join("slaves"))
}

pub(crate) fn file_name(path: &Path) -> String {
    path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
}

/// Returns the text of a small file without surrounding white space.
pub(super) fn read(path: impl AsRef<Path>) -> Option<String> {
    std::fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

fn entries(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.map(|entry| file_name(&entry.path())).collect();
    names.sort();
    names
}
