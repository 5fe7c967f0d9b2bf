//! A simulated disk under a real directory tree. Before every sync it notes what has changed, and
//! produces an image of what a power loss at that moment could leave.
//!
//! Of a file that was not synced, each sector holds any content it has had since, and the length is
//! any it has had. Of a directory, any subset of the unsynced links, renames and unlinks survives.
//! It observes the files and not the calls, so it misses no operation of the code under test.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::fs::{DirEntryExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const SECTOR_BYTES: usize = 512;

thread_local! {
    static DISK: RefCell<Option<SimulatedDisk>> = const { RefCell::new(None) };
}

type Listing = BTreeMap<OsString, u64>;

/// The states of an inode since its last sync, the durable one first.
enum History {
    File(Vec<Vec<u8>>),
    Directory(Vec<Listing>),
}

/// Relative paths, parents first; directories have no content.
pub(super) struct Image(Vec<(PathBuf, Option<Vec<u8>>)>);

impl Image {
    pub(super) fn write_to(&self, root: &Path) {
        for (path, content) in &self.0 {
            match content {
                Some(content) => fs::write(root.join(path), content).unwrap(),
                None => fs::create_dir(root.join(path)).unwrap(),
            }
        }
    }
}

pub(super) struct SimulatedDisk {
    /// `None` if syncs are only skipped.
    root: Option<PathBuf>,
    /// Held open, so that no inode number is reused.
    inodes: BTreeMap<u64, (File, History)>,
    random: ChaCha8Rng,
    images: Vec<Image>,
}

/// Takes the place of a sync if this thread has a simulated disk.
pub(in crate::storage) fn intercept_sync(file: &File) -> bool {
    DISK.with_borrow_mut(|disk| {
        let Some(disk) = disk else { return false };
        disk.capture();
        if let Some((_, history)) = disk.inodes.get_mut(&file.metadata().unwrap().ino()) {
            history.sync();
        }
        true
    })
}

/// The same for a sync of the whole file system.
pub(in crate::storage) fn intercept_file_system_sync() -> bool {
    DISK.with_borrow_mut(|disk| {
        let Some(disk) = disk else { return false };
        disk.capture();
        disk.inodes.values_mut().for_each(|(_, history)| history.sync());
        true
    })
}

/// Runs `test` with everything below `root`, durable as it is now, on a simulated disk.
pub(super) fn simulate<T>(root: Option<&Path>, seed: u64, test: impl FnOnce() -> T) -> T {
    let mut disk = SimulatedDisk {
        root: root.map(Path::to_path_buf),
        inodes: BTreeMap::new(),
        random: ChaCha8Rng::seed_from_u64(seed),
        images: Vec::new(),
    };
    root.into_iter().for_each(|root| disk.observe(root, fs::metadata(root).unwrap().ino()));
    disk.inodes.values_mut().for_each(|(_, history)| history.sync());
    let outer = DISK.replace(Some(disk));
    let result = test();
    DISK.set(outer);
    result
}

/// An image for each sync since the last call, and one of this moment.
pub(super) fn take_images() -> Vec<Image> {
    DISK.with_borrow_mut(|disk| {
        let disk = disk.as_mut().expect("a simulated disk");
        disk.capture();
        std::mem::take(&mut disk.images)
    })
}

impl History {
    fn sync(&mut self) {
        match self {
            History::File(states) => drop(states.drain(..states.len() - 1)),
            History::Directory(states) => drop(states.drain(..states.len() - 1)),
        }
    }
}

impl SimulatedDisk {
    fn capture(&mut self) {
        let Some(root) = self.root.clone() else { return };
        let inode = fs::metadata(&root).unwrap().ino();
        self.observe(&root, inode);
        let mut image = Image(Vec::new());
        self.survive(PathBuf::new(), inode, &mut image);
        image.0.remove(0);
        self.images.push(image);
    }

    fn observe(&mut self, path: &Path, inode: u64) {
        let (file, history) = self.inodes.entry(inode).or_insert_with(|| {
            let empty = match path.is_dir() {
                true => History::Directory(vec![Listing::new()]),
                false => History::File(vec![Vec::new()]),
            };
            (File::open(path).unwrap(), empty)
        });
        match history {
            History::File(states) => {
                let mut content = vec![0; file.metadata().unwrap().len() as usize];
                file.read_exact_at(&mut content, 0).unwrap();
                states.extend(Some(content).filter(|content| states.last() != Some(content)));
            }
            History::Directory(states) => {
                let entries = fs::read_dir(path).unwrap().map(Result::unwrap);
                let listing: Listing = entries.map(|it| (it.file_name(), it.ino())).collect();
                states.extend((states.last() != Some(&listing)).then(|| listing.clone()));
                listing.into_iter().for_each(|(name, inode)| self.observe(&path.join(name), inode));
            }
        }
    }

    fn survive(&mut self, path: PathBuf, inode: u64, image: &mut Image) {
        match &self.inodes[&inode].1 {
            History::File(states) => image.0.push((path, Some(tear(states, &mut self.random)))),
            History::Directory(states) => {
                image.0.push((path.clone(), None));
                for (name, inode) in reorder(states, &mut self.random) {
                    self.survive(path.join(name), inode, image);
                }
            }
        }
    }
}

fn tear(states: &[Vec<u8>], random: &mut ChaCha8Rng) -> Vec<u8> {
    let mut content = states.choose(random).unwrap().clone();
    if states.len() == 1 || random.random_bool(0.3) {
        return content;
    }
    for (index, sector) in content.chunks_mut(SECTOR_BYTES).enumerate() {
        let other = states.choose(random).unwrap().get(index * SECTOR_BYTES..).unwrap_or_default();
        let length = other.len().min(sector.len());
        sector[..length].copy_from_slice(&other[..length]);
        sector[length..].fill(0);
    }
    content
}

/// A rename is atomic: the inode never loses both names.
fn reorder(states: &[Listing], random: &mut ChaCha8Rng) -> Listing {
    let mut listing = states[0].clone();
    for (before, after) in states.iter().zip(&states[1..]) {
        for (name, inode) in before {
            let is_unlinked = !after.contains_key(name) && !after.values().any(|it| it == inode);
            if is_unlinked && random.random() {
                listing.retain(|_, linked| linked != inode);
            }
        }
        for (name, inode) in after {
            if before.get(name) != Some(inode) && random.random() {
                listing.retain(|_, linked| linked != inode);
                listing.insert(name.clone(), *inode);
            }
        }
    }
    listing
}

#[test]
fn only_what_was_synced_is_in_every_image() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("file");
    let outcomes = || {
        let images = (0..200).filter_map(|_| take_images().pop());
        images.map(|image| image.0).collect::<std::collections::BTreeSet<_>>().len()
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
