//! Lets a simulated disk take the place of the device for the calls of one thread.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::rc::Rc;

/// A simulated disk, which `device` calls instead of the kernel. O_DIRECT is not used while one is
/// installed.
pub(in crate::cluster::storage) trait Substitute {
    fn sync(&self, file: &File) -> io::Result<()>;
    /// Fails if the disk has no space for a new file.
    fn check_space(&self) -> io::Result<()>;
    /// Returns the free bytes, if the disk has a size.
    fn available_bytes(&self) -> Option<u64> {
        None
    }
    /// Returns the alignment of direct writes, in bytes.
    fn block_bytes(&self) -> usize;
    /// Returns whether this disk injects the defect described at [`trusts_stale_batches`].
    fn trusts_stale_batches(&self) -> bool {
        false
    }
}

thread_local! {
    static CURRENT: RefCell<Option<Rc<dyn Substitute>>> = const { RefCell::new(None) };
}

pub(in crate::cluster::storage) fn current() -> Option<Rc<dyn Substitute>> {
    CURRENT.with_borrow(Clone::clone)
}

/// Returns whether a deliberate bug is injected, to show that the simulation finds it: recovery
/// then mistakes a batch beyond a segment's end for a sign of lost writes, and drops the later
/// segments. This is always false without a simulated disk.
pub(in crate::cluster::storage) fn trusts_stale_batches() -> bool {
    current().is_some_and(|disk| disk.trusts_stale_batches())
}

/// Installs `substitute` for this thread, and returns the previous one.
pub(in crate::cluster::storage) fn replace(
    substitute: Option<Rc<dyn Substitute>>,
) -> Option<Rc<dyn Substitute>> {
    CURRENT.replace(substitute)
}
