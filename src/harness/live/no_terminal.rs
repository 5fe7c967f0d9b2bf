//! The terminal view in a build without the Cargo feature `tui`: progress is printed as lines.

use std::io::{self, IsTerminal, Write};

use super::state::State;

pub(super) enum Terminal {}

impl Terminal {
    /// Returns `None`, because this build has no terminal view. Prints a notice if standard output
    /// and standard error are both terminals.
    pub(super) fn take() -> Option<Terminal> {
        if io::stderr().is_terminal() && io::stdout().is_terminal() {
            let _ = writeln!(
                io::stderr(),
                "no terminal view: this build lacks the Cargo feature `tui`; pass --plain, or build \
                 with `--features tui`"
            );
        }
        None
    }

    pub(super) fn draw(&mut self, _: &State) {
        match *self {}
    }
}

/// Returns false, because this build has no view that could take over the terminal.
pub fn is_taken() -> bool {
    false
}

/// Does nothing, as the terminal is never taken.
pub fn restore() {}
