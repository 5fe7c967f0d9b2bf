//! Reports what the preset `fast` gains, and words the command that tries it.

use super::rate_text;
use crate::studies::shared::findings::latency::Presets;
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::summary::{Column, Row, Table};
use crate::studies::shared::workloads::Part;

pub(super) const METHOD: &str = "The two presets run interleaved at half load with acks=all, on two clusters with the same \
     retention and with segments that are small enough to expire. The first half of their slices \
     only fills the logs, so that the measured slices include the deletion or recycling of \
     segments, unless the load is too low for that.";
pub(super) const TABLE: &str = "preset";
pub(super) const FLAG: &str = "--set preset=fast";

/// Returns the table that `survey.json` stores. The reports show only its ratio, because the
/// comparison has smaller segments than the latency tables, and thus another p50 for the same load.
pub(super) fn table(survey: &Survey, presets: &Presets) -> Table {
    Table {
        id: TABLE,
        title: format!(
            "p50 of each preset at {}, with small segments and retention",
            rate_text(survey, Part::Preset)
        ),
        columns: Column::plain(&["default, ms", "fast, ms", "ratio"]),
        rows: vec![Row::new("fsync", [presets.default, presets.fast, presets.ratio()])],
        is_main: false,
    }
}

pub(super) fn gain(survey: &Survey, presets: &Presets) -> Option<String> {
    let recycled = presets
        .overwritten_percent
        .map(|percent| format!("; {percent} % of its writes overwrote existing blocks"))
        .unwrap_or_default();
    Some(format!(
        "With {FLAG}, fsync's p50 at {} is {} that of the defaults{recycled}.",
        rate_text(survey, Part::Preset),
        presets.ratio()?.quantity("x")
    ))
}

/// Returns the survey's own command line with the preset added, wrapped at `width` columns for a
/// shell. Returns `None` if the command was not stored.
pub(crate) fn command(record: &Record, width: usize) -> Option<String> {
    (!record.command.is_empty()).then(|| super::command::with(&record.command, FLAG, width))
}
