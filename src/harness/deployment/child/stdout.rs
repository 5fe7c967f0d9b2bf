//! Reads a child's standard output, and separates the node's own lines from the usage reports of
//! its remote supervisor (the keeper).

use std::cell::Cell;
use std::io::{self, BufRead, BufReader};
use std::process::ChildStdout;
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::harness::machine::ProcessUse;
use crate::runtime::measure::threads;

use super::banner;
use super::keep::{Line, USE};

/// The line that a Kafka broker prints just before it asks the controller to unfence it.
pub(in crate::harness::deployment) const JOINING: &str = "joining";

#[derive(Debug)]
pub(super) struct Stdout {
    /// The lines that the node itself printed.
    pub(super) lines: Receiver<String>,
    /// The remote supervisor's responses to requests for the node's resource usage, each prefixed
    /// with its request's number.
    usage: Receiver<String>,
    last_request: Cell<u64>,
    /// The process to pause when it prints [`JOINING`]. The reading thread sends the signal itself,
    /// because the broker asks to be unfenced directly afterwards.
    to_pause: Arc<Mutex<Option<u32>>>,
}

impl Stdout {
    /// Reads `output` on a thread, so that the child never blocks on a full pipe.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(super) fn read(output: Option<ChildStdout>, skips_banner: bool) -> io::Result<Stdout> {
        let (line_sender, lines) = mpsc::channel();
        let (usage_sender, usage) = mpsc::channel();
        let to_pause = Arc::new(Mutex::new(None));
        let requested = Arc::clone(&to_pause);
        threads::start("child stdout", move || {
            let Some(output) = output else { return };
            let mut output = BufReader::new(output);
            if skips_banner {
                banner::skip(&mut output);
            }
            for line in output.lines().map_while(Result::ok) {
                if line == JOINING {
                    // The lock is held during the signal, so that none follows a cancellation.
                    let mut requested = requested.lock().unwrap_or_else(PoisonError::into_inner);
                    if let Some(pid) = requested.take() {
                        super::signal(pid, libc::SIGSTOP);
                    }
                    continue;
                }
                // The receivers may be gone.
                let _ = match line.strip_prefix(USE) {
                    Some(response) => usage_sender.send(response.to_owned()),
                    None => line_sender.send(line),
                };
            }
        })?;
        Ok(Stdout { lines, usage, last_request: Cell::new(0), to_pause })
    }

    /// Sets the process to pause when it prints [`JOINING`], or cancels that with `None`.
    pub(super) fn pause_on_joining(&self, pid: Option<u32>) {
        *self.to_pause.lock().unwrap_or_else(PoisonError::into_inner) = pid;
    }

    /// Requests the node's resource usage from its supervisor (`ackmark keep`) at the other end of
    /// `line`.
    pub(super) fn usage(&self, line: &Line, timeout: Duration) -> Option<ProcessUse> {
        let number = self.last_request.get() + 1;
        self.last_request.set(number);
        line.say(&format!("{USE}{number}")).ok()?;
        loop {
            let response = self.usage.recv_timeout(timeout).ok()?;
            let (request, usage) = response.split_once(' ')?;
            // Skip a response with another request number, which belongs to an earlier request that
            // timed out.
            if request.parse() == Ok(number) {
                return serde_json::from_str(usage).ok();
            }
        }
    }
}
