use super::verdict::{fill, verdict};
use super::{assert_says, details_of, survey};
use crate::analysis::results::procedure::Procedure;
use crate::studies::shared::compare::compare;
use crate::studies::shared::page::pictures;
use crate::studies::shared::questions::answer;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::Part;

const CALM: [u64; 9] = [20; 9];
const ONE_STALL: [u64; 9] = [0, 0, 0, 0, 400, 0, 0, 0, 0];

/// Builds unbroken runs at light load, in `page-cache` and `direct-dsync` mode. Each second begins
/// with a pause, whose milliseconds are in `cached` and `direct`.
fn tails(cached: [u64; 9], direct: [u64; 9]) -> Survey {
    survey(Part::LightTails, |cells| {
        for cell in cells {
            let pauses_ms = if cell.factors.durability == "page-cache" { cached } else { direct };
            fill(cell, &pauses_ms);
            cell.set_procedure(Procedure::UnbrokenRun);
        }
    })
}

#[test]
fn each_row_shows_its_own_tail_and_is_marked_if_few_stalls_decide_it() {
    let survey = tails(CALM, ONE_STALL);
    assert_says(
        &survey,
        &["page cache, acks=all 10 (", "O_DIRECT, acks=all 310~ (", "O_DIRECT 400 400"],
    );
    assert!(details_of(&survey).contains("~ decided by few stalls"));
    let findings = answer(&survey).findings;
    let measured: Vec<_> = findings.latencies.iter().filter(|row| row.tail.p99.is_some()).collect();
    assert_eq!(measured.len(), 4);
    for tail in measured.iter().map(|row| &row.tail) {
        let (_, high) = tail.p99.and_then(|p99| p99.estimate.range).expect("a range");
        assert!(high <= tail.worst.expect("a record").value() * 1.001, "{tail:?}");
        assert!(tail.curve.last().is_some_and(|(nines, _)| *nines >= 2.0), "{tail:?}");
    }
}

#[test]
fn a_comparison_concludes_that_a_pausing_drive_is_slower() {
    let calm = tails(CALM, CALM);
    let pausing = tails(CALM, [0, 500, 0, 500, 0, 500, 0, 500, 0]);
    let opening = |base, new| compare(base, new, 0.03).text().lines().next().map(str::to_owned);
    for (base, new, word) in [(&calm, &pausing, "slower"), (&pausing, &calm, "faster")] {
        let text = opening(base, new).expect("a line");
        assert!(text.starts_with(&format!("The new survey is {word} in")), "{text}");
        assert!(text.ends_with("2 of 4 p99s (up to 48x)."), "{text}");
    }
    assert!(opening(&pausing, &pausing).is_some_and(|text| text.starts_with("Neither")));
}

#[test]
fn timelines_share_their_axis_and_a_verdicts_has_its_limit() {
    let charts = pictures::over_time(&tails(CALM, ONE_STALL));
    let axes: Vec<_> =
        charts.iter().map(|picture| format!("{:?}", picture.chart.y_ticks)).collect();
    assert_eq!(axes, vec![axes[0].clone(); 4]);

    let mut survey = verdict("fsync", 0, 1);
    survey.results[0].cells[0].set_procedure(Procedure::UnbrokenRun);
    let picture = pictures::over_time(&survey).remove(0);
    let (class, _) = picture.legend.iter().find(|(_, name)| name == "p99 limit").expect("a key");
    assert!(picture.chart.lines.iter().any(|line| line.class == *class));
}
