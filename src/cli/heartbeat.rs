//! Keeps a long command from falling silent, so that neither a user nor a CI job takes it for hung.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crossbeam::atomic::AtomicCell;

use super::exit::Failure;
use crate::harness::live::terminal;
use crate::runtime::measure::threads;

/// The silence after which a line is printed. The documentation promises one every 15 s, and the
/// difference allows for a busy machine.
const SILENCE_MAX: Duration = Duration::from_secs(12);

/// The time of the latest message on standard error.
static LAST_MESSAGE: AtomicCell<Option<Instant>> = AtomicCell::new(None);

/// A thread that prints a line on standard error after each silence, until this value is dropped.
pub(super) struct Heartbeat(Option<(Sender<()>, JoinHandle<()>)>);

/// Postpones the next line, because a message was just printed.
pub(super) fn note_message() {
    LAST_MESSAGE.store(Some(Instant::now()));
}

impl Heartbeat {
    pub(super) fn start() -> Result<Heartbeat, Failure> {
        let (running, ended) = mpsc::channel();
        let show = |elapsed: Duration| {
            // The live view shows the progress itself, and a line would corrupt it.
            if !terminal::is_taken() {
                super::say(&line(elapsed));
            }
        };
        let watch = move || beat(&ended, SILENCE_MAX, || LAST_MESSAGE.load(), show);
        let thread = threads::start("heartbeat", watch).map_err(|error| Failure::failed(&error))?;
        Ok(Heartbeat(Some((running, thread))))
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.0.take() {
            drop(running);
            // A panicked thread has already printed its message.
            let _ = thread.join();
        }
    }
}

/// Calls `show` with the elapsed time whenever `silence_max` has passed since both its previous
/// call and `last_message`. Returns once the sender of `ended` is dropped.
fn beat(
    ended: &Receiver<()>,
    silence_max: Duration,
    last_message: impl Fn() -> Option<Instant>,
    mut show: impl FnMut(Duration),
) {
    let started = Instant::now();
    let mut silent_since = started;
    while ended.recv_timeout(silence_max.saturating_sub(silent_since.elapsed()))
        == Err(RecvTimeoutError::Timeout)
    {
        if let Some(at) = last_message().filter(|at| *at > silent_since) {
            silent_since = at;
        } else {
            show(started.elapsed());
            silent_since = Instant::now();
        }
    }
}

fn line(elapsed: Duration) -> String {
    format!("[{}:{:02} elapsed] still running", elapsed.as_secs() / 60, elapsed.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    /// Returns the number of lines that `waits` waits give, if a message is printed during each of
    /// the first `messages`.
    fn lines(waits: usize, messages: usize) -> usize {
        let (running, ended) = mpsc::channel();
        let (running, waited) = (RefCell::new(Some(running)), Cell::new(0));
        let last_message = || {
            waited.set(waited.get() + 1);
            running.borrow_mut().take_if(|_| waited.get() == waits);
            (waited.get() <= messages).then(Instant::now)
        };
        let mut shown = 0;
        beat(&ended, Duration::from_millis(1), last_message, |_| shown += 1);
        shown
    }

    #[test]
    fn each_silence_gives_a_line_and_a_message_postpones_it() {
        assert_eq!([lines(3, 0), lines(3, 2), lines(3, 3)], [3, 1, 0]);
        assert_eq!(line(Duration::from_secs(125)), "[2:05 elapsed] still running");
    }
}
