//! Checks that syncs reach the device, by comparing them with the kernel's flush count.
//!
//! A sync that returns without a flush (`nobarrier`, a library preloaded over `fsync`) is fast but
//! not durable. A device that reports no volatile cache needs no flush.

use std::path::Path;

use crate::kafka::types::{DurabilityMode, Preparation};

use super::pattern::{Pattern, PatternFile};
use crate::harness::machine::filesystem::StorageClass;
use crate::harness::machine::{DeviceCounters, DeviceFacts, Environment, FilesystemFacts};

/// The number of syncs in a trial. They are sequential, so each needs its own flush.
const TRIAL_SYNCS: u64 = 16;
const TRIAL_WRITE_BYTES: usize = 4096;

/// The layers between a sync call and the storage medium: the file system, its mount options and
/// the device's cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncPath {
    /// The kind of storage that backs the files.
    pub storage_class: StorageClass,
    /// The kind of file system, or `unknown`.
    pub kind: String,
    /// The mount option that turns flushes off, if one does.
    pub no_barrier: Option<String>,
    /// The device, if one is known.
    pub device: Option<CacheFacts>,
}

/// The properties of a device's write cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheFacts {
    /// The kernel's name for the device.
    pub name: String,
    /// The cache mode as in [`DeviceFacts::write_cache`], except that a stacked device counts as
    /// `write through` if all its disks are.
    pub write_cache: Option<String>,
    /// Whether the device supports FUA writes: see [`DeviceFacts::force_unit_access`].
    pub force_unit_access: Option<bool>,
}

impl SyncPath {
    /// Reads the facts about the file system and the device that hold `directory`.
    pub fn capture(directory: &Path) -> SyncPath {
        SyncPath::of(&FilesystemFacts::capture(directory), DeviceFacts::capture(directory))
    }

    fn of(filesystem: &FilesystemFacts, device: Option<DeviceFacts>) -> SyncPath {
        SyncPath {
            storage_class: filesystem.storage_class,
            kind: crate::harness::machine::text::shown(filesystem.kind_name()),
            no_barrier: filesystem.no_barrier().map(str::to_owned),
            device: device.map(|device| CacheFacts {
                write_cache: device.effective_write_cache(),
                name: device.name,
                force_unit_access: device.force_unit_access,
            }),
        }
    }

    /// Returns a reason to doubt that the synced writes of `mode` would survive a power loss, or
    /// `None` if there is no such evidence.
    ///
    /// `needed` is the number of sequential syncs that had to reach the device, and `sent` is the
    /// increase of the device's counters over the same time. Under `direct-dsync`, the device's
    /// writes count as FUA writes, so the caller must exclude writes that were not overwrites.
    pub fn doubt(
        &self,
        mode: DurabilityMode,
        needed: u64,
        sent: Option<&DeviceCounters>,
    ) -> Option<String> {
        if let StorageClass::Memory | StorageClass::Overlay | StorageClass::Remote =
            self.storage_class
        {
            return Some(format!("no flush can be counted on {}", self.kind));
        }
        if let Some(option) = &self.no_barrier {
            return Some(format!("{} is mounted with `{option}`: it sends no flushes", self.kind));
        }
        let Some(device) = &self.device else {
            return Some(format!(
                "no flush can be counted: no device is known below {}",
                self.kind
            ));
        };
        let name = &device.name;
        if device.write_cache.as_deref() == Some("write through") {
            return None;
        }
        let counted = sent.and_then(|sent| Some((sent, sent.flushes?)));
        let Some((sent, flushes)) = counted else {
            return Some(format!(
                "no flush can be counted: {name} does not report flush statistics"
            ));
        };
        // The kernel counts a FUA write as a write, and not as a flush.
        let forced = mode == DurabilityMode::DirectDsync && device.force_unit_access == Some(true);
        let (seen, what) = match forced {
            true => (flushes + sent.writes, "flushes and writes"),
            false => (flushes, "flushes"),
        };
        (seen < needed)
            .then(|| format!("{name} was sent {seen} {what}, but the syncs need at least {needed}"))
    }
}

impl FilesystemFacts {
    /// The mount option that turns flushes off, if one does.
    pub fn no_barrier(&self) -> Option<&str> {
        let options = self.mount.as_ref()?.options.split(',');
        options
            .into_iter()
            .find(|option| matches!(*option, "nobarrier" | "barrier=0" | "barrier=none"))
    }
}

/// Syncs a small file in `folder`, and returns any doubt that its flushes reach the device, as
/// [`SyncPath::doubt`] does.
pub fn try_flushes(folder: &Path) -> Option<String> {
    let path = SyncPath::capture(folder);
    let before = DeviceCounters::sample(folder);
    if let Err(error) = sync_some(folder) {
        return Some(format!("a trial sync failed ({error})"));
    }
    let sent = DeviceCounters::sample(folder).zip(before).map(|(now, then)| now.since(&then));
    path.doubt(DurabilityMode::Fsync, TRIAL_SYNCS, sent.as_ref())
}

fn sync_some(folder: &Path) -> std::io::Result<()> {
    let trial = super::scratch::trial_path(folder);
    let file = PatternFile::create(Pattern {
        path: trial.clone(),
        mode: DurabilityMode::Fsync,
        preparation: Preparation::ZeroFill,
        write_bytes: TRIAL_WRITE_BYTES,
        file_bytes: TRIAL_SYNCS * TRIAL_WRITE_BYTES as u64,
    });
    // The file keeps its name until the end: btrfs skips the sync of an unlinked file.
    let synced =
        file.and_then(|mut file| (0..TRIAL_SYNCS).try_for_each(|_| file.write_next().map(drop)));
    synced.and(std::fs::remove_file(&trial))
}

/// Returns the preloaded libraries in load order, given the value of `LD_PRELOAD` and the text of
/// /etc/ld.so.preload. Such libraries can intercept calls to libc.
pub(crate) fn preloaded(variable: &str, file: &str) -> Vec<String> {
    let of_variable = variable.split([':', ' ']);
    let of_file = file
        .lines()
        .flat_map(|line| line.split('#').next().unwrap_or_default().split([':', ' ', '\t']));
    of_variable.chain(of_file).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The libraries preloaded into this process, which its children inherit.
pub(in crate::harness::machine) fn preloaded_here() -> Vec<String> {
    let variable = std::env::var("LD_PRELOAD").unwrap_or_default();
    preloaded(
        &variable,
        &crate::harness::machine::text::read("/etc/ld.so.preload").unwrap_or_default(),
    )
}

impl Environment {
    /// The layers between a sync call and the storage medium in this environment.
    pub fn sync_path(&self) -> SyncPath {
        SyncPath::of(&self.filesystem, self.device.clone())
    }
}
