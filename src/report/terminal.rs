//! The report on the terminal: a table with a row for each cell, then the details and warnings.

use super::document::{self, Block, UNLIMITED, WIDTH};
use super::origin;
use super::topics::{self, overview, warnings};
use crate::results::schema::RunResult;

/// The whole report, lines ended with `\n`.
pub fn render(result: &RunResult) -> String {
    let heading = Block::group(vec![
        Block::paragraph(format!("{}: {}", result.workload.name, overview::shape(result))),
        Block::note(origin::host(result)),
        overview::status(result),
    ]);
    // Each cell stays on one line, however many factors vary.
    let top = document::text(&[heading, overview::table(result, None)], UNLIMITED);
    let mut rest = vec![overview::legend(result)];
    rest.extend(topics::details(result));
    rest.push(Block::section("warnings", vec![Block::Warnings(warnings::of(result))]));
    format!("{top}\n{}", document::text(&rest, WIDTH))
}
