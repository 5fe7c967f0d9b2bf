//! Models what a power loss can leave of a real directory tree.
//!
//! In a file that was not synced, each sector may hold any contents observed since its last sync,
//! and the length may be any observed length. In a directory, any subset of the unsynced links,
//! renames, exchanges and unlinks survives. The model observes files and not calls, so it misses no
//! operation of the code under test.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::cluster::storage::background::small_files::SPARE_SUFFIX;

pub(in crate::cluster::storage) const SECTOR_BYTES: usize = 512;

/// The suffixes of names that contain a process id, a counter or a UUID, and so differ between
/// runs.
const ARBITRARY_NAMES: [&str; 3] = [".prepared", ".deleted-log", ".set-aside"];

type Listing = BTreeMap<OsString, u64>;

/// The states of an inode since its last sync, starting with the durable one. The list is never
/// empty.
#[derive(Debug)]
enum History {
    File(Vec<Vec<u8>>),
    Directory(Vec<Listing>),
}

/// A snapshot of a directory tree, as relative paths with parents first. Each file has its
/// contents, and each directory has `None`.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster::storage) struct Image(Vec<(PathBuf, Option<Vec<u8>>)>);

impl Image {
    pub(in crate::cluster::storage) fn try_write_to(&self, root: &Path) -> io::Result<()> {
        self.0.iter().try_for_each(|(path, content)| match content {
            Some(content) => fs::write(root.join(path), content),
            None => fs::create_dir(root.join(path)),
        })
    }
}

#[derive(Debug)]
pub(in crate::cluster::storage) struct Inodes {
    root: PathBuf,
    histories: BTreeMap<u64, History>,
    /// Files that are held open so that the file system does not reuse their inode numbers.
    pinned: Option<Vec<File>>,
}

impl Inodes {
    /// Starts to track the tree at `root`, whose current state counts as durable. With `pins`,
    /// files are held open so that their inode numbers are not reused, which any file system but
    /// tmpfs needs.
    pub(in crate::cluster::storage) fn new(root: &Path, pins: bool) -> io::Result<Inodes> {
        let (histories, pinned) = (BTreeMap::new(), pins.then(Vec::new));
        let mut inodes = Inodes { root: root.to_path_buf(), histories, pinned };
        inodes.sync_all()?;
        Ok(inodes)
    }

    pub(super) fn numbers(&self) -> BTreeSet<u64> {
        self.histories.keys().copied().collect()
    }

    pub(in crate::cluster::storage) fn observe_all(&mut self) -> io::Result<()> {
        let mut paths = vec![self.root.clone()];
        while let Some(path) = paths.pop() {
            let names = self.observe(&path, &fs::metadata(&path)?)?;
            paths.extend(names.into_iter().map(|name| path.join(name)));
        }
        Ok(())
    }

    /// Simulates fsync(2) of a file or directory.
    pub(in crate::cluster::storage) fn sync(&mut self, file: &File) -> io::Result<()> {
        // Reopen the file through `/proc`, since its descriptor may be write-only or direct.
        let (path, metadata) = (format!("/proc/self/fd/{}", file.as_raw_fd()), file.metadata()?);
        self.observe(Path::new(&path), &metadata)?;
        self.histories.get_mut(&metadata.ino()).into_iter().for_each(History::sync);
        Ok(())
    }

    /// Simulates a write with RWF_DSYNC, which makes only its own bytes durable.
    pub(super) fn sync_range(&mut self, file: &File, at: usize, data: &[u8]) -> io::Result<()> {
        let history = self.histories.entry(file.metadata()?.ino());
        if let History::File(states) = history.or_insert_with(|| History::empty(false)) {
            for state in states {
                state.resize(state.len().max(at + data.len()), 0);
                state[at..at + data.len()].copy_from_slice(data);
            }
        }
        Ok(())
    }

    /// Counts the whole tree as durable.
    fn sync_all(&mut self) -> io::Result<()> {
        self.observe_all()?;
        self.histories.values_mut().for_each(History::sync);
        Ok(())
    }

    /// Draws one possible outcome of a power loss at this moment.
    pub(in crate::cluster::storage) fn power_loss(
        &mut self,
        random: &mut ChaCha8Rng,
    ) -> io::Result<Image> {
        self.image(Some(random))
    }

    /// Returns the tree as a process sees it.
    pub(super) fn current(&mut self) -> io::Result<Image> {
        self.image(None)
    }

    fn image(&mut self, mut random: Option<&mut ChaCha8Rng>) -> io::Result<Image> {
        self.observe_all()?;
        let mut image = Image::default();
        let mut queue = vec![(PathBuf::new(), fs::metadata(&self.root)?.ino())];
        while let Some((path, inode)) = queue.pop() {
            match &self.histories[&inode] {
                History::File(states) => {
                    let content = match &mut random {
                        Some(random) => tear(states, random),
                        None => states[states.len() - 1].clone(),
                    };
                    image.0.push((path, Some(content)));
                }
                History::Directory(states) => {
                    let listing = match &mut random {
                        Some(random) => reorder(states, random),
                        None => states[states.len() - 1].clone(),
                    };
                    let children = in_stable_order(&listing).into_iter().rev();
                    queue.extend(children.map(|(name, inode)| (path.join(name), inode)));
                    image.0.push((path, None));
                }
            }
        }
        image.0.remove(0);
        Ok(image)
    }

    /// Adds the present state of one inode. Returns the names in it, if it is a directory.
    fn observe(&mut self, path: &Path, metadata: &fs::Metadata) -> io::Result<Vec<OsString>> {
        let mut listing = Listing::new();
        if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                self.track(&entry.path(), entry.ino(), entry.file_type()?.is_dir())?;
                listing.insert(entry.file_name(), entry.ino());
            }
        }
        let names = listing.keys().cloned().collect();
        self.track(path, metadata.ino(), metadata.is_dir())?;
        match self.histories.get_mut(&metadata.ino()) {
            Some(History::File(states)) => push_if_new(states, fs::read(path)?),
            Some(History::Directory(states)) => push_if_new(states, listing),
            None => {}
        }
        Ok(names)
    }

    fn track(&mut self, path: &Path, inode: u64, is_directory: bool) -> io::Result<()> {
        if let std::collections::btree_map::Entry::Vacant(vacant) = self.histories.entry(inode) {
            vacant.insert(History::empty(is_directory));
            if let Some(pinned) = &mut self.pinned {
                pinned.push(File::open(path)?);
            }
        }
        Ok(())
    }
}

impl History {
    fn empty(is_directory: bool) -> History {
        match is_directory {
            true => History::Directory(vec![Listing::new()]),
            false => History::File(vec![Vec::new()]),
        }
    }

    fn sync(&mut self) {
        match self {
            History::File(states) => drop(states.drain(..states.len() - 1)),
            History::Directory(states) => drop(states.drain(..states.len() - 1)),
        }
    }
}

fn push_if_new<T: PartialEq>(states: &mut Vec<T>, state: T) {
    if states.last() != Some(&state) {
        states.push(state);
    }
}

/// Returns the entries sorted by name, but those with arbitrary names by age, so that a seed always
/// gives the same image.
fn in_stable_order(listing: &Listing) -> Vec<(&OsString, u64)> {
    let mut entries: Vec<_> = listing.iter().map(|(name, inode)| (name, *inode)).collect();
    entries.sort_by_key(|(name, inode)| {
        let ends_with = |suffix: &&str| name.as_encoded_bytes().ends_with(suffix.as_bytes());
        ARBITRARY_NAMES.iter().any(ends_with).then_some(*inode)
    });
    entries
}

fn tear(states: &[Vec<u8>], random: &mut ChaCha8Rng) -> Vec<u8> {
    let mut content = states[random.random_range(0..states.len())].clone();
    if states.len() == 1 || random.random_bool(0.3) {
        return content;
    }
    for (index, sector) in content.chunks_mut(SECTOR_BYTES).enumerate() {
        let other = &states[random.random_range(0..states.len())];
        let other = other.get(index * SECTOR_BYTES..).unwrap_or_default();
        let length = other.len().min(sector.len());
        sector[..length].copy_from_slice(&other[..length]);
        sector[length..].fill(0);
    }
    content
}

/// Returns the name and inode of the `.spare.tmp` file with which `name` exchanged its name between
/// the listings `before` and `after`, if it did.
fn exchanged(before: &Listing, after: &Listing, name: &OsString) -> Option<(OsString, u64)> {
    let mut spare = name.clone();
    spare.push(SPARE_SUFFIX);
    let inode = *after.get(&spare)?;
    (before.get(name) == Some(&inode)).then_some((spare, inode))
}

/// Draws a directory's listing after a power loss, in which each unsynced change may or may not
/// have happened. Renames and exchanges are atomic, so an inode never loses both names.
fn reorder(states: &[Listing], random: &mut ChaCha8Rng) -> Listing {
    let mut listing = states[0].clone();
    for (before, after) in states.iter().zip(&states[1..]) {
        for (name, inode) in in_stable_order(before) {
            let is_unlinked =
                !after.contains_key(name) && !after.values().any(|linked| *linked == inode);
            if is_unlinked && random.random() {
                listing.retain(|_, linked| *linked != inode);
            }
        }
        let spares: Listing =
            after.keys().filter_map(|name| exchanged(before, after, name)).collect();
        for (name, inode) in in_stable_order(after) {
            if before.get(name) != Some(&inode) && !spares.contains_key(name) && random.random() {
                listing.retain(|_, linked| *linked != inode);
                listing.insert(name.clone(), inode);
                listing.extend(exchanged(before, after, name));
            }
        }
    }
    listing
}
