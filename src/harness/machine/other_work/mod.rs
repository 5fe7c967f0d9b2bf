//! Detects other work on the data directories' disks, by watching them while ackmark is idle.
//!
//! The counters are those of the physical disks, so they include the work of a RAID, of other
//! volumes and partitions, and of processes in other containers. The file systems are synced before
//! each look, so that the write-back of earlier writes does not count, and again at its end, so that
//! another process's buffered writes do.

mod causes;
mod counters;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use self::counters::{Activity, Disks};
use super::filesystem::write_back;
use super::samplers::interference::ProcessTraffic;
use crate::runtime::measure::block_device::stack::Sysfs;
use crate::runtime::measure::environment::OtherWork;
use crate::runtime::measure::warning::{Severity, Warning};

/// The advice that replaces any advice to get a faster disk.
pub(crate) const ADVICE: &str = "repeat once the other work on the disk has ended";

/// The first look takes this fraction of the time that the command is expected to take, within
/// `LOOK_MIN` and `LOOK_MAX`. A longer look also finds work that comes in rarer bursts.
const LOOK_FRACTION: f64 = 0.05;
const LOOK_MIN: Duration = Duration::from_millis(100);
const LOOK_MAX: Duration = Duration::from_secs(2);
/// The shortest second look, which tells lasting work from a single burst. md limits the speed of a
/// resync by the second, so a shorter look could fall between two of its bursts.
const SECOND_LOOK_MIN: Duration = Duration::from_secs(1);
/// The most of a command's expected time that is spent waiting for a new file system to begin its
/// initialisation.
const MOUNT_WAIT_FRACTION: f64 = 0.25;
const STOP_POLL: Duration = Duration::from_millis(20);
/// The smallest fraction of a disk's time that other work is assumed to leave to the load.
const TIME_LEFT_MIN: f64 = 0.1;

impl OtherWork {
    pub(crate) fn bytes_per_s(&self) -> f64 {
        self.read_bytes_per_s + self.written_bytes_per_s
    }

    /// Returns the most bytes per second that a disk which wrote `bytes_per_s` beside this work
    /// might write without it.
    pub(crate) fn speed_without(&self, bytes_per_s: f64) -> f64 {
        (bytes_per_s + self.bytes_per_s()) / (1.0 - self.busy_fraction).max(TIME_LEFT_MIN)
    }

    /// Describes the work, as in `md0 was busy with other work before the load (a RAID resync, 3 %
    /// done): 40 MB/s were read and 40 MB/s written`.
    pub(crate) fn describe(&self) -> String {
        let cause = self.cause.as_ref().map(|cause| format!(" ({cause})")).unwrap_or_default();
        let [read, written] = [self.read_bytes_per_s, self.written_bytes_per_s].map(|bytes| {
            let decimals = usize::from((0.05e6..9.95e6).contains(&bytes));
            format!("{:.decimals$} MB/s", bytes / 1e6)
        });
        let busy = match self.busy_fraction >= counters::BUSY_FRACTION_MIN {
            true => format!(", which took {:.0} % of the disk's time", 100.0 * self.busy_fraction),
            false => String::new(),
        };
        format!(
            "{} was busy with other work before the load{cause}: {read} were read and {written} \
             written{busy}",
            self.device
        )
    }

    /// Returns the warning about the work, whose brief form omits the advice.
    pub(crate) fn warning(&self, severity: Severity) -> Warning {
        let brief = self.describe();
        Warning::new(severity, format!("{brief}. That affects the results, so {ADVICE}"))
            .with_brief(brief)
    }

    /// Returns the line that tells the user at the start, while stopping early still saves time.
    pub(crate) fn announcement(&self) -> String {
        format!("Warning: {}.", self.warning(Severity::Distortion).text)
    }
}

/// Watches the disks of `directories`, and returns the work that is heavy enough to affect a
/// measurement. `planned` is the time that the command is expected to take.
///
/// Nothing is found on a file system without visible disks, or once `stop` is set.
pub(crate) fn find(
    directories: &[impl AsRef<Path>],
    planned: Duration,
    stop: &AtomicBool,
) -> Vec<OtherWork> {
    let all = Disks::of_all(directories);
    wait_for_new_mounts(&all, planned.mul_f64(MOUNT_WAIT_FRACTION), stop);
    // Ignore a failed sync, which the run's own syncs report.
    let sync = || directories.iter().for_each(|directory| _ = write_back(directory.as_ref()));
    let found = watch(Sysfs::mounted(), all, planned, &mut |disks, length| {
        sync();
        let began = Instant::now();
        let before: Vec<_> = disks.iter().map(Disks::read).collect();
        while began.elapsed() < length && !stop.load(Ordering::Relaxed) {
            thread::sleep(STOP_POLL);
        }
        // The disks' busy time is read before the closing sync, whose flush is ackmark's own work.
        let idle: Vec<_> = disks.iter().map(Disks::read).collect();
        let waited = began.elapsed();
        sync();
        let activity = |(index, disks): (usize, &Disks)| {
            let synced = disks.read();
            Activity::between(&before[index], (&idle[index], waited), (&synced, began.elapsed()))
        };
        disks.iter().enumerate().map(activity).collect()
    });
    if stop.load(Ordering::Relaxed) { Vec::new() } else { found }
}

/// Waits for at most `limit` until every ext4 file system that is about to initialise itself has
/// begun.
fn wait_for_new_mounts(all: &[Disks], limit: Duration, stop: &AtomicBool) {
    let (sysfs, began) = (Sysfs::mounted(), Instant::now());
    let is_pending = |disks: &Disks| {
        causes::is_newly_mounted(sysfs, Path::new("/proc"), disks)
            && causes::may_be_lazy(sysfs, disks)
    };
    while began.elapsed() < limit && !stop.load(Ordering::Relaxed) && all.iter().any(is_pending) {
        thread::sleep(STOP_POLL);
    }
}

/// Watches each group of disks for the given time, and returns what each did.
type Look<'a> = &'a mut dyn FnMut(&[Disks], Duration) -> Vec<Activity>;

/// Returns the work that two looks in a row show, and any maintenance that the kernel reports. Idle
/// disks get only the first look.
fn watch(sysfs: Sysfs<'_>, all: Vec<Disks>, planned: Duration, look: Look<'_>) -> Vec<OtherWork> {
    if all.is_empty() {
        return Vec::new();
    }
    let length = planned.mul_f64(LOOK_FRACTION).clamp(LOOK_MIN, LOOK_MAX);
    let first = look(&all, length);
    let is_suspect = |(disks, activity): &(Disks, Activity)| {
        activity.matters() || causes::maintenance(sysfs, disks).is_some()
    };
    let (suspects, _): (Vec<Disks>, Vec<Activity>) =
        all.into_iter().zip(first).filter(is_suspect).unzip();
    if suspects.is_empty() {
        return Vec::new();
    }
    let traffic = ProcessTraffic::start();
    let second = look(&suspects, length.max(SECOND_LOOK_MIN));
    let process = traffic.busiest();
    let confirmed = |(disks, activity): (Disks, Activity)| {
        let cause = match causes::maintenance(sysfs, &disks) {
            Some(maintenance) => Some(maintenance),
            None if activity.matters() => {
                causes::probable(&activity, process.as_ref(), causes::may_be_lazy(sysfs, &disks))
            }
            None => return None,
        };
        Some(OtherWork {
            device: disks.name,
            cause,
            read_bytes_per_s: activity.read_bytes_per_s.round(),
            written_bytes_per_s: activity.written_bytes_per_s.round(),
            busy_fraction: (100.0 * activity.busy_fraction).round() / 100.0,
        })
    };
    suspects.into_iter().zip(second).filter_map(confirmed).collect()
}
