//! The data directories of a survey: their facts, their own speed, and deleting what rounds leave.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{Request, SurveyError};
use crate::environment::bare::writer::BareLoad;
use crate::environment::host_facts::{HostFacts, Space, kernel_id};
use crate::environment::owned_folder::Leftover;
use crate::environment::probes::sequential::Sequential;
use crate::environment::samplers::monitor::Directory;
use crate::environment::scratch::Scratch;
use crate::environment::{direct_io, drop_cached, owned_folder, write_back};
use crate::results::measured::latency;
use crate::scenario::interference::Interference;
use crate::scenario::remote::SharedHosts;
use crate::survey::drive::Device;
use crate::survey::plan::REPLICAS;
use crate::survey::slices::Slice;
use crate::types::DurabilityMode;

pub(super) const ALL_REPLICAS: [usize; REPLICAS as usize] = [0, 1, 2];
pub(super) const PROBE_LENGTH: Duration = Duration::from_millis(400);
/// The length of each of the three probes of the sync rate, of which the fastest counts.
const SYNC_PROBE_LENGTH: Duration = Duration::from_millis(120);
/// Derived: the 18 files of those probes then reserve a seventh of the free space at most.
const SYNC_PROBE_SPACE_DIVISOR: u64 = 128;
/// What a follower fetches of a partition at once.
const WRITE_BYTES: u64 = 1 << 20;
const BLOCK_BYTES: u64 = 4096;
const WRITERS_PER_REPLICA: u64 = 2;
/// One probe may write this share of the cap on writes.
const PROBE_SHARE: f64 = 0.015;
/// The least that a probe of the speed writes.
pub(super) const PROBE_BYTES_MIN: f64 =
    (REPLICAS as u64 * WRITERS_PER_REPLICA * WRITE_BYTES) as f64;

pub(super) struct Disks {
    /// The folders on this machine, which are not measured if there are hosts.
    paths: Vec<PathBuf>,
    /// Removes the paths when it is dropped.
    scratch: Vec<Scratch>,
    pub(super) hosts: Option<SharedHosts>,
    /// Why O_DIRECT cannot be measured, if so.
    pub(super) no_direct: Option<String>,
    /// What the probes and the bare writer wrote.
    pub(super) written_bytes: f64,
    /// The most that one probe may write.
    pub(super) probe_bytes_max: f64,
    /// The free space before the first probe.
    room_bytes: u64,
}

impl Disks {
    pub(super) fn open(request: &Request) -> Result<Disks, SurveyError> {
        let Request { directories, executable, options, .. } = request;
        let scratch: Vec<Scratch> =
            directories.iter().map(|path| Scratch::create(path)).collect::<Result<_, _>>()?;
        let hosts = options.hosts.as_ref();
        let hosts =
            hosts.map(|file| SharedHosts::open(file, executable, REPLICAS as usize)).transpose()?;
        let no_direct = match &hosts {
            Some(hosts) => hosts.no_direct()?,
            None => directories.iter().find_map(|path| Some(direct_io(path).err()?.to_string())),
        };
        let paths = scratch.iter().map(|scratch| scratch.path().to_owned()).collect();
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
            room_bytes: u64::MAX,
        }
    }

    /// Gives each probe its share of the survey's cap on writes, and of the free space.
    pub(super) fn limit_probes(&mut self, cap_bytes: f64) {
        self.probe_bytes_max = (PROBE_SHARE * cap_bytes).max(PROBE_BYTES_MIN);
        self.room_bytes = self.free_bytes();
    }

    /// Brokers take the directories in turn.
    fn of_replicas(&self) -> impl Iterator<Item = &Path> {
        self.paths.iter().map(PathBuf::as_path).cycle().take(REPLICAS as usize)
    }

    /// The drives under the replicas, not yet probed. Volumes on one drive count once.
    pub(super) fn devices(&self) -> Result<Vec<Device>, SurveyError> {
        let all: Vec<(&str, Directory)> = match &self.hosts {
            Some(hosts) => hosts.directories()?,
            None => self.of_replicas().map(|path| (kernel_id(), Directory::locate(path))).collect(),
        };
        let mut devices: Vec<Device> = Vec::new();
        for (replica, (kernel, directory)) in all.iter().enumerate() {
            let overlaps =
                |other: &usize| all[*other].0 == *kernel && all[*other].1.overlaps(directory);
            match devices.iter_mut().find(|device| device.replicas.iter().any(overlaps)) {
                Some(device) => device.replicas.push(replica),
                None => devices.push(Device {
                    name: directory.device.clone(),
                    replicas: vec![replica],
                    ..Device::default()
                }),
            }
        }
        Ok(devices)
    }

    /// The free space in the fullest directory.
    pub(super) fn free_bytes(&self) -> u64 {
        let least = match &self.hosts {
            Some(hosts) => hosts.free_bytes(),
            None => self.of_replicas().filter_map(|path| Some(Space::of(path)?.free_bytes)).min(),
        };
        least.unwrap_or(u64::MAX)
    }

    /// What [`Disks::free_bytes`] is on this machine once the files of killed runs are removed.
    pub(super) fn free_bytes_without_leftovers(&self) -> u64 {
        let of_directory = |path: &Path| {
            let left: u64 = Leftover::all_in(path).iter().map(Leftover::bytes).sum();
            Some(Space::of(path)?.free_bytes.saturating_add(left))
        };
        self.of_replicas().filter_map(of_directory).min().unwrap_or(u64::MAX)
    }

    /// The host and the data directory of each replica.
    pub(super) fn facts(&self) -> Vec<HostFacts> {
        match &self.hosts {
            Some(hosts) => hosts.facts().into_iter().cloned().collect(),
            None => self.of_replicas().map(HostFacts::capture).collect(),
        }
    }

    /// The bytes per second of each replica, with as few syncs as reach the device.
    pub(super) fn probe(&mut self) -> Result<Vec<f64>, SurveyError> {
        let is_direct = self.no_direct.is_none();
        let mode = if is_direct { DurabilityMode::Direct } else { DurabilityMode::Fsync };
        self.write(&ALL_REPLICAS, mode, WRITERS_PER_REPLICA, WRITE_BYTES, PROBE_LENGTH)
    }

    /// The slowest replica's speed with the syncs of `mode`, and a writer for each of `logs`.
    pub(super) fn probe_synced(
        &mut self,
        mode: DurabilityMode,
        logs: u32,
    ) -> Result<f64, SurveyError> {
        let affordable = self.probe_bytes_max as u64 / u64::from(REPLICAS) / WRITE_BYTES;
        let writers = affordable.min(logs.into());
        let speeds = self.write(&ALL_REPLICAS, mode, writers, WRITE_BYTES, PROBE_LENGTH)?;
        Ok(speeds.into_iter().fold(f64::INFINITY, f64::min))
    }

    /// The small synced appends per second of each of `replicas`, which both sync time and IOPS limit.
    pub(super) fn probe_syncs(&mut self, replicas: &[usize]) -> Result<Vec<f64>, SurveyError> {
        let mut fastest = vec![0.0_f64; replicas.len()];
        for _ in 0..3 {
            let speeds =
                self.write(replicas, DurabilityMode::Fsync, 1, BLOCK_BYTES, SYNC_PROBE_LENGTH)?;
            for (rate, bytes_per_s) in fastest.iter_mut().zip(speeds) {
                *rate = rate.max(bytes_per_s / BLOCK_BYTES as f64);
            }
        }
        Ok(fastest)
    }

    fn write(
        &mut self,
        replicas: &[usize],
        mode: DurabilityMode,
        writers_per_replica: u64,
        write_bytes: u64,
        length: Duration,
    ) -> Result<Vec<f64>, SurveyError> {
        // The file system's journal writes a few blocks for each small sync.
        let own_share = write_bytes as f64 / (write_bytes + 4 * BLOCK_BYTES) as f64;
        let mut bytes_max = (own_share * self.probe_bytes_max) as u64 / u64::from(REPLICAS);
        if write_bytes == BLOCK_BYTES {
            bytes_max = bytes_max.min(self.room_bytes / SYNC_PROBE_SPACE_DIVISOR);
        }
        // A deletion can stall the drive, so the probes' files stay until space is short.
        if self.free_bytes() < self.room_bytes / 2 {
            self.delete(std::iter::empty())?;
        }
        let probe = Sequential { mode, writers_per_replica, write_bytes, length, bytes_max };
        self.write_back()?;
        let written = match &self.hosts {
            Some(hosts) => hosts.sequential(probe, replicas)?,
            None => probe.run(&self.folders(replicas)).map_err(SurveyError::Probe)?,
        };
        self.written_bytes +=
            written.iter().map(|replica| replica.bytes as f64).sum::<f64>() / own_share;
        self.drop_cached(mode)?;
        Ok(written.iter().map(|replica| replica.bytes_per_s).collect())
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
        let interference =
            Interference::start(&directories, hosts.map(|shared| &shared.hosts), true, false)
                .map_err(SurveyError::Probe)?;
        let writes = match hosts {
            Some(hosts) => hosts.bare(*load)?,
            None => load.run(&self.folders(&ALL_REPLICAS)).map_err(SurveyError::Probe)?,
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

    fn folders(&self, replicas: &[usize]) -> Vec<PathBuf> {
        replicas.iter().map(|replica| self.paths[replica % self.paths.len()].clone()).collect()
    }

    /// Empties `folders`, the probe's and the hosts', and waits for the file systems.
    pub(super) fn delete(&self, folders: impl Iterator<Item = PathBuf>) -> Result<(), SurveyError> {
        for folder in folders.chain(self.scratch.iter().map(|scratch| scratch.path().to_owned())) {
            owned_folder::clear(&folder).map_err(|error| SurveyError::Delete(folder, error))?;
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
                .try_for_each(|scratch| write_back(scratch.path()))
                .map_err(SurveyError::Probe),
        }
    }
}
