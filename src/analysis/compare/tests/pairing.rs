//! Tests which cells `--allow workload` pairs.

use super::reports::{STEADY, gate_options, result};
use crate::analysis::compare::pairing::paired;
use crate::analysis::compare::report::compare;
use crate::analysis::results::schema::{Cell, RunResult};

/// Returns a result with a cell for each combination of `acks` and a record size.
fn matrix(acks: &[&str], sizes: &[usize]) -> RunResult {
    let mut result = result(&STEADY);
    let template = result.cells[0].clone();
    let cell = |acks: &str, size: usize| {
        let mut cell = Cell { name: format!("{acks} {size}"), ..template.clone() };
        (cell.factors.acks, cell.factors.record_bytes) = (acks.to_owned(), size);
        cell
    };
    let combinations = acks.iter().flat_map(|acks| sizes.iter().map(move |size| (*acks, *size)));
    result.cells = combinations.map(|(acks, size)| cell(acks, size)).collect();
    result
}

fn compared(base: &RunResult, new: &RunResult) -> Vec<String> {
    let report = compare(&paired(base, new).0, new, &gate_options()).unwrap();
    report.cells.into_iter().map(|cell| cell.name).collect()
}

#[test]
fn cells_are_paired_across_the_settings_with_one_value_on_each_side() {
    let (base, mut new) = (matrix(&["1", "all"], &[1024]), matrix(&["all", "0", "1"], &[100]));
    for (cell, route) in new.cells.iter_mut().zip(["a", "b", "c"]) {
        (cell.factors.partitions, cell.factors.commit_route) = (8, route.to_owned());
    }
    assert_eq!(compared(&base, &new), ["all 100", "1 100"]);
    let (paired, ignored) = paired(&base, &new);
    assert_eq!([&paired.cells[0].factors.acks, &paired.cells[1].factors.acks], ["1", "all"]);
    assert_eq!(ignored.len(), 2);
    assert_eq!(ignored[1].what, "record_bytes is 1024 in BASE and 100 in NEW");
}

#[test]
fn a_setting_with_several_values_on_either_side_must_match() {
    let (one, several) = (matrix(&["all"], &[1024]), matrix(&["all"], &[100, 200]));
    assert!(compared(&one, &several).is_empty() && compared(&several, &one).is_empty());
    assert_eq!(compared(&one, &matrix(&["1"], &[100, 1024])), ["1 1024"]);
    assert!(paired(&one, &one).1.is_empty());
}
