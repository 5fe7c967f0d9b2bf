//! Decides from regular readings whether the drive is hung: a write or sync is older than the limit
//! on replica lag, and none has finished meanwhile.

use std::time::Duration;

use crate::cluster::storage::activity::Reading;

pub(super) struct DriveWatch {
    limit: Duration,
    last: Reading,
    /// How long an operation has been outstanding without the end of any.
    stalled: Duration,
}

impl DriveWatch {
    pub(super) fn new(limit: Duration) -> DriveWatch {
        DriveWatch { limit, last: Reading::default(), stalled: Duration::ZERO }
    }

    pub(super) fn limit(&self) -> Duration {
        self.limit
    }

    /// Takes a reading, at least `pause` after the last, and returns whether the drive is hung. Only
    /// the pauses count, so that the drive is not blamed for the time that the process was suspended.
    pub(super) fn is_hung(&mut self, reading: Reading, pause: Duration) -> bool {
        let is_stalled = reading.has_outstanding && reading == self.last;
        self.stalled = if is_stalled { self.stalled + pause } else { Duration::ZERO };
        self.last = reading;
        is_stalled && self.stalled >= self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the drive counts as hung, under a limit of three.
    fn hung_at(readings: impl Fn(u64) -> (u64, bool)) -> Vec<u64> {
        let mut watch = DriveWatch::new(Duration::from_secs(3));
        Vec::from_iter((0..12).filter(|&second| {
            let (finished, has_outstanding) = readings(second);
            watch.is_hung(Reading { finished, has_outstanding }, Duration::from_secs(1))
        }))
    }

    #[test]
    fn an_idle_drive_and_a_slow_one_are_not_hung() {
        assert!(hung_at(|_| (5, false)).is_empty());
        assert!(hung_at(|second| (second / 3, true)).is_empty());
    }

    #[test]
    fn a_drive_is_hung_from_the_limit_until_an_operation_ends() {
        assert_eq!(hung_at(|second| (second / 10, second >= 5)), [8, 9]);
    }
}
