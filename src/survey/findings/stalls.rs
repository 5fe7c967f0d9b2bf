//! The stalls of a survey's unbroken runs at a paced load.

use crate::analysis::results::schema::Cell;
use crate::analysis::results::stalls::{PauseCost, Shares};
use crate::kafka::types::DurabilityMode;
use crate::survey::stored::Survey;
use crate::survey::workloads::Part;

#[derive(Debug)]
pub(in crate::survey) struct Stalls {
    pub(in crate::survey) count: u64,
    /// The length of all runs together.
    pub(in crate::survey) seconds: f64,
    pub(in crate::survey) shares: Shares,
    /// The mode of one paused run under `acks=all`, which is fsync if possible, and what it lost.
    pub(in crate::survey) pauses: Option<(String, PauseCost)>,
}

/// Every paced unbroken run.
pub(in crate::survey) fn runs(survey: &Survey) -> impl Iterator<Item = (Part, &Cell)> {
    let parts = [
        Part::Need,
        Part::Control,
        Part::Fast,
        Part::Lowered,
        Part::HalfTails,
        Part::LightTails,
        Part::OtherModes,
    ];
    let cells =
        parts.into_iter().flat_map(|part| survey.cells(part).iter().map(move |cell| (part, cell)));
    cells.filter(|(_, cell)| cell.is_unbroken_run())
}

impl Stalls {
    pub(super) fn of(survey: &Survey) -> Option<Stalls> {
        let cells = || runs(survey).map(|(_, cell)| cell);
        // The screen has the tails of the first load only.
        let (shown, _) = runs(survey).next()?;
        let paused = runs(survey)
            .filter(|(part, cell)| *part == shown && cell.factors.acks == "all")
            .filter_map(|(_, cell)| Some((cell.factors.durability.clone(), cell.pause_cost()?)));
        Some(Stalls {
            count: cells().map(Cell::stall_count).fold(0, u64::saturating_add),
            seconds: cells()
                .flat_map(|cell| &cell.repeats)
                .map(|repeat| repeat.measured_s)
                .reduce(|a, b| a + b)?,
            shares: Shares::of(&Vec::from_iter(cells())),
            pauses: paused.max_by_key(|(mode, _)| mode == DurabilityMode::Fsync.name()),
        })
    }
}
