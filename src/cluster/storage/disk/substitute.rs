//! Lets a simulated disk take the place of the device for the calls of one thread.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::rc::Rc;

/// What `device` calls instead of the kernel. O_DIRECT is not used meanwhile.
pub(in crate::cluster::storage) trait Substitute {
    fn sync(&self, file: &File) -> io::Result<()>;
    fn sync_file_system(&self) -> io::Result<()>;
    /// Whether a file can be created.
    fn check_space(&self) -> io::Result<()>;
    /// The free space, if the disk has a size.
    fn available_bytes(&self) -> Option<u64> {
        None
    }
    /// The alignment of direct writes.
    fn block_bytes(&self) -> usize;
    /// See [`trusts_stale_batches`].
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

/// A negative control: whether recovery is to take a batch behind a segment's end for a sign of lost
/// writes, and drop the later segments. Never without a simulated disk.
pub(in crate::cluster::storage) fn trusts_stale_batches() -> bool {
    current().is_some_and(|disk| disk.trusts_stale_batches())
}

/// Returns the previous one.
pub(in crate::cluster::storage) fn replace(
    substitute: Option<Rc<dyn Substitute>>,
) -> Option<Rc<dyn Substitute>> {
    CURRENT.replace(substitute)
}
