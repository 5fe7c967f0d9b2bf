//! Keeps a long command from falling silent, so that neither a user nor a CI job takes it for hung.

use std::time::{Duration, Instant};

use crossbeam::atomic::AtomicCell;

use super::exit::Failure;
use crate::harness::live::terminal;
use crate::runtime::measure::threads::Periodic;

/// The silence after which a line is printed. The documentation promises one every 15 s, and the
/// difference allows for [`CHECK_INTERVAL`] and a busy machine.
const SILENCE_MAX: Duration = Duration::from_secs(11);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time of the latest message on standard error.
static LAST_MESSAGE: AtomicCell<Option<Instant>> = AtomicCell::new(None);

/// Postpones the next line, because a message was just printed.
pub(super) fn note_message() {
    LAST_MESSAGE.store(Some(Instant::now()));
}

/// A thread that prints a line on standard error after each silence, until this value is dropped.
pub(super) struct Heartbeat(Periodic);

impl Heartbeat {
    pub(super) fn start() -> Result<Heartbeat, Failure> {
        let started = Instant::now();
        let check = move |is_last: bool| {
            // The live view shows the progress itself, and a line would corrupt it.
            if !is_last
                && !terminal::is_taken()
                && let Some(line) = due_line(started, LAST_MESSAGE.load(), Instant::now())
            {
                super::say(&line);
            }
        };
        let mut heartbeat = Heartbeat(Periodic::default());
        let added = heartbeat.0.add("heartbeat", CHECK_INTERVAL, check);
        added.map(|()| heartbeat).map_err(|error| Failure::failed(&error))
    }
}

fn due_line(started: Instant, last_message: Option<Instant>, now: Instant) -> Option<String> {
    let silent_since = last_message.map_or(started, |at| at.max(started));
    let seconds = (now - started).as_secs();
    (now - silent_since >= SILENCE_MAX)
        .then(|| format!("[{}:{:02} elapsed] still running", seconds / 60, seconds % 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silence_gives_a_line_and_a_message_postpones_it() {
        let started = Instant::now();
        let at = |seconds| started + Duration::from_secs(seconds);
        assert_eq!(due_line(started, None, at(10)), None);
        assert_eq!(due_line(started, None, at(11)).unwrap(), "[0:11 elapsed] still running");
        assert_eq!(due_line(started, Some(at(115)), at(125)), None);
        let line = due_line(started, Some(at(114)), at(125));
        assert_eq!(line.unwrap(), "[2:05 elapsed] still running");
    }
}
