//! Judges one run of the required load, in a pipeline of steps.
//!
//! [`evidence`] reads what the run showed, and [`outcome`] says whether it met the requirement.
//! [`shortfall`] finds where the records' time went, and the table of [`limits`] finds the resource
//! that was saturated there. [`decision`] combines these, and [`advice`] derives what to try next.
//! Each step is a pure function of the earlier ones.

pub(crate) mod account;
pub(crate) mod advice;
mod backlog;
pub(crate) mod decision;
mod differences;
pub(crate) mod drive_use;
pub(crate) mod evidence;
mod fetch_cycle;
pub(crate) mod lateness;
pub(crate) mod limits;
pub(crate) mod max_throughput;
pub(crate) mod outcome;
pub(crate) mod queues;
mod shortfall;
mod standstill;
pub(crate) mod usage;
pub(crate) mod wait;
mod windows;
mod write_back;

pub(crate) use crate::analysis::results::culprit::LATE_FRACTION_MAX;

/// The utilisation from which a thread, or all CPUs together, count as saturated. Fitted on
/// processes that were starved of CPU time.
const SATURATED: f64 = 0.8;
/// The fraction of its probed speed from which a disk counts as saturated. The value allows for the
/// 10 % error in that speed.
const DRIVE_FULL: f64 = 1.0 - 2.0 * DRIVE_TOLERANCE;
/// The fraction of its probed speed from which a disk counts as congested. Logs also sync and write
/// metadata, so their writes queue before the disk is saturated.
///
/// Congestion explains a failure only if nothing was saturated. Fitted on throttled disks.
pub(crate) const DRIVE_CONGESTED: f64 = 0.65;
/// The smallest backlog, in seconds of load, that counts as overload. A smaller one may be a
/// temporary stall. Fitted on a virtual disk.
pub(crate) const BACKLOG_S_MIN: f64 = 0.5;
/// If the device wrote less than this fraction of the appended bytes, retention is assumed to have
/// deleted records before they reached the disk. The value is a convention.
pub(crate) const ON_DISK_FRACTION_MIN: f64 = 0.9;
/// The safety factor in advice on meeting a latency limit, because queues grow long before a
/// throughput limit is reached. The value is a convention.
pub(crate) const MARGIN: f64 = 2.0;
/// If a run exceeded a configured limit by this factor, that limit is not in effect. The value is a
/// convention, and leaves room for the bursts that a limit allows.
pub(crate) const FAR_BEYOND: f64 = 2.0;
/// The tolerance for overload, as a fraction of the load. The value is half of the 10 % beyond
/// which a verdict must be right.
///
/// In `page-cache` mode, a load is too close to judge if the disk's speed in the final write-back
/// is within this fraction of what the load needs. After a long write-back, the narrower
/// `LONG_TOLERANCE` applies instead. In every mode, the producers' backlog counts as still growing
/// only if it rises each second by more than this many seconds of load.
const DRIVE_TOLERANCE: f64 = 0.05;
