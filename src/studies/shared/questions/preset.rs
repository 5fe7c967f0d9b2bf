//! Words the command that tries the preset `fast`.

use crate::studies::shared::stored::Record;

pub(super) const FLAG: &str = "--set preset=fast";

/// Returns the survey's own command line with the preset added, wrapped at `width` columns for a
/// shell. Returns `None` if the command was not stored.
pub(crate) fn command(record: &Record, width: usize) -> Option<String> {
    (!record.command.is_empty()).then(|| super::command::with(&record.command, FLAG, width))
}
