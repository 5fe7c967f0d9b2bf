//! The conclusion with which a run's report begins.
//!
//! After any loss of records, a run with faults begins with the longest `wait` and its cause. If
//! some cells switch off the min-ISR gate or the wait for the controller, it then says what that
//! rule adds to an outage. The acknowledgement's `latency` follows, and the other `metrics` that
//! apply come last. They are compared by the `factor` (a setting that the workload varies) that
//! tells the cells apart, or else given as a range over all cells.

mod factor;
mod latency;
mod metrics;
#[cfg(test)]
mod tests;
mod wait;

use std::collections::BTreeSet;

use self::factor::{Comparison, Side};
use self::metrics::Metric;
use super::overview;
use crate::analysis::report::document::Block;
use crate::analysis::report::words::listed;
use crate::analysis::report::{numbers, outages};
use crate::analysis::results::measured::rounded;
use crate::analysis::results::schema::{Cell, RunResult, Status};

/// The largest number of values of a factor that the conclusion names. With more, it names only the
/// first, and those with the lowest and the highest measurement.
const SIDES_NAMED_MAX: usize = 6;
/// The smallest ratio that is written as a decimal. A smaller one is written as a fraction such as
/// `1/25`, which keeps its precision.
const DECIMAL_RATIO_MIN: f64 = 0.1;

/// Returns the parts of the conclusion, the most important first.
pub(crate) fn of(result: &RunResult) -> Vec<Block> {
    if complete_cells(result).is_empty() {
        return vec![broken_guarantee(result), Block::paragraph("No cell ran to completion.")];
    }
    let losses = stated(result, metrics::lost_records(result).as_slice());
    let mut blocks = vec![broken_guarantee(result), ruling(result), losses, wait::of(result)];
    blocks.extend(outages::rule_sentences(&[result]).into_iter().map(Block::Paragraph));
    blocks.extend([latency::of(result), stated(result, &metrics::others(result)), limits(result)]);
    blocks
}

/// Returns the conclusion of workloads that were run as one set and share a table of events.
pub(crate) fn of_set(results: &[RunResult]) -> Vec<Block> {
    let rules = outages::rule_sentences(&results.iter().collect::<Vec<_>>());
    let headlines = results.iter().map(broken_guarantee).chain(results.iter().map(ruling));
    headlines
        .chain([wait::of_set(results)])
        .chain(rules.into_iter().map(Block::Paragraph))
        .collect()
}

fn ruling(result: &RunResult) -> Block {
    Block::Headline(result.differences.rule().headline().unwrap_or_default())
}

fn broken_guarantee(result: &RunResult) -> Block {
    Block::Headline(match &result.violations()[..] {
        [] => String::new(),
        [only] => format!("A guarantee was broken in {only}"),
        [first, others @ ..] => {
            format!("A guarantee was broken in {first} (and {} more)", others.len())
        }
    })
}

fn is_complete(cell: &Cell) -> bool {
    cell.status == Status::Complete
}

fn complete_cells(result: &RunResult) -> Vec<&Cell> {
    result.cells.iter().filter(|cell| is_complete(cell)).collect()
}

/// Writes a sentence about each of `metrics` that has a value in a complete cell.
fn stated(result: &RunResult, metrics: &[Metric]) -> Block {
    factor_compared(result, metrics).unwrap_or_else(|| {
        let cells = complete_cells(result);
        Block::Paragraph(sentences(metrics, |metric| range(metric, &cells)))
    })
}

/// Compares the cells by the factor that tells them apart. Returns `None` unless one factor has a
/// different value in every cell, or in every cell with the same `acks`.
fn factor_compared(result: &RunResult, metrics: &[Metric]) -> Option<Block> {
    let mut paragraphs = Vec::new();
    for Comparison { condition, mut sides } in factor::comparisons(&result.cells) {
        sides.retain(|side| is_complete(side.cell));
        let text = sentences(metrics, |metric| compared(metric, &sides));
        paragraphs.extend((!text.is_empty()).then_some((condition, text)));
    }
    match &paragraphs[..] {
        [] => None,
        [(condition, text)] if condition.is_empty() => Some(Block::paragraph(text)),
        _ => Some(Block::Labelled(paragraphs)),
    }
}

/// Writes a sentence about each of `metrics` for which `predicate` returns the rest of the
/// sentence.
fn sentences(metrics: &[Metric], predicate: impl Fn(&Metric) -> Option<String>) -> String {
    let sentence = |metric: &Metric| Some(format!("{} {}.", metric.subject, predicate(metric)?));
    metrics.iter().filter_map(sentence).collect::<Vec<_>>().join(" ")
}

/// Words the value of `metric` for each of `sides` (one value of the varied setting, with its
/// measurements), adding its ratio to the first side's value where that is fair. Returns
/// `None` if no side has a value.
fn compared(metric: &Metric, sides: &[Side<'_>]) -> Option<String> {
    let mut values: Vec<(f64, &Side<'_>)> =
        sides.iter().filter_map(|side| Some((metric.of_cell(side.cell)?, side))).collect();
    let &(_, first) = values.first()?;
    if values.len() > SIDES_NAMED_MAX {
        let (lowest, highest) = extremes(&values)?;
        let named = [first, lowest.1, highest.1];
        values.retain(|(_, side)| named.iter().any(|other| other.label == side.label));
    }
    let mut phrases = Vec::new();
    for (value, side) in values {
        let mut phrase = format!("{} with {}", shown(metric, value, side.cell), side.label);
        if !phrases.is_empty()
            && let Some((ratio, doubt)) = ratio_between(metric, first.cell, side.cell)
        {
            phrase.push_str(&format!(" ({ratio} as high as with {}){doubt}", first.label));
        }
        phrases.push(phrase);
    }
    Some(format!("is {}", listed(&phrases)))
}

/// Words the ratio of `metric` in `cell` to that in `first`, such as `2.00 times`, and adds a remark
/// if the difference may be noise. Returns `None` if the ratio is unknown or not fair.
fn ratio_between(metric: &Metric, first: &Cell, cell: &Cell) -> Option<(String, &'static str)> {
    let value =
        |cell: &Cell| metric.of_cell(cell).filter(|value| is_complete(cell) && *value > 0.0);
    let ratio = value(cell)? / value(first)?;
    // The table shows the stored ratio, so this one is rounded in the same steps.
    let words = match ratio < DECIMAL_RATIO_MIN {
        true => format!("1/{:.0}", ratio.recip()),
        false => format!("{} times", numbers::significant(rounded(ratio))),
    };
    let is_noise = repeats_overlap(metric, [first, cell]);
    let doubt = if is_noise { " (which may be noise, since the repeats overlap)" } else { "" };
    has_fair_ratio(metric, [first, cell]).then_some((words, doubt))
}

/// Returns whether the ratio of `metric` between the two `cells` may be stated: they ran on the
/// same system (ackmark or Kafka), and pauses of the whole machine distorted neither. Different
/// systems are compared in a separate table, which gives a ratio only after further checks, such as
/// of Kafka's warm-up.
fn has_fair_ratio(metric: &Metric, cells: [&Cell; 2]) -> bool {
    let is_sound = |cell: &Cell| (metric.unpaused)(cell).is_none();
    cells[0].factors.system == cells[1].factors.system && cells.into_iter().all(is_sound)
}

/// Returns whether both cells have several repeats and the ranges of their values overlap.
fn repeats_overlap(metric: &Metric, cells: [&Cell; 2]) -> bool {
    let [one, other] = cells.map(|cell| metric.of_repeats(cell));
    let reaches = |from: &[f64], to: &[f64]| {
        from.len() > 1 && from.iter().any(|own| to.iter().any(|theirs| own >= theirs))
    };
    reaches(&one, &other) && reaches(&other, &one)
}

/// States the lowest and the highest value of `metric`, each with its cell.
fn range(metric: &Metric, cells: &[&Cell]) -> Option<String> {
    let values: Vec<(f64, &Cell)> =
        cells.iter().filter_map(|cell| Some((metric.of_cell(cell)?, *cell))).collect();
    let (lowest, highest) = extremes(&values)?;
    let [from, to] = [lowest, highest]
        .map(|(value, cell)| format!("{} ({})", shown(metric, value, cell), cell.name));
    Some(if values.len() == 1 {
        format!("is {from}")
    } else {
        format!("ranges from {from} to {to}")
    })
}

/// Returns the entries with the lowest and the highest value.
fn extremes<T: Copy>(values: &[(f64, T)]) -> Option<((f64, T), (f64, T))> {
    let order = |one: &&(f64, T), other: &&(f64, T)| one.0.total_cmp(&other.0);
    Some((*values.iter().min_by(order)?, *values.iter().max_by(order)?))
}

fn shown(metric: &Metric, value: f64, cell: &Cell) -> String {
    let unpaused = (metric.unpaused)(cell)
        .map(|unpaused| format!(" [{} without the machine's pauses]", (metric.show)(unpaused)));
    format!("{}{}{}", (metric.show)(value), doubts(&[cell]), unpaused.unwrap_or_default())
}

/// Returns the marks that follow a value from `cells` if one of them did not sustain its load, or
/// did not run as labelled.
fn doubts(cells: &[&Cell]) -> String {
    let overloaded =
        if cells.iter().any(|cell| cell.is_overloaded()) { " [overloaded]" } else { "" };
    let mislabelled = if cells.iter().all(|cell| cell.marks().is_empty()) { "" } else { " [?]" };
    format!("{overloaded}{mislabelled}")
}

/// Says how many cells the conclusion leaves out as partial, and which settings did not take
/// effect in the others.
fn limits(result: &RunResult) -> Block {
    let (complete, partial): (Vec<&Cell>, Vec<&Cell>) =
        result.cells.iter().partition(|cell| is_complete(cell));
    let marked: BTreeSet<&str> = complete.iter().flat_map(|cell| cell.marks()).collect();
    let all = result.cells.len();
    let mut notes = Vec::new();
    if !partial.is_empty() {
        notes.push(format!("This leaves out the partial cells ({} of {all}).", partial.len()));
    }
    if !marked.is_empty() {
        notes.push(format!(
            "[?] marks values for which the workload's {} did not take effect; the warnings say why.",
            overview::settings(&marked.into_iter().collect::<Vec<_>>())
        ));
    }
    Block::Note(notes.join(" "))
}
