//! The data directories of a survey: their facts, their own speed, and deleting what rounds leave.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{Request, SurveyError};
use crate::environment::bare_writer::BareLoad;
use crate::environment::host_facts::{HostFacts, Space, kernel_id};
use crate::environment::monitor::Directory;
use crate::environment::scratch::Scratch;
use crate::environment::sequential::Sequential;
use crate::environment::{direct_io, drop_cached, write_back};
use crate::results::measured::latency;
use crate::scenario::interference::Interference;
use crate::scenario::remote::SharedHosts;
use crate::survey::plan::REPLICAS;
use crate::survey::slices::Slice;
use crate::types::DurabilityMode;

pub(super) const PROBE_LENGTH: Duration = Duration::from_millis(400);
/// Of each of the three probes of the sync rate, of which the fastest counts.
const SYNC_PROBE_LENGTH: Duration = Duration::from_millis(120);
/// What a follower fetches of a partition at once.
const WRITE_BYTES: u64 = 1 << 20;
const BLOCK_BYTES: u64 = 4096;
const WRITERS_PER_REPLICA: u64 = 2;
/// Of the cap on writes, for one probe.
const PROBE_SHARE: f64 = 0.015;
/// The least that a probe of the speed writes.
pub(super) const PROBE_BYTES_MIN: f64 =
    (REPLICAS as u64 * WRITERS_PER_REPLICA * WRITE_BYTES) as f64;

pub(super) struct Disks {
    /// On this machine; not measured if there are hosts.
    paths: Vec<PathBuf>,
    /// Removes the paths when it is dropped.
    scratch: Vec<Scratch>,
    pub(super) hosts: Option<SharedHosts>,
    /// Why O_DIRECT cannot be measured, if so.
    pub(super) no_direct: Option<String>,
    /// By the probes and the bare writer.
    pub(super) written_bytes: f64,
    /// The most that one probe may write.
    pub(super) probe_bytes_max: f64,
}

impl Disks {
    pub(super) fn open(request: &Request) -> Result<Disks, SurveyError> {
        let Request { directories, executable, options, .. } = request;
        let scratch: Vec<Scratch> =
            directories.iter().map(|it| Scratch::create(it)).collect::<Result<_, _>>()?;
        let hosts = options.hosts.as_ref();
        let hosts =
            hosts.map(|file| SharedHosts::open(file, executable, REPLICAS as usize)).transpose()?;
        let no_direct = match &hosts {
            Some(hosts) => hosts.no_direct()?,
            None => directories.iter().find_map(|it| Some(direct_io(it).err()?.to_string())),
        };
        let paths = scratch.iter().map(|it| it.path().to_owned()).collect();
        Ok(Disks { scratch, hosts, no_direct, ..Disks::unopened(paths) })
    }

    /// Tells the devices and the free space of `paths` without creating anything there.
    pub(super) fn unopened(paths: Vec<PathBuf>) -> Disks {
        Disks {
            paths,
            scratch: Vec::new(),
            hosts: None,
            no_direct: None,
            written_bytes: 0.0,
            probe_bytes_max: PROBE_BYTES_MIN,
        }
    }

    /// Gives each probe its share of the survey's cap on writes.
    pub(super) fn limit_probes(&mut self, cap_bytes: f64) {
        self.probe_bytes_max = (PROBE_SHARE * cap_bytes).max(PROBE_BYTES_MIN);
    }

    /// Brokers take the directories in turn.
    fn of_replicas(&self) -> impl Iterator<Item = &Path> {
        self.paths.iter().map(PathBuf::as_path).cycle().take(REPLICAS as usize)
    }

    /// Volumes on one drive count once.
    pub(super) fn device_count(&self) -> Result<usize, SurveyError> {
        let all: Vec<(&str, Directory)> = match &self.hosts {
            Some(hosts) => hosts.directories()?,
            None => self.of_replicas().map(|it| (kernel_id(), Directory::locate(it))).collect(),
        };
        let is_new = |at: &usize| {
            let (kernel, directory) = &all[*at];
            !all[..*at].iter().any(|it| it.0 == *kernel && it.1.overlaps(directory))
        };
        Ok((0..all.len()).filter(is_new).count())
    }

    /// In the fullest directory.
    pub(super) fn free_bytes(&self) -> u64 {
        let least = match &self.hosts {
            Some(hosts) => hosts.free_bytes(),
            None => self.of_replicas().filter_map(|it| Some(Space::of(it)?.free_bytes)).min(),
        };
        least.unwrap_or(u64::MAX)
    }

    /// The host and the data directory of each replica.
    pub(super) fn facts(&self) -> Vec<HostFacts> {
        match &self.hosts {
            Some(hosts) => hosts.facts().into_iter().cloned().collect(),
            None => self.of_replicas().map(HostFacts::capture).collect(),
        }
    }

    /// Bytes per second and replica, with as few syncs as reach the device.
    pub(super) fn probe(&mut self) -> Result<f64, SurveyError> {
        let is_direct = self.no_direct.is_none();
        let mode = if is_direct { DurabilityMode::Direct } else { DurabilityMode::Fsync };
        self.write(mode, WRITERS_PER_REPLICA, WRITE_BYTES, PROBE_LENGTH)
    }

    /// The same with the syncs of `mode`, and a writer for each of `logs`.
    pub(super) fn probe_synced(
        &mut self,
        mode: DurabilityMode,
        logs: u32,
    ) -> Result<f64, SurveyError> {
        let affordable = self.probe_bytes_max as u64 / u64::from(REPLICAS) / WRITE_BYTES;
        self.write(mode, affordable.min(logs.into()), WRITE_BYTES, PROBE_LENGTH)
    }

    /// Small synced appends per second and replica, which both sync time and IOPS limit.
    pub(super) fn probe_syncs(&mut self) -> Result<f64, SurveyError> {
        let probe = |_| self.write(DurabilityMode::Fsync, 1, BLOCK_BYTES, SYNC_PROBE_LENGTH);
        let rates: Vec<f64> = (0..3).map(probe).collect::<Result<_, _>>()?;
        Ok(rates.into_iter().fold(0.0, f64::max) / BLOCK_BYTES as f64)
    }

    fn write(
        &mut self,
        mode: DurabilityMode,
        writers_per_replica: u64,
        write_bytes: u64,
        length: Duration,
    ) -> Result<f64, SurveyError> {
        // The file system's journal writes a few blocks for each small sync.
        let own_share = write_bytes as f64 / (write_bytes + 4 * BLOCK_BYTES) as f64;
        let bytes_max = (own_share * self.probe_bytes_max) as u64 / u64::from(REPLICAS);
        let probe = Sequential { mode, writers_per_replica, write_bytes, length, bytes_max };
        self.write_back()?;
        let written = match &self.hosts {
            Some(hosts) => hosts.sequential(probe)?,
            None => probe.run(&self.folders()).map_err(SurveyError::Probe)?,
        };
        self.written_bytes += written.bytes as f64 / own_share;
        self.drop_cached(mode)?;
        Ok(written.bytes_per_s)
    }

    /// Frees the memory that writing in `mode` took.
    fn drop_cached(&self, mode: DurabilityMode) -> Result<(), SurveyError> {
        match &self.hosts {
            _ if mode.is_direct() => Ok(()),
            Some(hosts) => Ok(hosts.drop_cached()?),
            None => self.of_replicas().try_for_each(drop_cached).map_err(SurveyError::Probe),
        }
    }

    pub(super) fn write_bare(&mut self, load: &BareLoad) -> Result<Slice, SurveyError> {
        let slice = self.watch_bare(load)?;
        let bytes_per_s = f64::from(REPLICAS * load.records_per_s) * load.record_bytes as f64;
        self.written_bytes += bytes_per_s * (load.warmup + load.duration).as_secs_f64();
        Ok(slice)
    }

    fn watch_bare(&self, load: &BareLoad) -> Result<Slice, SurveyError> {
        let directories = Vec::from_iter(self.of_replicas());
        let hosts = self.hosts.as_ref();
        let interference = Interference::start(&directories, hosts.map(|it| &it.hosts), true)
            .map_err(SurveyError::Probe)?;
        let writes = match hosts {
            Some(hosts) => hosts.bare(*load)?,
            None => load.run(&self.folders()).map_err(SurveyError::Probe)?,
        };
        let contamination = interference.finish();
        self.write_back()?;
        self.drop_cached(load.mode)?;
        let histogram = load.latency(&writes);
        Ok(Slice {
            durability: load.mode.name().to_owned(),
            rate_per_s: load.records_per_s.into(),
            achieved_per_s: histogram.count() as f64 / load.duration.as_secs_f64(),
            missing_records: 0,
            latency: latency(&histogram),
            slowest_stage: None,
            contamination,
        })
    }

    fn folders(&self) -> Vec<PathBuf> {
        self.of_replicas().map(Path::to_owned).collect()
    }

    /// Empties `folders`, the probe's and the hosts', and waits for the file systems.
    pub(super) fn delete(&self, folders: impl Iterator<Item = PathBuf>) -> Result<(), SurveyError> {
        for folder in folders.chain(self.scratch.iter().map(|it| it.path().to_owned())) {
            for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()) {
                let removed =
                    if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
                removed.map_err(|error| SurveyError::Delete(path, error))?;
            }
        }
        self.hosts.as_ref().map_or(Ok(()), SharedHosts::delete)?;
        self.write_back()
    }

    fn write_back(&self) -> Result<(), SurveyError> {
        match &self.hosts {
            Some(hosts) => Ok(hosts.write_back()?),
            None => self
                .scratch
                .iter()
                .try_for_each(|it| write_back(it.path()))
                .map_err(SurveyError::Probe),
        }
    }
}
