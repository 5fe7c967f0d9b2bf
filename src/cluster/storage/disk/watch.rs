//! Decides from regular readings whether a broker's disk is hung.
//!
//! The *lag limit* is `replica.lag.time.max.ms`. A disk is hung if acknowledgements have waited for
//! it for the lag limit, and the device has completed nothing in that time. It is also hung if they
//! have waited for [`LAG_LIMITS_MAX`] lag limits, whatever the device does. It stays hung until
//! that wait ends.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

use std::collections::BTreeMap;
use std::time::Duration;

use super::activity::{DiskActivity, WaitId};

/// The longest wait on a device that still completes requests, as a multiple of
/// `replica.lag.time.max.ms`. A bound is needed because a frozen file system can share a busy
/// device.
pub(crate) const LAG_LIMITS_MAX: u32 = 10;

/// Why a disk counts as hung.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hang {
    /// The device has completed nothing for `replica.lag.time.max.ms`, while acknowledgements
    /// waited.
    NoProgress,
    /// A wait has lasted [`LAG_LIMITS_MAX`] times `replica.lag.time.max.ms`.
    Overdue,
}

#[derive(Debug)]
pub(crate) struct DiskWatch {
    lag_limit: Duration,
    waits: BTreeMap<WaitId, Wait>,
    device: Progress,
}

#[derive(Clone, Copy, Debug, Default)]
struct Wait {
    age: Duration,
    hang: Option<Hang>,
}

/// Tracks for how long one device has completed nothing.
#[derive(Debug, Default)]
struct Progress {
    last: Option<Count>,
    idle: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Count {
    OfDevice(u64),
    /// The broker's own count of completed syncs and direct writes, which is used if the device's
    /// counters cannot be read.
    OfBroker(u64),
}

impl Progress {
    fn observe(&mut self, of_device: Option<u64>, of_broker: u64, pause: Duration) {
        let count = of_device.map_or(Count::OfBroker(of_broker), Count::OfDevice);
        let is_idle = self.last.replace(count) == Some(count);
        self.idle = if is_idle { self.idle + pause } else { Duration::ZERO };
    }
}

impl DiskWatch {
    pub(crate) fn new(lag_limit: Duration) -> DiskWatch {
        DiskWatch { lag_limit, waits: BTreeMap::new(), device: Progress::default() }
    }

    /// Takes a reading, at least `pause` after the last, and returns why the disk is hung, if it
    /// is. Only the pauses count, so that the disk is not blamed for the time that the process was
    /// suspended. A hang is therefore found up to two pauses late, and never early.
    ///
    /// `of_device` is the kernel's count of the device's completed requests, if it can be read.
    pub(crate) fn observe(
        &mut self,
        activity: &DiskActivity,
        of_device: Option<u64>,
        pause: Duration,
    ) -> Option<Hang> {
        self.device.observe(of_device, activity.completions(), pause);
        let aged = |id: WaitId| {
            let Some(earlier) = self.waits.get(&id) else { return (id, Wait::default()) };
            let age = earlier.age + pause;
            (id, Wait { age, hang: earlier.hang.or_else(|| self.judge(age)) })
        };
        self.waits = activity.waits().into_iter().map(aged).collect();
        self.waits.values().find_map(|wait| wait.hang)
    }

    fn judge(&self, age: Duration) -> Option<Hang> {
        if age.min(self.device.idle) >= self.lag_limit {
            return Some(Hang::NoProgress);
        }
        (age >= self.lag_limit.saturating_mul(LAG_LIMITS_MAX)).then_some(Hang::Overdue)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use super::super::activity::count_completion;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the seconds at which the disk counts as hung, with a `replica.lag.time.max.ms` of 3
    /// s. An acknowledgement waits during the seconds `waiting`, and `second_passes`
    /// returns the device counters at each second.
    fn hung_at(waiting: Range<u64>, second_passes: impl Fn(u64) -> Option<u64>) -> Vec<u64> {
        let activity = Arc::new(DiskActivity::default());
        Arc::clone(&activity).attach();
        let (mut watch, mut waiter) = (DiskWatch::new(3 * SECOND), activity.waiter());
        let is_hung = |second: &u64| {
            waiter.set(waiting.contains(second));
            watch.observe(&activity, second_passes(*second), SECOND).is_some()
        };
        (0..50).filter(is_hung).collect()
    }

    #[test]
    fn a_stopped_device_is_hung_from_the_lag_limit_until_the_wait_ends() {
        assert_eq!(hung_at(0..0, |_| Some(7)), [0; 0]);
        assert_eq!(hung_at(5..8, |_| Some(7)), [0; 0]);
        assert_eq!(hung_at(5..10, |_| Some(7)), [8, 9]);
    }

    #[test]
    fn a_device_is_hung_only_if_its_pause_reaches_the_lag_limit() {
        assert_eq!(hung_at(0..20, |second| Some(second / 3)), [0; 0]);
        assert_eq!(hung_at(0..5, |second| Some(second / 4)), [3, 4]);
        assert_eq!(hung_at(0..15, |second| Some(second.min(10))), [13, 14]);
    }

    #[test]
    fn a_busy_device_is_hung_after_ten_lag_limits() {
        assert_eq!(hung_at(5..35, Some), [0; 0]);
        assert_eq!(hung_at(5..37, Some), [35, 36]);
    }

    #[test]
    fn other_requests_do_not_end_a_hang() {
        assert_eq!(hung_at(0..7, |second| Some(second.max(4))), [3, 4, 5, 6]);
    }

    #[test]
    fn the_brokers_completions_count_only_without_counters() {
        let completing = |counters: Option<u64>| {
            move |_| {
                count_completion();
                counters
            }
        };
        let unreadable = None;
        assert_eq!(hung_at(0..4, |_| unreadable), [3]);
        assert_eq!(hung_at(0..31, completing(unreadable)), [30]);
        assert_eq!(hung_at(0..4, completing(Some(1))), [3]);
    }

    #[test]
    fn a_log_that_progresses_neither_hangs_nor_hides_one_that_is_stuck() {
        let activity = DiskActivity::default();
        let [mut progressing, mut stuck] = [activity.waiter(), activity.waiter()];
        let mut watch = DiskWatch::new(SECOND);
        let hang_at = |second: u64| {
            progressing.restart();
            stuck.set(second >= 20);
            Some((second, watch.observe(&activity, Some(second), SECOND)?))
        };
        assert_eq!((0..50).find_map(hang_at), Some((30, Hang::Overdue)));
    }
}
