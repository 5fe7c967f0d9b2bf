//! Captures a child's standard error through a pipe, so that its last lines reach the error message
//! even with a full disk or a file size limit.

use std::fs::File;
use std::io::{self, Read, Write};
use std::process::ChildStderr;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::runtime::measure::threads;

/// How many of the last bytes of a child's standard error are kept in memory. An error message
/// quotes only the last lines of them.
const KEPT_BYTES: usize = 16 << 10;
/// The most lines that an error message quotes.
const LINES_MAX: usize = 12;
/// How long to wait for an exited child's remaining output. A process that it started may hold the
/// pipe open.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// The end of a child's standard error.
#[derive(Debug)]
pub(super) struct StderrTail {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    heard: Mutex<Heard>,
    has_ended: Condvar,
}

#[derive(Debug, Default)]
struct Heard {
    text: Vec<u8>,
    is_over: bool,
}

impl StderrTail {
    /// Reads `output` on a thread until it closes, and copies it to `log`.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub(super) fn keep(output: Option<ChildStderr>, log: File) -> io::Result<StderrTail> {
        let shared = Arc::new(Shared::default());
        let listener = shared.clone();
        threads::start("child's last words", move || {
            if let Some(output) = output {
                listener.listen(output, log);
            }
            listener.held().is_over = true;
            listener.has_ended.notify_all();
        })?;
        Ok(StderrTail { shared })
    }

    /// Returns the last lines of standard error so far, prefixed with `:\n`, or an empty string if
    /// there was no output.
    pub(super) fn so_far(&self) -> String {
        last_lines(&self.shared.held().text)
    }

    /// As [`StderrTail::so_far`], but first waits for the rest of an exited child's output.
    pub(super) fn at_the_end(&self) -> String {
        let heard = self.shared.held();
        let over =
            self.shared.has_ended.wait_timeout_while(heard, END_TIMEOUT, |heard| !heard.is_over);
        let (heard, _) = over.unwrap_or_else(PoisonError::into_inner);
        last_lines(&heard.text)
    }
}

impl Shared {
    fn held(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn listen(&self, mut output: ChildStderr, mut log: File) {
        let mut buffer = [0; 4 << 10];
        loop {
            let said = match output.read(&mut buffer) {
                Ok(0) => return,
                Ok(length) => &buffer[..length],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(_) => return,
            };
            let mut heard = self.held();
            heard.text.extend_from_slice(said);
            let surplus = heard.text.len().saturating_sub(KEPT_BYTES);
            heard.text.drain(..surplus);
            drop(heard);
            // Ignore a failed write: the disk may be full, which may be what the child is
            // reporting. The output is also kept in memory.
            let _ = log.write_all(said);
        }
    }
}

fn last_lines(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    let last = &lines[lines.len().saturating_sub(LINES_MAX)..];
    if last.is_empty() { String::new() } else { format!(":\n  {}", last.join("\n  ")) }
}
