//! Measurements that put their own load on a disk or on the loopback interface, before or after a
//! run.

pub(super) mod aligned_bytes;
pub mod fio;
pub mod floor;
pub mod flushes;
pub(super) mod pace;
pub(super) mod pattern;
pub mod probe;
pub mod samples;
pub mod scratch;
pub(crate) mod sequential;
