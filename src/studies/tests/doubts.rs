//! A verdict's value that the report marks as uncertain is uncertain in the summary too.

use super::releases::folders;
use super::unwrapped;
use crate::studies::shared::questions::{answer, drive, mode_label};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::{Summary, number};
use crate::studies::shared::terminal_summary;

/// Returns the deciding mode's p99 as a bare number, if the text that the report prints doubts it.
fn doubted_p99(summary: &Summary) -> Option<String> {
    let mode = *summary.verdict.as_ref()?.deciding_modes().first()?;
    let table = summary.sections[0].tables.iter().find(|table| table.id == "verdict")?;
    let row = table.rows.iter().find(|row| row.label == mode_label(&mode.durability))?;
    let entry = &row.entries[table.columns.iter().position(|own| own.heading == "p99, ms")?];
    let (figure, (text, range)) = (entry.figure()?, entry.texts());
    (text + &range).contains(['?', '~', '+', '*']).then(|| number(figure.value()))
}

/// Asserts that the summary states no p99 bare that the report doubts, and returns whether there
/// was one.
pub(super) fn assert_same_doubts(survey: &Survey, summary: &Summary) -> bool {
    let Some(p99) = doubted_p99(summary) else { return false };
    let text = unwrapped(&terminal_summary::render(survey, summary));
    for lead in ["; p99", ", p99"] {
        assert!(!text.contains(&format!("{lead} {p99} ")), "{text}");
    }
    true
}

#[test]
fn no_stored_verdict_is_surer_in_its_summary_than_in_its_report() {
    let (mut p99s, mut unranged_speeds) = (0, 0);
    for folder in folders() {
        let survey = Survey::load(&folder).unwrap();
        let summary = answer(&survey);
        p99s += usize::from(assert_same_doubts(&survey, &summary));
        if !drive::speed_qualifier(&survey.record).is_empty() {
            let text = unwrapped(&terminal_summary::render(&survey, &summary));
            let mut speeds = text.split(" of its ").skip(1);
            let is_bare = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit());
            assert!(!speeds.any(is_bare), "{text}");
            unranged_speeds += 1;
        }
    }
    assert!(p99s > 0 && unranged_speeds > 0, "{p99s} {unranged_speeds}");
}
