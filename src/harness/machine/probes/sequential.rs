//! Measures the sequential write throughput of the replicas' disks without a broker, within a time
//! and size limit.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{io, thread};

use serde::{Deserialize, Serialize};

use super::pattern::{Pattern, PatternFile};
use crate::harness::machine::system_calls;
use crate::kafka::types::{DurabilityMode, Preparation};
use crate::runtime::engine::affinity;
use crate::runtime::measure::threads;

/// A writer without syncs starts over at the end of a file of this size.
const FILE_BYTES_MAX: u64 = 128 << 20;

/// Writers that append as fast as they can, each to a file of its own.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Sequential {
    #[serde(with = "crate::harness::machine::bare::writer::by_name")]
    pub(crate) mode: DurabilityMode,
    pub(crate) writers_per_replica: u64,
    pub(crate) write_bytes: u64,
    pub(crate) length: Duration,
    /// The size limit per replica. Every writer makes at least one write.
    pub(crate) bytes_max: u64,
}

/// What the writers of one replica did.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Written {
    /// The rate includes the final flush.
    pub(crate) bytes_per_s: f64,
    pub(crate) bytes: u64,
}

impl Sequential {
    /// `folders` and the result have an entry per replica; replicas on one file system split its
    /// rate. The files stay in `folders`.
    pub(crate) fn run(&self, folders: &[PathBuf]) -> io::Result<Vec<Written>> {
        let mut files = Vec::new();
        for folder in folders.iter().cycle().take(folders.len() * self.writers_per_replica as usize)
        {
            files.push((folder.metadata()?.dev(), self.create(folder)?));
        }
        let started = Instant::now();
        let mut devices: BTreeMap<u64, Vec<(u64, Duration)>> = BTreeMap::new();
        thread::scope(|scope| {
            let mut writers = Vec::new();
            for (device, (file, bytes_max)) in files {
                let write = move || self.write(file, bytes_max, started);
                writers.push((device, threads::start_in(scope, "disk probe", write)?));
            }
            for (device, writer) in writers {
                let done =
                    writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
                devices.entry(device).or_default().push(done);
            }
            io::Result::Ok(())
        })?;
        let of_replica = |folder: &PathBuf| {
            let writers = devices.get(&folder.metadata()?.dev()).ok_or(io::ErrorKind::NotFound)?;
            let bytes: u64 = writers.iter().map(|(bytes, _)| bytes).sum();
            let took = writers.iter().map(|(_, took)| took.as_secs_f64()).fold(0.0, f64::max);
            let bytes = bytes * self.writers_per_replica / writers.len() as u64;
            Ok(Written { bytes_per_s: bytes as f64 / took, bytes })
        };
        folders.iter().map(of_replica).collect()
    }

    /// A writer's file, and the most that it may write.
    fn create(&self, folder: &Path) -> io::Result<(PatternFile, u64)> {
        let free = system_calls::file_system_status(folder).map_or(u64::MAX, |it| it.free_bytes);
        let [room, share] = [free / 32, self.bytes_max].map(|it| it / self.writers_per_replica);
        let file_bytes =
            room.min(share).clamp(1, FILE_BYTES_MAX).next_multiple_of(self.write_bytes);
        let file = PatternFile::create(Pattern {
            path: folder.join(uuid::Uuid::new_v4().to_string()),
            mode: self.mode,
            preparation: Preparation::Fallocate,
            write_bytes: self.write_bytes as usize,
            file_bytes,
        })?;
        // A log never overwrites, and the sync of an overwrite is cheaper.
        Ok((file, if self.mode.is_synced() { share.min(file_bytes) } else { share }))
    }

    fn write(
        &self,
        mut file: PatternFile,
        bytes_max: u64,
        started: Instant,
    ) -> io::Result<(u64, Duration)> {
        affinity::spread_if_isolated();
        let mut bytes = 0;
        while bytes == 0
            || (started.elapsed() < self.length && bytes + self.write_bytes <= bytes_max)
        {
            file.write_next()?;
            bytes += self.write_bytes;
        }
        if !self.mode.is_synced() {
            file.finish()?;
        }
        Ok((bytes, started.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_ends_a_probe_before_its_time() {
        let root = tempfile::tempdir().expect("a folder");
        let probe = Sequential {
            mode: DurabilityMode::PageCache,
            writers_per_replica: 2,
            write_bytes: 4096,
            length: Duration::from_secs(600),
            bytes_max: 9 * 4096,
        };
        let written = probe.run(&vec![root.path().to_owned(); 3]).expect("room");
        assert_eq!(Vec::from_iter(written.iter().map(|replica| replica.bytes)), [8 * 4096; 3]);
    }
}
