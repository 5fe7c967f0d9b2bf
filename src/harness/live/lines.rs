//! Prints progress as plain lines on standard error, for pipes and logs. Standard output is
//! reserved for results.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use crate::harness::runner::progress::Update;

/// The most times in a run that an event is printed. Events whose texts differ only in their
/// numbers count as the same event.
const REPEATS_SHOWN: usize = 4;

#[derive(Default)]
pub(super) struct Lines {
    /// How often each kind of event has occurred.
    events: BTreeMap<String, usize>,
    /// Whether the run is a step of a verdict (`--need`), which prints its own progress lines. The
    /// lines about finished cells are then omitted.
    is_of_verdict: bool,
}

impl Lines {
    pub(super) fn of_verdict() -> Lines {
        Lines { is_of_verdict: true, ..Lines::default() }
    }

    /// Prints a progress line if `update` warrants one. While a cell is being measured, only faults
    /// are printed.
    pub(super) fn show(&mut self, update: &Update, steps: usize) {
        if let Some(line) = self.unless_repeated(update, steps) {
            // A failed write means that standard error has no reader.
            let _ = writeln!(io::stderr(), "{line}");
        }
    }

    fn unless_repeated(&mut self, update: &Update, steps: usize) -> Option<String> {
        if self.is_of_verdict && matches!(update, Update::CellIsOver { .. }) {
            return None;
        }
        let Update::Event(text) = update else { return line(update, steps) };
        let count =
            self.events.entry(text.chars().filter(|c| c.is_alphabetic()).collect()).or_default();
        *count += 1;
        match *count {
            ..REPEATS_SHOWN => line(update, steps),
            REPEATS_SHOWN => Some(format!("{text} (further ones are not shown)")),
            _ => None,
        }
    }
}

fn line(update: &Update, steps: usize) -> Option<String> {
    match update {
        Update::Note(text) | Update::Event(text) => Some(text.clone()),
        Update::CellIsOver { cell, p50 } => Some(format!(
            "[{}/{steps}] {}, repeat {}: ack p50 {}",
            cell.step,
            cell.name,
            cell.repeat + 1,
            microseconds(*p50)
        )),
        Update::CellBegins(_)
        | Update::CellGoesOn(_)
        | Update::Partitions(_)
        | Update::Group(_)
        | Update::Finished => None,
    }
}

/// Formats `time` in microseconds, as in `66.4 us`, or returns `n/a` for `None`.
pub(super) fn microseconds(time: Option<Duration>) -> String {
    time.map_or("n/a".to_owned(), |time| format!("{:.1} us", time.as_nanos() as f64 / 1e3))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::runner::progress::CellId;

    #[test]
    fn a_fault_that_repeats_is_shown_only_at_first() {
        let mut lines = Lines::default();
        let mut shown = |text: String| lines.unless_repeated(&Update::Event(text), 1);
        let pauses: Vec<_> = (0..100).filter_map(|at| shown(format!("{at} s: paused"))).collect();
        assert_eq!(pauses[3..], ["3 s: paused (further ones are not shown)"]);
        assert!(shown("100 s: killed".to_owned()).is_some());
    }

    #[test]
    fn a_finished_cell_is_one_line() {
        let cell = CellId { step: 3, name: "acks=all fsync".to_owned(), repeat: 1 };
        let over = |p50| Update::CellIsOver { cell: cell.clone(), p50 };
        assert_eq!(
            line(&over(Some(Duration::from_nanos(315_440))), 24).as_deref(),
            Some("[3/24] acks=all fsync, repeat 2: ack p50 315.4 us")
        );
        assert!(line(&over(None), 24).is_some_and(|line| line.ends_with("ack p50 n/a")));
        assert_eq!(Lines::of_verdict().unless_repeated(&over(None), 1), None);
        assert_eq!(line(&Update::CellBegins(cell), 24), None);
    }
}
