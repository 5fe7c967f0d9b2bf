//! The report on the terminal: a table with a row for each cell, then the details and warnings.

use super::document::{self, Block, UNLIMITED, WIDTH};
use super::topics::{self, overview, warnings};
use super::{origin, outages};
use crate::results::schema::RunResult;

/// One table of the outages of all `results`, and what limits its figures; empty without outages.
pub(crate) fn events(results: &[RunResult]) -> String {
    let section = outages::section(&Vec::from_iter(results));
    let mut doubts = Vec::new();
    for result in results.iter().filter(|_| !section.is_empty()) {
        let name = &result.workload.name;
        doubts.extend(result.status_reason.iter().map(|it| format!("{name} is partial: {it}")));
        for cell in &result.cells {
            let marked = cell.observed.iter().filter(|it| it.is_marked());
            doubts.extend(marked.map(|it| format!("{name}, {}: {}", cell.name, it.warning())));
        }
    }
    // Long lower bounds must not split the table.
    document::text(&[section, Block::Warnings(doubts)], WIDTH + 10)
}

/// The whole report, lines ended with `\n`.
pub fn render(result: &RunResult) -> String {
    let heading = Block::group(vec![
        Block::paragraph(format!("{}: {}", result.workload.name, overview::shape(result))),
        Block::note(origin::host(result)),
        overview::status(result),
    ]);
    // Each cell stays on one line, however many factors vary.
    let top = document::text(&[heading, overview::table(result, None)], UNLIMITED);
    let mut rest = vec![overview::legend(result), outages::section(&[result])];
    rest.extend(topics::details(result));
    rest.push(Block::section("warnings", vec![Block::Warnings(warnings::of(result))]));
    format!("{top}\n{}", document::text(&rest, WIDTH))
}
