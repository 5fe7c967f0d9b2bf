//! Simulates a power loss before every sync, by taking an image of what the disk could be left
//! with.

use std::cell::RefCell;
use std::fs::{self, File};
use std::path::Path;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

pub(super) use crate::cluster::storage::simulated::inodes::Image;
use crate::cluster::storage::simulated::inodes::{Inodes, SECTOR_BYTES};

thread_local! {
    static DISK: RefCell<Option<SimulatedDisk>> = const { RefCell::new(None) };
}

impl Image {
    pub(super) fn write_to(&self, root: &Path) {
        self.try_write_to(root).unwrap();
    }
}

struct SimulatedDisk {
    /// The model of the files; `None` if syncs are skipped without taking images.
    inodes: Option<Inodes>,
    random: ChaCha8Rng,
    images: Vec<Image>,
}

impl SimulatedDisk {
    fn capture(&mut self) {
        if let Some(inodes) = &mut self.inodes {
            self.images.push(inodes.power_loss(&mut self.random).unwrap());
        }
    }
}

fn intercept(sync: impl FnOnce(&mut Inodes) -> std::io::Result<()>) -> bool {
    DISK.with_borrow_mut(|disk| {
        let Some(disk) = disk else { return false };
        disk.capture();
        disk.inodes.as_mut().map(sync).transpose().unwrap();
        true
    })
}

/// Simulates a sync of `file` if this thread has a simulated disk, and returns whether it did.
pub(in crate::cluster::storage) fn intercept_sync(file: &File) -> bool {
    intercept(|inodes| inodes.sync(file))
}

/// Runs `test` with the tree at `root` on a simulated disk. The tree's current state counts as
/// durable.
pub(super) fn simulate<T>(root: Option<&Path>, seed: u64, test: impl FnOnce() -> T) -> T {
    let disk = SimulatedDisk {
        inodes: root.map(|root| Inodes::new(root, true).unwrap()),
        random: ChaCha8Rng::seed_from_u64(seed),
        images: Vec::new(),
    };
    let outer = DISK.replace(Some(disk));
    let result = test();
    DISK.set(outer);
    result
}

/// Returns snapshots of the files that a power loss could have left: one for each sync since the
/// last call, and one for this moment.
pub(super) fn take_images() -> Vec<Image> {
    DISK.with_borrow_mut(|disk| {
        let disk = disk.as_mut().expect("a simulated disk");
        disk.capture();
        std::mem::take(&mut disk.images)
    })
}

#[test]
fn only_what_was_synced_is_in_every_image() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("file");
    let outcomes = || {
        let images = (0..200).filter_map(|_| take_images().pop());
        images.collect::<std::collections::BTreeSet<_>>().len()
    };
    simulate(Some(root.path()), 1, || {
        fs::write(&path, [1; 2 * SECTOR_BYTES]).unwrap();
        assert_eq!(outcomes(), 6, "missing, empty, and either sector lost or not");
        intercept_sync(&File::open(&path).unwrap());
        assert_eq!(outcomes(), 2, "missing or whole");
        intercept_sync(&File::open(root.path()).unwrap());
        assert_eq!(outcomes(), 1);
    });
}

#[test]
fn an_exchange_of_names_survives_whole_or_not_at_all() {
    use rustix::fs::{CWD, RenameFlags, renameat_with};

    let root = tempfile::tempdir().unwrap();
    let [path, spare] = ["file", "file.spare.tmp"].map(|name| root.path().join(name));
    fs::write(&path, "old").unwrap();
    fs::write(&spare, "new").unwrap();
    simulate(Some(root.path()), 1, || {
        renameat_with(CWD, &spare, CWD, &path, RenameFlags::EXCHANGE).unwrap();
        let images = (0..50).filter_map(|_| take_images().pop());
        assert_eq!(images.collect::<std::collections::BTreeSet<_>>().len(), 2);
    });
}
