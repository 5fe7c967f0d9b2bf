//! Lets a simulated disk take the place of the device for the calls of one thread.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::rc::Rc;

/// What `device` calls instead of the kernel. O_DIRECT is not used meanwhile.
pub(super) trait Substitute {
    fn sync(&self, file: &File) -> io::Result<()>;
    fn sync_file_system(&self) -> io::Result<()>;
    /// Whether a file can be created.
    fn check_space(&self) -> io::Result<()>;
    /// The alignment of direct writes.
    fn block_bytes(&self) -> usize;
}

thread_local! {
    static CURRENT: RefCell<Option<Rc<dyn Substitute>>> = const { RefCell::new(None) };
}

pub(super) fn current() -> Option<Rc<dyn Substitute>> {
    CURRENT.with_borrow(Clone::clone)
}

/// Returns the previous one.
pub(super) fn replace(substitute: Option<Rc<dyn Substitute>>) -> Option<Rc<dyn Substitute>> {
    CURRENT.replace(substitute)
}
