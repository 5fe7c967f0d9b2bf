//! Moves the records of an earlier release's journal into segments, once.
//!
//! Up to release 27354fc8, a shard's journal was one ring file, from which the batches were copied
//! to their segments. `format` and `file` read a ring, `location` finds its directory, `marker`
//! tells which rings a start must find, and `replay` with `effect` copies the batches.

mod effect;
mod file;
mod format;
pub(super) mod location;
mod marker;
pub(super) mod replay;
