//! Tests when a step is attributed to a new kernel, and when to the commits.

use super::mismatch::{described, move_to_machine};
use super::series_of;
use crate::analysis::history::entry::Entry;
use crate::analysis::history::text;

/// Describes the changes of two machines that take turns. The first gets a new kernel and becomes
/// twice as slow at run 14. The second keeps its kernel, and changes by `factor` at the run `at`.
fn changes(factor: f64, at: usize) -> String {
    let run = |index: usize| {
        let is_first = index.is_multiple_of(2);
        let (from, factor) = if is_first { (14, 2.0) } else { (at, factor) };
        let level = if index < from { 100.0 } else { 100.0 * factor };
        let mut run = described(index, level + (index % 3) as f64);
        move_to_machine(&mut run, if is_first { "B" } else { "C" });
        let kernel = if is_first && index >= 14 { "6.2" } else { "6.1" };
        run.machine_facts.insert("kernel.release".to_owned(), kernel.to_owned());
        run
    };
    let runs: Vec<Entry> = (0..30).map(run).collect();
    text::render("nightly", &series_of(&runs))
}

#[test]
fn a_kernel_is_not_blamed_for_a_step_that_another_machine_shows_without_it() {
    for (factor, at) in [(2.0, 13), (2.0, 15), (1.45, 15)] {
        let text = changes(factor, at);
        assert!(text.contains("6.2) on 2026-01-15: no step is attributed to it"), "{text}");
        assert!(text.contains("between c12 and c14"), "{text}");
    }
}

#[test]
fn a_kernel_is_blamed_if_the_other_machine_changed_little_the_other_way_or_at_another_time() {
    for (factor, at) in [(1.0, 15), (1.37, 15), (0.5, 15), (2.0, 11), (2.0, 17)] {
        let text = changes(factor, at);
        assert!(text.contains("6.2) on 2026-01-15: worse by"), "{text}");
        assert!(text.contains("the commit changed too, from c12 to c14"), "{text}");
    }
}
