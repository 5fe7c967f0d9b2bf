//! Probes, preconditions and samples the data directories of one host.
//!
//! Requests and responses are serialisable, so the same code serves this host and, through
//! `deployment::monitor`, remote ones.

mod ballast;
mod directory;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::ballast::Ballast;
pub(crate) use self::ballast::BallastPlan;
pub(crate) use self::directory::Directory;
pub(crate) use crate::harness::machine::device::telemetry::Reading;
use crate::harness::machine::device::telemetry::Sensors;
use crate::harness::machine::{DeviceCounters, SyncPath, system_calls, text};
use crate::kafka::types::DurabilityMode;

/// A request to a host's monitor. A `folder` field is an index into the monitor's folders.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Probes a data directory, and responds with a [`Directory`].
    Probe { folder: usize, flushes: bool, speed: bool },
    /// Starts preconditioning the disk by writing a large filler file, the ballast.
    Precondition { folder: usize, plan: BallastPlan },
    /// Responds with the bytes that preconditioning has yet to write to its filler files.
    Remaining,
    /// Writes back all dirty data. A failure is stored until [`Request::WriteError`] asks for it.
    WriteBack,
    /// Responds with the first failure of a write-back since the last such request, if there was one.
    WriteError,
    /// Samples the devices' counters, and responds with a [`Sample`].
    Sample { with_health: bool },
    /// Responds with the result of [`SyncPath::doubt`], given the number of syncs `needed` and the
    /// device's `writes` and `flushes`.
    Doubt { folder: usize, is_dsync: bool, needed: u64, writes: u64, flushes: Option<u64> },
}

/// One sample of a host's dirty bytes and of its devices' counters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// The bytes that are dirty or under write-back, on all of the host's file systems.
    pub(crate) dirty_bytes: Option<u64>,
    /// Each device's reading, by kernel name.
    pub(crate) devices: BTreeMap<String, Reading>,
}

/// Serves the requests about one host's data directories. Dropping it frees the disk space of the
/// preconditioning files (the ballast).
#[derive(Debug)]
pub(crate) struct Monitor {
    folders: Vec<PathBuf>,
    devices: BTreeMap<String, Sensors>,
    ballast: Vec<Ballast>,
    /// An open descriptor of each folder. syncfs(2) reports every write error since its descriptor
    /// was opened, whereas a new descriptor would miss errors that another sync has already
    /// reported.
    handles: Vec<File>,
    write_error: Option<String>,
}

impl Monitor {
    /// Creates a monitor for `folders`, which are the run's own folders, one in each data
    /// directory.
    pub(crate) fn new(folders: Vec<PathBuf>) -> Monitor {
        let sensors = folders.iter().filter_map(|folder| Sensors::below(folder));
        let devices = sensors.map(|sensors| (sensors.name(), sensors)).collect();
        let handles = folders.iter().filter_map(|folder| File::open(folder).ok()).collect();
        Monitor { folders, devices, ballast: Vec::new(), handles, write_error: None }
    }

    pub(crate) fn handle(&mut self, request: &Request) -> Result<Value, String> {
        self.respond(request).map_err(|error| error.to_string())
    }

    fn respond(&mut self, request: &Request) -> std::io::Result<Value> {
        let path = |index: usize| self.folders.get(index).ok_or(std::io::ErrorKind::NotFound);
        Ok(match *request {
            Request::Probe { folder, flushes, speed } => {
                json!(Directory::probe(path(folder)?, flushes, speed))
            }
            Request::Precondition { folder, plan } => {
                self.ballast.push(Ballast::start(path(folder)?, plan)?);
                Value::Null
            }
            Request::Remaining if self.ballast.is_empty() => {
                return Err(std::io::Error::other(
                    "the connection was lost during preconditioning",
                ));
            }
            Request::Remaining => {
                let each = self.ballast.iter_mut().map(Ballast::remaining_bytes);
                each.sum::<std::io::Result<u64>>()?.into()
            }
            Request::WriteBack => {
                for error in self
                    .handles
                    .iter()
                    .filter_map(|handle| system_calls::sync_file_system(handle).err())
                {
                    self.write_error.get_or_insert(error.to_string());
                }
                Value::Null
            }
            Request::WriteError => json!(self.write_error.take()),
            Request::Sample { with_health } => json!(self.sample(with_health)),
            Request::Doubt { folder, is_dsync, needed, writes, flushes } => {
                let mode =
                    if is_dsync { DurabilityMode::DirectDsync } else { DurabilityMode::Fsync };
                let sent = DeviceCounters {
                    writes,
                    flushes,
                    written_bytes: 0,
                    write_time: Duration::ZERO,
                    flush_time: None,
                };
                SyncPath::capture(path(folder)?).doubt(mode, needed, Some(&sent)).into()
            }
        })
    }

    fn sample(&self, with_health: bool) -> Sample {
        let read =
            |(name, sensors): (&String, &Sensors)| Some((name.clone(), sensors.read(with_health)?));
        Sample {
            dirty_bytes: text::read("/proc/meminfo").as_deref().and_then(dirty_bytes),
            devices: self.devices.iter().filter_map(read).collect(),
        }
    }
}

fn dirty_bytes(meminfo: &str) -> Option<u64> {
    let kibibytes = |key| text::field(meminfo, key)?.strip_suffix(" kB")?.parse::<u64>().ok();
    Some((kibibytes("Dirty")? + kibibytes("Writeback")?) * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_under_write_back_count_as_dirty() {
        let meminfo = "Dirty:     300 kB\nWritebackTmp:  7 kB\nWriteback:  20 kB";
        assert_eq!((dirty_bytes(meminfo), dirty_bytes("")), (Some(320 * 1024), None));
    }
}
