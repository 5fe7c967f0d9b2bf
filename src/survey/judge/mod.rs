//! Judges a run of the needed load, in one direction.
//!
//! [`evidence`] reads what the run showed, and [`outcome`] says whether it fell short. [`shortfall`]
//! tells where the records' time went, and the table of [`limits`] what was full there. [`decision`]
//! joins these, and [`advice`] acts on it. Each is a pure function of those before it.

pub(super) mod account;
pub(super) mod advice;
mod backlog;
pub(super) mod decision;
pub(super) mod drive_use;
pub(super) mod evidence;
mod fetch_cycle;
pub(super) mod flat_out;
pub(super) mod lateness;
pub(super) mod limits;
pub(super) mod outcome;
pub(super) mod queues;
mod shortfall;
mod standstill;
pub(super) mod usage;
pub(super) mod wait;
mod windows;
mod write_back;

pub(super) use crate::analysis::results::culprit::LATE_SHARE_MAX;

/// A thread or the CPUs count as saturated from this share on. Fitted on starved processes.
const SATURATED: f64 = 0.8;
/// A drive is full from this share of its speed on. Derived: that speed is known within 10 %.
const DRIVE_FULL: f64 = 1.0 - 2.0 * DRIVE_TOLERANCE;
/// Logs also sync and write metadata, so their writes queue from this share on. It explains a shortfall
/// only if nothing was full. Fitted on throttled disks.
pub(super) const DRIVE_CONGESTED: f64 = 0.65;
/// A smaller backlog, in seconds of load, may be a passing stall. Fitted on a virtual disk.
pub(super) const BACKLOG_S_MIN: f64 = 0.5;
/// With fewer device bytes per byte appended, retention deleted records before they were written.
/// The value is a convention.
pub(super) const ON_DISK_SHARE_MIN: f64 = 0.9;
/// Advice on a latency leaves this factor as a margin, since queues grow long before a limit is reached.
/// The value is a convention.
pub(super) const MARGIN: f64 = 2.0;
/// A supposed limit that was exceeded by this factor does not bind. The value is a convention, and leaves
/// room for the bursts that a limit allows.
pub(super) const FAR_BEYOND: f64 = 2.0;
/// A load within this share of what its drive sustains is too close to tell. Derived: it is half of
/// the 10 % beyond which a verdict must be right.
const DRIVE_TOLERANCE: f64 = 0.05;
