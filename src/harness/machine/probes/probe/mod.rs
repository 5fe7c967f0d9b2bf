//! Implements `ackmark probe DIR`, which measures the directory's disk in each durability mode,
//! without ackmark's log, network or replication.
//!
//! Each row of the latency tables runs until it has enough writes for a p99, within the limits of
//! the module `length`. All files are in one folder inside the directory, which is removed
//! afterwards, even after an error.

mod bandwidth;
mod cell;
mod headline;
mod latencies;
mod length;
#[cfg(test)]
mod tests;
mod text;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde_json::{Value, json};

use crate::kafka::types::{DurabilityMode, Preparation};
use crate::runtime::measure::environment::OtherWork;

use self::length::Length;
use super::fio::{self, FioError};
use super::pattern::{self, Pattern};
use super::scratch::{Scratch, ScratchError};
use crate::harness::machine::filesystem::{NotEnoughSpace, require_free_space};
use crate::harness::machine::other_work;
use crate::harness::machine::{
    Contamination, DeviceCounters, DirectIo, Environment, HostSample, SyncPath,
};
use crate::runtime::measure::warning::Severity;

pub use bandwidth::Bandwidth;
pub use cell::{PacedCell, ProbeCell};

/// The durability modes that a probe measures, in the order in which they are reported.
pub(crate) const MODES: [DurabilityMode; 5] = [
    DurabilityMode::PageCache,
    DurabilityMode::Fsync,
    DurabilityMode::Direct,
    DurabilityMode::DirectFsync,
    DurabilityMode::DirectDsync,
];

/// The write sizes that a probe measures by default, in bytes.
pub(crate) const WRITE_BYTES: [usize; 2] = [4 << 10, 64 << 10];

/// The size in bytes of the file that is overwritten, and of each file that is appended to. It is
/// larger than a device's small cache of hot blocks, and small enough to fill quickly.
const FILE_BYTES: u64 = 64 << 20;

/// The writes per second of the probe's fixed-rate measurement. It represents a light load, under
/// which the CPU and the device go idle between writes.
const PACED_RATE_PER_SECOND: u32 = 500;
const PACED_DURATION: Duration = Duration::from_millis(500);

/// The number of rounds for each mode and write size when the probe is interleaved with fio. The
/// median of three discards one outlier.
const ROUNDS_WITH_FIO: u32 = 3;

/// The peak disk space that a probe uses, in bytes: the file of the latency tables, and the growing
/// file of the bandwidth measurement.
const SPACE_BYTES: u64 = FILE_BYTES + bandwidth::BURST_BYTES;

/// The user's options for a probe.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Settings {
    /// Whether fio runs the same patterns, interleaved with the probe.
    pub(crate) with_fio: bool,
    /// The size of each write in bytes, if it replaces [`WRITE_BYTES`].
    pub(crate) write_bytes: Option<usize>,
    /// A fixed duration for each row of every table. By default, a row of appends or overwrites
    /// runs until it has enough writes for a p99 or reaches a time limit.
    pub(crate) row_duration: Option<Duration>,
}

/// The results of probing a directory.
#[derive(Debug)]
pub struct Probe {
    /// The host, file system and device that were probed.
    pub environment: Environment,
    /// The latencies of appends in each syncing mode, ordered by write size and mode.
    pub appends: Vec<ProbeCell>,
    /// The latencies of back-to-back overwrites, ordered by write size and mode.
    pub cells: Vec<ProbeCell>,
    /// The latencies of writes at a fixed, low rate, for each mode at the smallest write size.
    pub paced: Vec<PacedCell>,
    /// The bandwidth of large sequential writes.
    pub bandwidth: Bandwidth,
    /// The modes that could not be measured, each with the reason.
    pub skipped: Vec<(DurabilityMode, String)>,
    /// fio's version line, if fio was run.
    pub fio_version: Option<String>,
    /// The device's I/O during the probe.
    pub device_counters: Option<DeviceCounters>,
    /// Interference on the host during the measurement.
    pub contamination: Contamination,
    /// The other work that was found on the disk before the first write.
    other_work: Vec<OtherWork>,
}

/// A directory could not be probed.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// The scratch folder could not be created.
    #[error(transparent)]
    Scratch(#[from] ScratchError),
    /// There is not enough free space for the files.
    #[error(transparent)]
    Space(#[from] NotEnoughSpace),
    /// A comparison with fio was requested, but fio failed.
    #[error(transparent)]
    Fio(#[from] FioError),
    /// A write failed.
    #[error("{}: probing {part} failed", directory.display())]
    Io {
        /// The directory under test.
        directory: PathBuf,
        /// The part of the probe that failed.
        part: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

/// Probes `directory` with appends and overwrites. Any warning of other work on its disk is passed
/// to `say` before the first write.
pub(crate) fn probe(
    directory: &Path,
    settings: Settings,
    say: &dyn Fn(&str),
) -> Result<Probe, ProbeError> {
    let Settings { with_fio, row_duration, .. } = settings;
    let fio_version = match with_fio {
        true => Some(fio::version().ok_or(FioError::NotInstalled)?),
        false => None,
    };
    require_free_space(directory, SPACE_BYTES)?;
    let scratch = Scratch::create(directory)?;
    let environment = Environment::capture(directory);
    let planned = settings.planned_duration();
    let other_work = other_work::find(&[directory], planned, &AtomicBool::new(false));
    other_work.iter().for_each(|work| say(&work.announcement()));
    let (host, device) = (HostSample::sample(), DeviceCounters::sample(directory));
    let sync_path = environment.sync_path();
    let site = Site { directory, path: scratch.path().join("file"), with_fio, sync_path };
    let (modes, skipped) = modes(&environment);
    let sizes = settings.write_sizes();
    let rows = sizes.iter().flat_map(|size| {
        modes.iter().map(move |&(mode, block_bytes)| (mode, size.next_multiple_of(block_bytes)))
    });

    // Measure the appends first, so that the result on the output's first line comes from a disk
    // that no other measurement has loaded yet.
    let mut appends = Vec::new();
    for (mode, write_bytes) in rows.clone().filter(|(mode, _)| mode.is_synced()) {
        let length = if appends.is_empty() { Length::of_headline } else { Length::of_row };
        let pattern = site.append_pattern(mode, write_bytes);
        appends.push(cell::measure(&site, &pattern, length(row_duration))?);
    }
    pattern::zero_filled(&site.path, FILE_BYTES).map_err(site.failed("preparing a file"))?;
    let mut cells = Vec::new();
    for (mode, write_bytes) in rows {
        let pattern = site.pattern(mode, write_bytes);
        cells.push(cell::measure(&site, &pattern, Length::of_row(row_duration))?);
    }
    let mut paced = Vec::new();
    for (mode, block_bytes) in &modes {
        let write_bytes = sizes[0].next_multiple_of(*block_bytes);
        paced.push(cell::measure_paced(&site, *mode, write_bytes, row_duration)?);
    }
    let bandwidth = bandwidth::measure(&site, environment.direct_io.is_ok(), row_duration)?;

    let sent = DeviceCounters::sample(directory).zip(device).map(|(now, then)| now.since(&then));
    Ok(Probe {
        environment,
        appends,
        cells,
        paced,
        bandwidth,
        skipped,
        fio_version,
        device_counters: sent,
        contamination: HostSample::sample().since(&host),
        other_work,
    })
}

impl Settings {
    fn write_sizes(self) -> Vec<usize> {
        self.write_bytes.map_or_else(|| WRITE_BYTES.to_vec(), |bytes| vec![bytes])
    }

    /// Returns the longest time that the rows are planned to take together. The paced and the
    /// sequential rows count only with a chosen duration, because they are short by default.
    pub(crate) fn planned_duration(self) -> Duration {
        let synced_modes = MODES.iter().filter(|mode| mode.is_synced()).count();
        let rows = (self.write_sizes().len() * (MODES.len() + synced_modes)) as u32;
        let own = Length::of_headline(self.row_duration).duration_max
            + Length::of_row(self.row_duration).duration_max * (rows - 1);
        let others = self.row_duration.unwrap_or_default() * (MODES.len() as u32 + bandwidth::RUNS);
        others + if self.with_fio { own * 2 } else { own }
    }
}

impl Probe {
    /// Returns all results as one JSON object.
    pub fn to_json(&self) -> Value {
        let skipped = self
            .skipped
            .iter()
            .map(|(mode, reason)| json!({ "durability": mode.name(), "reason": reason }));
        let warnings = self.environment.warnings(1);
        let warnings = warnings
            .iter()
            .map(|warning| json!({ "code": warning.code(), "message": warning.to_string() }));
        let other_work = self
            .other_work_warnings()
            .map(|message| json!({ "code": "other_work", "message": message }));
        json!({
            "schema": "ackmark-probe-1",
            "environment": self.environment.to_json(),
            "warnings": warnings.chain(other_work).collect::<Vec<_>>(),
            "tight": self.cells.iter().map(ProbeCell::to_json).collect::<Vec<_>>(),
            "paced": self.paced.iter().map(PacedCell::to_json).collect::<Vec<_>>(),
            "bandwidth": self.bandwidth.to_json(),
            "skipped": skipped.collect::<Vec<_>>(),
            "fio_version": self.fio_version,
            "device_counters": crate::harness::machine::text::json(
                self.device_counters.map(DeviceCounters::to_json),
            ),
            "contamination": self.contamination.to_json(),
            "appends": self.appends.iter().map(ProbeCell::to_json).collect::<Vec<_>>(),
            "other_work": self.other_work,
        })
    }

    /// Returns all results as text, ending with a newline.
    pub fn to_text(&self) -> String {
        text::render(self)
    }

    fn other_work_warnings(&self) -> impl Iterator<Item = String> {
        self.other_work.iter().map(|work| work.warning(Severity::Distortion).text)
    }
}

/// The directory, the file and the options that all measurements of one probe share.
struct Site<'a> {
    directory: &'a Path,
    path: PathBuf,
    with_fio: bool,
    sync_path: SyncPath,
}

impl Site<'_> {
    fn failed(&self, part: &str) -> impl FnOnce(io::Error) -> ProbeError + use<> {
        let (directory, part) = (self.directory.to_owned(), part.to_owned());
        move |source| ProbeError::Io { directory, part, source }
    }

    /// Returns the pattern that overwrites the zero-filled file.
    fn pattern(&self, mode: DurabilityMode, write_bytes: usize) -> Pattern {
        Pattern {
            path: self.path.clone(),
            mode,
            preparation: Preparation::ZeroFill,
            write_bytes,
            file_bytes: FILE_BYTES - FILE_BYTES % write_bytes as u64,
        }
    }

    /// Returns the pattern that appends to a new, preallocated file, as fio and most logs do.
    fn append_pattern(&self, mode: DurabilityMode, write_bytes: usize) -> Pattern {
        Pattern {
            path: self.path.with_file_name("appended"),
            preparation: Preparation::Fallocate,
            ..self.pattern(mode, write_bytes)
        }
    }
}

/// The modes that can be measured in a directory, each with its block size in bytes, and the modes
/// that cannot, each with the reason.
type Modes = (Vec<(DurabilityMode, usize)>, Vec<(DurabilityMode, String)>);

fn modes(environment: &Environment) -> Modes {
    let (mut measured, mut skipped) = (Vec::new(), Vec::new());
    for mode in MODES {
        match &environment.direct_io {
            _ if !mode.is_direct() => measured.push((mode, 1)),
            Ok(DirectIo { block_bytes, .. }) => measured.push((mode, *block_bytes)),
            Err(unavailable) => skipped.push((mode, unavailable.reason.to_string())),
        }
    }
    (measured, skipped)
}
