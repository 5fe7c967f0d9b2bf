//! The probe of one data directory at the start of a run.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Sensors;
use crate::harness::machine::filesystem::device_number;
use crate::harness::machine::probes::pattern::{Pattern, PatternFile};
use crate::harness::machine::samplers::write_limit::WriteLimits;
use crate::harness::machine::scratch::trial_path;
use crate::harness::machine::{
    DeviceFacts, FilesystemFacts, Samples, system_calls, text, try_flushes,
};
use crate::kafka::types::{DurabilityMode, Preparation};
use crate::runtime::measure::environment::{DataDirectory, DiskIdentity};

/// The time after which the timing of one write size ends, unless `PROBE_WRITES` writes were done
/// earlier. At least three writes are always timed.
const PROBE_TIME: Duration = Duration::from_millis(200);
const PROBE_WRITES: u64 = 32;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Directory {
    /// The file system's device number.
    pub(crate) filesystem: Option<(u32, u32)>,
    pub(crate) free_bytes: u64,
    pub(crate) total_bytes: u64,
    /// The kernel's name for the whole block device.
    pub(crate) device: Option<String>,
    /// The kernel's names for the physical disks below that device.
    pub(crate) drives: Vec<String>,
    /// The number of those disks over which the writes are spread, or 0 if there is no device.
    pub(crate) stripes: u64,
    pub(crate) write_limits: WriteLimits,
    pub(crate) capacity_bytes: Option<u64>,
    pub(crate) drops_flushes: bool,
    /// Whether the file system allocates new blocks for every write.
    pub(crate) copies_on_write: bool,
    /// The reason to doubt that the trial syncs reached stable storage, if there is one.
    pub(crate) doubt: Option<String>,
    /// The facts to store in the result.
    pub(crate) facts: DataDirectory,
}

impl Directory {
    /// Identifies the file system, the disks and the write limits of `folder`, without writing a
    /// trial file.
    pub(crate) fn locate(folder: &Path) -> Directory {
        let (status, sensors) =
            (system_calls::file_system_status(folder).ok(), Sensors::below(folder));
        Directory {
            filesystem: device_number(folder),
            free_bytes: status.map_or(0, |status| status.free_bytes),
            total_bytes: status.map_or(0, |status| status.total_bytes),
            device: sensors.as_ref().map(Sensors::name),
            drives: sensors.as_ref().map(Sensors::disk_names).unwrap_or_default(),
            stripes: sensors.as_ref().map_or(0, Sensors::stripes),
            write_limits: WriteLimits::below(folder),
            ..Directory::default()
        }
    }

    /// Probes a data directory through `folder`, the run's own folder in it. With `flushes`, also
    /// checks that syncs reach the device. With `speed`, also times synced writes.
    pub(crate) fn probe(folder: &Path, flushes: bool, speed: bool) -> Directory {
        let mut filesystem = FilesystemFacts::capture(folder);
        filesystem.directory.pop();
        let (device, sensors) = (DeviceFacts::capture(folder), Sensors::below(folder));
        let capacity_bytes = sensors.as_ref().and_then(Sensors::capacity_bytes);
        let mut write_through = sensors.as_ref().map(Sensors::write_through).unwrap_or_default();
        if write_through.is_empty() {
            // No device in the stack reports `write through`. Check the top device's effective
            // cache mode too, because a container may not see the devices below it.
            let dropping = device.iter().filter(|device| device.drops_flushes());
            write_through.extend(dropping.map(|device| device.name.clone()));
        }
        let mut facts = json!({
            "filesystem": filesystem.to_json(),
            "device": text::json(device.as_ref().map(DeviceFacts::to_json)),
            "capacity_bytes": text::json(capacity_bytes),
            "write_through_devices": write_through,
            "disk": DiskIdentity::of(folder),
        });
        if speed {
            let time = |bytes| text::json(synced_write_ns(folder, bytes).ok().flatten());
            facts["synced_write_p50_ns"] = json!({ "4KiB": time(4 << 10), "1MiB": time(1 << 20) });
        }
        Directory {
            capacity_bytes,
            drops_flushes: device.is_some_and(|device| device.drops_flushes()),
            copies_on_write: filesystem.copies_on_write(),
            doubt: if flushes { try_flushes(folder) } else { None },
            facts: facts.into(),
            ..Directory::locate(folder)
        }
    }

    /// Whether two directories of one host share a file system or a disk.
    pub(crate) fn overlaps(&self, other: &Directory) -> bool {
        self.filesystem == other.filesystem
            || self.drives.iter().any(|drive| other.drives.contains(drive))
    }
}

/// Returns the median latency of a write of `write_bytes` with its fdatasync, in nanoseconds. The
/// file is kept until the run ends, since removing it could cause discards during the first cell.
fn synced_write_ns(folder: &Path, write_bytes: usize) -> io::Result<Option<u64>> {
    let mut file = PatternFile::create(Pattern {
        path: trial_path(folder),
        mode: DurabilityMode::Fsync,
        preparation: Preparation::Fallocate,
        write_bytes,
        file_bytes: PROBE_WRITES * write_bytes as u64,
    })?;
    let started = Instant::now();
    let writes = (0..PROBE_WRITES).take_while(|done| *done < 3 || started.elapsed() < PROBE_TIME);
    let times: io::Result<Samples> = writes.map(|_| Ok(file.write_next()?.total())).collect();
    Ok(times?.median_ns())
}
