//! What the disks under a set of replicas write without a broker, measured in a bounded time.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::pattern::{Pattern, PatternFile};
use super::system_calls;
use crate::measure::threads;
use crate::types::{DurabilityMode, Preparation};

const WRITE_BYTES: u64 = 1 << 20;
const WRITERS_PER_REPLICA: usize = 2;
/// A writer that reaches the end of its file starts over.
const FILE_BYTES_MAX: u64 = 128 << 20;

/// Bytes per second that every replica can write at the same time, flush included. `folders` has an
/// entry per replica; replicas on one file system split its rate. The files stay in `folders`.
pub(crate) fn rate_per_replica(
    folders: &[PathBuf],
    direct: bool,
    length: Duration,
) -> io::Result<f64> {
    let mut files = Vec::new();
    for folder in folders.iter().cycle().take(folders.len() * WRITERS_PER_REPLICA) {
        files.push((folder.metadata()?.dev(), create(folder, direct)?));
    }
    let started = Instant::now();
    let mut rates: BTreeMap<u64, Vec<f64>> = BTreeMap::new();
    thread::scope(|scope| {
        let mut writers = Vec::new();
        for (device, file) in files {
            let write = move || write_for(file, started, length);
            writers.push((device, threads::start_in(scope, "disk probe", write)?));
        }
        for (device, writer) in writers {
            let rate = writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            rates.entry(device).or_default().push(rate);
        }
        io::Result::Ok(())
    })?;
    let means = rates.values().map(|rates| rates.iter().sum::<f64>() / rates.len() as f64);
    Ok(means.reduce(f64::min).unwrap_or(0.0) * WRITERS_PER_REPLICA as f64)
}

fn create(folder: &Path, direct: bool) -> io::Result<PatternFile> {
    let room = system_calls::file_system_status(folder).map_or(u64::MAX, |it| it.free_bytes / 64);
    PatternFile::create(Pattern {
        path: folder.join(uuid::Uuid::new_v4().to_string()),
        mode: if direct { DurabilityMode::Direct } else { DurabilityMode::Fsync },
        preparation: if direct { Preparation::Fallocate } else { Preparation::Growing },
        write_bytes: WRITE_BYTES as usize,
        file_bytes: room.clamp(1, FILE_BYTES_MAX).next_multiple_of(WRITE_BYTES),
    })
}

fn write_for(mut file: PatternFile, started: Instant, length: Duration) -> io::Result<f64> {
    let mut bytes = 0;
    while bytes == 0 || started.elapsed() < length {
        file.write_next()?;
        bytes += WRITE_BYTES;
    }
    file.finish()?;
    Ok(bytes as f64 / started.elapsed().as_secs_f64())
}
