//! The data directories of a survey: their facts, their own speed, and deleting what rounds leave.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use super::SurveyError;
use crate::environment::bare_writer::BareLoad;
use crate::environment::interference::Watch;
use crate::environment::monitor::Directory;
use crate::environment::scratch::Scratch;
use crate::environment::{
    FilesystemFacts, HostSample, direct_io, drop_cached, sequential, write_back,
};
use crate::results::measured::latency;
use crate::survey::plan::REPLICAS;
use crate::survey::slices::Slice;

pub(super) const PROBE_LENGTH: Duration = Duration::from_millis(600);

pub(super) struct Disks {
    scratch: Vec<Scratch>,
    /// Why O_DIRECT cannot be measured, if so.
    pub(super) no_direct: Option<String>,
    /// By the probes and the bare writer.
    pub(super) written_bytes: f64,
}

impl Disks {
    pub(super) fn open(directories: &[PathBuf]) -> Result<Disks, SurveyError> {
        let scratch = directories.iter().map(|it| Scratch::create(it)).collect::<Result<_, _>>()?;
        let no_direct = directories.iter().find_map(|it| direct_io(it).err());
        let no_direct = no_direct.map(|error| error.to_string());
        Ok(Disks { scratch, no_direct, written_bytes: 0.0 })
    }

    /// Brokers take the directories in turn.
    fn of_replicas(&self) -> impl Iterator<Item = &Path> {
        self.scratch.iter().map(Scratch::path).cycle().take(REPLICAS as usize)
    }

    /// Volumes on one drive count once.
    pub(super) fn device_count(&self) -> usize {
        let all: Vec<_> = self.of_replicas().map(|it| Directory::probe(it, false, false)).collect();
        (0..all.len()).filter(|&at| !all[..at].iter().any(|it| it.overlaps(&all[at]))).count()
    }

    /// In the fullest directory.
    pub(super) fn free_bytes(&self) -> u64 {
        let free = self.of_replicas().filter_map(|it| FilesystemFacts::capture(it).free_bytes);
        free.min().unwrap_or(u64::MAX)
    }

    /// Bytes per second and replica.
    pub(super) fn probe(&mut self) -> Result<f64, SurveyError> {
        let (folders, is_direct) = (self.folders(), self.no_direct.is_none());
        let rate = self
            .write_back()
            .and_then(|()| sequential::rate_per_replica(&folders, is_direct, PROBE_LENGTH))
            .map_err(SurveyError::Probe)?;
        self.written_bytes += rate * f64::from(REPLICAS) * PROBE_LENGTH.as_secs_f64();
        Ok(rate)
    }

    pub(super) fn write_bare(&mut self, load: &BareLoad) -> Result<Slice, SurveyError> {
        let slice = self.watch_bare(load).map_err(SurveyError::Probe)?;
        let bytes_per_s = f64::from(REPLICAS * load.records_per_s) * load.record_bytes as f64;
        self.written_bytes += bytes_per_s * (load.warmup + load.duration).as_secs_f64();
        Ok(slice)
    }

    fn watch_bare(&self, load: &BareLoad) -> io::Result<Slice> {
        let directories = Vec::from_iter(self.of_replicas());
        let (before, watch) = (HostSample::sample(), Watch::start(&directories)?);
        let histogram = load.run(&self.folders())?;
        let mut contamination = HostSample::sample().since(&before).to_json();
        watch.finish(&mut contamination);
        self.write_back()?;
        if !load.mode.is_direct() {
            self.scratch.iter().try_for_each(|it| drop_cached(it.path()))?;
        }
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

    /// Empties `folders` and the probe's, and waits for the file systems.
    pub(super) fn delete(&self, folders: impl Iterator<Item = PathBuf>) -> Result<(), SurveyError> {
        for folder in folders.chain(self.scratch.iter().map(|it| it.path().to_owned())) {
            for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()) {
                let removed =
                    if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
                removed.map_err(|error| SurveyError::Delete(path, error))?;
            }
        }
        self.write_back().map_err(SurveyError::Probe)
    }

    fn write_back(&self) -> io::Result<()> {
        self.scratch.iter().try_for_each(|it| write_back(it.path()))
    }
}
