//! The data directories of a survey: their facts, their own speed, and deleting what rounds leave.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use super::SurveyError;
use crate::environment::monitor::Directory;
use crate::environment::scratch::Scratch;
use crate::environment::{FilesystemFacts, direct_io, sequential, write_back};
use crate::survey::plan::REPLICAS;

pub(super) struct Disks {
    scratch: Vec<Scratch>,
    /// Why O_DIRECT cannot be measured, if so.
    pub(super) no_direct: Option<String>,
    /// The longest deletion so far.
    pub(super) deletion_time: Duration,
}

impl Disks {
    pub(super) fn open(directories: &[PathBuf]) -> Result<Disks, SurveyError> {
        let scratch = directories.iter().map(|it| Scratch::create(it)).collect::<Result<_, _>>()?;
        let no_direct = directories.iter().find_map(|it| direct_io(it).err());
        let no_direct = no_direct.map(|error| error.to_string());
        Ok(Disks { scratch, no_direct, deletion_time: Duration::ZERO })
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
    pub(super) fn probe(&self, length: Duration) -> Result<f64, SurveyError> {
        let folders: Vec<PathBuf> = self.of_replicas().map(Path::to_owned).collect();
        self.write_back()
            .and_then(|()| sequential::rate_per_replica(&folders, self.no_direct.is_none(), length))
            .map_err(SurveyError::Probe)
    }

    /// Empties `folders` and the probe's, and waits for the file systems.
    pub(super) fn delete(
        &mut self,
        folders: impl Iterator<Item = PathBuf>,
    ) -> Result<(), SurveyError> {
        let started = Instant::now();
        for folder in folders.chain(self.scratch.iter().map(|it| it.path().to_owned())) {
            for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()) {
                let removed =
                    if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
                removed.map_err(|error| SurveyError::Delete(path, error))?;
            }
        }
        self.write_back().map_err(SurveyError::Probe)?;
        self.deletion_time = self.deletion_time.max(started.elapsed());
        Ok(())
    }

    fn write_back(&self) -> io::Result<()> {
        self.scratch.iter().try_for_each(|it| write_back(it.path()))
    }
}
