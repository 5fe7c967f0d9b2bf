use super::verdict::{fill, verdict};
use super::{details_of, unwrapped};
use crate::analysis::results::procedure::Procedure;
use crate::studies::shared::compare::compare;
use crate::studies::shared::page::pictures;
use crate::studies::shared::questions::answer;
use crate::studies::shared::stored::Survey;

const CALM: [u64; 9] = [20; 9];
const ONE_STALL: [u64; 9] = [0, 0, 0, 0, 400, 0, 0, 0, 0];

/// Builds a verdict on the modes `page-cache` and `direct-dsync`. Each second begins with a pause,
/// whose milliseconds are in `cached` and `direct`.
fn tails(cached: [u64; 9], direct: [u64; 9]) -> Survey {
    let mut survey = verdict("page-cache", 0, 1);
    let cells = &mut survey.results[0].cells;
    cells.extend(verdict("direct-dsync", 0, 1).results.remove(0).cells);
    for (cell, pauses_ms) in cells.iter_mut().zip([cached, direct]) {
        fill(cell, &pauses_ms);
        cell.set_procedure(Procedure::UnbrokenRun);
    }
    survey.record.modes.push("direct-dsync".to_owned());
    survey.record.need.as_mut().unwrap().durability.push("direct-dsync".to_owned());
    survey
}

#[test]
fn each_row_shows_its_own_tail_and_is_marked_if_few_stalls_decide_it() {
    let details = details_of(&tails(CALM, ONE_STALL));
    for words in ["page cache 10 (", "O_DIRECT 310~ (", "~ decided by few stalls"] {
        assert!(details.contains(words), "{words}\n{details}");
    }
    let modes = answer(&tails(CALM, ONE_STALL)).verdict.expect("a verdict").modes;
    let few_stalls: Vec<_> = modes.iter().map(|mode| mode.p99()?.few_stalls).collect();
    assert_eq!(few_stalls, [Some(false), Some(true)]);
}

#[test]
fn a_comparison_concludes_that_a_pausing_drive_is_slower() {
    let calm = tails(CALM, CALM);
    let pausing = tails(CALM, [0, 500, 0, 500, 0, 500, 0, 500, 0]);
    let compared = |base, new| unwrapped(&compare(base, new, 0.03).text());
    for (base, new, word) in [(&calm, &pausing, "slower"), (&pausing, &calm, "faster")] {
        let text = compared(base, new);
        let conclusion = format!("The new survey is {word} in 1 of 2 p99s (up to 48x).");
        assert!(text.contains(&conclusion), "{text}");
    }
    assert!(compared(&pausing, &pausing).contains("Neither survey is faster"));
}

#[test]
fn timelines_share_their_axis_and_a_verdicts_has_its_limit() {
    let charts = pictures::over_time(&tails(CALM, ONE_STALL));
    let axes: Vec<_> =
        charts.iter().map(|picture| format!("{:?}", picture.chart.y_ticks)).collect();
    assert_eq!(axes, vec![axes[0].clone(); 2]);

    let mut survey = verdict("fsync", 0, 1);
    survey.results[0].cells[0].set_procedure(Procedure::UnbrokenRun);
    let picture = pictures::over_time(&survey).remove(0);
    let (class, _) = picture.legend.iter().find(|(_, name)| name == "p99 limit").expect("a key");
    assert!(picture.chart.lines.iter().any(|line| line.class == *class));
}
