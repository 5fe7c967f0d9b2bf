//! Tests of what the floors say about a regression against a stored result.

use super::reports::{LIMITS, STEADY, gate_options, result, scaled};
use crate::analysis::compare::comparable::{Kind, Obstacle};
use crate::analysis::compare::floors::Suspect::{Commit, Machine, Unknown};
use crate::analysis::compare::floors::{BaselineFloor, Compared, Floor, FloorChange};
use crate::analysis::compare::gate::{Decision, Judgement, judge};
use crate::analysis::compare::report::{Report, compare, compare_rounds};
use crate::analysis::compare::summary::Detail;
use crate::analysis::compare::text;
use crate::analysis::results::schema::RunResult;

/// Returns a result whose latencies and floors are higher than usual by these factors.
fn slowed(latencies: f64, floors: f64) -> RunResult {
    let mut result = result(&scaled(&STEADY, latencies));
    for floor in result.cells.iter_mut().filter_map(|cell| cell.floor.as_mut()) {
        floor.floor_ns = (floors * floor.floor_ns as f64) as u64;
    }
    result
}

fn report(new: &RunResult) -> Report {
    compare(&slowed(1.0, 1.0), new, &gate_options()).unwrap()
}

fn judged(new: &RunResult) -> Judgement {
    judge(report(new), LIMITS)
}

#[test]
fn a_failure_says_once_whether_the_floors_rose_too() {
    for (latencies, floors, words) in [
        (3.0, 3.0, "became slower too (+200 %). Look at the machine first.\n"),
        // These floors have no sync, and so can double on a steady machine.
        (2.0, 2.3, "changed by +130 %, which leaves the cause open. Run again.\n"),
        (2.0, 1.0, "did not become clearly slower (+0 %). Look at the commit first.\n"),
        (2.0, 0.5, "did not become clearly slower (-50 %). Look at the commit first.\n"),
        (2.0, 1.5, "changed by +50 %, which leaves the cause open. Run again.\n"),
        (1.15, 1.15, "changed by +15 %, which leaves the cause open. Run again.\n"),
    ] {
        let text = text::judgement(&judged(&slowed(latencies, floors)), Detail::EveryMetric);
        assert!(text.contains(words) && text.ends_with("gate: REGRESSION\n"), "{text}");
        assert_eq!(text.matches("without brokers").count(), 1, "{text}");
    }
}

#[test]
fn nothing_is_said_without_a_failure_or_without_comparable_floors() {
    assert!(judged(&slowed(1.0, 2.0)).floors.is_none());

    let mut without_floors = slowed(2.0, 2.0);
    without_floors.cells.iter_mut().for_each(|cell| cell.floor = None);
    let allowed = vec![Obstacle { kind: Kind::Workload, what: "another rate".to_owned() }];
    let rounds = vec![(slowed(1.0, 1.0), slowed(2.0, 2.0)); 5];
    for report in [
        report(&without_floors),
        Report { allowed, ..report(&slowed(2.0, 2.0)) },
        compare_rounds(&rounds, &gate_options()).unwrap(),
    ] {
        let judgement = judge(report, LIMITS);
        assert_eq!(judgement.decision, Decision::Regression);
        assert!(judgement.floors.is_none());
    }
}

/// Returns a metric of `cell` whose floor was `base_us` in one run and is now `new`.
fn metric(cell: &str, base_us: u64, new: Floor, failed_by: Option<f64>) -> Compared<'_> {
    let floors = BaselineFloor::of([floor(base_us, 1)]).zip(Some(new));
    Compared { cell, floors, failed_by }
}

fn floor(us: u64, batch_kib: u64) -> Floor {
    Floor { ns: 1_000 * us, batch_bytes: batch_kib << 10, is_cached: false }
}

#[test]
fn the_machine_is_not_blamed_for_one_noisy_floor_or_for_larger_batches() {
    let suspect = |metrics: &[Compared<'_>]| FloorChange::of(metrics, false).unwrap().suspect;
    let cached = || metric("cached", 90, floor(210, 1), Some(2.0));
    assert_eq!(suspect(&[cached(), metric("synced", 400, floor(500, 1), None)]), Unknown);
    assert_eq!(suspect(&[cached(), metric("synced", 400, floor(800, 1), None)]), Machine);
    assert_eq!(suspect(&[metric("synced", 400, floor(800, 64), Some(2.0))]), Unknown);
    assert_eq!(suspect(&[metric("synced", 400, floor(800, 2), Some(2.0))]), Machine);
}

#[test]
fn the_other_cells_stand_in_for_a_failed_cell_without_a_floor() {
    for (new_us, expected) in [(800, Machine), (400, Commit)] {
        let maximum = Compared { cell: "maximum", floors: None, failed_by: Some(2.0) };
        let metrics = [maximum, metric("paced", 400, floor(new_us, 1), None)];
        assert_eq!(FloorChange::of(&metrics, false).unwrap().suspect, expected);
    }
}
