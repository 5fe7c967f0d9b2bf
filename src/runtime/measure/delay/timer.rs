//! A timer for tokio's runtime with the kernel's resolution. Tokio's own timers count whole
//! milliseconds.

use std::io;
use std::os::fd::OwnedFd;

use tokio::io::unix::AsyncFd;

use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::clock;

/// A timerfd, which is created the first time that the timer has to wait.
#[derive(Debug, Default)]
pub(crate) struct Timer(Option<AsyncFd<OwnedFd>>);

impl Timer {
    /// Sleeps until the time `at`. The future is cancel safe.
    pub(crate) async fn sleep_until(&mut self, at: MonotonicTime) -> io::Result<()> {
        while clock::now() < at {
            let timer = match &mut self.0 {
                Some(timer) => timer,
                none => none.insert(clock::timer()?),
            };
            // Setting the timer discards its earlier expirations, so it never needs to be read.
            clock::set_timer(timer.get_ref(), at)?;
            timer.readable().await?.clear_ready();
        }
        Ok(())
    }
}
