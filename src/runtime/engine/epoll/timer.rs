//! The timerfd that ends a wait. The timeout of epoll_wait(2) counts whole milliseconds, which is
//! too coarse for a load schedule.

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::{io, ptr};

use crate::kafka::types::MonotonicTime;
use crate::runtime::engine::socket::check;

pub(super) struct Timer {
    fd: OwnedFd,
    expires_at: Option<MonotonicTime>,
}

impl Timer {
    pub(super) fn new() -> io::Result<Timer> {
        // SAFETY: the call takes no pointers; a non-negative result is a descriptor nobody owns.
        let fd = unsafe {
            OwnedFd::from_raw_fd(check(libc::timerfd_create(
                libc::CLOCK_MONOTONIC,
                libc::TFD_CLOEXEC,
            ))?)
        };
        Ok(Timer { fd, expires_at: None })
    }

    /// Makes the descriptor readable at `deadline`, which must be after `now`, or earlier. A timer
    /// that is already set to an earlier time is left alone, so a deadline that keeps being
    /// postponed costs no system call per wait.
    pub(super) fn expire_by(
        &mut self,
        deadline: MonotonicTime,
        now: MonotonicTime,
    ) -> io::Result<()> {
        debug_assert!(deadline > now, "a duration of zero would disarm the timer");
        if self.expires_at.is_some_and(|at| at <= deadline) {
            return Ok(());
        }
        let left = deadline.since(now);
        let setting = libc::itimerspec {
            it_interval: libc::timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: libc::timespec {
                tv_sec: left.as_secs() as libc::time_t,
                tv_nsec: left.subsec_nanos().into(),
            },
        };
        // SAFETY: `setting` outlives the call, and the old setting is not asked for.
        check(unsafe {
            libc::timerfd_settime(self.as_raw_fd(), 0, &raw const setting, ptr::null_mut())
        })?;
        self.expires_at = Some(deadline);
        Ok(())
    }

    /// Notes that the timer has fired. The descriptor need not be read, because setting the timer
    /// again clears it.
    pub(super) fn expired(&mut self) {
        self.expires_at = None;
    }
}

impl AsRawFd for Timer {
    fn as_raw_fd(&self) -> RawFd {
        self.fd.as_raw_fd()
    }
}
