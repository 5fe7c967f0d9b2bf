mod benchmark;
mod blame;
mod changes;
mod disturbed;
mod exports;
mod files;
mod floors;
mod gate;
mod isr_cost;
mod joining;
mod machines;
mod mismatch;
mod model;
mod page;
mod parts;
mod properties;
mod reruns;
mod revisions;
mod steal;
mod trends;

use std::path::Path;

use crate::analysis::history::entry::{Entry, EntryCell, Figure, HISTORY_VERSION};
use crate::analysis::history::file::{HistoryError, HistoryFile};
use crate::analysis::history::series::{Joining, Series};
use crate::analysis::history::trend;
use crate::analysis::results::revision::{Method, Revision};

/// Builds the entry of a run with one cell, whose acknowledgement p50 is `p50_us` microseconds.
fn entry(index: usize, p50_us: f64) -> Entry {
    let figure = |name: &str, value: f64| Figure {
        name: name.to_owned(),
        unit: "ns".to_owned(),
        bigger_is_better: false,
        value,
        interval: Some(((0.9 * value).round(), (1.1 * value).round())),
    };
    let p50 = p50_us * 1e3;
    Entry {
        history_version: HISTORY_VERSION,
        run_id: format!("run-{index}"),
        started_at: format!("2026-01-{:02}T00:00:00Z", index + 1),
        commit: format!("{index:040x}"),
        version: "0.1.0".to_owned(),
        fingerprint: "00000000000000ff".to_owned(),
        machine: "0000000000000001".to_owned(),
        machine_name: "AMD EPYC, 2 CPUs, Linux 6.18, ext4 on vda".to_owned(),
        workload: "nightly".to_owned(),
        cells: vec![EntryCell {
            name: "acks=all \"fsync\"".to_owned(),
            settings: "0000000000000002".to_owned(),
            floor: None,
            marks: None,
            figures: vec![
                figure("acknowledged p50", p50),
                figure("acknowledged p99", 4.0 * p50),
                Figure { interval: None, ..figure("consumed p99.9", 9.0 * p50) },
                Figure {
                    name: "rate".to_owned(),
                    unit: "records/s".to_owned(),
                    bigger_is_better: true,
                    value: 2_000.0,
                    interval: None,
                },
            ],
        }],
        revision: Some(Method::Run.current()),
        ..Entry::default()
    }
}

/// Returns the series of `runs`, with the changes of at least 3 % in them.
fn series_of(runs: &[Entry]) -> Vec<Series> {
    trend::of(runs, 0.03, Joining::default())
}

/// Renders the HTML report of `runs`.
fn page_of(runs: &[Entry]) -> String {
    super::page::render("nightly", runs.last().unwrap(), &series_of(runs))
}

/// Appends `run` to the history of its workload in `folder`.
fn append(folder: &Path, run: &Entry) -> Result<bool, HistoryError> {
    HistoryFile::open(folder, &run.workload)?.append(run.clone())
}

#[test]
fn a_change_of_method_is_no_regression_and_a_later_regression_is_found() {
    let run = |index: usize| {
        let mut run = entry(index, [100.0, 200.0, 300.0][index / 10] + (index % 3) as f64);
        run.revision =
            Some(Revision { method: Method::Run, number: if index < 10 { 7 } else { 8 } });
        run
    };
    let series = series_of(&(0..30).map(run).collect::<Vec<_>>());
    assert_eq!(series[0].points.len(), 30);
    assert_eq!(series[0].steps.iter().map(|step| step.at).collect::<Vec<_>>(), [20]);
    assert_eq!(series[0].method_changes.iter().map(|change| change.at).collect::<Vec<_>>(), [10]);
    let text = super::text::render("nightly", &series);
    assert!(text.contains("change of method (run revision 7 -> run revision 8)"), "{text}");
}
