//! The tails and the stalls of a survey's unbroken runs at a paced load.

use std::collections::BTreeMap;

use super::durability::{Series, Writer};
use super::{counted, drift, find, is_marked, mode_label};
use crate::results::schema::Cell;
use crate::results::stalls::{Cause, Stall};
use crate::survey::pool::Pool;
use crate::survey::stored::{Method, Survey};
use crate::survey::summary::{Entry, number};
use crate::survey::tail::Tail;
use crate::survey::workloads::Part;

/// A run meets one speed of the host, where slices average several, and queues amplify a change.
const DRIFT_FACTOR: f64 = 2.0;

/// The unbroken runs that have the same load as the slices of `part`.
pub(in crate::survey) fn unbroken(part: Part) -> Option<Part> {
    match part {
        Part::Light => Some(Part::LightTails),
        Part::Half => Some(Part::HalfTails),
        _ => None,
    }
}

fn run<'a>(survey: &'a Survey, part: Part, mode: &str, writer: Writer) -> Option<&'a Cell> {
    let Writer::Acks(acks) = writer else { return None };
    find(survey, unbroken(part)?, |it| it.durability == mode && it.acks == acks)
}

/// A quantile in ms at the load of `part`. Only a survey of an earlier release takes it from slices.
pub(in crate::survey) fn quantile(
    survey: &Survey,
    part: Part,
    mode: &str,
    writer: Writer,
    quantile: f64,
) -> Entry {
    let drift = drift::of(survey);
    if survey.record.method == Method::Slices {
        let series = Series::of(survey, part, mode, writer);
        return series.entry(|it| Pool::of(&it.slices).estimate(quantile)).widened(drift);
    }
    // Stalls belong to the drive, so any run may meet the longest one that another run met.
    let runs = unbroken(part).into_iter().flat_map(|part| survey.cells(part));
    let stall_ns = runs.filter_map(|it| it.latency.acknowledged.max_ns).max().unwrap_or(0);
    let cell = run(survey, part, mode, writer);
    let estimate =
        cell.and_then(Tail::of).and_then(|it| it.predicted(quantile, stall_ns as f64 / 1e6));
    Entry::from(estimate).widened(DRIFT_FACTOR * drift).marked_if(is_marked(cell))
}

pub(super) fn worst(survey: &Survey, part: Part, mode: &str, writer: Writer) -> Entry {
    let tail = run(survey, part, mode, writer).and_then(Tail::of);
    tail.map_or(Entry::Missing, |it| Entry::Text(number(it.worst_ms())))
}

/// Every paced unbroken run, with a label.
pub(in crate::survey) fn runs(survey: &Survey) -> Vec<(String, &Cell)> {
    let parts = [
        (Part::Need, ""),
        (Part::HalfTails, ""),
        (Part::LightTails, ", light"),
        (Part::OtherModes, ""),
    ];
    let cells = parts
        .into_iter()
        .flat_map(|(part, load)| survey.cells(part).iter().map(move |it| (it, load)));
    let label = |it: &Cell, load| {
        format!("{}, acks={}{load}", mode_label(&it.factors.durability), it.factors.acks)
    };
    cells.filter(|(it, _)| it.is_unbroken_run()).map(|(it, load)| (label(it, load), it)).collect()
}

/// `12 stalls of up to 240 ms in 60 s; main cause: write-back`
pub(in crate::survey) fn stalls(cells: &[&Cell]) -> Option<String> {
    let seconds =
        cells.iter().flat_map(|it| &it.repeats).map(|it| it.measured_s).reduce(|a, b| a + b)?;
    let stalls = || cells.iter().flat_map(|it| it.stalls());
    let Some(worst_ns) = stalls().map(|it| it.worst_ns).max() else {
        return Some(format!("none in {seconds:.0} s"));
    };
    Some(format!(
        "{} of up to {} ms in {seconds:.0} s; {}",
        counted(cells.iter().map(|it| it.stall_count() as usize).sum(), "stall"),
        number(worst_ns as f64 / 1e6),
        main_cause(&Vec::from_iter(stalls()))?,
    ))
}

/// A short stall may end before it is sampled. Its stage is known all the same.
fn main_cause(stalls: &[&Stall]) -> Option<String> {
    let cause = with_most_records(stalls.iter().map(|it| (it.cause(), it.records)))?;
    let unknown = stalls.iter().filter(|it| it.cause() == Cause::Unknown);
    let stages = unknown.filter_map(|it| Some((it.stage.as_deref()?, it.records)));
    Some(match with_most_records(stages) {
        Some(stage) if cause == Cause::Unknown => format!("cause unknown, in {stage}"),
        _ => format!("main cause: {}", cause.label()),
    })
}

fn with_most_records<K: Ord>(records: impl Iterator<Item = (K, u64)>) -> Option<K> {
    let mut sums = BTreeMap::new();
    for (key, count) in records {
        let sum: &mut u64 = sums.entry(key).or_default();
        *sum = sum.saturating_add(count);
    }
    sums.into_iter().max_by_key(|(_, sum)| *sum).map(|(key, _)| key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_of_unknown_cause_are_placed_by_their_stage() {
        let stall = |cause: Cause, stage: Option<&str>, records| Stall {
            cause: cause.name().to_owned(),
            stage: stage.map(str::to_owned),
            records,
            ..Stall::default()
        };
        let device = stall(Cause::Device, Some("send"), 6);
        let sync = stall(Cause::Unknown, Some("leader_sync"), 2);
        let send = stall(Cause::Unknown, Some("send"), 3);
        let unplaced = stall(Cause::Unknown, None, 7);
        for (stalls, expected) in [
            (&[&device, &sync, &send][..], "main cause: slow device"),
            (&[&device, &sync, &send, &sync], "cause unknown, in leader_sync"),
            (&[&device, &unplaced], "main cause: unknown"),
        ] {
            assert_eq!(main_cause(stalls).as_deref(), Some(expected));
        }
    }
}
