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

/// The most bytes of a writer's file that are preallocated at a time.
const EXTENT_BYTES_MAX: u64 = 128 << 20;

/// The parameters of the throughput probe, whose writers each append to their own file as fast as
/// they can.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Sequential {
    #[serde(with = "crate::harness::machine::bare::writer::by_name")]
    pub(crate) mode: DurabilityMode,
    pub(crate) writers_per_replica: u64,
    pub(crate) write_bytes: u64,
    pub(crate) length: Duration,
    /// The most bytes that are written for each replica. Every writer makes at least one write
    /// regardless.
    pub(crate) bytes_max: u64,
}

/// The throughput and the volume of one replica's writers.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Written {
    /// The throughput in bytes per second, including the time of the final sync.
    pub(crate) bytes_per_s: f64,
    pub(crate) bytes: u64,
}

/// One writer's file, and its limits in bytes.
struct Writer {
    file: PatternFile,
    /// The file's initial size, and the amount by which it grows.
    extent_bytes: u64,
    /// The size up to which the file may grow.
    room_bytes: u64,
    bytes_max: u64,
}

impl Sequential {
    /// Runs the probe with one replica in each of `folders`, and returns one result for each.
    /// Replicas on the same file system each get an equal part of its throughput. The files are not
    /// removed.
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
            for (device, writer) in files {
                let write = move || self.write(writer, started);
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

    /// Creates a writer with its file in `folder`.
    fn create(&self, folder: &Path) -> io::Result<Writer> {
        let free =
            system_calls::file_system_status(folder).map_or(u64::MAX, |status| status.free_bytes);
        let [room, share] =
            [free / 32, self.bytes_max].map(|bytes| bytes / self.writers_per_replica);
        let file_bytes =
            room.min(share).clamp(1, EXTENT_BYTES_MAX).next_multiple_of(self.write_bytes);
        let file = PatternFile::create(Pattern {
            path: folder.join(uuid::Uuid::new_v4().to_string()),
            mode: self.mode,
            preparation: Preparation::Fallocate,
            write_bytes: self.write_bytes as usize,
            file_bytes,
        })?;
        let bytes_max = if self.mode.is_synced() { share.min(file_bytes) } else { share };
        Ok(Writer { file, extent_bytes: file_bytes, room_bytes: room, bytes_max })
    }

    /// Writes until the probe ends, and returns the bytes and the time.
    ///
    /// A real log never overwrites, and overwrites can be much faster. A writer with syncs
    /// therefore stops at the end of its file. One without extends the file, and starts over only
    /// if there is no room for that.
    fn write(&self, writer: Writer, started: Instant) -> io::Result<(u64, Duration)> {
        let Writer { mut file, extent_bytes, room_bytes, bytes_max } = writer;
        affinity::spread_if_isolated();
        let mut bytes = 0;
        while bytes == 0
            || (started.elapsed() < self.length && bytes + self.write_bytes <= bytes_max)
        {
            if bytes > 0 && bytes % extent_bytes == 0 && bytes + extent_bytes <= room_bytes {
                file.extend(extent_bytes)?;
            }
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
    fn a_writer_without_syncs_overwrites_only_for_lack_of_room() {
        for (room_bytes, file_bytes) in [(1 << 20, 8 * 4096), (5 * 4096, 4 * 4096)] {
            let root = tempfile::tempdir().expect("a folder");
            let probe = Sequential {
                mode: DurabilityMode::PageCache,
                writers_per_replica: 1,
                write_bytes: 4096,
                length: Duration::from_secs(600),
                bytes_max: 2 * 4096,
            };
            let first = probe.create(root.path()).expect("room");
            let writer = Writer { room_bytes, bytes_max: 8 * 4096, ..first };
            assert_eq!(probe.write(writer, Instant::now()).expect("room").0, 8 * 4096);
            let file = root.path().read_dir().unwrap().next().unwrap().unwrap();
            let stored = std::fs::read(file.path()).unwrap();
            assert_eq!(stored.len(), file_bytes);
            assert!(stored.chunks(4096).all(|block| block.iter().any(|byte| *byte != 0)));
        }
    }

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
        assert_eq!(written.iter().map(|replica| replica.bytes).collect::<Vec<_>>(), [8 * 4096; 3]);
    }
}
