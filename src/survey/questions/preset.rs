//! What the preset `fast` gains, and the command that tries it.

use super::rate_text;
use crate::survey::findings::latency::Presets;
use crate::survey::stored::{Record, Survey};
use crate::survey::summary::{Column, Row, Table};
use crate::survey::workloads::Part;

pub(super) const METHOD: &str = "The presets take turns at half load with acks=all, on two \
    clusters with equal retention and segments, which are small enough to expire. \
    The first half of their slices only fills the logs, \
    so that the others delete or recycle segments unless the load is too low for that.";
const FLAG: &str = "--set preset=fast";

pub(super) fn table(survey: &Survey, presets: &Presets) -> Table {
    let recycled = presets
        .overwritten_percent
        .map(|percent| format!("; {percent} % of all fast's writes went over written blocks"))
        .unwrap_or_default();
    Table {
        id: "preset",
        title: format!("p50 of each preset at {}{recycled}", rate_text(survey, Part::Preset)),
        columns: Column::plain(&["default, ms", "fast, ms", "ratio"]),
        rows: vec![Row::new("fsync", [presets.default, presets.fast, presets.ratio()])],
        is_main: false,
    }
}

/// The line on the screen.
pub(in crate::survey) fn gain(survey: &Survey, presets: &Presets) -> Option<String> {
    if survey.record.is_fast() {
        return Some(format!("every figure here is with {FLAG}"));
    }
    let ratio = presets.ratio()?.quantity("x");
    Some(format!("{FLAG}: fsync's p50 at {} is {ratio}", rate_text(survey, Part::Preset)))
}

/// The survey's own command with the preset, for a shell, continued after `width` columns. `None` if
/// it had the preset, or ran no load that the preset could change.
pub(in crate::survey) fn command(record: &Record, width: usize) -> Option<String> {
    if record.command.is_empty() || record.is_fast() || record.foregone.is_some() {
        return None;
    }
    let mut words = Vec::from_iter(record.command.iter().map(|word| quoted(word)));
    let options_end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    words.insert(options_end, FLAG.to_owned());
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() + 3 <= width => line.extend([" ", word.as_str()]),
            _ => lines.push(format!("  {word}")),
        }
    }
    Some(lines.join(" \\\n"))
}

fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./=,:".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
