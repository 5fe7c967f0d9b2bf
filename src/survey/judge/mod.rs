//! Judges a run of the needed load, in one direction.
//!
//! [`evidence`] reads what the run showed, [`outcome`] decides from that, [`cause`] explains the
//! outcome, [`resource`] names the limit behind that, and [`advice`] acts on it. Each is a pure function
//! of those before it, and imports none that comes after it.

pub(super) mod account;
pub(super) mod advice;
mod backlog;
pub(super) mod cause;
pub(super) mod drive_use;
pub(super) mod evidence;
pub(super) mod lateness;
pub(super) mod outcome;
pub(super) mod queues;
pub(super) mod resource;
mod standstill;
pub(super) mod usage;
pub(super) mod wait;
mod windows;
mod write_back;

pub(super) use crate::analysis::results::culprit::LATE_SHARE_MAX;

/// A smaller backlog, in seconds of load, may be a passing stall. Fitted on a virtual disk.
pub(super) const BACKLOG_S_MIN: f64 = 0.5;
/// With fewer device bytes per byte appended, retention deleted records before they were written.
/// The value is a convention.
pub(super) const ON_DISK_SHARE_MIN: f64 = 0.9;
/// Advice on a latency leaves this factor as a margin, since queues grow long before a limit is reached.
/// The value is a convention.
pub(super) const MARGIN: f64 = 2.0;
/// A load within this share of what its drive sustains is too close to tell. Derived: it is half of
/// the 10 % beyond which a verdict must be right.
const DRIVE_TOLERANCE: f64 = 0.05;
