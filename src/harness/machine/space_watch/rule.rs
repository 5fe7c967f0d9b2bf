//! Decides when a run must give a volume's free space back to another program that writes there.
//!
//! A run that has a volume to itself may fill most of it. Space that is gone although the run's own
//! files never occupied it was taken by others. The more they have taken, the more is reserved for
//! them, up to half of the space that was free at the start.

use std::time::Duration;

/// The bytes that are reserved for other programs for each byte that they have taken. A busy broker
/// thus gets its half within seconds, while a growing log file stops no run.
const RESERVE_FACTOR: u64 = 16;
/// The space that a file system may use for metadata that no file's size shows, in bytes, in
/// addition to the run's own bytes divided by [`METADATA_DIVISOR`].
const METADATA_BYTES: u64 = 16 << 20;
const METADATA_DIVISOR: u64 = 256;
/// How long a shortage must last, since a file that is being deleted has no name but still occupies
/// space.
const CONFIRMATION: Duration = Duration::from_millis(200);
/// How long a shortage must last on a file system that frees deleted space late. Btrfs frees it
/// with its next commit, by default within 30 s.
const LATE_CONFIRMATION: Duration = Duration::from_secs(35);
/// A volume is nearly full when the initial free space divided by this number is left. The run then
/// does not wait for space that may be freed late.
const NEARLY_FULL_DIVISOR: u64 = 8;

/// What is known about the use of one volume since a run began.
#[derive(Debug)]
pub(super) struct Usage {
    initial_free_bytes: u64,
    frees_late: bool,
    /// The most that the run's own files were seen to occupy.
    own_peak_bytes: u64,
    /// The time since which the free space has been below the reserve.
    short_since: Option<Duration>,
}

impl Usage {
    pub(super) fn new(initial_free_bytes: u64, frees_late: bool) -> Usage {
        Usage { initial_free_bytes, frees_late, own_peak_bytes: 0, short_since: None }
    }

    /// Returns the bytes that other programs have taken at least, if `free_bytes` are left.
    pub(super) fn taken_by_others(&self, free_bytes: u64) -> u64 {
        let own = self.own_peak_bytes + self.own_peak_bytes / METADATA_DIVISOR + METADATA_BYTES;
        self.initial_free_bytes.saturating_sub(free_bytes).saturating_sub(own)
    }

    /// Returns whether the run must give way, given that `free_bytes` are left at the time `now`.
    /// `own_bytes` measures the run's files, which is slow, so it is called only if its result can
    /// change the answer.
    pub(super) fn must_give_way(
        &mut self,
        now: Duration,
        free_bytes: u64,
        own_bytes: impl FnOnce() -> u64,
    ) -> bool {
        if self.is_short(free_bytes) {
            self.own_peak_bytes = self.own_peak_bytes.max(own_bytes());
        }
        if !self.is_short(free_bytes) {
            self.short_since = None;
            return false;
        }
        let can_wait =
            self.frees_late && free_bytes > self.initial_free_bytes / NEARLY_FULL_DIVISOR;
        let confirmation = if can_wait { LATE_CONFIRMATION } else { CONFIRMATION };
        now >= *self.short_since.get_or_insert(now) + confirmation
    }

    fn is_short(&self, free_bytes: u64) -> bool {
        let wanted = self.taken_by_others(free_bytes).saturating_mul(RESERVE_FACTOR);
        free_bytes < wanted.min(self.initial_free_bytes / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first tenth of a second of a minute in which a run on a volume with 10,000 MB
    /// gives way. `used` returns the megabytes of the run's files and of everything else.
    fn gives_way_at(frees_late: bool, used: fn(u64) -> (u64, u64)) -> Option<u64> {
        let mut usage = Usage::new(10_000_000_000, frees_late);
        (0..600).find(|tenth| {
            let (own, others) = used(*tenth);
            let free_bytes = (10_000 - own - others) * 1_000_000;
            usage.must_give_way(Duration::from_millis(100 * tenth), free_bytes, || own * 1_000_000)
        })
    }

    #[test]
    fn a_busy_writer_keeps_about_half_of_the_free_space() {
        assert_eq!(gives_way_at(false, |tenth| (40 * tenth, 10 * tenth)), Some(103));
        assert_eq!(gives_way_at(false, |tenth| (100, 10 * tenth)), Some(493));
    }

    #[test]
    fn a_writer_that_starts_on_a_filled_volume_gets_it_back() {
        let late_writer = |tenth: u64| (8_000, 3 * tenth.saturating_sub(100));
        assert_eq!(gives_way_at(false, late_writer), Some(157));
    }

    #[test]
    fn a_run_may_fill_a_volume_that_nobody_else_needs() {
        assert_eq!(gives_way_at(false, |tenth| ((20 * tenth).min(9_990), 10)), None);
        assert_eq!(gives_way_at(false, |tenth| (15 * tenth, tenth / 10)), None);
    }

    #[test]
    fn the_run_s_deleted_files_are_not_another_writer_s() {
        let being_deleted = |tenth| (7_000, if tenth % 50 == 0 { 1_000 } else { 0 });
        assert_eq!(gives_way_at(false, being_deleted), None);
        assert_eq!(
            gives_way_at(false, |tenth| if tenth < 9 { (7_000, 0) } else { (0, 7_000) }),
            None
        );
        assert_eq!(gives_way_at(true, |tenth| (6_000, 5 * (tenth % 300))), None);
    }

    #[test]
    fn late_freeing_excuses_neither_a_lasting_shortage_nor_a_nearly_full_volume() {
        assert_eq!(gives_way_at(true, |_| (6_000, 1_000)), Some(350));
        assert_eq!(gives_way_at(true, |_| (6_000, 3_000)), Some(2));
    }

    #[test]
    fn the_run_s_files_are_not_measured_while_half_is_free() {
        let mut usage = Usage::new(10 << 30, false);
        assert!(!usage.must_give_way(Duration::ZERO, 5 << 30, || unreachable!()));
    }
}
