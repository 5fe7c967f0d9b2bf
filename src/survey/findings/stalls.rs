//! The stalls of a survey's unbroken runs at a paced load.

use std::collections::BTreeMap;

use crate::results::schema::Cell;
use crate::results::stalls::{Cause, Stall};
use crate::survey::stored::Survey;
use crate::survey::workloads::Part;

#[derive(Debug)]
pub(in crate::survey) struct Stalls {
    pub(in crate::survey) count: u64,
    /// The length of all runs together.
    pub(in crate::survey) seconds: f64,
    pub(in crate::survey) worst_ms: f64,
    /// `None` without a stall.
    pub(in crate::survey) origin: Option<Origin>,
}

/// What is known of the stalls that held the most records.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::survey) enum Origin {
    Cause(Cause),
    Stage(String),
}

/// Every paced unbroken run.
pub(in crate::survey) fn runs(survey: &Survey) -> impl Iterator<Item = (Part, &Cell)> {
    let parts = [Part::Need, Part::Control, Part::HalfTails, Part::LightTails, Part::OtherModes];
    let cells =
        parts.into_iter().flat_map(|part| survey.cells(part).iter().map(move |cell| (part, cell)));
    cells.filter(|(_, cell)| cell.is_unbroken_run())
}

impl Stalls {
    pub(super) fn of(survey: &Survey) -> Option<Stalls> {
        let cells = || runs(survey).map(|(_, cell)| cell);
        let stalls = Vec::from_iter(cells().flat_map(Cell::stalls));
        Some(Stalls {
            count: cells().map(Cell::stall_count).fold(0, u64::saturating_add),
            seconds: cells()
                .flat_map(|cell| &cell.repeats)
                .map(|repeat| repeat.measured_s)
                .reduce(|a, b| a + b)?,
            worst_ms: stalls.iter().map(|stall| stall.worst_ns).max().unwrap_or(0) as f64 / 1e6,
            origin: main_cause(&stalls),
        })
    }
}

/// A short stall may end before it is sampled. Its stage is known all the same.
fn main_cause(stalls: &[&Stall]) -> Option<Origin> {
    let cause = with_most_records(stalls.iter().map(|stall| (stall.cause(), stall.records)))?;
    let unknown = stalls.iter().filter(|stall| stall.cause() == Cause::Unknown);
    let stages = unknown.filter_map(|stall| Some((stall.stage.as_deref()?, stall.records)));
    Some(match with_most_records(stages) {
        Some(stage) if cause == Cause::Unknown => Origin::Stage(stage.to_owned()),
        _ => Origin::Cause(cause),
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
            (&[&device, &sync, &send][..], Origin::Cause(Cause::Device)),
            (&[&device, &sync, &send, &sync], Origin::Stage("leader_sync".to_owned())),
            (&[&device, &unplaced], Origin::Cause(Cause::Unknown)),
        ] {
            assert_eq!(main_cause(stalls), Some(expected));
        }
    }
}
