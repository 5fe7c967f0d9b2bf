//! The files registered with an engine. Slots are reused, since a sealed segment is registered for
//! each read; an id also holds a serial number, so it is never valid for a later file.

use std::os::fd::{AsRawFd, OwnedFd, RawFd};

use slab::Slab;

use crate::runtime::engine::FileId;

/// The number of low bits of a file id that hold its slot.
const SLOT_BITS: u32 = 24;

struct File {
    id: FileId,
    file: OwnedFd,
    in_flight: usize,
    closes_when_idle: bool,
    is_direct: bool,
}

#[derive(Default)]
pub(super) struct Files {
    slots: Slab<File>,
    registered: u64,
}

impl Files {
    pub(super) fn register(&mut self, file: OwnedFd, is_direct: bool) -> FileId {
        let slot = self.slots.vacant_key() as u64;
        assert!(slot < 1 << SLOT_BITS, "a slot that overflows its bits would name another file");
        let id = FileId((self.registered << SLOT_BITS) | slot);
        self.registered += 1;
        self.slots.insert(File { id, file, in_flight: 0, closes_when_idle: false, is_direct });
        id
    }

    /// Returns the file's descriptor and whether it uses O_DIRECT, and keeps it open until
    /// [`Files::release`]. Returns `None` if the file was closed.
    pub(super) fn acquire(&mut self, id: FileId) -> Option<(RawFd, bool)> {
        let file = self.get(id).filter(|file| !file.closes_when_idle)?;
        file.in_flight += 1;
        Some((file.file.as_raw_fd(), file.is_direct))
    }

    pub(super) fn release(&mut self, id: FileId) {
        debug_assert!(
            self.get(id).is_some_and(|file| file.in_flight > 0),
            "a file stays registered until each operation has released it once"
        );
        self.update(id, |file| file.in_flight -= 1);
    }

    /// Closes the file once nothing is in flight.
    pub(super) fn close(&mut self, id: FileId) {
        self.update(id, |file| file.closes_when_idle = true);
    }

    fn update(&mut self, id: FileId, change: impl FnOnce(&mut File)) {
        let Some(file) = self.get(id) else { return };
        change(file);
        if file.closes_when_idle && file.in_flight == 0 {
            self.slots.remove(slot(id));
        }
    }

    fn get(&mut self, id: FileId) -> Option<&mut File> {
        self.slots.get_mut(slot(id)).filter(|file| file.id == id)
    }
}

fn slot(id: FileId) -> usize {
    (id.0 % (1 << SLOT_BITS)) as usize
}
