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

/// The layers between a sync call and the storage medium.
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
    /// Kernel name.
    pub name: String,
    /// As [`DeviceFacts::write_cache`], but `write through` if all drives below it are.
    pub write_cache: Option<String>,
    /// As [`DeviceFacts::force_unit_access`].
    pub force_unit_access: Option<bool>,
}

impl SyncPath {
    /// The path below `directory`.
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

    /// Why `mode` cannot be said to survive power loss, although its writes are synced: at least
    /// `needed` syncs had to reach the device one after the other, and `sent` is what it was sent
    /// meanwhile. `None` if nothing speaks against it. Under `direct-dsync` its writes are taken
    /// for FUA writes, so the caller must leave out those that were no overwrites.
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
            return Some(format!("no flush can be counted: {name} keeps no count of them"));
        };
        // A write that forces itself to the medium is counted among the writes only.
        let forced = mode == DurabilityMode::DirectDsync && device.force_unit_access == Some(true);
        let (seen, what) = match forced {
            true => (flushes + sent.writes, "flushes and writes"),
            false => (flushes, "flushes"),
        };
        (seen < needed).then(|| {
            format!("{name} was sent {seen} {what} where the syncs need {needed} at the least")
        })
    }
}

impl FilesystemFacts {
    /// The mount option that turns flushes off, if one does.
    pub fn no_barrier(&self) -> Option<&str> {
        let options = self.mount.as_ref()?.options.split(',');
        options.into_iter().find(|it| matches!(*it, "nobarrier" | "barrier=0" | "barrier=none"))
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

/// Preloaded libraries, which can intercept calls to libc: `LD_PRELOAD` and /etc/ld.so.preload, in
/// the order they are loaded.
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
