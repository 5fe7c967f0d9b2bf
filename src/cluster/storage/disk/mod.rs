//! The file system and device below a log: alignment, space, hangs and injected faults.

pub(crate) mod activity;
pub(super) mod allocation;
pub(super) mod device;
pub(super) mod faults;
pub(crate) mod reserve;
pub(super) mod space;
pub(super) mod substitute;
pub(super) mod tree;
pub(crate) mod watch;
