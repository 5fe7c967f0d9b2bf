//! The tails and the stalls of a survey's unbroken runs at a paced load.

use super::durability::{Series, Writer};
use super::{counted, drift, find, is_marked, mode_label};
use crate::results::schema::Cell;
use crate::results::stalls::Cause;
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
    let mut causes = Vec::from_iter(stalls().map(|it| it.cause()));
    causes.sort_unstable();
    causes.dedup();
    let records = |cause: &Cause| {
        stalls().filter(|it| it.cause() == *cause).map(|it| it.records).sum::<u64>()
    };
    Some(format!(
        "{} of up to {} ms in {seconds:.0} s; main cause: {}",
        counted(cells.iter().map(|it| it.stall_count() as usize).sum(), "stall"),
        number(worst_ns as f64 / 1e6),
        causes.into_iter().max_by_key(records)?.label(),
    ))
}
