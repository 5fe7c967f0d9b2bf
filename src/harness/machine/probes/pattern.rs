//! The write pattern with which every floor is measured: one file, written sequentially in equal
//! pieces by blocking calls, with each piece synced as its durability mode requires.
//!
//! This is the simplest code that provides a mode's durability guarantee, so its cost is a lower
//! bound (the floor).

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::kafka::types::{DurabilityMode, Preparation};
use crate::runtime::measure::clock;

pub(crate) use super::aligned_bytes::AlignedBytes;
use crate::harness::machine::system_calls;

/// The write size for filling files with zeros.
const FILL_BYTES: usize = 1 << 20;

/// The file, the durability mode and the sizes of a sequence of writes.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    pub path: PathBuf,
    pub mode: DurabilityMode,
    pub preparation: Preparation,
    /// The size of one write, in bytes. In the direct modes it must be a multiple of the block
    /// size.
    pub write_bytes: usize,
    /// The file's size in bytes, at which writing wraps around to the start. It must be a multiple
    /// of `write_bytes`.
    pub file_bytes: u64,
}

/// A file that is open for the writes of a [`Pattern`].
#[derive(Debug)]
pub(crate) struct PatternFile {
    file: File,
    pattern: Pattern,
    data: AlignedBytes,
    position: u64,
    /// The bytes by which the position advances after each write. Each write starts at the position
    /// rounded down to a multiple of `block_bytes`.
    step_bytes: u64,
    block_bytes: u64,
}

/// The durations of one write and of the sync that follows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteTime {
    pub write: Duration,
    /// The duration of the sync, or zero if the mode has no separate sync.
    pub sync: Duration,
}

impl WriteTime {
    pub(crate) fn total(self) -> Duration {
        self.write + self.sync
    }
}

impl PatternFile {
    /// Creates and preallocates the file according to the pattern's preparation, and opens it for
    /// the pattern's mode.
    pub(crate) fn create(pattern: Pattern) -> io::Result<PatternFile> {
        assert!(
            pattern.file_bytes.is_multiple_of(pattern.write_bytes as u64),
            "{} bytes are not a whole number of writes of {} bytes",
            pattern.file_bytes,
            pattern.write_bytes
        );
        prepare(&pattern)?;
        PatternFile::open(pattern)
    }

    /// Opens an existing file for the pattern's mode.
    pub(crate) fn open(pattern: Pattern) -> io::Result<PatternFile> {
        let flags = if pattern.mode.is_direct() { libc::O_DIRECT } else { 0 };
        let file =
            OpenOptions::new().read(true).write(true).custom_flags(flags).open(&pattern.path)?;
        if pattern.mode.is_direct() {
            // Drop the file's cached pages, because each direct write would otherwise have to evict
            // a page first.
            file.sync_all()?;
            system_calls::drop_page_cache(&file)?;
        }
        let data = AlignedBytes::random(pattern.write_bytes, 0x9e37_79b9_7f4a_7c15);
        let step_bytes = pattern.write_bytes as u64;
        Ok(PatternFile { file, pattern, data, position: 0, step_bytes, block_bytes: 1 })
    }

    /// Makes the writes advance by `batch_bytes` and rewrite a partly filled block, as a log's
    /// appends do. This matters because the first write to a block costs more, unless the file is
    /// zero-filled.
    pub(crate) fn appending(self, batch_bytes: usize, block_bytes: usize) -> PatternFile {
        PatternFile { step_bytes: batch_bytes as u64, block_bytes: block_bytes as u64, ..self }
    }

    /// Writes the next `write_bytes` of the pattern, syncs them if the mode requires that, and
    /// returns the durations.
    pub(in crate::harness::machine) fn write_next(&mut self) -> io::Result<WriteTime> {
        let position = self.position - self.position % self.block_bytes;
        self.position = (self.position + self.step_bytes) % self.pattern.file_bytes;
        let started = clock::now();
        self.write_at(self.pattern.write_bytes, position)?;
        let written = clock::now();
        let write = written.since(started);
        if !syncs_apart(self.pattern.mode) {
            return Ok(WriteTime { write, sync: Duration::ZERO });
        }
        self.file.sync_data()?;
        Ok(WriteTime { write, sync: clock::now().since(written) })
    }

    /// Preallocates another `bytes` at the end of the file, and continues writing there.
    pub(in crate::harness::machine) fn extend(&mut self, bytes: u64) -> io::Result<()> {
        self.position = self.pattern.file_bytes;
        self.pattern.file_bytes += bytes;
        // Preallocation is only an optimisation, so its failure is ignored.
        let _ = system_calls::reserve(&self.file, self.pattern.file_bytes);
        self.file.set_len(self.pattern.file_bytes)
    }

    /// Appends `length` bytes in pieces of at most the pattern's write size, and then syncs if the
    /// mode requires that.
    pub(crate) fn append(&mut self, length: u64) -> io::Result<()> {
        let end = self.position + length;
        while self.position < end {
            let piece = (end - self.position).min(self.pattern.write_bytes as u64);
            self.write_at(piece as usize, self.position)?;
            self.position += piece;
        }
        if syncs_apart(self.pattern.mode) { self.file.sync_data() } else { Ok(()) }
    }

    fn write_at(&self, length: usize, position: u64) -> io::Result<()> {
        let data = &self.data.as_slice()[..length];
        match self.pattern.mode {
            DurabilityMode::DirectDsync => system_calls::write_dsync(&self.file, data, position),
            _ => self.file.write_all_at(data, position),
        }
    }

    /// Syncs the file, so that all written data is on the device.
    pub(crate) fn finish(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}

/// Whether a mode calls fdatasync(2) after its write.
pub(in crate::harness::machine) fn syncs_apart(mode: DurabilityMode) -> bool {
    matches!(mode, DurabilityMode::Fsync | DurabilityMode::DirectFsync)
}

/// Creates a file of `length` zero bytes, and syncs both the file and its directory.
pub(in crate::harness::machine) fn zero_filled(path: &Path, length: u64) -> io::Result<()> {
    let file = created(path)?;
    fill_with_zeros(&file, length)?;
    put_on_device(&file, path)
}

fn prepare(pattern: &Pattern) -> io::Result<()> {
    match pattern.preparation {
        Preparation::ZeroFill => zero_filled(&pattern.path, pattern.file_bytes),
        Preparation::Growing => put_on_device(&created(&pattern.path)?, &pattern.path),
        Preparation::Fallocate | Preparation::Recycle => {
            let file = created(&pattern.path)?;
            // Preallocation is only an optimisation, so its failure is ignored.
            let _ = system_calls::reserve(&file, pattern.file_bytes);
            if pattern.mode.is_synced() || pattern.mode.is_direct() {
                // Set the size in advance, as a broker's log does, so that writes do not change the
                // file's size.
                file.set_len(pattern.file_bytes)?;
            }
            put_on_device(&file, &pattern.path)
        }
    }
}

fn created(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).open(path)
}

/// Syncs a new file and its directory. Without the directory's sync, the file might not exist after
/// a power loss.
fn put_on_device(file: &File, path: &Path) -> io::Result<()> {
    file.sync_all()?;
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

fn fill_with_zeros(file: &File, length: u64) -> io::Result<()> {
    let zeros = vec![0; FILL_BYTES];
    let mut position = 0;
    while position < length {
        let count = usize::try_from(length - position)
            .map_or(FILL_BYTES, |remaining| remaining.min(FILL_BYTES));
        file.write_all_at(&zeros[..count], position)?;
        position += count as u64;
    }
    Ok(())
}
