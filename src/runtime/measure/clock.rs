//! The monotonic clock that all timestamps come from, and the wall clock for timestamps that people
//! read. This is the only module that reads CLOCK_MONOTONIC, and it also measures what a reading
//! costs.
//!
//! `stage` interprets the timestamps, and `engine` decides when a timer is due.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::kafka::types::{ClockId, MonotonicTime};

/// Reads CLOCK_MONOTONIC, which does not jump when the wall clock is set. This makes no system call
/// where the kernel offers the vDSO.
#[inline]
pub fn now() -> MonotonicTime {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid, writable timespec for the whole call.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut time) };
    assert_eq!(status, 0, "CLOCK_MONOTONIC cannot be read: {}", io::Error::last_os_error());
    MonotonicTime(time.tv_sec.unsigned_abs() * 1_000_000_000 + time.tv_nsec.unsigned_abs())
}

/// Returns the user and system CPU time of the calling thread. This makes a system call.
pub(crate) fn thread_cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid, writable timespec for the whole call.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    assert_eq!(status, 0, "the thread's CPU time cannot be read: {}", io::Error::last_os_error());
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// Returns the milliseconds since the Unix epoch, for timestamps that people or Kafka clients read.
/// The value jumps when the wall clock is set, so never subtract two of them.
pub fn wall_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

/// The wall clock and the monotonic clock at one instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BothClocks {
    /// The wall-clock time, in nanoseconds since the Unix epoch.
    pub wall_ns: i128,
    /// The monotonic time at the same instant.
    pub monotonic: MonotonicTime,
}

impl BothClocks {
    /// Reads both clocks five times, and returns the pair that was read closest together.
    pub fn read() -> BothClocks {
        let reading = |_| {
            let before = now();
            let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            let wall_ns = i128::try_from(wall.as_nanos()).unwrap_or(i128::MAX);
            (now().since(before), BothClocks { wall_ns, monotonic: before })
        };
        let readings = [(); 5].map(reading);
        let [first, ..] = readings;
        readings.into_iter().min_by_key(|(took, _)| *took).unwrap_or(first).1
    }

    /// Returns how far the wall clock was stepped since `earlier`, in nanoseconds; negative means
    /// backwards. A step shows as a difference from the monotonic clock, which is slewed like the
    /// wall clock but never stepped.
    pub fn wall_step_ns(&self, earlier: &BothClocks) -> i128 {
        let passed = i128::from(self.monotonic.0) - i128::from(earlier.monotonic.0);
        self.wall_ns - earlier.wall_ns - passed
    }
}

/// Returns the id of the clock that [`now`] reads. Timestamps with the same id can be compared
/// directly.
///
/// The id is the same for all processes of one boot of one host. It differs on any other host, and
/// in containers whose time namespace offsets the clock. If the kernel gives no boot id, the id is
/// unique to this process, so that no other process's timestamps are mistaken for comparable ones.
pub fn clock_id() -> ClockId {
    static CLOCK: OnceLock<ClockId> = OnceLock::new();
    *CLOCK.get_or_init(|| match std::fs::read("/proc/sys/kernel/random/boot_id") {
        Ok(mut boot_id) if !boot_id.is_empty() => {
            boot_id.extend(time_offset());
            ClockId(fnv1a(&boot_id))
        }
        _ => {
            let mut own = now().0.to_le_bytes().to_vec();
            own.extend_from_slice(&std::process::id().to_le_bytes());
            ClockId(fnv1a(&own))
        }
    })
}

/// Returns the digits of the offset that this process's time namespace adds to the monotonic clock
/// (time_namespaces(7)), or nothing if there is no offset.
fn time_offset() -> Vec<u8> {
    let offsets = std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default();
    let ahead = offsets.lines().find_map(|line| line.strip_prefix("monotonic")).unwrap_or_default();
    let numbers: Vec<&str> = ahead.split_whitespace().filter(|number| *number != "0").collect();
    numbers.concat().into_bytes()
}

/// Sets the timer slack to 1 ns for the calling thread and for the threads that it starts later.
/// The kernel's default slack of 50 us would show as schedule lag in every open-loop sample.
///
/// Fails with the kernel's error if prctl(2) is filtered.
pub fn use_finest_timers() -> io::Result<()> {
    let slack_ns: libc::c_ulong = 1;
    // SAFETY: PR_SET_TIMERSLACK takes one integer and touches no memory of this process.
    let status = unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, slack_ns) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// A timerfd(2) on the clock of [`now`], registered with the current tokio runtime.
pub(super) fn timer() -> io::Result<AsyncFd<OwnedFd>> {
    let flags = libc::TFD_NONBLOCK | libc::TFD_CLOEXEC;
    // SAFETY: timerfd_create(2) takes no pointers.
    let fd = unsafe { libc::timerfd_create(libc::CLOCK_MONOTONIC, flags) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: a non-negative result is a new descriptor that nothing else owns.
    let timer = unsafe { OwnedFd::from_raw_fd(fd) };
    // SAFETY: an `OwnedFd` keeps its descriptor open until it is dropped with the `AsyncFd`.
    Ok(unsafe { AsyncFd::register_with_interest(timer, Interest::READABLE) }?)
}

/// Makes a [`timer`] readable at the time `at`, which must not be zero.
pub(super) fn set_timer(timer: &OwnedFd, at: MonotonicTime) -> io::Result<()> {
    let (tv_sec, tv_nsec) = ((at.0 / 1_000_000_000) as _, (at.0 % 1_000_000_000) as _);
    let once = libc::itimerspec {
        it_interval: libc::timespec { tv_sec: 0, tv_nsec: 0 },
        it_value: libc::timespec { tv_sec, tv_nsec },
    };
    let (fd, flags) = (timer.as_raw_fd(), libc::TFD_TIMER_ABSTIME);
    // SAFETY: `once` outlives the call, and the old value is not asked for.
    let status = unsafe { libc::timerfd_settime(fd, flags, &once, std::ptr::null_mut()) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Returns the 64-bit FNV-1a hash of `bytes`. Unlike std's hasher, it is stable across builds.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_never_go_back() {
        let mut last = now();
        for _ in 0..10_000 {
            let next = now();
            assert!(next >= last, "{next:?} after {last:?}");
            last = next;
        }
    }

    #[test]
    fn a_wall_clock_that_was_set_shows_against_the_monotonic_one() {
        let at = |wall_ns, monotonic| BothClocks { wall_ns, monotonic: MonotonicTime(monotonic) };
        for (later, step) in
            [(at(3_000, 2_500), 0), (at(3_000_000, 2_500), 2_997_000), (at(-7_000, 2_500), -10_000)]
        {
            assert_eq!(later.wall_step_ns(&at(1_000, 500)), step);
        }
        let first = BothClocks::read();
        assert!(first.wall_ns > 0 && BothClocks::read().monotonic >= first.monotonic);
    }

    #[test]
    fn the_clock_id_is_one_per_boot() {
        assert_eq!(clock_id(), clock_id());
        assert_ne!(clock_id(), ClockId(fnv1a(b"")));
    }

    #[test]
    fn the_finest_timers_can_be_asked_for() {
        use_finest_timers().unwrap();
    }

    #[test]
    fn fnv1a_gives_its_published_values() {
        assert_eq!(fnv1a(b""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv1a(b"a"), 0xaf63_dc4c_8601_ec8c);
    }
}
