//! Writes a broker's ISR events to a file as JSON lines. Shards send them to a writer thread over a
//! bounded channel and never block; events that do not fit are counted as lost.
//!
//! The file is outside the data directory, so that it survives faults that destroy the logs.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::thread::JoinHandle;

use crossbeam::channel::{Receiver, Sender, TrySendError, bounded};

use super::BrokerError;
use crate::cluster::node::logging::warn;
use crate::cluster::shard::IsrEvents;
use crate::runtime::measure::isr::IsrEvent;
use crate::runtime::measure::threads;

/// The channel's capacity in events, which leaves room for thousands of partitions to change their
/// ISR at once.
const EVENTS_MAX: usize = 4096;

pub(super) struct EventSink {
    sender: Option<Sender<IsrEvent>>,
    lost: u64,
}

impl EventSink {
    /// Returns a sink that discards all events.
    pub(super) fn discarding() -> EventSink {
        EventSink { sender: None, lost: 0 }
    }

    pub(super) fn to(sender: Sender<IsrEvent>) -> EventSink {
        EventSink { sender: Some(sender), lost: 0 }
    }
}

impl IsrEvents for EventSink {
    fn is_open(&self) -> bool {
        self.sender.is_some()
    }

    fn tell(&mut self, event: IsrEvent) {
        let Some(sender) = &self.sender else { return };
        let event = IsrEvent { lost_before: self.lost, ..event };
        self.lost = match sender.try_send(event) {
            Ok(()) => 0,
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => self.lost + 1,
        };
    }
}

pub(super) struct EventWriter {
    sender: Sender<IsrEvent>,
    thread: JoinHandle<()>,
}

impl EventWriter {
    /// Starts the writer thread, which creates `file` or appends to it.
    pub(super) fn start(file: &Path) -> Result<EventWriter, BrokerError> {
        let system = |operation| move |source| BrokerError::System { operation, source };
        let opened = OpenOptions::new().create(true).append(true).open(file);
        let opened = opened.map_err(system("open events_file"))?;
        let (sender, receiver) = bounded(EVENTS_MAX);
        let thread = threads::start("events", move || write_all(opened, &receiver))
            .map_err(system("write events"))?;
        Ok(EventWriter { sender, thread })
    }

    pub(super) fn sink(&self) -> EventSink {
        EventSink::to(self.sender.clone())
    }

    /// Waits until all events are written. Every sink must have been dropped.
    pub(super) fn finish(self) {
        drop(self.sender);
        // The panic hook has reported any panic, and lost events should not fail the broker.
        let _ = self.thread.join();
    }
}

/// Writes each event immediately with one call, so that a killed process leaves only whole lines.
fn write_all(mut file: File, events: &Receiver<IsrEvent>) {
    let mut failed = false;
    for event in events {
        let Ok(line) = event.to_line() else { continue };
        if let (Err(error), false) = (file.write_all(&line), failed) {
            failed = true;
            warn(format_args!("events_file: {error}: later events may be missing"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::measure::isr::IsrEventKind;

    #[test]
    fn events_that_do_not_fit_are_counted_in_the_next() {
        let (sender, receiver) = bounded(1);
        let mut sink = EventSink::to(sender);
        let mut tell = |since_ns| {
            sink.tell(IsrEvent {
                topic: "t".to_owned(),
                partition: 0,
                broker: 1,
                leader_epoch: 0,
                lost_before: 0,
                kind: IsrEventKind::UnderMinIsr { since_ns, until_ns: None },
            });
        };
        (1..=3).for_each(&mut tell);
        assert_eq!(receiver.recv().map(|event| event.lost_before), Ok(0));
        tell(4);
        assert_eq!(receiver.recv().map(|event| event.lost_before), Ok(2));
    }
}
