//! Preconditions a disk with the ballast: a file that fills the free space and is overwritten with
//! incompressible bytes.
//!
//! The file is unlinked at once, so its space is freed however the process ends.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use super::Directory;
use crate::harness::machine::probes::pattern::AlignedBytes;
use crate::harness::machine::{direct_io, scratch};
use crate::runtime::measure::threads;

const WRITE_BYTES: u64 = 4 << 20;

/// The size of the filler file that preconditions a disk (the ballast), and the total bytes to
/// write to it. Both are multiples of `WRITE_BYTES`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BallastPlan {
    pub(crate) ballast_bytes: u64,
    pub(crate) written_bytes: u64,
}

impl BallastPlan {
    /// Plans a ballast file that leaves `reserved_bytes` plus a tenth of the free space unused, and
    /// is no larger than `limit_bytes`. The total to write is twice the file system's size, or
    /// twice `limit_bytes` if that is less.
    pub(crate) fn new(
        directory: &Directory,
        reserved_bytes: u64,
        limit_bytes: u64,
    ) -> Result<BallastPlan, String> {
        if directory.device.is_none() {
            return Err("--precondition needs a directory on a block device".to_owned());
        }
        let free = directory.free_bytes;
        let whole = |bytes: u64| bytes.min(limit_bytes) / WRITE_BYTES * WRITE_BYTES;
        match whole((free - free / 10).saturating_sub(reserved_bytes)) {
            0 => Err(format!(
                "--precondition has no room: {free} bytes are free and the run may need \
                 {reserved_bytes} bytes; lower cluster.retention_bytes"
            )),
            ballast_bytes => {
                Ok(BallastPlan { ballast_bytes, written_bytes: 2 * whole(directory.total_bytes) })
            }
        }
    }
}

/// A ballast file and the thread that writes it. Dropping this value stops the writer and frees the
/// space.
#[derive(Debug)]
pub(super) struct Ballast {
    shared: Arc<Shared>,
    writer: Option<JoinHandle<io::Result<()>>>,
}

#[derive(Debug)]
struct Shared {
    file: File,
    remaining_bytes: AtomicU64,
}

impl Ballast {
    pub(super) fn start(folder: &Path, plan: BallastPlan) -> io::Result<Ballast> {
        // Require direct I/O, because the page cache would absorb the overwrites.
        direct_io(folder).map_err(io::Error::other)?;
        let path = scratch::trial_path(folder);
        let file = File::options()
            .write(true)
            .create_new(true)
            .custom_flags(libc::O_DIRECT)
            .open(&path)?;
        fs::remove_file(path)?;
        let shared = Arc::new(Shared { file, remaining_bytes: plan.written_bytes.into() });
        let weak = Arc::downgrade(&shared);
        let writer = threads::start("ballast", move || write(&weak, plan))?;
        Ok(Ballast { shared, writer: Some(writer) })
    }

    pub(super) fn remaining_bytes(&mut self) -> io::Result<u64> {
        if let Some(writer) = self.writer.take_if(|writer| writer.is_finished()) {
            writer.join().map_err(|_| io::Error::other("the ballast's writer panicked"))??;
        }
        Ok(self.shared.remaining_bytes.load(Ordering::Relaxed))
    }
}

fn write(shared: &Weak<Shared>, plan: BallastPlan) -> io::Result<()> {
    let mut random = ChaCha8Rng::seed_from_u64(plan.written_bytes);
    let mut data = AlignedBytes::random(WRITE_BYTES as usize, random.random());
    for written in (0..plan.written_bytes).step_by(WRITE_BYTES as usize) {
        let Some(shared) = shared.upgrade() else { break };
        // Changing eight bytes in every sector defeats deduplication, and costs much less than
        // generating new data.
        for sector in data.as_mut_slice().chunks_mut(512) {
            sector[..8].copy_from_slice(&random.random::<u64>().to_le_bytes());
        }
        shared.file.write_all_at(data.as_slice(), written % plan.ballast_bytes)?;
        shared.remaining_bytes.fetch_sub(WRITE_BYTES, Ordering::Relaxed);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ballast_leaves_room_for_the_run_and_needs_a_device() {
        let memory =
            Directory { free_bytes: 100 << 30, total_bytes: 250 << 30, ..Directory::default() };
        assert!(BallastPlan::new(&memory, 0, u64::MAX).is_err());
        let disk = Directory { device: Some("nvme0n1".to_owned()), ..memory };
        let gibibytes = |reserved: u64, limit| {
            let plan = BallastPlan::new(&disk, reserved << 30, limit).ok()?;
            Some((plan.ballast_bytes >> 30, plan.written_bytes >> 30))
        };
        assert_eq!(gibibytes(20, u64::MAX), Some((70, 500)));
        assert_eq!(gibibytes(20, 8 << 30), Some((8, 16)));
        assert_eq!(gibibytes(90, u64::MAX), None);
    }
}
