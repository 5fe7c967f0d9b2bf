//! What a child says on standard output. What a keeper says for itself comes apart from what its node says.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader};
use std::process::ChildStdout;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use crate::environment::ProcessUse;
use crate::measure::threads;

use super::banner;
use super::keep::{Line, USE};

/// See the module.
#[derive(Debug)]
pub(super) struct Said {
    /// By the node.
    pub(super) lines: Receiver<String>,
    /// By its keeper: what the node has used, each answer behind its question's number.
    used: Receiver<String>,
    /// Questions so far.
    asked: Cell<u64>,
}

impl Said {
    /// On a thread that hears all, so that the child never blocks on a full pipe.
    ///
    /// # Errors
    /// The system gives no thread.
    pub(super) fn by(output: Option<ChildStdout>, skips_banner: bool) -> io::Result<Said> {
        let (says, lines) = mpsc::channel();
        let (tells_use, used) = mpsc::channel();
        threads::start("child's words", move || {
            let Some(output) = output else { return };
            let mut output = BufReader::new(output);
            if skips_banner {
                banner::skip(&mut output);
            }
            for line in output.lines().map_while(Result::ok) {
                // Nobody may listen any more.
                let _ = match line.strip_prefix(USE) {
                    Some(answer) => tells_use.send(answer.to_owned()),
                    None => says.send(line),
                };
            }
        })?;
        Ok(Said { lines, used, asked: Cell::new(0) })
    }

    /// Asks the keeper at the other end of `line` what its node has used.
    pub(super) fn usage(&self, line: &Line, patience: Duration) -> Option<ProcessUse> {
        let number = self.asked.get() + 1;
        self.asked.set(number);
        line.say(&format!("{USE}{number}")).ok()?;
        loop {
            let answer = self.used.recv_timeout(patience).ok()?;
            let (to, used) = answer.split_once(' ')?;
            // Others are late ones, to questions that were given up.
            if to.parse() == Ok(number) {
                return serde_json::from_str(used).ok();
            }
        }
    }
}
