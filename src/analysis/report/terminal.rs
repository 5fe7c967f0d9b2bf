//! The report on the terminal: the conclusion, a table with a row for each cell, then the details and
//! warnings.

use super::document::{self, Block, UNLIMITED, WIDTH};
use super::topics::{self, conclusion, overview, warnings};
use super::{origin, outages};
use crate::analysis::results::schema::RunResult;

const COLUMNS: &str = "ack: until the response; commit: until the ISR has the record; x: p50 relative to \
     page-cache, or to the hardware floor";

/// Renders one table of the outages of all `results`, followed by caveats about its values. The
/// text is empty if there were no outages.
pub(crate) fn events(results: &[RunResult]) -> String {
    let section = outages::section(&results.iter().collect::<Vec<_>>());
    let mut doubts = Vec::new();
    for result in results.iter().filter(|_| !section.is_empty()) {
        let name = &result.workload.name;
        doubts.extend(
            result.status_reason.iter().map(|reason| format!("{name} is partial: {reason}")),
        );
        for cell in &result.cells {
            let marked = cell.observed.iter().filter(|seen| seen.is_marked());
            doubts.extend(marked.map(|seen| format!("{name}, {}: {}", cell.name, seen.warning())));
        }
    }
    // The extra width keeps long entries such as `>=1234` from splitting the table.
    document::text(&[section, Block::Warnings(doubts)], WIDTH + 10)
}

/// Returns the terminal report of the set of workloads called `name`: the conclusion from its
/// `results`, and then their table of outages ([`events`]).
pub(crate) fn of_set(name: &str, results: &[RunResult]) -> String {
    titled_conclusion(name, conclusion::of_set(results)) + &events(results)
}

/// Renders the whole report of `result`. Each line ends with `\n`.
pub fn render(result: &RunResult) -> String {
    let mut topics = vec![outages::section(&[result])];
    topics.extend(topics::details(result));
    around_table(result, topics, warnings::of(result))
}

/// Renders a short report that has only the conclusion, the main table, the injected events and the
/// warnings about the values. On a terminal, the whole report would scroll the conclusion out of
/// view.
pub(crate) fn brief(result: &RunResult) -> String {
    let mut topics = vec![outages::section(&[result])];
    topics.extend(topics::of_events(result));
    around_table(result, topics, warnings::of_measurements(result))
}

/// Lays out a conclusion and the blank line below it. The text is empty if the `blocks` are.
fn titled_conclusion(name: &str, blocks: Vec<Block>) -> String {
    let text = document::text(&[Block::section(format!("conclusion of {name}"), blocks)], WIDTH);
    if text.is_empty() { text } else { text + "\n" }
}

fn around_table(result: &RunResult, topics: Vec<Block>, warnings: Vec<String>) -> String {
    let conclusion = titled_conclusion(&result.workload.name, conclusion::of(result));
    let heading = Block::group(vec![
        Block::paragraph(format!("{}: {}", result.workload.name, overview::shape(result))),
        Block::note(origin::host(result)),
        overview::status(result),
    ]);
    // Each cell stays on one line, however many factors vary.
    let top = document::text(&[heading, overview::table(result, None)], UNLIMITED);
    let mut rest = vec![overview::legend(result)];
    rest.extend(topics);
    rest.push(Block::section("warnings", vec![Block::Warnings(warnings)]));
    format!("{conclusion}{top}{COLUMNS}\n\n{}", document::text(&rest, WIDTH))
}
