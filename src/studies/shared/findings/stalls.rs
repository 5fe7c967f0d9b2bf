//! Counts the stalls in a survey's long continuous runs at a fixed rate.

use crate::analysis::results::schema::Cell;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::Part;

/// Yields every long continuous run at a fixed rate.
pub(crate) fn runs(survey: &Survey) -> impl Iterator<Item = (Part, &Cell)> {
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

pub(super) fn count(survey: &Survey) -> u64 {
    runs(survey).map(|(_, cell)| cell.stall_count()).fold(0, u64::saturating_add)
}
