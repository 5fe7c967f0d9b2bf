//! A timer for tokio's runtime with the kernel's resolution. Tokio's own counts milliseconds.

use std::io;
use std::os::fd::OwnedFd;

use tokio::io::unix::AsyncFd;

use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::clock;

/// Takes a file descriptor when it first has to wait.
#[derive(Debug, Default)]
pub(crate) struct Timer(Option<AsyncFd<OwnedFd>>);

impl Timer {
    /// Cancel safe.
    pub(crate) async fn sleep_until(&mut self, at: MonotonicTime) -> io::Result<()> {
        while clock::now() < at {
            let timer = match &mut self.0 {
                Some(timer) => timer,
                none => none.insert(clock::timer()?),
            };
            // Setting it discards earlier expirations, so it is never read.
            clock::set_timer(timer.get_ref(), at)?;
            timer.readable().await?.clear_ready();
        }
        Ok(())
    }
}
