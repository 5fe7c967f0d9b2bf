//! One broker's simulated disk: a directory in memory that can lose power and fill up.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::inodes::{Image, Inodes, SECTOR_BYTES};
use crate::cluster::storage::disk::substitute::{self, Substitute};
use crate::kafka::types::Sync;
use crate::runtime::engine::Write;

/// The parent of all simulated disks. It is a tmpfs, which is fast and numbers its inodes in the
/// order of their creation.
const PARENT: &str = "/dev/shm";

/// Unwraps the result of a call on the real directory behind a simulated disk.
///
/// # Panics
/// If the call failed. The run then says nothing about the code under test.
pub(crate) fn must<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| {
        panic!("the simulated disk needs a writable tmpfs at {PARENT} with free space: {error}")
    })
}

/// A handle to a simulated disk. Clones share the disk, and dropping the last one removes its
/// directory.
#[derive(Clone, Debug)]
pub(crate) struct Drive(Rc<State>);

#[derive(Debug)]
struct State {
    path: PathBuf,
    block_bytes: usize,
    inodes: RefCell<Inodes>,
    random: RefCell<ChaCha8Rng>,
    /// While the disk is full, the inodes that existed before it filled.
    full: RefCell<Option<BTreeSet<u64>>>,
    refusals: Cell<u64>,
    trusts_stale_batches: Cell<bool>,
    /// The number of syncs that succeed before a scheduled power failure.
    syncs_left: Cell<Option<usize>>,
    /// The files that the scheduled power failure left, once it has happened.
    interrupted: RefCell<Option<Image>>,
}

/// An RAII guard that directs this thread's syncs to a simulated disk.
pub(crate) struct Mounted(Option<Rc<dyn Substitute>>);

impl Drop for Mounted {
    fn drop(&mut self) {
        substitute::replace(self.0.take());
    }
}

impl Drive {
    /// Creates an empty disk whose direct writes must be multiples of `block_bytes`.
    pub(crate) fn new(seed: u64, block_bytes: usize) -> Drive {
        Drive::holding(&Image::default(), seed, block_bytes)
    }

    fn holding(image: &Image, seed: u64, block_bytes: usize) -> Drive {
        let path = Path::new(PARENT).join(format!("ackmark-{}", uuid::Uuid::new_v4().simple()));
        must(fs::create_dir(&path).and_then(|()| image.try_write_to(&path)));
        Drive(Rc::new(State {
            inodes: RefCell::new(must(Inodes::new(&path, false))),
            path,
            block_bytes,
            random: RefCell::new(ChaCha8Rng::seed_from_u64(seed)),
            full: RefCell::default(),
            refusals: Cell::default(),
            trusts_stale_batches: Cell::default(),
            syncs_left: Cell::default(),
            interrupted: RefCell::default(),
        }))
    }

    /// Returns a new disk with the same files, which is not full.
    pub(crate) fn copy(&self) -> Drive {
        let copy =
            Drive::holding(&must(self.0.inodes.borrow_mut().current()), 0, self.0.block_bytes);
        copy.trust_stale_batches(self.0.trusts_stale_batches.get());
        copy
    }

    /// Sets whether recoveries on this drive and its copies have the deliberate bug described at
    /// [`substitute::trusts_stale_batches`].
    pub(crate) fn trust_stale_batches(&self, trusts: bool) {
        self.0.trusts_stale_batches.set(trusts);
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0.path
    }

    pub(super) fn block_bytes(&self) -> usize {
        self.0.block_bytes
    }

    /// Directs this thread's storage calls to this disk until the result is dropped. Every call
    /// into the storage code needs it in scope.
    #[must_use]
    pub(crate) fn mount(&self) -> Mounted {
        Mounted(substitute::replace(Some(Rc::clone(&self.0) as Rc<dyn Substitute>)))
    }

    /// Sets whether the disk is full. A full disk fails new segments, appends beyond allocated
    /// space and, as with delayed allocation, the sync of any other new file.
    pub(crate) fn set_full(&self, is_full: bool) {
        let mut inodes = self.0.inodes.borrow_mut();
        must(inodes.observe_all());
        self.0.full.replace(is_full.then(|| inodes.numbers()));
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.full.borrow().is_some()
    }

    /// Returns the number of calls that have failed with ENOSPC.
    pub(crate) fn refusals(&self) -> u64 {
        self.0.refusals.get()
    }

    /// Schedules a power failure just before the sync that follows `syncs` more syncs. If that sync
    /// happens, the next [`Drive::lose_power`] restores the files to that moment.
    pub(crate) fn interrupt_after(&self, syncs: usize) {
        self.0.syncs_left.set(Some(syncs));
    }

    /// Simulates a power failure, and returns whether it struck at a sync scheduled by
    /// `interrupt_after`. No file may be open.
    pub(crate) fn lose_power(&self) -> bool {
        self.0.syncs_left.set(None);
        let interrupted = self.0.interrupted.take();
        let was_interrupted = interrupted.is_some();
        self.replace_files(&interrupted.unwrap_or_else(|| must(self.0.power_loss())));
        was_interrupted
    }

    /// Removes all files from the disk. No file may be open.
    pub(crate) fn erase(&self) {
        self.replace_files(&Image::default());
    }

    fn replace_files(&self, image: &Image) {
        let path = self.path();
        for entry in must(fs::read_dir(path)) {
            let entry = must(entry).path();
            must(if entry.is_dir() { fs::remove_dir_all(entry) } else { fs::remove_file(entry) });
        }
        must(image.try_write_to(path));
        self.0.inodes.replace(must(Inodes::new(path, false)));
        self.set_full(self.is_full());
    }

    /// Executes a write of the event loop.
    pub(super) fn write(&self, file: &File, write: &Write) -> io::Result<()> {
        if !self.has_space(file, write) {
            return Err(self.0.refuse());
        }
        must(file.write_all_at(&write.data, write.position));
        let mut inodes = self.0.inodes.borrow_mut();
        match write.sync {
            Sync::None => {}
            Sync::Dsync => must(inodes.sync_range(file, write.position as usize, &write.data)),
            Sync::Fdatasync => must(inodes.sync(file)),
        }
        Ok(())
    }

    /// Executes a random subset of the sectors of `write`, which was in flight when its process
    /// ended.
    pub(super) fn write_partly(&self, file: &File, write: &Write) {
        let mut random = self.0.random.borrow_mut();
        let share = [0.0, 0.5, 1.0][random.random_range(0..3)];
        let (mut position, mut rest) = (write.position as usize, &write.data[..]);
        while !rest.is_empty() {
            let (sector, after) =
                rest.split_at(rest.len().min(SECTOR_BYTES - position % SECTOR_BYTES));
            if random.random_bool(share) && self.has_space(file, write) {
                must(file.write_all_at(sector, position as u64));
            }
            (position, rest) = (position + sector.len(), after);
        }
    }

    fn has_space(&self, file: &File, write: &Write) -> bool {
        let allocated_bytes = || must(file.metadata()).blocks() * 512;
        !self.is_full()
            || write.data.is_empty()
            || write.position + write.data.len() as u64 <= allocated_bytes()
    }
}

impl State {
    fn refuse(&self) -> io::Error {
        self.refusals.set(self.refusals.get() + 1);
        io::Error::from_raw_os_error(libc::ENOSPC)
    }

    fn power_loss(&self) -> io::Result<Image> {
        self.inodes.borrow_mut().power_loss(&mut self.random.borrow_mut())
    }

    fn before_sync(&self) {
        if self.syncs_left.get() == Some(0) {
            self.interrupted.replace(Some(must(self.power_loss())));
        }
        self.syncs_left.set(self.syncs_left.get().and_then(|left| left.checked_sub(1)));
    }
}

impl Substitute for State {
    fn sync(&self, file: &File) -> io::Result<()> {
        self.before_sync();
        if let Some(old) = &*self.full.borrow() {
            let metadata = must(file.metadata());
            if metadata.is_file() && metadata.len() > 0 && !old.contains(&metadata.ino()) {
                return Err(self.refuse());
            }
        }
        must(self.inodes.borrow_mut().sync(file));
        Ok(())
    }

    fn check_space(&self) -> io::Result<()> {
        if self.full.borrow().is_some() { Err(self.refuse()) } else { Ok(()) }
    }

    fn block_bytes(&self) -> usize {
        self.block_bytes
    }

    fn trusts_stale_batches(&self) -> bool {
        self.trusts_stale_batches.get()
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // Ignore a failure to remove the directory, since `drop` cannot report it.
        let _ = fs::remove_dir_all(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::storage::disk::device;
    use crate::cluster::storage::format::checkpoint;

    /// Returns the contents that the file `name` can have after `act` and a power loss, over many
    /// seeds.
    fn outcomes(act: impl Fn(&Drive, &Path)) -> BTreeSet<Option<Vec<u8>>> {
        let outcome = |seed| {
            let drive = Drive::new(seed, SECTOR_BYTES);
            let (_mounted, path) = (drive.mount(), drive.path().join("name"));
            act(&drive, &path);
            drive.lose_power();
            fs::read(path).ok()
        };
        (0..40).map(outcome).collect()
    }

    #[test]
    fn a_name_is_durable_once_its_directory_is_synced() {
        let store = |drive: &Drive, path: &Path| {
            checkpoint::replace(path, b"x").unwrap();
            device::sync_directory(drive.path()).unwrap();
        };
        assert_eq!(outcomes(store), [Some(b"x".to_vec())].into());
        let interrupted = outcomes(|drive, path| {
            drive.interrupt_after(1);
            store(drive, path);
        });
        assert_eq!(interrupted, [None, Some(b"x".to_vec())].into());
    }

    #[test]
    fn a_full_drive_refuses_new_files_until_it_has_space() {
        let drive = Drive::new(0, SECTOR_BYTES);
        let (_mounted, path) = (drive.mount(), drive.path().join("name"));
        drive.set_full(true);
        assert!(checkpoint::replace(&path, b"x").is_err());
        assert!(device::open_segment(&path, true, true).is_err());
        assert_eq!(drive.refusals(), 2);
        drive.set_full(false);
        checkpoint::replace(&path, b"x").unwrap();
    }
}
