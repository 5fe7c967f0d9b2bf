//! A disk whose free space a test controls.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::rc::Rc;

use crate::cluster::storage::disk::space;
use crate::cluster::storage::disk::substitute::{self, Substitute};

#[derive(Default)]
pub(super) struct LimitedDisk {
    /// While this is set, no file can be created.
    pub(super) is_full: Cell<bool>,
    pub(super) free_gib: Cell<Option<u64>>,
}

impl Substitute for LimitedDisk {
    fn sync(&self, _: &File) -> io::Result<()> {
        Ok(())
    }

    fn check_space(&self) -> io::Result<()> {
        if self.is_full.get() { Err(space::no_space()) } else { Ok(()) }
    }

    fn available_bytes(&self) -> Option<u64> {
        self.free_gib.get().map(|gib| gib << 30)
    }

    fn block_bytes(&self) -> usize {
        4096
    }
}

/// Runs `test` with a `LimitedDisk` in place of the real disk.
pub(super) fn with_disk(test: impl FnOnce(&LimitedDisk)) {
    let disk = Rc::new(LimitedDisk::default());
    substitute::replace(Some(Rc::clone(&disk) as Rc<dyn Substitute>));
    test(&disk);
    substitute::replace(None);
}
