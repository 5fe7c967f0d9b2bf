//! What the preset `fast` gains, and the command that tries it.

use super::durability::Series;
use super::{find, is_marked, rate_text};
use crate::config::workload::Preset;
use crate::results::storage::Counter;
use crate::survey::slices::Slice;
use crate::survey::stored::{Record, Survey};
use crate::survey::summary::{Entry, Row, Table, quantity};
use crate::survey::workloads::{PRESET_SLICES, Part};

pub(super) const METHOD: &str = "The presets take turns at half load with acks=all, on two \
    clusters with equal segments and retention. The first half of their slices only fills the logs, \
    so that the others delete or recycle segments unless the load is too low for that.";
const FLAG: &str = "--set preset=fast";

/// The p50 of the defaults and of `fast`, and their ratio.
fn figures(survey: &Survey) -> [Entry; 3] {
    let [default, fast] = [None, Some(Preset::Fast.name())].map(|preset| {
        let cell = find(survey, Part::Preset, |it| it.preset() == preset);
        let slices = Slice::all(cell);
        let counted = slices.get(PRESET_SLICES / 2..).unwrap_or_default();
        Series::new(counted, is_marked(cell)).entry(Series::p50)
    });
    let ratio = fast.estimate().zip(default.estimate()).map(|(fast, default)| fast.over(default));
    let ratio = Entry::from(ratio).marked_if(default.is_marked() || fast.is_marked());
    [default, fast, ratio]
}

fn overwritten_percent(survey: &Survey) -> Option<u64> {
    let storage = find(survey, Part::Preset, |it| it.preset().is_some())?.storage.as_ref()?;
    let overwrites = storage.count(Counter::Overwrites)?;
    let all = overwrites.saturating_add(storage.count(Counter::AllocatingWrites)?);
    overwrites.saturating_mul(100).checked_div(all)
}

pub(super) fn table(survey: &Survey) -> Table {
    let recycled = overwritten_percent(survey)
        .map(|it| format!("; {it} % of all fast's writes went over written blocks"))
        .unwrap_or_default();
    Table {
        id: "preset",
        title: format!("p50 of each preset at {}{recycled}", rate_text(survey, Part::Preset)),
        columns: vec!["default, ms", "fast, ms", "ratio"],
        rows: vec![Row { label: "fsync".to_owned(), entries: figures(survey).into() }],
        is_main: false,
    }
}

/// The line on the screen.
pub(in crate::survey) fn gain(survey: &Survey) -> Option<String> {
    if survey.record.is_fast() {
        return Some(format!("every figure here is with {FLAG}"));
    }
    let [.., ratio] = figures(survey);
    let ratio = quantity(&ratio.estimate()?, if ratio.is_marked() { "x*" } else { "x" });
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
